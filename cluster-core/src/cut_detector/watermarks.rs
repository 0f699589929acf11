//! The two watermarks of a subject: how many of its observers must report it gone. They depend only on how many
//! observers it has.
//!
//! From the high watermark on, its death is certain enough. Up to the low one, reports are noise. Between the two the
//! state is unstable, and further reports will settle it (Rapid, Suresh et al., USENIX ATC 2018, section 4.2). The
//! higher the high watermark, the more bad observers it takes to kill a healthy node, and the fewer good observers may
//! fail before a dead node is missed. docs/internals/adr/0008-cut.md explains the choice.

/// The watermarks of a subject with a given number of distinct observers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Watermarks {
    pub high: usize,
    pub low: usize,
    /// A majority of the observers. No poll accepts fewer.
    majority: usize,
}

impl Watermarks {
    pub fn of(observers: usize) -> Self {
        let majority = observers / 2 + 1;
        let (high, low) = match observers {
            0 | 1 => (1, 0),
            2 | 3 => (2, 1),
            4 => (3, 1),
            5..=9 => (majority, 2),
            _ => (9, 3),
        };
        Self { high, low, majority }
    }

    /// How many observers must find the subject gone after a poll, if `answers` of them gave any opinion: four fifths
    /// of these, and at least a majority of all observers.
    pub fn polled(self, answers: usize) -> usize {
        (answers * 4).div_ceil(5).max(self.majority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watermarks_by_number_of_observers() {
        let table: Vec<(usize, usize)> =
            (1..=10).map(Watermarks::of).map(|watermarks| (watermarks.high, watermarks.low)).collect();
        assert_eq!(table, [(1, 0), (2, 1), (2, 1), (3, 1), (3, 2), (4, 2), (4, 2), (5, 2), (5, 2), (9, 3)]);
    }

    #[test]
    fn one_observer_of_several_never_suffices() {
        assert!(
            (2..=10).all(|k| Watermarks::of(k).high >= 2 && Watermarks::of(k).low < Watermarks::of(k).high)
        );
        assert!((2..=10).all(|k| (0..=k).all(|answers| Watermarks::of(k).polled(answers) >= 2)));
    }

    #[test]
    fn a_poll_requires_four_fifths_and_a_majority() {
        assert_eq!(Watermarks::of(10).polled(10), 8);
        assert_eq!(Watermarks::of(10).polled(9), 8);
        assert_eq!(Watermarks::of(10).polled(4), 6, "silent observers abstain, but a majority is required");
    }
}
