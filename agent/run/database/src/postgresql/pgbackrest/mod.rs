//! The continuous backup, by the program pgBackRest. docs/internals/adr/0025-database-care.md has the design.
//!
//! `catalogue` reads what a repository has, `routes` finds the times that it can restore, `recovery` restores one of them
//! into a directory with the help of `replay` and `tail`, and `restores` does that for the server. The primary's part is
//! `primary::backups`, and that of the other servers is `lookout`.

pub mod catalogue;
mod last_transaction;
pub mod location;
pub mod lookout;
pub mod program;
mod recovery;
mod replay;
pub mod restores;
pub mod routes;
mod tail;

use super::{
    config::update_files,
    error::{Error, Result},
    host::{Host, SOCKETS},
    work::Runner,
};
use crate::{
    confinement,
    protocol::{Message, RepositoryAccess},
};
use cluster_core::ledger::ArchiveSpec;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// Each database has a repository of its own, so the name is the same for all.
const STANZA: &str = "main";
const DAY_MS: u64 = 86_400_000;
/// A command that hangs on a network file system is killed after this many seconds, and the server repeats it.
const SEGMENT_WITHIN_S: u64 = 120;
/// The exit code of `archive-get` for a file that isn't in the repository.
const NOT_FOUND: i32 = 1;
const DIRECTORY_ANSWERS_WITHIN: Duration = Duration::from_secs(20);
/// In `Host::run`.
const LOCKS: &str = "pgbackrest-locks";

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
        "the repository no longer has its backups: mount the directory that all hosts share, or if they are gone for good, run `holdfast backup now {0} --start-over`"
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
        "the recovery hasn't reached its target; `holdfast backup list` shows what the archive covers. PostgreSQL says: {0}"
    )]
    NotReached(String),
    #[error(
        "WAL is missing in the archive after {0} UTC, so its end can't be reached. Take a new base backup, restore an \
         earlier time, or restore up to the gap with `--at latest --accept-loss`"
    )]
    Gap(String),
    #[error("this host finds no backups in {0}. All hosts must share that directory: mount it here")]
    NotShared(PathBuf),
    #[error("the repository has backups, but its files backup.info and backup.info.copy are missing")]
    NoIndex,
    #[error(
        "the repository has backups of other or newer data than {0}, so that isn't adopted. To restore them, stop its server and \
         move the directory away. To adopt it, choose another `to`"
    )]
    NotTheArchivedData(PathBuf),
    #[error(
        "the newest data in the archive is of PostgreSQL {0}. Delete the workload, and apply its file with version = {0}"
    )]
    OtherVersion(u32),
    #[error(
        "the primary hasn't archived its newest commits within a minute; see `holdfast backup list`. Try again when the \
         archive works, or restore without them with `--at latest --accept-loss`"
    )]
    NotArchived,
    #[error(
        "the restored data would lack the database's last commits, because {0}. To restore without them, use \
         `--at latest --accept-loss`"
    )]
    LacksLastCommits(&'static str),
    #[error(
        "the archive ends with commits that an earlier restore has undone, and has nothing from after that restore. \
         Restore to a time instead; `holdfast events` shows the time of that restore"
    )]
    Abandoned,
    #[error("the recovery has ended at the position {0}, before its target; the WAL there may be damaged")]
    EndedEarly(String),
    #[error("the backup {0} can't be restored: {1}")]
    Backup(String, String),
    #[error("the restored database {0} doesn't open: {1}")]
    NotOpened(String, String),
    #[error(
        "the backup has tablespaces, which are outside the directory that a recovery may write to. Restore it with \
         pgBackRest on another host"
    )]
    Tablespaces,
    #[error("the recovery can't be confined to its directory: {0}")]
    NotConfined(std::io::Error),
    #[error("the check of the checksums has failed: {0}")]
    Checksums(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fetched {
    File,
    Nothing,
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
        Some(Self::of_archive(host, message.orders.spec.archive.as_ref()?, message.archive.as_ref()))
    }

    pub fn of_archive(host: &Host, archive: &ArchiveSpec, access: Option<&RepositoryAccess>) -> Result<Self> {
        let retention = [
            ("repo1-retention-full-type", "time".to_owned()),
            ("repo1-retention-full", archive.keep_ms.div_ceil(DAY_MS).to_string()),
        ];
        Self::new(host, own_config_file(host), (&archive.to, &host.workload), access, &retention)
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
        options.push(("lock-path", host.run.join(LOCKS).display().to_string()));
        // A restore empties it, and the default may belong to the administrator's own pgBackRest.
        options.push(("spool-path", host.run.join("pgbackrest-spool").display().to_string()));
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
        match self.look_at(&root.join("."), runner) {
            Err(Error::Exited(exit)) => return Err(unusable(exit.last_lines)),
            other => other?,
        };
        match holdfast_common::mounts::missing(&holdfast_common::mounts::resolve(root)) {
            Some(point) => Err(unusable(format!("{} is in /etc/fstab, but isn't mounted", point.display()))),
            None => Ok(()),
        }
    }

    /// Fails if the repository is a directory in which this host sees no backups.
    fn check_shared(&self, runner: &Runner) -> Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        match self.look_at(&directory.join("backup").join(STANZA), runner) {
            Err(Error::Exited(_)) => Err(Fault::NotShared(directory.clone()).into()),
            other => other,
        }
    }

    /// A child can be killed while it waits for a network file system.
    fn look_at(&self, path: &Path, runner: &Runner) -> Result<()> {
        runner
            .within(DIRECTORY_ANSWERS_WITHIN)
            .run(self.host.command("/bin/ls").arg("-d").arg(path))
            .map(drop)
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

    /// A command that can write only to this data directory.
    fn command_in(&self, data: &Path, arguments: &[&str]) -> Result<Command> {
        let locks = self.host.run.join(LOCKS);
        holdfast_common::files::create_dir(&locks)?;
        let mut command = self.command(&[&format!("--pg1-path={}", data.display())]);
        confinement::limit_writes(command.args(arguments), &[data, &locks]).map_err(Fault::NotConfined)?;
        Ok(command)
    }

    /// Gets a segment or a history for this data. `file` is in the data directory.
    fn fetch(&self, data: &Path, name: &str, file: &Path, runner: &Runner) -> Result<Fetched> {
        let mut command = self.command_in(data, &["archive-get", name])?;
        let (exit, _) = runner.within(Duration::from_secs(SEGMENT_WITHIN_S)).finish(command.arg(file))?;
        match exit.status.code() {
            Some(NOT_FOUND) => Ok(Fetched::Nothing),
            _ => exit.into_result().map(|()| Fetched::File),
        }
    }
}

fn own_config_file(host: &Host) -> PathBuf {
    host.run.join("pgbackrest.conf")
}

/// The settings with which a server archives its WAL.
pub fn archive_settings(host: &Host) -> BTreeMap<String, String> {
    // PostgreSQL restarts its archiver without counting a failure if the command was killed.
    // The paths are Holdfast's own, and need no quotes.
    let command = format!(
        "timeout -s KILL {SEGMENT_WITHIN_S} {} --config={} --stanza={STANZA} archive-push \"%p\" || exit 1",
        program::path().display(),
        own_config_file(host).display()
    );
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
