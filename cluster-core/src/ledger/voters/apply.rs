//! Entries about the voters. Consensus has the list of voters. The ledger has the settings, and the events by which an
//! operator can see what changed and why.

use crate::{
    ids::NodeId,
    ledger::{
        EventType, Ledger, RejectionReason, Reply, VoterSettings,
        apply::{Entry, Outcome, reject},
    },
    time::span,
};

/// A shorter time would move votes at every restart of a host or of an agent.
const TIMEOUT_MIN_MS: u64 = 10_000;
const TIMEOUT_MAX_MS: u64 = 7 * 24 * 3_600_000;

impl Ledger {
    pub(in crate::ledger) fn voters_set(&mut self, entry: &Entry<'_>, voters: VoterSettings) -> Outcome {
        let VoterSettings { count, timeout_ms } = voters;
        if count % 2 == 0 || count > 7 {
            return Err(reject(
                RejectionReason::InvalidVoters,
                format!("{count} voters can't be: 1, 3, 5 or 7"),
            ));
        }
        if !(TIMEOUT_MIN_MS..=TIMEOUT_MAX_MS).contains(&timeout_ms) {
            let (min, max) = (span(TIMEOUT_MIN_MS), span(TIMEOUT_MAX_MS));
            let message =
                format!("a dead voter can't keep its vote for {}: {min} to {max}", span(timeout_ms));
            return Err(reject(RejectionReason::InvalidVoters, message));
        }
        let Some(cluster) = &mut self.cluster else {
            return Err(reject(RejectionReason::NotFounded, "the cluster isn't founded yet".to_owned()));
        };
        cluster.voters = Some(voters);
        let name = cluster.name.clone();
        let summary = format!(
            "the cluster shall have up to {count} voters; a dead one is replaced after {}",
            span(timeout_ms)
        );
        self.operator_event(entry, &name, summary);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn voters_changed(
        &mut self,
        entry: &Entry<'_>,
        joined: &[NodeId],
        left: &[NodeId],
        reason: &str,
    ) -> Outcome {
        let names =
            |nodes: &[NodeId]| nodes.iter().map(|node| self.node_name(*node)).collect::<Vec<_>>().join(", ");
        let (joined, left) = (names(joined), names(left));
        let change = match (joined.is_empty(), left.is_empty()) {
            (false, false) => format!("{joined} joined the voters instead of {left}"),
            (false, true) => format!("{joined} joined the voters"),
            (true, _) => format!("{left} left the voters"),
        };
        let subject = if joined.is_empty() { left.clone() } else { joined.clone() };
        let fields = [("joined", joined), ("left", left)];
        self.event(entry, EventType::VotersChanged, &subject, format!("{change}: {reason}"), &fields);
        Ok(Reply::Done)
    }
}
