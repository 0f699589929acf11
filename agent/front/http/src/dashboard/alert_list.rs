//! The alerts that pages show: their order, the search, and what stands beside each.

use super::{data::read, search::Searchable};
use cluster_core::{
    alerting::{Matching, Notice},
    ledger::{Alert, Ledger, Matcher, Phase},
};
use holdfast_api::{alert::silence, backend::Backend, view::ApiView};
use holdfast_dashboard::{
    Frame,
    pages::{AlertFilter, AttendedAlert, FEW_ROWS, Page, Search},
};
use holdfast_notify::wording::subject::{SUBJECT_LABELS, summary_with_labels};
use holdfast_proto::v1;
use std::{cmp::Reverse, collections::BTreeMap};

/// The most alerts of one name on the overview, if it has no room for all alerts.
const OF_ONE_NAME: usize = 3;

pub type Silences = [(v1::Silence, Matching)];

/// The silences in force. Their conditions are compiled while the ledger isn't locked, as that takes a while.
pub fn silences_in_force(backend: &Backend) -> Vec<(v1::Silence, Matching)> {
    let in_force: Vec<(v1::Silence, Vec<Matcher>)> = read(backend, |view| {
        let silences = view.ledger.silences.iter();
        let silences = silences.filter(|(_, s)| s.starts_at <= view.now && view.now < s.ends_at);
        silences.map(|(id, s)| (silence::to_wire(view, *id, s), s.matchers.clone())).collect()
    });
    let compiled =
        |(silence, matchers): (v1::Silence, Vec<Matcher>)| Some((silence, Matching::of(&matchers).ok()?));
    in_force.into_iter().filter_map(compiled).collect()
}

fn silence_of<'s>(alert: &Alert, silences: &'s Silences) -> Option<&'s v1::Silence> {
    let found = silences.iter().find(|(_, matching)| alert.ends_at.is_none() && matching.takes(alert));
    found.map(|(silence, _)| silence)
}

fn acknowledged_by<'l>(ledger: &'l Ledger, alert: &Alert) -> Option<&'l String> {
    ledger.failures.get(&alert.failure?)?.acknowledged_by.as_ref()
}

/// The alert with all that pages show beside it.
pub fn attended(view: &ApiView<'_>, id: u64, silences: &Silences) -> Option<AttendedAlert> {
    let alert = view.ledger.alerts.get(&id)?;
    Some(AttendedAlert {
        alert: view.alert(id, alert),
        acknowledged_by: acknowledged_by(view.ledger, alert).cloned(),
        silence: silence_of(alert, silences).cloned(),
        subject: subject(view.ledger, alert),
        runbook: runbook(view.ledger, id),
    })
}

/// The runbook that messages about the alert have.
pub fn runbook(ledger: &Ledger, id: u64) -> Option<String> {
    Notice::of(ledger, id, Phase::Firing, "", 0)?.runbook
}

/// The labels that messages add to the summary, and as many others as distinguish the alert from those with the same
/// words.
pub fn subject(ledger: &Ledger, alert: &Alert) -> String {
    let summary = alert.summary.as_str();
    let told = summary_with_labels(&alert.dedup_key, &alert.labels, summary);
    let mut shown = told.strip_prefix(summary).unwrap_or_default().trim_start_matches("; ").to_owned();
    let is_alike = |other: &&Alert| other.name == alert.name && other.summary.as_str() == summary;
    let mut alike: Vec<&Alert> = ledger.alerts.values().filter(is_alike).collect();
    let is_shown = |shown: &str, label: &str| format!(", {shown}, ").contains(&format!(", {label}, "));
    let mut labels: Vec<_> =
        alert.labels.iter().map(|(name, value)| (name, value, format!("{name}={value}"))).collect();
    labels.sort_by_cached_key(|(name, _, label)| {
        (!is_shown(&shown, label), !SUBJECT_LABELS.contains(&name.as_str()))
    });
    for (name, value, label) in labels {
        let before = alike.len();
        alike.retain(|other| other.labels.get(name) == Some(value));
        if alike.len() < before && !is_shown(&shown, &label) {
            shown = if shown.is_empty() { label } else { format!("{shown}, {label}") };
        }
    }
    shown
}

/// All labels, for a search.
pub fn labels(alert: &Alert) -> String {
    alert.labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

/// The firing alerts, the worst first and silenced ones last. Within a severity, rare names come before a flood.
fn firing<'l>(ledger: &'l Ledger, silences: &Silences) -> Vec<(u64, &'l Alert)> {
    let firing = ledger.alerts.iter().filter(|(_, alert)| alert.ends_at.is_none());
    let mut firing: Vec<(u64, &Alert)> = firing.map(|(id, alert)| (*id, alert)).collect();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for &(_, alert) in &firing {
        *counts.entry(&alert.name).or_default() += 1;
    }
    firing.sort_by_cached_key(|&(id, alert)| {
        let is_silenced = silence_of(alert, silences).is_some();
        let is_acknowledged = acknowledged_by(ledger, alert).is_some();
        (is_silenced, Reverse(alert.severity), is_acknowledged, counts[alert.name.as_str()], Reverse(id))
    });
    firing
}

/// At most `rows` firing alerts for the overview, and how many of each name are left out.
pub fn summary(
    view: &ApiView<'_>,
    silences: &Silences,
    rows: usize,
) -> (Vec<AttendedAlert>, BTreeMap<String, usize>) {
    let firing = firing(view.ledger, silences);
    let of_one_name = if firing.len() > rows { OF_ONE_NAME } else { rows };
    let (mut shown, mut left_out) = (Vec::<AttendedAlert>::new(), BTreeMap::new());
    for (id, alert) in firing {
        if shown.len() < rows
            && shown.iter().filter(|one| one.alert.alert == alert.name).count() < of_one_name
        {
            shown.extend(attended(view, id, silences));
        } else {
            *left_out.entry(alert.name.clone()).or_default() += 1;
        }
    }
    (shown, left_out)
}

/// One page of alerts: those that fire, and then those that have ended, the last one first.
pub fn page(backend: &Backend, frame: &Frame<'_>, filter: AlertFilter<'_>) -> Page<AttendedAlert> {
    let silences = silences_in_force(backend);
    let searches = !Search::new(filter.search).is_empty();
    let rows: Vec<Searchable> = backend.read(|ledger| {
        let firing = if filter.only_ended { Vec::new() } else { firing(ledger, &silences) };
        let ended = ledger.alerts.iter().filter(|(_, alert)| alert.ends_at.is_some());
        let mut ended: Vec<(u64, &Alert)> = ended.map(|(id, alert)| (*id, alert)).collect();
        ended.sort_by_key(|(id, alert)| Reverse((alert.ends_at, *id)));
        let row = |(id, alert): (u64, &Alert)| match searches {
            true => Searchable {
                id,
                plain: format!("{} {}", alert.name, labels(alert)),
                words: vec![alert.severity.name(), if alert.ends_at.is_none() { "firing" } else { "ended" }],
                texts: vec![alert.summary.clone(), alert.description.clone()],
            },
            false => Searchable::only(id),
        };
        firing
            .into_iter()
            .chain(ended)
            .filter(|(id, _)| filter.id.is_none_or(|one| one == *id))
            .map(row)
            .collect()
    });
    let page = Page::new(frame, Searchable::find(&rows, filter.search, frame.language), FEW_ROWS);
    read(backend, |view| page.filter_map(|id| attended(view, id, &silences)))
}
