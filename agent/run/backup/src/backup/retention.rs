//! Removes old snapshots, and the data that no snapshot needs.

use super::write::forget;
use crate::{
    DataError, Settings, Snapshot, output,
    restic::{Restic, process::Job},
};
use cluster_core::text::ToText;
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use std::{cmp::Reverse, collections::BTreeSet};

/// Data of removed snapshots that may stay, and the most that is written again at a time to remove more.
const UNUSED: &str = "10%";
const REPACKED: &str = "1G";
const HOUR_MS: u64 = 60 * 60 * 1_000;

/// Removes the snapshots of this instance that the settings don't keep, and once an hour the data that no snapshot
/// needs. `all` begins with the newest snapshot.
pub(crate) fn remove_old(restic: &Restic<'_>, all: &[Snapshot]) -> Result<(), DataError> {
    let old = old(restic.settings, all);
    if old.is_empty() {
        return Ok(());
    }
    match forget(restic, &old) {
        // The next backup will do.
        Err(error @ DataError::Locked { .. }) => {
            output::print(&format!("older snapshots stay for now: {error}"));
            return Ok(());
        }
        other => other?,
    }
    let ours = all.iter().filter(|snapshot| snapshot.belongs_to(restic.settings));
    let hours: Vec<u64> = ours.take(2).map(|snapshot| snapshot.time.0 / HOUR_MS).collect();
    if hours.first() == hours.get(1) {
        return Ok(());
    }
    match prune(restic, REPACKED) {
        // The next hour will do.
        Err(DataError::Locked { .. }) => Ok(()),
        other => other,
    }
}

/// Removes the data that no snapshot needs from a full store, as far as that needs no space.
pub(crate) fn make_room(restic: &Restic<'_>) -> Result<(), DataError> {
    output::print(&format!("{} is full: removing what no snapshot needs", restic.repository.to_text()));
    prune(restic, "0")
}

fn prune(restic: &Restic<'_>, repacked: &str) -> Result<(), DataError> {
    let limits = [format!("--max-unused={UNUSED}"), format!("--max-repack-size={repacked}")];
    let args = ["prune".to_owned()].into_iter().chain(limits).map(Into::into).collect();
    restic.run(Job { action: "removing old data of", args, low_priority: true, ..Job::default() }).map(drop)
}

/// Gives the year of a period, and the period's number in that year.
type PeriodOf = fn(DateTime) -> (i16, i16);

