//! Passes the orders of the ledger to the servers of databases and volumes on this host, and their reports to the ledger.

use super::{Effect, Host, Turn};
use crate::{
    database::{
        Database,
        duty::{Duty, Orders, STAYS_DOWN},
    },
    ids::{InstanceId, LeaseEpoch},
    ledger::{Ledger, Report, ServerReport, ServerState},
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// A report that the ledger doesn't show by then is sent again.
const REPORT_AGAIN: Duration = Duration::from_secs(1);
const REVIEW_EVERY: Duration = Duration::from_millis(250);
/// The longest time for which a primary that has stepped down keeps its addresses. The margin lets the address holder
/// remove them before the server starts as a standby.
const KEEPS_ADDRESSES: Duration = STAYS_DOWN.saturating_sub(Duration::from_millis(500));

/// What is known of an instance as a server.
#[derive(Debug, Default)]
pub(super) struct Server {
    /// The newest one, and when it was last sent.
    report: Option<(Box<ServerReport>, Instant)>,
    /// Set if it has stepped down, and hasn't been the primary since.
    former_primary: Option<FormerPrimary>,
    /// The lease of a database's primary belongs to its role, not to its instance.
    lease: Option<(LeaseEpoch, Lease)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FormerPrimary {
    /// It may still have its addresses. The server is stopped, so connections to them are refused.
    KeepsAddresses { since: Instant },
    /// It must not have them, as clients would reach a standby.
    GaveUpAddresses,
}

#[derive(Clone, Copy, Debug)]
enum Lease {
    Awaited,
    Held,
    Expired { at: Instant },
}

impl Server {
    fn state(&self) -> Option<&ServerState> {
        self.report.as_ref().map(|(report, _)| &report.state)
    }

    /// Whether the server has said that it isn't the primary. The ledger learns that later.
    pub fn has_stepped_down(&self) -> bool {
        self.state().is_some_and(|state| !matches!(state, ServerState::Leads { .. }))
    }

    pub fn gave_up_addresses(&self) -> bool {
        self.former_primary == Some(FormerPrimary::GaveUpAddresses)
    }

    pub fn epoch(&self) -> Option<LeaseEpoch> {
        self.lease.map(|(epoch, _)| epoch)
    }

    fn set_epoch(&mut self, epoch: Option<LeaseEpoch>) {
        if epoch != self.epoch() {
            self.lease = epoch.map(|epoch| (epoch, Lease::Awaited));
        }
    }

    /// Returns the beginning of a pause that has just ended.
    pub fn update_pause(&mut self, now: Instant, held: &BTreeSet<LeaseEpoch>) -> Option<Instant> {
        let (epoch, lease) = self.lease.as_mut()?;
        match (held.contains(epoch), *lease) {
            (true, Lease::Expired { at }) => {
                *lease = Lease::Held;
                return Some(at);
            }
            (true, _) => *lease = Lease::Held,
            (false, Lease::Held) => *lease = Lease::Expired { at: now },
            (false, _) => {}
        }
        None
    }
}

impl Host {
    /// Whether `Event::ServersDue` is needed although the ledger hasn't changed: a report may be lost, or a server new.
    #[must_use]
    pub fn servers_are_due(&self, now: Instant) -> bool {
        self.review.servers_ordered_at.is_none_or(|at| now.since(at) >= REVIEW_EVERY)
            && self.wanted.values().any(|wanted| wanted.spec.storage.has_servers())
    }

    pub(super) fn order_servers(&mut self, turn: &mut Turn<'_>, ledger: &Ledger) {
        self.review.servers_ordered_at = Some(turn.now.raw);
        let with_process = self.instances.iter().filter(|(_, instance)| instance.process().is_some());
        let servers: Vec<(InstanceId, Database<'_>)> = with_process
            .filter_map(|(id, instance)| Some((*id, Database::named(ledger, &instance.key.as_ref()?.0)?)))
            .collect();
        let mut orders = BTreeMap::new();
        for (id, database) in servers {
            let role = database
                .leading()
                .filter(|(primary, _)| primary.instance == id && database.postgresql().is_some());
            self.instance_mut(id).server.set_epoch(role.map(|(primary, _)| primary.epoch));
            orders.insert(id, self.orders_for(id, &database));
            self.repeat_report(turn, id, &database);
        }
        turn.emit(Effect::Servers(orders));
    }

    fn orders_for(&self, id: InstanceId, database: &Database<'_>) -> Orders {
        let mut orders = database.orders(self.node, id);
        // Clients that come to an address on this host must not find a standby there.
        let is_down = matches!(self.instances[&id].server.state(), Some(ServerState::SteppedDown { .. }));
        let has_address = self.around.addresses_of(database.name()).iter().any(|status| status.is_held);
        if matches!(orders.duty, Duty::Follow(_)) && is_down && has_address {
            orders.duty = Duty::Wait;
        }
        orders
    }

    fn repeat_report(&mut self, turn: &mut Turn<'_>, id: InstanceId, database: &Database<'_>) {
        let known = database.server(self.node).and_then(|server| server.placement.server.as_deref());
        let has_leader = self.leaderless_since.is_none();
        let Some((report, sent_at)) = &mut self.instance_mut(id).server.report else { return };
        if has_leader
            && turn.now.raw.since(*sent_at) >= REPORT_AGAIN
            && known != Some(&report.as_stored_in(database.ledger))
        {
            *sent_at = turn.now.raw;
            let report = Report::Server(report.clone());
            self.report_of(turn, id, report);
        }
    }

    /// Takes the addresses from former primaries whose successors are late. It needs neither a ledger nor a leader.
    pub(super) fn expire_addresses_of_former_primaries(&mut self, turn: &mut Turn<'_>) {
        for instance in self.instances.values_mut() {
            if let Some(FormerPrimary::KeepsAddresses { since }) = instance.server.former_primary
                && turn.now.raw.since(since) >= KEEPS_ADDRESSES
            {
                instance.server.former_primary = Some(FormerPrimary::GaveUpAddresses);
                turn.has_changes = true;
            }
        }
    }

    pub(super) fn server_news(&mut self, turn: &mut Turn<'_>, id: InstanceId, mut report: ServerReport) {
        // The checksum would help to guess a secret from a saved ledger, and all hosts have the same secrets anyway.
        report
            .passwords
            .take_if(|_| self.wanted_of(id).is_none_or(|wanted| wanted.spec.secret_names().next().is_some()));
        let Some(server) = self.instances.get_mut(&id).map(|instance| &mut instance.server) else { return };
        match report.state {
            ServerState::SteppedDown { .. } => {
                server.former_primary.get_or_insert(FormerPrimary::KeepsAddresses { since: turn.now.raw });
            }
            ServerState::Leads { .. } => server.former_primary = None,
            _ => {}
        }
        let report = Box::new(report);
        server.report = Some((report.clone(), turn.now.raw));
        // The ledger learns only later that the address is to leave this host.
        self.order_addresses(turn);
        // Reports that waited for a leader would be out of date when they arrive.
        if self.leaderless_since.is_none() {
            self.report_of(turn, id, Report::Server(report));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_the_first_lease_is_no_pause() {
        let mut server = Server::default();
        server.set_epoch(Some(LeaseEpoch(1)));
        let leases = [(0, false), (1, true), (2, false), (9, false), (32, true), (33, true)];
        let ended = leases.map(|(ms, is_held)| {
            server.update_pause(
                Instant::from_millis(ms),
                &is_held.then_some(LeaseEpoch(1)).into_iter().collect(),
            )
        });
        assert_eq!(ended, [None, None, None, None, Some(Instant::from_millis(2)), None]);
    }
}
