//! The faults of the model. Those of a scenario happen in their order, each at any moment.

use super::{
    RoleModel,
    entry::Entry,
    shared::Shared,
    state::State,
    steps::{Step, messages},
};
use cluster_core::{ids::NodeId, ledger::RoleChange};

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// The server or its host crashes.
    Crash(NodeId),
    /// The host reboots without its data disk, or with it again.
    OtherDisk(NodeId),
    /// The leader can't reach the node, and declares it dead. Its server continues.
    DeclaredDead(NodeId),
    /// The connection between this standby and its primary times out.
    ConnectionLost(NodeId),
    /// Any one order, report or decision arrives late.
    LateMessage,
    /// An operator orders a switch to this node.
    Switch(NodeId),
}

impl RoleModel {
    pub(super) fn add_next_fault(&self, state: &State, next: &mut Vec<(Step, State)>) {
        let Some(&fault) = self.scenario.faults.get(state.faults_done) else { return };
        let mut after = state.clone();
        after.faults_done += 1;
        match fault {
            Fault::Crash(node) => after.host_mut(node).restart_server(),
            Fault::OtherDisk(node) => {
                let host = after.host_mut(node);
                host.restart_server();
                host.disks.swap();
            }
            Fault::DeclaredDead(node) => after.ledger = self.ledgers.apply(&state.ledger, &Entry::Dead(node)),
            Fault::ConnectionLost(standby) => {
                after.host_mut(standby).server.disconnect();
                for node in state.nodes() {
                    if let Some(primary) = after.host_mut(node).server.primary_mut() {
                        primary.acknowledged.remove(&standby);
                    }
                    self.act(&mut after, node);
                }
            }
            Fault::Switch(node) => {
                let order = Entry::Change(Shared::new(RoleChange::SwitchOrdered { to: Some(node) }));
                after.ledger = self.ledgers.apply(&state.ledger, &order);
            }
            Fault::LateMessage => {
                for message in messages(state) {
                    after.delayed = Some(message.clone());
                    next.push((Step::Delay(message), after.clone()));
                }
                return;
            }
        }
        next.push((Step::Fault(fault), after));
    }
}
