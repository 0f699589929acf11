//! What the agent reads of a host's state.

use super::{
    Host, Key, Process, Rules, Wanted,
    instance::{Provenance, State},
};
use crate::{
    ids::{Generation, InstanceId},
    ledger::Kind,
    text::{Text, catalogue::status},
};
use std::collections::{BTreeMap, BTreeSet};

/// An instance that has a guard and a slot.
#[derive(Clone, Copy, Debug)]
pub struct Supervised<'h> {
    pub instance: InstanceId,
    pub key: &'h Key,
    pub wanted: Option<&'h Wanted>,
    /// Its output and its use of resources are observed.
    pub process: Option<Process>,
    /// It isn't being stopped, so its data is backed up, and its metrics are read.
    pub is_running: bool,
    pub is_checked: bool,
    pub is_in_maintenance: bool,
}

impl Host {
    pub fn supervised(&self) -> impl Iterator<Item = Supervised<'_>> {
        self.instances.iter().filter(|(_, instance)| instance.is_launched()).filter_map(|(id, instance)| {
            let key = instance.key.as_ref()?;
            let is_running = instance.running().is_some();
            Some(Supervised {
                instance: *id,
                key,
                wanted: self.wanted.get(key),
                process: instance.process(),
                is_running,
                is_checked: is_running && instance.paused_since().is_none() && !instance.health.is_unchecked,
                is_in_maintenance: self.slots[key].machine.is_in_maintenance(),
            })
        })
    }

    #[must_use]
    pub const fn rules(&self) -> Rules {
        self.rules
    }

    #[must_use]
    pub const fn wanted(&self) -> &BTreeMap<Key, Wanted> {
        &self.wanted
    }

    #[must_use]
    pub fn key_of(&self, id: InstanceId) -> Option<&Key> {
        self.instances.get(&id)?.key.as_ref()
    }

    #[must_use]
    pub fn wanted_of(&self, id: InstanceId) -> Option<&Wanted> {
        self.wanted.get(self.key_of(id)?)
    }

    /// `None` once the instance is being stopped.
    #[must_use]
    pub fn generation_of(&self, id: InstanceId) -> Option<Generation> {
        self.slots.get(self.key_of(id)?)?.machine.generation_of(id)
    }

    #[must_use]
    pub const fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Whether anything here needs the node's lease.
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        !self.slots.is_empty() || self.has_unidentified()
    }

    /// Whether an instance waits for its start or its stop, so that each tick counts.
    #[must_use]
    pub fn waits(&self) -> bool {
        self.slots.values().any(|slot| slot.machine.waits())
            || self.instances.values().any(|instance| !instance.is_launched() || instance.is_draining())
    }

    /// Whether all guards have exited.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.has_unidentified() && !self.slots.values().any(|slot| slot.machine.is_guarded())
    }

    /// The slots of services that have no instance that serves. About an instance that is being adopted, the ledger
    /// knows more than this host.
    #[must_use]
    pub fn not_serving(&self) -> BTreeSet<Key> {
        let serves = |key: &Key| {
            let live = self.slots.get(key).and_then(|slot| slot.machine.live_instance());
            live.map(|id| &self.instances[&id]).is_some_and(|one| one.serves() || one.is_being_adopted())
        };
        let down = self.wanted.iter().filter(|(key, wanted)| wanted.spec.is_service() && !serves(key));
        down.map(|(key, _)| key.clone()).collect()
    }

    /// The instances that were paused or killed when their lease expired, and don't run again yet: the workload's name, or
    /// `NAME/INDEX` if it has several.
    #[must_use]
    pub fn without_lease(&self) -> BTreeSet<String> {
        let named = |key: &Key| match self.wanted.get(key).map(|wanted| wanted.spec.kind) {
            None | Some(Kind::Replicas | Kind::Daemon) => format!("{}/{}", key.0, key.1),
            Some(Kind::Singleton | Kind::Once | Kind::Cron) => key.0.clone(),
        };
        let killed = self.slots.iter().filter(|(_, slot)| slot.has_lost_lease).map(|(key, _)| key);
        let paused = self.instances.values().filter(|instance| instance.paused_since().is_some());
        killed.chain(paused.filter_map(|instance| instance.key.as_ref())).map(named).collect()
    }

    /// Sentences for `status`.
    #[must_use]
    pub fn notes(&self) -> Vec<Text> {
        let mut notes = Vec::new();
        for (id, instance) in &self.instances {
            if let Provenance::Unreadable { note, .. } = &instance.origin {
                notes.push(note.clone());
            }
            if let State::Unproven { left } = instance.state() {
                let slot = instance.key.as_ref().map(|(name, index)| format!("{name}/{index}"));
                notes.push(
                    status::EXIT_UNPROVEN.with(&[&slot.unwrap_or_else(|| format!("instance {id}")), left]),
                );
            }
        }
        // Without a leader, the ledger still shows these instances as running.
        let isolated = Vec::from_iter(self.leaderless_since.iter().flat_map(|_| self.without_lease()));
        if !isolated.is_empty() {
            notes.push(status::INSTANCES_ISOLATED.with(&[&isolated.join(", ")]));
        }
        notes
    }
}
