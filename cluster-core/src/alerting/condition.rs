//! Conditions: CEL (Common Expression Language) expressions over an alert, for routes, inhibitions and maintenances, or
//! over a node or a workload, for users' rules.
//!
//! A condition is compiled once. If its evaluation fails, the condition is false, and the caller gets the reason. Not
//! here: how labels and severities are read (`expression`), and the variables of nodes and workloads (`facts`). The
//! ledger's `apply` never evaluates a condition, since builds may differ in the expressions that they accept.

use super::{
    expression::{self, Comparisons, Constant},
    facts,
    matching::{check_expression, value},
    measured, selector,
};
use crate::{
    any_error::{AnyError, bail, format_err},
    ledger::{Alert, Over, Severity},
    limits::CONDITION_BYTES,
    text::Text,
};
use cel::{Context, ExecutionError, IdedExpr, Program, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, catch_unwind},
};

/// The variables of a condition over an alert.
pub const VARIABLES: [&str; 10] =
    ["alert", "severity", "subject", "labels", "node", "workload", "zone", "info", "warning", "critical"];

/// The most alerts that `can_hold` evaluates.
const TRIED_ALERTS_MAX: usize = 4_096;

#[derive(Debug)]
pub struct Condition {
    expression: IdedExpr,
    comparisons: Comparisons,
}

/// The variables of one subject, for the evaluation of conditions.
pub struct Facts {
    pub(super) context: Context<'static, 'static>,
    /// All variables of this kind of subject, including those whose values aren't known for this one.
    pub(super) variables: &'static [&'static str],
}

/// CEL macros. Within them an expression has variables of its own.
const MACROS: [&str; 5] = [".all(", ".exists(", ".exists_one(", ".map(", ".filter("];

impl Condition {
    /// A variable of this condition over alerts that doesn't exist. `text` is the condition's source. Compiling may
    /// miss such a variable, since evaluating the sample may skip it: in `a && b`, `b` isn't evaluated if `a` is false.
    #[must_use]
    pub fn unknown_name(&self, text: &str) -> Option<String> {
        if MACROS.iter().any(|word| text.contains(word)) {
            return None;
        }
        let references = self.expression.references();
        let mut names = references.variables();
        names.sort_unstable();
        names.into_iter().find(|name| !VARIABLES.contains(name)).map(str::to_owned)
    }

    /// Compiles a condition over alerts.
    ///
    /// # Errors
    /// A sentence that says what is wrong, with the position of a syntax error.
    pub fn compile(text: &str) -> Result<Self, AnyError> {
        Self::compile_and_test(text, &Facts::of(&sample()), Some(rank_of))
    }

    /// Compiles a condition over nodes or workloads.
    ///
    /// # Errors
    /// A sentence that says what is wrong, with the position of a syntax error.
    pub fn of_rule(text: &str, over: Over) -> Result<Self, AnyError> {
        let mut condition = Self::compile_and_test(text, &facts::sample(over), None)?;
        // Exported and predicted values are numbers, too.
        let mut sample = facts::sample(over);
        for variable in condition.variables() {
            measured::check_labels(&variable)?;
            if measured::is_derived(&variable) {
                sample.context.add_variable_from_value(variable, Value::Float(0.0));
            }
        }
        condition.holds(&sample)?;
        match expression::never_equal(&mut condition.expression, &|name| measured::is_number(over, name)) {
            Some(name) => Err(format_err!(
                "{} is a number: compare it with one, such as 0",
                measured::as_written(&name)
            )),
            None => Ok(condition),
        }
    }

    /// Compiles a condition over a node's name, zone and labels, for `placement.require`.
    ///
    /// # Errors
    /// A sentence that says what is wrong, with the position of a syntax error.
    pub fn of_place(text: &str) -> Result<Self, AnyError> {
        Self::compile_and_test(text, &facts::of_place(&facts::sample_node()), None)
    }

