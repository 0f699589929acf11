//! Long lists, and rows that would look equal.

use super::tests::Site;
use cluster_core::{
    ids::NodeId,
    ledger::{AlertingConfig, Body, Severity, Subject},
};
use holdfast_node::testing::TestCluster;

fn raise(stage: &mut TestCluster, name: &str, severity: Severity, labels: &[(&str, &str)]) {
    stage.play(Body::AlertRaised {
        name: name.into(),
        severity,
        dedup_key: format!("{name}/{labels:?}"),
        failure: None,
        labels: labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        summary: "it is broken".into(),
        description: "".into(),
    });
}

#[tokio::test]
async fn a_flood_of_alerts_hides_no_other_one() {
    let mut stage = TestCluster::healthy();
    raise(&mut stage, "DatabaseDown", Severity::Critical, &[]);
    raise(&mut stage, "DiskFull", Severity::Warning, &[]);
    for n in 0..120 {
        raise(&mut stage, "PingFails", Severity::Warning, &[("instance", &format!("host{n}x"))]);
    }
    let site = Site::of(&stage).await;
    for path in ["/", "/alerts"] {
        let (_, page) = site.get(path, &[]).await;
        let [worst, rare, flood] =
            ["DatabaseDown", "DiskFull", "PingFails"].map(|name| page.find(name).unwrap());
        assert!(worst < rare && rare < flood, "{page}");
    }
    for (path, language, text, alerts) in [
        ("/", "en", "117 more of PingFails", 0),
        ("/alerts", "en", "/alerts?page=2", 50),
        ("/alerts?page=3", "en", "host0x", 22),
        ("/alerts?q=instance%3Dhost7x", "en", "host7x", 1),
        ("/alerts?q=严重", "zh", "DatabaseDown", 1),
        ("/alerts?ended=1", "en", "Nothing matches.", 0),
        ("/events?q=host7x", "en", "instance=host7x", 0),
    ] {
        let (_, page) = site.get(path, &[("accept-language", language)]).await;
        assert!(page.contains(text) && page.matches("<article").count() == alerts, "{path}: {page}");
    }
}

#[tokio::test]
async fn alerts_have_the_label_that_differs_and_their_runbook() {
    let mut stage = TestCluster::healthy();
    let config = AlertingConfig { runbooks: Some("https://wiki/".into()), ..AlertingConfig::default() };
    stage.play(Body::AlertingApplied { config: Box::new(config), link_key: None });
    for queue in ["mails", "orders"] {
        raise(&mut stage, "Stuck", Severity::Warning, &[("app", "shop"), ("queue", queue)]);
    }
    let site = Site::of(&stage).await;
    for path in ["/", "/alerts", "/events"] {
        let (_, page) = site.get(path, &[]).await;
        for text in [">queue=mails<", ">queue=orders<", "href=\"https://wiki/Stuck\""] {
            assert!(page.contains(text), "{path}, {text}: {page}");
        }
    }
}

#[tokio::test]
async fn failures_are_found() {
    let mut stage = TestCluster::healthy();
    stage.die(2);
    stage.play(Body::FailureOpened { subject: Subject::Node(NodeId(2)), caused_by: None });
    let site = Site::of(&stage).await;
    for (query, is_found) in
        [("q=n2", true), ("q=n3", false), ("node=n2&open=1", true), ("workload=n2", false)]
    {
        let (_, page) = site.get(&format!("/failures?{query}"), &[]).await;
        assert_eq!(page.contains("<tr id=\"failure-"), is_found, "{query}: {page}");
    }
}
