//! The key that signs links: created once, kept while links are enabled, never printed.

use crate::{
    ledger::{alerts::tests::alerting, tests::*},
    limits::ACK_URL_BYTES,
};

fn applied(ack_url: Option<&str>, key: u8) -> Body {
    let Body::AlertingApplied { mut config, .. } = alerting(&["hook"]) else { unreachable!() };
    config.ack_url = ack_url.map(str::to_owned);
    Body::AlertingApplied { config, link_key: Some(LinkKey([key; 32])) }
}

fn key(script: &Script) -> Option<u8> {
    script.ledger.link_key.as_ref().map(|key| key.0[0])
}

const BASE: Option<&str> = Some("https://holdfast.example.com");

#[test]
fn the_first_key_is_kept_until_links_are_disabled() {
    let mut script = Script::new();
    script.ok(applied(None, 1));
    assert_eq!(key(&script), None);
    script.ok(applied(BASE, 2));
    script.ok(applied(BASE, 3));
    script.ok(applied(Some("https://elsewhere.example.com"), 4));
    assert_eq!(key(&script), Some(2));
    // This is how an operator invalidates all links.
    script.ok(applied(None, 5));
    assert_eq!(key(&script), None);
    script.ok(applied(BASE, 6));
    assert_eq!(key(&script), Some(6));
}

#[test]
fn a_configuration_without_a_key_neither_sets_nor_removes_one() {
    let mut script = Script::new();
    let without = || {
        let Body::AlertingApplied { config, .. } = applied(BASE, 1) else { unreachable!() };
        Body::AlertingApplied { config, link_key: None }
    };
    script.ok(without());
    assert_eq!(key(&script), None);
    script.ok(applied(BASE, 2));
    script.ok(without());
    assert_eq!(key(&script), Some(2));
}

#[test]
fn an_invalid_ack_url_is_rejected() {
    let mut script = Script::new();
    let (empty, long) = (Some(""), format!("https://{}", "x".repeat(ACK_URL_BYTES)));
    assert_eq!(script.refused(applied(empty, 1)), "INVALID");
    assert_eq!(script.refused(applied(Some(&long), 1)), "INVALID");
}

#[test]
fn the_key_is_never_printed() {
    let mut script = Script::new();
    script.ok(applied(BASE, 77));
    let shown = format!("{:?} {:?}", script.ledger, applied(BASE, 77));
    assert!(shown.contains("LinkKey(hidden)") && !shown.contains("77, 77"), "{shown}");
}
