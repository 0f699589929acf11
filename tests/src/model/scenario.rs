//! The scenarios of the model, and their results.

use super::{
    LeaseModel, Mistake,
    log::Plan,
    search::{Found, search},
};
use core::fmt;

/// A change of voters, and what may happen meanwhile.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The voters before each change, and after the last one.
    voters: &'static [&'static [u8]],
    elections: u8,
    crashes: u8,
}

const fn scenario(voters: &'static [&'static [u8]], elections: u8, crashes: u8) -> Scenario {
    Scenario { voters, elections, crashes }
}

/// Scenarios with few states. They show every mistake.
pub const SMALL: [Scenario; 6] = [
    scenario(&[&[1], &[1, 2], &[2]], 0, 1),
    scenario(&[&[1], &[2]], 1, 1),
    scenario(&[&[1, 2, 3], &[3]], 1, 0),
    scenario(&[&[1, 2, 3], &[3]], 0, 1),
    scenario(&[&[1, 2, 3], &[1, 2, 4]], 0, 0),
    scenario(&[&[1, 2, 3], &[3, 4, 5]], 0, 0),
];

/// A new node without a vote makes a configuration as well, with the same voters. One scenario has that.
pub const LARGE: [Scenario; 15] = [
    scenario(&[&[1], &[1, 2], &[2]], 1, 1),
    scenario(&[&[1, 2], &[1, 2, 3]], 1, 1),
    scenario(&[&[1, 2, 3], &[1, 2]], 1, 1),
    scenario(&[&[1, 2, 3, 4], &[1, 2, 3]], 1, 0),
    scenario(&[&[1], &[2]], 2, 2),
    scenario(&[&[1], &[1, 2, 3]], 1, 1),
    scenario(&[&[1], &[2], &[3]], 1, 1),
    scenario(&[&[1, 2, 3], &[3]], 1, 1),
    scenario(&[&[1, 2, 3], &[3]], 2, 0),
    scenario(&[&[1, 2, 3], &[1, 2, 4]], 0, 2),
    scenario(&[&[1, 2, 3], &[1, 2, 3], &[1, 2, 4]], 1, 0),
    scenario(&[&[1, 2, 3], &[3], &[1, 2, 3]], 1, 1),
    scenario(&[&[1, 2, 3], &[3, 4, 5]], 0, 1),
    scenario(&[&[1, 2, 3], &[3, 4, 5]], 1, 0),
    scenario(&[&[1, 2, 3], &[1, 2, 4]], 1, 1),
];

/// The result of a scenario.
#[derive(Clone, Debug)]
pub struct Checked {
    pub states: usize,
    /// In how many of them the epoch is safe.
    pub safe: usize,
    /// The shortest way to a fault: each step, and then what is wrong.
    pub fault: Option<Vec<String>>,
}

impl Scenario {
    #[must_use]
    pub fn check(self, mistake: Option<Mistake>) -> Checked {
        let plan = Plan(self.voters);
        let model = LeaseModel { plan, elections: self.elections, crashes: self.crashes, mistake };
        let mut safe = 0;
        let Found { states, fault } = search(&model, |state| safe += usize::from(state.is_safe));
        let fault = fault.map(|trace| {
            let steps = trace.steps.iter().map(|(step, _)| plan.describe_step(*step));
            steps.chain([trace.fault]).collect()
        });
        Checked { states, safe, fault }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { voters, elections, crashes } = self;
        let voters: Vec<String> = voters.iter().map(|voters| format!("{voters:?}")).collect();
        write!(f, "voters {}, elections: {elections}, crashes: {crashes}", voters.join(" to "))
    }
}
