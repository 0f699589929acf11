//! Alerts with their notifications, and silences.

use super::{FEW_ROWS, Page, Search, value};
use crate::{Frame, sentence};
use cluster_core::text::Text;
use holdfast_proto::v1::{Alert, AlertStatus, MatchOp, Severity, Silence, SilenceState};
use minijinja::{Value, context};
use std::collections::BTreeMap;

/// Labels that may change while an alert fires, or that have a field of their own.
const CHANGING: [&str; 4] = ["severity", "cause", "zone", "alertname"];

/// An alert with its acknowledgement and its silence.
#[derive(Clone, Debug, Default)]
pub struct AttendedAlert {
    pub alert: Alert,
    /// The person who acknowledged the alert's failure.
    pub acknowledged_by: Option<String>,
    /// The silence because of which it isn't sent now.
    pub silence: Option<Silence>,
    /// The labels that say where it fires, and that distinguish it from alerts with the same words.
    pub subject: String,
    /// Where people read what to do. Other systems may post any text as that.
    pub runbook: Option<String>,
}

impl AttendedAlert {
    /// Whether it is neither acknowledged nor silenced, and more than information.
    pub(super) fn needs_attention(&self) -> bool {
        let matters = matches!(self.alert.severity(), Severity::Warning | Severity::Critical);
        matters && self.acknowledged_by.is_none() && self.silence.is_none()
    }

    pub(super) fn row(&self) -> Value {
        let silence = self.silence.as_ref().map(value);
        context! {
            acknowledged_by => self.acknowledged_by.as_deref(),
            silence,
            subject => &self.subject,
            runbook => self.runbook.as_deref(),
            fires => self.alert.status() == AlertStatus::Firing,
            ..value(&self.alert)
        }
    }
}

/// Which alerts the visitor asks for.
#[derive(Clone, Copy, Debug, Default)]
pub struct AlertFilter<'a> {
    pub search: &'a str,
    /// Only those that have ended.
    pub only_ended: bool,
    /// Only this one.
    pub id: Option<u64>,
}

/// `page` has those that fire before those that have ended.
#[must_use]
pub fn alerts(frame: &Frame<'_>, page: &Page<AttendedAlert>, filter: AlertFilter<'_>) -> String {
    let row = |shown: &AttendedAlert| {
        let has_bullets = shown.alert.description.lines().any(is_list_item);
        let is_beside =
            |(name, value): (&String, &String)| shown.subject.contains(&format!("{name}={value}"));
        let has_other_labels = !shown.alert.labels.iter().all(is_beside);
        context! { matchers => matchers(&shown.alert), has_bullets, has_other_labels, ..shown.row() }
    };
    let content = context! {
        page => page.value(row),
        search => filter.search,
        only_ended => filter.only_ended,
        only_one => filter.id.is_some(),
    };
    frame.render("alerts.html", content)
}

/// Whether the line begins with a bullet or a number of its own.
fn is_list_item(line: &str) -> bool {
    let line = line.trim_start();
    let after_number = line.trim_start_matches(|c: char| c.is_ascii_digit());
    let is_numbered =
        after_number.len() < line.len() && [". ", ") ", "、"].iter().any(|end| after_number.starts_with(end));
    is_numbered || ["- ", "* ", "+ ", "– ", "•", "·"].iter().any(|bullet| line.starts_with(bullet))
}

/// The conditions of a silence for this alert only, one on each line.
fn matchers(alert: &Alert) -> String {
    let labels: BTreeMap<&String, &String> = alert.labels.iter().collect();
    // An instance of a workload may move to another node.
    let is_kept =
        |name: &str| !(CHANGING.contains(&name) || name == "node" && alert.labels.contains_key("workload"));
    let labels = labels.into_iter().filter(|(name, _)| is_kept(name));
    let labels = labels.map(|(name, value)| format!("{}={}", quoted(name), quoted(value)));
    std::iter::once(format!("alert={}", quoted(&alert.alert))).chain(labels).collect::<Vec<_>>().join("\n")
}

/// As conditions need it: in quotes, unless it is a plain word.
fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '/');
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

/// What the visitor has typed, or what a link suggests.
#[derive(Clone, Copy, Debug, Default)]
pub struct SilenceForm<'a> {
    pub matchers: &'a str,
    pub lasts: &'a str,
    pub comment: &'a str,
    /// Why it was refused.
    pub error: Option<&'a Text>,
}

/// `silences` has the newest first. `search` finds parts of conditions, states, authors and comments.
#[must_use]
pub fn silences(frame: &Frame<'_>, silences: &[Silence], search: &str, form: &SilenceForm<'_>) -> String {
    let wanted = Search::new(search);
    let state = |silence: &Silence| match silence.state() {
        SilenceState::Active | SilenceState::Unspecified => (0, "active"),
        SilenceState::Pending => (1, "pending"),
        SilenceState::Ended => (2, "ended"),
    };
    let is_wanted = |silence: &&Silence| {
        let conditions = conditions(silence).join(" ");
        let (_, word) = state(silence);
        wanted.finds(&[
            &silence.id,
            &conditions,
            &silence.author,
            &silence.comment,
            word,
            &frame.language.word(word),
        ])
    };
    let mut found: Vec<&Silence> = silences.iter().filter(is_wanted).collect();
    found.sort_by_key(|silence| state(silence));
    let row = |silence: &&Silence| context! { conditions => conditions(silence), ..value(*silence) };
    let content = context! {
        page => Page::new(frame, found, FEW_ROWS).value(row),
        search,
        matchers => form.matchers,
        lasts => form.lasts,
        comment => form.comment,
        error => form.error.map(sentence::value),
    };
    frame.render("silences.html", content)
}

/// The conditions of a silence, as people write them.
fn conditions(silence: &Silence) -> Vec<String> {
    let written = silence.matchers.iter().map(|matcher| {
        let op = match matcher.op() {
            MatchOp::Equal | MatchOp::Unspecified => "=",
            MatchOp::NotEqual => "!=",
            MatchOp::Matches => "=~",
            MatchOp::MatchesNot => "!~",
        };
        format!("{}{op}{}", matcher.label, matcher.value)
    });
    written.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_for_an_alert_matches_no_other_one() {
        let labels = [("instance", "shop-1:9100"), ("severity", "page"), ("a b", "say \"x\"")];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let posted = Alert { alert: "it's late".into(), labels, ..Alert::default() };
        assert_eq!(
            matchers(&posted),
            "alert=\"it's late\"\n\"a b\"=\"say \\\"x\\\"\"\ninstance=\"shop-1:9100\""
        );
        let labels = [("node", "n1"), ("workload", "web"), ("index", "0"), ("cause", "unknown")];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let down = Alert { alert: "WorkloadDown".into(), labels, ..Alert::default() };
        assert_eq!(matchers(&down), "alert=WorkloadDown\nindex=0\nworkload=web");
    }
}
