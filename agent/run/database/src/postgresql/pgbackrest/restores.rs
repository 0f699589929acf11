//! The recoveries that a server runs beside its role: for a restore, for the first data of a new database, and to test
//! the backup.

use super::{Fault, Repository, catalogue::Catalogue, recovery::Recovery, tail::Tail};
use crate::{
    background::is_over,
    postgresql::{
        Postgresql,
        error::{Error, Result},
        host::Host,
        own_files,
        work::{Runner, Work},
    },
    protocol::DOWNLOAD,
    say,
};
use cluster_core::{
    database::restore::LastCommits,
    database::server::Keep,
    ledger::{DataMark, DatabaseSpec, RestorePoint, RestoreTest, RestoredState},
};
use holdfast_common::clock;
use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

/// How long a recovery waits for the primary to archive the time that it needs.
const PRIMARY_AWAITED_FOR: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_secs(5);
const RECOVER_AGAIN: Duration = Duration::from_secs(60);
const OLDER_BACKUPS_TRIED: usize = 4;
const TEST_DIRECTORY: &str = "restore-test";
const ORIGIN_DIRECTORY: &str = "origin";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Restore,
    Test,
    FirstData,
}

impl Purpose {
    const fn directory(self) -> &'static str {
        match self {
            Self::Restore => DOWNLOAD,
            Self::Test => TEST_DIRECTORY,
            Self::FirstData => ORIGIN_DIRECTORY,
        }
    }
}

/// How a new database gets its first data.
enum Beginning {
    Empty,
    Recovered(RestoredState),
    /// An empty database would hide that there is data.
    Refused,
}

#[derive(Default)]
pub struct Restores {
    awaits_primary_since: Option<Instant>,
    restore: Work<(u64, Result<RestoredState>)>,
    restoring: Option<u64>,
    /// Of the restore that runs.
    tail: Option<Tail>,
    /// The order of the last restore that has ended, and how.
    pub download: Option<(u64, Result<(), String>)>,
    test: Work<Option<RestoreTest>>,
    pub last_test: Option<RestoreTest>,
    beginning: Work<Result<Beginning>>,
    /// Why a new database has no data yet.
    obstacle: Option<String>,
    pub reached: Option<RestoredState>,
}

impl Restores {
    pub fn problem(&self) -> Option<String> {
        self.obstacle.clone()
    }

    /// The order of the restore that waits for the last commits, or replays them.
    pub fn caught_up(&self) -> Option<u64> {
        self.restoring.filter(|_| self.tail.as_ref().is_some_and(Tail::is_awaited))
    }

    fn may_begin(&mut self, awaits_primary: bool) -> bool {
        let since = *self.awaits_primary_since.get_or_insert_with(Instant::now);
        let may_begin = !awaits_primary || is_over(Some(since), PRIMARY_AWAITED_FOR);
        self.awaits_primary_since.take_if(|_| may_begin);
        may_begin
    }
}

/// Removes what a test or a recovery has left that was interrupted with its server.
pub fn remove_leftovers(host: &Host, spec: &DatabaseSpec) {
    // The download of a snapshot belongs to the agent.
    let names =
        [TEST_DIRECTORY, ORIGIN_DIRECTORY].into_iter().chain(spec.backup.is_none().then_some(DOWNLOAD));
    names.for_each(|name| remove_in_background(&host.aside.join(name)));
}

fn remove_in_background(dir: &Path) {
    if dir.exists() {
        let removed = dir.with_added_extension("removed");
        let _left = fs::rename(dir, &removed);
        std::thread::spawn(move || fs::remove_dir_all(removed));
    }
}

