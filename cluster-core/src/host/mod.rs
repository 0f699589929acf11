//! What a host decides about the instances that are placed on it: when they start and stop, which of them serve, which
//! addresses they have, and what the ledger is told.
//!
//! Each slot has a `crate::instance::Slot`, which allows one instance at a time. Each instance has one [`Instance`], from
//! the decision to start it until its processes are proven gone. `conditions` lists what a start waits for.
//!
//! No instance is stopped because of a ledger that may be old: [`Event::Ledger`] comes only once the ledger shows this
//! session of the agent.

mod addresses;
mod adoption;
mod conditions;
mod desired;
mod effect;
mod ends;
mod event;
mod exits;
mod health;
mod instance;
mod isolation;
mod leases;
mod maintenance;
mod memory_kills;
mod provision;
mod reloads;
mod reports;
mod servers;
mod slots;
mod starts;
mod status;
mod stops;
#[cfg(test)]
mod tests;
mod wanted;

pub use addresses::{AddressOrder, WantedAddress};
pub use effect::{Effect, LastSnapshot, Launch, Notice};
pub use ends::RecordedEnd;
pub use event::{
    CheckResult, ClientNews, Event, Exited, Findings, Found, Installed, Observed, Reloaded, StartFacts,
};
pub use instance::Process;
pub use isolation::Stored;
pub use provision::{LastGood, OtherNetworks, Provision, VolumeFiles};
pub use status::Supervised;
pub use wanted::{Current, Wanted};

use crate::{
    ids::{InstanceId, LeaseEpoch, NodeId},
    ledger::AddressStatus,
    membership::rng::Rng,
    time::{Instant, WallTime},
};
use instance::Instance;
use slots::SlotRecord;
use std::collections::{BTreeMap, BTreeSet};

/// A slot: the name of a workload, and an index.
pub type Key = (String, u32);

#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub raw: Instant,
    pub wall: WallTime,
}

#[derive(Debug)]
pub struct Setup {
    pub node: NodeId,
    /// For the ids of new instances.
    pub seed: u64,
    /// What earlier agents have recorded on this host's disk.
    pub ends: BTreeMap<Key, RecordedEnd>,
    pub stored: Stored,
}

/// The settings of the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    /// The feature level in force. It is stored for an agent of 0.4, to which the host may go back.
    pub level: u16,
    /// The length of the short lease.
    pub lease_ms: u64,
}

/// The newest of each kind of [`Observed`], and of [`Event::Leases`].
#[derive(Debug, Default)]
struct Surroundings {
    leases: BTreeSet<LeaseEpoch>,
    findings: Findings,
    secrets: BTreeMap<String, u64>,
    /// `None` until the address holder has answered.
    addresses: Option<BTreeMap<String, Vec<AddressStatus>>>,
}

impl Surroundings {
    /// The highest version of these secrets that this host has decrypted.
    fn newest_secret<'n>(&self, names: impl Iterator<Item = &'n str>) -> u64 {
        names.filter_map(|name| self.secrets.get(name)).copied().max().unwrap_or_default()
    }

    fn addresses_of(&self, workload: &str) -> &[AddressStatus] {
        self.addresses.as_ref().and_then(|all| all.get(workload)).map_or(&[], Vec::as_slice)
    }
}

#[derive(Debug)]
pub struct Host {
    node: NodeId,
    rng: Rng,
    rules: Rules,
    around: Surroundings,
    wanted: BTreeMap<Key, Wanted>,
    slots: BTreeMap<Key, SlotRecord>,
    instances: BTreeMap<InstanceId, Instance>,
    ends: ends::Ends,
    review: desired::Review,
    /// What an earlier agent has stored, until it is used or the ledger is known.
    earlier: Option<Stored>,
    /// The slots whose stored placements start after a boot, also without a leader.
    resumed_after_boot: BTreeSet<Key>,
    leaderless_since: Option<Instant>,
    catch_up: Option<isolation::CatchUp>,
    /// No instance starts any more, and all are being stopped.
    is_stopping: bool,
    address_reports: addresses::SentReports,
}

