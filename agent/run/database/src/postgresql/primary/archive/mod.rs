//! Watches the archiving of the WAL, by pgBackRest or by the administrator's own command, and continues it after a
//! promotion.

mod inherited;
mod marks;
mod overflow;

pub use marks::mark_archived;

use crate::{
    background::Task,
    postgresql::{
        error::Result,
        host::Host,
        session::Session,
        wal::{Layout, Lsn},
    },
    say,
};
use cluster_core::ledger::ArchiveState;
use inherited::{Inherited, Method, Remainder};
use serde::Deserialize;
use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// A segment that the command refuses in this many passes, while it accepts new ones, is taken to be in the archive.
const PASSES: u32 = 3;
/// A command that hangs never fails, so it shows only in a segment that stays the next one.
const STUCK_AFTER: Duration = Duration::from_secs(60);

const DISK_CHECKED_EVERY: Duration = Duration::from_secs(1);

const STATUS: &str = "
    select current_setting('archive_mode') as mode,
           current_setting('archive_command') as command,
           coalesce(current_setting('archive_library', true), '') <> '' as has_library,
           pg_walfile_name(pg_current_wal_flush_lsn()) as current_segment,
           (select min(left(name, 24) collate \"C\") from pg_ls_dir('pg_wal/archive_status') name
            where name ~ '^[0-9A-F]{24}[.]ready$') as oldest_waiting,
           case when last_failed_time > coalesce(last_archived_time, '-infinity') then last_failed_wal end as fails_at,
           last_archived_time is not null as has_succeeded
    from pg_stat_archiver";

#[derive(Deserialize)]
struct Status {
    mode: Mode,
    command: String,
    has_library: bool,
    current_segment: String,
    oldest_waiting: Option<String>,
    fails_at: Option<String>,
    has_succeeded: bool,
}

#[derive(PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    Off,
    On,
    /// Standbys archive, too, so a promotion leaves no gap.
    Always,
}

#[derive(Default)]
pub struct Archive {
    state: ArchiveState,
    fails_at: Option<String>,
    /// The oldest segment that waits, and since when it is the oldest.
    next: Option<(String, Instant)>,
    /// What the last primary may not have archived, until it is set aside.
    to_collect: Option<Range<u64>>,
    pass: Task<Result<Remainder>>,
    last_pass: Option<Result<Remainder>>,
    /// The passes in a row during which the server's own archiver worked.
    passes: u32,
    /// Holdfast has set the command, and repairs a gap itself.
    is_managed: bool,
    /// How often segments were given up.
    losses: u32,
    overflow: Task<Result<usize>>,
}

impl Archive {
    pub const fn inherit(&mut self, from: u64, promoted_at: Lsn) {
        self.to_collect = Some(from..promoted_at.0);
    }

    pub const fn state(&self) -> ArchiveState {
        self.state
    }

    pub const fn losses(&self) -> u32 {
        self.losses
    }

    pub const fn fails(&self) -> bool {
        self.fails_at.is_some()
    }

    /// Whether the archiver has no failure, and nothing is left of the last primary.
    pub fn works(&self) -> bool {
        let has_inherited =
            self.to_collect.is_some() || !matches!(self.last_pass, Some(Ok(Remainder { oldest: None, .. })));
        self.state.complete_before.is_some() && self.fails_at.is_none() && !has_inherited
    }

    /// Only for an archive that Holdfast manages. The administrator's own one may matter more than the primary.
    pub fn protect_disk(&mut self, host: &Host, layout: Layout) {
        let (data, socket) = (host.path.clone(), host.socket());
        let given_up = self.overflow.repeat(DISK_CHECKED_EVERY, move || {
            let count = overflow::give_up(&data, layout)?;
            if count > 0 {
                say(&format!(
                    "{count} segments of WAL are given up unarchived, because they would fill the disk"
                ));
                let _busy = Session::for_work(&socket).and_then(|mut session| session.execute("checkpoint"));
            }
            Ok(count)
        });
        self.losses += u32::from(matches!(given_up, Some(Ok(1..))));
    }