    fn compile_and_test(
        text: &str,
        sample: &Facts,
        rank: Option<fn(&str) -> Option<i64>>,
    ) -> Result<Self, AnyError> {
        if text.trim().is_empty() || text.len() > CONDITION_BYTES {
            bail!("a condition has 1 to {CONDITION_BYTES} bytes");
        }
        let rewritten = selector::to_cel(text);
        let text = rewritten.as_deref().unwrap_or(text);
        // The parser is generated code that is known to panic on some texts.
        let program = match catch_unwind(AssertUnwindSafe(|| Program::compile(text))) {
            Ok(Ok(program)) => program,
            Ok(Err(errors)) => {
                let Some(first) = errors.errors.first() else {
                    bail!("it has a syntax error");
                };
                let what = plain_words(first.msg.lines().next().unwrap_or_default());
                let (line, column) = (first.pos.0.max(1), first.pos.1.max(1));
                bail!("it has a syntax error at line {line}, column {column}: {what}");
            }
            Err(_) => bail!("the parser failed on it; write it in a simpler way"),
        };
        let mut expression = program.expression().clone();
        if expression::is_too_deep(&mut expression) {
            bail!("it nests macros such as exists three deep; join several by && or ||");
        }
        let comparisons = expression::comparisons(&expression);
        expression::rewrite(&mut expression, rank);
        let condition = Self { expression, comparisons };
        match condition.holds(sample) {
            Ok(_) => Ok(condition),
            Err(why) => {
                let call = expression::wrong_call(&mut condition.expression.clone()).map(AnyError::msg);
                Err(call.or(condition.check_expressions().err()).unwrap_or(why))
            }
        }
    }

    /// The variables that it reads.
    #[must_use]
    pub fn variables(&self) -> Vec<String> {
        self.expression.references().variables().into_iter().map(str::to_owned).collect()
    }

    /// Whether it can't hold while all of these variables are unknown.
    pub(super) fn needs_any(&self, unknown: &BTreeSet<&str>) -> bool {
        expression::needs_any(&self.expression, true, unknown)
    }

    /// Whether it reads a value that nodes measure.
    pub(super) fn is_about_measurements(&self, over: Over) -> bool {
        self.expression.references().variables().into_iter().any(|name| measured::is_number(over, name))
    }

    /// Checks the regular expressions that are literals, including those that an evaluation doesn't reach.
    ///
    /// # Errors
    /// A sentence about a regular expression that can't be used.
    pub fn check_expressions(&self) -> Result<(), AnyError> {
        let expressions = &self.comparisons.expressions;
        expressions.iter().try_for_each(|text| check_expression(text).map_err(AnyError::from))
    }

    #[must_use]
    pub fn comparisons(&self) -> &Comparisons {
        &self.comparisons
    }

    /// Whether some alert can fulfil this condition over alerts. Returns true if that can't be determined.
    #[must_use]
    pub fn can_hold(&self) -> bool {
        if !self.comparisons.only_equalities {
            return true;
        }
        let Some(alerts) = self.alerts_to_try() else { return true };
        alerts.iter().any(|alert| !matches!(self.holds(&Facts::of(alert)), Ok(false)))
    }

    /// Alerts with all combinations of label values: those that the condition names, an absent one, and one that it
    /// doesn't name. `None` if there are too many.
    fn alerts_to_try(&self) -> Option<Vec<Alert>> {
        const OTHER: &str = "another value";
        let about = ["node", "workload"];
        let labels = self.comparisons.labels.iter().map(String::as_str).chain(about).chain(["zone"]);
        let mut values: BTreeMap<&str, Vec<&str>> =
            labels.chain(["alertname"]).map(|label| (label, vec!["", OTHER])).collect();
        for comparison in &self.comparisons.all {
            let Constant::Text(text) = &comparison.constant else { continue };
            let names: &[&str] = match comparison.variable.as_str() {
                "alert" | "labels.alert" => &["alertname"],
                "subject.name" => &about,
                variable => &[variable.strip_prefix("labels.").unwrap_or(variable)],
            };
            for name in names {
                if let Some(values) = values.get_mut(name).filter(|values| !values.contains(&text.as_str())) {
                    values.push(text);
                }
            }
        }
        let count = values.values().try_fold(Severity::ALL.len(), |n, values| n.checked_mul(values.len()));
        if count.is_none_or(|count| count > TRIED_ALERTS_MAX) {
            return None;
        }
        let mut alerts: Vec<Alert> =
            Severity::ALL.map(|severity| Alert { severity, labels: BTreeMap::new(), ..sample() }).into();
        for (label, values) in values {
            let with = |alert: &Alert, value: &str| {
                let mut alert = alert.clone();
                match label {
                    "alertname" => value.clone_into(&mut alert.name),
                    _ if value.is_empty() => {}
                    label => drop(alert.labels.insert(label.to_owned(), value.to_owned())),
                }
                alert
            };
            alerts = alerts.iter().flat_map(|alert| values.iter().map(|value| with(alert, value))).collect();
        }
        Some(alerts)
    }

