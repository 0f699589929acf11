//! Replays archived WAL with a private server, and examines the result.
//!
//! The server is confined to its directories, and can open no connection. So its `restore_command` asks this process for
//! each file, through two named pipes.

use super::{Fault, Fetched, Repository, routes::Route, tail::Tail};
use crate::{
    confinement,
    postgresql::{
        config::{
            parse::{Values, lines},
            update_files,
        },
        control::{Control, Limits, LockFile, Phase, exceeds},
        error::{Error, Result},
        files::empty_directory,
        host::Host,
        process::{Messages, Process},
        session::{self, Session},
        wal::Lsn,
        work::Runner,
    },
};
use cluster_core::time::WallTime;
use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde::Deserialize;
use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

const STOPS_WITHIN: Duration = Duration::from_secs(3_600);
const REQUESTS: &str = "requests";
const ANSWERS: &str = "answers";
/// In the data directory: the file that was asked for last.
const FETCHED: &str = "pg_wal/holdfast-fetched";
const NAME_BYTES: usize = 64;
/// PostgreSQL takes a lower code of `restore_command` for the end of the archive, and would promote too early.
const ABORTS_RECOVERY: u8 = 200;

/// The server has no clients, starts no worker of an extension, and archives nothing: its timeline would mislead the
/// next restore. It logs only the cause of a failure.
const PRIVATE: [(&str, &str); 13] = [
    ("listen_addresses", ""),
    ("archive_mode", "off"),
    ("hot_standby", "off"),
    ("wal_log_hints", "on"),
    ("autovacuum", "off"),
    ("max_logical_replication_workers", "0"),
    ("max_worker_processes", "0"),
    ("dynamic_shared_memory_type", "mmap"),
    ("max_wal_size", "256MB"),
    ("huge_pages", "off"),
    ("log_min_messages", "fatal"),
    ("log_line_prefix", ""),
    ("cluster_name", "holdfast-recovery"),
];

const RESULT: &str = "
    select pg_last_wal_replay_lsn() as position,
           floor(extract(epoch from pg_last_xact_replay_timestamp()) * 1000)::bigint as last_transaction_at,
           array(select datname from pg_database where datconnlimit = -2) as invalid_databases";

/// Otherwise `DROP SUBSCRIPTION` in a copy would drop the slot that the original uses at the publisher.
const DETACH_SUBSCRIPTIONS: &str =
    "begin read write; update pg_subscription set subenabled = false, subslotname = null; commit";

#[derive(Clone, Copy)]
pub enum Stop {
    EndOfArchive,
    /// Before the first transaction that has ended after this time.
    Time(WallTime),
    /// After the record that begins here.
    Record(Lsn),
    EndOfBackup,
}

#[derive(Deserialize)]
pub struct Replayed {
    pub position: Lsn,
    pub last_transaction_at: Option<WallTime>,
    /// Databases that an unfinished `DROP DATABASE` has marked as invalid.
    pub invalid_databases: Vec<String>,
    /// Why one of the other databases doesn't open.
    #[serde(skip)]
    pub failure: Option<Fault>,
}

pub struct Replay<'r> {
    pub repository: &'r Repository,
    pub target: &'r Host,
    pub route: &'r Route<'r>,
    pub tail: Option<&'r Tail>,
    /// As in `Recovery`.
    pub is_copy: bool,
    pub runner: &'r Runner,
}

