//! What the agent tells the client process.

use crate::permission::Permission;
use cluster_core::any_error::{AnyError, format_err};
use holdfast_guard::client_files::{ClientFiles, StopSettings};
use serde::{Deserialize, Serialize};

/// The environment variable with the settings, as JSON.
pub const ENVIRONMENT: &str = "HOLDFAST_DRIVER";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The full name, such as `postgresql@15-main.service`.
    pub unit: String,
    /// The time for a stop, unless `files` has other settings.
    pub stop_timeout_ms: u64,
    /// Where the client reads how to stop the unit, and writes whether it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<ClientFiles>,
    /// The lease under which the unit runs.
    pub permission: Permission,
    /// Whether a unit that runs already goes on. Otherwise it is stopped, and started again.
    pub adopt: bool,
    /// Whether a package manager may stop and start the unit. That would repeat a job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_service: bool,
    /// The D-Bus address of another systemd than that of the host, for tests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bus: Option<String>,
}

impl Settings {
    pub(crate) fn from_environment() -> Result<Self, AnyError> {
        let text = std::env::var(ENVIRONMENT)
            .map_err(|_| format_err!("{ENVIRONMENT} isn't set: this command is run by the agent"))?;
        serde_json::from_str(&text)
            .map_err(|e| format_err!("{ENVIRONMENT} can't be read: {e}; run the agent's version of holdfast"))
    }

    pub(crate) fn is_in_maintenance(&self) -> bool {
        self.files.as_ref().is_some_and(ClientFiles::is_in_maintenance)
    }

    /// The settings for a stop that are in force now.
    pub(crate) fn stop(&self) -> StopSettings {
        let current = self.files.as_ref().and_then(ClientFiles::stop_settings);
        current.unwrap_or(StopSettings { timeout_ms: Some(self.stop_timeout_ms), ..StopSettings::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::{BootId, LeaseEpoch};

    #[test]
    fn the_format_is_stable() {
        let settings = Settings {
            unit: "postgresql@15-main.service".into(),
            stop_timeout_ms: 10_000,
            files: None,
            permission: Permission {
                guards: "/var/lib/holdfast/guards".into(),
                epoch: LeaseEpoch(3),
                boot: BootId(9),
                lease_ms: 2_000,
                unleased: None,
                pauses: None,
            },
            adopt: true,
            is_service: false,
            bus: None,
        };
        let text = serde_json::to_string(&settings).unwrap();
        assert_eq!(
            text,
            r#"{"unit":"postgresql@15-main.service","stop_timeout_ms":10000,"permission":{"guards":"/var/lib/holdfast/guards","epoch":3,"boot":9,"lease_ms":2000},"adopt":true}"#
        );
        assert_eq!(serde_json::from_str::<Settings>(&text).unwrap(), settings);
    }
}
