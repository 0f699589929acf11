use super::*;

const STEP_MS: i64 = 300_000;
const DAY: i64 = 288;

/// The scores of a value every 5 minutes for 10 days.
fn run(value: impl Fn(i64) -> f64) -> Vec<Score> {
    let mut detector = Detector::new(Settings::default());
    (0..10 * DAY).map(|step| detector.observe(step * STEP_MS, value(step))).collect()
}

/// Numbers from 0 to 1 without a pattern.
fn noise(step: i64) -> f64 {
    let bits = (step as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((bits ^ (bits >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 11) as f64 / (1u64 << 53) as f64
}

/// A day: busy from 8:00 to 18:00, and a backup at night.
fn day(step: i64) -> f64 {
    let busy = if (96..216).contains(&(step % DAY)) { 40.0 } else { 0.0 };
    let backup = if (24..27).contains(&(step % DAY)) { 70.0 } else { 0.0 };
    10.0 + busy + backup + 5.0 * noise(step)
}

/// The first anomaly from a step on.
fn first(scores: &[Score], from: i64) -> (i64, Kind) {
    let found = (from..scores.len() as i64).find(|step| scores[*step as usize].score >= 0.5);
    let step = found.expect("nothing was found");
    (step - from, scores[step as usize].kind.expect("a score has a kind"))
}

#[test]
fn a_daily_rhythm_is_usual() {
    let found = run(day).iter().skip(2 * DAY as usize).filter(|score| score.score >= 0.6).count();
    assert_eq!(found, 0);
}

#[test]
fn a_spike_and_a_drop_are_found_at_once() {
    let at = 8 * DAY + 150;
    assert_eq!(first(&run(|step| day(step) + if step == at { 200.0 } else { 0.0 }), at), (0, Kind::Spike));
    assert_eq!(first(&run(|step| day(step) - if step == at { 200.0 } else { 0.0 }), at), (0, Kind::Drop));
}

#[test]
fn a_busy_night_and_an_idle_day_are_found() {
    let night = 8 * DAY + 250;
    // 50 is usual by day.
    let scores = run(|step| if step >= night { 50.0 + 5.0 * noise(step) } else { day(step) });
    assert!(first(&scores, night).0 < 30);
    let morning = 8 * DAY + 96;
    let scores = run(|step| if step >= morning { 10.0 + 5.0 * noise(step) } else { day(step) });
    let (after, kind) = first(&scores, morning);
    assert!(after < 24 && kind == Kind::ChangedRhythm, "{kind:?} after {after} steps");
}

#[test]
fn a_flat_line_is_found() {
    let at = 8 * DAY;
    let scores = run(|step| if step < at { 20.0 + 5.0 * noise(step) } else { 22.5 });
    assert_eq!(first(&scores, at).1, Kind::FlatLine);
}

#[test]
fn an_anomaly_ends_when_the_series_is_back() {
    let at = 8 * DAY;
    let scores =
        run(|step| 20.0 + 5.0 * noise(step) + if (at..at + 24).contains(&step) { 50.0 } else { 0.0 });
    assert!(scores[at as usize].is_unusual() && scores[at as usize + 12].is_unusual());
    let later = scores[at as usize + 36..].iter().filter(|score| score.is_unusual()).count();
    assert!(later <= 50, "{later} of 500 steps");
}

#[test]
fn a_large_offset_hides_nothing() {
    let at = 8 * DAY;
    let scores = run(|step| 1e12 + noise(step) + if step == at { 50.0 } else { 0.0 });
    assert_eq!(first(&scores, at), (0, Kind::Spike));
}
