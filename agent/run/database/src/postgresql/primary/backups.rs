//! The primary's part of the continuous backup: it prepares the repository, takes base backups, and repairs a gap.

use crate::{
    background::Task,
    postgresql::{
        error::{Error, Result},
        host::Host,
        pgbackrest::{
            Fault, Repository,
            catalogue::{Archive, Catalogue, History},
            routes::Route,
        },
        session::{Session, SessionError},
        wal::{self, Layout, Lsn},
        work::{Runner, Work},
    },
    protocol::Message,
    say,
};
use cluster_core::{
    database::archive::ArchiveOrders,
    ledger::{ArchiveContent, ArchiveReport, ArchiveSpec, ArchiveState, BackupResult},
    time::{WallTime, date_and_time},
};
use holdfast_common::clock;
use std::{fs, time::Duration};

/// Each survey lists the whole archive.
const SURVEY_EVERY: Duration = Duration::from_secs(900);
const SURVEY_AGAIN: Duration = Duration::from_secs(5);
const BACKUP_AGAIN: Duration = Duration::from_secs(60);
const PREPARED_WITHIN: Duration = Duration::from_secs(120);
/// In between, a backup has only the files that have changed since the last full one.
const FULL_EVERY_MS: u64 = 7 * 86_400_000;
/// Another cluster is reported for this long after its last write.
const OTHER_WRITER_FOR_MS: u64 = 3_600_000;

/// What the server says of its own archiver.
#[derive(Clone, Copy)]
pub struct Archiver {
    pub system: u64,
    /// This server has restored the data from the repository, perhaps from before an upgrade.
    pub is_restored: bool,
    /// A recovery can't replay `CREATE TABLESPACE`, so it needs a backup from after this time.
    pub without_tablespaces_since: Option<WallTime>,
    pub layout: Layout,
    pub state: ArchiveState,
    /// It archives, and has sent what the last primary had left.
    pub works: bool,
    pub fails: bool,
    /// Increases when WAL is given up.
    pub losses: u32,
}

/// What a survey has found.
struct Findings {
    content: ArchiveContent,
    /// When the newest backup was finished from which the archive leads to the present WAL.
    usable_at: Option<WallTime>,
    full_at: Option<WallTime>,
    /// There are backups of this data, but WAL is missing after them.
    has_gap: bool,
    highest_timeline: u32,
    foreign_write_at: Option<WallTime>,
}

impl Findings {
    fn needs_backup(&self, spec: &ArchiveSpec, archiver: Archiver) -> bool {
        is_older(self.usable_at, spec.every_ms) || self.usable_at < archiver.without_tablespaces_since
    }

    /// Each differential backup needs the files of the last full one.
    fn needs_full_backup(&self, spec: &ArchiveSpec, orders: &ArchiveOrders) -> bool {
        let is_doubted = orders.doubted_at.is_some_and(|at| self.full_at <= Some(at));
        let starts_over = orders.backup.is_some_and(|order| order.starts_over);
        self.usable_at.is_none()
            || is_doubted
            || starts_over
            || is_older(self.full_at, FULL_EVERY_MS.min(spec.keep_ms))
    }
}

fn is_older(at: Option<WallTime>, age_ms: u64) -> bool {
    at.is_none_or(|at| clock::host_wall().since_ms(at) >= age_ms)
}

/// When one of these changes, the findings may be outdated.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Occasions {
    archiver_works: bool,
    losses: u32,
    failed_test: Option<u64>,
    last_order: Option<u64>,
}

#[derive(Default)]
pub struct Backups {
    repository: Option<Repository>,
    survey: Work<Result<Findings>>,
    /// The survey is to be repeated at once, and one that runs may be outdated.
    needs_survey: bool,
    seen: Option<Occasions>,
    findings: Option<Findings>,
    failure: Option<String>,
    backup: Work<Result<()>>,
    /// The order that the running backup carries out.
    carries_out: Option<u64>,
    backup_failure: Option<String>,
    /// Since tests began to fail, a full backup was begun. If they still fail, more of them would only fill the repository.
    has_renewed: bool,
    keep_ms: u64,
    /// `keep` was lowered, and the backups that it no longer covers aren't removed yet.
    keeps_less: bool,
    last_result: Option<BackupResult>,
    mark: Task<Result<(WallTime, Lsn), SessionError>>,
    /// A time, and the position up to which the archive must reach for a commit after that time.
    marked: Option<(WallTime, Lsn)>,
    reaches: WallTime,
}

