//! Parses alerts that are posted as to Alertmanager's API (version 2), and compares them with the ledger.
//!
//! Alerting systems repeat firing alerts about every minute, and to every agent that they know. Only changes become
//! entries in the ledger: an alert that isn't firing there, a resolution, and a different time until which alerts last.
//! The new times of all alerts in a post are one entry. An alert keeps the text of its first post, since the values in
//! it change with every post. `alerts` serves HTTP and writes the entries.

use cluster_core::{
    alerting::EXTENSION_WORTH_MS,
    any_error::{AnyError, Context as _, bail, format_err},
    ledger::{Alert, Body, Ledger, POSTED_PREFIX, Severity},
    limits::{LABELS_MAX, NAME_BYTES, POSTED_LASTS_MAX_MS, SENTENCE_BYTES, clip},
    text::catalogue::ends,
    time::WallTime,
};
use holdfast_common::limits::{ALERT_LABEL_BYTES, ALERT_LASTS, ALERTS_PER_POST};
use holdfast_notify::sign;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The labels that identify an alert's subject best, for alerts without a summary.
const SUBJECT_LABELS: [&str; 7] = ["instance", "node", "host", "namespace", "pod", "service", "job"];
/// How many labels the summary of such an alert has.
const SUMMARY_LABELS: usize = 3;

/// A posted alert before it is checked. Other fields are ignored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Raw {
    labels: BTreeMap<String, String>,
    annotations: Option<BTreeMap<String, String>>,
    starts_at: Option<String>,
    ends_at: Option<String>,
    #[serde(rename = "generatorURL")]
    generator_url: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Posted {
    pub name: String,
    pub severity: Severity,
    /// Computed from all labels, so that every post of the same alert has the same key.
    pub dedup_key: String,
    /// The labels without those that have a field of their own.
    pub labels: BTreeMap<String, String>,
    pub summary: String,
    pub description: String,
    pub runbook: Option<String>,
    /// When the alert began, by the sender's clock.
    pub began_at: Option<WallTime>,
    /// When the alert ends if it isn't posted again. In the past if it is resolved.
    pub until: WallTime,
}

#[derive(Debug, Default)]
pub struct Post {
    /// One alert for each set of labels. The last one counts.
    pub alerts: Vec<Posted>,
    /// An error for each invalid alert, with its place in the list.
    pub refused: Vec<String>,
}

/// Parses a post. An invalid alert doesn't affect the others.
///
/// # Errors
/// The body isn't a list of alerts, or the list is too long.
pub fn parse(body: &[u8], now: WallTime) -> Result<Post, AnyError> {
    let raw: Vec<Value> = serde_json::from_slice(body)
        .context("this isn't a JSON list of alerts as Alertmanager's API (v2) takes them")?;
    if raw.len() > ALERTS_PER_POST {
        bail!("{} alerts are too many; post at most {ALERTS_PER_POST} at once", raw.len());
    }
    let (mut alerts, mut refused) = (BTreeMap::new(), Vec::new());
    for (i, raw) in raw.into_iter().enumerate() {
        let raw = serde_json::from_value(raw).context("can't be read");
        match raw.and_then(|raw| posted(raw, now)) {
            Ok(posted) => drop(alerts.insert(posted.dedup_key.clone(), posted)),
            Err(why) => refused.push(format!("alert {} of the list {why}", i + 1)),
        }
    }
    Ok(Post { alerts: alerts.into_values().collect(), refused })
}

fn posted(raw: Raw, now: WallTime) -> Result<Posted, AnyError> {
    let mut labels = raw.labels;
    // An empty label counts as missing, as in Alertmanager.
    labels.retain(|name, value| !name.is_empty() && !value.is_empty());
    let dedup_key = format!("{POSTED_PREFIX}{}", fingerprint(&labels));
    let name = labels.remove("alertname").context("has no label alertname; every alert needs one")?;
    let posted_severity = labels.remove("severity");
    let severity = severity(posted_severity.as_deref());
    let annotations = raw.annotations.unwrap_or_default();
    let annotation = |key: &str| annotations.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
    let summary = annotation("summary").or_else(|| annotation("description"));
    let summary = summary.map_or_else(|| named(&name, &labels), |text| clip(text, SENTENCE_BYTES));
    let link = raw.generator_url.as_deref().map(str::trim).filter(|url| !url.is_empty());
    let description: Vec<&str> = annotation("description").into_iter().chain(link).collect();
    let time =
        |name, text: Option<&String>| text.map(|text| moment(name, text)).transpose().map(Option::flatten);
    let began_at = time("startsAt", raw.starts_at.as_ref())?;
    let ends_at = time("endsAt", raw.ends_at.as_ref())?;
    if began_at.zip(ends_at).is_some_and(|(began_at, ends_at)| ends_at < began_at) {
        bail!("ends before it starts: its endsAt is before its startsAt");
    }
    // Conditions and silences can use the severity as it was posted, such as `page`.
    if let Some(word) = posted_severity.filter(|word| word != severity.name()) {
        labels.insert("severity".to_owned(), word);
    }
    Ok(Posted {
        began_at: began_at.filter(|began_at| *began_at <= now),
        severity,
        dedup_key,
        summary,
        description: description.join("\n"),
        runbook: annotation("runbook_url").map(str::to_owned),
        until: until(ends_at, now),
        labels: bounded(labels),
        name: clip(&name, NAME_BYTES),
    })
}

