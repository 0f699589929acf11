//! The grid of workloads and hosts on the overview.
//!
//! A small cluster has a column for each host. A larger one has a column for each standing, which names some hosts and
//! counts the others.

use super::{
    standings::{Room, Standings},
    workloads::{backups_fail, urgency, workload_row},
};
use crate::{condition::Condition, format, sentence};
use cluster_core::protection::Standing;
use holdfast_language::facts;
use holdfast_proto::{
    milliseconds,
    v1::{Backup, GetStatusResponse, Node, NodeState, Workload, WorkloadAddress},
};
use minijinja::{Value, context};

/// The most workloads.
const ROWS: usize = 30;
/// The most hosts that get a column each.
const COLUMNS: usize = 7;
/// The most addresses of a workload.
const ADDRESSES: usize = 4;
/// With a column for each host, every cell is explained.
const SMALL_CLUSTER: Room = Room { names: COLUMNS, reasons: COLUMNS, notes: 2 };
const LARGE_CLUSTER: Room = Room { names: 3, reasons: 3, notes: 2 };

/// The workloads that the overview shows, the worst first.
pub struct Grid(Vec<(Workload, Standings)>);

impl Grid {
    /// Asks for the `standings` of only those workloads that are shown.
    #[must_use]
    pub fn new(status: &GetStatusResponse, standings: impl Fn(&Workload) -> Standings) -> Self {
        let mut workloads: Vec<&Workload> = status.workloads.iter().collect();
        workloads.sort_by_cached_key(|workload| urgency(workload, status.leader.is_some()));
        Self(
            workloads
                .into_iter()
                .take(ROWS)
                .map(|workload| (workload.clone(), standings(workload)))
                .collect(),
        )
    }

    pub(super) fn value(&self, status: &GetStatusResponse) -> Value {
        let has_leader = status.leader.is_some();
        let hosts: Vec<&Node> = status.nodes.iter().filter(|node| node.state() != NodeState::Left).collect();
        let (columns, room) =
            if hosts.len() <= COLUMNS { (hosts, SMALL_CLUSTER) } else { (Vec::new(), LARGE_CLUSTER) };
        let rows = self.0.iter().map(|(workload, standings)| {
            let detail = workload.instances.iter().map(facts::detail).find(|detail| !detail.is_empty());
            context! {
                detail => detail.as_ref().map(sentence::value),
                cells => columns.iter().map(|host| cell(workload, standings, &host.name)).collect::<Value>(),
                standings => standings.value(workload, room),
                addresses => workload.addresses.iter().take(ADDRESSES).map(address).collect::<Value>(),
                more_addresses => workload.addresses.len().saturating_sub(ADDRESSES),
                backup => backup(workload),
                maintenance_until => workload.maintenance_until.as_ref().and_then(format::of_timestamp),
                ..workload_row(workload, has_leader)
            }
        });
        let headings = columns.iter().map(|host| {
            context! { name => &host.name, zone => &host.zone, condition => Condition::of(host.assess()).value() }
        });
        context! { rows => rows.collect::<Value>(), hosts => headings.collect::<Value>(), has_leader }
    }
}

fn cell(workload: &Workload, standings: &Standings, host: &str) -> Value {
    let standing = match standings.hosts.get(host) {
        Some(Standing::Runs) => "runs",
        Some(Standing::Confirms) => "confirms",
        Some(Standing::Successor) => "successor",
        Some(Standing::Excluded(_)) => "excluded",
        None => "unknown",
    };
    let instances = workload.instances.iter().filter(|instance| instance.node() == host);
    let conditions: Vec<Condition> = instances.map(|instance| Condition::of(instance.assess())).collect();
    let worst = conditions.iter().copied().min_by_key(|condition| condition.tone);
    context! { host, standing, instances => conditions.len(), condition => worst.map(Condition::value) }
}

fn address(address: &WorkloadAddress) -> Value {
    context! { ip => &address.ip, is_held => !address.nodes.is_empty(), has_problem => !address.problems.is_empty() }
}

/// The last backup. `None` for a workload without data.
fn backup(workload: &Workload) -> Option<Value> {
    let taken_ms = |backup: Option<&Backup>| backup?.taken_at.as_ref().map(milliseconds);
    let archive = workload.database.as_ref().and_then(|database| database.archive.as_ref());
    let with_data = workload.instances.iter().filter(|one| one.backup.is_some() || one.newest_data.is_some());
    let snapshots = with_data.map(|instance| taken_ms(instance.backup.as_ref()));
    let last_ms = if workload.database.is_some() || workload.volume.is_some() {
        snapshots.flatten().chain(archive.and_then(|archive| taken_ms(archive.newest.as_ref()))).max()
    } else {
        // Each instance has its own data, so the one that would lose the most is shown.
        snapshots.min()?
    };
    let is_failing = backups_fail(workload);
    let is_continuous =
        archive.and_then(|archive| archive.spans.last()).is_some_and(|span| span.to.is_none());
    Some(context! { taken_at => last_ms.and_then(format::of_milliseconds), is_failing, is_continuous })
}
