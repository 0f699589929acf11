//! Tests that each way in which a right ends counts for all methods, for open connections, and for sessions.

use super::{
    tests::{foreign, gate, managed},
    *,
};
use crate::sweep;
use cluster_core::{
    ledger::{Access, Authority, Token as KnownToken},
    time::WallTime,
};
use holdfast_transport::admission::Certified;

const ADMIN: AccessRole = AccessRole::Admin;
const NEVER: WallTime = WallTime(u64::MAX);

fn authority(id: &str, added_at: WallTime) -> Authority {
    Authority { id: id.to_owned(), certificate: String::new(), cross_signed: None, added_at, ends_at: None }
}

/// The same certificate, accepted a moment ago by the authority `old`.
fn of_old_authority(proof: Proof) -> Arc<ClientCertificate> {
    let Proof::Certificate(certificate) = proof else { unreachable!("it is a certificate") };
    let (authorities, shown_at) = (vec!["old".to_owned()], WallTime(5));
    Arc::new(ClientCertificate { authorities, shown_at, ..(*certificate).clone() })
}

fn replace_authority(access: &mut Access, at: WallTime) {
    access.authorities[0].ends_at = Some(at);
    access.authorities.push(authority("new", at));
}

#[test]
fn every_method_and_session_ends_with_its_right() {
    let token = Token::generate("shop", None);
    let anna = Proof::Certificate(of_old_authority(managed("anna", Subject::Client(ADMIN))));
    let root = Proof::Certificate(of_old_authority(managed("n1", Subject::Node(NodeId(1)))));
    type End = fn(&mut Access);
    let ways: [(&Proof, &str, End); 8] = [
        (&Proof::Anonymous, "doesn't exist any more", |access| access.tokens.clear()),
        (&Proof::Anonymous, "has expired", |access| {
            access.tokens.values_mut().for_each(|t| t.expires_at = WallTime(1))
        }),
        (&anna, "was revoked", |access| access.revoked_names.extend([("anna".to_owned(), clock::wall())])),
        (&anna, "was replaced", |access| replace_authority(access, WallTime(9))),
        (&anna, "was replaced", |access| access.authorities = vec![authority("new", WallTime(9))]),
        (&root, "was replaced", |access| replace_authority(access, WallTime(9))),
        (&root, "was removed", |access| access.revoked_nodes.extend([(NodeId(1), clock::wall())])),
        (&foreign("anna"), "has no role", |access| access.enforced = true),
    ];
    for (proof, why, end) in ways {
        for (path, _) in
            methods::all().filter(|(_, needs)| matches!(needs, Needs::Monitoring | Needs::Role(_)))
        {
            let gate = gate(None);
            let known = KnownToken {
                name: "ci".to_owned(),
                right: AccessRight::Role(ADMIN),
                hash: token.hash(),
                created_by: String::new(),
                created_at: WallTime(0),
                expires_at: NEVER,
                uses: 0,
                used_by: [].into(),
            };
            let (tokens, authorities) =
                ([(token.id.clone(), known)].into(), vec![authority("old", WallTime(1))]);
            *gate.ledger.write().access = Access { tokens, authorities, ..Access::default() };
            let mut request = Request::builder().uri(&path).body(Body::empty()).unwrap();
            if matches!(proof, Proof::Anonymous) {
                request.headers_mut().insert(AUTHORIZATION, token.to_text().parse().unwrap());
            }
            let origin = Origin { connection: 1, address: None, proof: proof.clone() };
            assert_eq!(
                gate.admit(&origin, &mut request).unwrap(),
                Requester::Client,
                "{path} is checked again"
            );
            gate.recheck(&origin, &path, request.headers()).unwrap();
            end(&mut gate.ledger.write().access);
            let refused = gate.recheck(&origin, &path, request.headers()).unwrap_err();
            assert!(refused.message().contains(why), "{path}: {refused}");
            let credential = request.extensions().get::<Credential>().unwrap();
            assert_eq!(gate.read(|ledger| credential.role(ADMIN, ledger, clock::wall())), None, "{why}");
        }
    }
}

#[test]
fn connections_of_nodes_are_closed_once_they_had_time_to_renew() {
    let gate = gate(None);
    let open = |certificate| Certified { number: 1, certificate, by_peer: true };
    let node = open(of_old_authority(managed("n2", Subject::Node(NodeId(2)))));
    let person = open(of_old_authority(managed("anna", Subject::Client(ADMIN))));
    gate.ledger.write().access.authorities = vec![authority("old", WallTime(1))];
    let are_closed = |at| [&node, &person].map(|open| sweep::has_ended(&gate, open, WallTime(at)));
    assert_eq!(are_closed(50_000), [false, false]);
    replace_authority(&mut gate.ledger.write().access, WallTime(50_000));
    assert_eq!((are_closed(50_000), are_closed(80_000)), ([false, true], [true, true]));
}

#[test]
fn no_member_is_cut_off_by_a_wrong_clock_or_by_a_certificate_that_it_cannot_renew() {
    let gate = gate(None);
    let ledger_time = gate.read(|ledger| ledger.clock);
    let is_closed = |proof, expires_at, by_peer| {
        let certificate = Arc::new(ClientCertificate {
            expires_at,
            authorities: Vec::new(),
            ..(*of_old_authority(proof)).clone()
        });
        sweep::has_ended(&gate, &Certified { number: 1, certificate, by_peer }, WallTime(ledger_time.0 + 9))
    };
    let node = || managed("n2", Subject::Node(NodeId(2)));
    assert!(is_closed(node(), ledger_time, true) && !is_closed(node(), WallTime(ledger_time.0 + 1), true));
    assert!(!is_closed(foreign("n2"), ledger_time, true) && !is_closed(foreign("n2"), ledger_time, false));
    assert!(is_closed(foreign("anna"), ledger_time, false) && !is_closed(foreign("n9"), NEVER, true));
    gate.ledger.write().access.enforced = true;
    assert!(is_closed(foreign("n9"), NEVER, true) && !is_closed(foreign("n2"), NEVER, true));
}
