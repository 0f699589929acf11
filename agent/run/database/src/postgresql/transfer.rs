//! How a directory gets its data: a new database, a snapshot, a copy of the primary's, or a rewind to it.

use super::{
    Postgresql,
    config::choice::copy_rate,
    control::Control,
    error::{Error, Exit, Result},
    files::{check_space, empty_directory, has_tablespaces},
    own_files,
    process::{self, Messages, Process},
    remote,
    rewind::{self, Fingerprint},
};
use crate::say;
use cluster_core::{
    database::duty::Source,
    database::server::{Engine as _, Keep, Position, Progress, Transfer},
    ids::Generation,
    ledger::DataMark,
};
use serde::{Deserialize, de::IgnoredAny};
use std::path::{Path, PathBuf};

/// Beside the records that a rewind keeps: the administrator's files, until the rewind has succeeded.
const SHELTER: &str = "own-files";
/// The size of all tables and indexes, by functions that the user of the standbys may call.
const SIZE: &str = "select coalesce(sum((pg_stat_file('base/' || db || '/' || file, true)).size), 0)::bigint as bytes, \
                    exists (select from pg_ls_dir('pg_tblspc', true, false)) as has_tablespaces \
                    from pg_ls_dir('base', true, false) db, pg_ls_dir('base/' || db, true, false) file";

#[derive(Deserialize)]
struct Size {
    bytes: u64,
    has_tablespaces: bool,
}

pub struct Job {
    process: Process,
    kind: Kind,
    generation: Generation,
}

enum Kind {
    Copy(Keep),
    Rewind { before: Fingerprint, kept: PathBuf },
}

impl Postgresql {
    pub(super) fn create_database(&mut self) -> Result<()> {
        self.dir.check_movable()?;
        self.dir.discard_copy();
        let mut initdb = self.host.command("initdb");
        initdb.args(["--encoding=UTF8", "--locale=C.UTF-8", "--data-checksums"]);
        initdb.args(["--auth-local=peer", "--auth-host=scram-sha-256"]).arg(self.dir.copy());
        process::output(&mut initdb)?;
        self.dir.replace(DataMark::FOREIGN, Keep::ForGood)
    }

    pub(super) fn restore_download(&mut self) -> Result<()> {
        self.stop();
        self.dir.take_download()?;
        let mut restored = self.host.clone();
        restored.path = self.dir.copy();
        let system = Control::read(&restored).ok().map(|control| control.system);
        let is_same_database =
            self.dir.mark().is_some_and(|mark| !mark.is_foreign() && Some(mark.system) == system);
        if is_same_database
            && let Err(error) =
                own_files::copy_configuration(&self.host, &self.message.orders.spec, &restored.path)
        {
            say(&format!("the settings and login rules may be those of the snapshot: {error}"));
        }
        self.dir.replace(DataMark::FOREIGN, Keep::ForGood)
    }

    pub(super) fn begin_transfer(&mut self, transfer: Transfer, source: &Source) -> Result<()> {
        self.write_login_files()?;
        self.job = Some(match transfer {
            Transfer::Copy(keep) => self.begin_copy(keep, source)?,
            Transfer::Rewind { fork, end, keep } => self.begin_rewind(fork, end, keep, source)?,
        });
        Ok(())
    }

