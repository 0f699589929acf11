//! Active probes of this node, for `holdfast doctor` and for whatever suspects a fault.
//!
//! A probe is a file with a `PROBE`, which `PROBES` lists. All run at the same time, each with its own deadline. Work
//! that may hang, such as on a disk or in the resolver, runs in a thread of its own (`thread::run`).

mod address;
mod channels;
mod clocks;
pub mod connect;
mod connections;
pub mod copying;
pub mod data;
mod disk_space;
mod disk_write;
mod firewall;
mod heartbeats;
pub mod host_name;
pub mod inventory;
mod keeper;
pub mod last_resort;
mod lease;
mod limits;
mod names;
mod next_start;
pub mod outdated;
mod process;
mod resolution;
mod secret_files;
mod secrets;
mod seeds;
pub mod start_problems;
pub mod thread;
pub mod unreplicated;
mod volumes;
mod weaknesses;
mod workload_addresses;
mod workloads;

pub use outdated::scan::processes_of_service;
pub use workloads::examine_instance;

use cluster_core::time::span_of;
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_access::secret_files::SecretFiles;
use holdfast_config::AgentConfig;
use holdfast_node::LocalNode;
use std::{ffi::OsString, ops::Deref, sync::Arc, time::Duration};

/// The most time that any probe may take. A client waits longer than this.
pub const LONGEST: Duration = Duration::from_secs(6);

/// What probes examine: the node, to which it dereferences, and some of the agent's settings.
pub struct ProbeContext {
    local: LocalNode,
    /// The arguments of this process. `None` with `--dev`: such an agent isn't started again.
    start_arguments: Option<Vec<OsString>>,
    /// Whether `[last_resort]` is set.
    has_last_resort: bool,
    /// Whether `name` is set.
    names_node: bool,
    secret_files: SecretFiles,
    /// `join.seeds`.
    seeds: Vec<String>,
}

impl ProbeContext {
    #[must_use]
    pub fn new(local: LocalNode, config: &AgentConfig, secret_files: SecretFiles) -> Self {
        Self {
            local,
            start_arguments: (!config.dev).then(|| std::env::args_os().skip(1).collect()),
            has_last_resort: config.last_resort.is_set(),
            names_node: config.names_node,
            secret_files,
            seeds: config.join.seeds.clone(),
        }
    }

    /// For a node that has no agent's file.
    #[must_use]
    pub fn without_settings(local: LocalNode) -> Self {
        let secret_files = SecretFiles::default();
        Self {
            local,
            start_arguments: None,
            has_last_resort: false,
            names_node: true,
            secret_files,
            seeds: Vec::new(),
        }
    }
}

impl Deref for ProbeContext {
    type Target = LocalNode;

    fn deref(&self) -> &LocalNode {
        &self.local
    }
}

/// How serious a finding is. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Failed,
    Warning,
    Ok,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub name: String,
    pub outcome: Outcome,
    /// One sentence about what was found.
    pub found: String,
    pub advice: Option<String>,
}

impl Finding {
    #[must_use]
    pub fn ok(name: &str, found: impl Into<String>) -> Self {
        Self { name: name.to_owned(), outcome: Outcome::Ok, found: found.into(), advice: None }
    }

    #[must_use]
    pub fn warning(name: &str, found: impl Into<String>, advice: impl Into<String>) -> Self {
        let advice = Some(advice.into());
        Self { name: name.to_owned(), outcome: Outcome::Warning, found: found.into(), advice }
    }

    #[must_use]
    pub fn failed(name: &str, found: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { outcome: Outcome::Failed, ..Self::warning(name, found, advice) }
    }
}

