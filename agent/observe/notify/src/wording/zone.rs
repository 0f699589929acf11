//! The time zone in which a channel's messages tell times.

use crate::text;
use cluster_core::{
    any_error::{AnyError, format_err},
    time::WallTime,
};
use jiff::{
    Timestamp, ZonedDateTime,
    tz::{TimeZone, TimeZoneDatabase},
};

/// The default is UTC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zone(Option<TimeZone>);

impl Zone {
    /// The zone with this IANA name. The program has its own copy of the database, so all hosts agree.
    ///
    /// # Errors
    /// There is no such zone.
    pub fn named(name: &str) -> Result<Self, AnyError> {
        match TimeZoneDatabase::bundled().get(name) {
            Ok(zone) if !zone.is_unknown() => Ok(Self(Some(zone))),
            _ => Err(format_err!(
                "there is no time zone \"{}\"; name one like \"Asia/Shanghai\" or \"UTC\"",
                text::cut(name, 40).escape_debug()
            )),
        }
    }

    /// The time for people: `2023-11-15 06:13:20 +08:00`, or `2023-11-14 22:13:20 UTC`. Abbreviations such as CST are
    /// ambiguous.
    #[must_use]
    pub fn words(&self, time: WallTime) -> String {
        let time = self.zoned(time);
        let format = if time.offset().is_zero() { "%Y-%m-%d %H:%M:%S UTC" } else { "%Y-%m-%d %H:%M:%S %:z" };
        time.strftime(format).to_string()
    }

    /// The time in RFC 3339: to the second if the channel has a zone, and otherwise as in the bodies for programs.
    #[must_use]
    pub fn rfc3339(&self, time: WallTime) -> String {
        match self.0 {
            Some(_) => self.zoned(time).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string(),
            None => text::rfc3339(time),
        }
    }

    fn zoned(&self, time: WallTime) -> ZonedDateTime {
        let ms = i64::try_from(time.0).unwrap_or(i64::MAX);
        let timestamp = Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX);
        timestamp.to_zoned_datetime(self.0.clone().unwrap_or(TimeZone::UTC))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOVEMBER: WallTime = WallTime(1_700_000_000_123);
    const JULY: WallTime = WallTime(1_690_000_000_000);

    #[test]
    fn times_have_seconds_and_the_offset_of_their_day() {
        assert_eq!(Zone::default().words(NOVEMBER), "2023-11-14 22:13:20 UTC");
        assert_eq!(Zone::default().rfc3339(NOVEMBER), "2023-11-14T22:13:20.123Z");
        let berlin = Zone::named("Europe/Berlin").unwrap();
        assert_eq!(berlin.words(NOVEMBER), "2023-11-14 23:13:20 +01:00");
        assert_eq!(berlin.rfc3339(JULY), "2023-07-22T06:26:40+02:00");
        assert!(berlin.words(WallTime(u64::MAX)).starts_with("9999-"));
    }

    #[test]
    fn unknown_zones_are_refused() {
        for wrong in ["Asia/Beijing", "+08:00", "", "Etc/Unknown"] {
            assert!(
                Zone::named(wrong).unwrap_err().to_string().starts_with("there is no time zone"),
                "{wrong}"
            );
        }
    }
}
