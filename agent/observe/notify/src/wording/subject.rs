//! Describes an alert in one line: its name, its summary, and the labels that distinguish it from others of the same
//! name.
//!
//! The cluster's own alerts name their node, workload or channel in the summary. Posted ones often don't, so their
//! labels are added.

use crate::text::{cut, one_line};
use cluster_core::{alerting::Notice, ledger::POSTED_PREFIX};
use std::collections::BTreeMap;

/// The labels that identify an alert's subject best, the most important first. All others follow by name.
pub const SUBJECT_LABELS: [&str; 18] = [
    "instance",
    "node",
    "host",
    "hostname",
    "nodename",
    "namespace",
    "pod",
    "container",
    "workload",
    "service",
    "deployment",
    "mountpoint",
    "device",
    "interface",
    "job",
    "target",
    "name",
    "channel",
];
/// Labels that are left out, since they are the same for all alerts of one sender, or shown elsewhere.
const COMMON: [&str; 6] = ["severity", "alertname", "prometheus", "prometheus_replica", "monitor", "replica"];
/// The maximum number of an alert's labels in one line.
const LABELS_MAX: usize = 6;
/// The maximum length of an alert's labels in one line. A single value may take half of it.
const LABELS_BYTES: usize = 160;
/// Shorter numbers can occur in a text by accident. They count as mentioned only after their label's name.
const NUMBER_DIGITS_LEAST: usize = 3;
/// The maximum number of subjects in the title of several alerts.
const SUBJECTS_MAX: usize = 3;

/// The alert's labels, the most important first.
fn ordered_labels(notice: &Notice) -> impl Iterator<Item = (&str, &str)> {
    // Every title contains the cluster.
    by_importance(&notice.labels).filter(|(name, value)| *name != "cluster" || *value != notice.cluster)
}

fn by_importance(labels: &BTreeMap<String, String>) -> impl Iterator<Item = (&str, &str)> {
    let known = SUBJECT_LABELS.iter().filter_map(|name| labels.get_key_value(*name));
    let others = labels
        .iter()
        .filter(|(name, _)| !SUBJECT_LABELS.contains(&name.as_str()) && !COMMON.contains(&name.as_str()));
    known.chain(others).map(|(name, value)| (name.as_str(), value.as_str()))
}

/// Formats labels like `instance=web-1:9100, job=node`: as many as fit into one line, and each value once.
fn line<'n>(labels: impl Iterator<Item = (&'n str, &'n str)>) -> String {
    let (mut line, mut count) = (String::new(), 0);
    for (name, value) in labels {
        let label = format!("{name}={}", cut(&one_line(value), LABELS_BYTES / 2));
        if count == LABELS_MAX || line.len() + label.len() > LABELS_BYTES || mentions(&line, name, value) {
            continue;
        }
        if !line.is_empty() {
            line.push_str(", ");
        }
        line.push_str(&label);
        count += 1;
    }
    line
}

/// The alert's labels for users' templates, including those in its summary.
#[must_use]
pub fn subject(notice: &Notice) -> String {
    line(ordered_labels(notice))
}

/// The most important label with a value.
#[must_use]
pub fn main_label(notice: &Notice) -> Option<(&str, &str)> {
    ordered_labels(notice).find(|(_, value)| !value.trim().is_empty())
}

/// The labels of a posted alert that `known_text` doesn't contain. Empty for the cluster's own alerts.
#[must_use]
pub fn missing_labels(notice: &Notice, known_text: &str) -> String {
    missing(&notice.dedup_key, ordered_labels(notice), known_text)
}

fn missing<'n>(
    dedup_key: &str,
    labels: impl Iterator<Item = (&'n str, &'n str)>,
    known_text: &str,
) -> String {
    if !dedup_key.starts_with(POSTED_PREFIX) {
        return String::new();
    }
    line(labels.filter(|(name, value)| !mentions(known_text, name, value)))
}

/// The summary of an alert. If the alert was posted, the important labels that the summary doesn't contain follow.
#[must_use]
pub fn summary_with_labels(dedup_key: &str, labels: &BTreeMap<String, String>, summary: &str) -> String {
    match missing(dedup_key, by_importance(labels), summary) {
        labels if labels.is_empty() => summary.to_owned(),
        labels => format!("{summary}; {labels}"),
    }
}

/// Each label that `known_text` doesn't contain, as `NAME=VALUE`.
#[must_use]
pub fn other_labels(notice: &Notice, known_text: &str) -> Vec<String> {
    let mut known_text = known_text.to_owned();
    let mut others = Vec::new();
    for (name, value) in ordered_labels(notice) {
        if !mentions(&known_text, name, value) {
            known_text.push_str(&format!(" {name}={value}"));
            others.push(format!("{name}={}", one_line(value)));
        }
    }
    others
}

