//! What the kernel knows of its clock.

use super::Source;
use crate::Readings;
use cluster_core::metrics::Metric;
use std::time::Instant;

pub struct Clock;

impl Source for Clock {
    fn read(&mut self, _: Instant, out: &mut Readings) {
        if let Some((synchronized, error_us)) = synchronization() {
            out.add(Metric::ClockSynchronized, f64::from(u8::from(synchronized)));
            // Without a time service, the kernel has no estimate.
            out.add(Metric::ClockError, synchronized.then_some(error_us / 1e3));
        }
        let uptime = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        out.add(Metric::Uptime, uptime.tv_sec as f64);
    }
}

/// Whether a time service synchronizes the clock, and its estimate of the error in microseconds.
fn synchronization() -> Option<(bool, f64)> {
    // SAFETY: the struct consists of integers, for which zero is a valid value. With `modes` 0 nothing is changed.
    let mut state: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer is valid for the call.
    let result = unsafe { libc::adjtimex(&raw mut state) };
    (result >= 0).then_some((state.status & libc::STA_UNSYNC == 0, state.esterror as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_has_been_up_for_a_while() {
        let mut readings = Readings::default();
        Clock.read(Instant::now(), &mut readings);
        assert!(readings.value(Metric::Uptime).unwrap() > 0.0);
        let synchronized = readings.value(Metric::ClockSynchronized);
        assert_eq!(readings.value(Metric::ClockError).is_some(), synchronized == Some(1.0));
    }
}
