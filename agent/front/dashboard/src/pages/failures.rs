//! The list of failures, and the story of one.

use super::{AttendedAlert, Page, events::time, failure_row, has_ended, value};
use crate::{Frame, Language, condition::Condition, sentence, unusual};
use cluster_core::{
    limits::{STEPS_MAX, is_evidence_full},
    text::{
        Text,
        repeats::{fold_lines, fold_output, fold_steps},
    },
};
use holdfast_language::facts;
use holdfast_proto::{
    milliseconds,
    v1::{Failure, GetNodeRecordingResponse, Step, StepAction},
};
use minijinja::{Value, context};
use prost_types::Timestamp;
use std::collections::BTreeSet;

/// The least width of a phase in its chart, of 1000.
const LEAST_WIDTH: u64 = 4;

/// Which failures the visitor asks for.
#[derive(Clone, Copy, Debug, Default)]
pub struct FailureFilter<'a> {
    pub search: &'a str,
    pub only_open: bool,
    /// Only those of this subject: `node` or `workload`, and its name.
    pub subject: Option<(&'a str, &'a str)>,
}

#[must_use]
pub fn failures(frame: &Frame<'_>, page: &Page<Failure>, filter: FailureFilter<'_>) -> String {
    let FailureFilter { search, only_open, subject } = filter;
    let subject = subject.map(|(kind, name)| context! { kind, name });
    frame.render("failures.html", context! { page => page.value(failure_row), search, only_open, subject })
}

/// `recording` is that of the host on which it happened, as far as it is kept. `alerts` are those about the failure.
#[must_use]
pub fn failure(
    frame: &Frame<'_>,
    failure: &Failure,
    alerts: &[AttendedAlert],
    recording: Option<&GetNodeRecordingResponse>,
) -> String {
    let language = frame.language;
    let diagnosis = failure.diagnosis.clone().unwrap_or_default();
    let evidence =
        failure.detection.as_ref().map(|d| facts::texts(&d.evidence, &d.evidence_facts)).unwrap_or_default();
    let recorded = recording.zip(begin(failure)).filter(|(recording, begin)| {
        let first = recording.samples.first().and_then(|sample| sample.at.as_ref());
        first.is_some_and(|at| milliseconds(at) < *begin)
    });
    let charts = recorded.map(|(recording, begin)| unusual::charts(language, &recording.samples, begin));
    let content = context! {
        condition => Condition::of_failure(failure).value(),
        is_known => !matches!(diagnosis.cause.as_str(), "" | "unknown"),
        confidence => (diagnosis.confidence.clamp(0.0, 1.0) * 100.0).round() as u64,
        phases => phases(language, failure, frame.now_ms),
        story => story(language, failure),
        evidence => different(&evidence),
        output => fold_output(&failure.last_lines),
        is_recorded => charts.is_some(),
        charts => charts.unwrap_or_default(),
        recorded_node => recording.map(|recording| recording.node.as_str()),
        alerts => alerts.iter().map(AttendedAlert::row).collect::<Value>(),
        has_ended => has_ended(failure),
        it => value(failure),
    };
    frame.render("failure.html", content)
}

/// The moment from which the others are counted.
fn begin(failure: &Failure) -> Option<u64> {
    failure.last_seen_at.as_ref().or(failure.declared_at.as_ref()).map(milliseconds)
}

/// Different lines with the number of their repetitions.
fn different(lines: &[Text]) -> Vec<Value> {
    let or_more = is_evidence_full(lines);
    fold_lines(lines)
        .iter()
        .map(|line| context! { text => sentence::value(line.last), count => line.count, or_more })
        .collect()
}

/// The phases from the loss to the recovery. Their places in the chart are in thousandths of the whole time.
fn phases(language: Language, failure: &Failure, now_ms: u64) -> Vec<Value> {
    let Some(first) = begin(failure) else { return Vec::new() };
    let ends = [
        ("detect", language.say("Detection", "检测", &[]), failure.declared_at.as_ref()),
        ("decide", language.say("Decision", "决策", &[]), failure.revoked_at.as_ref()),
        ("fence", language.say("Fencing", "隔离", &[]), failure.safe_at.as_ref()),
        ("start", language.say("Start", "启动", &[]), failure.started_at.as_ref()),
        ("check", language.say("Until healthy", "等待健康", &[]), failure.recovered_at.as_ref()),
    ];
    let is_open = !has_ended(failure);
    let times = ends.iter().filter_map(|(.., at)| at.map(milliseconds));
    let last = times.chain(is_open.then_some(now_ms)).max().unwrap_or(first);
    let whole = last.saturating_sub(first).max(1);
    let phase = |kind: &str, name: String, from: u64, to: u64| {
        let share = |ms: u64| ms * 1_000 / whole;
        let (x, width) = (share(from - first), share(to - from).max(LEAST_WIDTH));
        context! { kind, name, ms => to - from, x => x.min(1_000 - width), width }
    };
    let (mut phases, mut from) = (Vec::new(), first);
    for (kind, name, at) in ends {
        let Some(at) = at.map(milliseconds).filter(|at| *at >= from) else { continue };
        // Without a health check, an instance counts as recovered with its start.
        if kind != "check" || at > from {
            phases.push(phase(kind, name, from, at));
        }
        from = at;
    }
    if is_open {
        phases.push(phase("open", language.say("Not recovered yet", "尚未恢复", &[]), from, last.max(from)));
    }
    phases
}