/// Name, summary and important labels in one line of at most `bytes`. The summary is cut first. `name` is the alert's
/// name in the reader's language.
#[must_use]
pub fn headline(notice: &Notice, name: &str, bytes: usize) -> String {
    let known_text = named_summary(notice, name);
    let labels = match missing_labels(notice, &known_text) {
        labels if labels.is_empty() => labels,
        labels => format!("; {labels}"),
    };
    if labels.len() >= bytes {
        return cut(&format!("{known_text}{labels}"), bytes);
    }
    format!("{}{labels}", cut(&known_text, bytes - labels.len()))
}

/// As `headline`, for several alerts with the worst first. The first summary is always there, and the next ones follow
/// if they fit whole. Otherwise alerts of one rule are named by their subjects. `names` has the names of the alerts.
#[must_use]
pub fn group_headline(notices: &[&Notice], names: &str, bytes: usize) -> String {
    const MORE: &str = "; …";
    let Some((worst, others)) = notices.split_first() else { return names.to_owned() };
    if others.is_empty() {
        return headline(worst, names, bytes);
    }
    let subjects = subjects(notices);
    if !subjects.is_empty() && others.iter().all(|other| other.summary == worst.summary) {
        let subjects = format!("; {subjects}");
        return cut(&named_summary(worst, names), bytes.saturating_sub(subjects.len())) + &subjects;
    }
    let room = bytes.saturating_sub(MORE.len());
    let mut line = headline(worst, names, room);
    for (shown, other) in (1..).zip(others) {
        let summary = summary_with_labels(&other.dedup_key, &other.labels, &one_line(&other.summary));
        let longer = format!("{line}; {summary}");
        if shown == SUBJECTS_MAX || longer.len() > room {
            let is_one_rule = others.iter().all(|other| other.alert == worst.alert);
            if shown < SUBJECTS_MAX && is_one_rule && !subjects.is_empty() {
                let all = format!("{MORE} ({subjects})");
                return headline(worst, names, bytes.saturating_sub(all.len())) + &all;
            }
            return if line.ends_with('…') { line } else { line + MORE };
        }
        line = longer;
    }
    line
}

fn named_summary(notice: &Notice, name: &str) -> String {
    match one_line(&notice.summary).as_str() {
        "" => name.to_owned(),
        // Summaries that begin with the name don't need it twice.
        summary if name == notice.alert && begins_with_word(summary, name) => summary.to_owned(),
        summary if summary == notice.alert => name.to_owned(),
        summary => format!("{name}: {summary}"),
    }
}

/// The values of the most important label that all notices have, like `web-1, web-2, web-3, …`.
#[must_use]
pub fn subjects(notices: &[&Notice]) -> String {
    shortened_subjects(notices, |value| value)
}

/// As `subjects`, with the part of each value that `shorten` returns.
#[must_use]
pub fn shortened_subjects(notices: &[&Notice], shorten: impl Fn(&str) -> &str) -> String {
    let common =
        SUBJECT_LABELS.iter().find(|name| notices.iter().all(|notice| notice.labels.contains_key(**name)));
    let Some(common) = common else { return String::new() };
    let mut values: Vec<String> = Vec::new();
    for notice in notices {
        let value = cut(&one_line(shorten(&notice.labels[*common])), LABELS_BYTES / SUBJECTS_MAX);
        if values.contains(&value) {
            continue;
        }
        if values.len() == SUBJECTS_MAX {
            values.push("…".to_owned());
            break;
        }
        values.push(value);
    }
    values.join(", ")
}

fn begins_with_word(text: &str, word: &str) -> bool {
    text.strip_prefix(word).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
}

/// Whether `text` has the label's value as a whole word.
fn mentions(text: &str, name: &str, value: &str) -> bool {
    let value = one_line(value);
    let is_short_number = value.len() < NUMBER_DIGITS_LEAST && value.bytes().all(|b| b.is_ascii_digit());
    if is_short_number {
        return [" ", "=", ": ", " = "]
            .iter()
            .any(|sign| contains_word(text, &format!("{name}{sign}{value}")));
    }
    contains_word(text, &value)
}