impl Backups {
    pub fn step(&mut self, host: &Host, message: &Message, archiver: Archiver) {
        let Some((spec, repository)) =
            message.orders.spec.archive.as_ref().zip(Repository::own(host, message))
        else {
            *self = Self::default();
            return;
        };
        let orders = &message.orders.archive;
        let repository = match repository {
            Ok(repository) => repository,
            Err(error) => return self.fail(&error, orders),
        };
        if self.repository.as_ref().is_none_or(|known| !known.has_same_config(&repository)) {
            *self = Self {
                repository: Some(repository.clone()),
                keep_ms: spec.keep_ms,
                keeps_less: self.keeps_less || spec.keep_ms < self.keep_ms,
                last_result: self.last_result.take(),
                ..Self::default()
            };
        }
        let is_ordered = self.open_order(orders).is_some();
        let seen = Occasions {
            archiver_works: archiver.works,
            losses: archiver.losses,
            failed_test: orders.failed_test,
            last_order: orders.backup.map(|order| order.id).or_else(|| self.seen?.last_order),
        };
        self.needs_survey |= self.seen.replace(seen).is_some_and(|last| last != seen);
        self.take_results(orders);
        self.has_renewed &= orders.doubted_at.is_some() && self.backup_failure.is_none();
        self.mark_time(host, orders.reach, archiver.state);

        let is_unknown = self.findings.is_none() || self.failure.is_some();
        let pause = if is_unknown { SURVEY_AGAIN } else { SURVEY_EVERY };
        if self.backup.is_running() || self.survey.is_running() {
            return;
        }
        if std::mem::take(&mut self.needs_survey) || self.survey.is_due(pause) || (is_ordered && is_unknown) {
            // After a failed test, the oldest backup may be the only good one.
            let may_be_full =
                (archiver.fails || self.backup_failure.is_some()) && orders.doubted_at.is_none();
            let survey = Survey {
                frees_space: std::mem::take(&mut self.keeps_less) || may_be_full,
                repository,
                host: host.clone(),
                to: spec.to.clone(),
                orders: orders.clone(),
                archiver,
            };
            self.survey.start(move |runner| survey.run(&runner));
        } else if !is_unknown {
            self.start_backup_if_due(repository, spec, orders, archiver);
        }
    }

    fn open_order(&self, orders: &ArchiveOrders) -> Option<u64> {
        orders
            .backup
            .map(|order| order.id)
            .filter(|id| self.last_result.as_ref().is_none_or(|last| last.order != *id))
    }

    fn fail(&mut self, error: &Error, orders: &ArchiveOrders) {
        self.failure = Some(error.to_string());
        // A survey that began before the order doesn't know that it may start over.
        let may_work_now = matches!(error, Error::Archive(Fault::Vanished(_)))
            && orders.backup.is_some_and(|order| order.starts_over);
        if let Some(order) = self.open_order(orders).filter(|_| !may_work_now && !self.backup.is_running()) {
            self.last_result = Some(BackupResult { order, error: self.failure.clone() });
        }
    }

    fn take_results(&mut self, orders: &ArchiveOrders) {
        match self.survey.result() {
            Some(Ok(findings)) => {
                self.failure = None;
                self.findings = Some(findings);
                // Whoever has ordered the backup expects to find it in the list.
                if let Some(order) = self.carries_out.take() {
                    self.last_result = Some(BackupResult { order, error: None });
                }
            }
            Some(Err(error)) => self.fail(&error, orders),
            None => {}
        }
        let Some(outcome) = self.backup.result() else { return };
        self.needs_survey = true;
        self.backup_failure = outcome.err().map(|error| format!("the base backup has failed: {error}"));
        say(self.backup_failure.as_deref().unwrap_or("the base backup is complete"));
        if let Some(order) = self.carries_out.take_if(|_| self.backup_failure.is_some()) {
            self.last_result = Some(BackupResult { order, error: self.backup_failure.clone() });
        }
    }

