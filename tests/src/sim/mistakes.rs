//! Mistakes in the ledger's rules that can be put back. Each changes the ledger after an entry, on all nodes alike.

use super::Break;
use cluster_core::{lease::LeaseKind, ledger::Ledger};

pub fn put_back(ledger: &mut Ledger, put_back: Break) {
    let Ledger { away, workloads, .. } = ledger;
    match put_back {
        Break::WrongLease => {
            away.retain(|name, _| workloads.get(name).is_none_or(|w| w.spec.lease() != LeaseKind::Short))
        }
        Break::ForgetsDeletedReplica => {
            away.retain(|name, _| workloads.get(name).is_some_and(|w| !w.deleted))
        }
        _ => {}
    }
}
