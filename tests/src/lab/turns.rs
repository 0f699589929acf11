//! Decides which scenarios share the machine.
//!
//! Five agents without optimisation and the client that watches them take almost half a core. Agents that are starved
//! of CPU time or wait for the disk elect leaders instead of recovering, so two heavy scenarios never run together.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

const SIDE_BY_SIDE: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    Light,
    Heavy,
    /// It needs an idle machine, and runs after all others.
    Whole,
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
        if self.running.len() >= SIDE_BY_SIDE || self.running.contains(&Load::Whole) {
            return None;
        }
        let first =
            |wanted: Load| self.waiting.iter().find(|(_, load)| *load == wanted).map(|(ticket, _)| *ticket);
        let heavy = first(Load::Heavy).filter(|_| !self.running.contains(&Load::Heavy));
        let whole = first(Load::Whole).filter(|_| self.running.is_empty());
        heavy.or_else(|| first(Load::Light)).or(whole)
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
    fn one_heavy_scenario_runs_beside_two_light_ones() {
        assert_eq!(next(&[Light], &[Whole, Light, Heavy]), Some(2));
        assert_eq!(next(&[Heavy, Light], &[Heavy, Light]), Some(1));
        assert_eq!(next(&[Heavy], &[Heavy, Whole]), None);
        assert_eq!(next(&[Heavy, Light, Light], &[Light]), None);
        assert_eq!(next(&[], &[Whole]), Some(0));
        assert_eq!(next(&[Whole], &[Light]), None);
    }
}
