//! The alert `ExportFailing`. It is made like one that another system posts, so that all agents with the same trouble
//! cause one alert, which ends some minutes after the last of them has reported it.

use cluster_core::time::{WallTime, span};
use holdfast_api::backend::Backend;
use holdfast_common::clock;
use holdfast_export::{Export, Numbers};
use holdfast_notify::text::rfc3339;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

const LOOK_EVERY: Duration = Duration::from_secs(60);
/// A receiver may be restarted or upgraded meanwhile.
const FAILING_MS: u64 = 5 * 60 * 1_000;

pub async fn watch(backend: Arc<Backend>) {
    loop {
        sleep(LOOK_EVERY).await;
        let (now, node) = (clock::wall(), &backend.identity.name);
        let found = backend.exports.numbers();
        let failing: Vec<Value> =
            found.filter_map(|(sending, numbers)| alert(&sending.export, &numbers, node, now)).collect();
        if !failing.is_empty()
            && let Err(why) = crate::alerts::post_own(&backend, &failing.into()).await
        {
            tracing::debug!(%why, "the alert about exports can't be written now");
        }
    }
}

/// `None` if the export works, or hasn't failed for long.
fn alert(export: &Export, numbers: &Numbers, node: &str, now: WallTime) -> Option<Value> {
    let (since, why) = numbers.trouble.as_ref().filter(|(since, _)| now.since_ms(*since) >= FAILING_MS)?;
    let (name, target, time) = (&export.name, export.target(), span(now.since_ms(*since)));
    Some(json!({
        "labels": {"alertname": "ExportFailing", "severity": "warning", "export": name},
        "annotations": {
            "summary": format!("The export {name} can't send to {target}"),
            "description": format!("{node} could send nothing for {time}: {why}. Other nodes may have the same trouble."),
        },
        "startsAt": rfc3339(*since),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_export::Records;

    #[test]
    fn only_a_long_trouble_is_reported() {
        let export = Export {
            name: "search".to_owned(),
            type_name: "elasticsearch",
            records: Records::ALL.into(),
            workloads: [].into(),
            timeout: Duration::from_secs(5),
            settings: [].into(),
        };
        let numbers =
            Numbers { trouble: Some((WallTime(1_000), "it is closed".into())), ..Numbers::default() };
        assert_eq!(alert(&export, &numbers, "n1", WallTime(61_000)), None);
        assert_eq!(alert(&export, &Numbers::default(), "n1", WallTime(900_000)), None);
        let fires = alert(&export, &numbers, "n1", WallTime(601_000)).unwrap();
        assert_eq!(fires["labels"]["export"], "search");
        let description = fires["annotations"]["description"].as_str().unwrap();
        assert!(description.starts_with("n1 could send nothing for 10 min"), "{description}");
    }
}
