//! Texts of the cluster in templates. They keep their codes until the filter `sentence` translates them.

use crate::Language;
use cluster_core::text::Text;
use holdfast_proto::v1::{Fact, FactValue, fact_value};
use minijinja::{
    HtmlEscape, Value,
    value::{Object, ObjectRepr},
};
use serde_json::Value as Json;
use std::{
    fmt::{self, Write as _},
    sync::Arc,
};

#[derive(Debug)]
struct Sentence(Text);

impl Object for Sentence {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The text as a variable of a template.
pub fn value(text: &Text) -> Value {
    if text.has_ids() && !text.is_empty() {
        Value::from_object(Sentence(text.clone()))
    } else {
        Value::from(text.as_str())
    }
}

/// A fact from the JSON of its message.
pub fn fact(json: &Json) -> Option<Fact> {
    let value = |json: &Json| {
        let (kind, content) = json.as_object()?.iter().next()?;
        Some(match kind.as_str() {
            "text" => fact_value::Value::Text(content.as_str()?.to_owned()),
            "word" => fact_value::Value::Word(content.as_str()?.to_owned()),
            "number" => fact_value::Value::Number(content.as_u64()?),
            "duration_ms" => fact_value::Value::DurationMs(content.as_u64()?),
            _ => fact_value::Value::Fact(fact(content)?),
        })
    };
    let values = json["values"].as_array()?.iter().map(|json| FactValue { value: value(json) }).collect();
    Some(Fact { code: json["code"].as_str()?.to_owned(), values })
}

/// The filter `sentence`.
pub fn html(language: Language, text: &Value) -> Value {
    let text = text_of(text);
    line_html(language, &text, &language.text(&text))
}

/// The filter `sentence_lines`.
pub fn lines_html(language: Language, text: &Value) -> Vec<Value> {
    let text = text_of(text);
    language.text(&text).lines().map(|line| line_html(language, &text, line)).collect()
}

fn text_of(value: &Value) -> Text {
    let plain = || value.as_str().unwrap_or_default().into();
    value.downcast_object_ref::<Sentence>().map_or_else(plain, |sentence| sentence.0.clone())
}

/// A line that has stayed English says so, for screen readers.
fn line_html(language: Language, english: &str, shown: &str) -> Value {
    let is_foreign = language != Language::English && !shown.trim().is_empty() && english.contains(shown);
    let html = with_commands(shown);
    Value::from_safe_string(if is_foreign { format!("<span lang=\"en\">{html}</span>") } else { html })
}

/// Commands are between backquotes.
fn with_commands(text: &str) -> String {
    let mut html = String::with_capacity(text.len() + 16);
    let mut rest = text;
    while let Some((before, command, after)) = command(rest) {
        let _ = write!(html, "{}<code>{}</code>", HtmlEscape(before), HtmlEscape(command));
        rest = after;
    }
    let _ = write!(html, "{}", HtmlEscape(rest));
    html
}

/// The first command, with what is before and after it.
fn command(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('`')?;
    let (command, after) = rest.split_once('`')?;
    Some((before, command, after))
}
