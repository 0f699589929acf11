//! Which instances serve, which host owns an address, and what the hosts report about it.

use crate::ledger::tests::*;
use core::{net::IpAddr, time::Duration};

const IP: IpAddr = IpAddr::V4(core::net::Ipv4Addr::new(10, 9, 9, 100));

fn with_address(spec: WorkloadSpec) -> WorkloadSpec {
    WorkloadSpec { addresses: vec![AddressSpec::new(IP)], ..spec }
}

/// Three replicas on n1 to n3. That on n2 has started first, and that on n1 last.
fn web() -> Script {
    let mut script = Script::with(&["n1", "n2", "n3"]);
    script.apply(with_address(replicas("web", 3)));
    for (index, node) in [(1, "n2"), (2, "n3"), (0, "n1")] {
        script.now_ms += 1_000;
        script.place("web", index, node);
        script.report_running("web", index);
    }
    script
}

fn candidates(script: &Script) -> Vec<String> {
    let all = script.ledger.address_candidates(&script.ledger.workloads["web"], IP);
    all.into_iter().map(|node| script.ledger.node_name(node)).collect()
}

fn report(script: &mut Script, index: u32, hardware: Option<Hardware>, problem: Option<AddressProblem>) {
    let statuses =
        vec![AddressStatus { ip: IP, is_held: hardware.is_some(), hardware, problem, arrival: None }];
    script.ok(script.instance_report("web", index, Report::Addresses { statuses }));
}

fn refusal(script: &mut Script, body: Body) -> String {
    let Reply::Rejected(rejection) = script.propose(body) else { panic!("it was accepted") };
    rejection.message.to_string()
}

#[test]
fn the_host_that_has_served_longest_owns_the_address() {
    let mut script = web();
    assert_eq!(candidates(&script), ["n2", "n3", "n1"]);
    script.ok(script.instance_report("web", 1, Report::Starting));
    assert_eq!(candidates(&script), ["n3", "n1"]);
    script.now_ms += 1_000;
    let started_at = WallTime(script.now_ms);
    script.ok(script.instance_report("web", 1, Report::Running { pid: 9, started_at, unconfined: false }));
    assert_eq!(candidates(&script), ["n3", "n1", "n2"]);
    script.ok(Body::NodeDraining { node: id("n3") });
    assert_eq!(candidates(&script), ["n1", "n2", "n3"]);
    script.ok(Body::NodeStops { node: id("n1") });
    assert_eq!(candidates(&script), ["n2", "n3"]);
    script.ok(Body::WorkloadStopped { name: "web".to_owned() });
    assert_eq!(candidates(&script), [""; 0]);
}

#[test]
fn a_host_that_cant_set_the_address_is_trouble_only_if_no_other_one_can() {
    let mut script = web();
    let trouble =
        |script: &Script| script.ledger.address_trouble(&script.ledger.workloads["web"], IP).is_some();
    report(&mut script, 1, None, Some(AddressProblem::NoSubnet));
    assert_eq!((candidates(&script)[0].as_str(), trouble(&script)), ("n3", false));
    report(&mut script, 2, Some(Hardware([3; 6])), Some(AddressProblem::Deleted));
    assert!(!trouble(&script));
    report(&mut script, 2, None, Some(AddressProblem::NoSubnet));
    report(&mut script, 0, None, Some(AddressProblem::NoSubnet));
    assert!(trouble(&script));
}

#[test]
fn the_last_holder_is_known_after_its_instance_is_gone() {
    let mut script = web();
    report(&mut script, 1, Some(Hardware([2; 6])), None);
    assert_eq!(script.ledger.events.back().unwrap().summary, "the address 10.9.9.100 of web is on n2");
    script.ok(Body::WorkloadStopped { name: "web".to_owned() });
    script.report_ended("web", 1);
    let workload = &script.ledger.workloads["web"];
    assert!(workload.address_holders(IP).is_empty());
    assert_eq!(script.ledger.address_predecessors(workload, IP), [Hardware([2; 6])].into());
}

#[test]
fn an_address_belongs_to_one_workload_and_to_no_node() {
    let mut script = web();
    let applied = |specs: &[WorkloadSpec]| Body::WorkloadsApplied { specs: specs.to_vec(), if_version: None };
    let db = with_address(singleton("db"));
    assert!(
        refusal(&mut script, applied(core::slice::from_ref(&db)))
            .contains("is the address of the workload web")
    );
    script.ok(applied(&[db, replicas("web", 3)]));
    let back = Body::WorkloadRolledBack { name: "web".to_owned(), to: None, failed: None };
    assert!(refusal(&mut script, back).contains("is the address of the workload db"));
    script.ok(Body::WorkloadDeleted { name: "db".to_owned() });
    script.ledger.nodes.get_mut(&id("n1")).unwrap().profile.address = format!("{IP}:7400");
    assert!(refusal(&mut script, applied(&[with_address(singleton("other"))])).contains("of the node n1"));
}

#[test]
fn an_address_restarts_nothing_and_a_stop_waits_only_if_that_helps() {
    let (plain, web) = (replicas("web", 3), with_address(replicas("web", 3)));
    assert!(!plain.needs_new_instance(&web));
    let waits = [plain.drain_wait(true), web.drain_wait(true), web.drain_wait(false)];
    assert_eq!(waits.map(|wait| wait.as_secs()), [0, 3, 0]);
    assert_eq!(with_address(singleton("db")).drain_wait(true), Duration::ZERO);
    assert_eq!(WorkloadSpec { drain_wait_ms: Some(7_000), ..plain }.drain_wait(false).as_secs(), 7);
}
