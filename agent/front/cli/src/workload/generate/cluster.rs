//! Asks the cluster for this host's name, and the other hosts for their packages.

use crate::{
    client::CliClient,
    error::{CliError, failure},
    node,
    session::Session,
};
use holdfast_proto::v1::{ExamineNodeRequest, ExamineNodeResponse, NodeState, PackageSearch, Role};
use std::collections::{BTreeMap, BTreeSet};

/// In a larger cluster, only the first hosts are asked.
const HOSTS_ASKED: usize = 16;

pub struct Cluster {
    pub this_node: String,
    /// For each other host that can run workloads, the packages that it lacks, or why they are unknown.
    pub others: BTreeMap<String, Result<Vec<String>, String>>,
}

pub async fn ask(session: &Session, packages: &BTreeSet<String>) -> Result<Cluster, CliError> {
    if !session.asks_local_agent() {
        return Err(failure!(WrongHost, "--addr or HOLDFAST_ADDR may name the agent of another host"));
    }
    let client = session.connect().await?;
    let this_node = search(&client, "", &BTreeSet::new()).await?.node;
    let mut nodes = node::all(&client).await?;
    nodes.retain(|node| {
        node.name != this_node && node.role() != Role::Witness && node.state() != NodeState::Left
    });
    let answers = nodes.into_iter().take(HOSTS_ASKED).map(async |node| {
        let answer = search(&client, &node.id, packages).await.map_err(|error| error.to_string());
        let missing = answer.map(|answer| answer.missing_packages.unwrap_or_default().names);
        (node.name, missing)
    });
    Ok(Cluster { others: futures::future::join_all(answers).await.into_iter().collect(), this_node })
}

async fn search(
    client: &CliClient,
    node: &str,
    names: &BTreeSet<String>,
) -> Result<ExamineNodeResponse, CliError> {
    let only_packages = Some(PackageSearch { names: names.iter().cloned().collect() });
    Ok(client
        .examine_node(ExamineNodeRequest { node: node.to_owned(), only_outdated: false, only_packages })
        .await?)
}
