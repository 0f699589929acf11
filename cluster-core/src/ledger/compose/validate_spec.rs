//! Checks the specification of a project.

use super::state::ComposeSpec;
use crate::{
    ledger::{
        ExecSpec, Kind, WorkloadSpec,
        validate::{Checked, ensure},
        workloads::validate_runtime::is_text,
    },
    limits::{SERVICES_MAX, VOLUMES_MAX},
    text::catalogue::compose,
};

pub(crate) fn check(spec: &WorkloadSpec, project: &ComposeSpec) -> Checked {
    let name = &spec.name;
    let is_plain_singleton =
        spec.kind == Kind::Singleton && spec.exec == ExecSpec::default() && spec.reload.is_none();
    ensure(is_plain_singleton && spec.data_directory().is_some(), || compose::INVALID_KIND.with(&[name]))?;
    let source = &project.source;
    let lists =
        [&project.host_paths, &project.external_networks, &source.files, &source.env_files, &source.profiles];
    let is_valid = (1..=SERVICES_MAX).contains(&project.images.len())
        && lists.iter().all(|list| list.len() <= VOLUMES_MAX)
        && project.bound_ports.len() <= ComposeSpec::BOUND_PORTS_MAX
        && project.texts().all(|text| is_text(text));
    ensure(is_valid, || compose::INVALID_PROJECT.with(&[name, &SERVICES_MAX, &VOLUMES_MAX]))
}

impl ComposeSpec {
    pub const BOUND_PORTS_MAX: usize = 256;

    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        let of_images = self.images.iter().flat_map(|(service, image)| {
            [service, &image.name]
                .into_iter()
                .chain(&image.digest)
                .chain(&image.id)
                .chain(&image.content)
                .chain(&image.platform)
                .chain(&image.origin)
        });
        let source = &self.source;
        let lists =
            [&self.host_paths, &self.external_networks, &source.files, &source.env_files, &source.profiles];
        let of_maps =
            self.directories.iter().chain(&self.network_settings).flat_map(|(key, value)| [key, value]);
        of_images
            .chain(lists.into_iter().flatten())
            .chain(of_maps)
            .chain(&self.lenders)
            .chain(&self.subnets)
            .chain(&self.networks)
            .chain(&self.volumes)
    }
}