/// Whether `text` contains `word` as a whole word. Hyphens and underscores are part of a word, as in `web-1`, and so is
/// a slash after a path.
fn contains_word(text: &str, word: &str) -> bool {
    let joins = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
    let follows = |c: char| joins(c) || (c == '/' && word.starts_with('/'));
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(joins) && !text[at + word.len()..].starts_with(follows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::notice;

    fn posted(name: &str, summary: &str, labels: &[(&str, &str)]) -> Notice {
        Notice {
            alert: name.to_owned(),
            summary: summary.to_owned(),
            dedup_key: format!("{POSTED_PREFIX}0123"),
            labels: labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            ..notice(1)
        }
    }

    fn head(name: &str, summary: &str, labels: &[(&str, &str)]) -> String {
        headline(&posted(name, summary, labels), name, 1_000)
    }

    #[test]
    fn labels_that_the_summary_lacks_are_added() {
        let labels =
            [("job", "node"), ("instance", "web-1:9100"), ("mountpoint", "/srv"), ("prometheus", "p1")];
        assert_eq!(
            head("DiskFull", "the disk is nearly full", &labels),
            "DiskFull: the disk is nearly full; instance=web-1:9100, mountpoint=/srv, job=node"
        );
        assert_eq!(
            head("DiskFull", "/srv of web-1:9100 is nearly full", &labels),
            "DiskFull: /srv of web-1:9100 is nearly full; job=node"
        );
        let similar = head("DiskFull", "web-10 is full", &[("node", "web-1")]);
        assert_eq!(similar, "DiskFull: web-10 is full; node=web-1");
        assert_eq!(headline(&notice(1), "NodeDead", 1_000), "NodeDead: n1 is dead: checkout moved to n2");
    }

    #[test]
    fn subjects_replace_summaries_that_do_not_fit() {
        let line = group_headline(&[&notice(1), &notice(2), &notice(3)], "NodeDead", 70);
        assert_eq!(line, "NodeDead: n1 is dead: checkout moved to n2; … (n1, n2, n3)");
    }

    #[test]
    fn labels_are_not_repeated() {
        assert_eq!(head("X", "instance i1", &[("instance", "i1")]), "X: instance i1");
        assert_eq!(head("X", "i1 is full", &[("instance", "i1"), ("node", "i1")]), "X: i1 is full");
        assert_eq!(head("X", "full", &[("instance", "i1"), ("node", "i1")]), "X: full; instance=i1");
        assert_eq!(
            head("X", "shop/api-1 fails", &[("namespace", "shop"), ("pod", "api-1")]),
            "X: shop/api-1 fails"
        );
        assert_eq!(head("X", "full", &[("cluster", "shop")]), "X: full", "the title names the cluster");
        // Similar values that mean something else.
        assert_eq!(head("X", "web-1 fails", &[("job", "web")]), "X: web-1 fails; job=web");
        assert_eq!(
            head("X", "/srv/data is full", &[("mountpoint", "/srv")]),
            "X: /srv/data is full; mountpoint=/srv"
        );
        assert_eq!(head("X", "1 copy is missing", &[("shard", "1")]), "X: 1 copy is missing; shard=1");
        assert_eq!(head("X", "shard 1 is behind", &[("shard", "1")]), "X: shard 1 is behind");
        let posted = posted("X", "instance i1", &[("instance", "i1")]);
        let words = crate::message::tests::message(vec![posted]).words;
        for text in [&words.text, &words.markdown, &words.html] {
            assert_eq!(text.matches("i1").count(), 1, "{text}");
        }
    }

    #[test]
    fn names_are_not_repeated() {
        assert_eq!(head("Other", "Other", &[]), "Other");
        assert_eq!(head("Other", "", &[]), "Other");
        assert_eq!(head("Down", "Down: instance web-1", &[("instance", "web-1")]), "Down: instance web-1");
        assert_eq!(head("Down", "Downtown is dark", &[]), "Down: Downtown is dark");
        assert_eq!(headline(&posted("Other", "Other", &[]), "别的 Other", 100), "别的 Other");
    }

    #[test]
    fn a_long_summary_is_cut_before_the_labels_are() {
        let long = head("Down", &"x".repeat(900), &[("instance", "web-1")]);
        assert!(long.ends_with("; instance=web-1"));
        let cut = headline(&posted("Down", &"x".repeat(900), &[("instance", "web-1")]), "Down", 100);
        assert!(cut.len() <= 100 && cut.ends_with("…; instance=web-1"), "{cut}");
        let many: Vec<(String, String)> = (0..64).map(|i| (format!("l{i:02}"), "v".repeat(1_000))).collect();
        let many: Vec<(&str, &str)> = many.iter().map(|(a, b)| (a.as_str(), b.as_str())).collect();
        let labels = subject(&posted("Down", "", &many));
        assert!(labels.len() <= LABELS_BYTES + 2 && labels.starts_with("l00=vv"), "{labels}");
    }

    #[test]
    fn several_alerts_are_named_by_a_label_that_all_have() {
        let of = |nodes: &[u32]| {
            let notices: Vec<Notice> = nodes.iter().map(|node| notice(*node)).collect();
            subjects(&notices.iter().collect::<Vec<_>>())
        };
        assert_eq!(of(&[1, 2, 2]), "n1, n2");
        assert_eq!(of(&[1, 2, 3, 4, 5]), "n1, n2, n3, …");
        assert_eq!(subjects(&[&notice(1), &posted("A", "a", &[])]), "");
    }
}
