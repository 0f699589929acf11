//! Availability over time, and what is left of the error budget.

use super::{Page, ROWS, Search};
use crate::{
    Frame,
    condition::{Condition, Tone},
};
use holdfast_proto::v1::Availability;
use minijinja::{Value, context};
use std::collections::{BTreeMap, BTreeSet};

const DAY_MS: f64 = 86_400_000.0;
/// The promised availability in percent, unless the visitor chooses another.
const TARGET: f64 = 99.9;
/// A smaller part of the budget that is left is a warning.
const LITTLE: f64 = 0.25;

/// What the visitor has chosen.
#[derive(Clone, Copy, Debug)]
pub struct Period<'a> {
    /// `node`, `workload` or `zone`.
    pub by: &'a str,
    pub days: u32,
    /// The availability that was promised, in percent, as the visitor typed it. May be empty.
    pub target: &'a str,
    /// Finds parts of names.
    pub search: &'a str,
}

/// Each day, the oldest first, with the share of the observed time in which a subject was up. `None`: it wasn't observed.
pub type Days = Vec<(String, Option<f64>)>;

/// `subjects` are over the whole period. `days_of` is asked for those that are shown, by their names.
#[must_use]
pub fn availability(
    frame: &Frame<'_>,
    period: Period<'_>,
    subjects: &[Availability],
    days_of: impl FnOnce(&BTreeSet<String>) -> BTreeMap<String, Days>,
) -> String {
    let chosen = percentage(period.target);
    let target = chosen.unwrap_or(TARGET);
    let left = |whole: &Availability| Budget::new(whole, target, period.days).share_left();
    let wanted = Search::new(period.search);
    let mut found: Vec<&Availability> =
        subjects.iter().filter(|whole| wanted.finds(&[name(whole)])).collect();
    found.sort_by(|a, b| left(a).total_cmp(&left(b)));
    let page = Page::new(frame, found, ROWS);
    let days = days_of(&page.rows.iter().map(|whole| name(whole).to_owned()).collect());
    let shown = |whole: &&Availability| {
        let days = days.get(name(whole)).map(Vec::as_slice).unwrap_or_default();
        row(whole, days, target, Budget::new(whole, target, period.days))
    };
    let content = context! {
        by => period.by,
        days => period.days,
        search => period.search,
        target,
        typed => period.target,
        is_wrong => chosen.is_none() && !period.target.is_empty(),
        spent => subjects.iter().filter(|whole| left(whole) < 0.0).count(),
        page => page.value(shown),
    };
    frame.render("availability.html", content)
}

fn name(whole: &Availability) -> &str {
    whole.subject.as_ref().map_or("", |subject| &subject.name)
}

/// A target below 100 %. People also type a comma or the sign.
fn percentage(typed: &str) -> Option<f64> {
    let number = typed.replace(',', ".").trim_matches([' ', '%']).parse().ok();
    number.filter(|target| (0.0..100.0).contains(target))
}

/// The down-time that the target allows in the whole period, also if only a part of it was observed.
#[derive(Clone, Copy)]
struct Budget {
    allowed_ms: f64,
    down_ms: f64,
}

impl Budget {
    fn new(whole: &Availability, target: f64, days: u32) -> Self {
        // The times of a zone's nodes, and of a workload's instances, are added up.
        let observed_ms = whole.observed_ms as f64;
        let allowed_ms = (1.0 - target / 100.0) * observed_ms.max(f64::from(days) * DAY_MS);
        Self { allowed_ms, down_ms: (1.0 - whole.uptime_ratio) * observed_ms }
    }

    /// Negative if more was used than is allowed.
    fn share_left(self) -> f64 {
        1.0 - self.down_ms / self.allowed_ms
    }
}

fn row(whole: &Availability, days: &[(String, Option<f64>)], target: f64, budget: Budget) -> Value {
    let tone = match budget.share_left() {
        _ if whole.observed_ms == 0 => Tone::Off,
        left if left < 0.0 => Tone::Bad,
        left if left < LITTLE => Tone::Warn,
        _ => Tone::Good,
    };
    let day = |(date, up): &(String, Option<f64>)| {
        let tone = match up {
            None => Tone::Off,
            Some(up) if *up >= 1.0 => Tone::Good,
            Some(up) if *up * 100.0 >= target => Tone::Warn,
            Some(_) => Tone::Bad,
        };
        context! { date, up, condition => Condition { tone, word: "" }.value() }
    };
    context! {
        name => name(whole),
        failures => whole.failures,
        mtbf_ms => whole.mtbf_ms,
        mttr_ms => whole.mttr_ms,
        availability => whole.availability,
        uptime => (whole.observed_ms > 0).then_some(whole.uptime_ratio),
        down_ms => budget.down_ms.round(),
        left_ms => (budget.allowed_ms - budget.down_ms).abs().round(),
        is_spent => tone == Tone::Bad,
        condition => Condition { tone, word: "" }.value(),
        days => days.iter().map(day).collect::<Value>(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_the_allowed_down_time() {
        let left = |uptime_ratio, observed_ms| {
            let whole = Availability { uptime_ratio, observed_ms, ..Availability::default() };
            format!("{:.2}", Budget::new(&whole, 99.0, 1).share_left())
        };
        assert_eq!([1.0, 0.995, 0.98].map(|up| left(up, 86_400_000)), ["1.00", "0.50", "-1.00"]);
        assert_eq!(left(0.5, 120_000), "0.93", "one of the first two minutes");
        assert_eq!(left(0.0, 0), "1.00");
    }

    #[test]
    fn targets_are_read_as_people_type_them() {
        for (typed, target) in [
            ("99.95", Some(99.95)),
            (" 99,5 % ", Some(99.5)),
            ("0", Some(0.0)),
            ("100", None),
            ("101", None),
            ("-1", None),
            ("NaN", None),
            ("abc", None),
            ("", None),
        ] {
            assert_eq!(percentage(typed), target, "{typed}");
        }
    }
}
