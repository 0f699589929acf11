//! Warns of data that wouldn't move with the workloads that were just applied: symbolic links out of their data
//! directories, and databases that are mounted as one file. A dry run reports them with the other problems of hosts.

use super::plan_hosts::{ask, nodes_for, without_values};
use crate::request::{call::Call, leader::Api};
use cluster_core::{ids::NodeId, ledger::WorkloadSpec};
use holdfast_probes::{data::links, unreplicated::mounted_databases};
use holdfast_proto::v1;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

/// A slower node is left out: `status` shows its links once the workload runs there.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

pub async fn add_warnings(api: &Api, call: &Call, specs: &[WorkloadSpec], changes: &mut [v1::PlannedChange]) {
    let mut questions: BTreeMap<NodeId, Vec<WorkloadSpec>> = BTreeMap::new();
    for spec in specs.iter().filter(|spec| !keys_of_warnings(spec).is_empty()) {
        let Some(change) = changes.iter().find(|change| change.workload == spec.name) else { continue };
        for node in api.backend.read(|ledger| nodes_for(ledger, spec, change)) {
            questions.entry(node).or_default().push(without_values(spec));
        }
    }
    let within = ANSWER_WITHIN.min(call.remaining() / 2);
    let answers = questions.into_iter().map(|(node, specs)| async move {
        let answer = timeout(within, ask(api, call, node, specs)).await;
        (node, answer.ok().and_then(Result::ok).unwrap_or_default())
    });
    let answers = futures::future::join_all(answers).await;
    for change in changes {
        let spec = specs.iter().find(|spec| spec.name == change.workload);
        let keys = spec.map(keys_of_warnings).unwrap_or_default();
        let mut nodes_by_warning: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (node, problems) in &answers {
            for problem in problems {
                if problem.workload == change.workload
                    && key_of(problem).is_some_and(|key| keys.contains(&key))
                {
                    nodes_by_warning
                        .entry(&problem.text)
                        .or_default()
                        .push(api.with_view(|view| view.name(*node)));
                }
            }
        }
        for (warning, nodes) in nodes_by_warning {
            change.notes.push(format!("warning: on {}: {warning}", nodes.join(", ")));
        }
        change.notes.extend(spec.and_then(warning_about_snapshots));
    }
}

fn warning_about_snapshots(spec: &WorkloadSpec) -> Option<String> {
    let further = spec.further_directories();
    (spec.storage.has_snapshots() && !further.is_empty()).then(|| {
        format!(
            "warning: snapshots have only data.path, so data.also isn't backed up: {}",
            further.join(", ")
        )
    })
}

fn keys_of_warnings(spec: &WorkloadSpec) -> Vec<&'static str> {
    let mut keys = Vec::new();
    if spec.data_directory().is_some() {
        keys.push(links::KEY);
    }
    if spec.data_directory().is_some() && !spec.driver.bind_mounts().is_empty() {
        keys.push(mounted_databases::KEY);
    }
    keys
}

/// The key of the workload's file that a problem is about.
fn key_of(problem: &v1::StartProblem) -> Option<&str> {
    problem.text.split_once(':').map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Agents as _;
    use holdfast_config::workload::parse;
    use holdfast_node::{
        snapshot::ClusterSnapshot,
        testing::{SharedLedger, TestCluster},
    };
    use holdfast_proto::v1::workload_service_client::WorkloadServiceClient;
    use holdfast_transport::client::endpoint;

    fn shop(path: &str) -> v1::WorkloadSpec {
        let file = format!(
            "[workload.shop]\nexec.command = ['sh']\ndata = {{ path = '{path}', backup = {{ to = '/mnt/backup', password = 'none' }} }}"
        );
        parse("shop.toml", &file).unwrap().remove(0)
    }

    #[tokio::test]
    async fn apply_warns_of_a_link() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/disk/uploads", dir.path().join("uploads")).unwrap();
        let stage = TestCluster::founded();
        let shared = SharedLedger::of(&stage);
        let agent = shared.agent(1, ClusterSnapshot { is_leader: true, ..stage.live.clone() });
        let channel = endpoint(&agent.serve().await, None).unwrap().connect().await.unwrap();
        let mut client = WorkloadServiceClient::new(channel);
        for dry_run in [true, false] {
            let specs = vec![shop(dir.path().to_str().unwrap())];
            let request = v1::ApplyWorkloadsRequest { specs, dry_run, ..Default::default() };
            let notes = client.apply_workloads(request).await.unwrap().into_inner().changes.remove(0).notes;
            let warnings = notes.iter().filter(|note| note.contains("is a symbolic link to /disk/uploads"));
            assert_eq!(warnings.count(), 1, "{notes:?}");
        }
    }
}
