//! Resource usage of this process, from `/proc`. The names are those of Prometheus's own client libraries.

use super::gauge;
use procfs::{ProcResult, process::Process};
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use std::sync::atomic::AtomicU64;

/// Memory and processor time of this process.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Usage {
    pub resident_bytes: u64,
    pub cpu_seconds: f64,
    pub open_files: u64,
    /// In seconds since 1970.
    pub started_at: f64,
}

/// Leaves the metrics out if `/proc` can't be read.
pub fn register(registry: &mut Registry) {
    let Ok(usage) = usage() else { return };
    let resident = Gauge::<u64, AtomicU64>::default();
    resident.set(usage.resident_bytes);
    registry.register_with_unit("process_resident_memory", "Resident memory", Unit::Bytes, resident);
    let cpu = Counter::<f64, AtomicU64>::default();
    cpu.inc_by(usage.cpu_seconds);
    registry.register_with_unit("process_cpu", "User and system time", Unit::Seconds, cpu);
    gauge(registry, "process_open_fds", "Open file descriptors", usage.open_files);
    let started_at = Gauge::<f64, AtomicU64>::default();
    started_at.set(usage.started_at);
    let help = "When the process started, in seconds since 1970";
    registry.register_with_unit("process_start_time", help, Unit::Seconds, started_at);
}

/// Reads `/proc/self`, which never waits for a disk.
pub fn usage() -> ProcResult<Usage> {
    let process = Process::myself()?;
    let stat = process.stat()?;
    let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
    Ok(Usage {
        resident_bytes: stat.rss * procfs::page_size(),
        cpu_seconds: seconds(stat.utime + stat.stime),
        open_files: process.fd_count()? as u64,
        started_at: procfs::boot_time_secs()? as f64 + seconds(stat.starttime),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_of_this_process_is_plausible() {
        let usage = usage().unwrap();
        assert!(usage.resident_bytes > 100_000 && usage.open_files > 2, "{usage:?}");
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
        assert!((now - usage.started_at).abs() < 3_600.0, "{usage:?}");
    }
}
