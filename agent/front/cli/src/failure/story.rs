//! `holdfast failure show`: tells a failure as a story. What was normal, what changed first, what followed, and what was
//! done.

use super::{state_word, subject};
use crate::text::{RenderContext, Tone, absolute, absolute_and_ago, ago, count, millis, or_dash, span, word};
use cluster_core::{
    ledger::Cause,
    limits::{STEPS_MAX, is_evidence_full},
    text::repeats::{Repeated, fold_lines, fold_output, fold_steps},
};
use holdfast_language::facts;
use holdfast_proto::v1::{Alert, Diagnosis, Failure, FailureState, Step, StepAction};
use prost_types::Timestamp;
use std::collections::BTreeSet;

/// The maximum number of lines of evidence to show. The death of a node in a big cluster has a line for each observer.
const EVIDENCE_LINES: usize = 20;
/// Other possible causes that are named.
const OTHERS: usize = 2;

/// `alerts`: those that the cluster still lists, of any failure.
pub fn render(failure: &Failure, alerts: &[Alert], view: RenderContext) -> String {
    let heading = |text: &str| format!("\n{}\n", Tone::Heading.paint(text, view.color));
    let mut out = format!("Failure {}: {}, {}", failure.id, subject(failure), state_word(failure));
    if let Some(ms) = failure.time_to_recover_ms {
        out.push_str(&format!(", {} after it was last seen", span(ms)));
    }
    out.push('\n');
    for line in summary_lines(failure, view) {
        out.push_str(&format!("  {line}\n"));
    }
    let diagnosis = failure.diagnosis.clone().unwrap_or_default();
    out.push_str(&heading(&cause(&diagnosis)));
    for line in explanation(&diagnosis) {
        out.push_str(&format!("  {line}\n"));
    }
    let begins = origin(failure).map_or_else(String::new, |at| format!(" (0 is {})", absolute(at)));
    out.push_str(&heading(&format!("What happened{begins}")));
    out.push_str(&story(failure, &diagnosis, view));
    if !failure.last_lines.is_empty() {
        out.push_str(&heading("Its last output"));
        out.push_str(
            &fold_output(&failure.last_lines)
                .iter()
                .map(|line| format!("  {}\n", or_dash(line)))
                .collect::<String>(),
        );
    }
    if let Some(detection) = &failure.detection {
        let method = word(detection.method().as_str_name(), "DETECTION_METHOD").replace('_', " ");
        out.push_str(&heading(&format!("Evidence, by {method}")));
        out.push_str(&bullets(&detection.evidence));
    }
    out.push_str(&heading("Alerts"));
    out + &raised_alerts(failure, alerts, view)
}

fn raised_alerts(failure: &Failure, alerts: &[Alert], view: RenderContext) -> String {
    if failure.alerts.is_empty() {
        return "  none\n".to_owned();
    }
    let own: Vec<Alert> = alerts.iter().filter(|alert| failure.alerts.contains(&alert.id)).cloned().collect();
    let mut out =
        if own.is_empty() { String::new() } else { crate::alert::table(&own, view).render(2, view.color) };
    let unlisted = failure.alerts.iter().filter(|id| own.iter().all(|alert| alert.id != **id)).count();
    if unlisted > 0 {
        out.push_str(&format!("  {} whose details aren't available\n", count(unlisted as u64, "alert")));
    }
    out
}

fn is_known(diagnosis: &Diagnosis) -> bool {
    !matches!(diagnosis.cause.as_str(), "" | "unknown")
}

fn percent(confidence: f64) -> String {
    format!("{} %", (confidence.clamp(0.0, 1.0) * 100.0).round())
}

fn cause(diagnosis: &Diagnosis) -> String {
    match is_known(diagnosis) {
        true => format!("Cause: {}, {} sure", or_dash(&diagnosis.cause), percent(diagnosis.confidence)),
        false => "Cause: not known".to_owned(),
    }
}

