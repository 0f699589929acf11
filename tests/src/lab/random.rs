//! The random choices of a scenario. Its seed determines them, so that a failure can be replayed with the same faults.

use rand::{
    RngExt as _, SeedableRng as _,
    distr::uniform::{SampleRange, SampleUniform},
    rngs::StdRng,
    seq::SliceRandom as _,
};
use std::cell::RefCell;

thread_local! {
    /// Scenarios run side by side, each on its own thread.
    static GENERATOR: RefCell<Option<StdRng>> = const { RefCell::new(None) };
}

/// Starts the sequence of this seed on the calling thread.
pub(super) fn start(seed: u64) {
    GENERATOR.set(Some(StdRng::seed_from_u64(seed)));
}

pub fn in_range<T: SampleUniform>(range: impl SampleRange<T>) -> T {
    draw(|generator| generator.random_range(range))
}

pub fn shuffle<T>(items: &mut [T]) {
    draw(|generator| items.shuffle(generator));
}

fn draw<T>(choose: impl FnOnce(&mut StdRng) -> T) -> T {
    GENERATOR.with_borrow_mut(|generator| {
        choose(generator.as_mut().expect("only the thread of a scenario makes random choices"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_determines_the_choices() {
        let choices = |seed| {
            start(seed);
            let mut items: Vec<u64> = (0..20).map(|_| in_range(0..1_000)).collect();
            shuffle(&mut items);
            items
        };
        assert_eq!(choices(1), choices(1));
        assert_ne!(choices(1), choices(2));
    }
}
