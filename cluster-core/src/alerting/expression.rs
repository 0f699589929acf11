//! The syntax tree of conditions. `rewrite` changes it before the evaluation, so that labels read as in Alertmanager.
//! `comparisons` lists what `alert check` examines.
//!
//! Not here: evaluation (`condition`).

use super::{measured, re2};
use cel::{
    Context, Env, ExecutionError, IdedExpr, Value,
    common::ast::{CallExpr, EntryExpr, Expr, ListExpr, LiteralValue, SelectExpr, operators},
};
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

const LABELS: &str = "labels";
const SEVERITY: &str = "severity";
const MATCHES: &str = "matches";
/// A function that returns its argument, but fails for NaN. Users can't type this name.
const ORDERED: &str = "@ordered";
/// The operators whose operands are passed through `ORDERED`.
const ORDERINGS: [&str; 4] =
    [operators::LESS, operators::LESS_EQUALS, operators::GREATER, operators::GREATER_EQUALS];
const COMPARISONS: [&str; 6] = [
    operators::EQUALS,
    operators::NOT_EQUALS,
    operators::LESS,
    operators::LESS_EQUALS,
    operators::GREATER,
    operators::GREATER_EQUALS,
];
const LOGICAL: [&str; 4] =
    [operators::LOGICAL_AND, operators::LOGICAL_OR, operators::LOGICAL_NOT, operators::CONDITIONAL];

/// A variable, and a constant that it is compared with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Comparison {
    /// As written in the condition: `severity`, `subject.kind`, `labels.env`.
    pub variable: String,
    pub constant: Constant,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Constant {
    Text(String),
    Whole(i64),
    /// As text, since floating-point numbers have no total order.
    Fraction(String),
}

/// What a condition compares.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Comparisons {
    pub all: BTreeSet<Comparison>,
    /// Labels that the condition reads, or whose presence it tests.
    pub labels: BTreeSet<String>,
    /// Regular expressions that are literals.
    pub(super) expressions: BTreeSet<String>,
    /// The only comparisons are equalities of one variable and a constant, and comparisons of the severity.
    pub(super) only_equalities: bool,
    /// Each comparison is one of a variable and constants, and nothing else is calculated.
    pub(super) only_constants: bool,
}

/// A context without variables, in which rewritten trees can be evaluated.
pub(super) fn context() -> Context<'static, 'static> {
    // Declaring the standard functions takes much longer than evaluating a condition.
    static STANDARD: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));
    let ordered = |value: Value| match value {
        Value::Float(number) if number.is_nan() => Err(ExecutionError::function_error(ORDERED, "NaN")),
        value => Ok(value),
    };
    let mut context = Context::with_env(Arc::clone(&STANDARD));
    context.add_function(ORDERED, ordered).expect("CEL has no function of this name");
    context
}

/// Whether the evaluation of a rewritten tree failed because it asked whether NaN is less or greater than something.
pub(super) fn orders_nan(error: &ExecutionError) -> bool {
    matches!(error, ExecutionError::FunctionError { function, .. } if function == ORDERED)
}

/// Rewrites the tree so that an absent label reads as an empty string, regular expressions have the syntax of RE2, and
/// NaN has no order. With `rank`, `severity` can be compared with the name of a severity.
pub(super) fn rewrite(expression: &mut IdedExpr, rank: Option<fn(&str) -> Option<i64>>) {
    if let Expr::Call(call) = &expression.expr
        && let Some(variable) = measured::variable_of(call)
    {
        expression.expr = Expr::Ident(variable);
        return;
    }
    visit_children(&mut expression.expr, &mut |child| rewrite(child, rank));
    if let (Expr::Call(call), Some(rank)) = (&mut expression.expr, rank) {
        rank_severities(call, rank);
    }
    if let Expr::Call(call) = &mut expression.expr
        && ORDERINGS.contains(&call.func_name.as_str())
    {
        call.args.iter_mut().for_each(require_order);
    }
    if let Expr::Call(call) = &mut expression.expr
        && let Some(pattern) = pattern(call)
        && let Some(Ok(translated)) = text(pattern).map(re2::translate)
    {
        pattern.expr = Expr::Literal(LiteralValue::String(translated.into()));
    }
    let id = expression.id;
    let node = |expr| IdedExpr { id, expr };
    let present = match &expression.expr {
        Expr::Select(select) if !select.test && is_variable(&select.operand, LABELS) => {
            Expr::Select(SelectExpr { test: true, ..select.clone() })
        }
        Expr::Call(call) if call.func_name == operators::INDEX => match call.args.as_slice() {
            [map, key] if is_variable(map, LABELS) => {
                let args = vec![key.clone(), map.clone()];
                Expr::Call(CallExpr { func_name: operators::IN.to_owned(), target: None, args })
            }
            _ => return,
        },
        _ => return,
    };
    let value = std::mem::take(&mut expression.expr);
    let empty = Expr::Literal(LiteralValue::String("".to_owned().into()));
    let args = vec![node(present), node(value), node(empty)];
    expression.expr =
        Expr::Call(CallExpr { func_name: operators::CONDITIONAL.to_owned(), target: None, args });
}