fn explanation(diagnosis: &Diagnosis) -> Vec<String> {
    let mut lines = Vec::new();
    match diagnosis.summary.is_empty() {
        true => lines.push("The evidence names no cause that is likely enough".to_owned()),
        false => lines.push(or_dash(&diagnosis.summary)),
    }
    let others = diagnosis.others.iter().filter(|other| other.cause != Cause::Unknown.word()).take(OTHERS);
    let others: Vec<String> =
        others.map(|other| format!("{} ({})", or_dash(&other.cause), percent(other.confidence))).collect();
    if !others.is_empty() {
        lines.push(format!("Also possible: {}", others.join(", ")));
    }
    if !diagnosis.recommended.is_empty() {
        lines.push(format!("What to do: {}", or_dash(&diagnosis.recommended)));
    }
    lines
}

fn summary_lines(failure: &Failure, view: RenderContext) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(id) = failure.caused_by {
        lines.push(format!("It was caused by failure {id}: holdfast failure show {id}"));
    }
    match (&failure.acknowledged_at, failure.state()) {
        (Some(_), _) => lines.push(format!(
            "Acknowledged by {} {}",
            or_dash(failure.acknowledged_by.as_deref().unwrap_or_default()),
            ago(failure.acknowledged_at.as_ref(), view)
        )),
        (None, FailureState::Recovered | FailureState::Closed) => {}
        (None, FailureState::Unrecoverable) => lines.push(format!(
            "Its recovery was given up, and it needs a person; acknowledge it with holdfast failure ack {}",
            failure.id
        )),
        (None, _) => lines.push(format!("Nobody has acknowledged it: holdfast failure ack {}", failure.id)),
    }
    if let (Some(at), Some(subject)) = (&failure.retry_at, &failure.subject) {
        let name = or_dash(&subject.name);
        lines.push(format!("It is retried at {}, or now with holdfast workload start {name}", absolute(at)));
    }
    lines
}

fn bullets(lines: &[String]) -> String {
    if lines.is_empty() {
        return "  none was recorded\n".into();
    }
    let (different, or_more) = (fold_lines(lines), or_more(is_evidence_full(&facts::texts(lines, &[]))));
    let bullet = |line: &Repeated<'_, String>| match line.count {
        1 => format!("  - {}\n", or_dash(line.last)),
        count => format!("  - {} ({count} times{or_more})\n", or_dash(line.last)),
    };
    let mut out: String = different.iter().take(EVIDENCE_LINES).map(bullet).collect();
    if different.len() > EVIDENCE_LINES {
        out.push_str(&format!("  - and {} more: add --json\n", different.len() - EVIDENCE_LINES));
    }
    out
}

/// `is_full`: the ledger may have dropped some of what is counted.
const fn or_more(is_full: bool) -> &'static str {
    if is_full { " or more" } else { "" }
}

fn steps(failure: &Failure, view: RenderContext) -> Vec<(Option<&Timestamp>, String)> {
    let or_more = or_more(failure.steps.len() >= STEPS_MAX);
    let tell = |part: &[Step]| match part {
        [first, .., last] => {
            let nodes: Vec<String> = part.iter().filter_map(|step| step.to.as_deref().map(or_dash)).collect();
            let (count, nodes) = (nodes.len(), Vec::from_iter(BTreeSet::from_iter(nodes)).join(", "));
            let [from, to] = [first, last].map(|step| step.started_at.as_ref().map_or(0, millis));
            format!("further tries on {nodes} failed: {count}{or_more} within {}", span(to.abs_diff(from)))
        }
        _ => describe(&part[0], view),
    };
    let parts = fold_steps(&failure.steps, Step::outcome);
    parts.into_iter().map(|part| (part[0].started_at.as_ref(), tell(part))).collect()
}

/// The moment from which the others are counted.
fn origin(failure: &Failure) -> Option<&Timestamp> {
    failure.last_seen_at.as_ref().or(failure.declared_at.as_ref())
}

