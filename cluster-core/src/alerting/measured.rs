//! Metrics in users' rules. Each is a variable. `predict(disk_percent, '4h')` is what it will be then, by its recent
//! trend, and `metric('queue_length')` what a workload exports itself.
//!
//! Nodes measure, predict and scrape. They send the leader only what rules use. So these two calls become variables, and
//! `wanted` lists what the rules need.
//!
//! Not here: how the values are found (the agent), and all other variables (`facts`).

use super::{condition::Condition, facts, selector::Selector};
use crate::{
    any_error::{AnyError, bail, format_err},
    ledger::{Over, Rule},
    limits::SENTENCE_BYTES,
    metrics::{Metric, Scope},
    nearest::nearest,
};
use cel::{
    IdedExpr,
    common::ast::{CallExpr, Expr, LiteralValue},
};
use core::time::Duration;
use std::{collections::BTreeSet, sync::LazyLock};

/// Separates a metric from how far ahead it is predicted, in the name of a variable.
const PREDICTED: char = '@';
/// Begins the variable of an exported metric.
const EXPORTED: &str = "metric:";
/// The longest name of a variable that nodes can send.
const VARIABLE_BYTES: usize = SENTENCE_BYTES / 4;
/// The longest prediction.
const AHEAD_MAX: Duration = Duration::from_secs(31 * 86_400);

