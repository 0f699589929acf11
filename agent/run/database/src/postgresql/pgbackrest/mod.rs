//! The continuous backup, by the program pgBackRest. docs/internals/adr/0025-database-care.md has the design.
//!
//! `catalogue` reads what a repository has, `routes` finds the times that it can restore, `recovery` restores one of them
//! into a directory, and `restores` does that for the server. The primary's part is `primary::backups`.

pub mod catalogue;
pub mod location;
pub mod program;
mod recovery;
pub mod restores;
pub mod routes;

use super::{
    config::update_files,
    error::{Error, Result},
    host::{Host, SOCKETS},
    work::Runner,
};
use crate::protocol::{Message, RepositoryAccess};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
};

/// Each database has a repository of its own, so the name is the same for all.
const STANZA: &str = "main";
const DAY_MS: u64 = 86_400_000;
/// A command that hangs on a network file system is killed after this many seconds, and the server repeats it.
const SEGMENT_WITHIN_S: u32 = 120;
/// The exit code of `archive-get` for a file that isn't in the repository.
const NOT_FOUND: u8 = 1;
/// PostgreSQL takes a lower code of `restore_command` for the end of the archive, and would promote too early.
const ABORTS_RECOVERY: u8 = 200;

#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("pgBackRest isn't installed: install the package pgbackrest")]
    NotInstalled,
    #[error(
        "an archive of PostgreSQL {postgresql} needs pgBackRest {needed} or later, and this host has {found}"
    )]
    TooOld { found: String, needed: &'static str, postgresql: u32 },
    #[error("the agent's environment lacks AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY")]
    NoCredentials,
    #[error("pgBackRest reaches S3 only by HTTPS, and AWS_ENDPOINT_URL begins with http://")]
    PlainEndpoint,
    #[error("the password of the archive can't be read: {0}")]
    Password(String),
    #[error("the password of the archive is empty, or it or a credential has a control character")]
    NotOneLine,
    #[error("the agent hasn't sent the password of the archive yet")]
    NoAccess,
    #[error("{0} can't be used: {1}")]
    Directory(PathBuf, String),
    #[error(
        "the repository can't be read; check that it is reachable, and that `password` is the one that it was created with: {0}"
    )]
    Unreadable(String),
    #[error(
        "the repository no longer has its backups: mount it, or if they are gone for good, run `holdfast backup now {0} --start-over`"
    )]
    Vanished(String),
    #[error(
        "the repository has backups of an earlier database: run `holdfast backup restore {0} --at latest` to continue with them, or choose another `to`"
    )]
    OtherDatabase(String),
    #[error(
        "another cluster still writes to the repository. Stop its database first, or restore a copy with `--as NAME`, which writes nothing there"
    )]
    StillWritten,
    #[error(
        "another cluster has restored this repository, and has written to it at {0} UTC. Stop its database, or give it another `to`"
    )]
    OtherWriter(String),
    #[error("`archive` is refused beside the administrator's {0}: take out one of the two")]
    OwnArchive(&'static str),
    #[error(
        "the repository has no backup of PostgreSQL {0} that ends before that time; see `holdfast backup list`"
    )]
    NoBackup(u32),
    #[error(
        "the recovery hasn't reached its target. If the archive has no later commit, restore with `--at latest`. PostgreSQL says: {0}"
    )]
    NotReached(String),
    #[error(
        "WAL is missing in the archive after {0} UTC, so its end can't be reached. Take a new base backup, restore an \
         earlier time, or restore up to the gap with `--at latest --accept-loss`"
    )]
    Gap(String),
    #[error("the check of the checksums has failed: {0}")]
    Checksums(String),
}

/// One repository, as this host reaches it.
#[derive(Clone)]
pub struct Repository {
    host: Host,
    config_file: PathBuf,
    directory: Option<PathBuf>,
    config: String,
}

impl Repository {
    /// That of the section `archive`.
    pub fn own(host: &Host, message: &Message) -> Option<Result<Self>> {
        let archive = message.orders.spec.archive.as_ref()?;
        let retention = [
            ("repo1-retention-full-type", "time".to_owned()),
            ("repo1-retention-full", archive.keep_ms.div_ceil(DAY_MS).to_string()),
        ];
        let access = message.archive.as_ref();
        Some(Self::new(host, own_config_file(host), (&archive.to, &host.workload), access, &retention))
    }

    /// That of the database whose data a new one begins with.
    pub fn of_origin(host: &Host, message: &Message) -> Option<Result<Self>> {
        let origin = message.orders.spec.origin.as_ref()?;
        let file = host.run.join("pgbackrest-origin.conf");
        Some(Self::new(host, file, (&origin.to, &origin.workload), message.origin.as_ref(), &[]))
    }

