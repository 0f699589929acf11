//! Breadth-first search through all states of a model, with the shortest trace to the first broken promise.
//!
//! It keeps a fingerprint of each state instead of the state. Two different states with equal fingerprints would hide
//! one of them: with 10^8 states the chance of a single pair is below one in a thousand.
//!
//! Why not the crate `stateright`: its breadth-first search doesn't merge symmetric states, it keeps the path with each
//! state that waits, and it brings a web server.

use std::{
    collections::HashSet,
    hash::{BuildHasherDefault, Hasher},
};

/// What the search needs of a model.
pub trait Model {
    type State: Clone;
    type Step: Clone;

    fn first_states(&self) -> Vec<Self::State>;

    /// Adds each possible step with the state after it. The order must be the same each time.
    fn add_steps(&self, state: &Self::State, next: &mut Vec<(Self::Step, Self::State)>);

    /// Equal for states that have the same future.
    fn fingerprint(&self, state: &Self::State) -> u64;

    /// Whether no fault can follow, so that the search needn't go on from here.
    fn is_settled(&self, state: &Self::State) -> bool;

    /// What is wrong in this state.
    fn find_fault(&self, state: &Self::State) -> Option<String>;
}

/// The result of a search.
pub struct Found<M: Model> {
    pub states: usize,
    /// Each step with the state after it, and what is wrong in the last one.
    pub fault: Option<Trace<M>>,
}

pub struct Trace<M: Model> {
    pub steps: Vec<(M::Step, M::State)>,
    pub fault: String,
}

/// How a state was reached: the number of the state before it, and which of its steps led here.
#[derive(Clone, Copy)]
struct Predecessor {
    before: u32,
    step: u32,
}

/// Visits all states. `visit` is called for each.
pub fn search<M: Model>(model: &M, mut visit: impl FnMut(&M::State)) -> Found<M> {
    let first_states = model.first_states();
    let mut seen = Fingerprints::default();
    let mut origins: Vec<Predecessor> = Vec::new();
    let (mut layer, mut next_layer) = (Vec::new(), Vec::new());
    let mut reached = |origin: Predecessor, state: M::State, layer: &mut Vec<(u32, M::State)>| {
        if !seen.insert(model.fingerprint(&state)) {
            return None;
        }
        let number = u32::try_from(origins.len()).expect("the memory is smaller");
        origins.push(origin);
        visit(&state);
        let Some(fault) = model.find_fault(&state) else {
            if !model.is_settled(&state) {
                layer.push((number, state));
            }
            return None;
        };
        let trace = retrace(model, &first_states, &origins, fault);
        Some(Found { states: origins.len(), fault: Some(trace) })
    };
    for (step, state) in (0..).zip(&first_states) {
        if let Some(found) = reached(Predecessor { before: u32::MAX, step }, state.clone(), &mut layer) {
            return found;
        }
    }
    let mut steps = Vec::new();
    while !layer.is_empty() {
        for (before, state) in layer.drain(..) {
            model.add_steps(&state, &mut steps);
            for (step, (_, after)) in (0..).zip(steps.drain(..)) {
                if let Some(found) = reached(Predecessor { before, step }, after, &mut next_layer) {
                    return found;
                }
            }
        }
        core::mem::swap(&mut layer, &mut next_layer);
    }
    Found { states: origins.len(), fault: None }
}

/// Repeats the steps that led to the last state.
fn retrace<M: Model>(model: &M, first: &[M::State], origins: &[Predecessor], fault: String) -> Trace<M> {
    let mut path = Vec::new();
    let mut at = *origins.last().expect("a state was found");
    while at.before != u32::MAX {
        path.push(at.step as usize);
        at = origins[at.before as usize];
    }
    let first = &first[at.step as usize];
    let mut steps: Vec<(M::Step, M::State)> = Vec::new();
    for step in path.into_iter().rev() {
        let mut next = Vec::new();
        model.add_steps(steps.last().map_or(first, |(_, state)| state), &mut next);
        steps.push(next.swap_remove(step));
    }
    Trace { steps, fault }
}

type Fingerprints = HashSet<u64, BuildHasherDefault<Unhashed>>;

/// Passes fingerprints through: they are hashes already.
#[derive(Default)]
struct Unhashed(u64);

impl Hasher for Unhashed {
    fn write(&mut self, _: &[u8]) {
        unreachable!("only fingerprints are stored");
    }

    fn write_u64(&mut self, fingerprint: u64) {
        self.0 = fingerprint;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
