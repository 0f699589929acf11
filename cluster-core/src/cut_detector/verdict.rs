//! The death of one node as the leader proposes it, with evidence in sentences for people.

use super::{reports::Reports, roster::Roster, suspicion::Suspicion, vote_count::VoteCount};
use crate::{
    ids::{Incarnation, NodeId},
    membership::{AgentState, DialOutcome, Finding},
    text::{Text, catalogue::evidence},
    time::Instant,
    timing::Timing,
};
use core::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeathVerdict {
    pub node: NodeId,
    /// As it is in the view.
    pub incarnation: Incarnation,
    /// How long ago any of the observers last had a sign of it.
    pub last_seen: Duration,
    /// How long ago the first of them suspected it; never longer than `last_seen`.
    pub suspected: Duration,
    /// The observers that report it. Never empty.
    pub observers: Vec<NodeId>,
    /// Sentences for people.
    pub evidence: Vec<Text>,
}

/// What a verdict and its evidence are made from, as it is at that moment.
pub(super) struct EvidenceSource<'a> {
    pub at: Instant,
    pub roster: &'a Roster,
    pub reports: &'a Reports,
    pub timing: &'a Timing,
}

impl EvidenceSource<'_> {
    /// Its host is gone, with everything on it.
    pub fn host_gone(&self, node: NodeId, vote_count: &VoteCount, suspicion: &Suspicion) -> DeathVerdict {
        let (last_seen, suspected) = self.times(node, &vote_count.accusers);
        let mut evidence = vec![self.accusation(node, vote_count, last_seen)];
        evidence.extend(self.helpers(node, vote_count));
        evidence.extend(self.stream_end(node, &vote_count.accusers));
        if vote_count.is_reached() {
            let names = self.roster.names(&vote_count.host_lives);
            evidence.push(evidence::PACKETS_LOST.with(&[&names]));
        }
        if !vote_count.implied.is_empty() {
            let names = self.roster.names(&vote_count.implied);
            evidence.push(evidence::OBSERVERS_GONE.with(&[&names]));
        }
        evidence.extend(suspicion.poll.as_ref().and_then(|poll| {
            let hears = poll.answers.values().filter(|hears| **hears).count();
            let (asked, deaf) = (poll.asked.len(), poll.answers.len() - hears);
            (asked > 0).then(|| evidence::OBSERVERS_ASKED.with(&[&asked, &hears, &deaf]))
        }));
        self.verdict(node, last_seen, suspected, vote_count.accusers.clone(), evidence)
    }

    /// Its host is alive, but its agent has been down for longer than `agent_timeout`.
    pub fn agent_gone(
        &self,
        node: NodeId,
        vote_count: &VoteCount,
        state: AgentState,
        silence: Duration,
        limit: Duration,
    ) -> DeathVerdict {
        let observers = agent_observers(vote_count);
        let (last_seen, suspected) = self.times(node, &observers);
        let last_seen = last_seen.max(silence);
        let evidence = vec![
            self.agent_trouble(node, vote_count, state, last_seen),
            evidence::AGENT_TIMEOUT.with(&[&limit]),
        ];
        self.verdict(node, last_seen, suspected, observers, evidence)
    }

    /// Evidence such as "n1 n2 n3: its host answers, but its agent's process is gone; last heard 12.00 s ago".
    pub fn agent_trouble(
        &self,
        node: NodeId,
        vote_count: &VoteCount,
        state: AgentState,
        last_seen: Duration,
    ) -> Text {
        let observers = agent_observers(vote_count);
        let unreached = self.findings(node, &observers).all(|(.., f)| f.dial == Some(DialOutcome::NoRoute));
        let what = match state {
            AgentState::Up => evidence::AGENT_ANSWERS.text(),
            AgentState::Stalled if unreached && !observers.is_empty() => evidence::AGENT_BLOCKED.text(),
            AgentState::Stalled => evidence::AGENT_STALLED.text(),
            AgentState::Gone => evidence::AGENT_GONE.text(),
        };
        let names = self.roster.names(&observers);
        evidence::LAST_HEARD.with(&[&names, &what, &last_seen])
    }

    /// How long ago any of these observers last heard the node, and how long ago the first of them suspected it.
    pub fn times(&self, node: NodeId, observers: &[NodeId]) -> (Duration, Duration) {
        let ages: Vec<(Duration, Duration)> = self
            .findings(node, observers)
            .map(|(_, age, finding)| {
                (finding.silence.saturating_add(age), finding.suspected.saturating_add(age))
            })
            .collect();
        let last_seen = ages.iter().map(|(seen, _)| *seen).min().unwrap_or_default();
        let suspected = ages.iter().map(|(_, suspected)| *suspected).max().unwrap_or_default();
        (last_seen, suspected.min(last_seen))
    }

    fn findings<'a>(
        &'a self,
        node: NodeId,
        observers: &'a [NodeId],
    ) -> impl Iterator<Item = (NodeId, Duration, &'a Finding)> {
        let said = self.reports.about(node).filter(|(observer, ..)| observers.contains(observer));
        said.map(|(observer, received, finding)| (observer, self.at.since(received.at), finding))
    }

    fn accusation(&self, node: NodeId, vote_count: &VoteCount, last_seen: Duration) -> Text {
        let dialled =
            |outcome| self.findings(node, &vote_count.accusers).any(|(.., f)| f.dial == Some(outcome));
        let silent =
            if dialled(DialOutcome::NoRoute) { evidence::SILENT_AND_UNREACHABLE } else { evidence::SILENT };
        silent.with(&[&self.roster.names(&vote_count.accusers), &self.timing.probes, &last_seen])
    }

    fn helpers(&self, node: NodeId, vote_count: &VoteCount) -> Option<Text> {
        let sum = |of: fn(&Finding) -> u8| -> u32 {
            self.findings(node, &vote_count.accusers).map(|(.., finding)| u32::from(of(finding))).sum()
        };
        let (asked, answered) = (sum(|f| f.helpers_asked), sum(|f| f.helpers_answered));
        (asked > 0).then(|| evidence::INDIRECT_PROBES.with(&[&asked, &answered]))
    }

    fn stream_end(&self, node: NodeId, observers: &[NodeId]) -> Option<Text> {
        let ended = |(observer, age, finding): (NodeId, Duration, &Finding)| {
            Some((finding.ended?.saturating_add(age), observer))
        };
        let (ago, observer) = self.findings(node, observers).filter_map(ended).max()?;
        Some(evidence::STREAM_CLOSED.with(&[&self.roster.names(&[observer]), &ago]))
    }

    fn verdict(
        &self,
        node: NodeId,
        last_seen: Duration,
        suspected: Duration,
        observers: Vec<NodeId>,
        evidence: Vec<Text>,
    ) -> DeathVerdict {
        assert!(!observers.is_empty(), "a verdict needs an observer");
        let living = self.roster.get(node).expect("only living members are declared dead");
        DeathVerdict { node, incarnation: living.incarnation, last_seen, suspected, observers, evidence }
    }
}

pub(super) fn agent_observers(vote_count: &VoteCount) -> Vec<NodeId> {
    vote_count.agent.iter().map(|(observer, _)| *observer).collect()
}