fn in_utc(snapshot: &Snapshot) -> DateTime {
    let time = i64::try_from(snapshot.time.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    Offset::UTC.to_datetime(time.unwrap_or(Timestamp::MAX))
}

/// The ids of the snapshots that aren't needed any more.
fn old<'a>(settings: &Settings, all: &'a [Snapshot]) -> Vec<&'a str> {
    let ours = || all.iter().filter(|snapshot| snapshot.belongs_to(settings));
    let count = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
    let keep = count(settings.keep.max(1));
    // Snapshots after failures are counted apart, so that they don't displace those that a restore chooses.
    let last = |after_crash| ours().filter(move |snapshot| snapshot.after_crash == after_crash).take(keep);
    let mut kept: BTreeSet<&str> =
        last(false).chain(last(true)).map(|snapshot| snapshot.id.as_str()).collect();

    let mut by_time: Vec<&Snapshot> = ours().filter(|snapshot| !snapshot.after_crash).collect();
    by_time.sort_by_key(|snapshot| Reverse(snapshot.time));
    let periods: [(u32, PeriodOf); 5] = [
        (settings.keep_hourly, |time| (time.year(), time.day_of_year() * 24 + i16::from(time.hour()))),
        (settings.keep_daily, |time| (time.year(), time.day_of_year())),
        (settings.keep_weekly, |time| (time.iso_week_date().year(), time.iso_week_date().week().into())),
        (settings.keep_monthly, |time| (time.year(), time.month().into())),
        (settings.keep_yearly, |time| (time.year(), 0)),
    ];
    for (number, period_of) in periods {
        let mut newest = by_time.clone();
        newest.dedup_by_key(|snapshot| period_of(in_utc(snapshot)));
        kept.extend(newest.into_iter().take(count(number)).map(|snapshot| snapshot.id.as_str()));
    }
    let is_old = |snapshot: &&Snapshot| match snapshot.left_behind(settings) {
        Some(generation) => settings.discarded.contains(&generation),
        None => snapshot.belongs_to(settings) && !kept.contains(snapshot.id.as_str()),
    };
    all.iter().filter(is_old).map(|snapshot| snapshot.id.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot;
    use cluster_core::ids::{ClusterId, Generation};

    fn parse(snapshots: &[(&str, &str, &str)]) -> Vec<Snapshot> {
        let json: Vec<_> = snapshots
            .iter()
            .map(|(id, time, tag)| serde_json::json!({"id": id, "time": time, "tags": tag.split(',').collect::<Vec<_>>()}))
            .collect();
        snapshot::parse(serde_json::to_string(&json).unwrap().as_bytes(), ClusterId(1)).unwrap()
    }

    #[test]
    fn the_newest_of_each_span_stays() {
        let all = parse(&[
            ("a", "2026-03-09T10:50:00Z", "index=0"), // A Monday.
            ("b", "2026-03-09T10:10:00Z", "index=0"),
            ("c", "2026-03-09T09:00:00Z", "index=0"),
            ("d", "2026-03-08T23:59:00Z", "index=0"), // The last of its day and week.
            ("e", "2026-03-08T12:00:00Z", "index=0"),
            ("f", "2026-03-02T00:00:00Z", "index=0"), // The same week as d.
            ("g", "2026-02-28T00:00:00Z", "index=0"),
            ("other", "2026-01-01T00:00:00Z", "index=1"),
        ]);
        let mut settings = Settings { keep: 1, ..Settings::default() };
        assert_eq!(old(&settings, &all), ["b", "c", "d", "e", "f", "g"]);
        settings.keep_hourly = 2;
        assert_eq!(old(&settings, &all), ["b", "d", "e", "f", "g"]);
        (settings.keep_hourly, settings.keep_daily) = (0, 3);
        assert_eq!(old(&settings, &all), ["b", "c", "e", "g"]);
        (settings.keep_daily, settings.keep_weekly) = (0, 9);
        assert_eq!(old(&settings, &all), ["b", "c", "e", "f"]);
        (settings.keep_weekly, settings.keep_monthly) = (0, 2);
        assert_eq!(old(&settings, &all), ["b", "c", "d", "e", "f"]);
    }

    #[test]
    fn periods_follow_the_calendar_across_years() {
        let all = parse(&[
            ("a", "2027-01-01T00:00:00Z", "index=0"), // In the last week of 2026.
            ("b", "2026-12-31T23:59:59Z", "index=0"),
            ("c", "2026-01-01T00:00:00Z", "index=0"),
            ("d", "2025-01-01T00:00:00Z", "index=0"),
        ]);
        let keeping = |settings: Settings| old(&Settings { keep: 1, ..settings }, &all);
        assert_eq!(keeping(Settings { keep_weekly: 2, ..Settings::default() }), ["b", "d"]);
        assert_eq!(keeping(Settings { keep_monthly: 3, ..Settings::default() }), ["d"]);
        assert_eq!(keeping(Settings { keep_yearly: 3, ..Settings::default() }), ["c"]);
    }

    #[test]
    fn snapshots_after_failures_displace_no_others() {
        let all = parse(&[
            ("crash2", "2026-03-09T13:00:00Z", "index=0,after-crash"),
            ("crash1", "2026-03-09T12:00:00Z", "index=0,after-crash"),
            ("good2", "2026-03-09T11:00:00Z", "index=0"),
            ("good1", "2026-03-09T10:00:00Z", "index=0"),
        ]);
        assert_eq!(old(&Settings { keep: 1, ..Settings::default() }, &all), ["crash1", "good1"]);
    }

    #[test]
    fn snapshots_of_data_left_behind_stay_until_they_are_discarded() {
        let all = parse(&[
            ("new", "2026-03-09T13:00:00Z", "index=0"),
            ("left5", "2026-03-09T12:00:00Z", "left=5,left-index=0"),
            ("left6", "2026-03-09T12:00:00Z", "left=6,left-index=0"),
            ("of1", "2026-03-09T12:00:00Z", "left=5,left-index=1"),
        ]);
        let settings = Settings { keep: 1, ..Settings::default() };
        assert!(old(&settings, &all).is_empty(), "a restored ledger may not know them");
        let settings = Settings { discarded: vec![Generation(5)], ..settings };
        assert_eq!(old(&settings, &all), ["left5"]);
    }
}
