//! Sentences for `status`: rights that are wider than they should be, and an authority that could be lost.

use cluster_core::{
    ledger::{Ledger, NodeState},
    signers::SIGNERS_MIN,
    text::{Text, catalogue::status},
};

/// How long a new authority's key may take to reach other nodes.
const SPREADS_WITHIN_MS: u64 = 30_000;

/// What the agent found at its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Findings {
    /// Another authority signs the certificates.
    pub has_foreign_tls: bool,
}

impl Findings {
    #[must_use]
    pub fn notes(self, ledger: &Ledger) -> Vec<Text> {
        let access = &ledger.access;
        let mut notes = Vec::new();
        if self.has_foreign_tls && ledger.cluster.is_some() && !access.enforced {
            notes.push(status::ROLES_NOT_ENFORCED.text());
        }
        let living = ledger.nodes.values().filter(|node| node.state == NodeState::Alive).count();
        let is_alive = |node| ledger.nodes.get(node).is_some_and(|node| node.state == NodeState::Alive);
        let signers: Vec<String> =
            access.signers.iter().filter(|node| is_alive(node)).map(|node| ledger.node_name(*node)).collect();
        let is_settled = access
            .authorities
            .last()
            .is_some_and(|newest| ledger.clock.since_ms(newest.added_at) > SPREADS_WITHIN_MS);
        if is_settled && signers.len() < SIGNERS_MIN.min(living) {
            let on = if signers.is_empty() {
                status::NO_SIGNER.text()
            } else {
                status::ONLY_SIGNER.with(&[&Text::names(&signers)])
            };
            notes.push(status::AUTHORITY_KEY_AT_RISK.with(&[&on]));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{ids::NodeId, ledger::Authority, time::WallTime};
    use holdfast_node::testing::TestCluster;

    #[test]
    fn an_authority_with_one_key_is_reported_after_a_while() {
        let mut ledger = TestCluster::healthy().ledger;
        let notes = |ledger: &Ledger| Findings::default().notes(ledger).join(" ");
        assert_eq!(notes(&ledger), "");
        ledger.access.authorities.push(Authority {
            id: "a".into(),
            certificate: String::new(),
            cross_signed: None,
            added_at: ledger.clock,
            ends_at: None,
        });
        assert_eq!(notes(&ledger), "", "it is new");
        ledger.clock = WallTime(ledger.clock.0 + SPREADS_WITHIN_MS + 1);
        assert!(notes(&ledger).contains("on no living node"), "{}", notes(&ledger));
        ledger.access.signers.insert(NodeId(2));
        assert!(notes(&ledger).contains("on only n2"), "{}", notes(&ledger));
        ledger.access.signers.insert(NodeId(3));
        assert_eq!(notes(&ledger), "");
    }

    #[test]
    fn wide_rights_are_reported() {
        let ledger = TestCluster::healthy().ledger;
        let findings = Findings { has_foreign_tls: true };
        assert_eq!(findings.notes(&ledger).len(), 1);
        assert!(findings.notes(&Ledger::new()).is_empty(), "a host that waits to join doesn't know them");
    }
}