    fn begin_copy(&mut self, keep: Keep, source: &Source) -> Result<Job> {
        self.dir.check_movable()?;
        self.dir.discard_copy();
        // A primary without a free connection can still be copied. The space is watched during the copy, too.
        let size = remote::ask::<Size>(&self.host, source, SIZE);
        // The copy would need the directories that the present data has.
        if size.as_ref().is_ok_and(|size| size.has_tablespaces) && has_tablespaces(&self.host.path) {
            return Err(Error::Tablespaces);
        }
        check_space(&self.host.aside, size.map_or(0, |size| size.bytes))?;
        self.stop();
        say(&format!("this server copies the database from {}", source.address));
        let mut command = self.host.command("pg_basebackup");
        command.args([
            "--checkpoint=fast",
            "--wal-method=stream",
            "--progress",
            "--no-password",
            "--no-manifest",
        ]);
        command.arg(format!("--max-rate={}M", copy_rate(&self.message.orders.spec)));
        command.args(["--slot", &self.slot(), "--dbname", &remote::connection(&self.host, source)]);
        command.arg("--pgdata").arg(self.dir.copy());
        let process = Process::start(&mut command, Messages::WithProgress)?;
        Ok(Job { process, kind: Kind::Copy(keep), generation: source.generation })
    }

    fn begin_rewind(&mut self, fork: u64, end: Position, keep: Keep, source: &Source) -> Result<Job> {
        // After a failover, clients often take all connections for a while.
        remote::ask::<IgnoredAny>(&self.host, source, "select 1")?;
        self.stop();
        let kept = rewind::keep_records(&self.host, &mut self.dir, fork, end, keep)?;
        let shelter = empty_directory(kept.join(SHELTER))?;
        say(&format!(
            "this server rolls back records that the primary lacks, and keeps them in {}",
            kept.display()
        ));
        let mut command = self.host.command("pg_rewind");
        command.args(["--no-ensure-shutdown", "--target-pgdata"]).arg(&self.host.path);
        command.arg(format!("--source-server={} dbname=postgres", remote::connection(&self.host, source)));
        self.dir.begin_change()?;
        own_files::set_aside(&self.host.path, &self.message.orders.spec, &shelter);
        let started = Fingerprint::of(&self.host.path)
            .and_then(|before| Ok((before, Process::start(&mut command, Messages::Logged)?)));
        match started {
            Ok((before, process)) => {
                Ok(Job { process, kind: Kind::Rewind { before, kept }, generation: source.generation })
            }
            Err(error) => self.give_up_rewind(&kept).and(Err(error)),
        }
    }

    /// Only for a rewind that hasn't changed anything.
    fn give_up_rewind(&mut self, kept: &Path) -> Result<()> {
        own_files::put_back(&kept.join(SHELTER), &self.host.path)?;
        self.dir.make_valid()?;
        // The data still has these records, and the next attempt keeps them again.
        let _left = std::fs::remove_dir_all(kept);
        Ok(())
    }

    pub(super) fn advance_transfer(&mut self) -> Result<Progress<Error>> {
        let mut job = self.job.take().expect("the role asks only while a transfer runs");
        if let Some(exit) = job.process.exit() {
            self.last_exit = None;
            return self.finish_transfer(&job, exit).map(|()| Progress::Done);
        }
        let percent = job.process.percent();
        let space = if matches!(job.kind, Kind::Copy(_)) { check_space(&self.host.aside, 0) } else { Ok(()) };
        self.job = Some(job);
        space.inspect_err(|_| self.cancel())?;
        Ok(Progress::Percent(percent))
    }

    fn finish_transfer(&mut self, job: &Job, exit: Exit) -> Result<()> {
        match &job.kind {
            Kind::Copy(keep) => {
                exit.into_result().inspect_err(|_| self.dir.discard_copy())?;
                own_files::copy_links(&self.host.path, &self.message.orders.spec, &self.dir.copy())?;
                self.carry_own_files()?;
                self.dir.replace(job.generation, *keep)
            }
            Kind::Rewind { before, kept } if Fingerprint::of(&self.host.path)? == *before => {
                self.give_up_rewind(kept)?;
                // Its position has shown that it needs a rewind, whatever the program thinks.
                exit.into_result().and(Err(Error::NothingRewound))
            }
            Kind::Rewind { kept, .. } => {
                exit.into_result()?;
                own_files::put_back(&kept.join(SHELTER), &self.host.path)?;
                self.dir.finish_change(job.generation)
            }
        }
    }
}
