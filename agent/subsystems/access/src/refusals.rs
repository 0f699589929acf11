//! Logs refused requests: the first at once, and a flood of them as a number.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// Pause between two lines about the same sender and method.
const LOG_AGAIN: Duration = Duration::from_secs(60);
/// Senders and methods that are told apart. Further ones are counted together.
const KEYS_MAX: usize = 256;

#[derive(Default)]
pub struct Refusals {
    seen: Mutex<BTreeMap<(String, String), Seen>>,
}

struct Seen {
    logged_at: Instant,
    /// Refusals since then.
    count: u64,
}

impl Refusals {
    pub fn note(&self, address: &str, name: &str, method: &str, why: &str) {
        if let Some(count) = self.count(Instant::now(), address, method) {
            tracing::warn!(address, name, method, count, "refused a request: {why}");
        }
    }

    /// How many refusals a line is to report. `None`: no line is due.
    fn count(&self, now: Instant, address: &str, method: &str) -> Option<u64> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let key = |address: &str, method: &str| (address.to_owned(), method.to_owned());
        let mut found = key(address, method);
        if !seen.contains_key(&found) && seen.len() >= KEYS_MAX {
            seen.retain(|_, seen| now.duration_since(seen.logged_at) < LOG_AGAIN);
            if seen.len() >= KEYS_MAX {
                found = key("several", "several");
            }
        }
        match seen.get_mut(&found) {
            Some(seen) if now.duration_since(seen.logged_at) < LOG_AGAIN => {
                seen.count += 1;
                None
            }
            Some(seen) => {
                let count = seen.count + 1;
                *seen = Seen { logged_at: now, count: 0 };
                Some(count)
            }
            None => {
                seen.insert(found, Seen { logged_at: now, count: 0 });
                Some(1)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted() {
        let (refusals, begun) = (Refusals::default(), Instant::now());
        assert_eq!(refusals.count(begun, "10.0.0.9", "Follow"), Some(1));
        assert!((0..500).all(|_| refusals.count(begun, "10.0.0.9", "Follow").is_none()));
        assert_eq!(refusals.count(begun, "10.0.0.9", "Propose"), Some(1));
        assert_eq!(refusals.count(begun + LOG_AGAIN, "10.0.0.9", "Follow"), Some(501));
        let logged = (0..10_000).filter(|n| refusals.count(begun, &format!("h{n}"), "Follow").is_some());
        assert!(logged.count() <= KEYS_MAX);
        assert!(refusals.seen.lock().unwrap().len() <= KEYS_MAX + 1);
    }
}
