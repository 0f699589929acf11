//! What people must know of a database, for `status` and for alerts.

use super::Database;
use crate::{
    ids::NodeId,
    ledger::{Confirming, DataMark, Lose, ServerState},
    text::{
        Text,
        catalogue::{alerts, databases},
    },
    time::WallTime,
};

/// A standby whose readers see older data is behind.
const BEHIND_MS: u64 = 30_000;
/// The primary keeps at least this much for a standby before that is reported.
const KEPT_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// No server accepts writes.
    Down,
    /// No standby has the newest commits.
    NoStandby,
    /// A standby doesn't follow, or only late.
    Behind,
    /// The primary's disk fills for a standby.
    LogKept,
    /// A server can't do a part of what it should.
    Fails,
    /// A copy of a volume is catching up.
    CatchesUp,
    /// A volume is nearly full.
    Filling,
    /// The continuous backup doesn't work, or has a gap.
    ArchiveFails,
    /// The newest backup couldn't be restored.
    TestFailed,
    /// Files are written, or read, beside a volume. The volume itself works.
    Beside,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub kind: Kind,
    /// The server that it is about.
    pub node: Option<NodeId>,
    pub text: Text,
}

impl Database<'_> {
    #[must_use]
    pub fn troubles(&self) -> Vec<Trouble> {
        if self.workload.desired() == 0 {
            return Vec::new();
        }
        if let Some(volume) = self.volume() {
            return volume.troubles();
        }
        let Some((primary, leading)) = self.leading() else {
            let down = Trouble { kind: Kind::Down, node: None, text: self.why_down() };
            let of_archive = self.archive_troubles().into_iter().filter(|_| self.looks_for_backups());
            return [down]
                .into_iter()
                .chain(of_archive)
                .chain(self.failing())
                .chain(self.outdated_copies())
                .collect();
        };
        let (name, on) = (self.name(), self.ledger.node_name(primary.node));
        let mut troubles: Vec<Trouble> = self.failing().chain(self.archive_troubles()).collect();
        if self.lacks_standby() {
            let waits = self.waits_for_standby();
            let text = if waits { &alerts::COMMITS_WAIT } else { &alerts::PRIMARY_ALONE }.with(&[&name, &on]);
            troubles.push(Trouble { kind: Kind::NoStandby, node: None, text });
        }
        for node in self.nodes().filter(|node| *node != primary.node) {
            let (standby, at) =
                (leading.standbys.get(&node).copied().unwrap_or_default(), self.ledger.node_name(node));
            let mut add = |kind, text| troubles.push(Trouble { kind, node: Some(node), text });
            if standby.kept_bytes >= KEPT_BYTES {
                add(
                    Kind::LogKept,
                    alerts::LOG_KEPT.with(&[&name, &on, &(standby.kept_bytes >> 30).to_string(), &at]),
                );
            }
            let Some(report) = self.server(node).and_then(|server| server.report()) else { continue };
            let of_primary = self.server(primary.node).and_then(|server| server.report()?.passwords);
            if report.passwords.zip(of_primary).is_some_and(|(own, of_primary)| own != of_primary)
                && report.trouble.is_empty()
            {
                add(Kind::Fails, alerts::PASSWORDS_DIFFER.with(&[&name, &at, &on]));
            }
            match report.state {
                _ if !report.trouble.is_empty() => {}
                ServerState::Copies { .. } | ServerState::Rewinds | ServerState::Starting => {}
                _ if standby.lag_ms >= BEHIND_MS && standby.receive_lag_ms == Some(0) => add(
                    Kind::Behind,
                    alerts::STANDBY_REPLAYS_LATE.with(&[&name, &at, &Text::duration(standby.lag_ms)]),
                ),
                _ if standby.lag_ms >= BEHIND_MS => add(
                    Kind::Behind,
                    alerts::STANDBY_BEHIND.with(&[&name, &at, &Text::duration(standby.lag_ms)]),
                ),
                _ if !self.streams(node) => add(Kind::Behind, alerts::STANDBY_SILENT.with(&[&name, &at])),
                _ => {}
            }
        }
        troubles
    }

    /// What has become of it, if it had its primary on this node when that was lost.
    #[must_use]
    pub fn after_loss_of(&self, node: NodeId, last_seen_at: WallTime) -> Option<Text> {
        let has_lost_it = self.postgresql().is_some()
            && self.workload.has_copy_on(node)
            && self.roles.outages.spans.iter().any(|(from, _)| *from == last_seen_at);
        has_lost_it.then(|| match self.leading() {
            Some((primary, _)) => {
                alerts::PRIMARY_MOVED.with(&[&self.name(), &self.ledger.node_name(primary.node)])
            }
            None => alerts::PRIMARY_LOST.with(&[&self.name()]),
        })
    }

    fn failing(&self) -> impl Iterator<Item = Trouble> {
        self.servers().filter_map(|server| {
            let why = &server.report().filter(|report| !report.trouble.is_empty())?.trouble;
            let text = alerts::SERVER_FAILS.with(&[&self.name(), &self.ledger.node_name(server.node), why]);
            Some(Trouble { kind: Kind::Fails, node: Some(server.node), text })
        })
    }

    /// The nodes of the last primary and of its confirming standby. Empty if the roles aren't known.
    #[must_use]
    pub fn nodes_with_every_commit(&self) -> Vec<NodeId> {
        if self.roles.is_in_doubt { Vec::new() } else { self.nodes_with_recorded_roles() }
    }

    /// The nodes of the recorded primary and confirming standby. After a recovery, that record may be outdated.
    fn nodes_with_recorded_roles(&self) -> Vec<NodeId> {
        let Some(old) = self.roles.primary.as_ref().filter(|_| self.roles.system.is_some()) else {
            return Vec::new();
        };
        match self.roles.confirming {
            Confirming::Standby(standby) => vec![old.node, standby],
            Confirming::Nobody | Confirming::Next(_) => vec![old.node],
        }
    }

    /// Whether confirmed writes would be lost with this node.
    #[must_use]
    pub fn has_every_commit_only_on(&self, node: NodeId) -> bool {
        let mut complete = self.nodes_with_recorded_roles();
        complete.retain(|other| self.ledger.nodes.contains_key(other));
        self.spec.lose == Lose::Nothing && complete == [node]
    }

    /// Whether the server on this node still starts or replays its WAL, without a problem.
    pub(super) fn is_getting_ready(&self, node: NodeId) -> bool {
        let Some(server) = self.server(node) else { return false };
        let has_problem = server.report().is_some_and(|report| !report.trouble.is_empty());
        self.ledger.is_back(node) && !has_problem && self.held().iter().all(|held| held.server.node != node)
    }

    /// The hosts that should have every commit, and have returned with other data.
    fn outdated_copies(&self) -> Vec<Trouble> {
        if self.primary().is_some()
            || self.roles.finishing_restore().is_some()
            || !self.successors().is_empty()
        {
            return Vec::new();
        }
        let complete = self.nodes_with_every_commit();
        let nodes =
            self.held().into_iter().map(|held| held.server.node).filter(|node| complete.contains(node));
        let trouble = |node| {
            let text =
                alerts::OUTDATED_COPY.with(&[&self.name(), &self.ledger.node_name(node), &self.spec.path]);
            Trouble { kind: Kind::Fails, node: Some(node), text }
        };
        nodes.map(trouble).collect()
    }

    fn why_down(&self) -> Text {
        let (name, held) = (self.name(), self.held());
        let named = |node: NodeId| self.ledger.node_name(node);
        if self.upgrade_forbids_promotion() {
            return databases::CHANGES_VERSION.with(&[&name]);
        }
        if self.is_down_for_maintenance() {
            return self.ledger.maintenance.describe_outage(name);
        }
        let is_empty = self.roles.system.is_none() && !self.may_have_earlier_data();
        let has_only_backups = is_empty && self.newest_base_backup().is_some();
        if has_only_backups && self.roles.ready_restore().is_none() {
            return databases::AWAITS_RESTORE.with(&[&name]);
        }
        let next = self.primary().map(|primary| primary.node);
        if let Some(next) = next.or_else(|| self.successors().first().map(|(held, _)| held.server.node)) {
            let why = if self.primary().is_some() || self.has_no_writer() {
                &alerts::PROMOTING
            } else {
                &alerts::AWAITS_OLD_PRIMARY
            };
            return why.with(&[&name, &named(next)]);
        }
        if let Some(restore) = self.roles.finishing_restore() {
            return alerts::PROMOTING.with(&[&name, &named(restore.node)]);
        }
        let has_copy = held.iter().any(|held| self.has_data(held));
        let complete = self.nodes_with_every_commit();
        if !complete.is_empty() {
            let waiting_helps = complete.iter().any(|node| self.is_getting_ready(*node));
            let text = if has_copy && !waiting_helps {
                &alerts::AWAITS_DATA_OR_CONSENT
            } else {
                &alerts::AWAITS_DATA
            };
            let names: Vec<String> = complete.into_iter().map(named).collect();
            return text.with(&[&name, &Text::names(&names)]);
        }
        let foreign = held.iter().find(|held| held.data.is_some_and(DataMark::is_foreign));
        let is_reported = !held.is_empty() && held.len() == self.servers().count();
        match (&self.spec.from, foreign) {
            _ if !is_reported => alerts::SERVERS_START.with(&[&name]),
            (Some(from), Some(given)) if has_copy && named(given.server.node) == *from => {
                alerts::TWO_DATABASES.with(&[&name, from, &self.spec.path])
            }
            _ if has_copy => alerts::NEWEST_UNKNOWN.with(&[&name]),
            _ if self.roles.system.is_some() => alerts::NO_COPY.with(&[&name, &self.spec.path]),
            (Some(from), _) => alerts::NOTHING_TO_TAKE_OVER.with(&[&name, from, &self.spec.path]),
            (None, Some(foreign)) => {
                alerts::FOREIGN_DATA.with(&[&name, &named(foreign.server.node), &self.spec.path])
            }
            (None, None) => alerts::SERVERS_START.with(&[&name]),
        }
    }
}
