//! Tests which requests each kind of client may send.

use super::*;
use crate::local_socket;
use cluster_core::{ledger::Token as KnownToken, time::WallTime};
use holdfast_certificates::holder::Holder;
use holdfast_node::testing::TestCluster;
use holdfast_transport::local_user::LocalUser;
use std::collections::BTreeSet;

const APPLY: &str = "/holdfast.v1.WorkloadService/ApplyWorkloads";
const DRAIN: &str = "/holdfast.v1.ClusterService/DrainNode";
const STATUS: &str = "/holdfast.v1.ClusterService/GetStatus";
const FOLLOW: &str = "/holdfast.internal.v1.PeerService/Follow";
const LEAVE: &str = "/holdfast.internal.v1.PeerService/Leave";
const ALL: [&str; 5] = [STATUS, DRAIN, APPLY, FOLLOW, LEAVE];

/// The gate of n1 in a cluster of n1, n2 and n3.
pub(super) fn gate(others: Option<AccessRole>) -> AccessGate {
    let stage = TestCluster::healthy();
    let (_live, seen) = watch::channel(Arc::new(stage.live.clone()));
    AccessGate {
        node: NodeId(1),
        name: "n1".to_owned(),
        ledger: Arc::new(LedgerLock::new(stage.ledger)),
        live: seen,
        local: Arc::new(LocalRules::new(
            others.map_or(holdfast_config::LocalAccess::Nothing, holdfast_config::LocalAccess::Role),
        )),
        is_open: false,
        refusals: Arc::default(),
    }
}

pub(super) fn managed(name: &str, subject: Subject) -> Proof {
    let holder = Holder { name: name.to_owned(), subject, issued_at: WallTime(1_000), renews: true };
    Proof::Certificate(Arc::new(ClientCertificate {
        names: vec![name.to_owned()],
        holder: Some(holder),
        expires_at: WallTime(u64::MAX),
        ..ClientCertificate::default()
    }))
}

pub(super) fn foreign(name: &str) -> Proof {
    Proof::Certificate(Arc::new(ClientCertificate {
        names: vec![name.to_owned()],
        holder: None,
        expires_at: WallTime(u64::MAX),
        ..ClientCertificate::default()
    }))
}

fn ask(gate: &AccessGate, proof: &Proof, path: &str, headers: &[(&str, &str)]) -> Result<Sender, Status> {
    let origin = Origin { connection: 1, address: None, proof: proof.clone() };
    let mut request = Request::builder().uri(path);
    for (key, value) in headers {
        request = request.header(*key, value.as_bytes());
    }
    let mut request = request.body(Body::empty()).unwrap();
    gate.admit(&origin, &mut request)?;
    Ok(request.extensions().get::<Sender>().unwrap().clone())
}

/// Which of `ALL` the client may call.
fn allowed(gate: &AccessGate, proof: &Proof) -> Vec<&'static str> {
    ALL.into_iter().filter(|path| ask(gate, proof, path, &[]).is_ok()).collect()
}

#[test]
fn a_certificate_of_the_own_authority_has_its_role_and_a_node_speaks_for_itself() {
    let gate = gate(None);
    for (role, calls) in [(AccessRole::Viewer, 1), (AccessRole::Operator, 2), (AccessRole::Admin, 3)] {
        assert_eq!(allowed(&gate, &managed("anna", Subject::Client(role))), ALL[..calls]);
    }
    assert_eq!(allowed(&gate, &managed("n1", Subject::Node(NodeId(1)))), ALL);
    assert_eq!(allowed(&gate, &managed("n2", Subject::Node(NodeId(2)))), ALL[..4], "it can't make n1 leave");
    let refused = ask(&gate, &managed("anna", Subject::Client(AccessRole::Viewer)), APPLY, &[]).unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains("holdfast cert issue --role admin anna"), "{refused}");
}

#[test]
fn a_certificate_counts_no_longer_than_it_is_valid() {
    let gate = gate(None);
    let expired = |proof: &Proof| {
        let Proof::Certificate(certificate) = proof else { unreachable!("it is a certificate") };
        Proof::Certificate(Arc::new(ClientCertificate { expires_at: WallTime(1), ..(**certificate).clone() }))
    };
    let (anna, n2) =
        (managed("anna", Subject::Client(AccessRole::Admin)), managed("n2", Subject::Node(NodeId(2))));
    assert!(ask(&gate, &expired(&anna), STATUS, &[]).unwrap_err().message().contains("has expired"));
    assert_eq!(allowed(&gate, &expired(&n2)), [FOLLOW], "an agent goes on until its connection is closed");
    let forwarded = [(ACTOR_METADATA, "anna"), (ROLE_METADATA, "admin")];
    assert!(ask(&gate, &expired(&n2), APPLY, &forwarded).is_ok(), "and forwards requests");
    assert_eq!(allowed(&gate, &expired(&foreign("anna"))), [FOLLOW]);
}

