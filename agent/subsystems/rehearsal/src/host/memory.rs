//! A rehearsal only uses memory that the host doesn't need.

use crate::{error::NotTried, plan::Plan};
use cluster_core::text::catalogue::rehearsals;
use std::fs;

const MIB: u64 = 1 << 20;
/// For a workload without `resources.memory`, and for the container engine.
const USUAL_BYTES: u64 = 128 * MIB;
/// A tenth of the host's memory stays available, within these limits.
const RESERVE_MIN: u64 = 64 * MIB;
const RESERVE_MAX: u64 = 2_048 * MIB;

pub fn check_before_start(plan: &Plan) -> Result<(), NotTried> {
    let workloads: u64 = plan.specs().map(|spec| spec.resources.memory_bytes.max(USUAL_BYTES)).sum();
    check(&meminfo(), workloads + u64::from(plan.has_containers()) * USUAL_BYTES)
}

pub fn check_reserve() -> Result<(), NotTried> {
    check(&meminfo(), 0)
}

fn meminfo() -> String {
    fs::read_to_string("/proc/meminfo").unwrap_or_default()
}

fn check(meminfo: &str, wanted_bytes: u64) -> Result<(), NotTried> {
    let bytes = |field: &str| {
        let value = meminfo.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?;
        Some(value.parse::<u64>().ok()? << 10)
    };
    let needed = wanted_bytes + (bytes("MemTotal:").unwrap_or_default() / 10).clamp(RESERVE_MIN, RESERVE_MAX);
    match bytes("MemAvailable:").unwrap_or_default() {
        available if available >= needed => Ok(()),
        available => Err(NotTried(rehearsals::LOW_MEMORY.with(&[&(available / MIB), &(needed / MIB)]))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenth_of_the_memory_stays_available() {
        let meminfo = "MemTotal:       4096000 kB\nMemFree:  1 kB\nMemAvailable:    512000 kB\n";
        assert!(check(meminfo, 100 * MIB).is_ok());
        let NotTried(why) = check(meminfo, 101 * MIB).unwrap_err();
        assert!(why.contains("500 MiB, and a rehearsal needs 501 MiB"), "{why}");
        assert!(check("", 0).is_err(), "unknown isn't enough");
    }
}
