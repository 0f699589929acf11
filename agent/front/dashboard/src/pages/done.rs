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
        Done::Acknowledged => language.say("Failure {0} is acknowledged.", &of),
        Done::Unacknowledged => language.say("Failure {0} isn't acknowledged any more.", &of),
        Done::Drained(_) => language.say("{0} is being drained.", &of),
        Done::Undrained => language.say("{0} gets work again.", &of),
        Done::Started => language.say("{0} is being started.", &of),
        Done::Stopped => language.say("{0} is being stopped.", &of),
        Done::Restarted => language.say("{0} is being restarted.", &of),
        Done::Moved => language.say("{0} is being moved.", &of),
        Done::Switched => language.say("The primary of {0} is being switched.", &of),
        Done::RolledBack => language.say("{0} goes back to the earlier version.", &of),
        Done::Silenced => language.say("The silence is in force. Alerts that fire now and match: {0}.", &of),
        Done::SilencedNone => language.say(
            "The silence is in force, but matches no alert that fires now: {0}. If it should, compare the alert's labels.",
            &of,
        ),
        Done::SilenceEnded => language.say("The silence has ended.", &[]),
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
        more => language.say(" and {0} more", &[more.to_string()]),
    };
    language.say("No other node can run its workloads. These stop until a node can: {0}.", &[first + &more])
}
