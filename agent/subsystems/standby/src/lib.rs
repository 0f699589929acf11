//! Standbys check whether they could start a service, and compare themselves with the host that runs it.
//!
//! In each round, a host finds out what each service consists of (`service`), and describes how that is set up here
//! (`setup`). The running host publishes its description. A standby fetches it, and reports start problems (`problems`,
//! `containers`) and differences as observations. `cluster_core::recovery::reservations` draws the conclusions.
//!
//! `survey` uses the same means to examine services that have no workload yet.

mod access;
mod containers;
mod duties;
mod files;
mod mentions;
mod moving;
mod packages;
mod ports;
mod problems;
mod record;
mod service;
mod setup;
pub mod survey;
mod versions;

pub use packages::missing_packages;

use cluster_core::ids::NodeId;
use containers::Engine;
use duties::{Duties, Role};
use holdfast_node::LocalNode;
use holdfast_peer::setups::{self, Description, Setups};
use holdfast_secrets::Values;
use packages::Packages;
use ports::Listeners;
use record::Record;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

/// A change on the running host takes one round there, and one on the standby.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// The same while a start problem is new. It has to be confirmed, or a person may be fixing it.
const RECHECK_EVERY: Duration = Duration::from_secs(2);

pub struct Checker {
    local: LocalNode,
    setups: Setups,
    secrets: watch::Receiver<Arc<Values>>,
    packages: Packages,
    engine: Engine,
    records: BTreeMap<String, Record>,
    /// Where the next round continues in the list of workloads.
    position: usize,
}

impl Checker {
    #[must_use]
    pub fn new(local: LocalNode, setups: Setups, secrets: watch::Receiver<Arc<Values>>) -> Self {
        Self {
            local,
            setups,
            secrets,
            packages: Packages::default(),
            engine: Engine::default(),
            records: BTreeMap::new(),
            position: 0,
        }
    }

    /// Runs until the agent exits. A file system that hangs delays only these checks.
    pub async fn run(mut self) {
        loop {
            let has_new_problem = self.records.values().any(Record::has_new_problem);
            sleep(if has_new_problem { RECHECK_EVERY } else { CHECK_EVERY }).await;
            let local = self.local.clone();
            let duties = local.read(|ledger| {
                self.forget(|name| !ledger.workloads.contains_key(name));
                Duties::next(ledger, &local.identity, &mut self.position)
            });
            if let Some(duties) = duties {
                self.round(duties).await;
            }
        }
    }

    fn forget(&mut self, is_gone: impl Fn(&str) -> bool) {
        self.records.keys().filter(|name| is_gone(name)).for_each(|name| self.setups.withdraw(name));
        self.records.retain(|name, _| !is_gone(name));
    }

    async fn round(&mut self, Duties { checks, unconcerned, managed }: Duties) {
        self.forget(|name| unconcerned.contains(name));
        unconcerned.iter().for_each(|name| record::clear(&self.local.observations, name));
        if checks.is_empty() {
            return;
        }
        let mut records = Vec::new();
        for duty in checks {
            let earlier = self.records.remove(&duty.spec.name);
            records.push(Record::continuing(earlier, duty));
        }
        self.fetch_references(&mut records).await;
        self.packages.forget_if_changed();
        let secrets = self.secrets.borrow().clone();
        self.engine.begin_round();
        for record in &mut records {
            record.ask_managers(&secrets, &mut self.packages, &mut self.engine).await;
        }
        let guards = self.local.identity.data_dir.join("guards");
        let examined = holdfast_probes::thread::run(move || {
            let listeners = Listeners::default();
            records.iter_mut().for_each(|record| record.examine_host(&managed, &listeners, &guards));
            records
        });
        match examined.await {
            Ok(records) => {
                for mut record in records {
                    record.report(&self.local.observations, &self.setups);
                    self.records.insert(record.duty.spec.name.clone(), record);
                }
            }
            Err(error) => tracing::debug!(%error, "can't check which services this host could take over"),
        }
    }

    /// Sends one request to each running host. Without an answer, the last description stays valid.
    async fn fetch_references(&self, records: &mut [Record]) {
        let mut by_host: BTreeMap<NodeId, BTreeMap<String, u64>> = BTreeMap::new();
        for record in records.iter() {
            if let Role::Standby { of: Some(host) } = record.duty.role {
                by_host.entry(host).or_default().insert(record.duty.spec.name.clone(), record.revision());
            }
        }
        let requests: Vec<_> = by_host.into_iter().map(|(host, known)| self.fetch(host, known)).collect();
        let answers = futures::future::join_all(requests).await;
        let changed: BTreeMap<String, Description> = answers.into_iter().flatten().flatten().collect();
        for record in records {
            if let Some(description) = changed.get(&record.duty.spec.name) {
                record.receive(description);
            }
        }
    }

    async fn fetch(
        &self,
        host: NodeId,
        known: BTreeMap<String, u64>,
    ) -> Option<BTreeMap<String, Description>> {
        let local = &self.local;
        let live = local.live.borrow().clone();
        let channel = local.client_peers.channel(&live.address_of(host, &local.ledger)?).ok()?;
        let answer = setups::fetch(channel, live.cluster?, local.identity.node, host, known).await;
        answer.inspect_err(|error| tracing::debug!(%error, %host, "can't fetch the setups of services")).ok()
    }
}
