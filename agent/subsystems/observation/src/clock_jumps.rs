//! Notices when the clock of this host jumps: it then differs from a clock that only counts.

use cluster_core::{
    diagnosis::{Sign, SignKind},
    ledger::Cause,
    text::{Text, catalogue::signs},
    time::WallTime,
};
use holdfast_common::clock::{self, JUMP_MS};

#[derive(Debug, Default)]
pub struct ClockJumps {
    /// The difference between the two clocks at the last measurement.
    offset_ms: Option<i64>,
}

impl ClockJumps {
    /// By how much the clock has jumped since the last call, in milliseconds.
    pub fn check(&mut self) -> Option<i64> {
        self.compare(clock::host_offset_ms())
    }

    fn compare(&mut self, offset_ms: i64) -> Option<i64> {
        let by = offset_ms - self.offset_ms.replace(offset_ms)?;
        (by.abs() >= JUMP_MS).then_some(by)
    }
}

/// `at`: cluster time.
pub fn sign(at: WallTime, by_ms: i64) -> Sign {
    let way = if by_ms > 0 { signs::FORWARD.text() } else { signs::BACKWARD.text() };
    Sign {
        kind: SignKind::Trouble,
        at,
        until: Some(at),
        cause: Cause::ClockJump,
        weight: 85,
        subject: String::new(),
        text: signs::CLOCK_JUMP.with(&[&way, &Text::duration(by_ms.unsigned_abs())]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_is_noticed_and_a_small_correction_is_not() {
        let mut jumps = ClockJumps::default();
        assert_eq!(jumps.compare(5_000), None, "the first measurement");
        assert_eq!(jumps.compare(5_400), None);
        assert_eq!(jumps.compare(42_400), Some(37_000));
        assert_eq!(jumps.compare(42_400), None);
        assert_eq!(jumps.compare(0), Some(-42_400));
        assert_eq!(ClockJumps::default().check(), None);
        assert_eq!(sign(WallTime(1), 37_000).text, "the clock of the host jumped forward by 37 s");
    }
}