    /// Whether the condition holds for this subject. A label that the subject doesn't have reads as an empty string. If
    /// the condition needs a value that isn't known now, it is false, without an error.
    ///
    /// # Errors
    /// A sentence: the condition can't be evaluated, or its result is neither true nor false. It counts as false then.
    pub fn holds(&self, facts: &Facts) -> Result<bool, AnyError> {
        self.evaluate(facts).map(|result| result == Some(true))
    }

    /// Like `holds`, but returns `None` if the condition needs a value that isn't known now.
    ///
    /// # Errors
    /// Like `holds`.
    pub fn evaluate(&self, facts: &Facts) -> Result<Option<bool>, AnyError> {
        match catch_unwind(AssertUnwindSafe(|| facts.context.resolve(&self.expression))) {
            Ok(Ok(Value::Bool(result))) => Ok(Some(result)),
            Ok(Ok(other)) => Err(format_err!("it is {}, neither true nor false", other.type_of())),
            Ok(Err(ExecutionError::NoSuchKey(_))) => Ok(Some(false)),
            Ok(Err(ExecutionError::UndeclaredReference(name))) => {
                measured::check_variable(&name, facts.variables).map(|()| None)
            }
            // A ratio of two counters that don't grow is NaN.
            Ok(Err(error)) if expression::orders_nan(&error) => Ok(None),
            Ok(Err(
                ExecutionError::UnsupportedBinaryOperator(_, Value::Float(_), Value::Int(whole))
                | ExecutionError::UnsupportedBinaryOperator(_, Value::Int(whole), Value::Float(_)),
            )) => Err(format_err!(
                "it calculates with a fraction and a whole number; write {whole}.0 for {whole}"
            )),
            Ok(Err(why)) => bail!("{}", why.to_string().lines().next().unwrap_or_default()),
            Err(_) => Err(format_err!("it can't be evaluated")),
        }
    }
}

impl Facts {
    #[must_use]
    pub fn of(alert: &Alert) -> Self {
        let label = |name: &str| alert.labels.get(name).cloned().unwrap_or_default();
        let (node, workload) = (label("node"), label("workload"));
        let (kind, name) = match (workload.as_str(), node.as_str()) {
            ("", "") => ("cluster", ""),
            ("", node) => ("node", node),
            (workload, _) => ("workload", workload),
        };
        let subject = BTreeMap::from([("kind", kind), ("name", name)]);
        let mut context = expression::context();
        for severity in Severity::ALL {
            context.add_variable_from_value(severity.name(), Value::Int(rank(severity)));
        }
        context.add_variable_from_value("severity", Value::Int(rank(alert.severity)));
        context.add_variable_from_value("alert", alert.name.clone());
        context.add_variable_from_value("zone", label("zone"));
        // In Alertmanager these are labels, and silences match them as labels.
        let mut labels: BTreeMap<&str, &str> =
            ["alertname", "alert", "severity"].map(|label| (label, value(alert, label))).into();
        labels.extend(alert.labels.iter().map(|(label, value)| (label.as_str(), value.as_str())));
        let maps =
            context.add_variable("subject", &subject).and_then(|()| context.add_variable("labels", &labels));
        maps.expect("maps of strings always become values");
        context.add_variable_from_value("node", node);
        context.add_variable_from_value("workload", workload);
        Self { context, variables: &VARIABLES }
    }
}

fn rank(severity: Severity) -> i64 {
    match severity {
        Severity::Info => 0,
        Severity::Warning => 1,
        Severity::Critical => 2,
    }
}

fn rank_of(name: &str) -> Option<i64> {
    Severity::ALL.into_iter().find(|severity| severity.name() == name).map(rank)
}