impl Postgresql {
    fn recovery(
        &self,
        repository: Result<Repository>,
        purpose: Purpose,
        point: RestorePoint,
    ) -> Result<Recovery> {
        let mut target = self.host.clone();
        target.path = self.host.aside.join(purpose.directory());
        target.run = self.host.run.join(purpose.directory());
        let segment_bytes = self.dir.layout().ok().map(|layout| layout.segment_bytes);
        let orders = &self.message.orders.archive;
        let is_test = purpose == Purpose::Test;
        let tail = self.restores.tail.clone().filter(|_| purpose == Purpose::Restore);
        if point == RestorePoint::Latest && orders.awaits_primary && !is_test && tail.is_none() {
            return Err(Fault::NotArchived.into());
        }
        Ok(Recovery {
            repository: repository?,
            segment_bytes,
            target,
            point,
            present: orders.present,
            expects_backups: orders.had_backups || purpose == Purpose::FirstData,
            is_copy: purpose == Purpose::FirstData,
            // A test is to find a damaged backup.
            substitutes: if is_test { 0 } else { OLDER_BACKUPS_TRIED },
            tail,
        })
    }

    pub(in crate::postgresql) fn advance_restores(&mut self) {
        self.advance_restore();
        self.advance_test();
        if self.dir.mark().is_some() {
            self.restores.obstacle = None;
        }
    }

    fn advance_restore(&mut self) {
        let orders = &self.message.orders.archive;
        let (wanted, state) = (orders.restore, &mut self.restores);
        if let Some((order, outcome)) = state.restore.result() {
            state.tail = None;
            state.reached = outcome.as_ref().ok().cloned();
            state.download = Some((order, outcome.map(drop).map_err(|error| error.to_string())));
        }
        if state.restore.is_running() {
            match wanted.filter(|wanted| state.restoring == Some(wanted.order)) {
                Some(wanted) => state.tail.iter().for_each(|tail| tail.order(wanted.last_commits)),
                None => state.restore.cancel(),
            }
            return;
        }
        // A cancelled restore may have been complete. The download of a snapshot belongs to the agent.
        if wanted.is_none() && state.restoring.take().is_some() && self.message.orders.spec.backup.is_none() {
            remove_in_background(&self.host.aside.join(DOWNLOAD));
        }
        state.awaits_primary_since.take_if(|_| !orders.awaits_primary);
        let Some(wanted) = wanted.filter(|wanted| state.restoring != Some(wanted.order)) else { return };
        if self.dir.has_restored(wanted.order) {
            state.restoring = Some(wanted.order);
            state.download = Some((wanted.order, Ok(())));
            return;
        }
        let Some(repository) = Repository::own(&self.host, &self.message) else { return };
        if !state.may_begin(orders.awaits_primary) {
            return;
        }
        say("this server restores the database from its archive");
        let recovery = match wanted.last_commits {
            LastCommits::Unwanted => self.recovery(repository, Purpose::Restore, wanted.point),
            LastCommits::StillWritten | LastCommits::Replayed => {
                state.tail = Some(Tail::new(self.host.path.clone(), wanted.last_commits));
                self.recovery(repository, Purpose::Restore, wanted.point)
            }
            // The database would be down for as long as a whole recovery takes.
            LastCommits::Ending | LastCommits::EndAt(_) | LastCommits::OutOfReach => {
                Err(Fault::LacksLastCommits("the restoring server has restarted. Try again").into())
            }
        };
        self.restores.restoring = Some(wanted.order);
        let is_new_cluster = orders.present.is_none() && self.dir.mark().is_none_or(DataMark::is_foreign);
        let restore = move |runner: &Runner| {
            let recovery = recovery?;
            if is_new_cluster {
                recovery.check_no_other_writer(runner)?;
            }
            recovery.run(runner)
        };
        self.restores.restore.start(move |runner| (wanted.order, restore(&runner)));
    }

