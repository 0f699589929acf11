//! The real ledger in the model. Many states have the same ledger, so each one is stored once, and each entry is applied
//! to it once.

use super::{
    Scenario,
    entry::{Entry, commit},
    shared::{Shared, fingerprint},
};
use crate::{
    database::{self, NAME},
    sim::genesis,
};
use cluster_core::{
    database::{Database, duty::Duty},
    ids::{InstanceId, LeaseEpoch, NodeId},
    ledger::{Body, Ledger, RoleChange},
    recovery::{Heard, LiveView},
};
use core::cell::RefCell;
use std::collections::{BTreeMap, HashMap};

/// A ledger, with what follows from it.
pub struct KnownLedger {
    ledger: Ledger,
    /// What the leader may propose.
    pub changes: Vec<Shared<RoleChange>>,
    /// The nodes with a revoked lease that may still be valid.
    pub expiring: Vec<NodeId>,
    duties: RefCell<BTreeMap<InstanceId, Shared<Duty>>>,
}

impl KnownLedger {
    fn new(ledger: Ledger) -> Self {
        let alive = ledger.nodes.keys().filter(|node| ledger.is_back(**node));
        let live =
            LiveView { heard: alive.map(|node| (*node, Heard::Alive)).collect(), ..LiveView::default() };
        let steps = database_in(&ledger).steps(&live);
        let changes = steps.into_iter().map(|step| Shared::new(step.change)).collect();
        Self { expiring: expiring(&ledger), ledger, changes, duties: RefCell::default() }
    }

    pub fn database(&self) -> Database<'_> {
        database_in(&self.ledger)
    }

    pub fn duty(&self, node: NodeId, instance: InstanceId) -> Shared<Duty> {
        let compute = || {
            let mut duty = self.database().duty(node, instance);
            if let Duty::Lead(lead) = &mut duty {
                lead.epoch = LeaseEpoch::NONE;
            }
            Shared::new(duty)
        };
        self.duties.borrow_mut().entry(instance).or_insert_with(compute).clone()
    }
}

#[derive(Default)]
pub struct Ledgers {
    known: RefCell<HashMap<u64, Shared<KnownLedger>>>,
    results: RefCell<HashMap<(u64, Entry), Shared<KnownLedger>>>,
}

impl Ledgers {
    /// The ledger in which the database was just applied.
    pub fn first(&self, scenario: Scenario) -> Shared<KnownLedger> {
        let mut ledger = Ledger::default();
        commit(&mut ledger, genesis::founded(3));
        for node in 1..=scenario.servers {
            commit(&mut ledger, genesis::node_up(NodeId(node.into())));
        }
        let specs = vec![database::workload(scenario.servers, scenario.strict)];
        commit(&mut ledger, Body::WorkloadsApplied { specs, if_version: None });
        self.intern(ledger)
    }

    pub fn apply(&self, before: &Shared<KnownLedger>, entry: &Entry) -> Shared<KnownLedger> {
        let compute = || {
            let mut ledger = before.ledger.clone();
            entry.apply_to(&mut ledger);
            self.intern(ledger)
        };
        self.results.borrow_mut().entry((before.fingerprint, entry.clone())).or_insert_with(compute).clone()
    }

    fn intern(&self, mut ledger: Ledger) -> Shared<KnownLedger> {
        ledger.events.clear();
        let fingerprint = fingerprint_of_roles(&ledger);
        let new = || Shared::with_fingerprint(KnownLedger::new(ledger), fingerprint);
        self.known.borrow_mut().entry(fingerprint).or_insert_with(new).clone()
    }
}

/// Covers what decisions about roles depend on. The numbers of epochs and the history of outages are left out.
fn fingerprint_of_roles(ledger: &Ledger) -> u64 {
    let database = database_in(ledger);
    let mut roles = database.roles.clone();
    roles.outages = Default::default();
    if let Some(primary) = &mut roles.primary {
        primary.epoch = LeaseEpoch::NONE;
    }
    let away = ledger.all_away().map(|(_, away)| &away.placement);
    let placements = database.servers().map(|server| server.placement).chain(away);
    let servers: Vec<_> = placements
        .map(|placement| (placement.instance, placement.generation, placement.state, &placement.server))
        .collect();
    let alive: Vec<bool> = ledger.nodes.keys().map(|node| ledger.is_back(*node)).collect();
    let leases = (database.primary().is_some(), database.has_no_writer(), expiring(ledger));
    fingerprint(&(roles, servers, alive, leases, ledger.generation))
}

fn expiring(ledger: &Ledger) -> Vec<NodeId> {
    let open = ledger.revocations.values().filter(|revocation| revocation.safe_at.is_none());
    open.map(|revocation| revocation.node).collect()
}

fn database_in(ledger: &Ledger) -> Database<'_> {
    Database::named(ledger, NAME).expect("the database is never deleted")
}