pub struct NodeProbe {
    pub name: &'static str,
    pub within: Duration,
    /// What it means if there is no result in time.
    hangs: &'static str,
    run: fn(Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>>,
}

pub const PROBES: &[NodeProbe] = &[
    address::PROBE,
    channels::PROBE,
    clocks::PROBE,
    connections::PROBE,
    disk_space::PROBE,
    disk_write::PROBE,
    heartbeats::PROBE,
    host_name::PROBE,
    keeper::PROBE,
    last_resort::PROBE,
    lease::PROBE,
    limits::PROBE,
    names::PROBE,
    next_start::PROBE,
    outdated::PROBE,
    process::PROBE,
    resolution::PROBE,
    secret_files::PROBE,
    secrets::PROBE,
    seeds::PROBE,
    volumes::PROBE,
    weaknesses::PROBE,
    workload_addresses::PROBE,
    workloads::PROBE,
];

/// Runs the probe with this name. `None`: there is none.
pub async fn run(context: &Arc<ProbeContext>, name: &str) -> Option<Vec<Finding>> {
    let probe = PROBES.iter().find(|probe| probe.name == name)?;
    Some(probe.run(context.clone()).await)
}

/// Runs all probes. The worst finding comes first.
pub async fn run_all(context: &Arc<ProbeContext>) -> Vec<Finding> {
    let running = PROBES.iter().map(|probe| probe.run(context.clone()));
    let mut found: Vec<Finding> = futures::future::join_all(running).await.into_iter().flatten().collect();
    found.sort_by_key(|finding| finding.outcome);
    found
}

impl NodeProbe {
    async fn run(&self, context: Arc<ProbeContext>) -> Vec<Finding> {
        // A probe that panics must not end the request.
        let probed = std::panic::AssertUnwindSafe((self.run)(context)).catch_unwind();
        match tokio::time::timeout(self.within, probed).await {
            Ok(Ok(found)) => found,
            Ok(Err(_)) => {
                let advice = "Look for the panic in the agent's log, and report it.";
                vec![Finding::failed(self.name, "The probe itself failed.", advice)]
            }
            Err(_) => {
                let found = format!("There was no result within {}.", span_of(self.within));
                vec![Finding::failed(self.name, found, self.hangs)]
            }
        }
    }
}

/// One sentence about all findings.
#[must_use]
pub fn summary(node: &str, found: &[Finding]) -> String {
    let count = |outcome| found.iter().filter(|finding| finding.outcome == outcome).count();
    let names = |outcome| {
        let of = found.iter().filter(|finding| finding.outcome == outcome);
        of.map(|finding| finding.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    match (count(Outcome::Failed), count(Outcome::Warning)) {
        (0, 0) => format!("{node} is well: all {} probes passed.", found.len()),
        (0, _) => format!("{node} works, but look at: {}.", names(Outcome::Warning)),
        (failed, _) => {
            format!(
                "{node} has a problem: {failed} of {} probes failed ({}).",
                found.len(),
                names(Outcome::Failed)
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::testing::{LeaderFault, SharedLedger, TestCluster};

    fn context(data_dir: &std::path::Path) -> Arc<ProbeContext> {
        let stage = TestCluster::healthy();
        let (mut local, _) = SharedLedger::of(&stage).node(2, stage.live.clone(), LeaderFault::None);
        local.identity.data_dir = data_dir.to_owned();
        Arc::new(ProbeContext::without_settings(local))
    }

    fn hang(_: Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>> {
        std::future::pending().boxed()
    }

    #[tokio::test]
    async fn a_probe_that_hangs_fails_at_its_deadline() {
        let directory = tempfile::tempdir().unwrap();
        let probe =
            NodeProbe { name: "disk", within: Duration::from_millis(20), hangs: "Check it.", run: hang };
        let found = probe.run(context(directory.path())).await;
        assert_eq!(found, [Finding::failed("disk", "There was no result within 20 ms.", "Check it.")]);
    }

    #[tokio::test]
    async fn a_disk_that_accepts_writes_passes_and_a_missing_directory_fails() {
        let directory = tempfile::tempdir().unwrap();
        let found = run(&context(directory.path()), "disk write").await.unwrap();
        assert_ne!(found[0].outcome, Outcome::Failed, "{found:?}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing is left behind");
        let found = run(&context(&directory.path().join("gone")), "disk write").await.unwrap();
        assert_eq!(found[0].outcome, Outcome::Failed, "{found:?}");
        assert!(run(&context(directory.path()), "no such probe").await.is_none());
    }

    #[test]
    fn the_summary_names_what_failed_before_what_is_doubtful() {
        let (ok, bad) =
            (Finding::ok("lease", "It lasts."), Finding::failed("disk write", "No.", "Check it."));
        let warning = Finding::warning("clocks", "They differ.", "Set them.");
        assert_eq!(summary("n1", std::slice::from_ref(&ok)), "n1 is well: all 1 probes passed.");
        assert_eq!(summary("n1", &[warning.clone(), ok.clone()]), "n1 works, but look at: clocks.");
        assert_eq!(
            summary("n1", &[bad, warning, ok]),
            "n1 has a problem: 1 of 3 probes failed (disk write)."
        );
        assert!(PROBES.iter().all(|probe| probe.within <= LONGEST));
    }
}
