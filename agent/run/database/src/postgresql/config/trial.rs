//! Tries settings on a server with an empty database: whether it starts with them, and accepts a login.
//!
//! PostgreSQL checks only names and ranges when it reads a file. Certificates, libraries and combinations of values fail at
//! the next start or login, which may be that of a failover.

use super::{
    altered,
    choice::Choice,
    logins, needs,
    parse::{line, lines},
    render, tls, update_files,
};
use crate::postgresql::{
    control::{Control, LockFile, Phase},
    error::{Error, Exit, Result},
    files::{check_space, empty_directory, refuse_other_server},
    host::Host,
    process::{self, Messages, Process},
    session::{self, Session, SessionError},
    wal::USUAL_SEGMENT_BYTES,
};
use crate::{background::Streak, protocol::Orders};
use postgres_protocol::escape::escape_literal;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

const EMPTY_DATABASE_BYTES: u64 = 32 << 20;
const STARTS_WITHIN: Duration = Duration::from_secs(60);
const STOPS_WITHIN: Duration = Duration::from_secs(600);
const CHECK_EVERY: Duration = Duration::from_millis(10);

/// Only Holdfast reaches the server of a trial, and reads its messages.
const PRIVATE: [&str; 6] = [
    "--listen_addresses=",
    "--logging_collector=off",
    "--log_destination=stderr",
    "--log_line_prefix=",
    "--log_error_verbosity=terse",
    "--log_min_messages=warning",
];
/// The server with the empty database takes nothing from the real one, and acts on nothing outside. `needs` checks what
/// these values hide.
const HARMLESS: [&str; 7] = [
    "--shared_buffers=16MB",
    "--huge_pages=off",
    "--archive_mode=off",
    "--max_worker_processes=0",
    "--max_logical_replication_workers=0",
    "--autovacuum=off",
    "--fsync=off",
];

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The last lines of the server.
    #[error("{0}")]
    Start(String),
    #[error("logins would fail: {0}")]
    Login(SessionError),
    #[error(transparent)]
    Need(#[from] needs::Unmet),
    #[error(transparent)]
    Other(#[from] Error),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scratch {
    NotYet,
    Ready,
    /// As on a full disk. Then all checks but the start remain.
    Impossible,
}

pub struct Trial<'t> {
    host: &'t Host,
    orders: &'t Orders,
    /// For the configuration files and the socket.
    run: PathBuf,
    scratch: Scratch,
}

impl<'t> Trial<'t> {
    pub fn new(host: &'t Host, orders: &'t Orders) -> Self {
        Self { host, orders, run: host.run.join("trial"), scratch: Scratch::NotYet }
    }

    fn scratch_dir(&self) -> PathBuf {
        self.host.aside.join("trial-data")
    }

    /// Checks that a reload would accept the settings. Returns the number of shared buffers.
    pub fn check_syntax(&self, choice: &Choice) -> Result<u64, Failure> {
        self.write(choice)?;
        match process::output(self.postgres(&self.run).args(["-C", "shared_buffers"])) {
            Ok(buffers) => Ok(buffers.parse().unwrap_or_default()),
            Err(Error::Exited(exit)) => Err(self.failed_start(&exit)),
            Err(other) => Err(other.into()),
        }
    }

    /// Checks all that needs no start of a server.
    pub fn check_values(&self, choice: &Choice) -> Result<(), Failure> {
        Ok(needs::check(self.host, self.orders, choice, self.check_syntax(choice)?)?)
    }

    pub fn check(&mut self, choice: &Choice) -> Result<(), Failure> {
        self.check_values(choice)?;
        if self.scratch == Scratch::NotYet {
            self.scratch = if self.create_scratch().is_ok() { Scratch::Ready } else { Scratch::Impossible };
        }
        if self.scratch == Scratch::Impossible {
            return Ok(());
        }
        let mut command = self.postgres(&self.scratch_dir());
        command.args(HARMLESS);
        command.args(choice.get("stats_temp_directory").map(|_| "--stats_temp_directory=pg_stat_tmp"));
        let server = self.start(&mut command, &self.scratch_dir(), STARTS_WITHIN)?;
        let login = session::try_login(&self.socket()).and_then(|_| self.compile_patterns(choice));
        server.stop(STARTS_WITHIN);
        match login {
            // A busy host says nothing about the settings.
            Ok(()) | Err(SessionError::TimedOut) => Ok(()),
            Err(error) => Err(Failure::Login(error)),
        }
    }

    /// Starts the empty database that the host has as its data, and returns what `ask` has found out.
    pub fn ask_empty<T>(
        &self,
        choice: &Choice,
        ask: impl FnOnce(&mut Session) -> Result<T, SessionError>,
    ) -> Result<T, Failure> {
        self.check_values(choice)?;
        let server =
            self.start(self.postgres(&self.host.path).args(HARMLESS), &self.host.path, STARTS_WITHIN)?;
        let answer =
            session::try_login(&self.socket()).and_then(|_| ask(&mut Session::for_work(&self.socket())?));
        server.stop(STARTS_WITHIN);
        answer.map_err(Failure::Login)
    }

