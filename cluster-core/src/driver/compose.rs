//! The containers of a Compose project.

use super::{Capabilities, Driver, Interface};
use crate::{
    ledger::{ComposeSpec, Rejection, WorkloadSpec, check_project},
    text::{Text, catalogue::compose},
};

impl WorkloadSpec {
    #[must_use]
    pub fn compose(&self) -> Option<&ComposeSpec> {
        if let Driver::Compose(project) = &self.driver { Some(project) } else { None }
    }

    /// As in `ComposeSpec`.
    #[must_use]
    pub fn lenders(&self) -> &[String] {
        self.compose().map_or(&[], |project| &project.lenders)
    }

    /// Whether it is a project with `ComposeSpec::as_compose`.
    #[must_use]
    pub fn runs_as_compose(&self) -> bool {
        self.compose().is_some_and(|project| project.as_compose)
    }
}

impl Interface for Box<ComposeSpec> {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            section: "compose",
            runs_host_command: false,
            uses_containers: true,
            limits_resources: false,
            publishes_ports: false,
            checks_files_inside: false,
            has_own_reload: false,
            stop_defaults: Some("service"),
        }
    }

    fn validate(&self, spec: &WorkloadSpec) -> Result<(), Rejection> {
        check_project(spec, self)
    }

    fn needs(&self, _spec: &WorkloadSpec) -> Vec<String> {
        vec!["docker".to_owned()]
    }

    fn texts(&self) -> Vec<&String> {
        ComposeSpec::texts(self).collect()
    }

    fn identity<'s>(&'s self, _spec: &'s WorkloadSpec) -> Vec<&'s String> {
        self.images.iter().flat_map(|(service, image)| [service, &image.name]).collect()
    }

    fn runs_same_program(&self, new: &Driver) -> bool {
        // The services are in the files. Other rules rename all networks, and need a client that knows them. The guard
        // holds the volumes of the lenders from its start.
        matches!(new, Driver::Compose(project) if project.as_compose == self.as_compose && project.lenders == self.lenders)
    }

    fn awaited(&self, _spec: &WorkloadSpec) -> Option<Text> {
        Some(compose::WAITS_FOR_SERVICES.text())
    }

    fn has_own_network(&self) -> bool {
        true
    }
}
