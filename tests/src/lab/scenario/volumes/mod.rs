//! Replicated data directories, under a service that numbers its rows (`writers.py`).

pub mod backups;
pub mod faults;
pub mod life;
pub mod operator;
pub mod rehearsals;
pub mod speed;

use super::{SETTLES, check_at_most_once};
use crate::lab::{Lab, LabError, command::tool, report::Run, wait::wait_until};
use serde::Deserialize;
use std::{fs, path::PathBuf, time::Duration};

pub(super) const NAME: &str = "store";
/// Includes the pause of a copy that has failed, and its catching up.
const HEALS: Duration = Duration::from_secs(90);
/// Where the file system begins in an image.
const DATA_OFFSET: u64 = 8 << 20;

/// The parts of `workload show --json` that are checked.
#[derive(Debug, Deserialize)]
struct Shown {
    volume: Option<Volume>,
}

#[derive(Debug, Deserialize)]
struct Volume {
    copies: Copies,
    size_bytes: Option<u64>,
    grows_to_bytes: Option<u64>,
    transferring: bool,
}

#[derive(Debug, Deserialize)]
struct Copies {
    primary: Option<String>,
    confirming: Option<String>,
    switching_to: Option<String>,
    servers: Vec<Server>,
    problems: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Server {
    role: String,
}

/// The numbers of the hosts.
#[derive(Clone, Copy)]
pub(super) struct Roles {
    pub(super) primary: usize,
    confirming: usize,
}

impl Roles {
    /// The remaining one of three hosts.
    const fn third(self) -> usize {
        3 - self.primary - self.confirming
    }
}

pub(super) struct Service {
    /// The kinds of storage in `writers.py`.
    pub(super) kinds: &'static [&'static str],
}

impl Service {
    /// `data` has the keys of that section, except for `path`. Without any, the directory is a plain one.
    pub(super) fn apply(&self, lab: &Lab, data: &str) -> Result<(), LabError> {
        let script = lab.directory().join("writers.py");
        if !script.exists() {
            lab.write("writers.py", include_str!("writers.py"))?;
        }
        let path = lab.disk().join(NAME);
        let command = format!(
            "mkdir -p {path:?} && exec python3 {script:?} {path:?} {:?} {}",
            lab.directory(),
            self.kinds.join(" ")
        );
        let mut text = format!("[workload.{NAME}]\nexec.command = [\"/bin/sh\", \"-c\", {command:?}]\n");
        if !data.is_empty() {
            text += &format!("data = {{ path = {path:?}, {data} }}\n");
        }
        lab.apply(0, "store.toml", &text)
    }

    /// Waits until each writer has confirmed further rows.
    pub(super) fn await_writes(&self, lab: &Lab) -> Result<(), LabError> {
        let confirmed = |kind: &&str| {
            fs::metadata(lab.directory().join(format!("{kind}.confirmed"))).map_or(0, |file| file.len())
        };
        let before: Vec<u64> = self.kinds.iter().map(confirmed).collect();
        wait_until("further confirmed rows", HEALS, || {
            let idle = self.kinds.iter().zip(&before).find(|(kind, before)| confirmed(kind) < **before + 2);
            idle.map_or(Ok(()), |(kind, _)| Err(format!("{kind} doesn't write")))
        })
    }

    /// Checks that the service writes, has never missed a confirmed row, and has never run twice.
    pub(super) fn check(&self, lab: &Lab, mut run: Run) -> Result<Run, LabError> {
        let writes = self.await_writes(lab);
        if let Ok(loss) = fs::read_to_string(lab.directory().join("lost")) {
            return Err(LabError::Failed(loss));
        }
        writes?;
        check_at_most_once(lab, &mut run, &[NAME.to_owned()])?;
        Ok(run)
    }
}

fn show(lab: &Lab, asked: usize) -> Result<Option<Volume>, String> {
    lab.workload(asked, NAME).map(|shown: Shown| shown.volume)
}

fn await_volume(
    lab: &Lab,
    asked: usize,
    what: &str,
    holds: impl Fn(&Volume) -> bool,
) -> Result<Volume, LabError> {
    wait_until(what, HEALS, || match show(lab, asked)? {
        Some(volume) if holds(&volume) => Ok(volume),
        other => Err(format!("{other:?}")),
    })
}

/// Waits until the volume is mounted, and has this many copies that are up to date.
pub(super) fn await_whole(lab: &Lab, count: usize) -> Result<Roles, LabError> {
    let Volume { copies, .. } = await_volume(lab, 0, "all copies", |Volume { copies, .. }| {
        let current =
            copies.servers.iter().filter(|server| ["primary", "standby"].contains(&server.role.as_str()));
        current.count() == count && copies.problems.is_empty() && copies.switching_to.is_none()
    })?;
    Ok(Roles {
        primary: lab.number(&copies.primary.unwrap_or_default())?,
        confirming: lab.number(&copies.confirming.unwrap_or_default())?,
    })
}

fn image(lab: &Lab, host: usize) -> PathBuf {
    lab.hosts[host].directory.join(format!("data/volumes/{NAME}.img"))
}

fn await_no_servers(lab: &Lab) -> Result<(), LabError> {
    wait_until("the servers to stop", SETTLES, || {
        let shown =
            lab.cli(0, &["workload", "show", &format!("{NAME}.data")]).map_err(|error| error.to_string())?;
        if shown.code == Some(0) { Err(shown.stdout) } else { Ok(()) }
    })
}

/// Deletes the service, and checks the file system that it leaves.
fn delete_and_check(lab: &Lab, primary: usize) -> Result<(), LabError> {
    lab.ask(0, &["workload", "delete", NAME])?;
    await_no_servers(lab)?;
    tool(&["e2fsck", "-fn", &format!("{}?offset={DATA_OFFSET}", image(lab, primary).display())], None)
        .map(drop)
}
