//! The containers of a Compose project.

use super::{Capabilities, Driver, Interface, Shares};
use crate::{
    database::volume::Volume,
    host::OtherNetworks,
    ledger::{ComposeSpec, Ledger, PinnedImage, Rejection, WorkloadSpec, check_project},
    text::{Text, catalogue::compose},
};
use std::collections::BTreeMap;

impl WorkloadSpec {
    #[must_use]
    pub fn compose(&self) -> Option<&ComposeSpec> {
        if let Driver::Compose(project) = &self.driver { Some(project) } else { None }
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
            uses_containers: true,
            stop_defaults: Some("service"),
            updates_in_place: true,
            defined_in_secret: true,
            imports_data: true,
            ..Capabilities::basic("compose")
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

    fn services(&self) -> Option<&BTreeMap<String, PinnedImage>> {
        Some(&self.images)
    }

    fn shares(&self) -> Shares<'_> {
        let ComposeSpec { host_paths, networks, volumes, bound_ports, lenders, directories, .. } = &**self;
        Shares { host_paths, networks, volumes, bound_ports, lenders, directories }
    }

    fn other_networks(&self, ledger: &Ledger) -> OtherNetworks {
        let mut found = OtherNetworks::default();
        if !self.as_compose {
            return found;
        }
        for project in Volume::all(ledger).filter_map(|volume| volume.service()?.spec.compose()) {
            found.fixed_subnets.extend(project.subnets.iter().cloned());
            found.joined.extend(
                project.external_networks.iter().filter(|name| self.networks.contains(*name)).cloned(),
            );
            let joined =
                project.network_settings.iter().filter(|(name, _)| self.external_networks.contains(name));
            found.settings.extend(joined.map(|(name, settings)| (name.clone(), settings.clone())));
        }
        found
    }

    fn migrates_at_start(&self) -> bool {
        self.as_compose
    }
}
