//! Restores a backup into a directory, and replays the archive. The result is a database that has started, was compared
//! with the request, and has stopped in order.

use super::{
    Fault, Repository, STANZA,
    catalogue::Catalogue,
    last_transaction,
    replay::{Replay, Replayed, Stop},
    routes::Route,
    tail::Tail,
};
use crate::{
    postgresql::{
        config::altered,
        control::Control,
        error::{Error, Result},
        files::{check_space, empty_directory},
        host::Host,
        primary::timelines,
        work::Runner,
    },
    say,
};
use cluster_core::{
    database::archive::Branch,
    ledger::{RestorePoint, RestoredState},
    time::WallTime,
};
use holdfast_common::{clock, files};
use std::{
    fs,
    time::{Duration, Instant},
};

/// The WAL of a recovery needs room, too.
const WAL_BYTES: u64 = 512 << 20;
const ROUTES_TRIED: usize = 2;
const GAP_CLOSES_WITHIN: Duration = Duration::from_secs(15);
/// A primary with changes archives more often than this.
const SILENT_FOR: Duration = Duration::from_secs(45);
const ALTERED_ASIDE: &str = "postgresql.auto.conf.holdfast";

pub struct Recovery {
    pub repository: Repository,
    /// Of this host's server.
    pub segment_bytes: Option<u64>,
    /// Its `path` gets the data, and its `run` the socket and the settings.
    pub target: Host,
    pub point: RestorePoint,
    pub present: Option<Branch>,
    /// Some host has seen backups in the repository.
    pub expects_backups: bool,
    /// The result is to run beside its original.
    pub is_copy: bool,
    /// How many older backups are tried if the best one is damaged.
    pub substitutes: usize,
    /// Set if the result must have the commits that follow the end of the archive.
    pub tail: Option<Tail>,
}

impl Recovery {
    /// After an error, nothing is left of it.
    pub fn run(&self, runner: &Runner) -> Result<RestoredState> {
        let outcome = self.try_routes(runner);
        let _absent = fs::remove_dir_all(&self.target.run);
        outcome.inspect_err(|_| drop(fs::remove_dir_all(&self.target.path)))
    }

    /// Fails if a primary elsewhere still archives. A second one would mix its history into the same repository.
    pub fn check_no_other_writer(&self, runner: &Runner) -> Result<()> {
        let last_write =
            || Catalogue::read(&self.repository, self.segment_bytes, runner).map(|found| found.last_write());
        let Some(before) = last_write()? else { return Ok(()) };
        let age = Duration::from_millis(clock::host_wall().since_ms(before));
        if age >= SILENT_FOR {
            return Ok(());
        }
        runner.sleep(SILENT_FOR.saturating_sub(age))?;
        if last_write()? == Some(before) { Ok(()) } else { Err(Fault::StillWritten.into()) }
    }

    /// A new primary archives its own WAL before that of its predecessor, so a gap may close soon.
    fn read_catalogue(&self, runner: &Runner) -> Result<Catalogue> {
        let began = Instant::now();
        loop {
            let catalogue = Catalogue::read(&self.repository, self.segment_bytes, runner)?;
            if self.expects_backups && catalogue.archives.is_empty() {
                self.repository.check_shared(runner)?;
            }
            match (self.point, catalogue.check_end_is_reached(self.target.version, self.present)) {
                (RestorePoint::At(_), _) | (_, Ok(())) | (RestorePoint::BeforeGap, Err(Fault::Gap(_))) => {
                    return Ok(catalogue);
                }
                (_, Err(Fault::Gap(_))) if began.elapsed() < GAP_CLOSES_WITHIN => {
                    runner.sleep(GAP_CLOSES_WITHIN / 3)?
                }
                (_, Err(fault)) => return Err(fault.into()),
            }
        }
    }

    fn try_routes(&self, runner: &Runner) -> Result<RestoredState> {
        let catalogue = self.read_catalogue(runner)?;
        // An earlier state isn't the end of the archive.
        let tried = if self.point.time().is_some() { ROUTES_TRIED } else { 1 };
        let mut first_failure = None;
        for route in
            catalogue.routes_to(self.point.time(), self.target.version, self.present).iter().take(tried)
        {
            if self.point.time().is_none() && route.is_abandoned(self.present) {
                return Err(Fault::Abandoned.into());
            }
            match self.try_backups(&catalogue, route, &runner.filling(&self.target.aside)) {
                Err(Error::Archive(failure @ Fault::NotReached(_))) => {
                    first_failure = first_failure.or(Some(failure));
                }
                outcome => return outcome,
            }
        }
        Err(first_failure.unwrap_or(Fault::NoBackup(self.target.version)).into())
    }

    fn try_backups(
        &self,
        catalogue: &Catalogue,
        route: &Route<'_>,
        runner: &Runner,
    ) -> Result<RestoredState> {
        let mut outcome = self.follow(catalogue, route, runner);
        for older in catalogue.substitutes_for(route).iter().take(self.substitutes) {
            let Err(Error::Archive(fault @ (Fault::Backup(..) | Fault::NotOpened(..)))) = &outcome else {
                break;
            };
            say(&format!("{fault}; the older backup {} is tried", older.backup.label));
            outcome = self.follow(catalogue, older, runner);
        }
        outcome
    }

