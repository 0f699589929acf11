//! Matching: whether a silence's matchers match an alert. Used when a silence is added, to show which alerts it
//! suppresses, and whenever an alert is about to be sent.

use super::re2;
use crate::ledger::{Alert, MatchOp, Matcher};
use regex::{Regex, RegexBuilder};

/// The most memory for one compiled expression.
const REGEX_BYTES: usize = 256 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{value}\" isn't a regular expression that can be used: {why}")]
pub struct BadExpression {
    pub value: String,
    pub why: String,
}

/// Compiled matchers.
#[derive(Debug)]
pub struct Matching(Vec<(Matcher, Option<Regex>)>);

impl Matching {
    /// # Errors
    /// The first expression that is invalid or too large.
    pub fn of(matchers: &[Matcher]) -> Result<Self, BadExpression> {
        let one = |matcher: &Matcher| Ok((matcher.clone(), expression(matcher)?));
        matchers.iter().map(one).collect::<Result<_, _>>().map(Self)
    }

    /// Whether an alert without any of the labels would match. Such matchers don't say which alerts are meant.
    #[must_use]
    pub fn takes_unlabelled(&self) -> bool {
        self.0
            .iter()
            .all(|(matcher, expression)| fits(matcher, expression.as_ref(), "") != is_negated(matcher))
    }

    /// Whether all matchers match the alert.
    #[must_use]
    pub fn takes(&self, alert: &Alert) -> bool {
        self.0.iter().all(|(matcher, expression)| {
            let fits = |value: &str| fits(matcher, expression.as_ref(), value);
            // Both the `severity` label of a posted alert and the severity that Holdfast derived from it can match.
            let is_severity = matcher.label == "severity";
            let fits = fits(value(alert, &matcher.label)) || is_severity && fits(alert.severity.name());
            fits != is_negated(matcher)
        })
    }
}

/// Whether the value matches, before a negation applies.
fn fits(matcher: &Matcher, expression: Option<&Regex>, value: &str) -> bool {
    expression.map_or(value == matcher.value, |expression| expression.is_match(value))
}

const fn is_negated(matcher: &Matcher) -> bool {
    matches!(matcher.op, MatchOp::NotEqual | MatchOp::MatchesNot)
}

/// The compiled expression, anchored at both ends as in Alertmanager. `None` for an equality.
fn expression(matcher: &Matcher) -> Result<Option<Regex>, BadExpression> {
    match matcher.op {
        MatchOp::Equal | MatchOp::NotEqual => Ok(None),
        MatchOp::Matches | MatchOp::MatchesNot => whole(&matcher.value).map(Some),
    }
}

/// Compiles an expression in RE2's syntax that must match the whole value.
pub(super) fn whole(value: &str) -> Result<Regex, BadExpression> {
    let bad = |why: String| BadExpression { value: value.to_owned(), why };
    let text = re2::translate(value).map_err(|why| bad(why.to_string()))?;
    let build = |text: &str| RegexBuilder::new(text).size_limit(REGEX_BYTES).build();
    let anchored = build(&format!("^(?:{text})$"));
    // Within the brackets, "a)|(b" is valid but means something else, and an error may be about the brackets.
    if text.contains(')') || anchored.is_err() {
        build(&text).map_err(|why| bad(cause(&why)))?;
    }
    anchored.map_err(|why| bad(cause(&why)))
}

/// Checks an expression in RE2's syntax, as conditions use them.
///
/// # Errors
/// The expression can't be used.
pub(super) fn check_expression(value: &str) -> Result<(), BadExpression> {
    let bad = |why: String| BadExpression { value: value.to_owned(), why };
    let text = re2::translate(value).map_err(|why| bad(why.to_string()))?;
    Regex::new(&text).map(drop).map_err(|why| bad(cause(&why)))
}

/// The cause of an error. The expression that the error repeats is left out, since it is the translated one.
fn cause(why: &regex::Error) -> String {
    why.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

/// The value of a label, or of the name or the severity, which can be read like labels. Empty if there is none. `...`
/// has another value for each alert, as in Alertmanager's `group_by`.
#[must_use]
pub fn value<'a>(alert: &'a Alert, label: &str) -> &'a str {
    match (label, alert.labels.get(label)) {
        ("alert" | "alertname", _) => &alert.name,
        ("...", _) => &alert.dedup_key,
        (_, Some(value)) => value,
        ("severity", None) => alert.severity.name(),
        (_, None) => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_unlabelled_is_true_if_all_matchers_match_an_empty_value() {
        use MatchOp::{Equal, Matches, MatchesNot, NotEqual};
        let unlabelled = |asked: &[(MatchOp, &str)]| {
            let matcher = |(op, value): &(MatchOp, &str)| Matcher {
                label: "node".to_owned(),
                op: *op,
                value: (*value).to_owned(),
            };
            Matching::of(&asked.iter().map(matcher).collect::<Vec<_>>()).unwrap().takes_unlabelled()
        };
        for all in [
            &[(Equal, "")][..],
            &[(NotEqual, "x")],
            &[(Matches, ".*")],
            &[(Matches, "a|")],
            &[(MatchesNot, ".+")],
            &[(MatchesNot, "x"), (Equal, "")],
        ] {
            assert!(unlabelled(all), "{all:?}");
        }
        for some in [
            &[(Equal, "x")][..],
            &[(NotEqual, "")],
            &[(Matches, ".+")],
            &[(MatchesNot, "")],
            &[(Matches, ".*"), (Equal, "x")],
        ] {
            assert!(!unlabelled(some), "{some:?}");
        }
    }
}
