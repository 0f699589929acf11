//! Restores a backup into a directory, and replays the archive with a private server. The result is a database that has
//! started, was checked, and has stopped in order.

use super::{Fault, Repository, catalogue::Catalogue, routes::Route};
use crate::postgresql::{
    config::{altered, parse::lines, update_files},
    control::{Control, LockFile, Phase},
    error::{Error, Result},
    files::{check_space, empty_directory},
    host::Host,
    primary::timelines,
    process::{Messages, Process},
    session::{self, Session},
    work::Runner,
};
use cluster_core::{
    database::archive::Branch,
    ledger::RestorePoint,
    time::{WallTime, date_and_time},
};
use holdfast_common::clock;
use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    time::{Duration, Instant},
};

/// The WAL of a recovery needs room, too.
const WAL_BYTES: u64 = 512 << 20;
const ROUTES_TRIED: usize = 2;
const GAP_CLOSES_WITHIN: Duration = Duration::from_secs(15);
/// A primary with changes archives more often than this.
const SILENT_FOR: Duration = Duration::from_secs(45);
const STOPS_WITHIN: Duration = Duration::from_secs(3_600);
const ALTERED_ASIDE: &str = "postgresql.auto.conf.holdfast";

/// The server has no clients, starts no worker of an extension, and archives nothing: its timeline would mislead the
/// next restore. It logs only the cause of a failure.
const PRIVATE: [(&str, &str); 11] = [
    ("listen_addresses", ""),
    ("archive_mode", "off"),
    ("hot_standby", "off"),
    ("wal_log_hints", "on"),
    ("autovacuum", "off"),
    ("max_logical_replication_workers", "0"),
    ("max_wal_size", "256MB"),
    ("huge_pages", "off"),
    ("log_min_messages", "fatal"),
    ("log_line_prefix", ""),
    ("cluster_name", "holdfast-recovery"),
];

pub struct Recovery {
    pub repository: Repository,
    /// Of this host's server.
    pub segment_bytes: Option<u64>,
    /// Its `path` gets the data, and its `run` the socket and the settings.
    pub target: Host,
    pub point: RestorePoint,
    pub present: Option<Branch>,
}

impl Recovery {
    /// After an error, nothing is left of it.
    pub fn run(&self, runner: &Runner) -> Result<()> {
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
            let best = catalogue.routes_to(None, self.target.version, self.present).first().copied();
            match best.filter(|route| self.point == RestorePoint::Latest && route.ends_at_gap(self.present)) {
                None => return Ok(catalogue),
                Some(route) if began.elapsed() >= GAP_CLOSES_WITHIN => {
                    return Err(Fault::Gap(date_and_time(route.to)).into());
                }
                Some(_) => runner.sleep(GAP_CLOSES_WITHIN / 3)?,
            }
        }
    }

    fn try_routes(&self, runner: &Runner) -> Result<()> {
        let catalogue = self.read_catalogue(runner)?;
        // An earlier state isn't the end of the archive.
        let tried = if self.point.time().is_some() { ROUTES_TRIED } else { 1 };
        let mut first_failure = None;
        for route in
            catalogue.routes_to(self.point.time(), self.target.version, self.present).iter().take(tried)
        {
            match self.follow(route, &runner.filling(&self.target.aside)) {
                Err(Error::Archive(failure @ Fault::NotReached(_))) => {
                    first_failure = first_failure.or(Some(failure));
                }
                outcome => return outcome,
            }
        }
        Err(first_failure.unwrap_or(Fault::NoBackup(self.target.version)).into())
    }

    fn follow(&self, route: &Route<'_>, runner: &Runner) -> Result<()> {
        let data = &empty_directory(self.target.path.clone())?;
        check_space(data, route.backup.bytes.saturating_add(WAL_BYTES))?;
        let (set, path) = (format!("--set={}", route.backup.label), format!("--pg1-path={}", data.display()));
        runner.run(&mut self.repository.command(&[&set, &path, "--type=none", "restore"]))?;
        timelines::reserve(data, route.timeline, route.archive.highest_timeline())?;
        for (file, is_wanted) in [("recovery.signal", true), ("standby.signal", false)] {
            let file = data.join(file);
            let done = if is_wanted { fs::write(&file, "") } else { fs::remove_file(&file).or(Ok(())) };
            done.map_err(Error::file(&file))?;
        }
        // ALTER SYSTEM would override the private settings.
        let (altered, aside) = (data.join(altered::NAME), data.join(ALTERED_ASIDE));
        let has_altered = fs::rename(&altered, &aside).is_ok();
        self.replay(route, runner)?;
        if has_altered {
            fs::rename(&aside, &altered).map_err(Error::file(&altered))?;
        }
        Ok(holdfast_common::files::sync_parent(&altered)?)
    }

    fn replay(&self, route: &Route<'_>, runner: &Runner) -> Result<()> {
        let target = &self.target;
        let mut command = target.command("postgres");
        command
            .arg("-D")
            .arg(&target.path)
            .arg(format!("--config-file={}", self.write_settings(route)?.display()));
        let mut server = Process::start(&mut command, Messages::OnlyQuoted)?;
        let mut wait = || {
            while LockFile::read(&target.path).phase() != Phase::Ready {
                match server.exit() {
                    Some(exit) if self.point.time().is_some() => {
                        return Err(Fault::NotReached(exit.last_lines).into());
                    }
                    Some(exit) => return Err(exit.into()),
                    None => runner.pause()?,
                }
            }
            read_catalogues(&session::socket_in(&target.run, target.port))
        };
        let outcome = wait();
        if server.exit().is_none() {
            server.stop(if outcome.is_ok() { STOPS_WITHIN } else { Duration::ZERO });
        }
        outcome?;
        if Control::read(target)?.is_shut_down { Ok(()) } else { Err(Error::NoCleanStop) }
    }

    fn write_settings(&self, route: &Route<'_>) -> Result<std::path::PathBuf> {
        let target = &self.target;
        let run = empty_directory(target.run.clone())?;
        let [config, logins, maps] =
            ["postgresql.conf", "pg_hba.conf", "pg_ident.conf"].map(|name| run.join(name));
        let mut settings: BTreeMap<String, String> =
            PRIVATE.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut set = |name: &str, value: String| settings.insert(name.to_owned(), value);
        for (name, value) in Control::read(target)?.limits {
            set(name, value.to_string());
        }
        set("hba_file", logins.display().to_string());
        set("ident_file", maps.display().to_string());
        set("unix_socket_directories", run.display().to_string());
        set("port", target.port.to_string());
        set("restore_command", self.repository.restore_command());
        // The archive lacks the history of a timeline that began before it.
        let is_of_backup = route.timeline == route.backup.timeline;
        set(
            "recovery_target_timeline",
            if is_of_backup { "current".to_owned() } else { route.timeline.to_string() },
        );
        if let Some(time) = self.point.time() {
            set("recovery_target_time", timestamp(time));
            set("recovery_target_action", "promote".to_owned());
        }
        update_files([
            (config.clone(), lines(&settings)),
            (logins, "local all all peer\n".to_owned()),
            (maps, String::new()),
        ])?;
        Ok(config)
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

fn read_catalogues(socket: &Path) -> Result<()> {
    for name in Session::for_work(socket)?.databases()? {
        Session::in_database(socket, &name)?
            .value::<u64>("(select count(*) from pg_class join pg_attribute on attrelid = pg_class.oid)")?;
    }
    Ok(())
}

fn timestamp(time: WallTime) -> String {
    let time = jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%d %H:%M:%S%.3f+00").to_string()
}
