//! A process of the host. The servers of databases and volumes are such processes, too.

use super::{Capabilities, Driver, Interface};
use crate::{
    lease::LeaseKind,
    ledger::{Rejection, Resources, WorkloadSpec},
    recovery::placement::LEASE_ABILITY,
    text::{Text, catalogue::checks},
};

/// Its settings are `WorkloadSpec::exec`.
#[derive(Clone, Copy, Debug)]
pub struct Process;

impl Interface for Process {
    fn capabilities(&self) -> Capabilities {
        Capabilities { runs_host_command: true, limits_resources: true, ..Capabilities::basic("exec") }
    }

    fn validate(&self, _spec: &WorkloadSpec) -> Result<(), Rejection> {
        Ok(())
    }

    fn needs(&self, spec: &WorkloadSpec) -> Vec<String> {
        let Resources { cpu_millis, memory_bytes, tasks, open_files: _ } = spec.resources;
        // The servers of a database take a lease when they become its primary.
        let has_lease = spec.lease() != LeaseKind::None || spec.storage.postgresql().is_some();
        let abilities = [
            ("limits:cpu", cpu_millis > 0),
            ("limits:memory", memory_bytes > 0),
            ("limits:tasks", tasks > 0),
            (LEASE_ABILITY, has_lease),
        ];
        abilities
            .into_iter()
            .filter(|(_, is_needed)| *is_needed)
            .map(|(ability, _)| ability.to_owned())
            .collect()
    }

    fn texts(&self) -> Vec<&String> {
        Vec::new()
    }

    fn identity<'s>(&'s self, spec: &'s WorkloadSpec) -> Vec<&'s String> {
        spec.exec.command.iter().chain(&spec.exec.working_dir).collect()
    }

    fn runs_same_program(&self, new: &Driver) -> bool {
        *new == Driver::Exec
    }

    fn awaited(&self, spec: &WorkloadSpec) -> Option<Text> {
        // The copy of a volume may take hours to catch up, and the roles of the volume show that.
        spec.storage.postgresql().map(|_| checks::WAITS_FOR_ROLE.text())
    }
}
