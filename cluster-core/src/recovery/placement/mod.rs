//! Chooses the node on which a slot runs next. The choice is pure: the same input gives the same node on any host.
//!
//! Nodes that may not run the slot are filtered out, and the others are ranked. Nodes that the leader doesn't hear come
//! last. An operator's order to move the slot comes next, then the nodes where it failed, the latest last, and the node
//! that has its data. A node that expects the start to fail comes after the others. Replicas of one workload spread over
//! nodes, then over zones, or the other way round. Then a node that wouldn't downgrade the service wins, and then the
//! least loaded one. Ties are broken by a hash seeded with the cluster's id, so that clusters differ, but all nodes of
//! one cluster agree.
//!
//! Whether the slot should run, and whether it may yet, is decided in `slot_needs`; how many moves are too many, in
//! `circuit_breaker`.

mod reasons;

pub use reasons::{Reason, WhyNot};

use super::{
    Heard, RecoveryView, lease_for,
    maintenance::last_host,
    node_loads::NodeLoads,
    obstacles::{Hindrance, hindrance},
    reservations::Reservations,
    unit_nodes::UnitNodes,
};
use crate::{
    database::Database,
    group::Distance,
    ids::NodeId,
    lease::LeaseKind,
    ledger::{
        AgentState, DataPlace, InstanceState, Kind, Ledger, Node, NodeState, Placement, Preparation,
        Readiness, Role, Scheduling, ServerSpec, Slot, Spread, Storage, VOLUME_ABILITY, Workload,
        WorkloadSpec,
    },
    text::{
        Text,
        catalogue::{general, placement, relations},
    },
};
use std::collections::BTreeSet;

/// Instances that may be starting on one node at once: with more, each would start slower. If the node is the best
/// choice for another instance, this one waits for it, as long as starts there make progress.
pub const MAX_STARTS_PER_NODE: u32 = 4;
/// Instances that may be starting in the whole cluster. This bounds the burst of entries after a large loss.
pub const MAX_STARTS: u32 = 32;

/// What speaks against a node, the most important first. The lowest score is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    is_silent: bool,
    is_off_target: bool,
    is_unprepared: bool,
    strands_follower: bool,
    rank_of_failure: usize,
    is_away: bool,
    /// For a copy of data: how far it would be from the copies of its group.
    distance: Distance,
    /// For a copy of data: the node is in reserve and shouldn't be, or the other way round.
    is_misplaced_copy: bool,
    would_fail: bool,
    /// The workload's instances on the node and in its zone, in the order of `placement.spread`.
    spread: [u32; 2],
    reservations: Reservations,
    load: u32,
    tie: u64,
    node: NodeId,
}

