//! Compares `[join]` with what is: where the seeds lead, and how many agents are there to found the cluster.
//!
//! Seen from inside, a host that has founded a cluster by mistake is healthy. Seeds with the address of a member aren't
//! asked, so the work of a seed hardly grows with the cluster.

use super::bootstrap::{SharedFounding, introduction};
use cluster_core::{
    ids::{ClusterId, Incarnation},
    ledger::NodeState,
    text::{Text, catalogue::status},
};
use holdfast_common::limits::CONNECT_TIMEOUT;
use holdfast_node::LocalNode;
use holdfast_peer::{
    calls::DiscoveryMessage,
    describe::{Undescribed, describe},
    dial::try_agent,
    seeds::Seeds,
};
use holdfast_transport::{
    client::Peers,
    connect_error::ConnectError,
    resolve::{resolve, unpin},
    tls::Tls,
};
use std::time::Duration;
use tokio::{runtime::Handle, sync::watch, time::Instant};

/// The pause between two rounds while this agent hears no member or has found something, and otherwise.
const EAGER: Duration = Duration::from_secs(2);
const CALM: Duration = Duration::from_secs(600);
/// Agents that are started together get this time to find each other.
const PATIENCE: Duration = Duration::from_secs(6);
const SEEDS_ASKED: usize = 16;
const SENTENCES_MAX: usize = 3;

/// Where a seed leads.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Lead {
    /// To this cluster, or to an agent that may still join it.
    Home,
    /// To this cluster, whose member announces an address that this host can't reach.
    Hidden {
        name: String,
        announced: String,
        cause: ConnectError,
    },
    /// To another cluster. `has_tls`: it has certificates.
    Elsewhere {
        has_tls: bool,
        needs_token: bool,
    },
    Nowhere(String),
}

/// What the advice depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It belongs to no cluster.
    New,
    /// It has founded a cluster that never had another node, and its settings say that it only joins.
    Astray,
    /// It is the only node of its cluster.
    Alone,
    Member,
}

pub struct SeedCheck {
    pub local: LocalNode,
    pub incarnation: Incarnation,
    /// `None`: the settings have none.
    pub seeds: Option<watch::Receiver<Seeds>>,
    /// `join.expect`, if it is set.
    pub expect: Option<usize>,
    pub founding: SharedFounding,
    /// Whether this node has ever known another member.
    pub has_met_others: bool,
    pub mismatches: watch::Sender<Vec<Text>>,
}

impl SeedCheck {
    /// Never returns.
    pub async fn run(mut self) {
        let (peers, began) = (self.local.peers.on(Handle::current()), Instant::now());
        let mut calm_until = began;
        loop {
            tokio::time::sleep(EAGER).await;
            if self.hears_members() && Instant::now() < calm_until {
                continue;
            }
            let seeds = self.seeds.as_ref().map(|seeds| seeds.borrow().to_ask.clone()).unwrap_or_default();
            let asked = seeds.iter().take(SEEDS_ASKED).map(|seed| self.follow(&peers, seed));
            let leads = futures::future::join_all(asked).await;
            let mut leads: Vec<(&str, Lead)> = seeds.iter().map(|seed| unpin(seed).0).zip(leads).collect();
            let is_early = began.elapsed() < PATIENCE;
            leads.retain(|(_, lead)| !is_early || !matches!(lead, Lead::Nowhere(_)));
            let (standing, tls) = (self.standing(), self.local.peers.tls());
            let mut found = judge(&self.local.identity.name, standing, tls.is_some(), &leads);
            if found.is_empty() && standing == Standing::New && !is_early {
                found.extend(self.missing_founders().await);
            }
            let is_calm = found.is_empty() && !is_early && self.hears_members();
            calm_until = Instant::now() + if is_calm { CALM } else { Duration::ZERO };
            self.mismatches.send_replace(found);
        }
    }

    fn hears_members(&self) -> bool {
        let live = self.local.live.borrow();
        !live.voters.is_empty() && !live.silences.is_empty()
    }

    fn standing(&mut self) -> Standing {
        let (listed, present, was_restored) = self.local.read(|ledger| {
            let present = ledger.nodes.values().filter(|node| node.state != NodeState::Left).count();
            (ledger.nodes.len(), present, ledger.recoveries > 0 || !ledger.removed.is_empty())
        });
        self.has_met_others |= listed > 1 || was_restored;
        match (self.local.membership.cluster(), present) {
            (None, _) => Standing::New,
            (Some(_), 1) if !self.has_met_others && self.expect.is_none() => Standing::Astray,
            (Some(_), 1) => Standing::Alone,
            (Some(_), _) => Standing::Member,
        }
    }

    async fn missing_founders(&self) -> Option<Text> {
        let (me, expected) = (&self.local.identity.name, self.expect?);
        let met = self.founding.lock().await.waiting().count() + 1;
        (met < expected).then(|| status::FOUNDERS_MISSING.with(&[&me, &expected, &met]))
    }

