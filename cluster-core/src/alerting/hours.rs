//! Hours: the hours of certain days in a time zone, to tell whether a schedule is active. The time zones are part of
//! this build, so every leader gets the same result.

use crate::{
    any_error::{AnyError, format_err},
    ledger::{Schedule, Weekday},
    time::WallTime,
};
use jiff::{
    Timestamp,
    civil::Date,
    tz::{TimeZone, TimeZoneDatabase},
};

#[derive(Debug)]
pub struct Hours {
    zone: TimeZone,
    schedule: Schedule,
}

/// Whether this build knows the time zone.
#[must_use]
pub fn is_time_zone(name: &str) -> bool {
    TimeZoneDatabase::bundled().get(name).is_ok()
}

impl Hours {
    /// # Errors
    /// A sentence: there is no such time zone.
    pub fn of(schedule: &Schedule) -> Result<Self, AnyError> {
        let zone = TimeZoneDatabase::bundled().get(&schedule.timezone).map_err(|_| {
            format_err!("there is no time zone \"{}\"; name one like Asia/Shanghai", schedule.timezone)
        })?;
        Ok(Self { zone, schedule: schedule.clone() })
    }

    /// Whether the hours include `at`, in local time with daylight saving. A time beyond the calendar's range is
    /// outside.
    #[must_use]
    pub fn include(&self, at: WallTime) -> bool {
        let Some(at) = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()) else {
            return false;
        };
        let local = at.to_zoned_datetime(self.zone.clone());
        let minute = u16::from(local.hour().unsigned_abs()) * 60 + u16::from(local.minute().unsigned_abs());
        let today = self.begin_on(local.date());
        let yesterday = local.date().yesterday().is_ok_and(|date| self.begin_on(date));
        let Schedule { from_minute, to_minute, more_hours, .. } = &self.schedule;
        let mut hours = more_hours.iter().copied().chain([(*from_minute, *to_minute)]);
        hours.any(|(from, to)| match from < to {
            true => today && (from..to).contains(&minute),
            false => (today && minute >= from) || (yesterday && minute < to),
        })
    }

    fn begin_on(&self, date: Date) -> bool {
        fn has<T: PartialOrd>(ranges: &[(T, T)], value: &T) -> bool {
            ranges.is_empty() || ranges.iter().any(|(first, last)| first <= value && value <= last)
        }
        let Schedule { days, days_of_month, months, years, .. } = &self.schedule;
        let days_of_month: Vec<(i8, i8)> = days_of_month
            .iter()
            .map(|(first, last)| (day_of_month(date, *first), day_of_month(date, *last)))
            .collect();
        (days.is_empty() || days.contains(&day(date.weekday())))
            && has(&days_of_month, &date.day())
            && has(months, &date.month().unsigned_abs())
            && has(years, &date.year().unsigned_abs())
    }

    /// Whether the hours begin on any day in the eight years after `from`, which include a leap year.
    #[must_use]
    pub fn begin_after(&self, from: WallTime) -> bool {
        const DAYS: usize = 8 * 366;
        let from = i64::try_from(from.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let Some(from) = from else { return false };
        let first = from.to_zoned_datetime(self.zone.clone()).date();
        let mut days = std::iter::successors(first.yesterday().ok(), |date| date.tomorrow().ok());
        days.by_ref().take(DAYS).any(|date| self.begin_on(date))
    }
}

/// A negative day counts from the month's end. The result may be outside of the month.
fn day_of_month(date: Date, day: i8) -> i8 {
    if day < 0 { date.days_in_month() + day + 1 } else { day }
}

