//! The duty of a primary: lead the protocol, and provide the file system.

use super::{Action, Assignment, Mount, Platform, Start};
use crate::{
    database::{
        duty::{Duty, Lead},
        volume::orders::Task,
    },
    ids::Generation,
    ledger::{Leading, ServerState, Standby},
    volume::{Order, Status, WaitFor},
};
use core::time::Duration;

/// A stop or a switch doesn't wait longer for a write. A lost standby is replaced sooner.
const STOP_WAITS_FOR: Duration = Duration::from_secs(10);
/// A service that was killed can't exit while it waits for a write. It is released after this time.
const KILLED_WAITS_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tenure {
    Continues,
    Over,
}

#[derive(Debug)]
pub struct Primary {
    pub generation: Generation,
    /// `None` while an adoption has no image yet.
    start: Option<Start>,
    /// Offered to the ledger while it has none.
    secret: String,
}

impl Primary {
    pub fn new(generation: Generation, orders: &Assignment, secret: String) -> Self {
        let adopts = orders.volume.adopts && orders.volume.system.is_none();
        Self { generation, start: (!adopts).then_some(Start::Existing), secret }
    }

    pub fn step(&mut self, orders: &Assignment, is_to_stop: bool, host: &mut impl Platform) -> Tenure {
        match &orders.general.duty {
            Duty::Lead(lead) if lead.generation == self.generation => {
                // The ledger promotes such a copy only after an operator has accepted the loss.
                if lead.may_lack_commits && host.image().is_some_and(|image| image.undoes_to().is_some()) {
                    host.act(Action::Order(Order::RollBack), orders);
                    return if is_to_stop { Tenure::Over } else { Tenure::Continues };
                }
                if self.start.is_some() {
                    host.act(Action::Order(order_to_lead(lead, orders)), orders);
                }
                if is_to_stop { wind_down(orders, host) } else { self.provide(orders, host) }
            }
            Duty::StepDown { generation } if *generation == self.generation => wind_down(orders, host),
            _ => Tenure::Over,
        }
    }

    fn provide(&mut self, orders: &Assignment, host: &mut impl Platform) -> Tenure {
        let Some(start) = self.start else {
            self.start = host.create_for_adoption(orders).map(|system| Start::Adoption { system });
            return Tenure::Continues;
        };
        let Some(image) = host.image() else { return Tenure::Over };
        if !matches!(image.status, Status::Leading { .. }) {
            let is_refused = image.data().is_none() || image.header.oldest_accepted > self.generation;
            return if is_refused { Tenure::Over } else { Tenure::Continues };
        }
        host.act(Action::Verify, orders);
        match host.mount() {
            None => host.act(Action::Mount(start), orders),
            Some(mount) if mount.has_ended => return self.after_failure(mount, orders, host),
            Some(mount) if mount.was_mounted && !mount.has_users && image.waits_for >= KILLED_WAITS_FOR => {
                return Tenure::Over;
            }
            Some(_) => host.act(Action::TendMount, orders),
        }
        Tenure::Continues
    }

    /// A mount that fails keeps the role, so that the standbys catch up and one of them can take over.
    fn after_failure(&mut self, mount: Mount, orders: &Assignment, host: &mut impl Platform) -> Tenure {
        host.act(Action::NoteFailureOfMount, orders);
        if mount.was_mounted {
            return Tenure::Over;
        }
        host.act(Action::ForgetMount, orders);
        self.start = mount.is_filled.then_some(Start::Existing);
        Tenure::Continues
    }

    /// The first report of `Leads` makes the ledger record an adoption.
    pub fn state(&self, orders: &Assignment, host: &impl Platform) -> ServerState {
        let has_data =
            self.start == Some(Start::Existing) || host.mount().is_some_and(|mount| mount.is_filled);
        let status = host.image().filter(|_| has_data).map(|image| image.status);
        let Some(Status::Leading { proven_round, caught_up, .. }) = status else {
            return ServerState::Starting;
        };
        let leading = Leading {
            round: proven_round.unwrap_or(0),
            is_prepared: true,
            standbys: caught_up
                .iter()
                .map(|(node, pace)| (*node, Standby { streams: true, pace: *pace, ..Standby::default() }))
                .collect(),
            secret: if orders.general.secret.is_empty() { self.secret.clone() } else { String::new() },
            ..Leading::default()
        };
        ServerState::Leads { generation: self.generation, leading }
    }
}

/// Says which standby confirms.
fn order_to_lead(lead: &Lead, orders: &Assignment) -> Order {
    let is_strict = orders.spec.strict && orders.volume.system.is_some() && orders.volume.task == Task::Serve;
    let wait_for = match lead.confirmer {
        Some(node) => WaitFor::Standby(node),
        None if is_strict => WaitFor::FutureStandby,
        None => WaitFor::Nobody,
    };
    Order::Lead { generation: lead.generation, round: lead.round, wait_for }
}

/// Waits for the service to stop, and then unmounts.
fn wind_down(orders: &Assignment, host: &mut impl Platform) -> Tenure {
    host.act(Action::RefuseNewUsers, orders);
    let Some((mount, image)) = host.mount().zip(host.image()) else { return Tenure::Over };
    if !mount.has_users {
        host.act(Action::Unmount, orders);
    }
    if mount.has_ended || image.waits_for >= STOP_WAITS_FOR { Tenure::Over } else { Tenure::Continues }
}
