//! Decides which scenarios share the machine.
//!
//! Agents that are starved of CPU time elect leaders instead of recovering. So each scenario declares its load, and those
//! that run together leave room for their peaks.

use std::{
    cmp::Reverse,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
};

/// The sum of the weights that two cores carry.
const CAPACITY: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Up to three agents with simple workloads.
    Light,
    /// More agents, or clients or backups that keep them busy. Five agents without optimisation take half a core.
    Medium,
    /// Database servers, volumes or container engines, which take a core at times.
    Heavy,
    /// It measures speed or costs, so it needs an idle machine, and runs after all others.
    Whole,
}

impl Load {
    const fn weight(self) -> usize {
        match self {
            Self::Light => 2,
            Self::Medium => 4,
            Self::Heavy => 5,
            Self::Whole => CAPACITY,
        }
    }
}

#[derive(Debug)]
struct Queue {
    running: Vec<Load>,
    /// With their tickets, in the order of their arrival.
    waiting: Vec<(usize, Load)>,
    next_ticket: usize,
}

impl Queue {
    /// The ticket that may begin now. Heavy scenarios come first, because together they take longest.
    fn next(&self) -> Option<usize> {
        let free = CAPACITY - self.running.iter().map(|load| load.weight()).sum::<usize>();
        let mut waiting = self.waiting.clone();
        waiting.sort_by_key(|(_, load)| (*load == Load::Whole, Reverse(load.weight())));
        for (ticket, load) in waiting {
            if load.weight() <= free {
                return Some(ticket);
            }
            // Lighter ones may pass only if the end of one running scenario makes room for this one.
            if self.running.iter().all(|running| running.weight() < load.weight()) {
                break;
            }
        }
        None
    }
}

#[derive(Debug)]
pub struct Machine {
    queue: Mutex<Queue>,
    changed: Condvar,
}

/// The scenario runs until this is dropped.
#[derive(Debug)]
pub struct Turn<'m> {
    machine: &'m Machine,
    load: Load,
}

impl Default for Machine {
    fn default() -> Self {
        Self::new()
    }
}

impl Machine {
    #[must_use]
    pub const fn new() -> Self {
        let queue = Queue { running: Vec::new(), waiting: Vec::new(), next_ticket: 0 };
        Self { queue: Mutex::new(queue), changed: Condvar::new() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn wait_for_turn(&self, load: Load) -> Turn<'_> {
        let mut queue = self.queue();
        let ticket = queue.next_ticket;
        queue.next_ticket += 1;
        queue.waiting.push((ticket, load));
        let waited = self.changed.wait_while(queue, |queue| queue.next() != Some(ticket));
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
        queue.waiting.retain(|(other, _)| *other != ticket);
        queue.running.push(load);
        self.changed.notify_all();
        Turn { machine: self, load }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut queue = self.machine.queue();
        if let Some(at) = queue.running.iter().position(|load| *load == self.load) {
            queue.running.remove(at);
        }
        self.machine.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::{Load::*, *};

    fn next(running: &[Load], waiting: &[Load]) -> Option<usize> {
        Queue {
            running: running.to_vec(),
            waiting: waiting.iter().copied().enumerate().collect(),
            next_ticket: 0,
        }
        .next()
    }

    #[test]
    fn the_heaviest_scenario_that_fits_begins() {
        assert_eq!(next(&[Light], &[Whole, Light, Heavy, Heavy]), Some(2));
        assert_eq!(next(&[Heavy, Heavy], &[Heavy, Medium, Light]), Some(2));
        assert_eq!(next(&[Heavy, Heavy, Light], &[Light]), None);
        assert_eq!(next(&[Medium, Medium, Medium], &[Medium]), None, "a fourth would fill both cores");
    }

    #[test]
    fn light_scenarios_dont_keep_a_heavy_one_waiting() {
        assert_eq!(next(&[Medium, Medium, Light], &[Light, Heavy]), None);
    }

    #[test]
    fn a_measurement_runs_alone_and_last() {
        assert_eq!(next(&[], &[Whole, Light]), Some(1));
        assert_eq!(next(&[Light], &[Whole]), None);
        assert_eq!(next(&[], &[Whole]), Some(0));
        assert_eq!(next(&[Whole], &[Light]), None);
    }
}
