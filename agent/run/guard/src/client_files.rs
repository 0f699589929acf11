//! The files through which the agent and the client process of a unit or a container talk while the instance runs.
//!
//! They are in memory, so a full or hanging disk doesn't affect them. A client outlives the agent that started it, so
//! the formats are stable.

use cluster_core::{
    ids::InstanceId,
    ledger::{RecoverySpec, ServiceStatus, StopSignal},
    text::{Text, WithIds},
    time::WallTime,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

/// Stands for a stop without a time limit.
pub const UNLIMITED_MS: u64 = 365 * 24 * 60 * 60 * 1_000;
pub const UNLIMITED: Duration = Duration::from_millis(UNLIMITED_MS);

const DIRECTORY: &str = "/run/holdfast/instances";
const STOP: &str = "stop.json";
const STATUS: &str = "status.json";
const MESSAGE: &str = "message.json";
const MAINTENANCE: &str = "maintenance";
const UNIT_RUN: &str = "unit-run.json";
const COUNTS: &str = "readiness-counts";
const SERVICES: &str = "services.json";
const UPDATE_ORDER: &str = "update-order.json";
const UPDATE_RESULT: &str = "update-result.json";

/// What the workload's file says about a stop. `None`: the unit or the image decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StopSettings {
    pub timeout_ms: Option<u64>,
    pub signal: Option<StopSignal>,
    /// Whether all processes get the signal at once.
    pub all: Option<bool>,
}

impl From<&RecoverySpec> for StopSettings {
    fn from(recovery: &RecoverySpec) -> Self {
        Self {
            timeout_ms: recovery.own_stop_timeout_ms(),
            signal: recovery.stop_signal,
            all: recovery.stop_all,
        }
    }
}

/// What systemd or the engine says about an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub readiness: Readiness,
    /// The reason for `readiness`, for people.
    pub output: Text,
    /// How long the unit or the image lets a stop take.
    pub stop_timeout_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Readiness {
    #[default]
    Starting,
    Ready,
    Unhealthy,
}

/// A package or an operator can stop and start a unit while its instance continues. Health checks follow that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnitRun {
    /// The run with which the instance began.
    #[default]
    First,
    /// The unit is stopping, stopped, or starting again. A probe could activate it through its socket.
    Interrupted,
    /// The unit became active again at this time, by the host's clock.
    RestartedAt(WallTime),
}

/// How the client of a Compose project has carried out an order to update.
#[derive(Serialize, Deserialize)]
struct UpdateResult {
    order: u64,
    error: Option<WithIds>,
}

/// A service with the ids of its text.
#[derive(Serialize, Deserialize)]
struct StoredService {
    status: ServiceStatus,
    last_failure: Option<WithIds>,
}

/// The directory of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClientFiles(PathBuf);

impl ClientFiles {
    #[must_use]
    pub fn of(instance: InstanceId) -> Self {
        Self(Path::new(DIRECTORY).join(instance.to_string()))
    }

