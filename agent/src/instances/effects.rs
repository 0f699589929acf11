//! Carries out what the host has decided.

use super::{Instances, ports, stored::StoredInstance};
use cluster_core::{
    host::{AddressOrder, Effect, Event, Key, Notice, StartFacts},
    ids::InstanceId,
    ledger::{Body, Ledger},
};
use holdfast_guard::{address::protocol::Order, client_files::ClientFiles};
use holdfast_volume::RunDirectory;
use holdfast_workload::drivers;
use std::collections::BTreeMap;

impl Instances {
    /// `ledger` is that of this step's event. Returns an answer that is known at once.
    pub(super) fn carry_out(&mut self, effect: Effect, ledger: Option<&Ledger>) -> Option<Event<'static>> {
        let host = &self.host;
        match effect {
            Effect::Reviewed => self.follow_ledger(ledger?),
            Effect::Examine { instance, ports } => {
                return Some(Event::Examined(instance, self.examine(instance, &ports).unwrap_or_default()));
            }
            Effect::Install { instance, spec } => {
                return self.files.install(instance, *spec, host.wanted_of(instance)?);
            }
            Effect::Launch(launch) => {
                let wanted = host.wanted_of(launch.instance)?;
                self.launches.note(&launch.key, launch.placement.version);
                let reason =
                    self.guards.launch(&launch, wanted, self.data.settings.get(&launch.key)).err()?;
                return Some(Event::LaunchFailed(launch.instance, reason));
            }
            Effect::AwaitReadiness { instance, report } => {
                if ClientFiles::of(instance).count_readiness().is_ok() {
                    self.report(*report);
                }
            }
            Effect::Reload { instance, order, spec, started_with } => {
                let wanted = host.wanted_of(instance)?;
                self.files.reload(
                    order,
                    *spec,
                    wanted,
                    self.guards.target(instance, &wanted.spec),
                    started_with,
                );
            }
            Effect::SetStop { instance, recovery, sets_signal } => {
                self.guards.set_stop(instance, &recovery, sets_signal)
            }
            Effect::Stop { instance, timeout, last_snapshot } => {
                let stop_file = host.key_of(instance).and_then(|key| self.data.stop_file(key, last_snapshot));
                self.guards.stop(instance, timeout, stop_file);
            }
            Effect::Kill(instance) => drop(self.guards.supervisor.kill(instance)),
            Effect::Identify(instance, (workload, index)) => {
                tracing::info!(workload, index, %instance, "the ledger identifies an instance");
                self.guards.supervisor.identify(instance, &workload, index);
            }
            Effect::Forget(instance) => self.guards.forget(instance),
            Effect::Supervise => {
                self.supervision.update(host, &self.guards);
                self.data.update_backups(host, &self.guards, &self.servers.snapshots);
            }
            Effect::ResetChecks(instance) => self.supervision.checks.reset(instance),
            Effect::ResetClient(instance) => self.supervision.clients.report_again(instance),
            Effect::Investigate(key) => self.supervision.investigate(key),
            Effect::Addresses(orders) => {
                self.addresses.order(orders.into_iter().map(|order| self.with_guard(order)).collect())
            }
            Effect::Servers(orders) => {
                self.servers.order(orders, host, ledger?, (&self.guards.identity).into())
            }
            Effect::Report(body) => self.report(*body),
            Effect::Notice { key, instance, notice } => log(key.unwrap_or_default(), instance, notice),
        }
        None
    }

    fn follow_ledger(&mut self, ledger: &Ledger) {
        self.data.follow_ledger(&self.host, ledger, &self.guards);
        if !self.host.is_stopping() {
            let wanted = self.host.wanted().iter();
            let stored = wanted
                .filter_map(|(key, wanted)| StoredInstance::of(key.1, wanted, self.data.settings.get(key)));
            self.stored.set(self.guards.boot, self.host.rules(), stored.collect());
        }
    }

    fn examine(&self, instance: InstanceId, assigned: &BTreeMap<String, u16>) -> Option<StartFacts> {
        let spec = &self.host.wanted_of(instance)?.spec;
        let reserved = self.host.wanted().values().flat_map(|wanted| wanted.ports.values().copied());
        Some(StartFacts {
            is_driver_examined: drivers::runtime(&spec.driver).is_examined(&self.guards.abilities.borrow()),
            is_volume_mounted: spec.storage.has_volume()
                && RunDirectory::of(self.guards.identity.node, &spec.name).is_served(),
            taken_ports: ports::taken(assigned, reserved.collect()),
        })
    }

    fn with_guard(&self, order: AddressOrder) -> Order {
        let AddressOrder { instance, workload, address, role, keeps_port, generation, epoch } = order;
        let guard = self.guards.supervisor.started(instance).and_then(|state| state.guard);
        Order { workload, address, role, keeps_port, generation, epoch, guard }
    }

    fn report(&self, body: Body) {
        if let Some(settings) = self.data.of_ended_instance(&body) {
            let (exe, node) = (self.guards.exe.clone(), self.guards.identity.node);
            tokio::spawn(super::data::report_end(exe, self.reports.clone(), node, settings, body));
        } else if self.reports.try_send(body).is_err() {
            tracing::error!("too many reports wait for the ledger; one is dropped");
        }
    }
}

fn log((workload, index): Key, instance: InstanceId, notice: Notice) {
    match notice {
        Notice::PortsTaken { proposed } => {
            tracing::info!(workload, index, ports = ?proposed, "other programs have assigned ports")
        }
        Notice::StartFailed(reason) => {
            tracing::error!(workload, index, reason = reason.as_str(), "can't start an instance")
        }
        Notice::Unhealthy(why) => {
            tracing::warn!(workload, index, %instance, why = why.as_str(), "the instance is unhealthy")
        }
        Notice::Drains(wait) => {
            tracing::info!(workload, index, %instance, ?wait, "the instance serves on until its stop")
        }
        Notice::ExitUnproven(left) => {
            tracing::warn!(workload, index, %instance, left, "the end of an instance can't be proven")
        }
        Notice::MemoryKills(count) => {
            tracing::warn!(workload, index, %instance, count, "the kernel killed processes for lack of memory");
        }
        Notice::RunsAsStored => {
            tracing::warn!(workload, index, "no leader is known: this instance runs as it was last placed")
        }
    }
}