    fn follow(&self, catalogue: &Catalogue, route: &Route<'_>, runner: &Runner) -> Result<RestoredState> {
        let replay = Replay {
            repository: &self.repository,
            target: &self.target,
            route,
            tail: self.tail.as_ref(),
            is_copy: self.is_copy,
            runner,
        };
        self.unpack(catalogue, route, runner)?;
        let replayed = match self.point {
            RestorePoint::At(time) => {
                let replayed = self.replay_to_time(catalogue, &replay, time)?;
                self.without_later_removal(catalogue, &replay, replayed)?
            }
            RestorePoint::Latest => replay_whole(&replay)?,
            RestorePoint::BeforeGap => replay.run(Stop::EndOfArchive)?,
        };
        if let Some(fault) = replayed.failure {
            return Err(fault.into());
        }
        self.rename_if_there(ALTERED_ASIDE, altered::NAME)?;
        Ok(RestoredState {
            last_transaction_at: replayed.last_transaction_at,
            invalid_databases: replayed.invalid_databases.join(", "),
        })
    }

    fn unpack(&self, catalogue: &Catalogue, route: &Route<'_>, runner: &Runner) -> Result<()> {
        let (data, label) = (&empty_directory(self.target.path.clone())?, &route.backup.label);
        self.check_no_tablespaces(label, runner)?;
        check_space(data, route.backup.bytes.saturating_add(WAL_BYTES))?;
        let mut restore =
            self.repository.command_in(data, &[&format!("--set={label}"), "--type=none", "restore"])?;
        match runner.run(&mut restore) {
            Err(Error::Exited(exit)) => return Err(Fault::Backup(label.clone(), exit.last_lines).into()),
            other => other?,
        };
        timelines::reserve(data, route.timeline, catalogue.highest_timeline_of(route.archive.system))?;
        files::replace(&data.join("recovery.signal"), &[])?;
        files::remove(&data.join("standby.signal"))?;
        // ALTER SYSTEM would override the private settings.
        self.rename_if_there(altered::NAME, ALTERED_ASIDE)
    }

    /// pgBackRest would restore them to the directories that the running database uses.
    fn check_no_tablespaces(&self, label: &str, runner: &Runner) -> Result<()> {
        let mut get =
            self.repository.command(&["repo-get", &format!("backup/{STANZA}/{label}/backup.manifest")]);
        // The restore itself reports a manifest that can't be read.
        let (_, manifest) = runner.finish(&mut get)?;
        let has_tablespaces = manifest.lines().any(|line| line.starts_with("pg_tblspc/"));
        if has_tablespaces { Err(Fault::Tablespaces.into()) } else { Ok(()) }
    }

    fn rename_if_there(&self, from: &str, to: &str) -> Result<()> {
        let [from, to] = [from, to].map(|name| self.target.path.join(name));
        if from.exists() {
            fs::rename(from, &to).map_err(Error::file(&to))?;
        }
        Ok(files::sync_parent(&to)?)
    }

    /// PostgreSQL reaches a time only if it finds a later transaction, which the end of a history lacks.
    fn replay_to_time(&self, catalogue: &Catalogue, replay: &Replay<'_>, time: WallTime) -> Result<Replayed> {
        match replay.run(Stop::Time(time)) {
            Err(Error::Archive(fault @ Fault::NotReached(_)))
                if catalogue.is_closed_after(replay.route, time, self.present) =>
            {
                let replayed = replay_whole(replay)?;
                if replayed.last_transaction_at <= Some(time) { Ok(replayed) } else { Err(fault.into()) }
            }
            outcome => outcome,
        }
    }

    /// A replay to a time includes the beginning of the next transaction, and `DROP DATABASE` acts before its commit. If a
    /// database is affected, a second replay stops right after the last transaction that is wanted.
    fn without_later_removal(
        &self,
        catalogue: &Catalogue,
        replay: &Replay<'_>,
        first: Replayed,
    ) -> Result<Replayed> {
        if first.invalid_databases.is_empty() && first.failure.is_none() {
            return Ok(first);
        }
        say(
            "a restored database doesn't open, so the recovery is repeated up to the last wanted transaction",
        );
        let stop = last_transaction::stop_before(first.position, replay)?;
        self.unpack(catalogue, replay.route, replay.runner)?;
        let second = replay.run(stop)?;
        if second.last_transaction_at < first.last_transaction_at {
            return Err(Fault::EndedEarly(second.position.to_string()).into());
        }
        Ok(second)
    }

    /// Reads each page of the result, if the database has checksums.
    pub fn check_pages(&self, runner: &Runner) -> Result<()> {
        if !Control::read(&self.target)?.has_checksums {
            return Ok(());
        }
        match runner.run(self.target.command("pg_checksums").arg("--check").arg(&self.target.path)) {
            Err(Error::Exited(exit)) => Err(Fault::Checksums(exit.last_lines).into()),
            other => other.map(drop),
        }
    }
}

/// PostgreSQL takes a damaged record for the end of the WAL.
fn replay_whole(replay: &Replay<'_>) -> Result<Replayed> {
    let replayed = replay.run(Stop::EndOfArchive)?;
    let last_segment = replay.route.end - replay.route.archive.layout.segment_bytes;
    if replayed.position.0 <= last_segment {
        return Err(Fault::EndedEarly(replayed.position.to_string()).into());
    }
    if let Some(tail) = replay.tail {
        tail.check_is_reached(replay.route, replayed.position)?;
    }
    Ok(replayed)
}
