//! The ids of the changes that this command asks for. The cluster carries out each of them once, however often it is
//! sent. `--request-id` gives a repeated command the ids that it had before.

use cluster_core::any_error::{AnyError, Context as _};
use std::sync::{
    OnceLock,
    atomic::{AtomicU64, Ordering},
};

static FIRST: OnceLock<u64> = OnceLock::new();
static USED: AtomicU64 = AtomicU64::new(0);

/// Sets the id of the first change. Without effect after that change.
pub fn begin_with(id: u64) {
    let _is_set = FIRST.set(id);
}

fn start() -> u64 {
    *FIRST.get_or_init(|| rand::random_range(1..=u64::MAX))
}

/// The id that repeats this command.
pub fn first() -> String {
    written(start())
}

/// The id of the next change.
pub fn next() -> String {
    written(start().wrapping_add(USED.fetch_add(1, Ordering::Relaxed)))
}

/// Parses an id as an error shows it.
pub fn parse(text: &str) -> Result<u64, AnyError> {
    let digits = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = u64::from_str_radix(text, 16).ok().filter(|id| digits && *id != 0);
    id.context("an id has 16 hexadecimal digits; take the one that the error named")
}

fn written(id: u64) -> String {
    format!("{id:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_has_an_id_that_can_be_given_again() {
        let first = first();
        let ids = [next(), next(), next()];
        assert!(ids[0] != ids[1] && ids[1] != ids[2]);
        assert_eq!(parse(&first).map(written).unwrap(), first);
        for wrong in ["", "af", "0000000000000000", "+00000000000000a", "web"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
