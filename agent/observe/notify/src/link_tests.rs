//! Tests of valid and invalid links, and of which notices get one.

use super::*;
use crate::message::tests::{notice, resolved};
use cluster_core::{
    ids::{BootId, Incarnation, LogId, NodeId, RequestId, SessionId},
    ledger::{
        AlertingConfig, Body, Channel, Command, Death, FEATURE_LEVEL, NodeProfile, Reply, Settings, Subject,
    },
};

const TOLD: WallTime = WallTime(1_700_000_000_123);
/// The end of 21 November 2023; `TOLD` is of the 14th.
const END: WallTime = WallTime(1_700_611_200_000);

fn links(key: &LinkKey, cluster: u64) -> Links<'_> {
    Links { cluster: ClusterId(cluster), base: "https://holdfast.example.com/", key }
}

fn key() -> LinkKey {
    LinkKey(std::array::from_fn(|i| u8::try_from(i).unwrap()))
}

fn token(url: &str) -> &str {
    url.strip_prefix("https://holdfast.example.com/ack/").unwrap()
}

#[test]
fn link_equals_a_known_value() {
    // Python: hmac.new(bytes(range(32)), b"holdfast acknowledge link, 1" + pack(">Q", 5) + payload, sha256), where
    // payload = b"\x01" + pack(">QQ", 118, 1700611200000) + b"team".
    let key = key();
    let url = links(&key, 5).url(FailureId(118), "team", TOLD);
    let expected = "AQAAAAAAAAB2AAABi_RTlAB0ZWFtIYmf_PBAt8iYhKjyl7TpSgLYgrQkVX-ymbP1uRNUe90";
    assert_eq!(token(&url), expected);
    let link = Link { failure: FailureId(118), channel: "team".into(), expires_at: END };
    assert_eq!(links(&key, 5).read(expected, TOLD), Ok(link));
}

#[test]
fn link_is_valid_for_a_week_and_the_same_all_day() {
    let key = key();
    let links = links(&key, 5);
    let url = links.url(FailureId(118), "team", TOLD);
    assert_eq!(links.url(FailureId(118), "team", WallTime(TOLD.0 + 3_600_000)), url);
    assert!(links.read(token(&url), WallTime(END.0 - 1)).is_ok());
    let Err(BadLink::Expired(link)) = links.read(token(&url), END) else { panic!("it is over") };
    assert_eq!(link.failure, FailureId(118));
    const { assert!(END.0 - TOLD.0 >= 7 * DAY_MS && END.0 - TOLD.0 <= 8 * DAY_MS) };
}

#[test]
fn changed_links_are_refused() {
    let key = key();
    let links = links(&key, 5);
    let url = links.url(FailureId(118), "team", TOLD);
    let good = URL_SAFE_NO_PAD.decode(token(&url)).unwrap();
    for at in 0..good.len() {
        for bit in 0..8 {
            let mut bad = good.clone();
            bad[at] ^= 1 << bit;
            assert_eq!(links.read(&URL_SAFE_NO_PAD.encode(bad), TOLD), Err(BadLink::Forged), "{at} {bit}");
        }
        assert_eq!(links.read(&URL_SAFE_NO_PAD.encode(&good[..at]), TOLD), Err(BadLink::Forged));
        assert_eq!(links.read(&URL_SAFE_NO_PAD.encode(&good[at + 1..]), TOLD), Err(BadLink::Forged));
    }
    for odd in ["", "AQ", "%", "ack", &format!("{}=", token(&url)), &format!("{}A", token(&url))] {
        assert_eq!(links.read(odd, TOLD), Err(BadLink::Forged), "{odd}");
    }
    // A later expiry time with the signature of the earlier one.
    let later = links.url(FailureId(118), "team", WallTime(TOLD.0 + DAY_MS));
    let mut bytes = URL_SAFE_NO_PAD.decode(token(&later)).unwrap();
    let mac_start = bytes.len() - MAC_BYTES;
    bytes[mac_start..].copy_from_slice(&good[mac_start..]);
    assert_eq!(links.read(&URL_SAFE_NO_PAD.encode(bytes), TOLD), Err(BadLink::Forged));
}

#[test]
fn links_of_other_clusters_and_keys_are_refused() {
    let (key, other) = (key(), LinkKey([9; 32]));
    let url = links(&key, 5).url(FailureId(118), "team", TOLD);
    assert_eq!(links(&key, 6).read(token(&url), TOLD), Err(BadLink::Forged));
    assert_eq!(links(&other, 5).read(token(&url), TOLD), Err(BadLink::Forged));
}

