//! What anybody can send to the HTTP server: alerts as to an Alertmanager, and links for acknowledging.

use super::{Target, cluster::Cluster, texts};
use cluster_core::{
    ids::FailureId,
    ledger::{AlertingConfig, Body, Ledger, LinkKey},
    time::WallTime,
};
use holdfast_http::posted::{news, parse};
use holdfast_notify::link::Links;

pub const ALERTS: Target = Target { name: "posted_alerts", run: posted_alerts, examples: posts };
pub const LINK: Target = Target { name: "link", run: link, examples: tokens };

const NOW: WallTime = WallTime(1_700_000_100_000);

/// The same alerts are posted, repeated and posted at another time.
pub fn posted_alerts(data: &[u8]) {
    let mut cluster = Cluster::new();
    for now in [NOW, WallTime(NOW.0 + 60_000), WallTime(NOW.0 + 900_000)] {
        let Ok(post) = parse(data, now) else { return };
        for body in news(&cluster.ledger, now, post.alerts) {
            cluster.apply(body, now);
        }
    }
    cluster.lead();
}

pub fn link(data: &[u8]) {
    let ledger = with_links();
    let links = Links::of(&ledger).expect("links are enabled");
    let _ = links.read(&String::from_utf8_lossy(data), NOW);
}

fn with_links() -> Ledger {
    let mut cluster = Cluster::new();
    let ack_url = Some("https://holdfast.example.com".to_owned());
    let config = Box::new(AlertingConfig { ack_url, ..AlertingConfig::default() });
    cluster.apply(Body::AlertingApplied { config, link_key: Some(LinkKey([9; 32])) }, NOW);
    cluster.ledger
}

fn posts() -> Vec<Vec<u8>> {
    texts(&[
        r#"[{"labels":{"alertname":"DiskFull","severity":"page","instance":"db-1:9100","job":"node","empty":""},
            "annotations":{"summary":"db-1 is full","description":"97 % of /","runbook_url":"https://x"},
            "startsAt":"2023-11-14T22:00:00.5Z","endsAt":"2023-11-14T22:17:20+00:00",
            "generatorURL":"http://prometheus:9090/graph"}]"#,
        r#"[{"labels":{"alertname":"A"}},{"labels":{"alertname":"B"},"endsAt":"0001-01-01T00:00:00Z"},{"labels":{}}]"#,
        r#"[{"labels":{"alertname":"A"},"startsAt":"2023-11-14T22:15:00Z","endsAt":"2023-11-14T22:16:00Z"}]"#,
        "[]",
    ])
}

fn tokens() -> Vec<Vec<u8>> {
    let ledger = with_links();
    let links = Links::of(&ledger).expect("links are enabled");
    let url = |told_at| links.url(FailureId(7), "ops", WallTime(told_at));
    let token = |url: String| url.rsplit('/').next().unwrap_or_default().as_bytes().to_vec();
    vec![token(url(NOW.0)), token(url(0))]
}
