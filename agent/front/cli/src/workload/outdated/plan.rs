//! Which outdated instances are restarted, in which order, and what must be healthy before each.

use crate::workload::{database, order};
use holdfast_proto::v1::{
    AgentState, Node, NodeState, OutdatedInstance, Scheduling, ServerRole, Workload, WorkloadKind,
};

/// The order within one workload. The switch of a volume's primary restarts the service, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Turn {
    Standby,
    Primary,
    Service,
}

#[derive(Clone, Debug)]
pub struct Step {
    pub instance: OutdatedInstance,
    pub turn: Turn,
}

/// One step for each instance that needs a restart. A workload follows those that it starts after.
pub fn steps(workloads: &[Workload]) -> Vec<Step> {
    let ranks = order::ranks(workloads.iter().filter_map(|workload| workload.spec.as_ref()));
    let mut services: Vec<&Workload> =
        workloads.iter().filter(|workload| is_active_service(workload)).collect();
    services.sort_by_key(|workload| ranks.get(&workload.name));
    services.into_iter().flat_map(steps_of).collect()
}

fn steps_of(workload: &Workload) -> Vec<Step> {
    let primary = database::roles(workload).and_then(|roles| roles.primary.as_ref());
    let step = |instance: &OutdatedInstance| {
        let turn = if workload.database.is_none() && instance.workload == workload.name {
            Turn::Service
        } else if primary == Some(&instance.node) {
            Turn::Primary
        } else {
            Turn::Standby
        };
        Step { instance: instance.clone(), turn }
    };
    let mut steps: Vec<Step> = workload.outdated.iter().filter(|one| !one.can_wait).map(step).collect();
    steps.sort_by_key(|step| (step.turn, step.instance.index, step.instance.wrapper));
    steps.dedup_by_key(|step| step.instance.generation);
    steps
}

pub fn is_held_by_maintenance(workload: &Workload) -> bool {
    workload.maintenance_until.is_some() && workload.outdated.iter().any(|one| !one.can_wait)
}

fn is_active_service(workload: &Workload) -> bool {
    let is_job = matches!(workload.kind(), WorkloadKind::Once | WorkloadKind::Cron);
    !is_job && !workload.stopped && !workload.deleted && workload.maintenance_until.is_none()
}

pub fn is_online(node: &Node) -> bool {
    node.state() == NodeState::Alive && node.agent() == AgentState::Up
}

/// Whether a node is offline that should be running workloads.
pub fn is_missing(node: &Node) -> bool {
    !is_online(node) && node.state() != NodeState::Left && node.scheduling() != Scheduling::Drained
}

/// Why no instance may be restarted now.
pub fn obstacle(nodes: &[Node], workloads: &[Workload]) -> Option<String> {
    if let Some(node) = nodes.iter().find(|node| is_missing(node)) {
        return Some(format!("{} isn't online", node.name));
    }
    workloads
        .iter()
        .filter(|workload| is_active_service(workload))
        .find_map(|workload| why_unready(nodes, workload))
}

fn why_unready(nodes: &[Node], workload: &Workload) -> Option<String> {
    let Workload { name, healthy, desired, .. } = workload;
    if healthy < desired {
        return Some(format!("only {healthy} of {desired} instances of {name} are healthy"));
    }
    if workload.instances.iter().any(|instance| instance.awaits_restart) {
        return Some(format!("{name} is being restarted"));
    }
    let roles = database::roles(workload)?;
    if roles.primary.is_none() || roles.switching_to.is_some() {
        return Some(format!("{name} is waiting for a new primary"));
    }
    let is_drained =
        |name: &str| nodes.iter().any(|node| node.name == name && node.scheduling() == Scheduling::Drained);
    let mut servers = roles.servers.iter().filter(|server| !is_drained(&server.node));
    let behind =
        servers.find(|server| !matches!(server.role(), ServerRole::Primary | ServerRole::Standby))?;
    Some(format!("the copy of {name} on {} isn't replicating", behind.node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Database, DatabaseServer, Volume, WorkloadSpec};

    fn instance(name: &str, index: u32) -> OutdatedInstance {
        let (workload, node) = (name.to_owned(), format!("n{index}"));
        OutdatedInstance { workload, index, node, generation: index.into(), ..Default::default() }
    }

    fn outdated(name: &str, after: &[&str]) -> Workload {
        let after = after.iter().map(ToString::to_string).collect();
        let spec = Some(WorkloadSpec { name: name.into(), after, ..Default::default() });
        Workload { name: name.into(), spec, outdated: vec![instance(name, 0)], ..Default::default() }
    }

    fn roles(primary: &str) -> Database {
        Database { primary: Some(primary.into()), ..Default::default() }
    }

    #[test]
    fn standbys_come_before_the_primary_and_services_after_what_they_need() {
        let mut db = Workload { database: Some(roles("n0")), ..outdated("db", &[]) };
        db.outdated.extend([instance("db", 1), OutdatedInstance { wrapper: true, ..instance("db", 1) }]);
        let volume = Some(Volume { copies: Some(roles("n1")), ..Default::default() });
        let mut app = Workload { volume, ..outdated("app", &["db"]) };
        app.outdated.extend([instance("app.data", 1), instance("app.data", 2)]);
        let name = |step: &Step| format!("{} {}", step.instance.workload, step.instance.index);
        let order: Vec<String> = steps(&[app, db]).iter().map(name).collect();
        assert_eq!(order, ["db 1", "db 0", "app.data 2", "app.data 1", "app 0"]);
    }

    #[test]
    fn jobs_maintenance_and_upgrades_of_holdfast_cause_no_restart() {
        let job = Workload { kind: WorkloadKind::Cron.into(), ..outdated("job", &[]) };
        let held =
            Workload { maintenance_until: Some(holdfast_proto::timestamp(1)), ..outdated("held", &[]) };
        let mut unit = outdated("unit", &[]);
        unit.outdated[0].can_wait = true;
        assert!(steps(&[job, held, unit]).is_empty());
    }

    #[test]
    fn a_lost_node_instance_or_standby_forbids_restarts() {
        assert_eq!(obstacle(&[], &[outdated("web", &[])]), None);
        let dead = Node { name: "n1".into(), state: NodeState::Dead.into(), ..Default::default() };
        assert_eq!(obstacle(&[dead], &[]).unwrap(), "n1 isn't online");
        let web = Workload { desired: 2, healthy: 1, ..outdated("web", &[]) };
        assert_eq!(obstacle(&[], &[web]).unwrap(), "only 1 of 2 instances of web are healthy");
        let servers = vec![DatabaseServer {
            node: "n1".into(),
            role: ServerRole::Copying.into(),
            ..Default::default()
        }];
        let db = Workload { database: Some(Database { servers, ..roles("n0") }), ..outdated("db", &[]) };
        assert_eq!(obstacle(&[], &[db]).unwrap(), "the copy of db on n1 isn't replicating");
    }
}