/// One step.
struct Turn<'e> {
    now: Now,
    effects: &'e mut Vec<Effect>,
    /// What is supervised, or who has an address, may have changed.
    has_changes: bool,
}

impl Turn<'_> {
    fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    fn note(&mut self, key: Option<&Key>, instance: InstanceId, notice: Notice) {
        self.emit(Effect::Notice { key: key.cloned(), instance, notice });
    }
}

impl Host {
    #[must_use]
    pub fn new(Setup { node, seed, ends, stored }: Setup) -> Self {
        Self {
            node,
            rng: Rng::new(seed),
            rules: Rules::default(),
            around: Surroundings::default(),
            wanted: BTreeMap::new(),
            slots: BTreeMap::new(),
            instances: BTreeMap::new(),
            ends: ends::Ends::new(ends),
            review: desired::Review::default(),
            resumed_after_boot: isolation::resumed_after_boot(&stored.wanted),
            earlier: Some(stored),
            leaderless_since: None,
            catch_up: None,
            is_stopping: false,
            address_reports: addresses::SentReports::new(),
        }
    }

    /// The only entry point. The effects are to be carried out in their order, before the next step.
    pub fn step(&mut self, now: Now, event: Event<'_>, effects: &mut Vec<Effect>) {
        let turn = &mut Turn { now, effects, has_changes: false };
        match event {
            Event::Found(instance, found) => self.adopt(turn, instance, found),
            Event::Ledger(ledger) => self.apply_ledger(turn, ledger),
            Event::ServersDue(ledger) => self.order_servers(turn, ledger),
            Event::Leases(held) => self.set_leases(turn, held),
            Event::Leaderless(is_leaderless) => self.set_leaderless(turn, is_leaderless),
            Event::Observed(Observed::Findings(findings)) => self.around.findings = findings,
            Event::Observed(Observed::Secrets(versions)) => self.around.secrets = versions,
            Event::Observed(Observed::Addresses(statuses)) => self.around.addresses = Some(statuses),
            Event::Examined(instance, facts) => self.examined(turn, instance, &facts),
            Event::Installed(instance, result) => self.installed(turn, instance, result),
            Event::LaunchFailed(instance, reason) => self.fail_start(turn, instance, reason),
            Event::Started(instance, process) => self.started(turn, instance, process),
            Event::Exited(instance, exited) => self.exited(turn, instance, *exited),
            Event::Checked(instance, result) => self.checked(turn, instance, result),
            Event::Client(instance, news) => self.client_news(turn, instance, news),
            Event::Server(instance, report) => self.server_news(turn, instance, *report),
            Event::MemoryKills(instance, total) => self.note_memory_kills(turn, instance, total),
            Event::Reloaded { order, result } => self.reloaded(turn, order, &result),
            Event::News(instance, report) => self.report_of(turn, instance, report),
            Event::NothingToSave(instance) => self.report_no_data(turn, instance),
            Event::StopAll => self.stop_all(turn),
            Event::Removed => {
                self.resumed_after_boot.clear();
                self.stop_all(turn);
            }
            Event::Tick => self.tick(turn),
        }
        if turn.has_changes {
            self.update_health();
            turn.emit(Effect::Supervise);
            self.order_addresses(turn);
            self.assert_invariants();
        }
    }

    fn tick(&mut self, turn: &mut Turn<'_>) {
        self.advance_reloads(turn);
        self.follow_maintenance(turn);
        self.examine_waiting_starts(turn);
        self.stop_drained(turn);
        self.expire_addresses_of_former_primaries(turn);
        self.report_addresses(turn);
        self.report_memory_kills(turn);
        self.wake_slots(turn);
    }

    /// Slots and records agree on which instances exist, so no slot has two.
    fn assert_invariants(&self) {
        for (id, instance) in &self.instances {
            let Some(key) = &instance.key else { continue };
            let of_slot = self.slots.get(key).and_then(|slot| slot.machine.live_instance());
            assert_eq!(of_slot, Some(*id), "an instance holds its slot until it is forgotten");
        }
        for id in self.slots.values().filter_map(|slot| slot.machine.live_instance()) {
            assert!(self.instances.contains_key(&id), "the instance of each slot has a record");
        }
    }
}