/// In CEL, `NaN > 1` is false, so a ratio of two idle counters would end an alert, and its negation would raise one.
fn require_order(operand: &mut IdedExpr) {
    if !matches!(operand.expr, Expr::Literal(_)) {
        let args = vec![IdedExpr { id: operand.id, expr: std::mem::take(&mut operand.expr) }];
        operand.expr = Expr::Call(CallExpr { func_name: ORDERED.to_owned(), target: None, args });
    }
}

/// Replaces the names of severities by their ranks, in `severity == 'critical'` and
/// `severity in ['critical', 'warning']`.
fn rank_severities(call: &mut CallExpr, rank: fn(&str) -> Option<i64>) {
    let number = |value: &mut IdedExpr| {
        if let Some(rank) = text(value).and_then(rank) {
            value.expr = Expr::Literal(LiteralValue::Int(rank.into()));
        }
    };
    let [left, right] = call.args.as_mut_slice() else { return };
    if COMPARISONS.contains(&call.func_name.as_str()) {
        if is_variable(left, SEVERITY) {
            number(right);
        } else if is_variable(right, SEVERITY) {
            number(left);
        }
    } else if call.func_name == operators::IN
        && is_variable(left, SEVERITY)
        && let Expr::List(list) = &mut right.expr
    {
        list.elements.iter_mut().for_each(number);
    }
}

/// The regular expression of `text.matches(expression)` or `matches(text, expression)`.
fn pattern(call: &mut CallExpr) -> Option<&mut IdedExpr> {
    call.args.last_mut().filter(|_| call.func_name == MATCHES)
}

fn visit_children(expr: &mut Expr, visit: &mut dyn FnMut(&mut IdedExpr)) {
    let mut entries = |entries: &mut Vec<cel::common::ast::IdedEntryExpr>| {
        for entry in entries {
            match &mut entry.expr {
                EntryExpr::StructField(field) => visit(&mut field.value),
                EntryExpr::MapEntry(entry) => {
                    visit(&mut entry.key);
                    visit(&mut entry.value);
                }
            }
        }
    };
    match expr {
        Expr::Call(call) => {
            call.target.iter_mut().for_each(|target| visit(target));
            call.args.iter_mut().for_each(visit);
        }
        Expr::Comprehension(loops) => {
            let parts = [
                &mut loops.iter_range,
                &mut loops.accu_init,
                &mut loops.loop_cond,
                &mut loops.loop_step,
                &mut loops.result,
            ];
            parts.into_iter().for_each(visit);
        }
        Expr::List(ListExpr { elements, .. }) => elements.iter_mut().for_each(visit),
        Expr::Map(map) => entries(&mut map.entries),
        Expr::Struct(fields) => entries(&mut fields.entries),
        Expr::Select(select) => visit(&mut select.operand),
        Expr::Ident(_) | Expr::Literal(_) | Expr::Unspecified => {}
    }
}

fn is_variable(expression: &IdedExpr, name: &str) -> bool {
    matches!(&expression.expr, Expr::Ident(found) if found == name)
}

fn text(expression: &IdedExpr) -> Option<&str> {
    match &expression.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.inner()),
        _ => None,
    }
}

fn constant(expression: &IdedExpr) -> Option<Constant> {
    match &expression.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(Constant::Text(text.inner().to_owned())),
        Expr::Literal(LiteralValue::Int(number)) => Some(Constant::Whole(*number.inner())),
        Expr::Literal(LiteralValue::Double(number)) => Some(Constant::Fraction(number.inner().to_string())),
        _ => None,
    }
}

/// `node`, `subject.kind`, `labels.env` or `labels['env']`.
fn variable(expression: &IdedExpr) -> Option<String> {
    match &expression.expr {
        Expr::Ident(name) => Some(name.clone()),
        Expr::Select(select) if !select.test => match &select.operand.expr {
            Expr::Ident(map) => Some(format!("{map}.{}", select.field)),
            _ => None,
        },
        Expr::Call(call) if call.func_name == operators::INDEX => match call.args.as_slice() {
            [map, key] if is_variable(map, LABELS) => text(key).map(|key| format!("{LABELS}.{key}")),
            _ => None,
        },
        _ => None,
    }
}

/// Whether three macros such as `exists` stand within each other, or are applied to each other's result. Each one
/// multiplies the time or the size of a value, so a short condition could keep the leader busy for ever.
pub(super) fn is_too_deep(expression: &mut IdedExpr) -> bool {
    macro_depth(expression) > 2
}

fn macro_depth(expression: &mut IdedExpr) -> usize {
    let mut below = 0;
    visit_children(&mut expression.expr, &mut |child| below = below.max(macro_depth(child)));
    below + usize::from(matches!(expression.expr, Expr::Comprehension(_)))
}

