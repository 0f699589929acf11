//! Random commands with all kinds of leases, and workloads that change their kind: the ledger never forgets an instance
//! that may still run, and never places a singleton beside one.

use super::{
    random_commands::{RandomCommand, proposal},
    *,
};
use crate::recovery::lease_for;
use proptest::{collection::vec, prelude::*, sample::select};

const NAME: &str = "db";

#[derive(Clone, Debug)]
enum Step {
    Other(RandomCommand),
    Apply(Kind, MoveAfter),
    Place {
        node: u64,
        index: u32,
    },
    HostLost(u64),
    HostRenews(u64),
    /// Of the n-th instance that may run.
    Revoke(usize),
    Evict(usize),
    Report(usize, Report),
}

#[derive(Clone, Copy, Debug)]
struct Started {
    node: NodeId,
    index: u32,
    epoch: LeaseEpoch,
    generation: Generation,
    is_singleton: bool,
}

fn step() -> impl Strategy<Value = Step> {
    let node = 1u64..4;
    let other = prop_oneof![
        4 => (node.clone(), 1u64..3).prop_map(|(node, boot)| RandomCommand::Up { node, boot, honest: true }),
        4 => node.clone().prop_map(|node| RandomCommand::Dead { nodes: vec![node] }),
        1 => node.clone().prop_map(|node| RandomCommand::LeaseLost { node }),
        4 => (0usize..3).prop_map(|nth| RandomCommand::Safe { nth }),
        1 => node.clone().prop_map(|node| RandomCommand::ConfirmOff { node, honest: true }),
        1 => (node.clone(), any::<bool>()).prop_map(|(node, on)| RandomCommand::Drain { node, on }),
        1 => Just(RandomCommand::Stop { name: NAME }),
        2 => Just(RandomCommand::Start { name: NAME }),
        1 => Just(RandomCommand::Delete { name: NAME }),
    ];
    let kind = select(vec![Kind::Singleton, Kind::Replicas, Kind::Once]);
    let after = select(vec![MoveAfter::Usual, MoveAfter::Lost(60_000), MoveAfter::ConfirmedOff]);
    let running = Report::Running { pid: 7, started_at: WallTime(1_000), unconfined: false };
    let report = select(vec![running, Report::Ended { exit: None }]);
    prop_oneof![
        12 => other.prop_map(Step::Other),
        3 => (kind, after).prop_map(|(kind, after)| Step::Apply(kind, after)),
        8 => (node.clone(), 0u32..3).prop_map(|(node, index)| Step::Place { node, index: index / 2 }),
        1 => node.clone().prop_map(Step::HostLost),
        1 => node.prop_map(Step::HostRenews),
        1 => (0usize..3).prop_map(Step::Revoke),
        1 => (0usize..3).prop_map(Step::Evict),
        3 => (0usize..3, report).prop_map(|(nth, report)| Step::Report(nth, report)),
    ]
}

fn body_of(ledger: &Ledger, may_run: &[Started], step: &Step) -> Option<Body> {
    let long = |node: u64| Some((NodeId(node), ledger.nodes.get(&NodeId(node))?.long_epoch));
    let workload = NAME.to_owned();
    Some(match step {
        Step::Other(command) => proposal(ledger, command),
        Step::Apply(kind, move_after) => {
            let mut spec = match kind {
                Kind::Replicas => replicas(NAME, 2),
                kind => WorkloadSpec { kind: *kind, ..singleton(NAME) },
            };
            spec.recovery.keep_on_isolation = *kind == Kind::Replicas;
            spec.recovery.move_after = *move_after;
            Body::WorkloadsApplied { specs: vec![spec], if_version: None }
        }
        Step::Place { node, index } => {
            let (known, node) = (ledger.workloads.get(NAME)?, NodeId(*node));
            let epoch = ledger.nodes.get(&node)?.epoch_of(lease_for(ledger, &known.spec))?;
            Body::Placed { workload, index: *index, version: known.version, node, epoch, restore: false }
        }
        Step::HostLost(node) => {
            let (node, epoch) = long(*node)?;
            Body::HostLost { node, epoch, last_seen_at: ledger.clock }
        }
        Step::HostRenews(node) => {
            let (node, epoch) = long(*node)?;
            Body::HostRenews { node, epoch }
        }
        Step::Revoke(nth) => {
            let Started { node, epoch, .. } = *may_run.get(*nth)?;
            Body::LongLeaseRevoked { node, epoch, evidence: Vec::new() }
        }
        Step::Evict(nth) => {
            let Started { index, generation, .. } = *may_run.get(*nth)?;
            Body::Evicted { workload, index, generation, reason: "it moves".into(), stays: false }
        }
        Step::Report(nth, report) => {
            let Started { node, index, generation, .. } = *may_run.get(*nth)?;
            let (instance, report) = (InstanceId(generation.0), report.clone());
            Body::InstanceReported { node, workload, index, generation, instance, report }
        }
    })
}

/// Updates what may run after a command that wasn't rejected. It knows no slots.
fn record(may_run: &mut Vec<Started>, ledger: &Ledger, body: &Body, reply: &Reply) {
    match (body, reply) {
        (Body::Placed { node, index, epoch, .. }, Reply::Generation(generation)) => {
            let is_singleton = ledger.workloads[NAME].spec.runs_once();
            let excluded =
                may_run.iter().find(|other| is_singleton || (other.is_singleton && other.index == *index));
            assert!(excluded.is_none(), "it is placed beside {excluded:?}");
            may_run.push(Started {
                node: *node,
                index: *index,
                epoch: *epoch,
                generation: *generation,
                is_singleton,
            });
        }
        (Body::InstanceReported { generation, report: Report::Ended { .. }, .. }, Reply::Done) => {
            may_run.retain(|started| started.generation != *generation);
        }
        (Body::EpochSafe { epoch, .. }, Reply::Done) => may_run.retain(|started| started.epoch != *epoch),
        (Body::NodeConfirmedOff { node, .. }, Reply::Done) => may_run.retain(|started| started.node != *node),
        _ => {}
    }
}

fn is_known(ledger: &Ledger, generation: Generation) -> bool {
    ledger.placements().any(|(_, _, placement)| placement.generation == generation)
        || ledger.all_away().any(|(_, away)| away.placement.generation == generation)
        || ledger
            .revocations
            .values()
            .flat_map(|revocation| &revocation.held)
            .any(|held| held.generation == generation)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
    fn no_instance_is_forgotten_and_no_singleton_is_placed_beside_one(steps in vec(step(), 1..80)) {
        let mut script = Script::with(&["n1", "n2", "n3"]);
        let mut may_run = Vec::new();
        for step in &steps {
            let Some(body) = body_of(&script.ledger, &may_run, step) else { continue };
            script.now_ms += 100;
            let before = script.ledger.clone();
            let reply = script.propose(body.clone());
            if matches!(reply, Reply::Rejected(_)) {
                prop_assert!(differs_in_position_only(&before, &script.ledger), "{body:?} changed the ledger");
            }
            record(&mut may_run, &script.ledger, &body, &reply);
            let forgotten = may_run.iter().find(|started| !is_known(&script.ledger, started.generation));
            prop_assert!(forgotten.is_none(), "{body:?} made the ledger forget {forgotten:?}");
            prop_assert!(script.ledger.workloads.is_index_right());
        }
    }
}
