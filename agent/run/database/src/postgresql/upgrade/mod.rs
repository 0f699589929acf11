//! A server's part in a major upgrade. docs/internals/adr/0025-database-care.md has the design.
//!
//! `conversion` checks the host and runs `pg_upgrade`, and `directories` puts the data of the right version in its place.
//! `losses` finds what can't be carried over.

mod conversion;
pub mod directories;
mod losses;

use super::{
    Postgresql,
    error::{Error, Result},
    host::SOCKETS,
    own_files,
    primary::Primary,
    process,
    work::Work,
};
use crate::{background::Task, say};
use cluster_core::ledger::{UpgradeReport, UpgradeResult, UpgradeStage};
use conversion::Conversion;
use std::{fs, path::PathBuf, time::Duration};

/// Beside the data: exists from the conversion until the planner has statistics again.
const NEEDS_STATISTICS: &str = "needs-statistics";
const ANALYZE_AGAIN: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
pub enum Fault {
    #[error("PostgreSQL {0} lacks these extensions: {1}. Install them for that version, or drop them")]
    Extensions(u32, String),
    #[error("PostgreSQL {0} doesn't work with the present settings: {1}")]
    Settings(u32, String),
    #[error(
        "PostgreSQL {0} doesn't know these settings of roles or databases: {1}. Reset them; `\\drds` in psql lists them"
    )]
    SettingsOfRoles(u32, String),
    #[error("{0} isn't empty; move it away, or choose another `path`")]
    PathInUse(PathBuf),
    #[error("{0} has other data now; move that away, so that the data from before the upgrade can return")]
    OldPathInUse(PathBuf),
    #[error("{0} is a symbolic link, or isn't on the file system of the present data; choose another `path`")]
    OtherDisk(PathBuf),
    #[error("it would lose {}", .0.join(". It would also lose "))]
    Losses(Vec<String>),
    #[error(
        "the settings name {0}, which moves with the data. Write that path relative to the data directory, or keep `path`"
    )]
    NamesOldPath(String),
    #[error("pg_upgrade says: {0}")]
    Refused(String),
}

#[derive(Default)]
pub struct State {
    work: Work<UpgradeReport>,
    /// The upgrade and the stage for which work was last begun.
    begun: Option<(u64, UpgradeStage)>,
    pub report: Option<UpgradeReport>,
    removal: Task<()>,
    statistics: Work<Result<()>>,
}

impl State {
    /// `pg_upgrade` runs a server of its own on the data meanwhile.
    pub fn is_converting(&self) -> bool {
        self.work.is_running() && matches!(self.begun, Some((_, UpgradeStage::Converting)))
    }
}

impl Postgresql {
    pub(super) fn advance_upgrade(&mut self) -> Result<()> {
        let was_converting = self.upgrade.is_converting();
        if let Some(report) = self.upgrade.work.result() {
            self.upgrade.report = Some(report);
            if was_converting {
                // That server has written a checkpoint.
                self.dir.make_valid()?;
            }
        }
        let Some(orders) = self.message.orders.upgrade.clone() else { return Ok(()) };
        self.collect_statistics();
        // Work isn't cancelled, because a killed `pg_upgrade` would leave its server running.
        if self.upgrade.work.is_running() || self.upgrade.begun == Some((orders.order, orders.stage)) {
            return Ok(());
        }
        let is_ready = match orders.stage {
            UpgradeStage::Checking => self.session().is_ok(),
            UpgradeStage::Converting => {
                orders.is_converter && self.server.is_none() && self.dir.clean_stop.is_some()
            }
            UpgradeStage::Converted | UpgradeStage::Returning => false,
            // The first copy of the new version gets this host's own files from the old data.
            UpgradeStage::Finished => self.dir.mark().is_some(),
            UpgradeStage::Abandoned => true,
        };
        if !is_ready {
            return Ok(());
        }
        self.upgrade.begun = Some((orders.order, orders.stage));
        if matches!(orders.stage, UpgradeStage::Finished | UpgradeStage::Abandoned) {
            let needless = directories::needless(&orders);
            self.upgrade.removal.start(move || drop(fs::remove_dir_all(needless)));
            return Ok(());
        }
        let (order, stage) = (orders.order, orders.stage);
        let conversion = Conversion::new(&self.host, &self.message.orders, orders, self.config.in_use());
        let generation = self.dir.mark().map(|mark| mark.generation).unwrap_or_default();
        self.upgrade.work.start(move |_| {
            let result = conversion.and_then(|conversion| match stage {
                UpgradeStage::Checking => conversion.check().map(|()| UpgradeResult::Checked),
                _ => conversion.convert(generation),
            });
            let result = result.inspect_err(|error| say(&format!("the upgrade doesn't work: {error}")));
            UpgradeReport {
                order,
                result: result.unwrap_or_else(|error| UpgradeResult::Failed(error.to_string())),
            }
        });
        Ok(())
    }

    /// Gives a standby's first copy of the new version the files that this host had in the old one.
    pub(super) fn carry_own_files(&self) -> Result<()> {
        let Some(upgrade) = &self.message.orders.upgrade else { return Ok(()) };
        let mut old = self.host.clone();
        old.path = upgrade.from.way_back().into();
        if self.dir.mark().is_some() || upgrade.to.version != self.host.version || !old.path.exists() {
            return Ok(());
        }
        own_files::copy_configuration(&old, &self.message.orders.spec, &self.dir.copy())?;
        own_files::link_other_files(&old.path, &self.dir.copy())
    }

    /// `pg_upgrade` keeps no statistics before version 18, and not all of them since.
    fn collect_statistics(&mut self) {
        if let Some(Err(error)) = self.upgrade.statistics.result() {
            say(&format!("the statistics can't be collected after the upgrade: {error}"));
        }
        if !self.primary.as_ref().is_some_and(Primary::is_serving)
            || !self.upgrade.statistics.is_due(ANALYZE_AGAIN)
        {
            return;
        }
        let (marker, mut vacuumdb) = (self.host.aside.join(NEEDS_STATISTICS), self.host.command("vacuumdb"));
        vacuumdb.args(["--all", "--analyze-in-stages", "--no-password", "--host", SOCKETS]);
        vacuumdb.arg(format!("--port={}", self.host.port));
        vacuumdb.env("PGOPTIONS", "-c statement_timeout=0 -c synchronous_commit=local");
        self.upgrade.statistics.start(move |_| match marker.exists() {
            true => process::output(&mut vacuumdb)
                .and_then(|_| fs::remove_file(&marker).map_err(Error::file(&marker))),
            false => Ok(()),
        });
    }
}
