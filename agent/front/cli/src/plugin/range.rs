//! Threshold ranges of monitoring plugins: `[@]START:END`.

use cluster_core::any_error::{AnyError, Context as _, bail};
use std::{fmt, str::FromStr};

/// A value outside of it is a problem, or one inside if the range begins with `@`.
#[derive(Clone, Debug, PartialEq)]
pub struct Range {
    start: f64,
    end: f64,
    alerts_inside: bool,
    /// As the user wrote it. Nagios passes it on to programs that draw graphs.
    text: String,
}

impl Range {
    /// Everything above `end` is a problem.
    pub fn up_to(end: u32) -> Self {
        Self { start: 0.0, end: f64::from(end), alerts_inside: false, text: end.to_string() }
    }

    #[must_use]
    pub fn is_violated(&self, value: u64) -> bool {
        let value = value as f64;
        (self.start <= value && value <= self.end) == self.alerts_inside
    }
}

impl FromStr for Range {
    type Err = AnyError;

    fn from_str(text: &str) -> Result<Self, AnyError> {
        let refused = || {
            format!(
                "\"{}\" isn't a range; write 2 for at most 2, 3: for at least 3, 1:5 for both, or @1:5 for its opposite",
                text.escape_debug()
            )
        };
        let (alerts_inside, bounds) = match text.strip_prefix('@') {
            Some(bounds) => (true, bounds),
            None => (false, text),
        };
        let number =
            |text: &str| text.parse::<f64>().ok().filter(|number| number.is_finite()).with_context(refused);
        let (start, end) = match bounds.split_once(':') {
            None => (0.0, number(bounds)?),
            Some((start, end)) => {
                let start = match start {
                    "" => 0.0,
                    "~" => f64::NEG_INFINITY,
                    start => number(start)?,
                };
                (start, if end.is_empty() { f64::INFINITY } else { number(end)? })
            }
        };
        if start > end {
            bail!(
                "the range \"{text}\" ends before it begins; write {end}:{start}, or @{end}:{start} for its opposite"
            );
        }
        Ok(Self { start, end, alerts_inside, text: text.to_owned() })
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_those_of_the_plugin_guidelines() {
        for (text, problems, fine) in [
            ("10", &[11, 99][..], &[0, 10][..]),
            ("10:", &[0, 9], &[10, 99]),
            ("~:10", &[11], &[0, 10]),
            (":10", &[11], &[0, 10]),
            ("10:20", &[9, 21], &[10, 20]),
            ("@10:20", &[10, 20], &[9, 21]),
            ("@0", &[0], &[1]),
            ("0.5:", &[0], &[1]),
        ] {
            let range: Range = text.parse().unwrap();
            assert!(problems.iter().all(|value| range.is_violated(*value)), "{text}");
            assert!(!fine.iter().any(|value| range.is_violated(*value)), "{text}");
            assert_eq!(range.to_string(), text);
        }
        assert!(Range::up_to(0).is_violated(1) && !Range::up_to(0).is_violated(0));
    }

    #[test]
    fn what_is_no_range_gets_an_example() {
        for text in ["", "@", "a", "1:b", "10%", "1..5", "nan", "inf"] {
            assert!(text.parse::<Range>().unwrap_err().to_string().contains("3: for at least 3"), "{text}");
        }
        assert!("5:1".parse::<Range>().unwrap_err().to_string().contains("write 1:5"));
    }
}
