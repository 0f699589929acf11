//! The arguments of `metric(…)` in rules: a name, and labels that select some of its series, as in
//! `metric('http_requests', status='5..')`.
//!
//! CEL has no named arguments. So `to_cel` rewrites each label as a comparison before the condition is parsed.
//!
//! Not here: the values of the series (the agent).

use super::matching::{BadExpression, whole};
use cel::{
    IdedExpr,
    common::ast::{Expr, LiteralValue, operators},
};
use core::fmt;
use regex::Regex;

/// Separates the parts of a selector in the name of its variable.
const SEPARATOR: char = '\u{1f}';

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    pub name: String,
    /// A series must fit all of them.
    pub labels: Vec<LabelTest>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabelTest {
    pub label: String,
    pub is_negated: bool,
    /// A regular expression for the whole value.
    pub pattern: String,
}

/// A compiled `LabelTest`.
#[derive(Debug)]
pub struct LabelMatcher {
    pub test: LabelTest,
    expression: Regex,
    /// The pattern as a number. Programs write the same bound as "1", "1.0" or "1e+00".
    number: Option<f64>,
}

impl Selector {
    /// The selector of a call with these arguments. `None` if one of them is wrong.
    pub(super) fn of_arguments(arguments: &[IdedExpr]) -> Option<Self> {
        let (name, labels) = arguments.split_first()?;
        let Expr::Literal(LiteralValue::String(name)) = &name.expr else { return None };
        let mut labels: Vec<LabelTest> = labels.iter().map(LabelTest::of_argument).collect::<Option<_>>()?;
        labels.sort();
        Some(Self { name: name.inner().to_owned(), labels })
    }

    /// The selector as a part of a variable's name. Without labels, that is the name of the metric.
    pub(super) fn encode(&self) -> String {
        let mut parts = vec![self.name.as_str()];
        for test in &self.labels {
            parts.extend([test.label.as_str(), test.operator(), test.pattern.as_str()]);
        }
        parts.join(&SEPARATOR.to_string())
    }

    pub(super) fn decode(text: &str) -> Self {
        let mut parts = text.split(SEPARATOR);
        let name = parts.next().unwrap_or_default().to_owned();
        let next_test = || {
            let (label, operator, pattern) = (parts.next()?, parts.next()?, parts.next()?);
            Some(LabelTest { label: label.into(), is_negated: operator == "!=", pattern: pattern.into() })
        };
        Self { name, labels: core::iter::from_fn(next_test).collect() }
    }

    /// # Errors
    /// The first pattern that is invalid or too large.
    pub fn matchers(&self) -> Result<Vec<LabelMatcher>, BadExpression> {
        let compile = |test: &LabelTest| {
            let number = test.pattern.parse().ok().filter(|_| ["le", "quantile"].contains(&&*test.label));
            // "+Inf" is no regular expression.
            let pattern = if number.is_some() { regex::escape(&test.pattern) } else { test.pattern.clone() };
            Ok(LabelMatcher { test: test.clone(), expression: whole(&pattern)?, number })
        };
        self.labels.iter().map(compile).collect()
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "metric('{}'", self.name)?;
        self.labels.iter().try_for_each(|test| write!(f, ", {test}"))?;
        f.write_str(")")
    }
}

impl LabelTest {
    fn of_argument(argument: &IdedExpr) -> Option<Self> {
        let Expr::Call(call) = &argument.expr else { return None };
        let is_negated = match call.func_name.as_str() {
            operators::EQUALS => false,
            operators::NOT_EQUALS => true,
            _ => return None,
        };
        let [label, pattern] = call.args.as_slice() else { return None };
        Some(Self { label: literal(label)?, is_negated, pattern: literal(pattern)? })
    }

    const fn operator(&self) -> &'static str {
        if self.is_negated { "!=" } else { "=" }
    }
}

impl fmt::Display for LabelTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}'{}'", self.label, self.operator(), self.pattern)
    }
}

impl LabelMatcher {
    /// Whether a series with this value is selected. An absent label has the empty value.
    #[must_use]
    pub fn matches(&self, value: &str) -> bool {
        let is_same_number = self.number.is_some() && value.parse().ok() == self.number;
        (is_same_number || self.expression.is_match(value)) != self.test.is_negated
    }

    /// The number that `le` or `quantile` must be.
    #[must_use]
    pub fn number(&self) -> Option<f64> {
        self.number.filter(|_| !self.test.is_negated)
    }
}

fn literal(expression: &IdedExpr) -> Option<String> {
    let text = match &expression.expr {
        Expr::Literal(LiteralValue::String(text)) => text.inner().to_owned(),
        Expr::Literal(LiteralValue::Int(number)) => number.inner().to_string(),
        Expr::Literal(LiteralValue::Double(number)) => number.inner().to_string(),
        _ => return None,
    };
    (!text.contains(SEPARATOR)).then_some(text)
}

