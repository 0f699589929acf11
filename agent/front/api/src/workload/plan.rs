//! The changes that applying workloads makes. A dry run finds them on a copy of the ledger.

use super::plan_abilities;
use crate::{errors, request::leader::accepted, view::survey};
use cluster_core::{
    database::volume::Volume,
    ids::{LogId, NodeId, RequestId},
    ledger::{
        Body, Command, Kind, Ledger, Node, NodeState, Placement, Reply, Role, Slot, VolumeSpec, WorkloadSpec,
        service_of_volume,
    },
    lineage::abandoned,
    protection::messages::{Notes, losses},
    recovery::{
        self, Heard, LiveView, RecoveryView,
        placement::{WhyNot, explain},
        places::fulfils,
        slot_needs::may_keep,
    },
    text::{ToText, catalogue::secrets},
};
use holdfast_common::clock;
use holdfast_node::snapshot::{ClusterSnapshot, LiveState};
use holdfast_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use tonic::{Code, Status};

/// Nodes whose reason is named for each instance that would wait.
const NODES_EXPLAINED: usize = 10;

/// The versions of those workloads that exist already.
pub fn versions(ledger: &Ledger, specs: &[WorkloadSpec]) -> BTreeMap<String, u64> {
    let known = specs.iter().filter_map(|spec| Some((&spec.name, ledger.workloads.get(&spec.name)?)));
    known.filter(|(_, w)| !w.deleted).map(|(name, w)| (name.clone(), w.version)).collect()
}

pub fn changes(before: &BTreeMap<String, u64>, after: &[(String, u64)]) -> Vec<v1::PlannedChange> {
    let change = |(name, version): &(String, u64)| v1::PlannedChange {
        workload: name.clone(),
        action: match before.get(name) {
            None => v1::PlanAction::Create,
            Some(old) if old == version => v1::PlanAction::Unchanged,
            Some(_) => v1::PlanAction::Update,
        }
        .into(),
        version: *version,
        nodes: Vec::new(),
        notes: Vec::new(),
        cannot_start: false,
        stop_estimates: Vec::new(),
        stopped: false,
        diff: Vec::new(),
    };
    after.iter().map(change).collect()
}

/// Corrects the changes of a request that is repeated: the versions from before contain them already.
pub fn correct_repeated(ledger: &Ledger, request: RequestId, planned: &mut [v1::PlannedChange]) {
    let Some(created) = ledger.created_by(request) else { return };
    let unchanged = planned.iter_mut().filter(|change| change.action() == v1::PlanAction::Unchanged);
    for change in unchanged.filter(|change| change.version == created) {
        let is_first = ledger.workloads.get(&change.workload).is_none_or(|known| known.versions.len() <= 1);
        let action = if is_first { v1::PlanAction::Create } else { v1::PlanAction::Update };
        change.set_action(action);
    }
}

/// Adds a note to each workload that won't run: it is stopped, or no node can be found for it as it is.
pub fn add_warnings(ledger: &Ledger, planned: &mut [v1::PlannedChange]) {
    for change in planned {
        let Some(workload) = ledger.workloads.get(&change.workload) else { continue };
        change.stopped = workload.stopped;
        if ledger.cluster_stop.is_some() {
            change
                .notes
                .push("the cluster is stopped, so nothing runs before `holdfast cluster start`".into());
        } else if workload.stopped {
            let name = &change.workload;
            change
                .notes
                .push(format!("it is stopped, and stays stopped until `holdfast workload start {name}`"));
        }
        if ledger.maintenance.covers(&change.workload) && change.action() != v1::PlanAction::Unchanged {
            let end = ledger.maintenance.end_command(&change.workload);
            change.notes.push(format!(
                "it is in maintenance, so the change waits until `{end}`, or until `workload start`"
            ));
        }
        let is_unchecked = workload.spec.reload.as_ref().is_some_and(|reload| reload.check.is_empty());
        if is_unchecked && !workload.spec.files.is_empty() && change.action() == v1::PlanAction::Update {
            let note =
                "without reload.check, an invalid file may go unnoticed until the next start or failover";
            change.notes.push(note.to_owned());
        }
        let missing: BTreeSet<&str> =
            workload.spec.secret_names().filter(|name| !ledger.secrets.values.contains_key(*name)).collect();
        change.notes.extend(missing.into_iter().map(|name| secrets::NOT_FOUND.with(&[&name]).into()));
        let require = &workload.spec.placement.require;
        let may_run = |node: &&Node| node.state != NodeState::Left && node.profile.role == Role::Member;
        if !ledger.nodes.values().filter(may_run).any(|node| fulfils(require, node)) {
            change.notes.push(format!("no node fulfils placement.require: {require}"));
        }
        let allowed = ledger.nodes.values().filter(may_run).filter(|node| fulfils(require, node));
        let about_hosts = note_about_reserve(&workload.spec.placement.reserve, allowed);
        let about_copy = || Notes::about_reserve(ledger, workload).map(String::from);
        change.notes.extend(about_hosts.or_else(about_copy));
        change.notes.extend(note_about_probe_port(ledger, &workload.spec));
        if change.action() == v1::PlanAction::Create {
            change.notes.extend(abandoned::under_later_name(ledger, &workload.spec).map(String::from));
        }
        let hosts = ledger.nodes.values().filter(|node| node.state != NodeState::Left).count();
        if let Some(volume) = Volume::of_service(ledger, &workload.spec.name) {
            let fitting = ledger.nodes.values().filter(may_run).filter(|node| fulfils(require, node)).count();
            change.notes.extend(note_on_volume(&volume, fitting));
        } else if ledger
            .retired_copies
            .iter()
            .any(|(of, _)| service_of_volume(of) == Some(&workload.spec.name))
        {
            let note = "it was deleted with data.copies, and starts without the data in those images; delete it and apply it with copies to use them";
            change.notes.push(note.to_owned());
        }
        if hosts == 2 && workload.spec.storage.is_replicated() {
            let note = "with two hosts, the loss of either stops all writes until `holdfast raft recover`: add a third host, or a witness";
            change.notes.push(note.to_owned());
        }
    }
}

