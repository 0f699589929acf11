//! The share of the last minute in which a task waited for processors, memory or disks, from `/proc/pressure`.

use super::{
    HostMetrics, Sensor,
    per_mille::{capped, decimal},
};
use std::fs;

pub struct Pressure;

impl Sensor for Pressure {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        let read = |what: &str| {
            let text = fs::read_to_string(format!("/proc/pressure/{what}")).unwrap_or_default();
            parse(&text).unwrap_or(0)
        };
        let vitals = &mut metrics.vitals;
        (vitals.cpu_pressure, vitals.memory_pressure, vitals.io_pressure) =
            (read("cpu"), read("memory"), read("io"));
    }
}

fn parse(text: &str) -> Option<u16> {
    let some = text.lines().find_map(|line| line.strip_prefix("some "))?;
    let percent = some.split_whitespace().find_map(|field| field.strip_prefix("avg60="))?;
    Some(capped(decimal(percent, 10)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_some_tasks_in_a_minute_counts() {
        let psi = "some avg10=0.00 avg60=12.34 avg300=0.00 total=1\nfull avg10=0.00 avg60=1.00 avg300=0.00 total=0\n";
        assert_eq!(parse(psi), Some(123));
        assert_eq!(parse("full avg60=1.00"), None);
        assert_eq!(parse("some avg60=x"), None);
    }
}
