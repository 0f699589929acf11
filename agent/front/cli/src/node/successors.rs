//! Waits until the services that have left a drained node no longer depend on it.

use super::drain::{LIMIT, POLL};
use crate::{
    client::CliClient,
    error::{CliError, failure},
    error_json,
    text::{or_dash, span},
    workload::{self, arrival::has_routed_address},
};
use holdfast_proto::v1::{AddressReach, Instance, InstanceState, Workload, WorkloadAddress, WorkloadKind};
use std::time::Instant;

/// The services whose start on another node a drain must see.
pub struct Successors {
    node: String,
    /// The drained node may have the only good copy until the next node has restored the data.
    with_data: Vec<String>,
    /// A cloud or a router may go on sending their clients to the drained node.
    with_route: Vec<String>,
}

impl Successors {
    /// `workloads` are those before the drain.
    pub fn of(workloads: &[Workload], node: &str) -> Self {
        Self {
            node: node.to_owned(),
            with_data: running_with_data(workloads, node),
            with_route: routed_to(workloads, node),
        }
    }

    pub async fn wait(&self, client: &CliClient) -> Result<(), CliError> {
        let node = or_dash(&self.node);
        for name in &self.with_data {
            if let Start::Failed(why) = self.await_start(client, name, arrival).await? {
                let message = format!(
                    "{0} doesn't run on another node: {why}. Keep {node} on, since it has the data; see holdfast workload show {0}",
                    or_dash(name)
                );
                return Err(
                    workload::progress::failed(client, name, crate::Reason::NotHealthy, message).await
                );
            }
        }
        for name in &self.with_route {
            if self.await_start(client, name, first_arrival).await? != Start::Deleted
                && let Some(why) = workload::arrival::wait(client, name).await?
            {
                return Err(failure!(
                    NotHealthy,
                    "{why} {node} is drained; to let the service return there: holdfast node undrain {node}"
                ));
            }
        }
        Ok(())
    }

    async fn await_start(
        &self,
        client: &CliClient,
        name: &str,
        outcome: fn(&Workload, &str) -> Option<Result<(), String>>,
    ) -> Result<Start, CliError> {
        let began = Instant::now();
        loop {
            let workload = match client.follow_workload(name).await.map_err(CliError::from) {
                Err(error) if error_json::code(&error) == "not_found" => return Ok(Start::Deleted),
                workload => workload?,
            };
            match outcome(&workload, &self.node) {
                Some(arrived) => return Ok(arrived.map_or_else(Start::Failed, |()| Start::Done)),
                None if began.elapsed() > LIMIT => {
                    let limit = span(LIMIT.as_secs() * 1_000);
                    return Ok(Start::Failed(format!("it still starts after {limit}")));
                }
                None => tokio::time::sleep(POLL).await,
            }
        }
    }
}

#[derive(PartialEq, Eq)]
enum Start {
    Done,
    Deleted,
    Failed(String),
}

/// The services that run on the node and have data there.
fn running_with_data(workloads: &[Workload], node: &str) -> Vec<String> {
    let is_there = |i: &Instance| {
        i.state() == InstanceState::Running
            && i.newest_data.as_ref().is_some_and(|newest| newest.node == node)
    };
    let moves = |w: &&Workload| matches!(w.kind(), WorkloadKind::Singleton | WorkloadKind::Replicas);
    workloads
        .iter()
        .filter(moves)
        .filter(|w| w.instances.iter().any(is_there))
        .map(|w| w.name.clone())
        .collect()
}

/// The services whose clients are known to arrive at the node through a routed address.
fn routed_to(workloads: &[Workload], node: &str) -> Vec<String> {
    let leads_there = |address: &WorkloadAddress| {
        let is_verified = matches!(
            address.reach(),
            AddressReach::VerifiedByBalancer
                | AddressReach::VerifiedByProvider
                | AddressReach::VerifiedByHost
        );
        is_verified && address.nodes.iter().any(|owner| owner == node)
    };
    workloads
        .iter()
        .filter(|workload| workload.addresses.iter().any(leads_there) && has_routed_address(workload))
        .map(|workload| workload.name.clone())
        .collect()
}

/// Whether the instances that left `node` run elsewhere, or why not. `None` while one starts.
fn arrival(workload: &Workload, node: &str) -> Option<Result<(), String>> {
    let elsewhere = workload.instances.iter().filter(|i| i.state() != InstanceState::Running);
    for instance in elsewhere.filter(|_| !workload.stopped && !workload.deleted) {
        // It has run there, or has no node at all: the command has warned about that.
        let has_run = instance.newest_data.as_ref().is_some_and(|newest| newest.node != node);
        if has_run || workload.placement.iter().any(|unplaced| unplaced.index == instance.index) {
            continue;
        }
        let why = or_dash(instance.detail.as_deref().unwrap_or_default());
        return (instance.state() == InstanceState::Failed).then_some(Err(why));
    }
    let is_back =
        !workload.deleted && workload.instances.iter().any(|instance| instance.node.as_deref() == Some(node));
    Some(if is_back { Err("it didn't start there, and is back".to_owned()) } else { Ok(()) })
}

/// The same for an address, which needs only one healthy instance.
fn first_arrival(workload: &Workload, node: &str) -> Option<Result<(), String>> {
    if workload.healthy > 0 { Some(Ok(())) } else { arrival(workload, node) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_must_arrive() {
        let on = |node: &str, state: InstanceState| {
            let detail = Some("its restore failed".to_owned());
            let instance =
                Instance { node: Some(node.into()), state: state.into(), detail, ..Instance::default() };
            arrival(&Workload { instances: vec![instance], ..Workload::default() }, "n1")
        };
        assert_eq!(on("n2", InstanceState::Starting), None);
        assert_eq!(on("n2", InstanceState::Running), Some(Ok(())));
        assert_eq!(on("n2", InstanceState::Failed), Some(Err("its restore failed".to_owned())));
        assert!(on("n1", InstanceState::Running).is_some_and(|arrived| arrived.is_err()));
    }

    #[test]
    fn only_a_routed_address_that_has_worked_on_the_node_is_awaited() {
        let is_awaited = |keys: &str, owner: &str, reach: AddressReach| {
            let file =
                format!("[workload.web]\nexec.command = ['a']\naddress = {{ ip = '192.0.2.9'{keys} }}");
            let spec = holdfast_config::workload::parse("w.toml", &file).unwrap().pop();
            let address = WorkloadAddress {
                nodes: vec![owner.to_owned()],
                reach: reach.into(),
                ..WorkloadAddress::default()
            };
            !routed_to(&[Workload { spec, addresses: vec![address], ..Workload::default() }], "n1").is_empty()
        };
        let routed = ", command = ['b']";
        assert!(is_awaited(routed, "n1", AddressReach::VerifiedByHost));
        assert!(!is_awaited(routed, "n2", AddressReach::VerifiedByHost));
        assert!(!is_awaited(routed, "n1", AddressReach::Pending));
        assert!(!is_awaited("", "n1", AddressReach::VerifiedByHost));
    }
}