    fn advance_test(&mut self) {
        let (orders, state) = (&self.message.orders, &mut self.restores);
        state.last_test = state.test.result().flatten().or(state.last_test.take());
        let is_done = |round| state.last_test.as_ref().is_some_and(|test| test.round == round);
        let due =
            orders.archive.test.filter(|test| !is_done(test.round) && test.due_at <= clock::host_wall());
        // A restore needs the disk more.
        let Some(order) = due.filter(|_| orders.archive.restore.is_none()) else {
            return state.test.cancel();
        };
        let Some(repository) =
            Repository::own(&self.host, &self.message).filter(|_| !state.test.is_running())
        else {
            return;
        };
        let (node, recovery) = (orders.me, self.recovery(repository, Purpose::Test, RestorePoint::Latest));
        self.restores.test.start(move |runner| {
            let began = Instant::now();
            let error = recovery.and_then(|recovery| test(&recovery, &runner)).err();
            (!matches!(error, Some(Error::Cancelled))).then(|| RestoreTest {
                round: order.round,
                node,
                finished_at: clock::host_wall(),
                took_ms: u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
                lacks_room: matches!(error, Some(Error::NoSpace { .. })),
                error: error.map(|error| error.to_string()),
            })
        });
    }

    /// Gives a new database its first data. Returns whether it has that now.
    pub(in crate::postgresql) fn begin_database(&mut self) -> Result<bool> {
        let spec = &self.message.orders.spec;
        let beginning = match self.restores.beginning.result() {
            _ if spec.archive.is_none() && spec.origin.is_none() => Ok(Beginning::Empty),
            Some(beginning) => beginning,
            None => {
                self.look_for_first_data();
                return Ok(false);
            }
        };
        match beginning {
            Ok(Beginning::Empty) => return self.create_database().map(|()| true),
            Ok(Beginning::Recovered(reached)) => {
                self.restores.reached = Some(reached);
                self.take_configuration_of_origin()?;
                self.dir.take_prepared(&self.host.aside.join(ORIGIN_DIRECTORY))?;
                return self.dir.replace(DataMark::FOREIGN, Keep::ForGood).map(|()| true);
            }
            Ok(Beginning::Refused) => {
                self.restores.obstacle = Some(Fault::OtherDatabase(self.host.workload.clone()).to_string());
            }
            Err(error) => self.restores.obstacle = Some(format!("it has no data yet: {error}")),
        }
        Ok(false)
    }

    /// The backup may have rules that admit somebody who is locked out by now.
    fn take_configuration_of_origin(&self) -> Result<()> {
        let spec = &self.message.orders.spec;
        let mut original = self.host.clone();
        original.path =
            spec.origin.as_ref().and_then(|origin| origin.path.clone()).unwrap_or_default().into();
        if !original.path.is_absolute() || !original.path.join("PG_VERSION").exists() {
            return Ok(());
        }
        own_files::copy_configuration(&original, spec, &self.host.aside.join(ORIGIN_DIRECTORY))
    }

    fn look_for_first_data(&mut self) {
        let (orders, state) = (&self.message.orders, &mut self.restores);
        if let Some(origin) = &orders.spec.origin {
            if state.beginning.is_due(RECOVER_AGAIN)
                && let Some(repository) = Repository::of_origin(&self.host, &self.message)
                && state.may_begin(orders.archive.awaits_primary)
            {
                say(&format!("this server restores the archive of {}", origin.workload));
                let recovery = self.recovery(
                    repository,
                    Purpose::FirstData,
                    origin.at.map_or(RestorePoint::Latest, RestorePoint::At),
                );
                self.restores.beginning.start(move |runner| recovery?.run(&runner).map(Beginning::Recovered));
            }
        } else if state.beginning.is_due(LOOK_AGAIN)
            && let Some(repository) = Repository::own(&self.host, &self.message)
        {
            state.beginning.start(move |runner| {
                let catalogue = Catalogue::read(&repository?, None, &runner)?;
                let has_backup = catalogue.newest_backup().is_some();
                Ok(if has_backup { Beginning::Refused } else { Beginning::Empty })
            });
        }
    }
}

fn test(recovery: &Recovery, runner: &Runner) -> Result<()> {
    let outcome = recovery.run(runner).and_then(|_| recovery.check_pages(runner));
    let _absent = fs::remove_dir_all(&recovery.target.path);
    outcome
}
