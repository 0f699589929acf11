//! Entries about the voters. Consensus has the list of voters. The ledger has the settings, and the events by which an
//! operator can see what changed and why.

use crate::{
    ids::NodeId,
    ledger::{
        EventType, Feature, Ledger, NodeState, RejectionReason, Reply, VoterSettings,
        apply::{Entry, Outcome, reject},
    },
    text::{
        Text,
        catalogue::{events, rejections},
    },
    voters::{self, REDUNDANT_VOTERS},
};

/// A shorter time would move votes at every restart of a host or of an agent.
const TIMEOUT_MIN_MS: u64 = 10_000;
const TIMEOUT_MAX_MS: u64 = 7 * 24 * 3_600_000;

impl Ledger {
    /// Keeps `expects_failover` up to date after each entry.
    pub(in crate::ledger) fn note_expected_failover(&mut self) {
        let has_enough_hosts = || {
            self.nodes
                .values()
                .filter(|node| node.state != NodeState::Left)
                .nth(REDUNDANT_VOTERS - 1)
                .is_some()
        };
        self.expects_failover = self.has(Feature::SafeDefaults)
            && voters::settings(self).count > 1
            && (self.expects_failover || has_enough_hosts());
    }

    pub(in crate::ledger) fn voters_set(&mut self, entry: &Entry<'_>, voters: VoterSettings) -> Outcome {
        let VoterSettings { count, timeout_ms } = voters;
        if count % 2 == 0 || count > 7 {
            return Err(reject(RejectionReason::InvalidVoters, rejections::VOTER_COUNT.with(&[&count])));
        }
        if !(TIMEOUT_MIN_MS..=TIMEOUT_MAX_MS).contains(&timeout_ms) {
            let (min, max) = (Text::duration(TIMEOUT_MIN_MS), Text::duration(TIMEOUT_MAX_MS));
            let message = rejections::VOTER_TIMEOUT_RANGE.with(&[&Text::duration(timeout_ms), &min, &max]);
            return Err(reject(RejectionReason::InvalidVoters, message));
        }
        let Some(cluster) = &mut self.cluster else {
            return Err(reject(RejectionReason::NotFounded, rejections::NOT_FOUNDED.text()));
        };
        cluster.voters = Some(voters);
        let name = cluster.name.clone();
        let summary = events::VOTERS_SET.with(&[&count, &Text::duration(timeout_ms)]);
        self.operator_event(entry, &name, summary);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn voters_changed(
        &mut self,
        entry: &Entry<'_>,
        joined: &[NodeId],
        left: &[NodeId],
        reason: &Text,
    ) -> Outcome {
        let names = |nodes: &[NodeId]| {
            Text::names(&nodes.iter().map(|node| self.node_name(*node)).collect::<Vec<_>>())
        };
        let (joined, left) = (names(joined), names(left));
        let summary = match (joined.is_empty(), left.is_empty()) {
            (false, false) => events::VOTERS_REPLACED.with(&[&joined, &left, reason]),
            (false, true) => events::VOTERS_JOINED.with(&[&joined, reason]),
            (true, _) => events::VOTERS_LEFT.with(&[&left, reason]),
        };
        let subject = if joined.is_empty() { left.clone() } else { joined.clone() };
        let fields = [("joined", joined.into()), ("left", left.into())];
        self.event(entry, EventType::VotersChanged, &subject, summary, &fields);
        Ok(Reply::Done)
    }
}