/// Chooses the node for one slot, given the placements that `loads` already holds. Doesn't check whether the slot
/// should run.
///
/// If every node is ruled out: the reasons, counted.
pub fn choose(
    view: &RecoveryView<'_>,
    loads: &NodeLoads,
    workload: &str,
    index: u32,
) -> Result<NodeId, WhyNot> {
    let ledger = view.ledger;
    let found = ledger.workloads.get(workload);
    let slot = found.and_then(|workload| workload.slots.get(&index));
    let pinned = slot.and_then(|slot| slot.pinned);
    let own = pinned.and_then(|id| Some((id, ledger.nodes.get(&id)?)));
    let place = data_place(ledger, found, slot);
    if let Some((id, node)) = own {
        // Other nodes don't matter to it.
        let reason = why_not(view, loads, found, slot, &place, id, node);
        return reason.map_or(Ok(id), |reason| Err(WhyNot::only(reason)));
    }
    // A unit of systemd may have run somewhere, which differs between instances.
    let is_uniform = pinned.is_none()
        && !ledger.maintenance.covers(workload)
        && place == DataPlace::Anywhere
        && found.is_some_and(|w| {
            matches!(w.spec.storage, Storage::None | Storage::Volume { snapshots: None, .. })
        })
        && found.is_some_and(|w| w.spec.driver.unit().is_none());
    if let Some(why) = loads.refused(workload).filter(|_| is_uniform) {
        return Err(why);
    }
    let restores = found.zip(slot).is_some_and(|(workload, slot)| workload.restores_first(slot));
    let moves = !restores && found.is_none_or(|w| w.spec.recovery.migrate);
    let zones_first = found.is_some_and(|w| w.spec.placement.spread == Spread::Zone);
    let units = UnitNodes::of(ledger, loads, found, slot);
    // Otherwise the host with the quickest download would get all replicas.
    let may_wait = slot.is_none_or(|slot| slot.failure.is_none() && slot.lost.is_none());
    let copies = found.and_then(|found| Database::of(ledger, found));
    let needs_reserve = copies
        .is_some_and(|copies| copies.needs_reserve_copy_after(|id| loads.of_workload_on(workload, id) > 0));
    let mut preparing = BTreeSet::new();
    let mut why = WhyNot::default();
    let mut best: Option<Score> = None;
    for (id, node) in &ledger.nodes {
        let mut reason = why_not(view, loads, found, slot, &place, *id, node);
        if reason.take_if(|reason| may_wait && *reason == Reason::Preparing).is_some() {
            preparing.insert(*id);
        }
        let path = || found.is_some_and(|found| loads.is_path_taken(found, index, *id));
        let reason = reason.or_else(|| path().then_some(Reason::PathTaken));
        if let Some(reason) = reason.or_else(|| units.excludes(*id)) {
            why.count(reason);
            continue;
        }
        let is_away = slot.zip(found).is_some_and(|(slot, workload)| is_away_from_home(workload, slot, *id))
            || units.runs_elsewhere(*id);
        let (on_node, in_zone) =
            (loads.of_workload_on(workload, *id), loads.of_workload_in(ledger, workload, &node.profile.zone));
        let spread = if zones_first { [in_zone, on_node] } else { [on_node, in_zone] };
        let reservations = Reservations::of(ledger, workload, *id);
        let score = Score {
            is_silent: view.live.silent.contains(id),
            is_off_target: slot.is_some_and(|slot| is_off_target(slot, *id)),
            is_unprepared: slot
                .and_then(|slot| slot.preparation.as_ref())
                .is_some_and(|order| is_unprepared(order, *id)),
            strands_follower: found.is_some_and(|found| loads.strands_follower(ledger, found, *id, node)),
            rank_of_failure: slot.map_or(0, |slot| rank_of_failure(slot, moves, *id)),
            is_away,
            distance: copies.map(|_| Distance::of(ledger, loads, workload, *id)).unwrap_or_default(),
            is_misplaced_copy: copies.is_some_and(|copies| copies.is_reserve(*id) != needs_reserve),
            would_fail: reservations.would_fail,
            spread,
            reservations,
            load: loads.load(*id),
            tie: tie(ledger, workload, index, *id),
            node: *id,
        };
        if best.is_none_or(|b| score < b) {
            best = Some(score);
        }
    }
    if best.is_none() && is_uniform {
        loads.remember_refused(workload, &why);
    }
    let chosen = best.map(|score| score.node).ok_or(why)?;
    if preparing.contains(&chosen) { Err(WhyNot::only(Reason::Preparing)) } else { Ok(chosen) }
}

/// Why each node can't run the slot now. Nodes that can aren't listed.
#[must_use]
pub fn explain(view: &RecoveryView<'_>, workload: &str, index: u32) -> Vec<(NodeId, Text)> {
    let ledger = view.ledger;
    let found = ledger.workloads.get(workload);
    let slot = found.and_then(|workload| workload.slots.get(&index));
    let loads = NodeLoads::of(ledger);
    let units = UnitNodes::of(ledger, &loads, found, slot);
    let place = data_place(ledger, found, slot);
    let explained = ledger.nodes.iter().filter_map(|(id, node)| {
        let path = || found.is_some_and(|found| loads.is_path_taken(found, index, *id));
        let reason = why_not(view, &loads, found, slot, &place, *id, node)
            .or_else(|| path().then_some(Reason::PathTaken))
            .or_else(|| units.excludes(*id))?;
        Some((
            *id,
            found.map_or_else(|| reason.counted(&1), |w| describe(ledger, w, &loads, *id, node, reason)),
        ))
    });
    explained.collect()
}

