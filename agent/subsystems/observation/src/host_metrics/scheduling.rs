//! How long this agent's threads wait for a processor, from `/proc/self/task/*/schedstat`.

use super::{HostMetrics, Sensor};
use holdfast_metrics::KernelFile;
use std::{collections::BTreeMap, ffi::OsString, fs, time::Instant};

/// The most threads that are measured. The agent has a few; the blocking threads of its runtime come and go.
const THREADS_MAX: usize = 64;

/// Stores the last measurement, because the kernel only has sums.
#[derive(Default)]
pub struct SchedulingDelay {
    measured_at: Option<Instant>,
    threads: BTreeMap<OsString, Thread>,
}

struct Thread {
    /// Stays open, because opening it costs more than reading it.
    file: KernelFile,
    waited_ns: Option<u64>,
}

impl Thread {
    /// The nanoseconds that the thread has waited since the last call.
    fn new_wait(&mut self, now: Instant) -> Option<u64> {
        let before = std::mem::replace(&mut self.waited_ns, self.file.read(now).and_then(parse));
        self.waited_ns?.checked_sub(before?)
    }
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
        let mut known = std::mem::take(&mut self.threads);
        for entry in threads {
            let new = || Thread { file: KernelFile::new(entry.path().join("schedstat")), waited_ns: None };
            let id = entry.file_name();
            let thread = known.remove(&id).unwrap_or_else(new);
            self.threads.insert(id, thread);
        }
        let longest = self.threads.values_mut().filter_map(|thread| thread.new_wait(now)).max();
        let then = self.measured_at.replace(now)?;
        let over = u64::try_from(now.duration_since(then).as_nanos()).unwrap_or(u64::MAX).max(1);
        Some(u16::try_from((longest?.saturating_mul(1_000) / over).min(1_000)).expect("it is at most 1,000"))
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
    fn each_wait_is_counted_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut thread = Thread { file: KernelFile::new(file.path().to_owned()), waited_ns: None };
        for (text, wait) in [("1 400 1", None), ("2 450 2", Some(50)), ("3 450 3", Some(0)), ("", None)] {
            fs::write(&file, text).unwrap();
            assert_eq!(thread.new_wait(Instant::now()), wait);
        }
    }

    #[test]
    fn the_second_number_is_the_wait() {
        assert_eq!(parse("123 456 7\n"), Some(456));
        assert_eq!(parse("1"), None);
    }
}