#[test]
fn signed_link_of_an_unknown_version_is_refused() {
    let key = key();
    let links = links(&key, 5);
    for payload in [&[2_u8; NUMBERS_BYTES + 4][..], &[1; NUMBERS_BYTES - 1]] {
        let mut bytes = payload.to_vec();
        bytes.extend(links.mac(payload).finalize());
        assert_eq!(links.read(&URL_SAFE_NO_PAD.encode(bytes), WallTime(0)), Err(BadLink::Forged));
    }
}

fn play(ledger: &mut Ledger, body: Body) {
    let at = LogId { term: 1, index: ledger.applied.index + 1 };
    let (actor, request) = ("local".to_owned(), RequestId(at.index));
    let command =
        Command { level: FEATURE_LEVEL, actor, request, proposed_at: TOLD, caller: None, content: 0, body };
    assert!(!matches!(ledger.apply(at, &command), Ok(Reply::Rejected(_)) | Err(_)), "{command:?}");
}

/// A ledger with the channel `team` of this type, and an open failure of a node.
fn staged(kind: &str, ack_url: Option<&str>) -> (Ledger, FailureId) {
    let mut ledger = Ledger::default();
    let (cluster, node, first) = (ClusterId(7), NodeId(2), Incarnation(1));
    play(&mut ledger, Body::Founded { cluster, name: "shop".into(), settings: Settings::default() });
    let profile = NodeProfile { name: "n2".into(), feature_level: FEATURE_LEVEL, ..NodeProfile::default() };
    let (boot, session) = (BootId(1), SessionId(1));
    let up =
        Body::NodeUp { node, profile, boot, session, incarnation: first, replaces: None, returning: None };
    play(&mut ledger, up);
    let config = AlertingConfig {
        channels: [("team".to_owned(), Channel::new(kind, 1_000))].into(),
        ack_url: ack_url.map(str::to_owned),
        ..AlertingConfig::default()
    };
    play(&mut ledger, Body::AlertingApplied { config: Box::new(config), link_key: Some(key()) });
    let death = Death {
        node,
        epoch: ledger.nodes[&node].epoch,
        incarnation: first,
        last_seen_at: TOLD,
        suspected_at: TOLD,
        observers: vec![NodeId(1)],
        evidence: Vec::new(),
    };
    play(&mut ledger, Body::NodesDead { deaths: vec![death] });
    play(&mut ledger, Body::FailureOpened { subject: Subject::Node(node), caused_by: None });
    let failure = FailureId(ledger.applied.index);
    (ledger, failure)
}

#[test]
fn unacknowledged_firing_alerts_have_a_link() {
    let filled = |stage: &Ledger, failure| {
        let of = |n: Notice| Notice { failure_id: failure, ..n };
        let mut notices = [of(notice(1)), of(resolved(2))];
        add(stage, "team", TOLD, &mut notices);
        assert_eq!(notices[1].ack_url, None, "it is over");
        notices[0].ack_url.clone()
    };
    let base = Some("https://holdfast.example.com");
    let (mut stage, failure) = staged("slack", base);
    let url = filled(&stage, Some(failure)).unwrap();
    let read = Links::of(&stage).unwrap().read(token(&url), TOLD).unwrap();
    assert_eq!((read.failure, read.channel.as_str()), (failure, "team"));
    assert_eq!(filled(&stage, None), None, "there is nothing to acknowledge");
    play(&mut stage, Body::FailureAcknowledged { failure });
    assert_eq!(filled(&stage, Some(failure)), None);

    for kind in ["aliyun_sms", "tencent_sms", "twilio"] {
        let (stage, failure) = staged(kind, base);
        assert_eq!(filled(&stage, Some(failure)), None, "{kind}");
    }
    let (stage, failure) = staged("slack", None);
    assert_eq!(filled(&stage, Some(failure)), None);
}

#[test]
fn links_in_previews_are_invalid() {
    let (stage, failure) = staged("slack", Some("https://holdfast.example.com/x/"));
    let mut notices = [Notice { failure_id: Some(failure), ..notice(1) }];
    add_hidden(&stage, "team", &mut notices);
    assert_eq!(notices[0].ack_url.as_deref(), Some("https://holdfast.example.com/x/ack/(hidden)"));
}

#[test]
fn base_address_needs_no_escaping() {
    for good in ["https://holdfast.example.com", "http://10.0.0.1:7401/", "https://[::1]:7401/x/y_z"] {
        check_base(good).unwrap();
    }
    for bad in [
        "",
        "holdfast",
        "ftp://x",
        "https://",
        "https://x/?a=b",
        "https://x/#a",
        "https://u@x",
        "https://x/a b",
        "https://x/)",
        "https://x/\"",
        " https://x",
    ] {
        assert!(check_base(bad).is_err(), "{bad}");
    }
}
