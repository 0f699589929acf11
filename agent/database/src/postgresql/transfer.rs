//! How a directory gets its data: a new database, a copy of the primary's, or a rewind to it.

use super::{Postgresql, files::DataDir, host::Host, process::Process, settings::Part};
use crate::{
    engine::{Engine as _, Fallible, Progress, Transfer},
    say,
};
use cluster_core::{database::duty::Source, ids::Generation};
use std::fs;

pub struct Job {
    process: Process,
    transfer: Transfer,
    generation: Generation,
}

pub fn create(host: &Host, dir: &mut DataDir) -> Fallible<()> {
    dir.check_movable()?;
    dir.discard_copy();
    let mut command = host.command("initdb");
    command.args([
        "--encoding=UTF8",
        "--locale=C.UTF-8",
        "--data-checksums",
        "--auth-local=peer",
        "--auth-host=scram-sha-256",
    ]);
    command.arg(dir.copy());
    let end = Process::start(command)?.wait();
    if !end.status.success() {
        return Err(format!("initdb {}", end.describe()));
    }
    dir.replace(host, Generation(0), true)
}

impl Postgresql {
    pub(super) fn begin_transfer(&mut self, transfer: Transfer, source: &Source) -> Fallible<()> {
        let connection = self.connection(source);
        let command = match transfer {
            Transfer::Copy { .. } => {
                self.dir.check_movable()?;
                self.stop();
                self.dir.discard_copy();
                say(&format!("this server copies the database from {}", source.address));
                let mut command = self.host.command("pg_basebackup");
                command.args([
                    "--checkpoint=fast",
                    "--wal-method=stream",
                    "--progress",
                    "--no-password",
                    "--no-manifest",
                ]);
                command
                    .args(["--slot", &self.slot(), "--dbname", &connection, "--pgdata"])
                    .arg(self.dir.copy());
                command
            }
            Transfer::Rewind { keeps_records_from } => {
                self.stop();
                keeps_records_from.map_or(Ok(()), |fork| self.keep_records(fork))?;
                self.dir.begin_change()?;
                say("this server takes back records that the primary doesn't have");
                let mut command = self.host.command("pg_rewind");
                command.args([
                    "--no-ensure-shutdown",
                    "--source-server",
                    &format!("{connection} dbname=postgres"),
                ]);
                command.arg("--target-pgdata").arg(&self.host.path);
                command
            }
        };
        // The tools need the password.
        self.config.part = Part::Holds;
        self.config.write(&self.host, &self.dir, self.message.as_ref())?;
        self.job = Some(Job { process: Process::start(command)?, transfer, generation: source.generation });
        Ok(())
    }

    /// Copies the files with the records after this position, for `pg_waldump`.
    fn keep_records(&self, fork: u64) -> Fallible<()> {
        let segment_bytes = self.dir.control(&self.host)?.segment_bytes;
        let first = format!("{:08X}{:08X}", fork >> 32, (fork & 0xFFFF_FFFF) / segment_bytes);
        let (records, keep) = (self.host.path.join("pg_wal"), self.dir.new_keep()?);
        let failed = |error| {
            format!("the records that the primary lacks can't be kept in {}: {error}", keep.display())
        };
        for entry in fs::read_dir(records).map_err(failed)?.flatten() {
            if entry
                .file_name()
                .to_str()
                .and_then(|name| name.get(8..))
                .is_some_and(|end| end.len() == 16 && *end >= *first)
            {
                fs::copy(entry.path(), keep.join(entry.file_name())).map_err(failed)?;
            }
        }
        say(&format!("commits that the primary may lack are kept in {}", keep.display()));
        Ok(())
    }

    pub(super) fn advance_transfer(&mut self) -> Fallible<Progress> {
        let job = self.job.as_mut().ok_or("no transfer runs")?;
        let Some(end) = job.process.end() else { return Ok(Progress::Percent(job.process.heard().percent)) };
        let (transfer, generation) = (job.transfer, job.generation);
        (self.job, self.ended) = (None, None);
        match transfer {
            Transfer::Copy { keeps_data } if end.status.success() => {
                self.dir.replace(&self.host, generation, keeps_data)?
            }
            Transfer::Copy { .. } => {
                self.dir.discard_copy();
                return Err(format!("pg_basebackup {}", end.describe()));
            }
            // The position has shown that it is, so the records beyond the fork would stay.
            Transfer::Rewind { .. } if end.heard.last.contains("no rewind required") => {
                self.dir.resume(&self.host)?;
                return Err("pg_rewind hasn't found the records to take back".to_owned());
            }
            Transfer::Rewind { .. } if end.status.success() => self.dir.finish(&self.host, generation)?,
            Transfer::Rewind { .. } => return Err(format!("pg_rewind {}", end.describe())),
        }
        Ok(Progress::Done)
    }
}
