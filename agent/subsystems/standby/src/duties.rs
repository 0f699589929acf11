//! Reads from the ledger which services this host runs, and which it may have to take over.

use crate::files::Managed;
use cluster_core::{
    database::{Database, volume::Volume},
    ids::{InstanceId, NodeId},
    ledger::{self, InstanceState, Kind, Ledger, NodeState, Placement, Workload, WorkloadSpec},
    recovery::places::fulfils,
    time::WallTime,
};
use holdfast_node::Identity;
use std::{collections::BTreeSet, path::PathBuf};

/// With more workloads, each is checked less often.
const WORKLOADS_PER_ROUND: usize = 32;
/// How many standbys ask the running host for its setup, so that its load doesn't grow with the cluster.
const COMPARING_HOSTS: usize = 32;
/// Limits the search for these standbys.
const HOSTS_SEARCHED: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    Runs {
        /// `None` for a database, whose standbys have their ports already.
        instance: Option<InstanceId>,
        /// The ports that the ledger has chosen, and would choose again on another host.
        assigned_ports: Vec<u16>,
    },
    /// An instance starts or stops here, or is of an earlier version.
    Changes,
    Standby {
        /// The host to compare with. `None` while the service doesn't run.
        of: Option<NodeId>,
    },
    /// Enough other hosts compare themselves, so this one checks only what needs no comparison.
    DistantStandby,
}

pub struct Duty {
    pub spec: WorkloadSpec,
    pub role: Role,
    pub is_stopped: bool,
    pub created_at: WallTime,
}

/// The work of one round.
#[derive(Default)]
pub struct Duties {
    pub checks: Vec<Duty>,
    /// The workloads that never move to this host.
    pub unconcerned: BTreeSet<String>,
    pub managed: Managed,
}

impl Duties {
    /// `None` if the ledger may be older than this agent, or the cluster can't store the results.
    pub fn next(ledger: &Ledger, identity: &Identity, position: &mut usize) -> Option<Self> {
        let me = identity.node;
        let node = ledger.nodes.get(&me).filter(|node| node.session == identity.session)?;
        if node.profile.role != ledger::Role::Member {
            return None;
        }
        let all: Vec<&Workload> = ledger.listed_workloads().map(|(_, workload)| workload).collect();
        let mut duties = Self::default();
        for workload in all.iter().cycle().skip(*position).take(WORKLOADS_PER_ROUND.min(all.len())) {
            if let Some(role) = role(ledger, workload, me) {
                duties.checks.push(Duty {
                    spec: workload.spec.clone(),
                    role,
                    is_stopped: workload.desired() == 0,
                    created_at: workload.created_at,
                });
            } else if !node.observations(&workload.spec.name).is_empty() || is_movable(workload) {
                duties.unconcerned.insert(workload.spec.name.clone());
            }
        }
        *position = (*position + WORKLOADS_PER_ROUND) % all.len().max(1);
        // A service may also use the files or the volume of another workload.
        duties.managed = all.iter().flat_map(|workload| provided_paths(&workload.spec)).collect();
        let further = all.iter().flat_map(|workload| workload.spec.further_directories());
        duties.managed.further = further.map(PathBuf::from).collect();
        Some(duties)
    }
}

/// What Holdfast installs, mounts or restores before a start.
pub fn provided_paths(spec: &WorkloadSpec) -> impl Iterator<Item = PathBuf> {
    spec.files.keys().map(String::as_str).chain(spec.data_directories()).map(PathBuf::from)
}

fn is_movable(workload: &Workload) -> bool {
    matches!(workload.spec.kind, Kind::Singleton | Kind::Replicas)
}

fn role(ledger: &Ledger, workload: &Workload, me: NodeId) -> Option<Role> {
    if workload.deleted || !is_movable(workload) || ledger.nodes.len() < 2 {
        return None;
    }
    let spec = &workload.spec;
    if let Some(database) = Database::of(ledger, workload) {
        return match database.primary().map(|primary| primary.node) {
            Some(primary) if primary == me => Some(Role::Runs { instance: None, assigned_ports: Vec::new() }),
            of => workload.has_copy_on(me).then_some(Role::Standby { of }),
        };
    }
    let runs = |placement: &&Placement| {
        placement.state == InstanceState::Running && !workload.is_outdated(placement)
    };
    let here = || workload.placed().filter(|placement| placement.node == me);
    if let Some(placement) = here().find(runs) {
        let assigned = placement.ports.iter().filter(|(name, _)| spec.ports.get(*name) == Some(&0));
        return Some(Role::Runs {
            instance: Some(placement.instance),
            assigned_ports: assigned.map(|(_, port)| *port).collect(),
        });
    }
    if here().next().is_some() || ledger.away_on(me).any(|(name, _)| name == spec.name) {
        return Some(Role::Changes);
    }
    if !fulfils(&spec.placement.require, ledger.nodes.get(&me)?) {
        return None;
    }
    let of = workload.placed().find(runs).map(|placement| placement.node);
    if let Some(volume) = Volume::of_service(ledger, &spec.name) {
        return volume.copies.workload.has_copy_on(me).then_some(Role::Standby { of });
    }
    let is_near = of.is_none_or(|host| compares(ledger, spec, host, me));
    Some(if is_near { Role::Standby { of } } else { Role::DistantStandby })
}

/// Whether this host is among the suitable hosts that follow the running one in the order of ids.
fn compares(ledger: &Ledger, spec: &WorkloadSpec, running: NodeId, me: NodeId) -> bool {
    let following = ledger.nodes.range(running..).skip(1).chain(ledger.nodes.range(..running));
    let before = following.take_while(|(id, _)| **id != me).take(HOSTS_SEARCHED);
    let mut suitable =
        before.filter(|(_, node)| node.state == NodeState::Alive && fulfils(&spec.placement.require, node));
    ledger.nodes.len() <= COMPARING_HOSTS || suitable.nth(COMPARING_HOSTS - 1).is_none()
}
