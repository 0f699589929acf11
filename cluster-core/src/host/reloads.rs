//! Carries out the reloads that the ledger orders, and reports their results.

use super::{Effect, Host, Key, Reloaded, Turn, Wanted, slots::SlotRecord, wanted::newest_secret};
use crate::{
    ids::InstanceId,
    ledger::{self, Ledger, Report, Workload, WorkloadSpec},
    text::{Text, catalogue::files},
    time::Instant,
};
use core::time::Duration;

/// A result that the ledger doesn't show by then is reported again.
const REPORT_AGAIN: Duration = Duration::from_secs(2);

/// `ledger::Reload::Ordered`, with what the host needs for it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ReloadOrder {
    id: u64,
    spec: WorkloadSpec,
    secrets_through: u64,
    started_with: u64,
}

impl ReloadOrder {
    pub fn of(ledger: &Ledger, workload: &Workload, placement: &ledger::Placement) -> Option<Box<Self>> {
        let Some(ledger::Reload::Ordered { order, version }) = placement.reload else { return None };
        let spec = workload.spec_at(version).clone();
        let started_with = placement.secrets.in_variables;
        Some(Box::new(Self { id: order, started_with, secrets_through: newest_secret(ledger, &spec), spec }))
    }
}

/// From its beginning until the ledger has its result.
#[derive(Debug)]
pub(super) struct Reload {
    order: u64,
    result: Option<Result<Reloaded, Text>>,
    reported_at: Option<Instant>,
}

impl SlotRecord {
    pub fn is_reloading(&self) -> bool {
        self.reload.as_ref().is_some_and(|reload| reload.result.is_none())
    }

    /// The ledger is about to record a reload that has succeeded, so the earlier files must not come back.
    pub fn spec_of_files<'w>(&self, wanted: &'w Wanted) -> &'w WorkloadSpec {
        match (&self.reload, &wanted.current.reload) {
            (Some(Reload { order, result: Some(Ok(Reloaded::Done { .. })), .. }), Some(ordered))
                if *order == ordered.id =>
            {
                &ordered.spec
            }
            _ => &wanted.spec,
        }
    }
}

impl Host {
    pub(super) fn advance_reloads(&mut self, turn: &mut Turn<'_>) {
        let mut ordered = Vec::new();
        for (key, slot) in &mut self.slots {
            let order =
                self.wanted.get(key).and_then(|wanted| wanted.current.reload.as_ref()).map(|order| order.id);
            slot.reload.take_if(|reload| Some(reload.order) != order);
            ordered.extend(order.map(|_| key.clone()));
        }
        for key in ordered {
            if self.slots[&key].reload.is_none() {
                self.slot_mut(&key).reload = self.begin_reload(turn, &key);
            }
            if self.leaderless_since.is_none() {
                self.report_reload(turn, &key);
            }
        }
    }

    /// `None` while the instance can't be reloaded yet, or the host lacks a new value.
    fn begin_reload(&self, turn: &mut Turn<'_>, key: &Key) -> Option<Reload> {
        let order = self.wanted[key].current.reload.as_ref()?;
        let reload = Reload { order: order.id, result: None, reported_at: None };
        let Some(instance) = self.slots[key].machine.live_instance() else {
            return Some(Reload { result: Some(Err(files::EXITED.text())), ..reload });
        };
        let has_secrets = self.around.newest_secret(order.spec.secret_names()) >= order.secrets_through;
        let target = &self.instances[&instance];
        // A Compose project may need the new files to get ready.
        let recreates_containers = order.spec.driver.capabilities().updates_in_place
            && target.running().is_some()
            && target.paused_since().is_none();
        let can_reload = target.serves() || recreates_containers;
        if !can_reload || !has_secrets {
            return None;
        }
        turn.emit(Effect::Reload {
            instance,
            order: order.id,
            spec: Box::new(order.spec.clone()),
            started_with: order.started_with,
        });
        Some(reload)
    }

    fn report_reload(&mut self, turn: &mut Turn<'_>, key: &Key) {
        if let Some(Reload { order, result: Some(result), reported_at }) = &mut self.slot_mut(key).reload
            && reported_at.is_none_or(|at| turn.now.raw.since(at) >= REPORT_AGAIN)
        {
            *reported_at = Some(turn.now.raw);
            let order = *order;
            let report = match result.clone() {
                Ok(Reloaded::Done { secrets_through }) => {
                    Report::Reloaded { order, result: Ok(secrets_through) }
                }
                Ok(Reloaded::NeedsRestart { path }) => Report::ReloadNeedsRestart { order, path },
                Err(why) => Report::Reloaded { order, result: Err(why) },
            };
            self.report(turn, key, self.wanted[key].generation, InstanceId(0), report);
        }
    }

    pub(super) fn reloaded(&mut self, turn: &mut Turn<'_>, order: u64, result: &Result<Reloaded, Text>) {
        let reloads = self.slots.values_mut().filter_map(|slot| slot.reload.as_mut());
        reloads
            .filter(|reload| reload.order == order)
            .for_each(|reload| reload.result = Some(result.clone()));
        self.advance_reloads(turn);
    }
}
