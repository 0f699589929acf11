//! Durations as people write them: `500ms`, `10s`, `5m`, `2h`, `30d`.

use cluster_core::text::{Text, ToText, catalogue::requests};

/// The maximum duration. A longer one is surely a mistake.
const LONGEST_MS: u64 = 10 * 365 * 86_400_000;
/// Each unit with its milliseconds, the largest first.
const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_text())]
pub struct NotADuration(pub String);

impl ToText for NotADuration {
    fn to_text(&self) -> Text {
        requests::INVALID_DURATION.with(&[&self.0])
    }
}

/// Writes a duration as a file has it, in the largest unit that leaves no remainder.
#[must_use]
pub fn to_text(ms: u64) -> String {
    match UNITS.into_iter().find(|(_, unit)| ms >= *unit && ms.is_multiple_of(*unit)) {
        Some((name, unit)) => format!("{}{name}", ms / unit),
        None => "0s".to_owned(),
    }
}

/// Milliseconds of one duration: digits and a unit.
pub fn milliseconds(text: &str) -> Result<u64, NotADuration> {
    let refused = || NotADuration(text.to_owned());
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (_, unit) = UNITS.into_iter().find(|(name, _)| *name == &text[digits..]).ok_or_else(refused)?;
    let count: u64 = text[..digits].parse().map_err(|_| refused())?;
    count.checked_mul(unit).filter(|ms| *ms <= LONGEST_MS).ok_or_else(refused)
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RangeError {
    #[error("\"{0}\" isn't a range of durations; write one like \"500ms..30s\"")]
    Malformed(String),
    #[error("\"{0}\" ends before it begins; write the shorter wait first")]
    Reversed(String),
}

/// Parses a range such as `500ms..30s`. Returns both ends in milliseconds, the shorter first.
pub fn range(text: &str) -> Result<(u64, u64), RangeError> {
    let shape = || RangeError::Malformed(text.to_owned());
    let (low, high) = text.split_once("..").ok_or_else(shape)?;
    let (low, high) =
        (milliseconds(low.trim()).map_err(|_| shape())?, milliseconds(high.trim()).map_err(|_| shape())?);
    if low > high {
        return Err(RangeError::Reversed(text.to_owned()));
    }
    Ok((low, high))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_in_their_largest_unit_and_read_back() {
        let durations = [0, 1_500, 90_000, 5_400_000, 14_400_000, 604_800_000];
        let texts = durations.map(to_text);
        assert_eq!(texts, ["0s", "1500ms", "90s", "90m", "4h", "7d"]);
        assert_eq!(texts.map(|text| milliseconds(&text).unwrap()), durations);
    }

    #[test]
    fn durations_have_digits_and_one_unit() {
        assert_eq!(milliseconds("500ms"), Ok(500));
        assert_eq!(milliseconds("10s"), Ok(10_000));
        assert_eq!(milliseconds("5m"), Ok(300_000));
        assert_eq!(milliseconds("2h"), Ok(7_200_000));
        assert_eq!(milliseconds("30d"), Ok(2_592_000_000));
        for wrong in ["", "s", "10", "1.5s", "-1s", "10 s", "10sec", "ä", "99999999999999999999s", "99999d"]
        {
            assert!(milliseconds(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_range_goes_upwards() {
        assert_eq!(range("500ms..30s"), Ok((500, 30_000)));
        assert!(range("30s..500ms").unwrap_err().to_string().contains("shorter wait first"));
        assert!(range("30s").unwrap_err().to_string().contains("500ms..30s"));
    }
}
