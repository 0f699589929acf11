//! Random commands in random order: the ledger doesn't panic, rejected commands change nothing, generations grow, and a
//! singleton is never placed while it may still run elsewhere.
//!
//! A separate model tells what may still run. It knows no slots: it records each placement with its node and epoch, and
//! removes it only when the node confirms the end, the epoch is safe, or the host is confirmed off.

use super::{
    random_commands::{RandomCommand, proposal, random_command},
    *,
};
use crate::{
    ids::ClusterId,
    limits::NODE_GONE_LISTED_MS,
    recovery::slot_needs::{self, Need},
};
use proptest::{collection::vec, prelude::*};

/// Stands for a lease that the lost voters may have granted to a lost node.
const UNKNOWN: LeaseEpoch = LeaseEpoch(0);

/// Instances that may still run: placed, not confirmed to have ended, and not under a safe epoch.
#[derive(Default)]
struct Model {
    may_run: Vec<(String, NodeId, LeaseEpoch, Generation)>,
    generation: Generation,
}

impl Model {
    fn check(&mut self, ledger: &Ledger, body: &Body, reply: &Reply) {
        match (body, reply) {
            (Body::Placed { workload, node, epoch, .. }, Reply::Generation(generation)) => {
                assert!(*generation > self.generation, "generations only grow");
                self.generation = *generation;
                let other = self.may_run.iter().find(|(name, ..)| name == workload);
                if ledger.workloads[workload].spec.kind == Kind::Singleton {
                    assert!(other.is_none(), "{workload} may still run: {other:?}");
                }
                self.may_run.push((workload.clone(), *node, *epoch, *generation));
            }
            (
                Body::InstanceReported {
                    node,
                    generation,
                    report: Report::Ended { .. } | Report::GaveUp { .. },
                    ..
                },
                Reply::Done,
            ) => {
                self.may_run.retain(|(_, on, _, placed)| (on, placed) != (node, generation));
            }
            (Body::EpochSafe { epoch, .. }, Reply::Done) => {
                self.may_run.retain(|(_, _, under, _)| under != epoch);
            }
            // What ran on the host before it was off. The epochs of a later boot are higher.
            (Body::NodeConfirmedOff { node, epoch, .. }, Reply::Done) => {
                self.may_run.retain(|(_, on, under, _)| on != node || under > epoch);
            }
            // The lost nodes may run every workload, under leases that the ledger doesn't know.
            (Body::Recovered { lost, off, .. }, Reply::Done) => {
                let is_dead = |node| ledger.nodes.get(&node).is_some_and(|n| n.state == NodeState::Dead);
                let lost = |node| is_dead(node) && lost.iter().any(|death| death.node == node);
                self.may_run.retain(|(_, on, ..)| !lost(*on) || !off.contains(on));
                for node in ledger.nodes.keys().filter(|node| lost(**node) && !off.contains(node)) {
                    let unknown = |name: &String| (name.clone(), *node, UNKNOWN, Generation(0));
                    self.may_run.extend(ledger.workloads.keys().map(unknown));
                }
            }
            (Body::NodeUp { node, .. }, Reply::Epoch(_)) => {
                self.may_run.retain(|(_, on, under, _)| on != node || *under != UNKNOWN);
            }
            _ => {}
        }
    }
}

/// Asserts what must hold after every entry.
fn assert_consistent(ledger: &Ledger) {
    for (id, node) in &ledger.nodes {
        assert!(
            node.state == NodeState::Alive || node.epoch == LeaseEpoch(0),
            "{id} holds a lease and isn't alive"
        );
        assert!(!ledger.revocations.contains_key(&node.epoch), "{id} holds an epoch that ended");
        assert!(node.failure.is_none_or(|f| ledger.failures[&f].recovered_at.is_none()));
        let drained = node.scheduling == Scheduling::Drained;
        let eligible = node.scheduling == Scheduling::Eligible;
        assert!(!eligible || node.held_back.is_none(), "{id} is held back and eligible");
        assert!(node.scheduling != Scheduling::Quarantined || node.held_back.is_some());
        assert!((node.agent.state == AgentState::Up) == node.agent.since.is_none());
        assert!(!drained || ledger.placements_on(*id).next().is_none(), "{id} is drained and has work");
    }
    assert!(ledger.workloads.is_index_right(), "an index of the workloads is wrong");
    let examined = slot_needs::may_need_something(ledger);
    for (name, workload) in ledger.workloads.iter().filter(|(name, _)| !examined.contains_key(name.as_str()))
    {
        let needs = |index: u32| slot_needs::need(ledger, workload, index) != Need::Nothing;
        let mut indexes = workload.indexes().chain(workload.slots.keys().copied());
        assert!(!indexes.any(needs), "the leader wouldn't see what {name} needs");
    }
    for (name, index, placement) in ledger.placements() {
        assert!(
            ledger.is_current(placement.node, placement.epoch),
            "{name} {index} is placed without a lease"
        );
    }
    for (name, workload) in &ledger.workloads {
        for (index, slot) in &workload.slots {
            assert_eq!(
                slot.waits_for,
                ledger.blocking_epoch(name, *index),
                "{name} {index} waits for the wrong epoch"
            );
            assert!(slot.failure.is_none_or(|f| ledger.failures[&f].recovered_at.is_none()));
            assert!(
                workload.has_index(*index) || slot.placement.is_some(),
                "an empty surplus slot wasn't removed"
            );
        }
    }
    let interruptions = ledger.interruptions.values().flat_map(|all| all.values());
    let overdue: Vec<FailureId> = interruptions.filter_map(|interruption| interruption.failure).collect();
    assert!(overdue.iter().all(|id| !ledger.failures[id].has_ended()));
    let unlinked =
        |id: FailureId, f: &Failure| ledger.failure_of(&f.subject) != Some(id) && !overdue.contains(&id);
    assert!(!ledger.open_failures().any(|(id, f)| unlinked(id, f)), "an open failure that nothing can close");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_commands_keep_the_ledger_consistent(random_commands in vec((random_command(), 0u64..400), 1..120)) {
        let mut script = Script::new();
        let mut twin = Script::new();
        let mut model = Model::default();
        for script in [&mut script, &mut twin] {
            let settings = Settings { voters: 3, ..Settings::default() };
            script.ok(Body::Founded { cluster: ClusterId(1), name: "shop".to_owned(), settings });
        }
        for (random_command, passed_ms) in &random_commands {
            let body = proposal(&script.ledger, random_command);
            for script in [&mut script, &mut twin] {
                script.now_ms += passed_ms + if matches!(random_command, RandomCommand::Forget) { NODE_GONE_LISTED_MS } else { 0 };
            }
            let before = script.ledger.clone();
            let reply = script.propose(body.clone());
            if let Reply::Rejected(rejection) = &reply {
                prop_assert!(differs_in_position_only(&before, &script.ledger), "a rejected command changed the ledger: {rejection:?} {body:?}");
            }
            model.check(&script.ledger, &body, &reply);
            assert_consistent(&script.ledger);
            prop_assert_eq!(twin.propose(body), reply);
        }
        prop_assert_eq!(script.ledger, twin.ledger);
    }
}
