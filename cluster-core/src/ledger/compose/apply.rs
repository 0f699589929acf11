//! Records what the services of a project do, and the ports that an update in place has changed.

use super::state::{PinnedImage, ServiceProblem, ServiceStatus};
use crate::{
    ledger::{
        EventType, InstanceState, Ledger, Node, Placement, READY_CHECK, Workload, WorkloadSpec, apply::Entry,
        instances::apply::ReportedInstance,
    },
    limits::{CHECK_OUTPUT_BYTES, SENTENCE_BYTES, SERVICES_MAX, clip},
    text::catalogue::compose,
};
use std::collections::BTreeMap;

impl Ledger {
    /// A service that was restarted is an event. It becomes a failure only if its instance exits or misses its deadline.
    ///
    /// A crash loop may last for weeks, and would displace all other events. So its restarts are none.
    pub(in crate::ledger) fn apply_services(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        services: &[ServiceStatus],
    ) {
        let placement = self.placement_mut(reported).filter(|placed| placed.instance == reported.instance);
        let Some(placement) = placement else { return };
        let services: Vec<ServiceStatus> = services.iter().take(SERVICES_MAX).map(clipped).collect();
        let was_restarted = |service: &&ServiceStatus| {
            let mut known = placement.services.iter();
            let before = known.find(|known| known.name == service.name && known.number == service.number);
            service.restarts > before.map_or(0, |before| before.restarts)
        };
        let restarted: Vec<ServiceStatus> = services.iter().filter(was_restarted).cloned().collect();
        if let Some(readiness) = placement.checks.get_mut(READY_CHECK).filter(|result| result.starting)
            && let Some(why) = ServiceStatus::why_not_ready(&services)
        {
            readiness.output = why.clipped(CHECK_OUTPUT_BYTES);
        }
        let before = core::mem::replace(&mut placement.services, services);
        self.note_files_in_volume(reported.workload);
        let node = self.node_name(reported.node);
        let is_news = |service: &&ServiceStatus| {
            let mut known =
                before.iter().filter(|known| known.name == service.name && known.number == service.number);
            known.all(|known| known.problem != Some(ServiceProblem::CrashLoop))
        };
        for failure in restarted.iter().filter(is_news).filter_map(|service| service.last_failure.as_ref()) {
            let summary = compose::SERVICE_RESTARTED.with(&[&reported.workload, &node, failure]);
            let fields = [("node", node.clone()), ("index", reported.index.to_string())];
            self.event(entry, EventType::InstanceExited, reported.workload, summary, &fields);
        }
        self.note_containers_in_rotation(entry, reported, &before, &restarted);
    }

    /// Whether another instance on the node has a port that a project would get by an update in place.
    #[must_use]
    pub fn has_port_conflict(&self, workload: &Workload, placement: &Placement) -> bool {
        if !workload.spec.driver.capabilities().updates_in_place {
            return false;
        }
        let others = self.placements_on(placement.node).filter(|(name, ..)| *name != workload.spec.name);
        let mut taken = others.flat_map(|(name, _, other)| {
            let spec = self.workloads[name].spec_of(other);
            other.ports.values().flat_map(|number| spec.host_ports(*number))
        });
        taken.any(|port| workload.spec.needs_port(port))
    }
}

fn clipped(service: &ServiceStatus) -> ServiceStatus {
    ServiceStatus {
        name: clip(&service.name, CHECK_OUTPUT_BYTES).to_string(),
        last_failure: service.last_failure.as_ref().map(|failure| failure.clipped(SENTENCE_BYTES)),
        ..*service
    }
}

impl WorkloadSpec {
    /// Whether a running instance can't get the ports of `new`. A project can, unless a port has to be assigned.
    pub(in crate::ledger) fn needs_restart_for_ports(&self, new: &Self) -> bool {
        if !new.driver.capabilities().updates_in_place {
            return self.ports != new.ports;
        }
        new.ports.iter().any(|(name, port)| *port == 0 && self.ports.get(name) != Some(&0))
    }
}

impl Node {
    /// Whether the host has reported that it has this one of `ComposeSpec::local_images`.
    #[must_use]
    pub fn has_image(&self, image: &PinnedImage) -> bool {
        self.examination
            .as_ref()
            .zip(image.id.as_ref())
            .is_some_and(|(found, id)| found.downloads.contains(id))
    }
}

impl Workload {
    /// `ComposeSpec::local_images` of all versions, because a rollback needs the earlier ones.
    pub fn local_images(&self) -> impl Iterator<Item = &PinnedImage> {
        let specs = self.versions.iter().filter_map(|version| version.spec.as_deref()).chain([&self.spec]);
        specs.flat_map(WorkloadSpec::local_images)
    }

    /// The containers of a running project that have a problem.
    pub fn failing_services(&self) -> impl Iterator<Item = (&Placement, &ServiceStatus)> {
        let running =
            self.placed().filter(|placed| placed.state == InstanceState::Running && placed.evicted.is_none());
        let services =
            running.flat_map(|placed| placed.services.iter().map(move |service| (placed, service)));
        services.filter(|(_, service)| service.problem.is_some())
    }

    /// Gives the instance of a project the ports of the version that it has taken on without a restart.
    pub(in crate::ledger) fn update_ports_in_place(&mut self, index: u32, version: u64) {
        let spec = self.spec_at(version);
        if !spec.driver.capabilities().updates_in_place {
            return;
        }
        let wanted = spec.ports.clone();
        let Some(placement) = self.slots.get_mut(&index).and_then(|slot| slot.placement.as_mut()) else {
            return;
        };
        let number = |(name, port): (String, u16)| {
            let port = if port == 0 { *placement.ports.get(&name)? } else { port };
            Some((name, port))
        };
        placement.ports = wanted.into_iter().filter_map(number).collect::<BTreeMap<_, _>>();
    }
}
