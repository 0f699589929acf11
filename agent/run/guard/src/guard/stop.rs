//! Asks a workload to end.
//!
//! The main process gets the stop signal, so that it can let its workers finish. Once it has ended, the processes that
//! are left get SIGTERM. All that remain at the end of the time-out get SIGKILL. No process is asked twice, because many
//! programs exit without saving after a second signal.

use super::{Run, SURVIVORS_CHECK_EVERY, members::Member, tree::signal_group};
use crate::spec::StopMethod;
use cluster_core::{
    instance::{Cause, Exit},
    text::catalogue::starts,
};
use holdfast_common::clock;
use std::time::Duration;

impl Run<'_> {
    pub(super) fn handle_signals(&mut self) {
        if let Some(timeout) = self.signals.stop_asked() {
            self.order_stop(timeout);
            if timeout.is_zero() {
                self.ending.get_or_insert(self.ended.unwrap_or(Cause::Stopped));
            }
        }
        if self.ending.is_none() && self.stop.is_some_and(|kill_at| clock::now().boot >= kill_at) {
            self.explain_kill();
            self.is_stop_overdue = true;
            self.ending = Some(self.ended.unwrap_or(Cause::Stopped));
        }
    }

    /// Sends the stop signal, and lets SIGKILL follow after the time-out.
    pub(super) fn begin_stop(&mut self, timeout: Duration) {
        let kill_at = clock::now().boot + timeout;
        if self.stop.is_none() && !self.lease_term_sent && !timeout.is_zero() {
            self.send_stop_signal();
        }
        // A second order can only shorten the time-out.
        self.stop = Some(self.stop.map_or(kill_at, |before| before.min(kill_at)));
    }

    /// Does nothing once the main process has ended: `await_survivors` asks the others.
    pub(super) fn send_stop_signal(&mut self) {
        let Some(main) = self.tree.main_process() else { return };
        let Some(method) = self.signals.stop_method else {
            signal_group(main, libc::SIGTERM);
            self.asked_groups.push(main.cast_unsigned());
            return;
        };
        let (members, signal) = (self.tree.members(), method.signal_number());
        if method.all {
            signal_group(main, signal);
            self.asked_groups.push(main.cast_unsigned());
            let step = self.tree.step_group();
            let is_detached =
                |member: &&Member| member.group != main.cast_unsigned() && Some(member.group) != step;
            for member in members.iter().filter(is_detached) {
                member.signal(signal);
                self.asked_groups.push(member.group);
            }
        } else {
            // SAFETY: numbers only. The process isn't reaped yet, so its pid can't have been reused.
            unsafe { libc::kill(main, signal) };
        }
        continue_stopped(&members);
    }

    /// Called once the main process has ended. Asks the processes that it left behind to end, such as the service that a
    /// start script started. They have the rest of the stop's time-out for it.
    pub(super) fn await_survivors(&mut self, children_left: bool) {
        let now = clock::now().boot;
        if self.next_check.is_some_and(|at| now < at) {
            return;
        }
        self.next_check = Some(now + SURVIVORS_CHECK_EVERY);
        let cause = self.ended.unwrap_or_else(|| self.cause());
        if !self.tree.has_survivors(children_left) {
            self.ending = Some(cause);
        } else if self.ended.is_none() {
            let members = self.tree.members();
            if cause == Cause::Exited {
                self.note_background(&members);
            }
            for member in members.iter().filter(|member| !self.asked_groups.contains(&member.group)) {
                member.signal(libc::SIGTERM);
            }
            continue_stopped(&members);
            // A planned stop has a longer time than the usual one.
            if self.stop.is_none() || self.tree.outside.is_some() {
                let kill_at = now + self.tree.limit_stop_of_others(self.signals.stop_timeout);
                self.stop = Some(self.stop.map_or(kill_at, |before| before.min(kill_at)));
            }
        }
        self.ended = Some(cause);
    }

    /// Notes if the main process has ended well and left its children behind, as a daemon or `nohup x &` does.
    fn note_background(&mut self, members: &[Member]) {
        let (adopter, step) = (self.tree.init().unwrap_or_else(std::process::id), self.tree.step_group());
        let is_orphan = |member: &Member| member.parent == adopter && Some(member.group) != step;
        let is_client = self.tree.outside.is_some();
        if !is_client && self.tree.exit() == Some(Exit::Code(0)) && members.iter().any(is_orphan) {
            let advice = holdfast_command_check::command::foreground_advice(&self.spec.command);
            self.output.write_notice(&format!(
                "the main process has ended, so the processes that it left in the background are ended, too; if one of \
                 them is the service, {advice}"
            ));
            self.background = Some(starts::WENT_TO_BACKGROUND.with(&[&advice]));
        }
    }

    /// Says in the workload's output why processes are killed that were never asked to end. A script that waits for its
    /// service may not pass the signal on.
    fn explain_kill(&mut self) {
        let Some(StopMethod { signal, all: false }) = self.signals.stop_method else { return };
        if self.tree.main_process().is_some() && self.tree.members().len() > 1 {
            self.output.write_notice(&format!(
                "the main process didn't end within stop_timeout after {}, so all processes are killed; if it \
                 doesn't pass the signal on to the others, set recovery.stop_all = true",
                signal.name()
            ));
        }
    }
}

/// A stopped process can't handle its signal, and the main process may wait for it.
fn continue_stopped(members: &[Member]) {
    for member in members.iter().filter(|member| member.is_stopped) {
        member.signal(libc::SIGCONT);
    }
}