pub(crate) fn describe(
    ledger: &Ledger,
    workload: &Workload,
    loads: &NodeLoads,
    id: NodeId,
    node: &Node,
    reason: Reason,
) -> Text {
    let (cpu, memory) = loads.free(id, node);
    let asked = &workload.spec.resources;
    match reason {
        Reason::Gone => placement::GONE.text(),
        Reason::Witness => placement::WITNESS.text(),
        Reason::Draining => placement::DRAINED.text(),
        Reason::Quarantined => placement::QUARANTINED.text(),
        Reason::Sick => placement::SICK.text(),
        Reason::WithoutLease => placement::WITHOUT_LEASE.text(),
        Reason::WithoutAgent => placement::WITHOUT_AGENT.text(),
        Reason::NotHeard => placement::NOT_HEARD.text(),
        Reason::Busy => placement::BUSY.text(),
        Reason::OtherNode => placement::OTHER_NODE.text(),
        Reason::WithoutData => placement::WITHOUT_DATA.text(),
        Reason::PathTaken if workload.spec.storage.has_servers() => placement::HAS_SERVER.text(),
        Reason::PathTaken => {
            let path = workload.spec.storage.snapshots().map_or("", |data| &data.path);
            placement::PATH_TAKEN.with(&[&path])
        }
        Reason::Require => placement::REQUIRE.with(&[&workload.spec.placement.require]),
        Reason::Unexamined => placement::UNEXAMINED.text(),
        Reason::OtherUnexamined => placement::OTHER_UNEXAMINED.text(),
        Reason::RunsElsewhere => placement::RUNS_ELSEWHERE.text(),
        Reason::RunsOnSeveral => placement::RUNS_ON_SEVERAL.text(),
        Reason::UnitTaken => placement::UNIT_TAKEN.text(),
        Reason::Unable => {
            let lacks = needs(&workload.spec).into_iter().find_map(|need| node.profile.lacks.get(&need));
            lacks.cloned().unwrap_or_else(|| placement::UNABLE.text())
        }
        Reason::Missing | Reason::Preparing => {
            hindrance(ledger, workload, id).map(Hindrance::into_text).unwrap_or_default()
        }
        Reason::With => {
            let partner =
                super::relations::lead(ledger, workload).map(|lead| lead.partner.spec.name.as_str());
            relations::MUST_BE_WITH.with(&[&partner.unwrap_or_default()])
        }
        Reason::Apart => {
            relations::MUST_BE_APART.with(&[&loads.rival_on(&workload.spec, id).unwrap_or_default()])
        }
        Reason::Maintenance => ledger.maintenance.describe(&workload.spec.name),
        Reason::PortTaken(port) => {
            let by = ledger.placements_on(id).find(|(name, _, placement)| {
                ledger.workloads[*name]
                    .taken_ports(placement)
                    .any(|taken| taken.number == port && workload.spec.needs_port(taken))
            });
            match by {
                Some((name, index, _)) => placement::PORT_TAKEN_BY.with(&[&port, &name, &index]),
                None => placement::PORT_TAKEN.with(&[&port]),
            }
        }
        Reason::Cpu => {
            let [asked, free] = [u64::from(asked.cpu_millis), cpu]
                .map(|millis| format!("{}.{:03}", millis / 1_000, millis % 1_000));
            placement::CPU.with(&[&free, &asked])
        }
        Reason::Memory => {
            let [asked, free] = [asked.memory_bytes, memory].map(|bytes| bytes >> 20);
            placement::MEMORY.with(&[&free, &asked])
        }
    }
}

