//! Authorities, tokens, roles and revoked certificates.

use crate::{
    ledger::tests::*,
    limits::{AUTHORITIES_MAX, NUMBER_MAX, TOKENS_MAX},
};

fn change(change: AccessChange) -> Body {
    Body::AccessChanged(Box::new(change))
}

fn token(id: &str, uses: u32) -> Body {
    let right = AccessRight::Join;
    let (id, name, hash) = (id.to_owned(), "rack 7".to_owned(), "00".to_owned());
    change(AccessChange::TokenCreated { id, name, right, hash, lasts_ms: 60_000, uses })
}

fn used(id: &str, node: &str) -> Body {
    let (node, name) = (crate::ledger::tests::id(node), node.to_owned());
    change(AccessChange::TokenUsed { id: id.to_owned(), node, name })
}

fn authority(id: &str, overlap_ms: u64) -> Body {
    let (certificate, cross_signed) = ("PEM".to_owned(), None);
    change(AccessChange::AuthorityAdded { id: id.to_owned(), certificate, cross_signed, overlap_ms })
}

#[test]
fn a_token_lets_as_many_nodes_join_as_it_is_for() {
    let mut script = Script::with(&["n1"]);
    assert_eq!(script.refused(token("t", 0)), "INVALID");
    assert_eq!(script.refused(used("t", "n2")), "UNKNOWN_TOKEN");
    script.ok(token("t", 2));
    assert_eq!(script.refused(token("t", 2)), "EXISTS");
    script.ok(used("t", "n2"));
    // A repeated request of the same node needs no further use.
    script.ok(used("t", "n2"));
    script.ok(used("t", "n3"));
    assert_eq!(script.refused(used("t", "n4")), "TOKEN_USED_UP");
    script.now_ms += 60_000;
    assert_eq!(script.refused(used("t", "n2")), "TOKEN_EXPIRED");
    script.ok(change(AccessChange::TokenDeleted { id: "t".to_owned() }));
    assert_eq!(script.refused(used("t", "n2")), "UNKNOWN_TOKEN");
}

#[test]
fn a_token_for_requests_lets_no_node_join_and_a_name_belongs_to_one_node() {
    let mut script = Script::with(&["n1"]);
    let (right, lasts_ms, uses) = (AccessRight::Role(AccessRole::Admin), 60_000, 0);
    let (id, name, hash) = ("r".to_owned(), "ci".to_owned(), "00".to_owned());
    script.ok(change(AccessChange::TokenCreated { id, name, right, hash, lasts_ms, uses }));
    assert_eq!(script.refused(used("r", "n2")), "WRONG_TOKEN");
    script.ok(token("t", 2));
    let (id, name) = ("t".to_owned(), "n1".to_owned());
    let other = change(AccessChange::TokenUsed { id, node: crate::ledger::tests::id("n2"), name });
    assert_eq!(script.refused(other.clone()), "NAME_TAKEN");
    script.ok(Body::NodeLeft { node: crate::ledger::tests::id("n1"), epoch: script.epoch("n1") });
    script.ok(other);
}

#[test]
fn a_new_authority_ends_the_old_one_after_the_overlap() {
    let mut script = Script::with(&["n1", "n2"]);
    script.ok(authority("a", 0));
    let signer = |authority: &str, has_key| {
        let (node, authority) = (crate::ledger::tests::id("n1"), authority.to_owned());
        change(AccessChange::SignerChanged { node, authority, has_key })
    };
    script.ok(signer("a", true));
    assert!(script.ledger.access.signers.contains(&crate::ledger::tests::id("n1")));
    script.ok(authority("b", 5_000));
    assert!(script.ledger.access.signers.is_empty(), "no node has its key yet");
    assert_eq!(script.refused(signer("a", true)), "STALE");
    let ends: Vec<_> = script.ledger.access.authorities.iter().map(|a| a.ends_at).collect();
    assert_eq!(ends, [Some(WallTime(script.now_ms + 5_000)), None]);
    for n in 2..AUTHORITIES_MAX {
        script.ok(authority(&n.to_string(), 60_000));
    }
    let ids =
        |script: &Script| script.ledger.access.authorities.iter().map(|a| a.id.clone()).collect::<Vec<_>>();
    assert_eq!((ids(&script).len(), ids(&script)[0].as_str()), (AUTHORITIES_MAX, "a"));
    script.ok(authority("c", 0));
    assert_eq!(
        (ids(&script).len(), ids(&script)[0].as_str()),
        (AUTHORITIES_MAX, "b"),
        "the oldest ends early"
    );
}