fn day(day: jiff::civil::Weekday) -> Weekday {
    use jiff::civil::Weekday as Civil;
    match day {
        Civil::Monday => Weekday::Monday,
        Civil::Tuesday => Weekday::Tuesday,
        Civil::Wednesday => Weekday::Wednesday,
        Civil::Thursday => Weekday::Thursday,
        Civil::Friday => Weekday::Friday,
        Civil::Saturday => Weekday::Saturday,
        Civil::Sunday => Weekday::Sunday,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hours(zone: &str, days: &[Weekday], from: u16, to: u16) -> Hours {
        let schedule = Schedule {
            timezone: zone.to_owned(),
            days: days.to_vec(),
            from_minute: from * 60,
            to_minute: to * 60,
            ..Schedule::default()
        };
        Hours::of(&schedule).unwrap()
    }

    fn at(utc: &str) -> WallTime {
        let time: Timestamp = utc.parse().unwrap();
        WallTime(u64::try_from(time.as_millisecond()).unwrap())
    }

    #[test]
    fn hours_are_local_to_the_time_zone() {
        let office = hours("Asia/Shanghai", &[Weekday::Friday], 9, 18);
        // 2024-03-01 was a Friday; Shanghai is eight hours ahead.
        for (utc, on) in [
            ("2024-03-01T00:59:59Z", false),
            ("2024-03-01T01:00:00Z", true),
            ("2024-03-01T09:59:59Z", true),
            ("2024-03-01T10:00:00Z", false),
            ("2024-02-29T05:00:00Z", false),
        ] {
            assert_eq!(office.include(at(utc)), on, "{utc}");
        }
    }

    #[test]
    fn a_night_belongs_to_the_day_on_which_it_begins() {
        let night = hours("UTC", &[Weekday::Friday], 22, 6);
        for (utc, on) in [
            ("2024-03-01T03:00:00Z", false),
            ("2024-03-01T23:00:00Z", true),
            ("2024-03-02T05:59:00Z", true),
            ("2024-03-02T06:00:00Z", false),
            ("2024-03-02T23:00:00Z", false),
        ] {
            assert_eq!(night.include(at(utc)), on, "{utc}");
        }
        assert!(hours("UTC", &[], 0, 0).include(at("2024-03-01T12:00:00Z")), "all day, every day");
    }

    #[test]
    fn days_of_a_month_count_from_both_ends() {
        let on = |schedule: Schedule, utc: &str| {
            let schedule = Schedule { timezone: "UTC".to_owned(), to_minute: 1_440, ..schedule };
            Hours::of(&schedule).unwrap().include(at(utc))
        };
        let days = |days: &[(i8, i8)]| Schedule { days_of_month: days.to_vec(), ..Schedule::default() };
        for (ranges, utc, expected) in [
            (&[(1, 7)][..], "2024-03-07T23:59:00Z", true),
            (&[(1, 7)], "2024-03-08T00:00:00Z", false),
            (&[(-1, -1)], "2024-02-29T12:00:00Z", true),
            (&[(-1, -1)], "2024-02-28T12:00:00Z", false),
            (&[(-1, -1)], "2023-02-28T12:00:00Z", true),
            (&[(-3, -1)], "2024-04-28T12:00:00Z", true),
            (&[(-3, -1)], "2024-04-27T12:00:00Z", false),
            (&[(31, 31)], "2024-04-30T12:00:00Z", false),
            (&[(30, 31)], "2024-04-30T12:00:00Z", true),
            (&[(-31, 2)], "2024-04-02T12:00:00Z", true),
            (&[(1, 1), (15, 15)], "2024-04-15T12:00:00Z", true),
        ] {
            assert_eq!(on(days(ranges), utc), expected, "{ranges:?} {utc}");
        }
        let winter = || Schedule { months: vec![(12, 12), (1, 2)], years: vec![(2024, 2025)], ..days(&[]) };
        assert!(on(winter(), "2024-12-05T00:00:00Z") && on(winter(), "2025-02-05T00:00:00Z"));
        assert!(!on(winter(), "2024-03-05T00:00:00Z") && !on(winter(), "2026-01-05T00:00:00Z"));
    }

    #[test]
    fn a_day_can_have_several_ranges_and_some_dates_never_occur() {
        let office = Schedule {
            timezone: "UTC".to_owned(),
            from_minute: 9 * 60,
            to_minute: 12 * 60,
            more_hours: vec![(13 * 60, 17 * 60), (23 * 60, 60)],
            days_of_month: vec![(-1, -1)],
            ..Schedule::default()
        };
        let hours = Hours::of(&office).unwrap();
        for (utc, on) in [
            ("2024-02-29T11:59:00Z", true),
            ("2024-02-29T12:30:00Z", false),
            ("2024-02-29T13:30:00Z", true),
            ("2024-03-01T00:30:00Z", true),
            ("2024-03-01T01:00:00Z", false),
            ("2024-03-01T09:30:00Z", false),
        ] {
            assert_eq!(hours.include(at(utc)), on, "{utc}");
        }
        let begins = |days, months, years: &[(u16, u16)]| {
            let schedule = Schedule {
                days_of_month: vec![days],
                months: vec![months],
                years: years.to_vec(),
                ..office.clone()
            };
            Hours::of(&schedule).unwrap().begin_after(at("2025-03-01T00:00:00Z"))
        };
        assert!(begins((29, 29), (2, 2), &[]) && !begins((30, 31), (2, 2), &[]));
        assert!(begins((1, 1), (3, 3), &[(2025, 2025)]) && !begins((1, 1), (2, 2), &[(2020, 2025)]));
    }

    #[test]
    fn daylight_saving_applies_and_an_unknown_time_zone_is_rejected() {
        let morning = hours("Europe/Berlin", &[], 9, 10);
        assert!(morning.include(at("2024-03-30T08:30:00Z")) && !morning.include(at("2024-03-31T08:30:00Z")));
        assert!(morning.include(at("2024-03-31T07:30:00Z")));
        let schedule = Schedule { timezone: "Mars/Base".into(), ..Schedule::default() };
        assert!(Hours::of(&schedule).unwrap_err().to_string().contains("Mars/Base"));
    }
}