/// Whether another node is getting ready for the instance, or this one couldn't.
fn is_unprepared(order: &Preparation, id: NodeId) -> bool {
    (order.node == id) == matches!(order.state, Readiness::Failed(_))
}

/// Whether an operator wants the slot elsewhere.
fn is_off_target(slot: &Slot, id: NodeId) -> bool {
    slot.moving.is_some_and(|order| order.to.map_or(order.from == id, |to| to != id))
}

/// The rank of the node by the failures of the instance there: first the nodes that didn't give it up, then the one that
/// gave it up longest ago. If the workload isn't to be moved after a failure, the node where it failed is first.
fn rank_of_failure(slot: &Slot, moves: bool, id: NodeId) -> usize {
    let Some(latest) = slot.avoid else { return 0 };
    match (moves, latest == id) {
        (false, is_latest) => usize::from(!is_latest),
        (true, true) => usize::MAX,
        (true, false) => slot.gave_up_on.iter().position(|node| *node == id).map_or(0, |at| at + 1),
    }
}

/// Whether the slot ran on another node last, and should go back there: for its data, or because a singleton was only
/// stopped for a moment.
fn is_away_from_home(workload: &Workload, slot: &Slot, id: NodeId) -> bool {
    let stopped = workload.spec.kind == Kind::Singleton && slot.last == InstanceState::Stopped;
    let returns = slot.moving.is_none() && (workload.spec.storage.has_snapshots() || stopped);
    returns && slot.home.is_some_and(|home| home != id)
}

/// What a node lacks for the workload, after its name, if each living one lacks something.
#[must_use]
pub fn lack(ledger: &Ledger, spec: &WorkloadSpec) -> Option<Text> {
    let needs = needs(spec);
    let living =
        ledger.nodes.values().filter(|n| n.state == NodeState::Alive && n.profile.role == Role::Member);
    let lack = |node: &Node| {
        let lack = needs.iter().find_map(|need| node.profile.lacks.get(need))?;
        Some(general::DETAIL.with(&[&node.profile.name, &lack]))
    };
    living.map(lack).collect::<Option<Vec<Text>>>()?.into_iter().next()
}

/// The key in `NodeProfile::lacks` of a node on which the children of a plain process could outlive its lease.
pub const LEASE_ABILITY: &str = "leases";

/// What a node must have to run the workload, as `NodeProfile::lacks` names it.
#[must_use]
pub fn needs(spec: &WorkloadSpec) -> Vec<String> {
    let mut needs = spec.driver.needs(spec);
    match &spec.storage {
        Storage::Servers(ServerSpec::Postgresql(database)) => needs.extend(database.needs()),
        Storage::Servers(ServerSpec::Volume(_)) => needs.push(VOLUME_ABILITY.to_owned()),
        Storage::Snapshots(_) | Storage::Volume { snapshots: Some(_), .. } => needs.push("backup".to_owned()),
        Storage::None | Storage::Volume { snapshots: None, .. } | Storage::Conflicting(_) => {}
    }
    needs
}

/// Whether the node may be given work according to the committed ledger, whatever gossip hears at this moment.
#[must_use]
pub fn is_candidate(node: &Node) -> bool {
    node.state == NodeState::Alive
        && node.profile.role == Role::Member
        && node.scheduling == Scheduling::Eligible
}

fn data_place(ledger: &Ledger, workload: Option<&Workload>, slot: Option<&Slot>) -> DataPlace {
    workload.zip(slot).map_or(DataPlace::Anywhere, |(workload, slot)| ledger.data_place(workload, slot))
}

