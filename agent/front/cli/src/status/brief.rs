//! `holdfast status --brief`: what a monitoring system needs, small enough for it in a large cluster.

use crate::{
    error::CliError,
    node::{scheduling_word, state_word},
    session::Session,
    text::{NOTHING, word},
};
use holdfast_proto::v1::{GetStatusResponse, Node, Workload};
use serde::Serialize;

/// The fields have the names and values that they have in `holdfast status --json`. There is no space between them:
/// Zabbix takes at most 512 KiB.
#[derive(Serialize)]
struct Brief<'s> {
    cluster: &'s str,
    health: Option<String>,
    reasons: &'s [String],
    leader: Option<&'s str>,
    voters: u32,
    voters_online: u32,
    consistent: bool,
    open_failures: u32,
    alerts_firing: u32,
    notifications_failed: u32,
    nodes: Vec<BriefNode<'s>>,
    workloads: Vec<BriefWorkload<'s>>,
}

#[derive(Serialize)]
struct BriefNode<'s> {
    name: &'s str,
    zone: &'s str,
    state: Option<String>,
    scheduling: Option<String>,
    agent: Option<String>,
}

#[derive(Serialize)]
struct BriefWorkload<'s> {
    name: &'s str,
    desired: u32,
    running: u32,
}

/// `text`: what is printed without `--json`.
pub fn print(session: &Session, status: &GetStatusResponse, text: String) -> Result<(), CliError> {
    session.report(&brief(status), |_| text)
}

fn brief(status: &GetStatusResponse) -> Brief<'_> {
    Brief {
        cluster: &status.cluster,
        health: known(word(status.health().as_str_name(), "HEALTH")),
        reasons: &status.reasons,
        leader: status.leader.as_deref(),
        voters: status.voters,
        voters_online: status.voters_online,
        consistent: status.consistent,
        open_failures: status.open_failures,
        alerts_firing: status.alerts_firing,
        notifications_failed: status.notifications_failed,
        nodes: status.nodes.iter().map(node).collect(),
        workloads: status.workloads.iter().map(workload).collect(),
    }
}

fn node(node: &Node) -> BriefNode<'_> {
    BriefNode {
        name: &node.name,
        zone: &node.zone,
        state: known(state_word(node)),
        scheduling: known(scheduling_word(node)),
        agent: known(word(node.agent().as_str_name(), "AGENT_STATE")),
    }
}

fn workload(workload: &Workload) -> BriefWorkload<'_> {
    BriefWorkload { name: &workload.name, desired: workload.desired, running: workload.running }
}

fn known(word: String) -> Option<String> {
    Some(word).filter(|word| word != NOTHING)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;
    use holdfast_proto::v1::{AgentState, Health, NodeState, Scheduling};
    use serde_json::Value;

    /// The longest output that Zabbix 6.0 takes from a user parameter.
    const ZABBIX_BYTES: usize = 512 * 1024;

    fn cluster(nodes: usize, workloads: usize) -> GetStatusResponse {
        let node = |i: usize| Node {
            name: format!("server-{i:04}.shop"),
            zone: format!("zone-{}", i % 3),
            state: NodeState::Suspect.into(),
            scheduling: Scheduling::Quarantined.into(),
            agent: AgentState::Stalled.into(),
            ..Node::default()
        };
        let workload = |i: usize| Workload {
            name: format!("team-{}-checkout-{i:05}", i % 10),
            desired: 10,
            running: 10,
            ..Workload::default()
        };
        GetStatusResponse {
            cluster: "shop".into(),
            health: Health::Degraded.into(),
            reasons: vec!["Something \"odd\".".into(); 32],
            nodes: (0..nodes).map(node).collect(),
            workloads: (0..workloads).map(workload).collect(),
            ..GetStatusResponse::default()
        }
    }

    /// Checks that each value of `part` is in `whole`, at the same place.
    fn assert_part(part: &Value, whole: &Value) {
        match part {
            Value::Object(fields) => fields.iter().for_each(|(name, value)| assert_part(value, &whole[name])),
            Value::Array(items) => {
                items.iter().enumerate().for_each(|(at, item)| assert_part(item, &whole[at]))
            }
            value => assert_eq!(value, whole),
        }
    }

    #[test]
    fn it_is_a_part_of_the_whole_status() {
        for status in
            [cluster(2, 2), GetStatusResponse { nodes: vec![Node::default()], ..Default::default() }]
        {
            let whole = serde_json::from_str(&json::object(&status)).unwrap();
            assert_part(&serde_json::to_value(brief(&status)).unwrap(), &whole);
        }
    }

    #[test]
    fn zabbix_takes_that_of_a_thousand_nodes_and_five_thousand_workloads() {
        let bytes = serde_json::to_string(&brief(&cluster(1_000, 5_000))).unwrap().len();
        assert!(bytes < ZABBIX_BYTES, "{bytes} bytes");
    }
}