fn severity(label: Option<&str>) -> Severity {
    match label.map(str::to_ascii_lowercase).as_deref() {
        Some("critical" | "page") => Severity::Critical,
        Some("info") => Severity::Info,
        _ => Severity::Warning,
    }
}

/// A hash of all labels. The length of each text comes before it, so that no two sets have the same bytes.
fn fingerprint(labels: &BTreeMap<String, String>) -> String {
    let texts = labels.iter().flat_map(|(name, value)| [name, value]);
    let bytes = texts.fold(Vec::new(), |mut bytes, text| {
        bytes.extend_from_slice(&(text.len() as u64).to_be_bytes());
        bytes.extend_from_slice(text.as_bytes());
        bytes
    });
    sign::sha256_hex(bytes)[..32].to_owned()
}

fn bounded(labels: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let bounded = labels.into_iter().take(LABELS_MAX);
    bounded.map(|(name, value)| (clip(&name, NAME_BYTES), clip(&value, ALERT_LABEL_BYTES))).collect()
}

/// The summary of an alert that has none: its name and some labels.
fn named(name: &str, labels: &BTreeMap<String, String>) -> String {
    let telling = SUBJECT_LABELS.iter().filter_map(|key| labels.get_key_value(*key));
    let others = labels.iter().filter(|(key, _)| !SUBJECT_LABELS.contains(&key.as_str()));
    let shown: Vec<String> =
        telling.chain(others).take(SUMMARY_LABELS).map(|(key, value)| format!("{key} {value}")).collect();
    clip(
        &if shown.is_empty() { name.to_owned() } else { format!("{name}: {}", shown.join(", ")) },
        SENTENCE_BYTES,
    )
}

/// `None` for an empty text and for the year 1, which is how Go writes that a time isn't set.
fn moment(name: &str, text: &str) -> Result<Option<WallTime>, AnyError> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    let time: jiff::Timestamp = text.parse().map_err(|_| {
        let shown = clip(text, NAME_BYTES);
        format_err!("has {name} = \"{}\", which isn't a time; write RFC 3339", shown.escape_debug())
    })?;
    Ok(u64::try_from(time.as_millisecond()).ok().map(WallTime))
}

fn until(ends_at: Option<WallTime>, now: WallTime) -> WallTime {
    let after = |ms: u64| WallTime(now.0.saturating_add(ms));
    let lasts = u64::try_from(ALERT_LASTS.as_millis()).unwrap_or(u64::MAX);
    ends_at.unwrap_or(after(lasts)).min(after(POSTED_LASTS_MAX_MS))
}

/// The ledger entries for the changes in these alerts.
#[must_use]
pub fn news(ledger: &Ledger, now: WallTime, posted: Vec<Posted>) -> Vec<Body> {
    let firing: BTreeMap<&str, (&Alert, WallTime)> =
        ledger.posted().map(|(alert, until)| (alert.dedup_key.as_str(), (alert, until))).collect();
    let (mut entries, mut extended) = (Vec::new(), Vec::new());
    for alert in posted {
        let over = alert.until <= now;
        match firing.get(alert.dedup_key.as_str()) {
            Some(_) if over && ledger.is_outdated_end(&alert.dedup_key, alert.until) => {}
            Some((known, _)) if over => {
                // Resolved alerts are often posted without annotations.
                let summary =
                    ends::MARKED_OVER.with(&[&clip(&known.summary, SENTENCE_BYTES - ": over".len())]);
                entries.push(Body::PostedEnded {
                    dedup_key: alert.dedup_key,
                    ended_at: alert.until,
                    summary,
                });
            }
            Some((_, good_until)) => {
                if alert.until.0.abs_diff(good_until.0) > EXTENSION_WORTH_MS {
                    extended.push((alert.dedup_key, alert.until));
                }
            }
            None if over => {}
            None => entries.push(raised(alert)),
        }
    }
    if !extended.is_empty() {
        entries.push(Body::AlertsExtended { until: extended });
    }
    entries
}

fn raised(alert: Posted) -> Body {
    let Posted { name, severity, dedup_key, labels, summary, description, runbook, until, began_at } = alert;
    Body::AlertPosted {
        name,
        severity,
        dedup_key,
        labels,
        summary,
        description,
        valid_until: until,
        began_at,
        runbook,
    }
}

#[cfg(test)]
#[path = "posted_tests.rs"]
mod tests;
