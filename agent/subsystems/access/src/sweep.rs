//! Closes the connections whose certificates don't count any more.
//!
//! The gate refuses the requests of clients by itself, and ends their streams with the reason. For the streams between
//! agents, closing the connection is the only end. An agent that has a newer certificate connects again at once.

use crate::{
    gate::AccessGate,
    signer::are_nodes_renewing,
    validity::{self, Ended},
};
use cluster_core::{ledger::AccessRight, time::WallTime};
use holdfast_certificates::holder::Subject;
use holdfast_common::clock;
use holdfast_transport::{
    admission::{Certified, Connections},
    recheck::RECHECK_EVERY,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// A client's streams end with their reason between two sweeps.
const SWEEP_EVERY: Duration = RECHECK_EVERY.saturating_mul(2);

/// Never returns.
pub async fn run(gate: Arc<AccessGate>, connections: Arc<Connections>) {
    let mut found_before = BTreeSet::new();
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        let mut found = BTreeSet::new();
        for open in connections.certified().iter().filter(|open| has_ended(&gate, open, clock::wall())) {
            if open.by_peer || found_before.contains(&open.number) {
                connections.close(open.number);
            }
            found.insert(open.number);
        }
        found_before = found;
    }
}

pub(super) fn has_ended(gate: &AccessGate, open: &Certified, now: WallTime) -> bool {
    let certificate = &*open.certificate;
    let ended = gate.read(|ledger| validity::ended(certificate, ledger, now));
    match (certificate.holder.as_ref().map(|holder| &holder.subject), ended) {
        (_, Some(Ended::Revoked(_))) | (Some(Subject::Client(_)), Some(_)) => true,
        (Some(_), None) => false,
        (Some(Subject::Node(_)), Some(Ended::Expired(_))) => gate.read(|ledger| {
            // By both clocks, so that a jump of this host's clock doesn't cut it off.
            certificate.expires_at <= now.min(ledger.clock)
                || !are_nodes_renewing(&ledger.access, now)
                    && validity::has_lost_authority(certificate, ledger, now)
        }),
        // Holdfast can't renew certificates of another authority. Members stay connected when theirs expire, as the
        // cluster would stop otherwise.
        (None, ended) if !open.by_peer => ended.is_some() && !gate.names_member(&certificate.names),
        (None, _) => {
            let may_join = gate.read(|ledger| {
                let is_granted = |name| ledger.access.grants.get(name) == Some(&AccessRight::Join);
                !ledger.access.enforced || certificate.names.iter().any(is_granted)
            });
            !may_join && !gate.names_member(&certificate.names)
        }
    }
}
