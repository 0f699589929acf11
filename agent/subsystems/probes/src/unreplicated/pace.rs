//! Decides how often a service is scanned: often after a start or an update, and then as rarely as an idle agent requires.

use std::time::Duration;

/// Writes count only after a scan has seen the end of the start.
const PAUSE_AT_START: Duration = Duration::from_secs(1);
pub const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The CPU time that scans may use before they are slowed down.
const ALLOWANCE: Duration = Duration::from_millis(750);
/// Then the pause is this multiple of a scan's CPU time for each workload, so that all scans take 0.04 % of a core.
const PAUSE_PER_CPU_TIME: u32 = 2_500;

#[derive(Default)]
pub struct Pace {
    used: Duration,
    was_shortened: bool,
}

impl Pace {
    pub fn pause_after(&mut self, cpu_time: Duration, workloads: usize, awaits_start: bool) -> Duration {
        self.used += cpu_time;
        if self.used > ALLOWANCE {
            let workloads = u32::try_from(workloads).unwrap_or(u32::MAX);
            (cpu_time * PAUSE_PER_CPU_TIME).saturating_mul(workloads).clamp(PAUSE_MIN, PAUSE_MAX)
        } else if awaits_start {
            PAUSE_AT_START
        } else {
            PAUSE_MIN
        }
    }

    /// Shortens the pause before a scan that confirms a finding. Never twice in a row, as temporary files may keep appearing.
    pub fn shorten(&mut self, pause: Duration, awaits_confirmation: bool) -> Duration {
        self.was_shortened = awaits_confirmation && !self.was_shortened;
        if self.was_shortened { pause.min(PAUSE_MIN) } else { pause }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_shortens_at_most_every_other_pause() {
        let mut pace = Pace::default();
        let pauses = [false, true, true, true].map(|has_finding| pace.shorten(PAUSE_MAX, has_finding));
        assert_eq!(pauses, [PAUSE_MAX, PAUSE_MIN, PAUSE_MAX, PAUSE_MIN]);
    }

    #[test]
    fn scans_slow_down_even_if_a_start_never_ends() {
        let (mut pace, cpu_time) = (Pace::default(), Duration::from_millis(4));
        assert_eq!(pace.pause_after(cpu_time, 3, true), PAUSE_AT_START);
        assert_eq!(pace.pause_after(cpu_time, 3, false), PAUSE_MIN);
        assert_eq!(pace.pause_after(ALLOWANCE, 3, false), PAUSE_MAX);
        assert_eq!(pace.pause_after(cpu_time, 3, true), Duration::from_secs(30));
    }
}
