//! The condition of nodes, workloads and failures in one word, with a tone: good, warn, bad, or off for what is planned.

use holdfast_proto::v1::{
    AgentState, CheckState, Failure, FailureState, InstanceState, Node, NodeState, Scheduling, Workload,
};
use minijinja::{Value, context};

/// Worse tones come first in lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Bad,
    Warn,
    Good,
    Off,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    pub tone: Tone,
    pub word: &'static str,
}

const COMPLETED: &str = "completed";
/// An instance that runs for the moment, between its restarts.
pub const KEEPS_FAILING: Condition = word("keeps failing", Tone::Bad);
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

    pub fn of_node(node: &Node) -> Self {
        match (node.state(), node.agent(), node.scheduling()) {
            (NodeState::Dead, ..) => word("dead", Tone::Bad),
            (NodeState::Left, ..) => word("left", Tone::Off),
            (NodeState::Suspect, ..) => word("suspect", Tone::Warn),
            (_, AgentState::Gone, _) => word("agent gone", Tone::Warn),
            (_, AgentState::Stalled, _) => word("agent stalled", Tone::Warn),
            _ if node.unreachable.is_some() => word("sick", Tone::Warn),
            (_, _, Scheduling::Quarantined) => word("quarantined", Tone::Warn),
            (_, _, Scheduling::Draining) => word("draining", Tone::Off),
            (_, _, Scheduling::Drained) => word("drained", Tone::Off),
            _ => word("alive", Tone::Good),
        }
    }

    pub fn of_workload(workload: &Workload) -> Self {
        match (workload.desired, steadily_running(workload)) {
            _ if workload.stopped => word("stopped", Tone::Off),
            (0, _) if has_completed(workload) => word(COMPLETED, Tone::Good),
            (0, _) => word("idle", Tone::Off),
            (desired, running) if running < desired => match running {
                _ if workload.starting => word("starting", Tone::Warn),
                0 => word("down", Tone::Bad),
                _ => word("incomplete", Tone::Warn),
            },
            (_, running) if workload.healthy < running => {
                let fails = workload.instances.iter().any(|i| i.state() == InstanceState::Unhealthy);
                if fails { word("unhealthy", Tone::Warn) } else { word("starting", Tone::Warn) }
            }
            _ => word("running", Tone::Good),
        }
    }

    pub fn of_instance(state: InstanceState) -> Self {
        match state {
            InstanceState::Running => word("running", Tone::Good),
            InstanceState::Completed => word(COMPLETED, Tone::Good),
            InstanceState::Pending => word("pending", Tone::Warn),
            InstanceState::Starting => word("starting", Tone::Warn),
            InstanceState::Stopping => word("stopping", Tone::Warn),
            InstanceState::Unhealthy => word("unhealthy", Tone::Bad),
            InstanceState::Failed => word("failed", Tone::Bad),
            InstanceState::Lost => word("lost", Tone::Bad),
            InstanceState::Stopped | InstanceState::Unspecified => word("stopped", Tone::Off),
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

/// The number of running instances, without those that keep failing. Otherwise it would change with each restart.
pub fn steadily_running(workload: &Workload) -> u32 {
    let failing =
        workload.instances.iter().filter(|i| i.keeps_failing && i.state() == InstanceState::Running);
    workload.running.saturating_sub(u32::try_from(failing.count()).unwrap_or(u32::MAX))
}

/// Whether all its instances have done their work.
fn has_completed(workload: &Workload) -> bool {
    let mut instances = workload.instances.iter().peekable();
    instances.peek().is_some() && instances.all(|instance| instance.state() == InstanceState::Completed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Instance;

    #[test]
    fn a_service_that_keeps_failing_is_down_between_its_restarts() {
        for (keeps_failing, word) in [(true, "down"), (false, "running")] {
            let state = InstanceState::Running.into();
            let instances = vec![Instance { state, keeps_failing, ..Instance::default() }];
            let healthy = u32::from(!keeps_failing);
            let workload = Workload { desired: 1, running: 1, healthy, instances, ..Workload::default() };
            assert_eq!(Condition::of_workload(&workload).word, word);
        }
    }
}
