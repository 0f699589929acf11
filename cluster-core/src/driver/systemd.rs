//! A unit that is installed on the hosts: a service, or a timer whose service may run only on the instance's host.

use super::{Capabilities, Driver, Interface};
use crate::{
    ledger::{Kind, Rejection, WorkloadSpec, ensure, is_text},
    text::{
        Text,
        catalogue::{checks, starts},
    },
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitSpec {
    pub unit: String,
}

#[must_use]
pub fn is_timer(unit: &str) -> bool {
    unit.ends_with(".timer")
}

/// The service that has the processes of this unit. That of a timer has the timer's name.
#[must_use]
pub fn service_of(unit: &str) -> String {
    unit.strip_suffix(".timer").map_or_else(|| unit.to_owned(), |name| format!("{name}.service"))
}

/// Operators reach a host through these units, or through instances of these templates.
const UNITS_FOR_LOGINS: [&str; 16] = [
    "NetworkManager",
    "amazon-ssm-agent",
    "dbus",
    "dbus-broker",
    "dropbear",
    "getty",
    "holdfast",
    "network",
    "networking",
    "openssh",
    "serial-getty",
    "ssh",
    "sshd",
    "systemd-logind",
    "systemd-networkd",
    "tailscaled",
];

/// Why no workload may have this unit. Holdfast would stop it on each host without an instance.
#[must_use]
pub fn why_needed_everywhere(unit: &str) -> Option<Text> {
    let name = unit.strip_suffix(".service")?.split('@').next()?;
    UNITS_FOR_LOGINS.contains(&name).then(|| starts::UNIT_FOR_LOGINS.with(&[&unit]))
}

impl Driver {
    #[must_use]
    pub const fn of_unit(unit: String) -> Self {
        Self::Systemd(UnitSpec { unit })
    }
}

impl Interface for UnitSpec {
    fn capabilities(&self) -> Capabilities {
        Capabilities { has_own_reload: true, stop_defaults: Some("unit"), ..Capabilities::basic("systemd") }
    }

    fn validate(&self, spec: &WorkloadSpec) -> Result<(), Rejection> {
        let is_plain = is_text(&self.unit)
            && !self.unit.contains(['/', ' '])
            && service_of(&self.unit).ends_with(".service");
        ensure(is_plain, || {
            format!("workload {}: its systemd unit must be a name that ends with .service", spec.name)
        })?;
        ensure(!is_timer(&self.unit) || spec.kind == Kind::Singleton, || {
            starts::TIMER_NEEDS_SINGLETON.with(&[&spec.name])
        })
    }

    fn needs(&self, _spec: &WorkloadSpec) -> Vec<String> {
        vec!["systemd".to_owned(), format!("systemd:{}", self.unit)]
    }

    fn texts(&self) -> Vec<&String> {
        vec![&self.unit]
    }

    fn identity<'s>(&'s self, _spec: &'s WorkloadSpec) -> Vec<&'s String> {
        vec![&self.unit]
    }

    fn runs_same_program(&self, new: &Driver) -> bool {
        self.unit() == new.unit()
    }

    fn awaited(&self, spec: &WorkloadSpec) -> Option<Text> {
        spec.is_service().then(|| checks::WAITS_FOR_UNIT.with(&[&self.unit]))
    }

    fn unit(&self) -> Option<&str> {
        Some(&self.unit)
    }
}