    #[must_use]
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self(dir.into())
    }

    #[must_use]
    pub fn exist(&self) -> bool {
        self.0.exists()
    }

    /// Written by the agent. The client reads them when it is asked to stop.
    pub fn write_stop_settings(&self, settings: StopSettings) -> io::Result<()> {
        self.write(STOP, &settings)
    }

    #[must_use]
    pub fn stop_settings(&self) -> Option<StopSettings> {
        self.read(STOP)
    }

    /// Written by the client. For a database, the agent writes it.
    pub fn write_status(&self, status: &Status) -> io::Result<()> {
        self.write_message(&status.output);
        self.write(STATUS, status)
    }

    /// Keeps the ids of the client's latest message, which its status or its last line of output has without them.
    pub fn write_message(&self, message: &Text) {
        let _stays_english = self.write(MESSAGE, &WithIds(message.clone()));
    }

    /// Gives the ids back to a text that the client has written.
    pub fn restore_ids(&self, text: &mut Text) {
        if let Some(message) = self.read::<WithIds>(MESSAGE) {
            message.restore(text);
        }
    }

    #[must_use]
    pub fn status(&self) -> Option<Status> {
        self.read(STATUS)
    }

    /// Tells later agents that the readiness of this instance has counted since its start.
    pub fn count_readiness(&self) -> io::Result<()> {
        self.write(COUNTS, &true)
    }

    #[must_use]
    pub fn readiness_counts(&self) -> bool {
        self.0.join(COUNTS).exists()
    }

    /// Written by the agent. The client of a unit then lets an operator stop and start it.
    pub fn set_maintenance(&self, is_on: bool) -> io::Result<()> {
        self.write(MAINTENANCE, &is_on)
    }

    #[must_use]
    pub fn is_in_maintenance(&self) -> bool {
        self.read(MAINTENANCE).unwrap_or_default()
    }

    /// Written by the client of a unit.
    pub fn write_unit_run(&self, run: UnitRun) -> io::Result<()> {
        self.write(UNIT_RUN, &run)
    }

    #[must_use]
    pub fn unit_run(&self) -> UnitRun {
        self.read(UNIT_RUN).unwrap_or_default()
    }

    /// Written by the client of a Compose project.
    pub fn write_services(&self, services: &[ServiceStatus]) -> io::Result<()> {
        let stored = |status: &ServiceStatus| StoredService {
            status: status.clone(),
            last_failure: status.last_failure.clone().map(WithIds),
        };
        self.write(SERVICES, &services.iter().map(stored).collect::<Vec<_>>())
    }

    #[must_use]
    pub fn services(&self) -> Vec<ServiceStatus> {
        let restored = |stored: StoredService| ServiceStatus {
            last_failure: stored.last_failure.map(|text| text.0),
            ..stored.status
        };
        self.read::<Vec<StoredService>>(SERVICES).into_iter().flatten().map(restored).collect()
    }

    /// Tells the client of a Compose project to take on the installed files. Each order has another number.
    pub fn order_update(&self, order: u64) -> io::Result<()> {
        self.write(UPDATE_ORDER, &order)
    }

    #[must_use]
    pub fn update_order(&self) -> Option<u64> {
        self.read(UPDATE_ORDER)
    }

    pub fn write_update_result(&self, order: u64, result: Result<(), Text>) -> io::Result<()> {
        self.write(UPDATE_RESULT, &UpdateResult { order, error: result.err().map(WithIds) })
    }

    /// `None` until the client has carried out this order.
    #[must_use]
    pub fn update_result(&self, order: u64) -> Option<Result<(), Text>> {
        let result = self.read::<UpdateResult>(UPDATE_RESULT).filter(|result| result.order == order)?;
        Some(result.error.map_or(Ok(()), |error| Err(error.0)))
    }

    /// Only root can enter it.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.0
    }

    /// Where the process around a database's server listens.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.0.join("server.sock")
    }

    pub fn remove(&self) -> io::Result<()> {
        fs::remove_dir_all(&self.0)
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_slice(&fs::read(self.0.join(name)).ok()?).ok()
    }

    /// A reader sees the old content or the new one.
    fn write(&self, name: &str, content: &impl Serialize) -> io::Result<()> {
        self.0.parent().map_or(Ok(()), fs::create_dir_all)?;
        // The output of a probe may contain secrets.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let fresh = self.0.join(format!("{name}.new"));
        fs::write(&fresh, serde_json::to_vec(content)?)?;
        fs::rename(fresh, self.0.join(name))
    }
}

/// Writes the status of a client process when it changes.
pub struct StatusWriter {
    files: Option<ClientFiles>,
    written: Option<Status>,
}

impl StatusWriter {
    #[must_use]
    pub const fn new(files: Option<ClientFiles>) -> Self {
        Self { files, written: None }
    }

    /// Returns whether the agent can read this status. If not, the next call tries again.
    pub fn set(&mut self, status: &Status) -> bool {
        let is_written = self.written.as_ref() == Some(status)
            || self.files.as_ref().is_none_or(|files| files.write_status(status).is_ok());
        if is_written {
            self.written = Some(status.clone());
        }
        is_written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formats_are_stable() {
        let dir = tempfile::tempdir().unwrap();
        let files = ClientFiles::at(dir.path().join("instances/7"));
        assert_eq!((files.exist(), files.status(), files.stop_settings()), (false, None, None));
        let stop = StopSettings { timeout_ms: Some(5), signal: Some(StopSignal::Quit), all: None };
        let status = Status { readiness: Readiness::Ready, output: "up".into(), stop_timeout_ms: Some(9) };
        files.write_stop_settings(stop).unwrap();
        assert!(StatusWriter::new(Some(files.clone())).set(&status));
        let text = |name| fs::read_to_string(files.0.join(name)).unwrap();
        assert_eq!(text(STOP), r#"{"timeout_ms":5,"signal":"Quit","all":null}"#);
        assert_eq!(text(STATUS), r#"{"readiness":"ready","output":"up","stop_timeout_ms":9}"#);
        assert_eq!((files.stop_settings(), files.status()), (Some(stop), Some(status)));
        files.remove().unwrap();
        assert!(!files.exist());
    }
}
