//! The JSON output of `holdfast` commands, as far as the lab uses it.

use serde::Deserialize;
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    pub health: String,
    pub reasons: Vec<String>,
    pub leader: Option<String>,
    pub term: u64,
    pub view_epoch: u64,
    pub voters: u32,
    pub voters_online: u32,
    pub consistent: bool,
    pub nodes: Vec<Node>,
    pub workloads: Vec<Workload>,
    pub open_failures: u64,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Node {
    pub name: String,
    pub address: String,
    pub state: String,
    pub voter: bool,
    /// `up`, `stalled` or `gone`.
    pub agent: String,
    pub scheduling: String,
    pub incarnation: u64,
    pub lease_epoch: u64,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Workload {
    pub name: String,
    pub desired: u32,
    pub running: u32,
    pub healthy: u32,
    pub instances: Vec<Instance>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Instance {
    pub node: Option<String>,
    pub state: String,
    /// 0 before the first run.
    #[serde(deserialize_with = "zero_if_null")]
    pub generation: u64,
    pub pid: Option<i64>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Failures {
    pub failures: Vec<Failure>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Failure {
    pub id: u64,
    pub subject: Subject,
    pub state: String,
    pub caused_by: Option<u64>,
    pub detected_at: Option<String>,
    pub declared_at: Option<String>,
    pub safe_at: Option<String>,
    pub started_at: Option<String>,
    pub recovered_at: Option<String>,
    pub diagnosis: Option<Diagnosis>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Diagnosis {
    pub cause: String,
    /// 0 to 1.
    pub confidence: f64,
    pub summary: String,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Alerts {
    pub alerts: Vec<Alert>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Alert {
    pub alert: String,
    pub labels: BTreeMap<String, String>,
    pub summary: String,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Subject {
    pub kind: String,
    pub name: String,
}

fn zero_if_null<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl Status {
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|n| n.name == name)
    }

    #[must_use]
    pub fn in_state(&self, state: &str) -> usize {
        self.nodes.iter().filter(|n| n.state == state).count()
    }

    /// The running instance of a singleton.
    #[must_use]
    pub fn running(&self, workload: &str) -> Option<&Instance> {
        let workload = self.workloads.iter().find(|w| w.name == workload)?;
        workload.instances.iter().find(|i| i.state == "running")
    }

    /// The process ids of all running instances, with their workloads and nodes.
    #[must_use]
    pub fn processes(&self) -> BTreeMap<i32, (String, String)> {
        let instances = self.workloads.iter().flat_map(|w| w.instances.iter().map(move |i| (w, i)));
        let process = |(w, i): (&Workload, &Instance)| {
            Some((i32::try_from(i.pid?).ok()?, (w.name.clone(), i.node.clone()?)))
        };
        instances.filter(|(_, i)| i.state == "running").filter_map(process).collect()
    }

    /// A summary for error messages.
    #[must_use]
    pub fn brief(&self) -> String {
        let nodes: Vec<String> = self
            .nodes
            .iter()
            .map(|n| format!("{}={}{}", n.name, n.state, if n.voter { " (voter)" } else { "" }))
            .collect();
        let work: Vec<String> = self
            .workloads
            .iter()
            .flat_map(|w| w.instances.iter().map(move |i| (w, i)))
            .filter(|(_, i)| i.generation > 0)
            .map(|(w, i)| {
                format!(
                    "{} {} on {} generation {}",
                    w.name,
                    i.state,
                    i.node.as_deref().unwrap_or("-"),
                    i.generation
                )
            })
            .collect();
        format!(
            "{} ({}), leader {}, consistent {}, nodes: {}; instances: {}; open failures {}",
            self.health,
            self.reasons.join(" "),
            self.leader.as_deref().unwrap_or("none"),
            self.consistent,
            nodes.join(", "),
            work.join(", "),
            self.open_failures
        )
    }
}

/// The time from `origin` to `time`. `None` if `time` is missing or earlier than `origin`.
#[must_use]
pub fn since(origin: SystemTime, time: Option<&String>) -> Option<Duration> {
    let at: jiff::Timestamp = time?.parse().ok()?;
    SystemTime::try_from(at).ok()?.duration_since(origin).ok()
}