    fn start_backup_if_due(
        &mut self,
        repository: Repository,
        spec: &ArchiveSpec,
        orders: &ArchiveOrders,
        archiver: Archiver,
    ) {
        let Some(findings) = &self.findings else { return };
        let pause = if self.backup_failure.is_some() { BACKUP_AGAIN } else { SURVEY_AGAIN };
        let needs_renewal = orders.doubted_at.is_some() && !self.has_renewed;
        let is_needed = needs_renewal || findings.needs_backup(spec, archiver);
        let is_due = is_needed && archiver.works && self.backup.is_due(pause);
        let order = self.open_order(orders);
        // Without `complete_before`, the server still waits for the restart that turns archiving on.
        if archiver.state.complete_before.is_none() || !(is_due || order.is_some()) {
            return;
        }
        let is_full = needs_renewal || findings.needs_full_backup(spec, orders);
        self.has_renewed |= needs_renewal;
        say(match findings.has_gap {
            true => "the archive has a gap, so this server takes a new base backup",
            false => "this server takes a base backup",
        });
        self.carries_out = order;
        let kind = if is_full { "--type=full" } else { "--type=diff" };
        self.backup.start(move |runner| runner.run(&mut repository.command(&[kind, "backup"])).map(drop));
    }

    /// A recovery stops before the first commit after its target, so an idle database needs one.
    fn mark_time(&mut self, host: &Host, wanted: WallTime, state: ArchiveState) {
        self.marked = self.mark.result().and_then(Result::ok).or(self.marked);
        if let Some((time, _)) = self.marked.filter(|(_, position)| state.complete_before >= Some(position.0))
        {
            self.reaches = time;
        }
        let is_marked = self.marked.map_or(WallTime(0), |(time, _)| time) >= wanted;
        if !is_marked && wanted < clock::host_wall() && self.mark.is_due(Duration::from_secs(1)) {
            let socket = host.socket();
            self.mark.start(move || {
                let mut session = Session::for_work(&socket)?;
                session.execute("select txid_current()")?;
                let position = session.value("pg_switch_wal()")?;
                // The server counts a position at the end of a segment as a part of that segment.
                session.execute("select txid_current()")?;
                Ok((wanted, position))
            });
        }
    }

    /// Whether somebody waits for the archiver.
    pub fn is_awaited(&self) -> bool {
        self.marked.is_some_and(|(time, _)| time > self.reaches)
    }

    /// `of_archiver`: what is wrong with the archiving of single segments.
    pub fn report(&self, of_archiver: Option<String>) -> ArchiveReport {
        let gap = self.findings.as_ref().filter(|findings| findings.has_gap).map(|_| {
            "the archive has a gap, so the time since then can't be restored until a new base backup is complete".to_owned()
        });
        let foreign_write_at = self.findings.as_ref().and_then(|findings| findings.foreign_write_at);
        let other_writer = foreign_write_at
            .filter(|at| clock::host_wall().since_ms(*at) < OTHER_WRITER_FOR_MS)
            .map(|at| Fault::OtherWriter(date_and_time(at)).to_string());
        let problems: Vec<String> =
            [self.failure.clone(), other_writer, of_archiver, self.backup_failure.clone(), gap]
                .into_iter()
                .flatten()
                .collect();
        ArchiveReport {
            content: self.findings.as_ref().map(|findings| findings.content.clone()),
            problem: problems.join("; "),
            backup: self.last_result.clone(),
            reaches: self.reaches,
            test: None,
            caught_up: None,
            highest_timeline: self.findings.as_ref().map_or(0, |findings| findings.highest_timeline),
        }
    }
}

