//! When a cron workload runs. croner finds the times of a pattern, also where a clock is set for daylight saving. The
//! time zones are part of this build, so every leader gets the same result.

use crate::{ledger::CronSchedule, time::WallTime};
use core::cmp::Ordering;
use croner::{
    Cron,
    errors::CronError,
    parser::{CronParser, Seconds, Year},
    time::{CivilDateTime, CronDateTime, Resolution, Weekday},
};
use jiff::{
    SignedDuration, Timestamp, ZonedDateTime,
    civil::DateTime,
    tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase},
};

/// Why a schedule has no times.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    #[error("\"{cron}\" isn't a schedule ({why}); write one like \"*/10 * * * *\"")]
    Pattern { cron: String, why: String },
    #[error("there is no time zone \"{0}\"; name one like Asia/Shanghai")]
    TimeZone(String),
}

#[derive(Debug)]
pub struct Times {
    cron: Cron,
    zone: TimeZone,
}

impl Times {
    /// # Errors
    /// The pattern or the time zone is wrong.
    pub fn of(schedule: &CronSchedule) -> Result<Self, ScheduleError> {
        let CronSchedule { cron, timezone, .. } = schedule;
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
        let wrong = |why: CronError| ScheduleError::Pattern { cron: cron.clone(), why: why.to_string() };
        let cron = parser.parse(cron).map_err(wrong)?;
        let zone = TimeZoneDatabase::bundled()
            .get(timezone)
            .map_err(|_| ScheduleError::TimeZone(timezone.clone()))?;
        Ok(Self { cron, zone })
    }

    /// The first time after `at`. `None` if there is none in the calendar's range.
    #[must_use]
    pub fn after(&self, at: WallTime) -> Option<WallTime> {
        wall(&self.cron.find_next_occurrence(&self.local(at)?, false).ok()?)
    }

    /// The last time up to `at`.
    #[must_use]
    pub fn last_until(&self, at: WallTime) -> Option<WallTime> {
        wall(&self.cron.find_previous_occurrence(&self.local(at)?, true).ok()?)
    }

    fn local(&self, at: WallTime) -> Option<Local> {
        let at = Timestamp::from_millisecond(i64::try_from(at.0).ok()?).ok()?;
        Some(Local(at.to_zoned_datetime(self.zone.clone())))
    }
}

fn wall(local: &Local) -> Option<WallTime> {
    u64::try_from(local.0.timestamp().as_millisecond()).ok().map(WallTime)
}

/// A local time, as croner needs it.
#[derive(Clone, Debug)]
struct Local(ZonedDateTime);

impl CronDateTime for Local {
    fn to_civil(&self) -> CivilDateTime {
        let at = self.0.datetime();
        let number = |part: i8| u32::from(part.unsigned_abs());
        CivilDateTime::from_ymd_hms_opt(
            at.year().into(),
            number(at.month()),
            number(at.day()),
            number(at.hour()),
            number(at.minute()),
            number(at.second()),
        )
        .expect("both calendars have the same dates")
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(u32::from(self.0.weekday().to_sunday_zero_offset().unsigned_abs()))
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let part = |number: u32| i8::try_from(number).map_err(|_| CronError::InvalidDate);
        let year = i16::try_from(civil.year()).map_err(|_| CronError::InvalidDate)?;
        let (month, day) = (part(civil.month())?, part(civil.day())?);
        let (hour, minute, second) = (part(civil.hour())?, part(civil.minute())?, part(civil.second())?);
        let local = DateTime::new(year, month, day, hour, minute, second, 0);
        let found =
            self.0.time_zone().to_ambiguous_zoned_datetime(local.map_err(|_| CronError::InvalidDate)?);
        let invalid = |_| CronError::InvalidTime;
        Ok(match found.offset() {
            AmbiguousOffset::Unambiguous { .. } => {
                Resolution::Single(Self(found.unambiguous().map_err(invalid)?))
            }
            AmbiguousOffset::Fold { .. } => Resolution::Ambiguous(
                Self(found.clone().earlier().map_err(invalid)?),
                Self(found.later().map_err(invalid)?),
            ),
            AmbiguousOffset::Gap { .. } => Resolution::Gap,
        })
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0.checked_add(SignedDuration::from_secs(seconds)).ok().map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.timestamp().cmp(&other.0.timestamp())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(cron: &str, timezone: &str) -> Result<Times, ScheduleError> {
        Times::of(&CronSchedule { cron: cron.to_owned(), timezone: timezone.to_owned(), run_missed: false })
    }

    fn at(text: &str) -> WallTime {
        WallTime(text.parse::<Timestamp>().unwrap().as_millisecond().unsigned_abs())
    }

    #[test]
    fn the_next_and_the_last_time_are_found_in_the_time_zone() {
        let nightly = times("30 2 * * *", "Asia/Shanghai").unwrap();
        assert_eq!(nightly.after(at("2026-01-01T00:00:00Z")), Some(at("2026-01-01T18:30:00Z")));
        assert_eq!(nightly.after(at("2026-01-01T18:30:00Z")), Some(at("2026-01-02T18:30:00Z")));
        assert_eq!(nightly.last_until(at("2026-01-01T18:30:00Z")), Some(at("2026-01-01T18:30:00Z")));
        assert_eq!(nightly.last_until(at("2026-01-01T18:29:59Z")), Some(at("2025-12-31T18:30:00Z")));
        let often = times("*/10 * * * *", "UTC").unwrap();
        assert_eq!(often.after(at("2026-01-01T00:09:59.999Z")), Some(at("2026-01-01T00:10:00Z")));
        assert_eq!(times("0 0 30 2 *", "UTC").unwrap().after(at("2026-01-01T00:00:00Z")), None);
    }

    #[test]
    fn daylight_saving_neither_skips_nor_repeats_a_daily_run() {
        // Clocks in Berlin go from 2:00 to 3:00 on 29 March 2026, and from 3:00 back to 2:00 on 25 October.
        let nightly = times("30 2 * * *", "Europe/Berlin").unwrap();
        let runs_on = |from: &str, to: &str| {
            let mut next = nightly.after(at(from));
            let mut count = 0;
            while next.is_some_and(|next| next <= at(to)) {
                count += 1;
                next = nightly.after(next.unwrap());
            }
            count
        };
        assert_eq!(runs_on("2026-03-28T12:00:00Z", "2026-03-29T12:00:00Z"), 1);
        assert_eq!(runs_on("2026-10-24T12:00:00Z", "2026-10-25T12:00:00Z"), 1);
    }

    #[test]
    fn a_wrong_schedule_is_one_sentence() {
        for (cron, timezone, says) in [
            ("* * * *", "UTC", "isn't a schedule"),
            ("61 * * * *", "UTC", "isn't a schedule"),
            ("", "UTC", "isn't a schedule"),
            ("* * * * * *", "UTC", "isn't a schedule"),
            ("* * * * *", "Shanghai", "there is no time zone \"Shanghai\""),
        ] {
            let why = times(cron, timezone).unwrap_err().to_string();
            assert!(why.contains(says) && !why.contains('\n'), "{why}");
        }
    }
}