impl Replay<'_> {
    /// After `Fault::NotReached`, another call continues the same replay.
    pub fn run(&self, stop: Stop) -> Result<Replayed> {
        loop {
            let limits = Control::read(self.target)?.limits;
            match self.run_server(stop, &limits) {
                // The primary had raised a limit, which the replay has noted in the control file.
                Err(Error::Archive(Fault::NotReached(_)))
                    if exceeds(&Control::read(self.target)?.limits, &limits) => {}
                outcome => return outcome,
            }
        }
    }

    fn run_server(&self, stop: Stop, limits: &Limits) -> Result<Replayed> {
        let target = self.target;
        let mut command = target.command("postgres");
        command.arg("-D").arg(&target.path);
        command.arg(format!("--config-file={}", self.write_settings(stop, limits)?.display()));
        confinement::limit_writes(&mut command, &[&target.path, &target.run])
            .and_then(|()| confinement::forbid_connections_and_links(&mut command))
            .map_err(Fault::NotConfined)?;
        let requests = create_pipe(&target.run.join(REQUESTS))?;
        let answers = create_pipe(&target.run.join(ANSWERS))?;
        let mut server = Process::start(&mut command, Messages::OnlyQuoted)?;
        let mut wait = || {
            while LockFile::read(&target.path).phase() != Phase::Ready {
                if let Some(exit) = server.exit() {
                    return Err(Fault::NotReached(exit.last_lines).into());
                }
                self.answer(&requests, &answers)?;
            }
            let socket = session::socket_in(&target.run, target.port);
            if self.is_copy {
                Session::for_work(&socket)?.execute(DETACH_SUBSCRIPTIONS)?;
            }
            examine(&socket)
        };
        let outcome = wait();
        if server.exit().is_none() {
            server.stop(if outcome.is_ok() { STOPS_WITHIN } else { Duration::ZERO });
        }
        let replayed = outcome?;
        if Control::read(target)?.is_shut_down { Ok(replayed) } else { Err(Error::NoCleanStop) }
    }

    /// Fetches the file that the server waits for, or pauses. Each request is one write to the pipe.
    fn answer(&self, mut requests: &File, mut answers: &File) -> Result<()> {
        let mut request = [0; NAME_BYTES];
        let length = match requests.read(&mut request) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return self.runner.pause(),
            other => other.map_err(Error::file(&self.target.run))?,
        };
        let answer = match self.fetch(String::from_utf8_lossy(&request[..length]).trim())? {
            Fetched::File => "found\n",
            Fetched::Nothing => "missing\n",
        };
        answers.write_all(answer.as_bytes()).map_err(Error::file(&self.target.run))
    }

    fn fetch(&self, name: &str) -> Result<Fetched> {
        let (route, file) = (self.route, self.target.path.join(FETCHED));
        let from_archive = || self.repository.fetch(&self.target.path, name, &file, self.runner);
        // The server also asks for histories, and for the segments of other timelines.
        let segment = route.archive.layout.parse(name);
        let later =
            segment.filter(|segment| segment.timeline == route.timeline && segment.start >= route.end);
        match (from_archive()?, self.tail.zip(later)) {
            (Fetched::Nothing, Some((tail, segment))) => {
                tail.await_end(self.runner)?;
                match from_archive()? {
                    Fetched::Nothing => tail.fetch(route, segment, &file),
                    Fetched::File => Ok(Fetched::File),
                }
            }
            (fetched, _) => Ok(fetched),
        }
    }

    fn write_settings(&self, stop: Stop, limits: &Limits) -> Result<PathBuf> {
        let (target, route) = (self.target, self.route);
        let run = empty_directory(target.run.clone())?;
        let [config, logins, maps] =
            ["postgresql.conf", "pg_hba.conf", "pg_ident.conf"].map(|name| run.join(name));
        let mut settings = Values::new();
        let mut set =
            |name: &str, value: &dyn ToString| drop(settings.insert(name.to_owned(), value.to_string()));
        limits.iter().for_each(|(name, value)| set(name, value));
        PRIVATE.iter().for_each(|(name, value)| set(name, value));
        set("hba_file", &logins.display());
        set("ident_file", &maps.display());
        set("unix_socket_directories", &run.display());
        set("port", &target.port);
        set("restore_command", &restore_command(&run));
        // The archive lacks the history of a timeline that began before it.
        let is_of_backup = route.timeline == route.backup.timeline;
        set("recovery_target_timeline", if is_of_backup { &"current" } else { &route.timeline });
        set("recovery_target_action", &"promote");
        match stop {
            Stop::EndOfArchive => {}
            Stop::Time(time) => set("recovery_target_time", &timestamp(time)),
            // PostgreSQL wouldn't note the time of a transaction whose record is the target itself.
            Stop::Record(position) => {
                set("recovery_target_lsn", &Lsn(position.0 + 1));
                set("recovery_target_inclusive", &"off");
            }
            Stop::EndOfBackup => set("recovery_target", &"immediate"),
        }
        if target.version >= 17 {
            set("event_triggers", &"off");
        }
        // Only the database's user can reach the socket. `peer` may need a connection to a directory service.
        let rules = "local all all trust\n".to_owned();
        update_files([(config.clone(), lines(&settings)), (logins, rules), (maps, String::new())])?;
        Ok(config)
    }
}

/// PostgreSQL runs it in the data directory. The paths are Holdfast's own, and need no quotes.
fn restore_command(run: &Path) -> String {
    let run = run.display();
    format!(
        "echo %f >{run}/{REQUESTS} && read answer <{run}/{ANSWERS} || exit {ABORTS_RECOVERY}; \
         test $answer = found || exit 1; mv {FETCHED} %p || exit {ABORTS_RECOVERY}"
    )
}

/// It is open in both directions, so that opening it never waits.
fn create_pipe(path: &Path) -> Result<File> {
    mknodat(CWD, path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)
        .map_err(io::Error::from)
        .and_then(|()| File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(path))
        .map_err(Error::file(path))
}

fn examine(socket: &Path) -> Result<Replayed> {
    let mut session = Session::for_work(socket)?;
    let read_catalogue = |name: &str| {
        Session::in_database(socket, name)?
            .value::<u64>("(select count(*) from pg_class join pg_attribute on attrelid = pg_class.oid)")
    };
    let failure = session.databases()?.into_iter().find_map(|name| {
        let cause = read_catalogue(&name).err()?;
        Some(Fault::NotOpened(name, cause.to_string()))
    });
    Ok(Replayed { failure, ..session.row(RESULT)? })
}

fn timestamp(time: WallTime) -> String {
    let time = jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%d %H:%M:%S%.3f+00").to_string()
}