/// What happened before, during and after the failure, in order.
fn story(language: Language, failure: &Failure) -> Vec<Value> {
    let Some(begin) = begin(failure) else { return Vec::new() };
    let diagnosis = failure.diagnosis.clone().unwrap_or_default();

    let before = diagnosis.story.into_iter().filter_map(|moment| {
        Some((moment.at?, language.text(&facts::text(&moment.text, moment.text_fact.as_ref()))))
    });
    let is_node = failure.subject.as_ref().is_some_and(|subject| subject.kind == "node");
    let back = if is_node {
        language.say("It is back", "已恢复在线", &[])
    } else {
        language.say("It serves again", "已恢复服务", &[])
    };
    let by = [failure.acknowledged_by().to_owned()];
    let times = [
        (failure.last_seen_at, language.say("Last seen", "最后一次正常", &[])),
        (failure.declared_at, language.say("Declared failed", "判定为故障", &[])),
        (failure.revoked_at, language.say("Its lease is revoked", "撤销租约", &[])),
        (failure.safe_at, language.say("Safe to start elsewhere", "可以安全地在别处启动", &[])),
        (failure.started_at, language.say("Started", "启动", &[])),
        (failure.recovered_at, back),
        (failure.closed_at, language.say("Closed without a recovery", "未恢复即关闭", &[])),
        (failure.acknowledged_at, language.say("Acknowledged by {0}", "由 {0} 确认", &by)),
    ];
    let times = times.into_iter().filter_map(|(at, text)| Some((at?, text)));
    let mut moments: Vec<(Timestamp, String)> =
        before.chain(times).chain(steps(language, &failure.steps)).collect();
    // Moments at the same time stay in the order above.
    moments.sort_by_key(|(at, _)| milliseconds(at));
    let moment = |(at, text): (Timestamp, String)| {
        let ms = milliseconds(&at);
        let sign = if ms < begin { "−" } else { "+" };
        context! { at => time(&at), offset => format!("{sign}{}", language.duration(ms.abs_diff(begin))), text }
    };
    moments.into_iter().map(moment).collect()
}

fn steps(language: Language, steps: &[Step]) -> Vec<(Timestamp, String)> {
    let tell = |part: &[Step]| {
        let began = part[0].started_at?;
        let [_, .., last] = part else { return Some((began, describe(language, &part[0]))) };
        let nodes: Vec<&str> = part.iter().filter_map(|step| step.to.as_deref()).collect();
        let within = language.duration(milliseconds(&last.started_at?).abs_diff(milliseconds(&began)));
        let values =
            [nodes.len().to_string(), language.names(&Vec::from_iter(BTreeSet::from_iter(nodes))), within];
        let text = match steps.len() {
            // The ledger has dropped earlier ones.
            STEPS_MAX.. => language.say(
                "Further tries on {1} failed: {0} or more within {2}",
                "在 {1} 上的后续尝试均失败：{2}内至少 {0} 次",
                &values,
            ),
            _ => language.say(
                "Further tries on {1} failed: {0} within {2}",
                "在 {1} 上的后续尝试均失败：{2}内共 {0} 次",
                &values,
            ),
        };
        Some((began, text))
    };
    fold_steps(steps, Step::outcome).into_iter().filter_map(tell).collect()
}

fn describe(language: Language, step: &Step) -> String {
    let to = [step.to().to_owned()];
    let what = match step.action() {
        StepAction::Restart => language.say("Restart on {0}", "在 {0} 上重启", &to),
        StepAction::Restore => language.say("Restore of its data on {0}", "在 {0} 上恢复数据", &to),
        StepAction::Migrate => language.say("Move to {0}", "迁移到 {0}", &to),
        StepAction::Fence => language.say("Its host is switched off", "关闭它的主机", &[]),
        StepAction::Page | StepAction::Unspecified => {
            language.say("Given up: a person is needed", "已放弃自动恢复，需要人工处理", &[])
        }
    };
    let what = match step.outcome() {
        "" | "paged" => what,
        "superseded" => {
            language.say("{0}: {1}", "{0}：{1}", &[what, language.say("it failed again", "再次失败", &[])])
        }
        outcome => language.say("{0}: {1}", "{0}：{1}", &[what, language.word(outcome)]),
    };
    match step.detail() {
        "" => what,
        detail => language.say(
            "{0} ({1})",
            "{0}（{1}）",
            &[what, language.text(&facts::text(detail, step.detail_fact.as_ref()))],
        ),
    }
}