/// `hosts` is the number of nodes that could have a copy.
fn note_on_volume(volume: &Volume<'_>, hosts: usize) -> Option<String> {
    let (path, copies) = (&volume.spec.path, volume.spec.copies as usize);
    let present_bytes =
        volume.report_of_primary().and_then(|report| report.usage).map(|usage| usage.size_bytes);
    if volume.service()?.spec.data_directory().is_none() {
        let host = volume.copies.ledger.node_name(volume.copies.roles.primary.as_ref()?.node);
        let require = &volume.service()?.spec.placement.require;
        let may_stay =
            volume.copies.ledger.node_by_name(&host).is_some_and(|(_, node)| fulfils(require, node));
        let host = if may_stay { &host } else { "its next host" };
        Some(format!(
            "its replication ends, so it stays on {host}, the only host with the files in {path}; with data.backup it could move"
        ))
    } else if volume
        .spec
        .size_bytes
        .zip(present_bytes)
        .is_some_and(|(asked, present)| asked.next_multiple_of(VolumeSpec::SIZE_STEP) < present)
    {
        Some("its volume is larger than data.size, and can't shrink".to_owned())
    } else if hosts < copies {
        Some(format!("only {hosts} of its {copies} copies will have a host"))
    } else {
        None
    }
}

/// Applies the specifications to a copy of the ledger. The result also names the nodes on which new instances would be placed now.
pub fn dry_run(
    ledger: &Ledger,
    live: &ClusterSnapshot,
    actor: &str,
    specs: Vec<WorkloadSpec>,
    if_version: Option<u64>,
) -> Result<Vec<v1::PlannedChange>, Status> {
    let before = versions(ledger, &specs);
    let (copy, reply) = apply_to_copy(ledger, actor, Body::WorkloadsApplied { specs, if_version })?;
    let Reply::Versions(after) = reply else {
        unreachable!("the ledger answers an apply with versions, not {reply:?}")
    };
    let mut planned = changes(&before, &after);
    let heard = heard(live);
    let view = RecoveryView { ledger: &copy, live: &heard };
    let mut places = recovery::plan(&view);
    add_warnings(&copy, &mut planned);
    for change in &mut planned {
        plan_abilities::check(&copy, change);
        add_nodes(&view, &mut places, change);
        change.notes.extend(repeats_job(ledger, &copy, &change.workload).map(str::to_owned));
        // The new version isn't known before the entry is written.
        if change.action() != v1::PlanAction::Unchanged {
            change.version = before.get(&change.workload).copied().unwrap_or(0);
        }
    }
    add_lost_protection(ledger, &copy, live, &mut planned);
    Ok(planned)
}

/// A loss for a workload outside the request becomes a note on the first change.
fn add_lost_protection(
    before: &Ledger,
    after: &Ledger,
    live: &ClusterSnapshot,
    planned: &mut [v1::PlannedChange],
) {
    let heard = heard(live);
    let assess = |ledger: &Ledger| survey(ledger, live).all_after_placements(&heard);
    for gap in losses(&assess(before), &assess(after)) {
        let concerned = planned.iter().position(|change| gap.workloads.first() == Some(&change.workload));
        if let Some(change) =
            planned.get_mut(concerned.unwrap_or_default()).filter(|change| !change.cannot_start)
        {
            change.notes.push(gap.describe().into());
        }
    }
}

/// Applies an entry to a copy of the ledger. A rejection is an error.
pub fn apply_to_copy(ledger: &Ledger, actor: &str, body: Body) -> Result<(Ledger, Reply), Status> {
    let mut copy = ledger.clone();
    let at = LogId { index: copy.applied.index + 1, ..copy.applied };
    let command = Command {
        level: ledger.next_level(),
        actor: actor.to_owned(),
        request: RequestId::default(),
        proposed_at: clock::wall(),
        caller: None,
        content: 0,
        body,
    };
    let reply = copy.apply(at, &command);
    let reply = reply.map_err(|e| errors::status(Code::Internal, "UNSUPPORTED_LEVEL", e.to_string()))?;
    Ok((copy, accepted(reply)?))
}

