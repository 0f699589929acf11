//! The phrases of the default texts, in each supported language.
//!
//! Not here: the summaries and descriptions of alerts (`translation`).

use super::zone::Zone;
use crate::message::Language;
use cluster_core::{
    alerting::Notice,
    ledger::{Phase, Severity},
    time::span,
};
use minijinja::{Value, context};
use std::sync::LazyLock;

pub struct Phrases {
    /// The language tag for HTML.
    pub(crate) tag: &'static str,
    firing: &'static str,
    resolved: &'static str,
    info: &'static str,
    warning: &'static str,
    critical: &'static str,
    since: &'static str,
    until: &'static str,
    failure: &'static str,
    pub(crate) runbook: &'static str,
    pub(crate) acknowledge: &'static str,
    pub(super) and: &'static str,
    pub(super) more: &'static str,
    pub(super) repeated: &'static str,
    pub(super) escalated: &'static str,
    language: Language,
}

#[must_use]
pub fn of(language: Language) -> &'static Phrases {
    static ENGLISH: LazyLock<Phrases> = LazyLock::new(|| Phrases::new(Language::English));
    static CHINESE: LazyLock<Phrases> = LazyLock::new(|| Phrases::new(Language::Chinese));
    match language {
        Language::English => &ENGLISH,
        Language::Chinese => &CHINESE,
    }
}

impl Phrases {
    fn new(language: Language) -> Self {
        let say = |english, chinese| language.choose(english, chinese);
        Self {
            tag: language.tag(),
            firing: say("FIRING", "告警"),
            resolved: say("RESOLVED", "恢复"),
            info: say("Info", "提示"),
            warning: say("Warning", "警告"),
            critical: say("Critical", "严重"),
            since: say("since", "开始于"),
            until: say("until", "结束于"),
            failure: say("failure", "故障编号"),
            runbook: say("What to do", "处理方法"),
            acknowledge: say("Acknowledge", "确认告警"),
            and: say("and", "另有"),
            more: say("more", "条"),
            repeated: say("You may have been told this before.", "本通知可能重复发送。"),
            escalated: say(
                "This is an escalation: the first message got no acknowledgement in time.",
                "这是升级通知：首次通知未被及时确认。",
            ),
            language,
        }
    }

    /// The phrases for templates, which see them as `say`.
    pub(crate) fn value(&self, status: Phase) -> Value {
        context! {
            tag => self.tag,
            status => self.status(status),
            runbook => self.runbook,
            acknowledge => self.acknowledge,
            and => self.and,
            more => self.more,
            repeated => self.repeated,
        }
    }

    pub(crate) fn status(&self, status: Phase) -> &'static str {
        match status {
            Phase::Firing => self.firing,
            Phase::Resolved => self.resolved,
        }
    }

    /// The first word of an alert's line: its severity, or that it is resolved.
    pub(crate) fn state(&self, notice: &Notice) -> &'static str {
        match notice.status {
            Phase::Firing => self.level(notice.severity),
            Phase::Resolved => self.resolved,
        }
    }

    pub(crate) fn level(&self, severity: Severity) -> &'static str {
        match severity {
            Severity::Info => self.info,
            Severity::Warning => self.warning,
            Severity::Critical => self.critical,
        }
    }

    /// The translated name, followed by the alert's own name, which people search for.
    pub(crate) fn name(&self, alert: &str) -> String {
        self.language
            .alert_name(alert)
            .map_or_else(|| alert.to_owned(), |translation| format!("{translation} {alert}"))
    }

    /// The translated name alone, or the alert's own name if there is none.
    pub(super) fn short_name(&self, alert: &str) -> String {
        self.language.alert_name(alert).unwrap_or(alert).to_owned()
    }

    /// One line with the start, the end and the failure's number.
    pub(super) fn when(&self, notice: &Notice, zone: &Zone) -> String {
        let mut when = format!("{} {}", self.since, zone.words(notice.starts_at));
        if let Some(end) = notice.ends_at {
            let lasted = span(end.since_ms(notice.starts_at));
            when.push_str(&format!(", {} {} ({lasted})", self.until, zone.words(end)));
        }
        if let Some(id) = notice.failure_id {
            when.push_str(&format!(", {} {}", self.failure, id.0));
        }
        when
    }
}