fn why_not(
    view: &RecoveryView<'_>,
    loads: &NodeLoads,
    workload: Option<&Workload>,
    slot: Option<&Slot>,
    place: &DataPlace,
    id: NodeId,
    node: &Node,
) -> Option<Reason> {
    let heard = view.live.heard.get(&id).copied();
    // A node that should get no other work still runs an instance that could only go on with older data elsewhere.
    let has_data = *place == DataPlace::Only(id);
    if node.state != NodeState::Alive {
        Some(Reason::Gone)
    } else if node.profile.role != Role::Member {
        Some(Reason::Witness)
    } else if slot.and_then(|slot| slot.pinned).is_some_and(|pinned| pinned != id) {
        Some(Reason::OtherNode)
    } else if workload.is_some_and(|w| view.ledger.maintenance.covers(&w.spec.name))
        && slot.and_then(last_host) != Some(id)
    {
        Some(Reason::Maintenance)
    } else if slot.is_some_and(|slot| slot.pinned.is_none()) && workload.is_some_and(|w| w.has_copy_on(id)) {
        Some(Reason::PathTaken)
    } else if slot.is_some_and(|slot| slot.pinned.is_none())
        && is_useless_for_volume(view.ledger, workload, id)
    {
        Some(Reason::Unable)
    } else if !has_data && *place != DataPlace::Anywhere {
        Some(Reason::WithoutData)
    } else {
        let needs_long = || workload.is_some_and(|w| lease_for(view.ledger, &w.spec) == LeaseKind::Long);
        // Each agent asks for its long lease as soon as feature level 3 is in force.
        let has_lease = node.epoch.is_short() && (node.long_epoch.is_long() || !needs_long());
        why_unavailable(node, heard, has_lease, has_data)
            .or_else(|| (!has_data && loads.is_stuck(id)).then_some(Reason::Busy))
            .or_else(|| loads.why_unfit(view.ledger, workload?, id, node))
    }
}

/// Why the state of a living node forbids a start. `has_data`: the instance has its newest data there.
pub(crate) fn why_unavailable(
    node: &Node,
    heard: Option<Heard>,
    has_lease: bool,
    has_data: bool,
) -> Option<Reason> {
    let has_agent = node.agent.state == AgentState::Up && !node.agent.process.stopped;
    if node.stops {
        Some(Reason::Draining)
    } else if has_data && has_lease && has_agent {
        (!matches!(heard, Some(Heard::Alive | Heard::Sick))).then_some(Reason::NotHeard)
    } else if node.scheduling == Scheduling::Quarantined {
        Some(Reason::Quarantined)
    } else if node.scheduling != Scheduling::Eligible {
        Some(Reason::Draining)
    } else if !has_lease {
        Some(Reason::WithoutLease)
    } else if !has_agent {
        Some(Reason::WithoutAgent)
    } else if heard == Some(Heard::Sick) {
        Some(Reason::Sick)
    } else {
        (heard != Some(Heard::Alive)).then_some(Reason::NotHeard)
    }
}

/// Whether the workload runs the servers of a volume whose service couldn't fail over to this node.
fn is_useless_for_volume(ledger: &Ledger, workload: Option<&Workload>, node: NodeId) -> bool {
    let volume = workload.and_then(|workload| Database::of(ledger, workload)?.volume());
    volume.is_some_and(|volume| volume.is_unfit_for_service(node))
}

/// Whether the placement counts against the limits on starts. An instance in a crash loop doesn't: it would delay the
/// recovery of all others.
#[must_use]
pub fn is_first_start(placement: &Placement) -> bool {
    matches!(placement.state, InstanceState::Pending | InstanceState::Starting)
        && placement.evicted.is_none()
        && placement.restarts == 0
}

/// FNV-1a over the input, then the finalizer of splitmix64, so that similar inputs get very different values.
pub(crate) fn tie(ledger: &Ledger, workload: &str, index: u32, node: NodeId) -> u64 {
    let seed = ledger.cluster.as_ref().map_or(0, |cluster| cluster.id.0);
    let bytes = seed.to_le_bytes().into_iter().chain(workload.bytes());
    let mut hash = crate::checksum::of(bytes.chain(index.to_le_bytes()).chain(node.0.to_le_bytes()));
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}
