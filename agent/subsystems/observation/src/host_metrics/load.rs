//! The load of the processors, from `/proc/loadavg`.

use super::{
    HostMetrics, Sensor,
    per_mille::{capped, decimal},
};
use std::fs;

pub struct Load {
    processors: u32,
}

impl Load {
    pub fn new() -> Self {
        let processors = std::thread::available_parallelism();
        Self { processors: processors.map_or(1, |n| u32::try_from(n.get()).unwrap_or(1)) }
    }
}

impl Sensor for Load {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        metrics.vitals.load = parse(&text, self.processors).unwrap_or(0);
    }
}

/// The average number of runnable tasks in the last minute, as a share of the processors.
fn parse(text: &str, processors: u32) -> Option<u16> {
    let one_minute = decimal(text.split_whitespace().next()?, 1_000)?;
    Some(capped(one_minute / u64::from(processors.max(1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_a_share_of_the_processors() {
        assert_eq!(parse("1.50 0.75 0.50 2/345 6789\n", 2), Some(750));
        assert_eq!(parse("", 2), None);
    }
}