    fn new(
        host: &Host,
        config_file: PathBuf,
        (to, workload): (&str, &str),
        access: Option<&RepositoryAccess>,
        more: &[(&'static str, String)],
    ) -> Result<Self> {
        let access = access.ok_or(Fault::NoAccess)?;
        let mut options = location::options(to, workload, &access.variables)?;
        if let Some(password) = access.password.clone() {
            options.push(("repo1-cipher-type", "aes-256-cbc".to_owned()));
            options.push(("repo1-cipher-pass", password.map_err(Fault::Password)?));
        }
        options.extend_from_slice(more);
        options.push(("lock-path", host.run.join("pgbackrest-locks").display().to_string()));
        if options.iter().any(|(_, value)| value.trim().is_empty() || value.contains(char::is_control)) {
            return Err(Fault::NotOneLine.into());
        }
        let config = render(&options, host);
        Ok(Self { host: host.clone(), config_file, directory: location::directory(to, workload), config })
    }

    /// The file is in memory, and only the database's user can read it.
    pub fn write_config(&self) -> Result<()> {
        update_files([(self.config_file.clone(), self.config.clone())]).map(drop)
    }

    pub fn has_same_config(&self, other: &Self) -> bool {
        self.config == other.config
    }

    /// Finds a directory that pgBackRest would take for an empty repository, although it is only away.
    fn check_directory(&self, runner: &Runner) -> Result<()> {
        let Some(root) = self.directory.as_deref().and_then(Path::parent) else { return Ok(()) };
        let unusable = |why: String| Error::from(Fault::Directory(root.to_owned(), why));
        // A child can be killed while it waits for a network file system.
        let mut list = self.host.command("/bin/ls");
        match runner.run(list.arg("-d").arg(root.join("."))) {
            Err(Error::Exited(exit)) => return Err(unusable(exit.last_lines)),
            other => other?,
        };
        match holdfast_common::mounts::missing(&holdfast_common::mounts::resolve(root)) {
            Some(point) => Err(unusable(format!("{} is in /etc/fstab, but isn't mounted", point.display()))),
            None => Ok(()),
        }
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.host.command(&program::path().to_string_lossy());
        command.arg(format!("--config={}", self.config_file.display())).arg(format!("--stanza={STANZA}"));
        // The administrator's limits are meant for applications.
        let idle = if self.host.version >= 14 { " -c idle_session_timeout=0" } else { "" };
        command.env(
            "PGOPTIONS",
            format!("-c statement_timeout=0 -c lock_timeout=0 -c synchronous_commit=local{idle}"),
        );
        command.args(arguments);
        command
    }

    /// Removes what an interrupted `stanza-create` has left, which pgBackRest would refuse for ever, and the WAL that has
    /// followed it. A repository with any file of a backup, or with the WAL of another system, stays as it is.
    pub fn remove_unfinished_stanza(&self, system: u64, runner: &Runner) -> Result<()> {
        #[derive(Deserialize)]
        struct Entry {
            #[serde(rename = "type")]
            kind: String,
        }
        let json = runner.run(&mut self.command(&["--output=json", "--recurse", "repo-ls"]))?;
        let mut files: BTreeMap<String, Entry> =
            serde_json::from_str(&json).map_err(|error| Error::Answer("pgBackRest", error))?;
        files.retain(|_, entry| entry.kind != "path");
        let (dir, info) = (format!("archive/{STANZA}"), format!("archive/{STANZA}/archive.info"));
        if files.contains_key(&info) && files.keys().all(|file| file.starts_with(&dir)) {
            let text = runner.run(&mut self.command(&["repo-get", &info]))?;
            if text.lines().any(|line| line == format!("db-system-id={system}")) {
                runner.run(&mut self.command(&["--recurse", "repo-rm", &dir]))?;
            }
        }
        Ok(())
    }

    /// PostgreSQL runs it in the data directory.
    fn restore_command(&self) -> String {
        format!(
            "{} --pg1-path=\"$PWD\" archive-get %f \"%p\" || {{ test $? = {NOT_FOUND} && exit {NOT_FOUND}; exit {ABORTS_RECOVERY}; }}",
            shell_words(&self.config_file)
        )
    }
}

fn own_config_file(host: &Host) -> PathBuf {
    host.run.join("pgbackrest.conf")
}

/// The paths are Holdfast's own, and need no quotes.
fn shell_words(config_file: &Path) -> String {
    format!(
        "timeout -s KILL {SEGMENT_WITHIN_S} {} --config={} --stanza={STANZA}",
        program::path().display(),
        config_file.display()
    )
}

/// The settings with which a server archives its WAL.
pub fn archive_settings(host: &Host) -> BTreeMap<String, String> {
    // PostgreSQL restarts its archiver without counting a failure if the command was killed.
    let command = format!("{} archive-push \"%p\" || exit 1", shell_words(&own_config_file(host)));
    let settings = [
        ("archive_mode", "on".to_owned()),
        ("archive_command", command),
        ("archive_timeout", "30s".to_owned()),
    ];
    settings.map(|(name, value)| (name.to_owned(), value)).into()
}

fn render(options: &location::Options, host: &Host) -> String {
    let global: String = options.iter().flat_map(|(name, value)| [name, "=", value, "\n"]).collect();
    format!(
        "# Holdfast writes this file. Change `archive` in the workload's file instead.\n\
         [global]\n{global}\
         repo1-bundle=y\ncompress-type=zst\nstart-fast=y\nprocess-max=2\n\
         log-level-file=off\nlog-level-console=off\nlog-level-stderr=warn\nlog-timestamp=n\n\
         [{STANZA}]\npg1-path={}\npg1-port={}\npg1-socket-path={SOCKETS}\n",
        host.path.display(),
        host.port
    )
}
