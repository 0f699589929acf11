//! Adopts a database that was there before Holdfast.
//!
//! 1. Everything is checked while the old server runs (`checks`). A repository with other or newer data takes precedence.
//! 2. The old server is stopped and disabled.
//! 3. Its configuration (`existing`) is put into the data directory, and the server is started once without clients.
//! 4. If that fails, the files are put back, and the old server is started again.

mod checks;
mod existing;
mod repository;
pub mod steps;

use super::{
    control::LockFile,
    distribution::{self, Cluster},
    error::{Error, Result},
    files::{GENERATION, has_version, keep_directory, refuse_other_server},
    host, pgbackrest,
};
use crate::{
    mount,
    protocol::{Message, Orders, RepositoryAccess, Settings},
    say,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::Path};
use steps::Step;

/// What an examination of a host has found, for people.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Findings {
    /// Each keeps the server from starting, and names the way out.
    pub refusals: Vec<String>,
    pub warnings: Vec<String>,
    /// As in `Existing`.
    carried: BTreeMap<String, String>,
    /// Set if the repository was read.
    beginning: Option<Beginning>,
}

/// Where a database with `from` gets its first data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Beginning {
    Adoption,
    /// The repository has backups, and the host has at most the empty database of its package.
    Restore,
}

impl Findings {
    fn refuse(&mut self, text: impl Into<String>) {
        self.refusals.push(text.into());
    }

    fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }
}

/// Whether the directory has a database that Holdfast hasn't run.
pub fn is_pending(data: &Path) -> bool {
    data.join("PG_VERSION").exists() && !data.join(GENERATION).exists()
}

/// Finds what these orders would meet on this host, without changing anything. It may take seconds.
#[must_use]
pub fn examine(settings: &Settings, orders: &Orders) -> Findings {
    let examined = || {
        check_host(settings, orders)?;
        let Some(archive) = &orders.spec.archive else { return examine_data(settings, orders) };
        pgbackrest::location::check(&archive.to)?;
        let access = RepositoryAccess::read(&archive.to, archive.password.as_ref());
        let mut findings = steps::run(settings, orders, &Step::ReadRepository(Some(access)))?;
        match findings.beginning {
            Some(Beginning::Restore) => {
                distribution::in_the_way(settings, false)?;
                findings.warn(format!(
                    "nothing is adopted, because the repository has backups: run `holdfast backup restore {} --at latest`",
                    settings.workload
                ));
            }
            None if orders.takes_over || !findings.refusals.is_empty() => {}
            None | Some(Beginning::Adoption) => return examine_data(settings, orders),
        }
        Ok(findings)
    };
    examined().unwrap_or_else(|error| Findings { refusals: vec![error.to_string()], ..Findings::default() })
}

fn check_host(settings: &Settings, orders: &Orders) -> Result<()> {
    host::check_host(settings.image.is_none().then_some(settings.version))?;
    if orders.spec.archive.is_some() || orders.spec.origin.is_some() {
        pgbackrest::program::check_installed(settings.version)?;
    }
    Ok(mount::check(settings)?)
}

fn examine_data(settings: &Settings, orders: &Orders) -> Result<Findings> {
    if orders.takes_over && !settings.path.join("PG_VERSION").exists() {
        return Err(Error::NoDatabase(settings.path.clone()));
    }
    distribution::in_the_way(settings, orders.takes_over)?;
    steps::run(settings, orders, &Step::Examine)
}

/// Stops the server that has the directory or the port, and adopts its database if the orders say so.
pub fn take_directory(settings: &Settings, message: &Message) -> Result<()> {
    let (data, orders) = (&settings.path, &message.orders);
    let beginning =
        (orders.takes_over && is_pending(data)).then(|| beginning(settings, message)).transpose()?;
    if beginning == Some(Beginning::Adoption) {
        adopt(settings, orders)?;
    }
    distribution::make_way(settings, orders.takes_over)?;
    refuse_other_server(data)?;
    // After an upgrade, `path` may be where the package of the old version creates its database.
    let is_unusable =
        is_pending(data) && !has_version(data, settings.version) && distribution::is_untouched(data);
    if is_unusable || beginning == Some(Beginning::Restore) {
        host::create_directory(&settings.aside())?;
        keep_directory(data, &settings.aside())?;
    }
    Ok(())
}

fn beginning(settings: &Settings, message: &Message) -> Result<Beginning> {
    if message.orders.spec.archive.is_none() {
        return Ok(Beginning::Adoption);
    }
    let findings = steps::run(settings, &message.orders, &Step::ReadRepository(message.archive.clone()))?;
    findings.beginning.ok_or_else(|| Error::AdoptionRefused([findings.refusals, findings.warnings].concat()))
}

fn adopt(settings: &Settings, orders: &Orders) -> Result<()> {
    let data = &settings.path;
    let cluster = Cluster::with_data(data);
    if cluster.is_none() {
        // Holdfast doesn't know what would start this server again.
        refuse_other_server(data)?;
    }
    let findings = examine_data(settings, orders)?;
    if !findings.refusals.is_empty() {
        return Err(Error::AdoptionRefused(findings.refusals));
    }
    let was_running = LockFile::read(data).is_live();
    let start_mode = cluster.as_ref().map(Cluster::start_mode).transpose()?;
    let enable =
        || cluster.iter().zip(&start_mode).try_for_each(|(cluster, mode)| cluster.set_start_mode(mode));
    if let Err(error) = distribution::make_way(settings, true).and_then(|()| refuse_other_server(data)) {
        return enable().and(Err(error));
    }
    let cause = match steps::run(settings, orders, &Step::Prepare(findings.carried)) {
        Ok(prepared) if prepared.refusals.is_empty() => {
            findings.warnings.iter().for_each(|warning| say(warning));
            return Ok(());
        }
        Ok(prepared) => prepared.refusals.join("; "),
        Err(error) => error.to_string(),
    };
    if let Err(error) = enable() {
        say(&error.to_string());
    }
    if let Some(cluster) = cluster.as_ref().filter(|_| was_running) {
        cluster.start();
    }
    let outcome = match LockFile::read(data).is_live() {
        true => "the old server runs again",
        false => "the old server is stopped: start it as before",
    };
    Err(Error::AdoptionFailed { outcome, cause })
}