#[test]
fn tokens_end_with_the_authority_that_they_name() {
    let mut script = Script::with(&["n1"]);
    script.ok(authority("a", 0));
    script.ok(token("t", 1));
    script.ok(authority("b", 5_000));
    assert_eq!(script.ledger.access.tokens["t"].expires_at, WallTime(script.now_ms + 5_000));
}

#[test]
fn people_with_certificates_are_listed_until_these_end() {
    let mut script = Script::with(&["n1"]);
    let issue = |name: &str, renews| {
        let (name, role, lasts_ms) = (name.to_owned(), AccessRole::Viewer, 60_000);
        change(AccessChange::CertificateIssued { name, role, lasts_ms, renews })
    };
    script.ok(issue("anna", true));
    script.ok(issue("otto", false));
    script.ok(issue("vera", true));
    script.ok(change(AccessChange::CertificatesRevoked { name: "vera".to_owned() }));
    let listed = |script: &Script| script.ledger.access.issued.keys().cloned().collect::<Vec<_>>();
    assert_eq!(listed(&script), ["anna", "otto"]);
    script.now_ms += 60_000;
    script.ok(issue("zoe", true));
    assert_eq!(listed(&script), ["anna", "zoe"]);
}

#[test]
fn a_removed_nodes_certificates_are_revoked() {
    let mut script = Script::with(&["n1", "n2", "n3"]);
    let remove = |script: &Script, node| Body::NodeRemoved { node: id(node), epoch: script.epoch(node) };
    script.ok(remove(&script, "n2"));
    assert!(script.ledger.access.revoked_nodes.is_empty(), "another authority signs them");
    script.ok(authority("a", 0));
    script.ledger.access.signers.insert(id("n3"));
    script.ok(remove(&script, "n3"));
    let until = |script: &Script| script.ledger.access.revoked_nodes[&id("n3")];
    assert_eq!(until(&script), WallTime(NUMBER_MAX), "also those that it could make itself");
    script.ok(token("t", 1));
    script.ok(used("t", "n3"));
    assert_eq!(until(&script), WallTime(script.now_ms), "it is let in again");
}

#[test]
fn only_tokens_that_can_be_used_count_for_the_limit() {
    let mut script = Script::with(&["n1"]);
    for round in 0..3 {
        (0..TOKENS_MAX).for_each(|n| drop(script.ok(token(&format!("t{round}-{n}"), 1))));
        assert_eq!(script.refused(token("more", 1)), "TOO_MANY_TOKENS");
        script.ok(used(&format!("t{round}-0"), "n7"));
        script.ok(token(&format!("instead{round}"), 1));
        script.now_ms += 60_000;
    }
    assert!(script.ledger.access.tokens.len() <= 2 * TOKENS_MAX + 1);
    assert_eq!(script.refused(used("t2-5", "n8")), "TOKEN_EXPIRED");
}

#[test]
fn a_new_cluster_enforces_roles_once_its_founders_are_listed() {
    let mut script = Script::new();
    let settings = Settings { enforces_roles_at: Some(2), ..Settings::default() };
    script.ok(Body::Founded { cluster: crate::ids::ClusterId(1), name: "shop".to_owned(), settings });
    script.ok(node_up("n1", 1, None));
    assert!(!script.ledger.access.enforced);
    script.ok(node_up("n2", 1, None));
    assert!(script.ledger.access.enforced);

    let grant = |right| change(AccessChange::RightGranted { name: "anna".to_owned(), right: Some(right) });
    script.ok(grant(AccessRight::Join));
    assert!(script.ledger.access.has_default_roles);
    script.ok(grant(AccessRight::Role(AccessRole::Viewer)));
    assert!(!script.ledger.access.has_default_roles);
}

#[test]
fn a_founder_that_is_listed_before_the_founding_counts() {
    let mut script = Script::with(&["n1"]);
    let settings = Settings { enforces_roles_at: Some(1), ..Settings::default() };
    script.ok(Body::Founded { cluster: crate::ids::ClusterId(1), name: "shop".to_owned(), settings });
    assert!(script.ledger.access.enforced);
}

#[test]
fn a_removed_node_loses_its_right_to_join() {
    let mut script = Script::with(&["n1", "n2"]);
    script.ok(change(AccessChange::RightGranted { name: "n2".to_owned(), right: Some(AccessRight::Join) }));
    script.ok(Body::NodeRemoved { node: id("n2"), epoch: script.epoch("n2") });
    assert!(script.ledger.access.grants.is_empty());
}
