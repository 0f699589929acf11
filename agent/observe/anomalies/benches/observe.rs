//! Prints what one value and one series cost: `cargo bench -p holdfast-anomalies`.

use holdfast_anomalies::{Detector, Settings};
use std::hint::black_box;
use std::time::{Duration, Instant};

/// The fastest batch counts, because other programs only make it slower.
const BATCHES: i64 = 100;
const BATCH: i64 = 30_000;

fn main() {
    println!("{:>13} {:>12} {:>16}", "a value every", "ns per value", "bytes per series");
    for interval_ms in [1_000, 10_000, 60_000, 300_000, 3_600_000] {
        let mut detector = Detector::new(Settings::default());
        let mut fastest = Duration::MAX;
        for batch in 0..BATCHES {
            let start = Instant::now();
            for place in batch * BATCH..(batch + 1) * BATCH {
                let day = (place * interval_ms % 86_400_000) as f64 / 86_400_000.0;
                let noise = (place.wrapping_mul(0x9e37_79b9) % 1000) as f64 / 1000.0;
                black_box(detector.observe(place * interval_ms, 50.0 + 30.0 * (day - 0.5).abs() + noise));
            }
            fastest = fastest.min(start.elapsed());
        }
        let each = fastest.as_nanos() as f64 / BATCH as f64;
        println!("{:>11} s {each:>12.0} {:>16}", interval_ms / 1000, detector.bytes());
    }
}
