//! Waits until the addresses of a workload lead to their owners.

use super::wait::POLL;
use crate::{
    client::{CliClient, ClientError},
    error::{CliError, Reason},
    text::or_dash,
};
use cluster_core::ledger::AddressSpec;
use holdfast_config::workload::message;
use holdfast_proto::v1::{AddressReach, Workload, WorkloadAddress};
use std::time::{Duration, Instant};

/// A host takes an address within a second, and reports another device after two.
const HELD_WITHIN: Duration = Duration::from_secs(8);
/// The tests of an announced address have a result by then.
const TESTED_WITHIN: Duration = Duration::from_secs(15);
/// A longer wait is mentioned.
const SILENT_FOR: Duration = Duration::from_secs(3);

/// Returns why the workload's addresses don't work, if they don't in time.
pub async fn wait(client: &CliClient, name: &str) -> Result<Option<String>, ClientError> {
    Ok(follow(client, name).await?.err())
}

/// The same after a move. Returns the workload as clients reach it: an instance moves on if the calls for its address fail.
pub async fn require(client: &CliClient, name: &str) -> Result<Workload, CliError> {
    follow(client, name).await?.map_err(|why| CliError::Failed(Reason::NotHealthy, why))
}

/// An address at which clients can't be expected yet.
#[derive(Debug)]
struct Awaited {
    limit: Duration,
    error: String,
}

async fn follow(client: &CliClient, name: &str) -> Result<Result<Workload, String>, ClientError> {
    let (began, mut is_mentioned, mut latest) = (Instant::now(), false, None);
    loop {
        let workload = client.follow_workload(name).await?;
        latest = next_awaited(&workload, latest);
        let Some(Awaited { limit, error }) = &latest else {
            workload.addresses.iter().filter_map(note).for_each(|note| eprintln!("{note}"));
            return Ok(Ok(workload));
        };
        if began.elapsed() > *limit {
            return Ok(Err(error.clone()));
        }
        if began.elapsed() > SILENT_FOR && !std::mem::replace(&mut is_mentioned, true) {
            eprintln!("waiting until clients reach {} at its address", or_dash(name));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// If the calls for an address fail, its instance moves to another host. What was awaited `before` stays so meanwhile.
fn next_awaited(workload: &Workload, before: Option<Awaited>) -> Option<Awaited> {
    let lacks_owner =
        workload.healthy == 0 || workload.addresses.iter().any(|address| address.nodes.is_empty());
    if before.is_some() && lacks_owner && !workload.stopped && !workload.deleted {
        return before;
    }
    let all = workload.addresses.iter().filter_map(|address| awaited(workload, address));
    all.min_by_key(|awaited| awaited.limit)
}

fn awaited(workload: &Workload, address: &WorkloadAddress) -> Option<Awaited> {
    let (name, ip) = (or_dash(&workload.name), or_dash(&address.ip));
    let (limit, sentence) = match address.reach() {
        _ if address.nodes.is_empty() && workload.healthy == 0 => return None,
        _ if address.nodes.is_empty() => {
            (HELD_WITHIN, format!("{name} runs, but no host has its address {ip}."))
        }
        AddressReach::Testing | AddressReach::Pending if !workload.stopped => (
            TESTED_WITHIN + longest_move(workload),
            format!("{name} runs, but its address {ip} doesn't lead to it."),
        ),
        _ => return None,
    };
    let sentences: Vec<String> = [sentence].into_iter().chain(note(address)).collect();
    Some(Awaited { limit, error: sentences.join(" ") })
}

fn routed_addresses(workload: &Workload) -> impl Iterator<Item = AddressSpec> {
    let spec = workload.spec.as_ref().and_then(|spec| message::from_wire(spec).ok());
    spec.into_iter().flat_map(|spec| spec.addresses).filter(AddressSpec::is_routed)
}

pub fn has_routed_address(workload: &Workload) -> bool {
    routed_addresses(workload).next().is_some()
}

fn longest_move(workload: &Workload) -> Duration {
    let limits = routed_addresses(workload).map(|address| address.moves_within_ms());
    Duration::from_millis(limits.max().unwrap_or_default())
}

fn note(address: &WorkloadAddress) -> Option<String> {
    let unverified = (address.reach() == AddressReach::Unverified).then(|| {
        format!(
            "The address {} is unverified: no other host has reached it. Try it from a client.",
            address.ip
        )
    });
    address.problems.first().or(unverified.as_ref()).map(|text| or_dash(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_address_is_awaited_for_its_timeout_and_an_unverified_one_is_not() {
        let file = "[workload.web]\nexec.command = ['a']\naddress = { ip = '192.0.2.9', command = ['b'], timeout = '5m' }";
        let spec = holdfast_config::workload::parse("w.toml", file).unwrap().pop();
        let workload = Workload { spec, healthy: 1, ..Workload::default() };
        let limit = |nodes: &[String], reach: AddressReach| {
            let address =
                WorkloadAddress { nodes: nodes.to_vec(), reach: reach.into(), ..WorkloadAddress::default() };
            awaited(&workload, &address).map(|awaited| awaited.limit.as_secs())
        };
        let held = ["n1".to_owned()];
        assert_eq!(limit(&[], AddressReach::Unspecified), Some(8));
        assert_eq!(limit(&held, AddressReach::Pending), Some(315));
        for reach in [AddressReach::Unspecified, AddressReach::Unverified, AddressReach::VerifiedByHost] {
            assert_eq!(limit(&held, reach), None);
        }
    }

    #[test]
    fn a_pending_address_stays_awaited_while_its_instance_moves_on() {
        let with = |healthy, nodes: &[&str], reach: AddressReach| {
            let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
            let address = WorkloadAddress { nodes, reach: reach.into(), ..WorkloadAddress::default() };
            Workload { healthy, addresses: vec![address], ..Workload::default() }
        };
        let pending = || next_awaited(&with(1, &["n2"], AddressReach::Pending), None);
        let moving = with(0, &[], AddressReach::Unspecified);
        assert!(next_awaited(&moving, None).is_none());
        assert!(next_awaited(&moving, pending()).is_some());
        assert!(next_awaited(&Workload { stopped: true, ..moving }, pending()).is_none());
        assert!(next_awaited(&with(1, &["n1"], AddressReach::VerifiedByHost), pending()).is_none());
    }
}
