//! What is answered.

use super::*;
use RecordType::{A, AAAA, AXFR, NS, SOA, SRV, TXT};
use cluster_core::ledger::{AddressSpec, CheckSpec, Ledger, PortProtocol, Probe};
use hickory_proto::{op::ResponseCode, rr::RData};
use holdfast_node::{snapshot::LiveState, testing::singleton};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use std::{collections::BTreeSet, time::Instant};

fn targets(answer: &Message) -> Vec<String> {
    data(&answer.answers).iter().map(|record| record.rsplit(' ').next().unwrap().to_owned()).collect()
}

#[test]
fn a_name_leads_to_the_hosts_that_serve_in_changing_order() {
    let mut stage = shop(3);
    let all = server(&stage);
    let answer = ask(&all, "wEb.SHOP.Internal", A);
    assert_eq!(data(&answer.answers), ["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
    assert_eq!(answer.queries[0].name.to_ascii(), "wEb.SHOP.Internal.");
    assert!(answer.authoritative && answer.answers.iter().all(|record| record.ttl == 1));
    let first = |_| ask(&all, "web.shop.internal", A).answers[0].data.to_string();
    assert_eq!((0..100).map(first).collect::<BTreeSet<_>>().len(), 3);
    Arc::make_mut(Arc::make_mut(&mut stage.live.members).get_mut(&NodeId(2)).unwrap()).state =
        LiveState::Suspect;
    assert_eq!(data(&ask(&server(&stage), "web.shop.internal", A).answers), ["10.0.0.1", "10.0.0.3"]);
}

#[test]
fn a_workload_with_addresses_has_those() {
    let (mut stage, mut db) = (shop(3), singleton("db"));
    db.addresses = ["10.0.0.100", "fd00::100"].map(|ip| AddressSpec::new(ip.parse().unwrap())).into();
    stage.play(Body::WorkloadsApplied { specs: vec![db], if_version: None });
    assert_eq!(data(&ask(&server(&stage), "db.shop.internal", A).answers), ["10.0.0.100"]);
    assert_eq!(data(&ask(&server(&stage), "db.shop.internal", AAAA).answers), ["fd00::100"]);
}

#[test]
fn srv_has_each_instance_and_each_host_once() {
    let answer = ask(&server(&shop(3)), "_http._tcp.web.shop.internal", SRV);
    let on = |node| format!("n{node}.node.shop.internal.");
    assert_eq!(targets(&answer).into_iter().collect::<BTreeSet<_>>(), [on(1), on(2), on(3)].into());
    assert_eq!(answer.answers.len(), 4);
    assert_eq!(data(&answer.additionals), ["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
}

#[test]
fn only_names_that_do_not_exist_get_nxdomain() {
    let server = server(&shop(3));
    let existing =
        ["", "web.", "idle.", "node.", "n1.node.", "_tcp.web.", "_http._tcp.web.", "_http._tcp.idle."];
    let missing =
        ["no.", "x.web.", "n9.node.", "_tcp.no.", "_sql._tcp.web.", "http._tcp.web.", "_http._udp.web."];
    for (names, code) in [(&existing[..], ResponseCode::NoError), (&missing, ResponseCode::NXDomain)] {
        for (name, kind) in names.iter().flat_map(|name| [(name, AAAA), (name, TXT)]) {
            let answer = ask(&server, &format!("{name}shop.internal"), kind);
            assert_eq!((answer.response_code, answer.answers.len()), (code, 0), "{name}");
            let soa = &answer.authorities[0];
            assert!(soa.ttl == 1 && matches!(&soa.data, RData::SOA(soa) if soa.minimum == 1));
        }
    }
    assert_eq!(ask(&server, "idle.shop.internal", A).response_code, ResponseCode::NoError);
    assert_eq!(ask(&server, "shop.internal", SOA).answers.len(), 1);
    assert_eq!(data(&ask(&server, "shop.internal", NS).answers), ["n1.node.shop.internal."]);
}

#[test]
fn other_domains_are_refused_and_an_agent_without_a_ledger_fails() {
    let mut stage = shop(3);
    for (name, kind) in
        [("example.com", A), ("internal", NS), ("web.myshop.internal", A), ("shop.internal", AXFR)]
    {
        assert_eq!(ask(&server(&stage), name, kind).response_code, ResponseCode::Refused, "{name}");
    }
    stage.ledger = Ledger::default();
    assert_eq!(ask(&server(&stage), "web.shop.internal", A).response_code, ResponseCode::ServFail);
}

#[test]
fn odd_names_of_clusters_nodes_and_workloads_resolve() {
    let mut stage = shop(5);
    stage.me.cluster_name = "My_Shop..eu.".into();
    let long = "x".repeat(64);
    for (node, name) in (1..).zip(["Web", "web", "DB_1.example.com", &long, "a..b."]) {
        stage.ledger.nodes.get_mut(&NodeId(node)).unwrap().profile.name = name.into();
    }
    stage.play(Body::WorkloadsApplied { specs: vec![replicas("node", 1)], if_version: None });
    stage.place("node", 2);
    let server = server(&stage);
    let of = |name: &str| ask(&server, &format!("{name}.my_shop.eu.internal"), A);
    let bytes =
        server.reply(&question("_http._tcp.web.my_shop.eu.internal", SRV, Some(4_096)), UDP).unwrap().bytes;
    let targets = targets(&Message::from_vec(&bytes).unwrap());
    let reached = targets.iter().flat_map(|name| data(&ask(&server, name.trim_end_matches('.'), A).answers));
    assert_eq!(reached.collect::<BTreeSet<_>>().len(), 5, "{targets:?}");
    assert_eq!(data(&of("db_1.example.com.node").answers), ["10.0.0.3"]);
    assert_eq!(of("example.com.node").response_code, ResponseCode::NoError);
    assert_eq!([data(&of("node").answers), data(&of("web.node").answers)], [["10.0.0.2"]; 2]);
    assert_eq!(ask(&server, "_http._tcp.node.my_shop.eu.internal", SRV).answers.len(), 1);
}

#[tokio::test]
async fn a_host_that_announces_a_name_is_looked_up() {
    let mut stage = shop(3);
    stage.ledger.nodes.get_mut(&NodeId(2)).unwrap().profile.address = "localhost:7400".into();
    let bytes = server(&stage).complete_reply(&question("web.shop.internal", A, None), UDP).await.unwrap();
    assert_eq!(data(&Message::from_vec(&bytes).unwrap().answers), ["10.0.0.1", "10.0.0.3", "127.0.0.1"]);
    // Before the lookup has ended.
    assert_eq!(ask(&server(&stage), "n2.node.shop.internal", A).response_code, ResponseCode::ServFail);
    assert_eq!(ask(&server(&stage), "web.shop.internal", AAAA).response_code, ResponseCode::NoError);
}

#[test]
fn long_answers_keep_whole_records_and_lose_additional_ones_first() {
    let server = server(&shop(100));
    let get = |name, kind, payload, transport| {
        let bytes = server.reply(&question(name, kind, payload), transport).unwrap().bytes;
        let answer = Message::from_vec(&bytes).unwrap();
        assert_eq!(answer.edns.is_some(), payload.is_some());
        (bytes.len(), answer.answers.len(), answer.truncation)
    };
    let (web, service) = ("web.shop.internal", "_http._tcp.web.shop.internal");
    assert_eq!(get(web, A, None, UDP), (499, 29, true));
    assert_eq!(get(web, A, Some(4_096), UDP), (1_646, 100, false));
    assert_eq!(get(web, A, None, Transport::Tcp), (1_635, 100, false));
    assert!(matches!(
        get(web, A, Some(4_096), Transport::Udp { from: [192, 0, 2, 1].into() }),
        (..=1_232, _, true)
    ));
    assert!(matches!(get(service, SRV, None, UDP), (..=512, 10.., true)));
    assert!(matches!(get(service, SRV, Some(4_600), UDP), (..=4_600, 101, false)));
}

#[test]
fn garbage_gets_an_error_or_nothing() {
    let server = server(&shop(3));
    let good = question("_http._tcp.web.shop.internal", SRV, Some(1_232));
    let code = |bytes: &[u8]| {
        server
            .reply(bytes, UDP)
            .map(|reply| u16::from(Message::from_vec(&reply.bytes).unwrap().response_code))
    };
    let with = |at: usize, byte: u8| [&good[..at], &[byte], &good[at + 1..]].concat();
    assert_eq!([code(&good[..5]), code(&with(2, 0x80))], [None, None], "an answer is never answered");
    assert_eq!(code(&good[..20]), Some(ResponseCode::FormErr.into()));
    assert_eq!(code(&with(2, 5 << 3)), Some(ResponseCode::NotImp.into()));
    assert_eq!(code(&with(good.len() - 5, 1)), Some(ResponseCode::BADVERS.into()));
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..5_000 {
        code(&with(random.random_range(0..good.len()), random.random()));
    }
}

#[test]
fn an_answer_takes_less_than_a_millisecond_among_ten_thousand_workloads() {
    let mut stage = shop(3);
    let web = stage.ledger.workloads["web"].clone();
    for number in 0..10_000 {
        stage.ledger.workloads.insert(format!("w{number}"), web.clone());
    }
    let server = server(&stage);
    for (name, kind) in [("w9999", A), ("_http._tcp.w5000", SRV), ("none", A), ("none.node", A)] {
        let question = question(&format!("{name}.shop.internal"), kind, Some(1_232));
        let measure = |_| {
            let began = Instant::now();
            server.reply(&question, UDP).unwrap();
            began.elapsed()
        };
        let mut times: Vec<_> = (0..101).map(measure).collect();
        times.sort_unstable();
        println!("{kind} {name}: {:?}", times[50]);
        assert!(times[50].as_micros() < 1_000);
    }
}

#[test]
fn nslookup_accepts_only_the_answers_for_the_clusters_domain() {
    let server = server(&shop(3));
    for (name, is_final) in [("web.shop.internal", true), ("no.shop.internal", true), ("example.org", false)]
    {
        assert_eq!(ask(&server, name, A).recursion_available, is_final, "{name}");
    }
}

#[test]
fn srv_follows_the_protocol_and_the_checked_address_of_a_port() {
    let mut stage = shop(3);
    let mut spec = singleton("vpn");
    spec.ports = [("tunnel".into(), 1_194), ("admin".into(), 81)].into();
    spec.port_protocols.insert("tunnel".into(), PortProtocol::Udp);
    spec.addresses.push(AddressSpec::new([10, 0, 0, 100].into()));
    spec.alert_checks.push(CheckSpec::new(Probe::Tcp("10.0.0.100:81".into())));
    stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
    stage.place("vpn", 2);
    let srv = |port: &str| ask(&server(&stage), &format!("{port}.vpn.shop.internal"), SRV);
    assert_eq!(data(&srv("_tunnel._udp").answers), ["1 1 1194 n2.node.shop.internal."]);
    assert_eq!(srv("_tunnel._tcp").response_code, ResponseCode::NXDomain);
    assert_eq!(targets(&srv("_admin._tcp")), ["vpn.shop.internal."]);
    assert_eq!(data(&srv("_admin._tcp").additionals), ["10.0.0.100"]);
}
