//! What an operator orders for a workload with data, in the midst of faults. None of it accepts a loss.

use super::Later;
use crate::{
    database::NAME,
    sim::world::{Event, World},
};
use cluster_core::ledger::{Body, WorkloadSpec};

impl World {
    pub(super) fn random_command(&mut self, name: &str) {
        let later = self.rng.ms(50, 6_000);
        match self.rng.between(0, 5) {
            0 => {
                self.order(Body::WorkloadStopped { name: name.to_owned() });
                self.after(later, Event::Later(Later::Order(Box::new(start(name)))));
            }
            1 => {
                self.order(Body::MaintenanceBegun { workload: Some(name.to_owned()), for_ms: 600_000 });
                self.after(later, Event::Later(Later::Order(Box::new(end_maintenance(name)))));
            }
            2 => self.order(Body::WorkloadRestarted { name: name.to_owned() }),
            _ => {
                if let Some(spec) = self.changed_spec(name) {
                    self.order(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
                }
            }
        }
    }

    /// Another number of copies, or a change that restarts the instances.
    fn changed_spec(&mut self, name: &str) -> Option<WorkloadSpec> {
        let agent = self.hosts.values().find_map(|host| host.agent.as_ref())?;
        let mut spec = agent.ledger.workloads.get(name)?.spec.clone();
        let copies = if self.rng.percent(50) { 2 } else { 3 };
        match spec.storage.volume_mut() {
            _ if self.rng.percent(50) => {
                drop(spec.exec.env.insert("RELEASE".to_owned(), self.rng.next().to_string()))
            }
            Some(volume) => volume.copies = copies,
            None => spec.replicas = copies,
        }
        Some(spec)
    }

    /// The command that undoes another one may have been lost with its agent, or may have overtaken it.
    pub(super) fn undo_commands(&mut self) {
        let services = self.options.services_with_volumes().iter().copied();
        for name in self.options.database.then_some(NAME).into_iter().chain(services) {
            self.order(end_maintenance(name));
            self.order(start(name));
        }
    }
}

fn start(name: &str) -> Body {
    Body::WorkloadStarted { name: name.to_owned() }
}

fn end_maintenance(name: &str) -> Body {
    Body::MaintenanceEnded { workload: Some(name.to_owned()), expired: None }
}
