//! The condition of nodes, workloads and failures in one word, with a tone: good, warn, bad, or off for what is planned.

pub use holdfast_proto::Tone;
use holdfast_proto::v1::{self, CheckState, Failure, FailureState, ProtectionState, RehearsalResult};
use minijinja::{Value, context};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    pub tone: Tone,
    pub word: &'static str,
}

const COMPLETED: &str = "completed";

const UNKNOWN: Condition = word("unknown", Tone::Warn);

const fn word(text: &'static str, tone: Tone) -> Condition {
    Condition { tone, word: text }
}

impl Condition {
    pub fn value(self) -> Value {
        let tone = match self.tone {
            Tone::Bad => "bad",
            Tone::Warn => "warn",
            Tone::Off => "off",
            Tone::Good => "good",
        };
        context! { tone, word => self.word }
    }

    /// The condition of something that should run. Without a leader nothing is known of it, unless it is over.
    pub fn if_led(self, has_leader: bool) -> Self {
        let is_over = self.tone == Tone::Off || self.word == COMPLETED;
        if has_leader || is_over { self } else { UNKNOWN }
    }

    pub fn is_unknown(self) -> bool {
        self == UNKNOWN
    }

    pub const fn of(condition: v1::Condition) -> Self {
        let (word, tone) = condition.word_and_tone();
        Self { tone, word }
    }

    /// Whether the workload would survive the loss of a host.
    pub fn of_protection(workload: &v1::Workload) -> Self {
        match workload.protection.as_ref().map(v1::Protection::state).unwrap_or_default() {
            ProtectionState::Protected => word("protected", Tone::Good),
            ProtectionState::AtRisk => word("at risk", Tone::Bad),
            ProtectionState::Suspended => word("suspended", Tone::Warn),
            ProtectionState::None => word("unprotected", Tone::Off),
            ProtectionState::Unspecified => UNKNOWN,
        }
    }

    pub fn of_rehearsal(rehearsal: &v1::Rehearsal) -> Self {
        match rehearsal.result() {
            RehearsalResult::Passed => word("passed", Tone::Good),
            RehearsalResult::Failed => word("failed", Tone::Bad),
            RehearsalResult::Refused => word("refused", Tone::Off),
            RehearsalResult::Inconclusive | RehearsalResult::Unspecified => word("inconclusive", Tone::Warn),
        }
    }

    pub fn of_check(state: CheckState) -> Self {
        match state {
            CheckState::Passing => word("passing", Tone::Good),
            CheckState::Failing => word("failing", Tone::Bad),
            CheckState::Starting | CheckState::Unspecified => word("starting", Tone::Warn),
        }
    }

    pub fn of_failure(failure: &Failure) -> Self {
        match failure.state() {
            FailureState::Open | FailureState::Unspecified => word("open", Tone::Bad),
            FailureState::Recovering => word("recovering", Tone::Warn),
            FailureState::Recovered => word("recovered", Tone::Good),
            FailureState::Unrecoverable => word("unrecoverable", Tone::Bad),
            FailureState::Closed => word("closed", Tone::Off),
        }
    }
}