/// One line for each moment, in order: before the failure, during it, and what was done.
fn story(failure: &Failure, diagnosis: &Diagnosis, view: RenderContext) -> String {
    let Some(origin) = origin(failure).map(millis) else { return "  no time was recorded\n".into() };
    let is_node = failure.subject.as_ref().is_some_and(|s| s.kind == "node");
    let back = if is_node { "back" } else { "serving again" };
    let times = [
        ("last seen", failure.last_seen_at.as_ref()),
        ("suspected", failure.detected_at.as_ref()),
        ("declared", failure.declared_at.as_ref()),
        ("lease revoked", failure.revoked_at.as_ref()),
        ("safe to start elsewhere", failure.safe_at.as_ref()),
        ("started", failure.started_at.as_ref()),
        (back, failure.recovered_at.as_ref()),
        ("closed without a recovery", failure.closed_at.as_ref()),
    ];
    let before = diagnosis.story.iter().map(|moment| (moment.at.as_ref(), or_dash(&moment.text)));
    let mut joined: Vec<(Option<&Timestamp>, String)> = Vec::new();
    for (what, at) in times.into_iter().filter(|(_, at)| at.is_some()) {
        match joined.last_mut().filter(|(last, _)| *last == at) {
            Some((_, text)) => text.push_str(&format!(", {what}")),
            None => joined.push((at, what.to_owned())),
        }
    }
    let mut moments: Vec<(i64, String)> = before
        .chain(joined)
        .chain(steps(failure, view))
        .filter_map(|(at, text)| Some((millis(at?).saturating_sub(origin), text)))
        .collect();
    // Moments at the same time stay in the order above.
    moments.sort_by_key(|(at, _)| *at);
    let mut rows: Vec<(String, String)> = Vec::new();
    if !diagnosis.normal.is_empty() {
        rows.push(("before".to_owned(), format!("as usual: {}", or_dash(&diagnosis.normal))));
    }
    rows.extend(moments.into_iter().map(|(ms, text)| (offset(ms), text)));
    if failure.recovered_at.is_none() && failure.closed_at.is_none() {
        rows.push((String::new(), Tone::Warn.paint(&format!("not {back} yet"), view.color)));
    }
    let width = rows.iter().map(|(at, _)| at.chars().count()).max().unwrap_or_default();
    rows.into_iter().map(|(at, text)| format!("  {at:>width$}  {text}\n")).collect()
}

fn offset(ms: i64) -> String {
    let sign = if ms < 0 { "-" } else { "+" };
    match ms.unsigned_abs() {
        0 => "0".to_owned(),
        // In milliseconds at first, because the steps of a recovery are close together.
        ms @ 0..10_000 => format!("{sign}{ms} ms"),
        ms => format!("{sign}{}", span(ms)),
    }
}

/// The outcome of a step in plain words. Programs get the word itself.
fn told(outcome: &str) -> String {
    match outcome {
        "superseded" => "it failed again".to_owned(),
        "gave_up" => "given up".to_owned(),
        other => or_dash(other),
    }
}

fn describe(step: &Step, view: RenderContext) -> String {
    if step.action() == StepAction::Page {
        let reason = step.detail.as_deref().filter(|detail| !detail.is_empty());
        return reason.map_or_else(
            || "a person is needed".to_owned(),
            |reason| format!("a person is needed: {}", or_dash(reason)),
        );
    }
    let mut line = word(step.action().as_str_name(), "STEP_ACTION");
    match (&step.from, &step.to) {
        (Some(from), Some(to)) if from == to => line.push_str(&format!(" on {}", or_dash(to))),
        (Some(from), Some(to)) => line.push_str(&format!(" from {} to {}", or_dash(from), or_dash(to))),
        (Some(from), None) => line.push_str(&format!(" from {}", or_dash(from))),
        (None, Some(to)) => line.push_str(&format!(" on {}", or_dash(to))),
        (None, None) => {}
    }
    if let Some(generation) = step.generation {
        line.push_str(&format!(", generation {generation}"));
    }
    match (&step.outcome, &step.started_at, &step.finished_at) {
        (Some(outcome), Some(from), Some(to)) => {
            let took = u64::try_from(millis(to).saturating_sub(millis(from))).unwrap_or(0);
            line.push_str(&format!(": {} after {}", told(outcome), span(took)));
        }
        (Some(outcome), ..) => line.push_str(&format!(": {}", told(outcome))),
        (None, from, None) => {
            line.push_str(&format!(": under way since {}", absolute_and_ago(from.as_ref(), view)))
        }
        (None, ..) => {}
    }
    if let Some(detail) = step.detail.as_deref().filter(|d| !d.is_empty()) {
        line.push_str(&format!(" ({})", or_dash(detail)));
    }
    line
}

#[cfg(test)]
#[path = "story_tests.rs"]
mod tests;