    pub fn step(
        &mut self,
        session: &mut Session,
        host: &Host,
        layout: Layout,
        is_managed: bool,
    ) -> Result<()> {
        self.is_managed = is_managed;
        let status: Status = session.row(STATUS)?;
        let current = layout.parse(&status.current_segment);
        self.state.timeline = current.map_or(0, |segment| segment.timeline);
        self.fails_at = status.fails_at.clone().filter(|_| status.mode != Mode::Off);
        self.note_next(status.oldest_waiting.as_deref().filter(|_| status.mode != Mode::Off), Instant::now());
        if status.mode != Mode::On {
            self.state.complete_before = None;
            return Ok(());
        }
        self.archive_inherited(&status, Inherited { host: host.clone(), layout, notes_gaps: !is_managed });
        let waiting = status.oldest_waiting.and_then(|name| layout.parse(&name));
        let own = current.into_iter().chain(waiting).map(|segment| segment.start);
        let inherited = match (&self.to_collect, &self.last_pass) {
            (Some(range), _) => Some(range.start),
            (None, Some(Ok(remainder))) => remainder.oldest,
            (None, _) => self.state.complete_before,
        };
        self.state.complete_before = own.chain(inherited).min();
        Ok(())
    }

    fn note_next(&mut self, segment: Option<&str>, now: Instant) {
        if self.next.as_ref().map(|(known, _)| known.as_str()) != segment {
            self.next = segment.map(|segment| (segment.to_owned(), now));
        }
    }

    fn archive_inherited(&mut self, status: &Status, inherited: Inherited) {
        if let Some(result) = self.pass.result() {
            self.to_collect.take_if(|_| result.is_ok());
            self.last_pass = Some(result);
        }
        if self.pass.is_running() {
            return;
        }
        let works = status.has_succeeded && status.fails_at.is_none();
        self.passes = if works { self.passes.saturating_add(1) } else { 0 };
        let method = match status.command.as_str() {
            command if status.has_library || command.is_empty() => Method::Server,
            command => Method::Command { text: command.to_owned(), is_last_attempt: self.passes >= PASSES },
        };
        let to_collect = self.to_collect.clone();
        self.pass.start(move || inherited.archive(to_collect, &method));
    }

    pub fn problem(&self) -> Option<String> {
        if self.is_managed && self.fails_at.is_some() {
            let fate = if self.losses > 0 {
                "WAL was given up to keep the disk from filling"
            } else {
                "the WAL piles up"
            };
            return Some(format!("archiving fails, so {fate}; the server's log says why"));
        }
        if let Some(file) = &self.fails_at {
            return Some(format!(
                "archiving fails at {file}, so the WAL piles up; the server's log says why"
            ));
        }
        if let Some((file, _)) = self.next.as_ref().filter(|(_, since)| since.elapsed() >= STUCK_AFTER) {
            return Some(format!(
                "archiving stands still at {file}, so the WAL piles up; check that the command is set and doesn't hang"
            ));
        }
        match self.last_pass.as_ref()? {
            Err(error) => Some(format!("the WAL of the last primary can't be archived: {error}")),
            Ok(remainder) => remainder.gap_file.as_ref().filter(|_| !self.is_managed).map(|file| {
                format!(
                    "the archive may lack the WAL that {} names; take a base backup, and remove that file",
                    file.display()
                )
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archiver_is_stuck_until_it_reaches_another_segment() {
        let mut archive = Archive::default();
        archive.note_next(Some("A"), Instant::now() - STUCK_AFTER);
        archive.note_next(Some("A"), Instant::now());
        assert!(archive.problem().unwrap().starts_with("archiving stands still at A"));
        archive.note_next(Some("B"), Instant::now());
        assert_eq!(archive.problem(), None);
    }
}
