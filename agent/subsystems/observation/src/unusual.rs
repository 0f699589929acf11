//! Finds values that are unusual for this host, by comparison with its own past.
//!
//! The averages of each minute are judged. The number of false alarms stays within what the alerting file allows.

use cluster_core::{
    diagnosis::{Sign, SignKind},
    ledger::Cause,
    metrics::{Metric, Unit},
    text::{Text, catalogue::signs},
    time::WallTime,
};
use holdfast_anomalies::{Alarm, AlarmChange, Budget, BudgetSettings, Detector, Kind, Score, Settings};
use std::collections::BTreeMap;

const MINUTE_MS: u64 = 60_000;

#[derive(Default)]
pub struct Unusual {
    series: BTreeMap<Metric, Series>,
    budget: Option<(f64, Budget<Metric>)>,
    /// By the beginning and the first metric of the alarm.
    lasting: BTreeMap<(i64, Metric), Sign>,
}

struct Series {
    detector: Detector,
    sum: f64,
    count: u32,
    since: WallTime,
    /// The last average, and its score.
    latest: Option<(f64, Score)>,
}

/// Whether people would want to know that a metric is unusual. The others vary with the work, or never do.
const fn is_judged(metric: Metric) -> bool {
    matches!(
        metric,
        Metric::Cpu
            | Metric::CpuIowait
            | Metric::CpuSteal
            | Metric::Memory
            | Metric::Swapping
            | Metric::CpuPressure
            | Metric::MemoryPressure
            | Metric::IoPressure
            | Metric::DiskLatency
            | Metric::DiskRead
            | Metric::DiskWritten
            | Metric::NetworkReceived
            | Metric::NetworkSent
            | Metric::TcpRetransmits
            | Metric::OpenFiles
            | Metric::Tasks
    )
}

impl Unusual {
    /// `alarms_per_day`: the budget of this node; zero switches the alarms off. Returns the signs that begin or end.
    pub fn observe(
        &mut self,
        at: WallTime,
        values: &BTreeMap<Metric, (String, f64)>,
        alarms_per_day: f64,
    ) -> Vec<Sign> {
        if alarms_per_day <= 0.0 {
            (self.budget, self.lasting) = (None, BTreeMap::new());
            return Vec::new();
        }
        if self.budget.as_ref().is_none_or(|(of, _)| *of != alarms_per_day) {
            let settings = BudgetSettings { alarms_per_day, ..BudgetSettings::default() };
            self.budget = Some((alarms_per_day, Budget::new(settings)));
        }
        let mut changes = Vec::new();
        for (metric, (_, value)) in values.iter().filter(|(metric, _)| is_judged(**metric)) {
            let series = self.series.entry(*metric).or_insert_with(|| Series {
                detector: Detector::new(Settings::default()),
                sum: 0.0,
                count: 0,
                since: at,
                latest: None,
            });
            (series.sum, series.count) = (series.sum + value, series.count + 1);
            if at.since_ms(series.since) < MINUTE_MS {
                continue;
            }
            let average = series.sum / f64::from(series.count);
            (series.sum, series.count, series.since) = (0.0, 0, at);
            let ms = i64::try_from(at.0).unwrap_or(i64::MAX);
            let score = series.detector.observe(ms, average);
            series.latest = Some((average, score));
            let change = self.budget.as_mut().and_then(|(_, budget)| budget.observe(metric, ms, &score));
            changes.extend(change.and_then(|change| self.follow(at, change)));
        }
        changes
    }

    /// The sign that begins or ends with this change.
    fn follow(&mut self, at: WallTime, change: AlarmChange<Metric>) -> Option<Sign> {
        let key = |alarm: &Alarm<Metric>| Some((alarm.from_ms, alarm.members.first()?.series));
        match change {
            AlarmChange::Started(alarm) => {
                let rarest = alarm.rarest()?;
                let (latest, mut score) = self.series.get(&rarest.series)?.latest?;
                // The detector sees means of several minutes, of which only the last ones may be unusual.
                let away = |value: Option<f64>| Some((value? - score.expected?).abs());
                if matches!(rarest.kind, Kind::Spike | Kind::Drop) && away(Some(latest)) > away(score.value) {
                    score.value = Some(latest);
                }
                let sign = Sign {
                    kind: SignKind::Unusual,
                    at,
                    until: None,
                    cause: Cause::Unknown,
                    weight: 0,
                    subject: rarest.series.name().to_owned(),
                    text: describe(rarest.series, rarest.kind, &score),
                };
                self.lasting.insert(key(&alarm)?, sign.clone());
                Some(sign)
            }
            AlarmChange::Ended(alarm) => {
                let sign = self.lasting.remove(&key(&alarm)?)?;
                Some(Sign { until: Some(at), ..sign })
            }
            AlarmChange::Joined(_) => None,
        }
    }

    pub fn lasting(&self) -> impl Iterator<Item = &Sign> {
        self.lasting.values()
    }
}

fn describe(metric: Metric, kind: Kind, score: &Score) -> Text {
    let value = |value: f64| match metric.unit() {
        Unit::Percent => format!("{value:.0} %"),
        Unit::Bytes => format!("{:.1} MB", value / 1e6),
        Unit::BytesPerSecond => format!("{:.1} MB/s", value / 1e6),
        Unit::Milliseconds => format!("{value:.0} ms"),
        _ => format!("{value:.1}"),
    };
    let is = score.value.map_or_else(|| "unusual".to_owned(), value);
    let usual = score.expected.map_or_else(Text::default, |usual| signs::USUALLY.with(&[&value(usual)]));
    let how = match kind {
        Kind::FlatLine => signs::FLAT.text(),
        Kind::ChangedRhythm => signs::OUT_OF_RHYTHM.text(),
        _ => Text::default(),
    };
    signs::UNUSUAL.with(&[&Text::word(metric.name()), &is, &usual, &how])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_suddenly_works_hard_is_unusual_once() {
        let mut unusual = Unusual::default();
        let mut play = |minutes: std::ops::Range<u64>, cpu: fn(u64) -> f64| {
            let mut told = Vec::new();
            for minute in minutes {
                let values = BTreeMap::from([(Metric::Cpu, (String::new(), cpu(minute)))]);
                told.extend(unusual.observe(WallTime(1_700_000_000_000 + minute * MINUTE_MS), &values, 1.0));
            }
            told
        };
        let week = 7 * 24 * 60;
        assert_eq!(play(0..week, |minute| 20.0 + (minute * 7 % 5) as f64), []);
        let told = play(week..week + 300, |_| 95.0);
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].text.starts_with("cpu_percent is 95 %, usually 2"), "{}", told[0].text);
    }
}
