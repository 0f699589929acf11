//! The grid of workloads and hosts.

use super::{
    Grid, Standings, overview,
    tests::{frame, node_of, status_of, workload_of},
};
use crate::Language;
use cluster_core::{
    protection::Standing,
    text::{
        Text,
        catalogue::{general, protection},
    },
};
use holdfast_language::facts;
use holdfast_proto::{
    timestamp,
    v1::{self, ProtectionState},
};

fn workload(name: &str, state: ProtectionState, reasons: &[Text]) -> v1::Workload {
    let protection = v1::Protection {
        state: state.into(),
        successors: if state == ProtectionState::Protected { vec!["n2".into()] } else { Vec::new() },
        reasons: facts::sentences(reasons),
        reasons_facts: facts::of_each(reasons),
        ..v1::Protection::default()
    };
    v1::Workload { protection: Some(protection), ..workload_of(name, 2) }
}

fn cluster(hosts: usize, workloads: Vec<v1::Workload>) -> v1::GetStatusResponse {
    status_of((1..=hosts).map(|n| node_of(&format!("n{n}"), v1::NodeState::Alive)).collect(), workloads)
}

fn page(language: Language, status: &v1::GetStatusResponse) -> String {
    let standing = |host: &str| match host {
        "n1" => Standing::Runs,
        "n2" => Standing::Confirms,
        "n3" => Standing::Successor,
        "n4" => Standing::Excluded("<program> is missing".into()),
        _ => Standing::Excluded(protection::NO_COPY.text()),
    };
    let grid = Grid::new(status, |_| Standings {
        hosts: status.nodes.iter().map(|node| (node.name.clone(), standing(&node.name))).collect(),
        omitted: 0,
    });
    overview(&frame(language, "/"), status, &grid, &[], &[], &[].into())
}

#[track_caller]
fn assert_in_order(page: &str, texts: &[&str]) {
    let mut rest = page;
    for text in texts {
        rest = rest.split_once(text).unwrap_or_else(|| panic!("{text}: {page}")).1;
    }
}

#[test]
fn each_host_has_a_cell_and_each_exclusion_a_reason() {
    let mut status = cluster(5, vec![workload("db", ProtectionState::Protected, &[])]);
    let reason = "n4</a> can't take over: &lt;program&gt; is missing";
    let texts = [">protected<", ">running ×2<", ">confirms writes<", ">can take over<", "fd00::9", reason];
    assert_in_order(&page(Language::English, &status), &texts);
    assert_in_order(&page(Language::Chinese, &status), &["受保护", "确认写入", "可接管", "n5</a> 无法接管"]);

    status.leader = None;
    let page = page(Language::English, &status);
    assert!(
        page.contains("last seen here") && !page.contains("take over") && !page.contains("protected"),
        "{page}"
    );
}

#[test]
fn no_failover_is_promised_during_maintenance() {
    let mut db = workload(
        "db",
        ProtectionState::Suspended,
        &[protection::MAINTENANCE.with(&[&"holdfast maintenance off"])],
    );
    db.maintenance_until = Some(timestamp(1_000));
    for hosts in [3, 200] {
        let mut status = cluster(hosts, vec![db.clone()]);
        for of_cluster in [None, db.maintenance_until] {
            status.maintenance_until = of_cluster;
            let page = page(Language::English, &status);
            assert!(
                page.matches("In maintenance").count() == 1 && !page.contains("tile successor"),
                "{page}"
            );
        }
    }
}

#[test]
fn a_large_cluster_shows_its_risks_first_and_groups_its_hosts() {
    let mut workloads: Vec<_> =
        (0..100).map(|n| workload(&format!("w{n}"), ProtectionState::Protected, &[])).collect();
    let reasons = [protection::NO_SUCCESSOR.text(), general::DETAIL.with(&[&"n4", &"<program> is missing"])];
    workloads.extend([workload("risky", ProtectionState::AtRisk, &reasons), workload_of("down", 0)]);
    let page = page(Language::English, &cluster(200, workloads));
    assert_in_order(
        &page,
        &[
            "1 workload is at risk.",
            "workload-down",
            "class=\"outage\">&lt;script",
            "workload-risky",
            "no other host",
            "is missing",
            "and 193 more",
            "workload-w0",
            "All 102",
        ],
    );
    assert!(!page.contains("n4: "), "a reason is given once: {page}");
    assert!(page.len() < 60_000, "{}", page.len());
}

#[test]
fn a_fresh_backup_of_one_replica_does_not_hide_the_others() {
    let now_ms = frame(Language::English, "/").now_ms;
    let backup =
        |age_ms: u64| v1::Backup { taken_at: Some(timestamp(now_ms - age_ms)), ..v1::Backup::default() };
    let mut status = cluster(3, vec![workload("db", ProtectionState::None, &[])]);
    assert!(!page(Language::English, &status).contains("backup"), "it has no data");
    status.workloads[0].instances[0].backup = Some(backup(5_000));
    status.workloads[0].instances[1].newest_data = Some(v1::NewestData::default());
    assert_in_order(&page(Language::English, &status), &["No backup recorded"]);
    status.workloads[0].instances[1].backup = Some(backup(125_000));
    status.workloads[0].instances[1].backup_error = Some("the repository is full".into());
    assert_in_order(&page(Language::English, &status), &["Last backup 2 min 5 s ago", "backups fail"]);
}
