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
    /// Translated names of built-in alerts.
    names: &'static [(&'static str, &'static str)],
}

const EN: Phrases = Phrases {
    tag: "en",
    firing: "FIRING",
    resolved: "RESOLVED",
    info: "Info",
    warning: "Warning",
    critical: "Critical",
    since: "since",
    until: "until",
    failure: "failure",
    runbook: "What to do",
    acknowledge: "Acknowledge",
    and: "and",
    more: "more",
    repeated: "You may have been told this before.",
    escalated: "This is an escalation: the first message got no acknowledgement in time.",
    names: &[],
};

const ZH: Phrases = Phrases {
    tag: "zh-CN",
    firing: "告警",
    resolved: "恢复",
    info: "提示",
    warning: "警告",
    critical: "严重",
    since: "开始于",
    until: "结束于",
    failure: "故障编号",
    runbook: "处理方法",
    acknowledge: "确认告警",
    and: "另有",
    more: "条",
    repeated: "本通知可能重复发送。",
    escalated: "这是升级通知：首次通知未被及时确认。",
    names: &[
        ("NodeDead", "主机失联"),
        ("WorkloadDown", "服务中断"),
        ("LeaseLost", "租约丢失"),
        ("AgentDown", "代理停止"),
        ("QuorumAtRisk", "多数派有风险"),
        ("QuorumLost", "多数派丢失"),
        ("BrakeEngaged", "自动恢复已暂停"),
        ("Unplaceable", "无处可调度"),
        ("CrashLoop", "反复崩溃"),
        ("JobFailed", "任务失败"),
        ("SlowStop", "停止缓慢"),
        ("JobOverdue", "任务逾期"),
        ("AddressTrouble", "地址故障"),
        ("DatabaseDown", "数据库不可写"),
        ("NoStandby", "数据库没有备库"),
        ("StandbyBehind", "备库落后"),
        ("DatabaseLogKept", "数据库日志积压"),
        ("DatabaseTrouble", "数据库服务器故障"),
        ("Test", "测试"),
    ],
};

#[must_use]
pub fn of(language: Language) -> &'static Phrases {
    match language {
        Language::En => &EN,
        Language::Zh => &ZH,
    }
}

impl Phrases {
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
        let known = self.names.iter().find(|(name, _)| *name == alert);
        known.map_or_else(|| alert.to_owned(), |(_, translation)| format!("{translation} {alert}"))
    }

    /// The translated name alone, or the alert's own name if there is none.
    pub(super) fn short_name(&self, alert: &str) -> String {
        let known = self.names.iter().find(|(name, _)| *name == alert);
        known.map_or(alert, |(_, translation)| *translation).to_owned()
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