/// The alert that a new condition over alerts is evaluated with.
fn sample() -> Alert {
    let labels = [("node", "n1"), ("zone", "a")].map(|(k, v)| (k.to_owned(), v.to_owned()));
    Alert {
        name: "NodeDead".to_owned(),
        severity: Severity::Critical,
        dedup_key: "NodeDead/n1".to_owned(),
        failure: None,
        labels: labels.into(),
        summary: Text::default(),
        resolution: Text::default(),
        description: Text::default(),
        starts_at: crate::time::WallTime(0),
        ends_at: None,
        notifications: Vec::new(),
        valid_until: None,
        posted_began_at: None,
        posted_runbook: None,
        has_own_incident_key: false,
        posted_ended_at: None,
    }
}

/// The parser's message, or advice if it stopped at a sign that is typed for another one.
fn plain_words(message: &str) -> &str {
    let sign = message.strip_prefix("Syntax error: ").unwrap_or(message);
    match sign.strip_prefix("token recognition error at: '").and_then(|rest| rest.chars().next()) {
        Some('=') => "write == to compare",
        Some('&') => "write && for \"and\"",
        Some('|') => "write || for \"or\"",
        Some('‘' | '’' | '“' | '”') => "write straight quotes, like 'NodeDead'",
        _ => message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(text: &str) -> bool {
        Condition::compile(text).unwrap().holds(&Facts::of(&sample())).unwrap()
    }

    #[test]
    fn a_condition_can_test_name_severity_subject_and_labels() {
        assert!(holds("severity >= warning && subject.kind == 'node' && subject.name == 'n1'"));
        assert!(holds("alert == 'NodeDead' && labels.zone == 'a' && node == 'n1' && workload == ''"));
        assert!(holds(
            "alert in ['NodeDead', 'LeaseLost'] && node.startsWith('n') && node.matches('n[0-9]+')"
        ));
        assert!(!holds("severity < critical"));
        assert!(!holds("labels.workload == 'db'"), "it has no such label");
        assert!(holds("has(labels.zone) && !has(labels.workload)"));
    }

    #[test]
    fn a_sign_that_is_typed_for_another_one_is_named() {
        for (text, advice) in [
            ("node.size() > 0 && alert = 'NodeDead'", "write == "),
            ("node.size() > 0 & true", "write && "),
            ("node.size() > 0 | true", "write || "),
            ("node.size() > 0 && alert == ‘NodeDead’", "straight quotes"),
        ] {
            let error = Condition::compile(text).err().unwrap().to_string();
            assert!(error.contains(advice), "{text}: {error}");
        }
    }

    #[test]
    fn an_absent_label_reads_as_an_empty_string() {
        assert!(holds("labels.env != 'test' && labels.env == '' && labels['mount point'] != '/srv'"));
        assert!(holds("!(labels.env in ['test', 'dev']) && labels.env.matches('^(?:|test)$')"));
        assert!(holds("!has(labels.env) && !('env' in labels) && labels.env.size() == 0"));
        assert!(holds("labels.env == 'test' || labels.zone == 'a'"));
        assert!(holds("!labels.env.startsWith('t') && (has(labels.env) ? labels.env : 'none') == 'none'"));
    }

    #[test]
    fn name_and_severity_are_labels_too_and_a_severity_is_compared_by_name() {
        assert!(holds("labels.alertname == 'NodeDead' && labels.severity == 'critical'"));
        assert!(holds("labels['severity'].matches('critical|warning') && labels.alert == alert"));
        assert!(holds("severity == 'critical' && severity > 'warning' && 'info' < severity"));
        assert!(holds(
            "severity in ['critical', 'warning'] && !(severity in ['info']) && severity != 'info'"
        ));
        assert!(!holds("severity != 'critical'"));
        let posted = Alert { labels: [("severity".to_owned(), "page".to_owned())].into(), ..sample() };
        let condition = Condition::compile("labels.severity == 'page' && severity == critical").unwrap();
        assert!(condition.holds(&Facts::of(&posted)).unwrap());
    }

    #[test]
    fn regular_expressions_have_the_syntax_of_re2() {
        assert!(holds("'/users/{id}'.matches('^/users/{id}$') && '<b>'.matches(r'^\\<b\\>$')"));
        assert!(holds(
            "!node.matches(r'^\\Qn.\\E$') && !'é'.matches(r'\\w') && node.matches('^(?:N1|(?i)N1)$')"
        ));
        assert!(
            holds("node.matches(labels.zone + '|n1')"),
            "an expression that isn't a literal isn't translated"
        );
        let wrong = Condition::compile("node.matches('n(')").unwrap_err().to_string();
        assert_eq!(wrong, "\"n(\" isn't a regular expression that can be used: unclosed group");
        let hidden = Condition::compile("severity == info && node.matches('(?=n)')").unwrap();
        assert!(hidden.check_expressions().unwrap_err().to_string().contains("look-around"));
    }

    #[test]
    fn an_absent_label_of_a_node_reads_as_an_empty_string() {
        let holds = |text: &str| {
            Condition::of_rule(text, Over::Nodes).unwrap().holds(&facts::sample(Over::Nodes)).unwrap()
        };
        assert!(holds("labels.disk != 'ssd' && !has(labels.disk)"));
        assert!(!holds("labels.disk == 'ssd'"));
    }

    #[test]
    fn can_hold_is_false_if_no_alert_can_fulfil_the_condition() {
        let can = |text: &str| Condition::compile(text).unwrap().can_hold();
        for never in [
            "severity > critical",
            "severity < 'info'",
            "severity == 'page'",
            "severity == 3",
            "subject.kind == 'host'",
            "node == 'a' && node == 'b'",
            "alert == 'NodeDead' && labels.alertname == 'Full'",
            "has(labels.env) && labels.env in []",
            "!has(labels.env) && labels.env == 'test'",
            "subject.nme == 'x'",
            "false",
        ] {
            assert!(!can(never), "{never}");
        }
        for possible in [
            "severity >= critical",
            "labels.env != 'test'",
            "labels.severity == 'page'",
            "subject.kind == 'node' && subject.name == 'n1' && node == 'n1'",
            "subject.kind == 'workload' && subject.name == 'db' && node != ''",
            "labels.a == labels.b && labels.a == 'x'",
            "node.startsWith('web') && node.endsWith('-1')",
            "node > 'a' && node < 'b'",
            "node.matches('web-.*')",
            "labels.exists(name, name == 'env')",
            "zone == 'a' && alert in ['A', 'B'] && labels['mount point'] == '/srv'",
            "true",
        ] {
            assert!(can(possible), "{possible}");
        }
    }

    #[test]
    fn zero_divided_by_zero_has_no_order() {
        let result = |text: &str| Condition::compile(text).unwrap().evaluate(&Facts::of(&sample()));
        for operator in ["<", "<=", ">", ">="] {
            for text in [format!("0.0 / 0.0 {operator} 1"), format!("!(0.5 {operator} 0.0 / 0.0)")] {
                assert_eq!(result(&text).unwrap(), None, "{text}");
            }
        }
        assert_eq!(result("[0.0 / 0.0].exists(ratio, ratio > 0.5)").unwrap(), None);
        assert_eq!(result("0.0 / 0.0 > 0.5 || 1.0 / 0.0 > 0.5").unwrap(), Some(true));
        assert_eq!(result("0.0 / 0.0 > 0.5 && node < 'a'").unwrap(), Some(false));
    }

    #[test]
    fn an_error_is_one_sentence_with_its_position() {
        let wrong = |text: &str| Condition::compile(text).unwrap_err().to_string();
        assert!(wrong("alert == ").contains("line 1, column"), "{}", wrong("alert == "));
        assert!(wrong("alert ==\n  && true").contains("line 2"), "{}", wrong("alert ==\n  && true"));
        assert!(wrong("alart == 'x'").contains("\"alart\" isn't known"));
        assert!(wrong("alert").contains("neither true nor false"));
        assert!(wrong(" ").contains("bytes"));
        for (longer, nested) in [
            ("labels.exists(a, ", "labels.exists(b, labels.exists(c, true)))"),
            ("[[0]].map(x, x + x)", ".map(x, x + x).map(x, x + x).size() > 0"),
        ] {
            assert!(wrong(&format!("{longer}{nested}")).contains("three deep"), "{longer}");
        }
        let two = "labels.exists(a, ['x', 'y'].exists(b, a == b)) || labels.exists(c, c == 'z')";
        assert!(Condition::compile(two).is_ok());
        for odd in ["((((", "'", "a.b.c(", "\u{0}", "1 +", "[", "{", "has(", "x.exists(y)", "\"\\u"] {
            assert!(!wrong(odd).contains('\n'), "{odd}");
        }
        let _deep = Condition::compile(&"(".repeat(CONDITION_BYTES));
        let _long = Condition::compile(&"!".repeat(CONDITION_BYTES));
    }
}