/// The condition with each `label='value'` in `metric(…)` as `'label'=='value'`. `None` if it has none. The label is
/// quoted because names such as `namespace` are reserved in CEL.
pub(super) fn to_cel(condition: &str) -> Option<String> {
    let (mut cel, mut rest, mut is_changed) = (String::new(), condition, false);
    // For each open parenthesis, whether it is that of `metric`.
    let (mut calls, mut previous) = (Vec::new(), "");
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest, previous));
        rest = after;
        if token.trim().is_empty() || token.starts_with("//") {
            cel.push_str(token);
            continue;
        }
        let is_label = previous == "," && calls.last() == Some(&true);
        match token {
            "(" => calls.push(previous == "metric"),
            ")" => _ = calls.pop(),
            _ => {}
        }
        previous = token;
        let Some((operator, value)) = split_operator(after.trim_start()).filter(|_| is_label) else {
            cel.push_str(token);
            continue;
        };
        let quote = if token.starts_with(['\'', '"']) { "" } else { "'" };
        cel.extend([quote, token, quote, operator]);
        (rest, is_changed) = (value, true);
    }
    is_changed.then_some(cel)
}

/// The operator of CEL for the one at the start of `text`, and the rest. Those of Prometheus are accepted, too.
fn split_operator(text: &str) -> Option<(&'static str, &str)> {
    const OPERATORS: [(&str, &str); 5] =
        [("==", "=="), ("=~", "=="), ("=", "=="), ("!=", "!="), ("!~", "!=")];
    OPERATORS.iter().find_map(|(written, cel)| Some((*cel, text.strip_prefix(written)?)))
}

/// The length of the word, string, comment or other character with which `text` begins.
fn token_length(text: &str, previous: &str) -> usize {
    if text.starts_with("//") {
        return text.find('\n').unwrap_or(text.len());
    }
    if let Some(quote) = ["'''", "\"\"\"", "'", "\""].into_iter().find(|quote| text.starts_with(quote)) {
        let is_raw = previous.eq_ignore_ascii_case("r");
        let (bytes, mut at) = (text.as_bytes(), quote.len());
        while at < bytes.len() {
            if bytes[at..].starts_with(quote.as_bytes()) {
                return at + quote.len();
            }
            at += if bytes[at] == b'\\' && !is_raw { 2 } else { 1 };
        }
        return text.len();
    }
    match text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()) {
        0 => text.chars().next().map_or(0, char::len_utf8),
        word => word,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        alerting::{Condition, measured},
        ledger::Over,
    };

    fn selectors(condition: &str) -> Vec<Selector> {
        let condition = Condition::of_rule(condition, Over::Workloads).unwrap();
        condition.variables().iter().filter_map(|variable| measured::selector(variable)).collect()
    }

    #[test]
    fn labels_are_read_in_all_their_spellings() {
        for (written, read) in [
            ("metric('a')", "metric('a')"),
            ("metric('a', status='5..')", "metric('a', status='5..')"),
            ("metric ( \"a\",z =~ \"x|y\" , namespace!='é')", "metric('a', namespace!='é', z='x|y')"),
            ("metric('a', 'b.c'!~r'\\d', quantile=0.99)", "metric('a', b.c!='\\d', quantile='0.99')"),
            ("metric('a', path='/, x=\\'()', code==500)", "metric('a', code='500', path='/, x='()')"),
        ] {
            assert_eq!(selectors(&format!("{written} > 1"))[0].to_string(), read);
        }
    }

    #[test]
    fn a_ratio_of_zeros_is_no_mistake() {
        assert_eq!(selectors("metric('a', b='1') / metric('a') > 0.1").len(), 2);
        assert_eq!(selectors("metric('a') / metric('b') * 100.0 >= 5").len(), 2);
        let whole = Condition::of_rule("metric('a') * 100 > 5", Over::Workloads).map(drop).unwrap_err();
        assert!(whole.to_string().contains("write 100.0 for 100"), "{whole}");
    }

    #[test]
    fn other_conditions_stay_as_they_are() {
        for condition in [
            "metric('a') > 1",
            "name == \"metric('a', b='c')\"",
            "['a'].exists(x, x == name) // metric('a', b='c')",
            "metric('a, b=1') > 1 && 'é\\",
        ] {
            assert_eq!(to_cel(condition), None, "{condition}");
        }
    }

    #[test]
    fn wrong_labels_are_refused() {
        let long = format!("metric('a', b='{}') > 1", "x".repeat(300));
        for (wrong, why) in [
            ("metric('a', b=name) > 1", "status='5..'"),
            ("metric('a', 'b') > 1", "status='5..'"),
            ("stopped && metric('a', b='(') > 1", "unclosed group"),
            (&long, "shorten"),
        ] {
            let error = Condition::of_rule(wrong, Over::Workloads).unwrap_err().to_string();
            assert!(error.contains(why), "{wrong}: {error}");
        }
    }

    #[test]
    fn a_pattern_is_for_the_whole_value_and_bounds_are_numbers() {
        let matches = |test: &str, value: &str| {
            selectors(&format!("metric('a', {test}) > 1"))[0].matchers().unwrap()[0].matches(value)
        };
        assert!(matches("status='5..'", "503") && !matches("status='5..'", "2503"));
        assert!(matches("status!='2..'", "") && !matches("status!='2..'", "200"));
        assert!(matches("le='1'", "1.0") && matches("le='+Inf'", "+Inf") && !matches("code='1'", "1.0"));
    }
}
