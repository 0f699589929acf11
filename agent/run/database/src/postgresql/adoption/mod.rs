//! Adopts a database that was there before Holdfast.
//!
//! 1. Everything is checked while the old server runs (`checks`).
//! 2. The old server is stopped and disabled.
//! 3. Its configuration (`existing`) is put into the data directory, and the server is started once without clients.
//! 4. If that fails, the files are put back, and the old server is started again.

mod checks;
mod existing;
pub mod steps;

use super::{
    control::LockFile,
    distribution::{self, Cluster},
    error::{Error, Result},
    files::{GENERATION, refuse_other_server},
    host, pgbackrest,
};
use crate::{mount, protocol::Settings, say};
use cluster_core::database::duty::Orders;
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
        host::check_host(settings.image.is_none().then_some(settings.version))?;
        if orders.spec.archive.is_some() || orders.spec.origin.is_some() {
            pgbackrest::program::check_installed(settings.version)?;
        }
        orders.spec.archive.iter().try_for_each(|archive| pgbackrest::location::check(&archive.to))?;
        mount::check(settings)?;
        if orders.takes_over && !settings.path.join("PG_VERSION").exists() {
            return Err(Error::NoDatabase(settings.path.clone()));
        }
        distribution::in_the_way(settings, orders.takes_over)?;
        steps::run(settings, orders, &Step::Examine)
    };
    examined().unwrap_or_else(|error| Findings { refusals: vec![error.to_string()], ..Findings::default() })
}

pub fn adopt(settings: &Settings, orders: &Orders) -> Result<()> {
    let data = &settings.path;
    let cluster = Cluster::with_data(data);
    if cluster.is_none() {
        // Holdfast doesn't know what would start this server again.
        refuse_other_server(data)?;
    }
    let findings = examine(settings, orders);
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