fn names(scope: Scope, others: &[&'static str]) -> Vec<&'static str> {
    let mut names = others.to_vec();
    let measured = Metric::ALL.iter().filter(|metric| metric.scope() == scope).map(|metric| metric.name());
    names.extend(measured.filter(|name| !others.contains(name)));
    names
}

/// All variables of a node in rules.
pub static NODE: LazyLock<Vec<&'static str>> = LazyLock::new(|| names(Scope::Host, &facts::NODE_VARIABLES));
/// All variables of a workload in rules.
pub static WORKLOAD: LazyLock<Vec<&'static str>> =
    LazyLock::new(|| names(Scope::Instance, &facts::WORKLOAD_VARIABLES));

/// A value that a node finds for rules.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wanted {
    Now(Metric),
    /// After this many milliseconds.
    Predicted(Metric, u64),
    /// A metric that workloads export.
    Exported(Selector),
}

impl Wanted {
    /// The name of its variable.
    #[must_use]
    pub fn variable(&self) -> String {
        match self {
            Self::Now(metric) => metric.name().to_owned(),
            Self::Predicted(metric, ms) => format!("{}{PREDICTED}{ms}", metric.name()),
            Self::Exported(selector) => variable(selector),
        }
    }

    fn of_variable(scope: Scope, variable: &str) -> Option<Self> {
        if let Some(selector) = selector(variable) {
            return (scope == Scope::Instance).then_some(Self::Exported(selector));
        }
        match variable.split_once(PREDICTED) {
            Some((name, ms)) => Some(Self::Predicted(Metric::find(scope, name)?, ms.parse().ok()?)),
            None => Metric::find(scope, variable).map(Self::Now),
        }
    }
}

const fn scope(over: Over) -> Scope {
    match over {
        Over::Nodes => Scope::Host,
        Over::Workloads => Scope::Instance,
    }
}

/// What the rules need to know of each node or of each workload.
#[must_use]
pub fn wanted(rules: &[Rule], over: Over) -> BTreeSet<Wanted> {
    let rules = rules.iter().filter(|rule| rule.over == over);
    let conditions = rules.filter_map(|rule| Condition::of_rule(&rule.condition, over).ok());
    conditions
        .flat_map(|condition| condition.variables())
        .filter_map(|v| Wanted::of_variable(scope(over), &v))
        .collect()
}

/// What the rules need of the metrics that workloads export.
#[must_use]
pub fn selectors(rules: &[Rule]) -> Vec<Selector> {
    let exported = |wanted| if let Wanted::Exported(selector) = wanted { Some(selector) } else { None };
    wanted(rules, Over::Workloads).into_iter().filter_map(exported).collect()
}

/// The name of the variable for a call of `metric`.
#[must_use]
pub fn variable(selector: &Selector) -> String {
    format!("{EXPORTED}{}", selector.encode())
}

/// The arguments of the call of `metric` that a variable stands for.
pub(super) fn selector(variable: &str) -> Option<Selector> {
    variable.strip_prefix(EXPORTED).map(Selector::decode)
}

/// Checks the labels that a variable selects.
///
/// # Errors
/// A sentence about a label that can't be used.
pub(super) fn check_labels(variable: &str) -> Result<(), AnyError> {
    let Some(selector) = selector(variable).filter(|selector| !selector.labels.is_empty()) else {
        return Ok(());
    };
    if variable.len() > VARIABLE_BYTES {
        let surplus = variable.len() - VARIABLE_BYTES;
        bail!("shorten the labels of metric('{}') by {surplus} bytes", selector.name);
    }
    selector.matchers().map(drop).map_err(AnyError::from)
}

/// Whether a variable stands for a call of `predict` or `metric`.
pub(super) fn is_derived(variable: &str) -> bool {
    variable.starts_with(EXPORTED) || variable.contains(PREDICTED)
}

/// Whether a variable is a measured number.
pub(super) fn is_number(over: Over, variable: &str) -> bool {
    Wanted::of_variable(scope(over), variable).is_some()
}

/// A variable as the rule has it.
pub(super) fn as_written(variable: &str) -> String {
    match (selector(variable), variable.split_once(PREDICTED)) {
        (Some(selector), _) => selector.to_string(),
        (_, Some((name, _))) => format!("predict({name}, …)"),
        _ => variable.to_owned(),
    }
}

/// Whether a variable that has no value now exists. `known`: the variables of its subject.
///
/// # Errors
/// A sentence: there is no such variable.
pub(super) fn check_variable(variable: &str, known: &[&str]) -> Result<(), AnyError> {
    if let Some(what) = mistake(variable) {
        bail!("{what}");
    }
    if variable.starts_with(EXPORTED) {
        let over_workloads = known.contains(&"restarts");
        return if over_workloads {
            Ok(())
        } else {
            Err(format_err!("metric(…) is only known of workloads"))
        };
    }
    let metric = variable.split(PREDICTED).next().unwrap_or(variable);
    let scope = if known.contains(&"restarts") { Scope::Instance } else { Scope::Host };
    if known.contains(&metric) {
        return match variable.contains(PREDICTED) && Metric::find(scope, metric).is_none() {
            true => Err(format_err!(
                "{metric} has no trend; predict needs a measured value, such as disk_percent"
            )),
            false => Ok(()),
        };
    }
    // All of them would fill the screen.
    let near = nearest(metric, known.iter().copied()).map_or_else(
        || format!("there are {}", known.iter().take(NAMED).copied().collect::<Vec<_>>().join(", ")),
        |near| format!("did you mean {near}?"),
    );
    Err(format_err!("\"{metric}\" isn't known; {near}"))
}

/// Variables that a message names.
const NAMED: usize = 24;

/// The variable that replaces a call of `predict` or `metric`. `None` for other calls, and for a wrong one, whose
/// evaluation then fails.
pub(super) fn variable_of(call: &CallExpr) -> Option<String> {
    let text = |argument: &IdedExpr| match &argument.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.to_string()),
        _ => None,
    };
    match (call.func_name.as_str(), call.args.as_slice()) {
        ("predict", [metric, ahead]) => {
            let Expr::Ident(metric) = &metric.expr else { return None };
            let ahead = duration(&text(ahead)?).filter(|ahead| *ahead <= AHEAD_MAX)?;
            Some(format!("{metric}{PREDICTED}{}", ahead.as_millis()))
        }
        ("metric", arguments) => Selector::of_arguments(arguments).as_ref().map(variable),
        _ => None,
    }
}

/// Why a call of one of these functions is wrong.
pub(super) fn mistake(function: &str) -> Option<&'static str> {
    match function {
        "predict" => Some(
            "predict needs a measured variable and a time of at most 31 days, such as predict(disk_percent, '4h'); \
                 metric(…) has no trend",
        ),
        "metric" => Some(
            "metric needs a name in quotes, such as metric('queue_length'); labels may follow, such as \
                 metric('http_requests', status='5..')",
        ),
        _ => None,
    }
}

