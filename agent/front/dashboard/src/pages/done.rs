//! What a page tells after an action.

use super::paragraph;
use crate::Language;

/// The most workloads that a warning names.
const NAMED: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    Acknowledged,
    Unacknowledged,
    /// With the workloads of the node that no other node can run.
    Drained(Vec<String>),
    Undrained,
    Started,
    Stopped,
    Restarted,
    Moved,
    Switched,
    RolledBack,
    Silenced,
    /// No alert that fires now has what the conditions ask for. They are the subject.
    SilencedNone,
    SilenceEnded,
}

/// The result of an action, for the next page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub text: String,
    pub is_warning: bool,
}

/// `subject`: the number or name of what was changed.
#[must_use]
pub fn done(language: Language, done: &Done, subject: &str) -> Notice {
    let of = [subject.to_owned()];
    let text = match done {
        Done::Acknowledged => language.say("Failure {0} is acknowledged.", "故障 {0} 已确认。", &of),
        Done::Unacknowledged => language.say("Failure {0} isn't acknowledged any more.", "已撤销对故障 {0} 的确认。", &of),
        Done::Drained(_) => language.say("{0} is being drained.", "正在排空 {0}。", &of),
        Done::Undrained => language.say("{0} gets work again.", "{0} 已恢复调度。", &of),
        Done::Started => language.say("{0} is being started.", "正在启动 {0}。", &of),
        Done::Stopped => language.say("{0} is being stopped.", "正在停止 {0}。", &of),
        Done::Restarted => language.say("{0} is being restarted.", "正在重启 {0}。", &of),
        Done::Moved => language.say("{0} is being moved.", "正在迁移 {0}。", &of),
        Done::Switched => language.say("The primary of {0} is being switched.", "正在切换 {0} 的主库。", &of),
        Done::RolledBack => language.say("{0} goes back to the earlier version.", "{0} 正在回滚到旧版本。", &of),
        Done::Silenced => language.say("The silence is in force. Alerts that fire now and match: {0}.", "静默已生效。当前匹配的告警：{0} 条。", &of),
        Done::SilencedNone => language.say(
            "The silence is in force, but matches no alert that fires now: {0}. If it should, compare the alert's labels.", "静默已生效，但当前没有告警符合条件：{0}。如果应有匹配，请核对告警的标签。",
            &of,
        ),
        Done::SilenceEnded => language.say("The silence has ended.", "静默已结束。", &[]),
    };
    match done {
        Done::Drained(stopping) if !stopping.is_empty() => {
            let text = paragraph(language, &[text, drain_warning(language, stopping)]);
            Notice { text, is_warning: true }
        }
        _ => Notice { text, is_warning: false },
    }
}

/// Says that these workloads of a node stop if it is drained.
pub(super) fn drain_warning(language: Language, stopping: &[String]) -> String {
    let first = language.names(&stopping[..stopping.len().min(NAMED)]);
    let more = match stopping.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => language.say(" and {0} more", " 等，另有 {0} 个", &[more.to_string()]),
    };
    language.say(
        "No other node can run its workloads. These stop until a node can: {0}.",
        "没有其他节点能运行它的工作负载。以下工作负载会停止，直到有节点能运行它们：{0}。",
        &[first + &more],
    )
}
