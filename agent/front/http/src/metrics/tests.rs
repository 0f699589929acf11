//! Tests the names of the metrics, and that a large cluster has them quickly.

use super::*;
use cluster_core::{
    ids::{FailureId, NodeId},
    ledger::{Body, Failure, Method, Subject},
};
use holdfast_api::testing::Agents as _;
use holdfast_export::{Export, Records};
use holdfast_export_feed::Exports;
use holdfast_node::testing::{SharedLedger, TestCluster, identity, node_up, singleton};
use rustix::time::{ClockId, clock_gettime};

const RULES: &str = include_str!("../../../../../deploy/prometheus/holdfast-rules.yml");
const BOARD: &str = include_str!("../../../../../deploy/grafana/holdfast.json");
const DOCS: &str = include_str!("../../../../../docs/reference/monitoring.md");

fn page(stage: &TestCluster, recoveries: &Recoveries, scope: MetricsScope) -> String {
    let agent = SharedLedger::of(stage).agent(1, stage.live.clone());
    classic(&render(&agent.backend, recoveries, scope).unwrap())
}

/// The metrics of a page, by the names of their families.
fn families(page: &str) -> BTreeSet<&str> {
    page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect()
}

/// The words of a text that could be names of metrics or of recording rules.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':');
    words.filter(|word| word.contains("holdfast_") || word.starts_with("process_"))
}

/// The metrics of an agent with exports.
fn page_of_exports() -> String {
    let export = Export {
        name: "logs".to_owned(),
        type_name: "syslog",
        records: Records::ALL.into(),
        workloads: [].into(),
        timeout: std::time::Duration::from_secs(5),
        settings: [].into(),
    };
    let mut registry = Registry::default();
    exports::describe(registry.sub_registry_with_prefix("holdfast"), &Exports::new(&[export]));
    let mut text = String::new();
    encode(&mut text, &registry).unwrap();
    classic(&text)
}

#[test]
fn rules_and_board_use_only_metrics_that_exist() {
    let page =
        page(&TestCluster::healthy(), &Recoveries::default(), MetricsScope::Cluster) + &page_of_exports();
    let exported = families(&page);
    let recorded: BTreeSet<&str> =
        RULES.lines().filter_map(|line| line.trim().strip_prefix("- record: ")).collect();
    assert!(recorded.len() > 2);
    for text in [RULES, BOARD] {
        let mut used = 0;
        for name in names(text).filter(|name| !recorded.contains(name)) {
            let family = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
            assert!(
                exported.contains(name) || family.is_some_and(|f| exported.contains(f)),
                "{name} isn't exported"
            );
            used += 1;
        }
        assert!(used > 10);
    }
}

#[test]
fn every_metric_is_documented() {
    let page = page(&TestCluster::healthy(), &Recoveries::default(), MetricsScope::Cluster);
    let rows =
        DOCS.lines().filter(|line| line.starts_with("| `holdfast_") || line.starts_with("| `process_"));
    let documented: BTreeSet<&str> =
        rows.flat_map(|row| names(row.split('|').nth(1).unwrap_or_default())).collect();
    assert_eq!(documented, families(&page));
}

#[test]
fn a_recovery_is_counted_once() {
    let (mut stage, recoveries) = (TestCluster::healthy(), Recoveries::default());
    let count = |stage: &TestCluster| {
        let page = page(stage, &recoveries, MetricsScope::Agent);
        let of = |name: &str| {
            let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.unwrap_or_else(|| panic!("no {name} in {page}")).to_owned()
        };
        let [total, within, all] = ["failures_total", "recovery_seconds_bucket", "recovery_seconds_count"];
        let le = "{le=\"3.0\",subject=\"node\"}";
        [
            format!("{total}{{subject=\"node\"}}"),
            format!("{within}{le}"),
            format!("{all}{{subject=\"node\"}}"),
        ]
        .map(|name| of(&format!("holdfast_{name}")))
    };
    assert_eq!(count(&stage), ["0", "0", "0"]);
    let (now, subject) = (clock::wall(), Subject::Node(NodeId(2)));
    let ended = |seconds: u64| Failure {
        last_seen_at: now,
        recovered_at: Some(WallTime(now.0 + seconds * 1_000)),
        ..Failure::new(subject.clone(), "n2".into(), Method::Heartbeat)
    };
    stage.ledger.failures.insert(FailureId(90), ended(2));
    assert_eq!(count(&stage), ["1", "1", "1"]);
    stage.ledger.failures.insert(FailureId(91), ended(40));
    assert_eq!(count(&stage), ["2", "1", "2"]);
    // The ledger forgets a failure, and keeps only its subject's total.
    stage.ledger.failures.remove(&FailureId(90));
    stage.ledger.folded.entry(subject).or_default().failures = 1;
    assert_eq!(count(&stage), ["2", "1", "2"]);
}

#[test]
fn a_large_cluster_has_its_metrics_quickly_and_one_agent_has_few() {
    const NODES: u64 = 1_000;
    const WORKLOADS: u64 = 5_000;
    let mut stage = TestCluster::founded();
    for id in 4..=NODES {
        stage.play(node_up(id, 1));
        let heard = std::sync::Arc::new(holdfast_node::testing::heard(id));
        std::sync::Arc::make_mut(&mut stage.live.members).insert(NodeId(id), heard);
    }
    let specs = (0..WORKLOADS).map(|number| singleton(&format!("workload-{number:04}"))).collect();
    stage.play(Body::WorkloadsApplied { specs, if_version: None });
    for number in 0..WORKLOADS {
        stage.place(&format!("workload-{number:04}"), number % NODES + 1);
    }
    let used = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
    };
    let recoveries = Recoveries::default();
    let before = used();
    let whole = page(&stage, &recoveries, MetricsScope::Cluster);
    let took = used() - before;
    let series = |text: &str| text.lines().filter(|line| !line.starts_with('#')).count();
    assert!(series(&whole) > 25_000, "{}", series(&whole));
    assert!(whole.contains(&format!("holdfast_nodes{{state=\"alive\"}} {NODES}\n")));
    assert!(whole.contains("holdfast_node_instances{node=\"n7\"} 5\n"));
    // An optimised build takes a tenth of this time.
    assert!(took < 3.0, "{took} s");
    let own = page(&stage, &recoveries, MetricsScope::Agent);
    assert!(series(&own) < 150 && !own.contains(&identity(7).name), "{own}");
}

#[test]
fn the_scope_is_a_parameter() {
    assert_eq!(MetricsScope::parse(None), Ok(MetricsScope::Cluster));
    assert_eq!(MetricsScope::parse(Some("a=b&scope=agent")), Ok(MetricsScope::Agent));
    assert!(MetricsScope::parse(Some("scope=node")).unwrap_err().contains("\"agent\""));
}