/// A time such as "4h" or "1h30m".
fn duration(text: &str) -> Option<Duration> {
    let (mut total, mut rest) = (0_u64, text);
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit())?;
        let number: u64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];
        let unit = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let seconds = match &rest[..unit] {
            "s" => 1,
            "m" => 60,
            "h" => 3_600,
            "d" => 86_400,
            _ => return None,
        };
        total = total.checked_add(number.checked_mul(seconds)?)?;
        rest = &rest[unit..];
    }
    (total > 0).then(|| Duration::from_secs(total))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn rule(over: Over, condition: &str) -> Rule {
        Rule {
            name: "Test".to_owned(),
            over,
            condition: condition.to_owned(),
            for_ms: 0,
            severity: crate::ledger::Severity::Warning,
            summary: String::new(),
            description: String::new(),
            labels: BTreeMap::new(),
            runbook: None,
        }
    }

    #[test]
    fn rules_name_what_they_need() {
        let rules = [
            rule(Over::Nodes, "tcp_retransmits_percent > 5 && predict(disk_percent, '4h') > 95"),
            rule(Over::Nodes, "sick"),
            rule(Over::Workloads, "metric('queue_length') > 100 || throttled_percent > 50.5"),
        ];
        let nodes: Vec<String> = wanted(&rules, Over::Nodes).iter().map(Wanted::variable).collect();
        assert_eq!(nodes, ["tcp_retransmits_percent", "disk_percent@14400000"]);
        let workloads: Vec<String> = wanted(&rules, Over::Workloads).iter().map(Wanted::variable).collect();
        assert_eq!(workloads, ["throttled_percent", "metric:queue_length"]);
    }

    #[test]
    fn a_wrong_call_says_what_is_right() {
        for wrong in [
            "predict(disk_percent, 'soon') > 1",
            "predict('disk_percent', '4h') > 1",
            "predict(disk_percent) > 1",
        ] {
            let error = Condition::of_rule(wrong, Over::Nodes).unwrap_err().to_string();
            assert!(error.contains("predict(disk_percent, '4h')"), "{wrong}: {error}");
        }
        assert!(
            Condition::of_rule("predict(disc_percent, '4h') > 1", Over::Nodes)
                .unwrap_err()
                .to_string()
                .contains("disc_percent")
        );
        for (wrong, why) in [
            ("metric('queue_length') > '100'", ""),
            ("predict(metric('queue_length'), '1m') > 100", "predict needs"),
            ("memory_percent == 'full'", "is a number"),
            ("metric('x') == true", "metric('x') is a number"),
        ] {
            let error = Condition::of_rule(wrong, Over::Workloads).unwrap_err().to_string();
            assert!(error.contains(why), "{wrong}: {error}");
        }
        let error = Condition::of_rule("clock_synchronized == false", Over::Nodes).unwrap_err().to_string();
        assert!(error.contains("is a number"), "{error}");
        let error =
            Condition::of_rule("predict(state, '4h') == 'dead'", Over::Nodes).unwrap_err().to_string();
        assert!(error.contains("has no trend"), "{error}");
        assert!(
            Condition::of_rule("metric('x') > 1", Over::Nodes)
                .unwrap_err()
                .to_string()
                .contains("of workloads")
        );
        assert!(
            Condition::of_rule("metric(x) > 1", Over::Workloads)
                .unwrap_err()
                .to_string()
                .contains("in quotes")
        );
    }

    #[test]
    fn times_are_read_as_in_other_files() {
        let seconds = |text| duration(text).map(|time| time.as_secs());
        assert_eq!(["4h", "90s", "1d12h"].map(seconds), [Some(14_400), Some(90), Some(129_600)]);
        assert_eq!(["", "4", "h", "4 h", "-4h", "99999999999999999999h", "0s"].map(seconds), [None; 7]);
    }
}
