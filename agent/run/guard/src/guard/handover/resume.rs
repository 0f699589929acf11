//! The new guard's steps of a handover.

use super::{
    HandoverError, POLL_EVERY, Program, init,
    record::{SavedGuard, SavedVolume},
    stand_in::StandIn,
};
use crate::{
    guard::{
        GuardError, Parts, Run, harden,
        output::Output,
        reaper::Outside,
        record_end,
        recorder::Recorder,
        steps::Steps,
        tree::Tree,
        volume::VolumeLink,
        watch::{Signals, Watch},
    },
    outside::Groups,
    role_lease::Requests,
    spec::{self, GuardSpec},
};
use std::{path::Path, thread};

/// Everything that can fail when a guard takes over. The trial builds it, too.
struct Prepared {
    signals: Signals,
    watch: Watch,
    groups: Option<Groups>,
}

fn prepare(dir: &Path, saved: &SavedGuard) -> Result<Prepared, HandoverError> {
    let spec = &saved.state.spec;
    let mut signals = Signals::block_all(spec)?;
    signals.stop_method = saved.stop_method;
    signals.stop_timeout = saved.stop_timeout;
    let _reported = harden::harden("guard");
    let groups = saved.reaper.as_ref().map(|_| Groups::find(&spec.outside)).transpose()?;
    let mut watch = Watch::new(&GuardSpec { epoch: saved.epoch, ..spec.clone() })?;
    watch.restart(dir);
    Ok(Prepared { signals, watch, groups })
}

/// The trial.
pub(super) fn check(dir: &Path, saved: &SavedGuard) -> Result<(), HandoverError> {
    if prepare(dir, saved)?.watch.is_over() { Err(HandoverError::ShortLease) } else { Ok(()) }
}

/// Guards the workload until its end.
pub(super) fn run(dir: &Path, saved: SavedGuard) -> Result<(), GuardError> {
    let Prepared { signals, mut watch, groups } = prepare(dir, &saved)?;
    let (state, plan) = (saved.state, saved.plan);
    let first = saved.volume.map(|server| SavedVolume { server, io_process: saved.volume_io });
    let link = |SavedVolume { server, io_process }| {
        VolumeLink::new(server.take().into(), io_process.map(|link| link.take().into()))
    };
    watch.volumes = first.into_iter().chain(saved.further_volumes).map(link).collect();
    let mut tree = Tree::restore(saved.tree);
    if let (Some(groups), Some(reaper), Some(link)) = (groups, state.reaper, saved.reaper) {
        tree.outside = Some(Outside::new(groups, reaper, link.take()));
    }
    assert_eq!(tree.outside.is_none(), state.spec.outside.is_empty(), "a unit or container has a reaper");
    let mut output = Output::restore(saved.output);
    output.hide(&plan.secrets);
    let steps_left =
        spec::Steps { before_start: Vec::new(), after_start: Vec::new(), ..state.spec.steps.clone() };
    let steps = Steps::new(&steps_left, &plan);
    let requests = saved.requests.map(|ends| Requests::from_ends(ends.own.take(), ends.workload.take()));
    let mut recorder = Recorder::restore(saved.recorder.take());
    let parts = Parts { plan, requests, watch, signals, output, tree, steps };
    let mut run = Run::new(dir, &state, &mut recorder, parts);
    run.memory_kills = saved.memory_kills;
    run.replace_companions(&saved.program, StandIn::restore(saved.stand_in));
    let (outcome, last_lines) = run.wait_for_end();
    record_end(dir, state, recorder, outcome, last_lines)
}

impl Run<'_> {
    fn replace_companions(&mut self, program: &Program, stand_in: StandIn) {
        // An init that waits for a disk doesn't die with its guard. So the stand-in stays for as long as that takes.
        if !self.watch.is_over() && program.send_order(self.tree.init_link()) {
            while !init::has_finished(self.tree.init_link()) && !self.watch.is_over() {
                self.output.drain();
                thread::sleep(POLL_EVERY);
            }
        }
        self.relieve(stand_in);
        if self.ending.is_none() {
            program.send_order(self.recorder.link());
            if let Some(outside) = &self.tree.outside {
                program.send_order(outside.link());
            }
        }
    }
}
