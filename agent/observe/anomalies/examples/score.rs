//! Scores the detector on labelled series by the rules of the Numenta Anomaly Benchmark, standard profile: 100 is perfect,
//! 0 finds nothing. `cargo run --release -p holdfast-anomalies --example score -- FOLDER`
//!
//! The folder has `data/GROUP/*.csv` and `windows.json`, which names the windows of each file's anomalies. A window counts
//! once, by its earliest detection. A detection outside of windows costs 0.11, less just after one. The first 15 % of a
//! series are free. One threshold serves all series.

use holdfast_anomalies::analyze::analyze;
use std::{collections::BTreeMap, error::Error, fs, path::Path};

const HELP: &str = "Name the folder with the data: `data` and `labels/combined_windows.json`, as windows.json, of \
                    github.com/numenta/NAB, whose contributors labelled them.";
const FALSE_ALARM: f64 = 0.11;

/// One row: its score, the window that it is in, and its weight as a detection.
type Row = (f64, Option<usize>, f64);

fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args().skip(1).find(|argument| !argument.starts_with('-')).ok_or(HELP)?;
    let folder = Path::new(&folder);
    let windows =
        fs::read_to_string(folder.join("windows.json")).map_err(|error| format!("{error}. {HELP}"))?;
    let windows: BTreeMap<String, Vec<(String, String)>> = serde_json::from_str(&windows)?;
    let (mut detections, mut count) = (Vec::new(), 0);
    for (series, (file, windows)) in windows.iter().enumerate() {
        let text = fs::read(folder.join("data").join(file))?;
        let scores: Vec<f64> = analyze(&text)?.points.iter().map(|point| point.score).collect();
        let times: Vec<String> =
            String::from_utf8(text)?.lines().skip(1).map(|line| line[..19].to_owned()).collect();
        count += windows.len();
        detections.extend(rows(&times, windows, &scores).into_iter().map(|row| (series, row)));
    }
    let (score, threshold) = best(detections, count);
    println!("{} series, {count} windows: {score:.1} at threshold {threshold:.4}", windows.len());
    Ok(())
}

/// Times are texts that sort as they pass.
fn rows(times: &[String], windows: &[(String, String)], scores: &[f64]) -> Vec<Row> {
    let span = |(from, to): &(String, String)| {
        let first = times.iter().position(|time| time.as_str() >= &from[..19]).unwrap_or(0);
        let last = times.iter().rposition(|time| time.as_str() <= &to[..19]).unwrap_or(0);
        (first, last)
    };
    let spans: Vec<(usize, usize)> = windows.iter().map(span).collect();
    let free = times.len().min(5_000) * 15 / 100;
    let weigh = |row: usize| {
        if row < free {
            return (None, 0.0);
        }
        if let Some(window) = spans.iter().position(|(first, last)| (*first..=*last).contains(&row)) {
            let (first, last) = spans[window];
            let position = (last - row + 1) as f64 / (last - first + 1) as f64;
            return (Some(window), sigmoid(-position) / sigmoid(-1.0));
        }
        let before = spans.iter().rfind(|(_, last)| *last < row).filter(|(first, last)| last > first);
        let weight =
            before.map_or(-1.0, |(first, last)| sigmoid((row - last) as f64 / (last - first) as f64));
        (None, FALSE_ALARM * weight)
    };
    scores.iter().enumerate().map(|(row, score)| (*score, weigh(row).0, weigh(row).1)).collect()
}

fn sigmoid(position: f64) -> f64 {
    if position > 3.0 { -1.0 } else { 2.0 / (1.0 + (5.0 * position).exp()) - 1.0 }
}

/// The best score over all thresholds, and that threshold.
fn best(mut detections: Vec<(usize, Row)>, windows: usize) -> (f64, f64) {
    detections.sort_by(|(_, a), (_, b)| b.0.total_cmp(&a.0));
    let missed = windows as f64;
    let (mut value, mut top) = (-missed, (-missed, 1.1));
    let mut found: BTreeMap<(usize, usize), f64> = BTreeMap::new();
    for (i, (series, (score, window, weight))) in detections.iter().enumerate() {
        match window {
            None => value += weight,
            Some(window) => {
                let before = found.entry((*series, *window)).or_insert(-1.0);
                value += (weight - *before).max(0.0);
                *before = before.max(*weight);
            }
        }
        let next = detections.get(i + 1).map(|(_, row)| row.0);
        if next != Some(*score) && value > top.0 {
            top = (value, *score);
        }
    }
    (100.0 * (top.0 + missed) / (2.0 * missed), top.1)
}
