//! Sends this agent's findings to the voters: one task and one slot for each voter. In the slot, a newer report
//! replaces an older one that still waits. Reports are numbered, so that a voter can ignore those that arrive twice or
//! late.
//!
//! `cluster_core::membership` makes the findings.

use super::gossip::Gossip;
use crate::context::LoopContext;
use cluster_core::{
    ids::{NodeId, SessionId},
    lease::Account,
    membership::{DialOutcome, Report, Trouble},
    time::Instant,
};
use holdfast_peer::{calls, findings::SentReport};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

#[derive(Clone, Debug, Default)]
struct Pending {
    sent: Option<SentReport>,
    account: Option<Account>,
}

struct Voter {
    address: String,
    slot: watch::Sender<Pending>,
    _task: AbortOnDropHandle<()>,
}

pub struct Reporter {
    context: Arc<LoopContext>,
    sequence: u64,
    /// The other voters.
    voters: BTreeMap<NodeId, Voter>,
    /// The findings reported last, so that only changes are logged.
    found: Vec<(NodeId, Trouble, Option<DialOutcome>)>,
}

impl Reporter {
    pub const fn new(context: Arc<LoopContext>) -> Self {
        Self { context, sequence: 0, voters: BTreeMap::new(), found: Vec::new() }
    }

    /// Sets the voters and their addresses. Drops the unsent report for a voter that is removed.
    pub fn set_voters(&mut self, voters: &BTreeMap<NodeId, String>) {
        self.voters.retain(|node, voter| voters.get(node) == Some(&voter.address));
        for (node, address) in voters.iter().filter(|(node, _)| **node != self.context.me()) {
            if !self.voters.contains_key(node) {
                let voter = self.voter(*node, address.clone());
                self.voters.insert(*node, voter);
            }
        }
    }

    fn voter(&self, node: NodeId, address: String) -> Voter {
        let (slot, mut updates) = watch::channel(Pending::default());
        let context = self.context.clone();
        let to = address.clone();
        let task = tokio::spawn(async move {
            while updates.changed().await.is_ok() {
                let pending = updates.borrow_and_update().clone();
                let (Some(cluster), Ok(channel)) = (context.membership.cluster(), context.peers.channel(&to))
                else {
                    continue;
                };
                let sent = pending.sent.as_ref();
                let account = pending.account.as_ref();
                // A report that isn't delivered in time is dropped, since a newer one follows.
                let (me, within) = (context.me(), context.timing.answer_within);
                if let Err(error) = calls::report(channel, cluster, me, node, sent, account, within).await {
                    // A finding that still holds is sent again with the next heartbeat.
                    tracing::debug!(%error, address = to, "can't send a report to a voter");
                }
            }
        });
        Voter { address, slot, _task: AbortOnDropHandle::new(task) }
    }

    /// Sends this agent's findings to the other voters.
    ///
    /// They go over the stream with each voter that this agent hears. A stuck stream would deliver old findings later
    /// as if they were new, so other voters get them by a call, which has a deadline. Findings, and their
    /// withdrawal, go both ways, since either may stall for seconds under packet loss.
    pub fn send_findings(&mut self, now: Instant, report: Report, gossip: &Gossip) {
        let found: Vec<_> = report.findings.iter().map(|f| (f.node, f.trouble, f.dial)).collect();
        let both_ways = !found.is_empty() || !self.found.is_empty();
        if self.found != found {
            tracing::info!(?found, "findings changed");
            self.found = found;
        }
        let stuck_after = self.context.timing.suspect_ceiling * 2;
        let delivers =
            |voter: &NodeId| gossip.members().silence(now, *voter).is_some_and(|s| s < stuck_after);
        let sent = self.send(report, |voter| both_ways || !delivers(voter));
        for voter in self.voters.keys().filter(|voter| delivers(voter)) {
            gossip.send_report(*voter, sent.clone());
        }
    }

    /// Sends a report by a call to the voters that `to` selects. Returns it with its number.
    fn send(&mut self, report: Report, to: impl Fn(&NodeId) -> bool) -> SentReport {
        self.sequence += 1;
        let sent = SentReport { session: self.context.identity.session, sequence: self.sequence, report };
        for (_, voter) in self.voters.iter().filter(|(node, _)| to(node)) {
            voter.slot.send_replace(Pending { sent: Some(sent.clone()), account: None });
        }
        sent
    }

    /// Sends this voter's lease acknowledgements to the leader, if there is no stream with it. They don't replace a
    /// report that waits.
    pub fn account(&self, leader: NodeId, account: Account) {
        if let Some(voter) = self.voters.get(&leader) {
            voter.slot.send_modify(|pending| pending.account = Some(account));
        }
    }
}

/// Recognises reports that arrive twice or late, by the number of the newest report of each observer's session.
#[derive(Debug, Default)]
pub struct NewestReports(BTreeMap<NodeId, (SessionId, u64)>);

impl NewestReports {
    pub fn is_newer(&mut self, sent: &SentReport) -> bool {
        let known = self.0.get(&sent.report.observer);
        if known.is_some_and(|(session, number)| *session == sent.session && *number >= sent.sequence) {
            return false;
        }
        self.0.insert(sent.report.observer, (sent.session, sent.sequence));
        true
    }

    /// Forgets the observers that aren't members any more.
    pub fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| is_member(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::ViewEpoch;

    fn sent(session: u64, sequence: u64) -> SentReport {
        let (findings, asking) = (Vec::new(), Vec::new());
        let report = Report { observer: NodeId(1), view: ViewEpoch(1), health: 0, findings, asking };
        SentReport { session: SessionId(session), sequence, report }
    }

    #[test]
    fn repeated_and_late_reports_are_ignored_and_a_new_session_starts_again() {
        let mut newest = NewestReports::default();
        assert!(newest.is_newer(&sent(1, 1)));
        assert!(!newest.is_newer(&sent(1, 1)), "it arrived twice");
        assert!(newest.is_newer(&sent(1, 3)));
        assert!(!newest.is_newer(&sent(1, 2)), "it was overtaken");
        assert!(newest.is_newer(&sent(2, 1)));
        newest.keep(|_| false);
        assert!(newest.is_newer(&sent(2, 1)));
    }
}
