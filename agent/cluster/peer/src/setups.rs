//! A standby asks the host that runs a service how the service is set up there.
//!
//! A description has checksums of configuration files, from which a short password could be guessed. So only agents get
//! it, and it is neither in the ledger nor in the public API.

use crate::calls::{PeerError, client, timed, within};
use cluster_core::ids::{ClusterId, NodeId};
use holdfast_proto::internal::{GetSetupsRequest, ServiceSetup};
use std::{collections::BTreeMap, time::Duration};
use tokio::sync::watch;
use tonic::transport::Channel;

const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// An answer ends after the description that reaches this size. The next request gets the others.
const ANSWER_BYTES: usize = 1 << 20;

/// The encoded setup of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// Changes with the content. Never 0.
    pub revision: u64,
    pub content: Vec<u8>,
}

/// The descriptions of the services that run on this host. Clones share them.
#[derive(Clone, Default)]
pub struct Setups(watch::Sender<BTreeMap<String, Description>>);

impl Setups {
    pub fn publish(&self, workload: &str, description: Description) {
        self.0.send_modify(|all| drop(all.insert(workload.to_owned(), description)));
    }

    pub fn withdraw(&self, workload: &str) {
        self.0.send_modify(|all| drop(all.remove(workload)));
    }

    /// The descriptions of these workloads that the caller doesn't have yet.
    pub(crate) fn changed_since(&self, known: Vec<ServiceSetup>) -> Vec<ServiceSetup> {
        let all = self.0.borrow();
        let mut changed = Vec::new();
        let mut bytes = 0;
        for ServiceSetup { workload, revision, .. } in known {
            if let Some(own) =
                all.get(&workload).filter(|own| own.revision != revision && bytes < ANSWER_BYTES)
            {
                bytes += own.content.len();
                changed.push(ServiceSetup { workload, revision: own.revision, content: own.content.clone() });
            }
        }
        changed
    }
}

/// `known` has the caller's revision for each workload, or 0. Returns the descriptions that have another one.
pub async fn fetch(
    channel: Channel,
    cluster: ClusterId,
    from: NodeId,
    to: NodeId,
    known: BTreeMap<String, u64>,
) -> Result<BTreeMap<String, Description>, PeerError> {
    let known: Vec<ServiceSetup> = known
        .into_iter()
        .map(|(workload, revision)| ServiceSetup { workload, revision, content: Vec::new() })
        .collect();
    let request = GetSetupsRequest { cluster_id: cluster.0, from: from.0, to: to.0, known };
    let answer = within(ANSWERED_WITHIN, client(channel).get_setups(timed(request, ANSWERED_WITHIN))).await?;
    let convert =
        |ServiceSetup { workload, revision, content }| (workload, Description { revision, content });
    Ok(answer.changed.into_iter().map(convert).collect())
}