#[test]
fn revoked_certificates_are_refused_and_later_ones_count() {
    let gate = gate(None);
    let (anna, n3) =
        (managed("anna", Subject::Client(AccessRole::Admin)), managed("n3", Subject::Node(NodeId(3))));
    let revoke_at = |ms| {
        let mut ledger = gate.ledger.write();
        ledger.access.revoked_names.insert("anna".to_owned(), WallTime(ms));
        ledger.access.revoked_nodes.insert(NodeId(3), WallTime(ms));
    };
    revoke_at(999);
    assert_eq!((allowed(&gate, &anna).len(), allowed(&gate, &n3).len()), (3, 4));
    revoke_at(1_000);
    for proof in [&anna, &n3] {
        assert_eq!(allowed(&gate, proof), [""; 0]);
        assert_eq!(ask(&gate, proof, STATUS, &[]).unwrap_err().code(), Code::Unauthenticated);
    }
}

#[test]
fn certificates_of_another_authority_may_do_everything_until_roles_are_enforced() {
    let gate = gate(None);
    assert_eq!(allowed(&gate, &foreign("anna")), ALL);
    {
        let mut ledger = gate.ledger.write();
        ledger.access.enforced = true;
        ledger.access.grants = [
            ("otto".to_owned(), AccessRight::Role(AccessRole::Operator)),
            ("n9".to_owned(), AccessRight::Join),
        ]
        .into();
    }
    assert_eq!(allowed(&gate, &foreign("anna")), [""; 0]);
    assert_eq!(allowed(&gate, &foreign("otto")), ALL[..2]);
    assert_eq!(allowed(&gate, &foreign("n1")), ALL);
    assert_eq!(allowed(&gate, &foreign("n2")), ALL[..4]);
    assert_eq!(allowed(&gate, &foreign("n9")), [FOLLOW], "it joins");
    let refused = ask(&gate, &foreign("anna"), STATUS, &[]).unwrap_err();
    assert!(refused.message().contains("holdfast access grant anna viewer"), "{refused}");
}

#[test]
fn local_users_have_the_configured_role_and_strangers_none() {
    let user = |uid| Proof::User(LocalUser { uid: Some(uid), groups: Vec::new() });
    // Never the user that runs this test.
    let other = rustix::process::geteuid().as_raw() + 7_000;
    for (others, calls) in [(None, 0), (Some(AccessRole::Viewer), 1), (Some(AccessRole::Admin), 5)] {
        let gate = gate(others);
        assert_eq!(allowed(&gate, &user(other)), ALL[..calls], "{others:?}");
        assert_eq!(allowed(&gate, &user(0)), ALL);
        for stranger in [Proof::Anonymous, Proof::PlainText] {
            assert_eq!(allowed(&gate, &stranger), [""; 0]);
        }
    }
    let open = AccessGate { is_open: true, ..gate(None) };
    assert_eq!(allowed(&open, &Proof::PlainText), ALL);
    assert!(local_socket::path(7_400).starts_with("/run/holdfast"));
}

#[test]
fn a_token_gives_its_role_and_only_agents_name_other_senders() {
    let gate = gate(None);
    let token = Token::generate("shop", None);
    let known = |right, expires_at| KnownToken {
        name: "ci".to_owned(),
        right,
        hash: token.hash(),
        created_by: String::new(),
        created_at: WallTime(0),
        expires_at,
        uses: 0,
        used_by: BTreeSet::new(),
    };
    let put = |right, expires_at| {
        gate.ledger.write().access.tokens.insert(token.id.clone(), known(right, expires_at));
    };
    let text = format!("Bearer {}", token.to_text());
    let call = |path| ask(&gate, &Proof::Anonymous, path, &[("authorization", &text)]);
    assert!(call(STATUS).unwrap_err().message().contains("token"), "it isn't known");
    put(AccessRight::Role(AccessRole::Operator), WallTime(u64::MAX));
    assert_eq!(&*call(DRAIN).unwrap().name, "ci");
    assert_eq!(call(APPLY).unwrap_err().code(), Code::PermissionDenied);
    put(AccessRight::Role(AccessRole::Admin), WallTime(1));
    assert!(call(STATUS).unwrap_err().message().contains("has expired"));
    put(AccessRight::Join, WallTime(u64::MAX));
    assert!(call(STATUS).unwrap_err().message().contains("only lets nodes join"));

    let forwarded = [(ACTOR_METADATA, "anna"), (ROLE_METADATA, "viewer")];
    let agent = managed("n2", Subject::Node(NodeId(2)));
    assert_eq!(&*ask(&gate, &agent, STATUS, &forwarded).unwrap().name, "anna");
    assert!(
        ask(&gate, &agent, APPLY, &forwarded).is_err(),
        "the agent that anna asked has no higher role for her"
    );
    let named = [(ACTOR_METADATA, "张三"), (ROLE_METADATA, "viewer")];
    assert_eq!(&*ask(&gate, &agent, STATUS, &named).unwrap().name, "张三");
    assert!(
        ask(&gate, &agent, STATUS, &named[..1]).is_err(),
        "a forwarded request doesn't get the agent's role"
    );
    let person = managed("otto", Subject::Client(AccessRole::Viewer));
    let claims = [(ACTOR_METADATA, "anna"), (ROLE_METADATA, "admin")];
    assert_eq!(&*ask(&gate, &person, STATUS, &claims).unwrap().name, "otto");
    assert!(ask(&gate, &person, APPLY, &claims).is_err());
}
