//! How long this agent's threads wait for a processor, from `/proc/self/task/*/schedstat`.

use super::{HostMetrics, Sensor};
use std::{collections::BTreeMap, ffi::OsString, fs, time::Instant};

/// The most threads that are measured. The agent has a few; the blocking threads of its runtime come and go.
const THREADS_MAX: usize = 64;

/// Stores the last measurement, because the kernel only has sums.
#[derive(Default)]
pub struct SchedulingDelay {
    waited: Option<(Instant, BTreeMap<OsString, u64>)>,
}

impl Sensor for SchedulingDelay {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        metrics.pressure = self.longest();
    }
}

impl SchedulingDelay {
    /// The longest wait of a thread since the last measurement, in per mille of that time.
    pub fn longest(&mut self) -> Option<u16> {
        let now = Instant::now();
        let threads = fs::read_dir("/proc/self/task").ok()?.take(THREADS_MAX).filter_map(Result::ok);
        let delay = |thread: fs::DirEntry| {
            let delay = parse(&fs::read_to_string(thread.path().join("schedstat")).ok()?)?;
            Some((thread.file_name(), delay))
        };
        let waited: BTreeMap<OsString, u64> = threads.filter_map(delay).collect();
        let (then, before) = self.waited.replace((now, waited.clone()))?;
        let over = u64::try_from(now.duration_since(then).as_nanos()).unwrap_or(u64::MAX).max(1);
        let longest = waited.iter().filter_map(|(thread, ns)| ns.checked_sub(*before.get(thread)?)).max()?;
        Some(u16::try_from((longest.saturating_mul(1_000) / over).min(1_000)).expect("it is at most 1,000"))
    }
}

/// How many nanoseconds the thread has waited for a processor since its start.
fn parse(text: &str) -> Option<u64> {
    text.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_number_is_the_wait() {
        assert_eq!(parse("123 456 7\n"), Some(456));
        assert_eq!(parse("1"), None);
    }
}