/// A note if the change makes a `once` job run again.
fn repeats_job(before: &Ledger, after: &Ledger, name: &str) -> Option<&'static str> {
    let (old, new) = (before.workloads.get(name)?, after.workloads.get(name)?);
    let slot = old.slots.get(&0).filter(|_| old.spec.kind == Kind::Once && old.desired() > 0)?;
    match &slot.placement {
        _ if !old.spec.changes_program(&new.spec) => None,
        Some(_) => Some("the job runs now: it would be stopped, and begin anew"),
        None => slot.idle.then_some("the job would run again"),
    }
}

type Places = BTreeMap<(String, u32), Result<NodeId, WhyNot>>;

fn add_nodes(view: &RecoveryView<'_>, places: &mut Places, change: &mut v1::PlannedChange) {
    let ledger = view.ledger;
    let Some(workload) = ledger.workloads.get(&change.workload) else {
        return;
    };
    for index in workload.indexes().filter(|index| workload.wants(*index)) {
        match places.remove(&(change.workload.clone(), index)) {
            // The instance stays on its node, or waits for something else than a node.
            None => change.nodes.push(String::new()),
            Some(Ok(node)) => change.nodes.push(ledger.node_name(node)),
            // The notes have the causes already.
            Some(Err(_)) if change.cannot_start => change.nodes.push(String::new()),
            Some(Err(why)) if why.is_unexamined() => {
                let awaited =
                    if workload.spec.driver.unit().is_some() { "looked for its unit" } else { "its files" };
                change.nodes.push(String::new());
                change.notes.push(format!("index {index} starts once the nodes have {awaited}"));
            }
            Some(Err(why)) => {
                change.nodes.push(String::new());
                change.notes.push(format!("index {index} would wait: {}", why.to_text()));
                let reasons = explain(view, &change.workload, index);
                let reasons = reasons.iter().take(NODES_EXPLAINED);
                change
                    .notes
                    .extend(reasons.map(|(node, reason)| format!("{}: {reason}", ledger.node_name(*node))));
            }
        }
    }
    let placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    let is_replaced =
        |placement: &&Placement| workload.is_outdated(placement) && !may_keep(ledger, workload, placement);
    let outdated = placed.filter(is_replaced).count();
    if outdated > 0 && !ledger.counts_attempts(workload) {
        let most = workload.spec.update.max_unavailable;
        change.notes.push(format!("{outdated} of its instances would be replaced, {most} at a time"));
    }
    let is_reloaded = |placement: &&Placement| {
        may_keep(ledger, workload, placement) && workload.spec_of(placement).files != workload.spec.files
    };
    if let reloaded @ 1.. = workload.placed().filter(is_reloaded).count() {
        change.notes.push(format!(
            "{reloaded} of its instances would be reloaded, {} at a time",
            workload.spec.update.max_unavailable
        ));
    }
    let is_surplus = |(index, slot): &(&u32, &Slot)| !workload.wants(**index) && slot.placement.is_some();
    let surplus = workload.slots.iter().filter(is_surplus).count();
    if surplus > 0 {
        change.notes.push(format!("{surplus} of its instances would be stopped"));
    }
}

/// The state of the members, as the leader uses it for placement.
pub(crate) fn heard(live: &ClusterSnapshot) -> LiveView {
    let me = live.leader.filter(|_| live.is_leader).map(|id| (id, Heard::Alive));
    let heard = live.members.iter().filter_map(|(id, member)| match member.state {
        LiveState::Alive if member.sick.is_some() => Some((*id, Heard::Sick)),
        LiveState::Alive => Some((*id, Heard::Alive)),
        LiveState::Suspect => Some((*id, Heard::Suspect)),
        LiveState::Dead | LiveState::Left => None,
    });
    LiveView { heard: me.into_iter().chain(heard).collect(), ..LiveView::default() }
}

/// `allowed` are the nodes that may have a copy.
fn note_about_reserve<'l>(reserve: &str, allowed: impl Iterator<Item = &'l Node>) -> Option<String> {
    if reserve.is_empty() {
        return None;
    }
    let (reserves, others): (Vec<&Node>, Vec<&Node>) = allowed.partition(|node| fulfils(reserve, node));
    if reserves.is_empty() {
        return Some(format!("no node that may have a copy fulfils placement.reserve: {reserve}"));
    }
    (others.len() < 2).then(|| "placement.reserve leaves no host to confirm writes and take over".to_owned())
}

/// The owners of both workloads would pass a balancer's probes of either address.
fn note_about_probe_port(ledger: &Ledger, spec: &WorkloadSpec) -> Option<String> {
    spec.addresses.iter().filter_map(|address| address.port).find_map(|port| {
        let (other, _) = ledger.listed_workloads().find(|(name, other)| {
            **name != spec.name && other.spec.addresses.iter().any(|address| address.port == Some(port))
        })?;
        Some(format!(
            "{other} has the same address.port {port}, so a balancer may send clients to the wrong host; choose another port"
        ))
    })
}
