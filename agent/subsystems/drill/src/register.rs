//! The drill that a voter knows to be under way. It is in memory only: a voter that restarts has forgotten it, and
//! doesn't confirm it any more.

use cluster_core::ids::NodeId;
use holdfast_peer::drills::DrillAction;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

#[derive(Debug, Default)]
pub struct Register(Option<Registered>);

#[derive(Debug)]
struct Registered {
    drill: u64,
    until: Instant,
    silent: BTreeSet<NodeId>,
}

impl Register {
    /// Whether the drill is under way after this request. For `End`: whether one was before. `drill` is 0 for whichever
    /// is registered.
    pub fn step(&mut self, now: Instant, drill: u64, action: DrillAction) -> bool {
        self.0 = self.0.take().filter(|registered| now < registered.until);
        let is_this = |registered: &Registered| drill == 0 || registered.drill == drill;
        match action {
            DrillAction::Confirm | DrillAction::CheckSilence => self.0.as_ref().is_some_and(is_this),
            DrillAction::Register { duration, silent } => {
                if self.0.is_none() && drill != 0 {
                    self.0 = Some(Registered { drill, until: now + duration, silent });
                }
                self.0.as_ref().is_some_and(is_this)
            }
            DrillAction::End => self.0.take_if(|registered| is_this(registered)).is_some(),
        }
    }

    /// How long the drill that is under way lasts at most.
    #[must_use]
    pub fn remaining(&self, now: Instant) -> Option<Duration> {
        self.0
            .as_ref()
            .map(|registered| registered.until.saturating_duration_since(now))
            .filter(|left| !left.is_zero())
    }

    /// Whether a drill makes this node silent.
    #[must_use]
    pub fn silences(&self, now: Instant, node: NodeId) -> bool {
        self.0.as_ref().is_some_and(|registered| now < registered.until && registered.silent.contains(&node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_one_drill_at_a_time_until_it_ends() {
        let (mut register, now) = (Register::default(), Instant::now());
        let begin = || DrillAction::Register {
            duration: Duration::from_secs(60),
            silent: BTreeSet::from([NodeId(3)]),
        };
        assert!(!register.step(now, 1, DrillAction::Confirm));
        assert!(register.step(now, 1, begin()) && register.step(now, 1, DrillAction::Confirm));
        assert!(!register.step(now, 2, begin()), "another one is under way");
        assert!(register.silences(now, NodeId(3)) && !register.silences(now, NodeId(4)));
        assert!(!register.step(now, 2, DrillAction::End) && register.step(now, 1, DrillAction::Confirm));
        assert!(register.step(now, 0, DrillAction::End) && !register.step(now, 1, DrillAction::Confirm));
        assert!(register.step(now, 2, begin()));
        let later = now + Duration::from_secs(60);
        assert_eq!((register.remaining(now), register.remaining(later)), (Some(later - now), None));
        assert!(!register.silences(later, NodeId(3)) && !register.step(later, 2, DrillAction::Confirm));
    }
}
