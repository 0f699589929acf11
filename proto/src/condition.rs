//! The condition of a node, a workload or an instance, in one word.
//!
//! Agents put it into their answers. The command line and the dashboard call the same methods.

use crate::v1::{AgentState, Condition, Instance, InstanceState, Node, NodeState, Scheduling, Workload};

/// How urgent a condition is. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Bad,
    Warn,
    Good,
    /// Nothing runs, as planned.
    Off,
}

impl Condition {
    #[must_use]
    pub const fn word_and_tone(self) -> (&'static str, Tone) {
        match self {
            Self::Unspecified => ("unknown", Tone::Warn),
            Self::Alive => ("alive", Tone::Good),
            Self::Suspect => ("suspect", Tone::Warn),
            Self::Dead => ("dead", Tone::Bad),
            Self::Left => ("left", Tone::Off),
            Self::AgentGone => ("agent gone", Tone::Warn),
            Self::AgentStalled => ("agent stalled", Tone::Warn),
            Self::Sick => ("sick", Tone::Warn),
            Self::Quarantined => ("quarantined", Tone::Warn),
            Self::Draining => ("draining", Tone::Off),
            Self::Drained => ("drained", Tone::Off),
            Self::Running => ("running", Tone::Good),
            Self::Starting => ("starting", Tone::Warn),
            Self::Unhealthy => ("unhealthy", Tone::Warn),
            Self::Stopped => ("stopped", Tone::Off),
            Self::Completed => ("completed", Tone::Good),
            Self::Idle => ("idle", Tone::Off),
            Self::Down => ("down", Tone::Bad),
            Self::Incomplete => ("incomplete", Tone::Warn),
            Self::Pending => ("pending", Tone::Warn),
            Self::Stopping => ("stopping", Tone::Warn),
            Self::Failed => ("failed", Tone::Bad),
            Self::Lost => ("lost", Tone::Bad),
            Self::KeepsFailing => ("keeps failing", Tone::Bad),
        }
    }
}

impl Node {
    #[must_use]
    pub fn assess(&self) -> Condition {
        match (self.state(), self.agent(), self.scheduling()) {
            (NodeState::Dead, ..) => Condition::Dead,
            (NodeState::Left, ..) => Condition::Left,
            (NodeState::Suspect, ..) => Condition::Suspect,
            (_, AgentState::Gone, _) => Condition::AgentGone,
            (_, AgentState::Stalled, _) => Condition::AgentStalled,
            _ if self.unreachable.is_some() => Condition::Sick,
            (_, _, Scheduling::Quarantined) => Condition::Quarantined,
            (_, _, Scheduling::Draining) => Condition::Draining,
            (_, _, Scheduling::Drained) => Condition::Drained,
            _ => Condition::Alive,
        }
    }
}

impl Workload {
    #[must_use]
    pub fn assess(&self) -> Condition {
        let count = |state| self.instances.iter().filter(|instance| instance.state() == state).count();
        let has_completed = count(InstanceState::Completed) == self.instances.len().max(1);
        match self.steadily_running() {
            _ if self.stopped => Condition::Stopped,
            _ if self.desired == 0 && has_completed => Condition::Completed,
            _ if self.desired == 0 => Condition::Idle,
            running if running < self.desired && self.starting => Condition::Starting,
            0 => Condition::Down,
            running if running < self.desired => Condition::Incomplete,
            running if self.healthy >= running => Condition::Running,
            _ if count(InstanceState::Unhealthy) > 0 => Condition::Unhealthy,
            _ => Condition::Starting,
        }
    }

    /// The number of running instances, without those that keep failing. Otherwise it would change with each restart.
    #[must_use]
    pub fn steadily_running(&self) -> u32 {
        let failing = self.instances.iter().filter(|instance| instance.assess() == Condition::KeepsFailing);
        self.running.saturating_sub(u32::try_from(failing.count()).unwrap_or(u32::MAX))
    }
}

impl Instance {
    #[must_use]
    pub fn assess(&self) -> Condition {
        match self.state() {
            InstanceState::Running if self.keeps_failing => Condition::KeepsFailing,
            InstanceState::Running => Condition::Running,
            InstanceState::Completed => Condition::Completed,
            InstanceState::Pending => Condition::Pending,
            InstanceState::Starting => Condition::Starting,
            InstanceState::Stopping => Condition::Stopping,
            InstanceState::Unhealthy => Condition::Unhealthy,
            InstanceState::Failed => Condition::Failed,
            InstanceState::Lost => Condition::Lost,
            InstanceState::Stopped | InstanceState::Unspecified => Condition::Stopped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_that_keeps_failing_is_down_between_its_restarts() {
        for (keeps_failing, condition) in [(true, Condition::Down), (false, Condition::Running)] {
            let state = InstanceState::Running.into();
            let instances = vec![Instance { state, keeps_failing, ..Instance::default() }];
            let healthy = u32::from(!keeps_failing);
            let workload = Workload { desired: 1, running: 1, healthy, instances, ..Workload::default() };
            assert_eq!(workload.assess(), condition);
        }
    }
}
