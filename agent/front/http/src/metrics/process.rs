//! Resource usage of this process, from `/proc`. The names are those of Prometheus's own client libraries.

use super::gauge;
use holdfast_common::proc_stat;
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use std::{io, sync::atomic::AtomicU64};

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
pub fn usage() -> io::Result<Usage> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let Stat { ticks, pages, start } =
        parse(&stat).ok_or_else(|| io::Error::other("/proc/self/stat has an unknown format"))?;
    let system = std::fs::read_to_string("/proc/stat")?;
    let booted_at = system.lines().find_map(|line| line.strip_prefix("btime ")?.parse::<f64>().ok());
    let booted_at = booted_at.ok_or_else(|| io::Error::other("/proc/stat has no btime"))?;
    let per_second = sysconf(libc::_SC_CLK_TCK)? as f64;
    Ok(Usage {
        resident_bytes: pages * sysconf(libc::_SC_PAGESIZE)?,
        cpu_seconds: ticks as f64 / per_second,
        open_files: std::fs::read_dir("/proc/self/fd")?.count() as u64,
        started_at: booted_at + start as f64 / per_second,
    })
}

fn sysconf(name: libc::c_int) -> io::Result<u64> {
    // SAFETY: sysconf takes a number and touches no memory of ours.
    let value = unsafe { libc::sysconf(name) };
    u64::try_from(value).map_err(|_| io::Error::last_os_error())
}

#[derive(Debug, PartialEq, Eq)]
struct Stat {
    /// User plus system time.
    ticks: u64,
    /// Resident memory.
    pages: u64,
    /// The start, in ticks after the boot.
    start: u64,
}

fn parse(stat: &str) -> Option<Stat> {
    let field = |number| proc_stat::field::<u64>(stat, number);
    Some(Stat { ticks: field(14)? + field(15)?, pages: field(24)?, start: field(22)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_parsed_after_an_unusual_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 0 0 0 0 0 12 30 0 0 20 0 3 0 5 9000 250 18446744073709551615";
        assert_eq!(parse(stat), Some(Stat { ticks: 42, pages: 250, start: 5 }));
        assert_eq!(parse("7 (a"), None);
    }

    #[test]
    fn usage_of_this_process_is_plausible() {
        let usage = usage().unwrap();
        assert!(usage.resident_bytes > 100_000 && usage.open_files > 2, "{usage:?}");
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
        assert!((now - usage.started_at).abs() < 3_600.0, "{usage:?}");
    }
}
