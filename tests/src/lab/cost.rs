//! Measures the cost of agents between two readings: memory, processor time, and network traffic.

use super::{error::LabError, network::Traffic, process};
use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

/// The size of the headers of each frame: Ethernet, IP, and TCP with a timestamp.
const HEADER_BYTES: f64 = 66.0;

/// The counters of one host at one time.
#[derive(Clone, Copy, Debug)]
pub struct Meter {
    at: Instant,
    resident_kb: u64,
    cpu_ticks: u64,
    traffic: Traffic,
}

/// The cost of one host between two readings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    pub resident_mb: f64,
    /// Percent of one core.
    pub cpu: f64,
    /// Per second, with all headers.
    pub sent_bytes: f64,
    pub sent_frames: f64,
    pub received_bytes: f64,
}

impl Meter {
    /// Reads the counters of these processes, and adds them. `traffic` is the host's.
    pub fn read(pids: &[u32], traffic: Traffic) -> Result<Self, LabError> {
        let mut meter = Self { at: Instant::now(), resident_kb: 0, cpu_ticks: 0, traffic };
        for pid in pids {
            meter.resident_kb += memory_kb(*pid, "VmRSS:")?.unwrap_or(0);
            meter.cpu_ticks += cpu_ticks(*pid)?;
        }
        Ok(meter)
    }

    #[must_use]
    pub fn until(&self, later: &Self) -> Cost {
        let seconds = later.at.duration_since(self.at).max(Duration::from_millis(1)).as_secs_f64();
        let rate = |was: u64, is: u64| is.saturating_sub(was) as f64 / seconds;
        Cost {
            resident_mb: later.resident_kb as f64 / 1024.0,
            cpu: rate(self.cpu_ticks, later.cpu_ticks) / ticks_per_second() * 100.0,
            sent_bytes: rate(self.traffic.sent_bytes, later.traffic.sent_bytes),
            sent_frames: rate(self.traffic.sent_frames, later.traffic.sent_frames),
            received_bytes: rate(self.traffic.received_bytes, later.traffic.received_bytes),
        }
    }
}

impl Cost {
    /// The median of each figure, each taken separately.
    #[must_use]
    pub fn median(costs: &[Self]) -> Self {
        let of = |figure: fn(&Self) -> f64| median(costs.iter().map(figure).collect());
        Self {
            resident_mb: of(|c| c.resident_mb),
            cpu: of(|c| c.cpu),
            sent_bytes: of(|c| c.sent_bytes),
            sent_frames: of(|c| c.sent_frames),
            received_bytes: of(|c| c.received_bytes),
        }
    }

    /// A summary in one line.
    #[must_use]
    pub fn brief(&self) -> String {
        let messages = (self.sent_bytes - self.sent_frames * HEADER_BYTES).max(0.0);
        format!(
            "{:.1} MB, {:.2} % of a core, sent {:.2} KB/s ({:.2} without headers) in {:.0} frames/s, received {:.2} KB/s",
            self.resident_mb,
            self.cpu,
            self.sent_bytes / 1e3,
            messages / 1e3,
            self.sent_frames,
            self.received_bytes / 1e3
        )
    }
}

/// A size in `/proc/PID/status`, such as `VmLck:`. A zombie has none.
pub fn memory_kb(pid: u32, label: &str) -> Result<Option<u64>, LabError> {
    let path = format!("/proc/{pid}/status");
    let status = fs::read_to_string(&path).map_err(LabError::io(format!("read {path}")))?;
    Ok(status.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse().ok()))
}

/// User and system time so far, of all threads and of the children that have exited.
pub fn cpu_ticks(pid: u32) -> Result<u64, LabError> {
    let path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&path).map_err(LabError::io(format!("read {path}")))?;
    // The name in parentheses may contain spaces. The times are the 12th to 15th fields after it.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(fields.skip(11).take(4).filter_map(|t| t.parse::<u64>().ok()).sum())
}

#[must_use]
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The keepers that run in a host's network namespace.
#[must_use]
pub fn keepers(namespace: &Path) -> Vec<u32> {
    let is_keeper = |pid: &i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(|b| *b == 0).nth(1).is_some_and(|word| word.windows(6).any(|w| w == b"keeper"))
    };
    process::in_namespace(namespace).into_iter().filter(is_keeper).map(i32::cast_unsigned).collect()
}

fn ticks_per_second() -> f64 {
    // SAFETY: sysconf only reads.
    unsafe { libc::sysconf(libc::_SC_CLK_TCK) as f64 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_per_second() {
        let at = Instant::now();
        let meter = |at, sent_bytes| Meter {
            at,
            resident_kb: 2_048,
            cpu_ticks: 0,
            traffic: Traffic { sent_bytes, ..Traffic::default() },
        };
        let cost = meter(at, 1_000).until(&meter(at + Duration::from_secs(2), 5_000));
        assert!((cost.sent_bytes - 2_000.0).abs() < 1e-6 && (cost.resident_mb - 2.0).abs() < 1e-6);
    }
}