    /// One that is invalid would turn off all user maps.
    fn compile_patterns(&self, choice: &Choice) -> Result<(), SessionError> {
        let mut session = Session::open(&self.socket())?;
        logins::patterns(&choice.user_maps)
            .iter()
            .try_for_each(|pattern| session.execute(&format!("select '' ~ {}", escape_literal(pattern))))
    }

    /// Starts the real database without clients, logs in, and stops it in order. Returns what `ask` has found out.
    pub fn rehearse<T>(
        &self,
        choice: &Choice,
        ask: impl FnOnce(&mut Session) -> Result<T, SessionError>,
    ) -> Result<T, Failure> {
        self.write(choice)?;
        let server = self.start(&mut self.postgres(&self.host.path), &self.host.path, Duration::MAX)?;
        let answer = Session::for_work(&self.socket()).and_then(|mut session| ask(&mut session));
        server.stop(STOPS_WITHIN);
        answer.map_err(Failure::Login)
    }

    fn failed_start(&self, exit: &Exit) -> Failure {
        Failure::Start(without_places(&exit.last_lines, &self.run))
    }

    fn socket(&self) -> PathBuf {
        session::socket_in(&self.run, self.host.port)
    }

    fn write(&self, choice: &Choice) -> Result<()> {
        empty_directory(self.run.clone())?;
        let mut text = lines(&render::chosen(self.host, &self.orders.spec, choice));
        text += &lines(&tls::for_trial(self.host, &self.orders.spec, choice));
        text += &lines(&choice.altered);
        text.extend(choice.tls_files(&self.host.path).iter().map(|(name, file)| line(name, file.display())));
        let files = [
            ("postgresql.conf", text),
            ("pg_hba.conf", logins::render(choice, self.orders)),
            (altered::NAME, String::new()),
            ("pg_ident.conf", choice.user_maps.clone()),
        ];
        update_files(files.map(|(name, text)| (self.run.join(name), text))).map(drop)
    }

    fn postgres(&self, data: &Path) -> Command {
        let mut command = self.host.command("postgres");
        let paths = [
            ("config_file", self.run.join("postgresql.conf")),
            ("hba_file", self.run.join("pg_hba.conf")),
            ("ident_file", self.run.join("pg_ident.conf")),
            ("unix_socket_directories", self.run.clone()),
            ("data_directory", data.to_owned()),
        ];
        command.args(paths.map(|(name, path)| format!("--{name}={}", path.display())));
        command.args(PRIVATE).arg(format!("--port={}", self.host.port));
        command.arg("--cluster_name=holdfast-trial");
        command
    }

    fn create_scratch(&self) -> Result<()> {
        let dir = empty_directory(self.scratch_dir())?;
        // The valid values of some settings depend on it.
        let segment_bytes =
            Control::read(self.host).map_or(USUAL_SEGMENT_BYTES, |control| control.layout.segment_bytes);
        check_space(&dir, EMPTY_DATABASE_BYTES + segment_bytes)?;
        let mut initdb = self.host.command("initdb");
        initdb.arg(format!("--wal-segsize={}", segment_bytes >> 20));
        process::output(initdb.args(["--no-sync", "--encoding=UTF8", "--locale=C", "--auth=reject"]).arg(dir))
            .map(drop)
    }

    fn start(&self, command: &mut Command, data: &Path, within: Duration) -> Result<Process, Failure> {
        refuse_other_server(data)?;
        let _absent = fs::remove_file(data.join(LockFile::NAME));
        let mut server = Process::start(command, Messages::OnlyQuoted)?;
        let mut waited = Streak::default();
        while LockFile::read(data).phase() != Phase::Ready {
            if let Some(exit) = server.exit() {
                return Err(self.failed_start(&exit));
            }
            if waited.observe(true) >= within {
                server.stop(Duration::ZERO);
                return Err(Error::Silent.into());
            }
            thread::sleep(CHECK_EVERY);
        }
        Ok(server)
    }
}

impl Drop for Trial<'_> {
    fn drop(&mut self) {
        for dir in [&self.scratch_dir(), &self.run] {
            let _absent = fs::remove_dir_all(dir);
        }
    }
}

/// The files of a trial are gone when a person reads the message, and their lines aren't those of the person's files.
fn without_places(message: &str, run: &Path) -> String {
    let message = message.replace(&format!("{}/", run.display()), "");
    let mut parts = message.split(" in file \"postgresql.conf\" line ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.trim_start_matches(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_names_no_line_of_the_trial() {
        let message =
            r#"parameter "a" in file "/run/t/postgresql.conf" line 32 FATAL: "/run/t/postgresql.conf""#;
        assert_eq!(without_places(message, Path::new("/run/t")), r#"parameter "a" FATAL: "postgresql.conf""#);
    }
}
