//! The part of the status that is about voters: whether the cluster would keep its leader after the loss of a host.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    ids::NodeId,
    ledger::{Node, NodeState, Scheduling},
    text::catalogue::{general, status},
    voters::{self, REDUNDANT_VOTERS},
};
use holdfast_proto::v1;
use std::collections::BTreeSet;

impl ApiView<'_> {
    /// Reports voters that are down while there is a leader. The leader gives their votes to other nodes, if there are
    /// any.
    pub(super) fn check_voters(&self, verdict: &mut Verdict) {
        let (online, all) = (self.voters_online(), self.live.voters.len());
        if self.live.leader.is_none() {
            return;
        }
        if online.len() >= all {
            return self.check_voter_count(verdict);
        }
        // A voter has no name if it was lost while the cluster was founded, or if its node was removed.
        let named = |id: NodeId| self.ledger.nodes.contains_key(&id) || self.live.members.contains_key(&id);
        let missing = || self.live.voters.iter().filter(|(id, _)| !online.contains(id));
        let known: Vec<String> =
            missing().filter(|(id, _)| named(**id)).map(|(id, _)| self.name(*id)).collect();
        let unknown: Vec<String> =
            missing().filter(|(id, _)| !named(**id)).map(|(_, address)| address.clone()).collect();
        let could_vote = |(id, node): (&NodeId, &Node)| {
            node.scheduling == Scheduling::Eligible
                && !self.live.voters.contains_key(id)
                && self.is_online(*id)
        };
        let mut advice = Vec::new();
        if !known.is_empty() {
            let start = if known.len() == 1 { status::START_AGENT } else { status::START_AGENTS };
            advice.push(start.with(&[&listed(&known)]));
        }
        if self.ledger.nodes.iter().any(could_vote) {
            advice.push(status::VOTER_SOON_REPLACED.text());
        } else if unknown.is_empty() {
            advice.push(status::ADD_VOTER.text());
        } else {
            advice.push(status::REPLACE_VOTER.with(&[&listed(&unknown)]));
        }
        let needed = all / 2 + 1;
        let loss = match online.len().saturating_sub(needed) {
            0 => status::NO_SPARE_VOTER.text(),
            spare => status::SPARE_VOTERS.with(&[&(spare + 1)]),
        };
        let text =
            status::VOTERS_OFFLINE.with(&[&online.len(), &all, &loss, &general::STATEMENTS.join(&advice)]);
        verdict.add(v1::Health::Degraded, text);
    }

    /// Reports voters that are too few to survive a loss. That is only a note if the operator has chosen it.
    fn check_voter_count(&self, verdict: &mut Verdict) {
        // During a change, the old and the new voters each need a majority.
        let voting =
            self.live.voter_groups.iter().map(BTreeSet::len).fold(self.live.voters.len(), usize::min);
        let alive = self.ledger.nodes.iter().filter(|(_, node)| node.state == NodeState::Alive);
        let hosts = alive.clone().count();
        if hosts == 2 {
            let text = match self.live.voters.keys().next() {
                Some(only) if self.live.voters.len() == 1 => status::SINGLE_VOTER.with(&[&self.name(*only)]),
                _ => status::VOTING_PAIR.text(),
            };
            verdict.reasons.push(status::TWO_HOSTS.with(&[&text]));
        }
        // The leader gives a reason of its own once the votes are overdue.
        let is_overdue = self.live.unreached.iter().any(|found| found.why.has(status::TOO_FEW_VOTERS));
        if hosts < REDUNDANT_VOTERS || voting >= REDUNDANT_VOTERS || is_overdue {
            return;
        }
        let eligible = alive.filter(|(_, node)| node.scheduling == Scheduling::Eligible).count();
        if voters::settings(self.ledger).count == 1 {
            verdict.reasons.push(status::VOTERS_LIMITED.text());
        } else if eligible >= REDUNDANT_VOTERS {
            verdict.add(v1::Health::Degraded, status::VOTES_PENDING.with(&[&voting]));
        } else {
            verdict.reasons.push(status::VOTERS_UNAVAILABLE.with(&[&voting]));
        }
    }
}