    async fn follow(&self, peers: &Peers, seed: &str) -> Lead {
        let mut addresses: Vec<String> =
            resolve(seed).await.into_iter().flatten().map(|at| at.to_string()).collect();
        addresses.push(seed.to_owned());
        let is_member = self.local.read(|ledger| {
            ledger
                .nodes
                .values()
                .any(|node| node.state != NodeState::Left && addresses.contains(&node.profile.address))
        });
        if is_member {
            return Lead::Home;
        }
        let mine = DiscoveryMessage::of(introduction(&self.local.identity, self.incarnation));
        let answer = match describe(peers, seed, &mine).await {
            Ok(answer) => answer,
            Err(error) => return lead_of(&error, peers.tls().is_some_and(Tls::is_managed)),
        };
        let ours = self.local.membership.cluster();
        let is_recovered = |id: ClusterId| self.local.read(|ledger| ledger.recovery_from(id).is_some());
        let is_other =
            answer.cluster.zip(ours).is_some_and(|(theirs, ours)| theirs != ours && !is_recovered(theirs));
        if is_other || answer.cluster_name != self.local.identity.cluster_name {
            return Lead::Elsewhere {
                has_tls: peers.tls().is_some(),
                needs_token: peers.tls().is_some_and(Tls::is_managed),
            };
        }
        let (name, announced) = (answer.sender.name, answer.sender.address);
        let is_in_doubt = !addresses.contains(&announced) && answer.sender.node != self.local.identity.node;
        if let Some(cluster) = answer.cluster.filter(|_| is_in_doubt && !self.hears_members())
            && let Ok(Some(failure)) =
                try_agent(&announced, peers, cluster, answer.sender.node, CONNECT_TIMEOUT).await
        {
            return Lead::Hidden { name, announced, cause: failure.cause };
        }
        Lead::Home
    }
}

/// `is_managed`: this node's certificate is of Holdfast's authority.
fn lead_of(error: &Undescribed, is_managed: bool) -> Lead {
    match error {
        Undescribed::Unreached(ConnectError::TlsExpected) => {
            Lead::Elsewhere { has_tls: true, needs_token: true }
        }
        Undescribed::Unreached(ConnectError::UnknownAuthority) if is_managed => {
            Lead::Elsewhere { has_tls: true, needs_token: true }
        }
        Undescribed::Unreached(ConnectError::PlainText) => {
            Lead::Elsewhere { has_tls: false, needs_token: false }
        }
        other => Lead::Nowhere(other.to_string()),
    }
}

/// The sentences for `status`. `has_tls`: this node has a certificate.
fn judge(me: &str, standing: Standing, has_tls: bool, leads: &[(&str, Lead)]) -> Vec<Text> {
    let leads_nowhere = leads.iter().all(|(_, lead)| matches!(lead, Lead::Nowhere(_)));
    let sentence = |(seed, lead): &(&str, Lead)| match lead {
        Lead::Hidden { name, announced, cause } => {
            Some(status::SEED_HIDDEN.with(&[&name, &seed, &announced, &me, &cause]))
        }
        // A node with a certificate isn't to change over to a cluster without any.
        Lead::Elsewhere { has_tls: theirs, .. } if standing == Standing::Member || (has_tls && !theirs) => {
            Some(status::SEED_OF_OTHER_CLUSTER.with(&[&me, &seed]))
        }
        Lead::Elsewhere { needs_token: true, .. } => Some(status::JOIN_WITH_TOKEN.with(&[&me, &seed])),
        Lead::Elsewhere { .. } => Some(status::JOIN_NEEDED.with(&[&me, &seed])),
        Lead::Nowhere(cause) if leads_nowhere && standing == Standing::Astray => {
            Some(status::OWN_CLUSTER.with(&[&me, &seed, &cause]))
        }
        Lead::Home | Lead::Nowhere(_) => None,
    };
    let mut sentences: Vec<Text> = leads.iter().filter_map(sentence).collect();
    sentences.dedup();
    sentences.truncate(if leads_nowhere { 1 } else { SENTENCES_MAX });
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(standing: Standing, has_tls: bool, leads: &[Lead]) -> String {
        let leads: Vec<_> = ["a:1", "b:1"].into_iter().zip(leads.iter().cloned()).collect();
        judge("n2", standing, has_tls, &leads).join("\n")
    }

    fn failing(cause: ConnectError, is_managed: bool) -> Lead {
        lead_of(&Undescribed::Unreached(cause), is_managed)
    }

    #[test]
    fn the_smaller_or_weaker_side_is_told_to_join() {
        let plain = || Lead::Elsewhere { has_tls: false, needs_token: false };
        assert!(said(Standing::Astray, false, &[plain()]).ends_with("run `holdfast join a:1` on n2."));
        for (standing, has_tls, lead) in [
            (Standing::New, false, failing(ConnectError::TlsExpected, false)),
            (Standing::Alone, true, failing(ConnectError::UnknownAuthority, true)),
        ] {
            assert!(said(standing, has_tls, &[lead]).ends_with("`holdfast join a:1 --token TOKEN` on n2."));
        }
        for (standing, has_tls) in [(Standing::Member, false), (Standing::Alone, true)] {
            assert!(
                said(standing, has_tls, &[Lead::Home, plain()])
                    .contains("b:1, which belongs to another cluster")
            );
        }
    }

    #[test]
    fn silent_seeds_matter_only_to_a_host_that_never_joined_them() {
        let silent = || failing(ConnectError::Refused, false);
        let text = said(Standing::Astray, false, &[silent(), silent()]);
        assert!(text.starts_with("n2 is a cluster of its own, and a:1") && !text.contains("b:1"), "{text}");
        assert_eq!(said(Standing::Astray, false, &[silent(), Lead::Home]), "");
        for standing in [Standing::New, Standing::Alone, Standing::Member] {
            assert_eq!(said(standing, false, &[silent()]), "");
        }
    }

    #[test]
    fn an_address_that_a_seed_announces_is_named() {
        let lead =
            Lead::Hidden { name: "n1".into(), announced: "10.8.0.6:1".into(), cause: ConnectError::Refused };
        let text = said(Standing::Member, true, &[lead]);
        assert!(
            text.starts_with("n1 answers at a:1, but announces 10.8.0.6:1, which n2 can't reach"),
            "{text}"
        );
    }
}
