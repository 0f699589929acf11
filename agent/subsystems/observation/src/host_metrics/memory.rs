//! The share of the memory that isn't available, from `/proc/meminfo`.

use super::{HostMetrics, Sensor, per_mille::capped};
use std::fs;

pub struct Memory;

impl Sensor for Memory {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        metrics.vitals.memory = parse(&text).unwrap_or(0);
    }
}

fn parse(text: &str) -> Option<u16> {
    let field = |name: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse::<u64>().ok()
    };
    let (total, available) = (field("MemTotal:")?, field("MemAvailable:")?);
    (total > 0).then(|| capped(total.saturating_sub(available) * 1_000 / total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_memory_is_a_share_of_all() {
        assert_eq!(parse("MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 250 kB\n"), Some(750));
        assert_eq!(parse("MemTotal: 0 kB\nMemAvailable: 0 kB\n"), None);
    }
}