/// Reads the repository, after it has made it ready for this data.
struct Survey {
    repository: Repository,
    host: Host,
    to: String,
    orders: ArchiveOrders,
    archiver: Archiver,
    /// What `keep` no longer covers is removed now. Otherwise that follows the next backup, which needs room first.
    frees_space: bool,
}

impl Survey {
    fn run(self, runner: &Runner) -> Result<Findings> {
        let read = || Catalogue::read(&self.repository, Some(self.archiver.layout.segment_bytes), runner);
        let ArchiveState { timeline, complete_before } = self.archiver.state;
        let unsent_history = self.unsent_history();
        let mut catalogue = read()?;
        if let Some(command) = self.preparation(&catalogue)? {
            let runner = runner.within(PREPARED_WITHIN);
            if catalogue.archives.is_empty() {
                self.repository.remove_unfinished_stanza(self.archiver.system, &runner)?;
            }
            runner.run(&mut self.repository.command(&[command]))?;
            catalogue = read()?;
        } else if self.frees_space {
            if let Err(error) = runner.within(SURVEY_EVERY).run(&mut self.repository.command(&["expire"])) {
                say(&format!("old backups can't be removed: {error}"));
            }
            catalogue = read()?;
        }
        if let Some((archive, text)) = catalogue.archives.last_mut().zip(unsent_history) {
            archive.histories.entry(timeline).or_insert_with(|| History::parse(&text, clock::host_wall()));
        }
        let archive = catalogue.archives.last();
        let backups = archive.map_or(&[][..], |archive| &archive.backups);
        let routes = backups.iter().filter_map(|backup| archive?.route(backup, timeline));
        let live: Vec<Route<'_>> =
            routes.filter(|route| complete_before.is_some_and(|position| route.end >= position)).collect();
        // After a restore, the data gets a backup of its own, which doesn't depend on the timeline that was left.
        let direct =
            || live.iter().filter(|route| route.from == route.backup.finished_at).map(|route| route.backup);
        // A partial backup depends on the newest full one.
        let newest_full = backups.iter().rfind(|backup| backup.is_full);
        Ok(Findings {
            usable_at: direct().map(|backup| backup.finished_at).max(),
            full_at: newest_full
                .filter(|full| direct().any(|backup| backup.label == full.label))
                .map(|full| full.finished_at),
            has_gap: live.is_empty() && !backups.is_empty(),
            highest_timeline: archive.map_or(0, Archive::highest_timeline),
            foreign_write_at: archive.and_then(|archive| archive.last_foreign_write(timeline)),
            content: catalogue.content(self.to.clone(), &live),
        })
    }

    /// The history of the present timeline, while it waits for the archiver.
    fn unsent_history(&self) -> Option<String> {
        let (dir, name) =
            (wal::directory(&self.host.path), format!("{:08X}.history", self.archiver.state.timeline));
        let is_waiting = dir.join("archive_status").join(format!("{name}.ready")).exists();
        fs::read_to_string(dir.join(name)).ok().filter(|_| is_waiting)
    }

    /// The command that the repository needs before it accepts this data.
    fn preparation(&self, catalogue: &Catalogue) -> Result<Option<&'static str>, Fault> {
        let (name, has_backups) = (self.host.workload.clone(), catalogue.newest_backup().is_some());
        let starts_over = self.orders.backup.is_some_and(|order| order.starts_over);
        let returns = self.archiver.is_restored
            && catalogue.archives.iter().any(|archive| archive.system == self.archiver.system);
        match catalogue.archives.last().map(|archive| archive.system) {
            _ if self.orders.had_backups && !has_backups && !starts_over => Err(Fault::Vanished(name)),
            None => Ok(Some("stanza-create")),
            Some(system) if system == self.archiver.system => Ok(None),
            Some(system) if self.orders.other_system == Some(system) || !has_backups || returns => {
                Ok(Some("stanza-upgrade"))
            }
            Some(_) => Err(Fault::OtherDatabase(name)),
        }
    }
}
