//! Passes what the ledger wants of this node to its slots: the instances that are placed here, and those that are away
//! here and run on.

use super::{
    Instances, Key, Wanted,
    addresses::{Reported, WantedAddress},
    files::{ReloadOrder, newest_secret},
    stored::StoredInstance,
};
use cluster_core::{
    ids::{Generation, LeaseEpoch, NodeId},
    instance::{Event, Placement, Policy, Slot},
    ledger::{self, Feature, InstanceState, Ledger, Workload, WorkloadSpec},
    recovery::relations::successors,
    time::Instant,
};
use holdfast_workload::{
    data::{self, Here},
    health_checks::Process,
    unsaved_data,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest time in which `apply_desired` looks only at what has changed.
const APPLY_ALL_EVERY: Duration = Duration::from_secs(1);

impl Instances {
    /// Applies the state that the ledger wants for this node. Cheap if no entry since the last call concerns it.
    pub fn apply_desired(&mut self, now: Instant, ledger: &Ledger) {
        let me = self.identity.node;
        let away = ledger.away_on(me).map(|(name, away)| (name.to_owned(), away.index));
        let standing = (
            ledger.nodes.get(&me).map(|node| node.epoch).unwrap_or_default(),
            away.collect::<BTreeSet<Key>>(),
        );
        if !self.is_concerned(now, ledger) && standing == self.standing && standing.1.is_empty() {
            return;
        }
        let has_returned = standing.0.is_short() && standing != self.standing;
        (self.standing, self.earlier, self.level) = (standing, None, ledger.level);
        self.lease_ms = ledger.cluster.as_ref().map_or(0, |c| c.settings.lease_ms);
        self.maintenance.clone_from(&ledger.maintenance);
        self.identify(now, ledger);
        self.held_ends.clear();
        self.update_stop_settings(ledger);
        let desired = self.read_desired(ledger);
        if !self.stopping {
            let stored = |(key, want): (&Key, &Option<Placement>)| {
                Some(StoredInstance {
                    index: key.1,
                    placement: (*want)?,
                    wanted: self.wanted.get(key)?.clone(),
                })
            };
            self.stored.set(
                self.boot,
                (self.lease_ms, self.level),
                desired.iter().filter_map(stored).collect(),
            );
        }
        for (key, want) in desired {
            if want.is_some() || self.slots.contains_key(&key) {
                self.step(now, key, Event::Desired(want));
            }
        }
        if has_returned {
            self.report_again(now);
        }
        self.preparations.update(ledger, Here::from(&self.identity), &self.abilities.borrow());
        if !self.stopping {
            self.unsaved.update(ledger, Here::from(&self.identity));
        }
        self.wake_waiting(now, ledger);
        self.slots.retain(|_, slot| !slot.is_done());
        let known: BTreeSet<Generation> =
            instances_here(ledger, me).map(|(_, _, placement)| placement.generation).collect();
        self.reported_ends.retain(|(_, _, generation)| known.contains(generation));
        let slots = &self.slots;
        self.restarts.retain(|key, _| slots.contains_key(key));
        self.cut_off.retain(|key| slots.contains_key(key));
        self.order_servers(now, ledger);
        self.update_care();
        self.follow_maintenance(now);
    }

    /// What each slot should run. Also sets `wanted`, and reports the ends that no slot will report.
    fn read_desired(&mut self, ledger: &Ledger) -> BTreeMap<Key, Option<Placement>> {
        let mut desired: BTreeMap<Key, Option<Placement>> =
            self.slots.keys().map(|key| (key.clone(), None)).collect();
        self.wanted.clear();
        self.reported_addresses.clear();
        let me = self.identity.node;
        let long_epoch = ledger.nodes.get(&me).map(|node| node.long_epoch);
        for (name, index, placement) in instances_here(ledger, me) {
            let (key, workload) = ((name.to_owned(), index), ledger.workloads.get(name));
            // A surplus replica makes way for a new placement in its slot.
            let is_replaced = self.wanted.contains_key(&key);
            let is_wanted = workload.is_some_and(|workload| workload.wants(index)) && !is_replaced;
            let is_job = workload.is_some_and(|workload| ledger.counts_attempts(workload));
            // Each attempt of a job has a placement of its own, so this one must not begin again.
            let is_over = is_job
                && placement.state != InstanceState::Pending
                && self.unidentified.is_empty()
                && !self.slots.get(&key).is_some_and(Slot::holds_instance);
            let ends = self.stopping || placement.evicted.is_some() || !is_wanted || is_over;
            if let Some(workload) = workload.filter(|_| !is_replaced) {
                self.note_serving(workload, index);
                if !workload.spec.addresses.is_empty() || !placement.addresses.is_empty() {
                    let reported =
                        Reported { generation: placement.generation, statuses: placement.addresses.clone() };
                    self.reported_addresses.insert(key.clone(), reported);
                }
                let wanted = self.wanted_of(ledger, workload, (index, placement), ends);
                let want = (!ends).then(|| Placement {
                    generation: placement.generation,
                    epoch: placement.epoch,
                    version: placement.version,
                    restart: policy(&wanted.spec, is_job),
                    completes: wanted.spec.completes(),
                });
                desired.insert(key.clone(), want);
                self.wanted.insert(key.clone(), wanted);
            }
            // An earlier agent recorded this end, and may have been killed before it reported it.
            let known_ended = self.ended.of(name, index) >= placement.generation;
            let live = self.slots.get(&key).map(|slot| slot.live_placement().map(|live| live.generation));
            let is_held = live.is_some_and(|live| !is_replaced || live == Some(placement.generation));
            // The long lease of another boot may be that of a clone of this host.
            let is_own = !placement.epoch.is_long()
                || long_epoch.is_none_or(|own| own == placement.epoch || own == LeaseEpoch::NONE);
            let unknown = ends && !is_held && is_own && !self.starts_after_boot(&key);
            if known_ended || (unknown && self.unidentified.is_empty()) {
                self.report_never_ran(name, index, placement.generation);
            } else if unknown {
                self.held_ends.insert((name.to_owned(), index, placement.generation));
            }
        }
        desired
    }

    fn wanted_of(
        &self,
        ledger: &Ledger,
        workload: &Workload,
        (index, placement): (u32, &ledger::Placement),
        ends: bool,
    ) -> Wanted {
        let spec = workload.spec_of(placement).clone();
        let ports = workload.ports_of(placement).clone();
        let variables = ports.iter().map(|(name, port)| (port_variable(name), port.to_string()));
        let env = spec.exec.env.clone().into_iter().chain(variables).collect();
        let backup = workload.slots.get(&index).and_then(|slot| slot.backup.as_ref());
        let serves = |(other, slot): (&u32, &ledger::Slot)| {
            let placed = slot.placement.as_ref().filter(|_| *other != index && workload.wants(*other));
            placed.is_some_and(|placed| placed.serves_since(workload.spec_of(placed)).is_some())
        };
        Wanted {
            created_at: workload.created_at,
            tried: workload.tried_checks(placement),
            process: Process { env, user: spec.exec.user.clone() },
            ports,
            restore: placement.restore.clone(),
            data: data::settings(
                ledger,
                workload,
                &spec,
                index,
                placement.generation,
                Here::from(&self.identity),
            ),
            stays: !self.stopping && (placement.stays || !ends),
            order: backup.and_then(|backup| backup.ordered_at),
            addresses: WantedAddress::all(ledger, workload, self.identity.node),
            others_serve: workload.slots.iter().any(serves),
            // The leader repeats jobs, and the service needs the servers of its volume.
            maintenance_until: ledger
                .maintenance
                .until(&spec.name)
                .filter(|_| spec.is_service() && !spec.is_volume()),
            is_halted: placement.halted_version == Some(placement.version),
            examined_through: if ledger.has(Feature::HostExaminations) { workload.version } else { 0 },
            secrets_through: newest_secret(ledger, &spec),
            reload: ReloadOrder::of(ledger, workload, placement).filter(|_| !ends),
            awaits_successors: workload.desired() == 0
                && successors(ledger, &spec.name)
                    .any(|other| other.desired() == 0 && other.placed().next().is_some()),
            spec,
        }
    }

    /// Whether a workload has changed since the last call that has, had or prepares an instance here. Always true once
    /// `APPLY_ALL_EVERY` has passed, for what no entry shows.
    fn is_concerned(&mut self, now: Instant, ledger: &Ledger) -> bool {
        let seen = self.seen.replace(ledger.applied.index);
        // What another workload does may be what an instance here waits for.
        // The owner of an address also changes with the nodes.
        let waits =
            !self.unidentified.is_empty() || !self.awaited.is_empty() || !self.reported_addresses.is_empty();
        // So does the role of a database's server.
        let waits = waits
            || (seen != self.seen && self.wanted.values().any(|wanted| wanted.spec.storage.has_servers()));
        let waits = waits || self.serving.is_draining() || self.maintenance != ledger.maintenance;
        let changed = seen.filter(|_| now < self.apply_all_at && !waits);
        if let Some(mut changed) = changed.and_then(|seen| ledger.workloads.changed_since(seen)) {
            let me = self.identity.node;
            let is_here = |slot: &ledger::Slot| {
                slot.placement.as_ref().is_some_and(|placement| placement.node == me)
                    || slot.preparation.as_ref().is_some_and(|order| order.node == me)
                    || unsaved_data::is_here(slot, Here::from(&self.identity))
            };
            let concerns = |name: &str| {
                let workload = ledger.workloads.get(name);
                workload.is_some_and(|workload| workload.slots.values().any(is_here))
                    || self.slots.keys().chain(self.wanted.keys()).any(|(known, _)| known == name)
            };
            if !changed.any(concerns) {
                return false;
            }
        }
        self.apply_all_at = now + APPLY_ALL_EVERY;
        true
    }
}

/// The instances on the node: first those that are placed, then those that are away.
pub(super) fn instances_here(
    ledger: &Ledger,
    node: NodeId,
) -> impl Iterator<Item = (&str, u32, &ledger::Placement)> {
    ledger
        .placements_on(node)
        .chain(ledger.away_on(node).map(|(name, away)| (name, away.index, &away.placement)))
}

/// The variable that tells an instance its port with this name.
fn port_variable(name: &str) -> String {
    format!("HOLDFAST_PORT_{}", name.to_ascii_uppercase().replace('-', "_"))
}

/// `is_job`: the leader repeats it, and this node doesn't.
fn policy(spec: &WorkloadSpec, is_job: bool) -> Policy {
    let r = &spec.recovery;
    Policy {
        attempts: if is_job { 0 } else { r.restart_attempts },
        window: Duration::from_millis(spec.restart_window_ms()),
        backoff_min: Duration::from_millis(r.backoff_min_ms),
        backoff_max: Duration::from_millis(r.backoff_max_ms),
    }
}