/// What is wrong with a call of `predict` or `metric` that isn't a variable after the rewriting.
pub(super) fn wrong_call(expression: &mut IdedExpr) -> Option<&'static str> {
    let mut found = match &expression.expr {
        Expr::Call(call) => measured::mistake(&call.func_name),
        _ => None,
    };
    visit_children(&mut expression.expr, &mut |child| {
        if found.is_none() {
            found = wrong_call(child);
        }
    });
    found
}

/// The first number that is compared for equality with a text or a truth value, which it never is.
pub(super) fn never_equal(expression: &mut IdedExpr, is_number: &dyn Fn(&str) -> bool) -> Option<String> {
    const EQUALITIES: [&str; 2] = [operators::EQUALS, operators::NOT_EQUALS];
    let other = |side: &IdedExpr| {
        matches!(side.expr, Expr::Literal(LiteralValue::String(_) | LiteralValue::Boolean(_)))
    };
    if let Expr::Call(call) = &expression.expr
        && EQUALITIES.contains(&call.func_name.as_str())
        && let [left, right] = call.args.as_slice()
    {
        for (side, constant) in [(left, right), (right, left)] {
            if let Expr::Ident(name) = &side.expr
                && is_number(name)
                && other(constant)
            {
                return Some(name.clone());
            }
        }
    }
    let mut found = None;
    visit_children(&mut expression.expr, &mut |child| {
        if found.is_none() {
            found = never_equal(child, is_number);
        }
    });
    found
}

/// Whether the expression can't have this result while all of these variables are unknown.
pub(super) fn needs_any(expression: &IdedExpr, result: bool, unknown: &BTreeSet<&str>) -> bool {
    let call = match &expression.expr {
        Expr::Ident(name) => return unknown.contains(name.as_str()),
        Expr::Call(call) => call,
        _ => return false,
    };
    let needs = |argument: &IdedExpr| needs_any(argument, result, unknown);
    match (call.func_name.as_str(), result) {
        (operators::LOGICAL_NOT, _) => call.args.iter().any(|argument| needs_any(argument, !result, unknown)),
        // One side is enough for the result.
        (operators::LOGICAL_OR, true) | (operators::LOGICAL_AND, false) => call.args.iter().all(needs),
        (operators::CONDITIONAL, _) => call.args.iter().skip(1).all(needs),
        _ => call.args.iter().any(needs),
    }
}

/// The comparisons in a tree that wasn't rewritten.
pub(super) fn comparisons(expression: &IdedExpr) -> Comparisons {
    let mut found = Comparisons { only_equalities: true, only_constants: true, ..Comparisons::default() };
    collect(&mut expression.clone(), &mut found);
    found
}

fn collect(expression: &mut IdedExpr, found: &mut Comparisons) {
    if let Some(label) = variable(expression).as_deref().and_then(|name| name.strip_prefix("labels.")) {
        found.labels.insert(label.to_owned());
        return;
    }
    if let Expr::Call(call) = &mut expression.expr
        && let Some(text) = pattern(call).and_then(|pattern| text(pattern))
    {
        found.expressions.insert(text.to_owned());
    }
    match &expression.expr {
        Expr::Call(call) if LOGICAL.contains(&call.func_name.as_str()) => {}
        Expr::Call(call) => {
            let is_equality = collect_comparison(call, found);
            found.only_equalities &= is_equality == Some(true);
            found.only_constants &= is_equality.is_some();
        }
        Expr::Select(select) if select.test && is_variable(&select.operand, LABELS) => {
            found.labels.insert(select.field.clone());
        }
        Expr::Literal(_) | Expr::Ident(_) => {}
        Expr::Select(select) if !select.test => {}
        Expr::List(_) => {}
        _ => (found.only_equalities, found.only_constants) = (false, false),
    }
    visit_children(&mut expression.expr, &mut |child| collect(child, found));
}

/// Adds the comparisons of a call to `found`. `None` if the call isn't a comparison of one variable and constants.
/// Otherwise returns whether it is an equality, or compares the severity.
fn collect_comparison(call: &CallExpr, found: &mut Comparisons) -> Option<bool> {
    let [left, right] = call.args.as_slice() else { return None };
    let (name, constants) = if call.func_name == operators::IN {
        let Expr::List(list) = &right.expr else { return None };
        (variable(left), list.elements.iter().map(constant).collect::<Option<Vec<_>>>())
    } else if COMPARISONS.contains(&call.func_name.as_str()) {
        let sides = variable(left).map(|name| (name, right)).or_else(|| Some((variable(right)?, left)));
        let (name, value) = sides?;
        // `info`, `warning` and `critical` are variables, too.
        let value = constant(value).map(|value| vec![value]);
        let is_rank = name == SEVERITY && variable(right).or(variable(left)).is_some();
        (Some(name), value.or(is_rank.then(Vec::new)))
    } else {
        return None;
    };
    let (variable, constants) = (name?, constants?);
    let is_ordered =
        !matches!(call.func_name.as_str(), operators::EQUALS | operators::NOT_EQUALS | operators::IN);
    let is_equality = !is_ordered || variable == SEVERITY;
    found
        .all
        .extend(constants.into_iter().map(|constant| Comparison { variable: variable.clone(), constant }));
    Some(is_equality)
}
