//! One file for each page or group of pages.

mod access;
mod alerts;
mod availability;
mod done;
mod events;
mod failures;
mod grid;
mod link;
mod list;
mod next_step;
mod nodes;
mod overview;
mod standings;
mod workloads;

pub use access::{Message, form_page, login, message};
pub use alerts::{AlertFilter, AttendedAlert, SilenceForm, alerts, silences};
pub use availability::{Days, Period, availability};
pub use done::{Done, Notice, done};
pub use events::{ALERT_LABELS, ALERT_RUNBOOK, ALERT_SUBJECT, events, finds_event, repeat_key};
pub use failures::{FailureFilter, failure, failures};
pub use grid::Grid;
pub use link::{LINK_STYLE, LinkPage, link};
pub use list::{FEW_ROWS, Page, ROWS, Search};
pub use nodes::{NodePage, node, nodes};
pub use overview::overview;
pub use standings::Standings;
pub use workloads::{WorkloadPage, workload, workloads};

use crate::{Language, condition::Condition, sentence};
use holdfast_json::Public;
use holdfast_language::facts;
use holdfast_proto::v1::Failure;
use minijinja::{Value, context};
use serde_json::Value as Json;

/// A message with the names and values of its JSON.
fn value<M: Public>(message: &M) -> Value {
    let json: Json =
        serde_json::from_str(&holdfast_json::line(message)).expect("the JSON of a message is valid");
    of_json(&json, &Json::Null)
}

/// `fact` is the field beside it that has the code of a text, or those of a list of texts.
fn of_json(json: &Json, fact: &Json) -> Value {
    match json {
        Json::Null => Value::from(()),
        Json::Bool(value) => Value::from(*value),
        Json::Number(number) => match number.as_u64() {
            Some(number) => Value::from(number),
            None => Value::from(number.as_f64().unwrap_or_default()),
        },
        Json::String(text) => sentence::value(&facts::text(text, sentence::fact(fact).as_ref())),
        Json::Array(items) => {
            items.iter().enumerate().map(|(position, item)| of_json(item, &fact[position])).collect()
        }
        Json::Object(fields) => Value::from_pairs(fields.iter().map(|(name, value)| {
            let suffix = if value.is_array() { "facts" } else { "fact" };
            (name, of_json(value, &json[format!("{name}_{suffix}")]))
        })),
    }
}

fn failure_row(failure: &Failure) -> Value {
    let condition = Condition::of_failure(failure).value();
    context! { condition, has_ended => has_ended(failure), ..value(failure) }
}

fn has_ended(failure: &Failure) -> bool {
    failure.recovered_at.is_some() || failure.closed_at.is_some()
}

/// Sentences, one after the other.
fn paragraph(language: Language, sentences: &[String]) -> String {
    sentences.join(if language == Language::English { " " } else { "" })
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_grid;
#[cfg(test)]
mod tests_of_lists;
