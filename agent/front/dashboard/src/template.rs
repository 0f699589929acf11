//! The templates, with their functions and filters. Everything that they insert is escaped.

use crate::{Language, format, phrases, sentence};
use minijinja::{
    Environment, HtmlEscape, State, UndefinedBehavior, Value, syntax::SyntaxConfig, value::Rest,
};
use std::sync::LazyLock;

macro_rules! templates {
    ($($name:literal)*) => {
        &[$(const {
            let text = include_str!(concat!("../templates/", $name));
            assert!(phrases::are_translated(text), concat!("a phrase in ", $name, " lacks its Chinese text, or a value"));
            ($name, text)
        }),*]
    };
}

const TEMPLATES: &[(&str, &str)] = templates! {
    "base.html" "parts.html" "grid.html"
    "overview.html" "nodes.html" "node.html" "workloads.html" "workload.html" "failures.html" "failure.html"
    "alerts.html" "silences.html" "availability.html" "events.html" "login.html" "message.html" "link.html"
};

static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
    environment.set_syntax(syntax.expect("the default delimiters are valid"));
    environment.set_undefined_behavior(UndefinedBehavior::Chainable);
    environment.add_function(
        "_",
        |state: &State<'_, '_>, english: &str, chinese: &str, values: Rest<Value>| {
            say(language(state), english, chinese, &values)
        },
    );
    environment.add_function(
        "_n",
        |state: &State<'_, '_>, count: u64, one: &str, many: &str, chinese: &str| {
            language(state).count(count, one, many, chinese)
        },
    );
    environment.add_filter("word", |state: &State<'_, '_>, word: Value| {
        word.as_str().map_or_else(|| "–".to_owned(), |word| language(state).word(word))
    });
    environment.add_filter("ago", |state: &State<'_, '_>, time: Value| {
        let now = state.lookup("now_ms").and_then(|now| u64::try_from(now).ok()).unwrap_or_default();
        format::ago(language(state), time.as_str(), now)
    });
    environment.add_filter("lasted", |state: &State<'_, '_>, since: Value| {
        let now = state.lookup("now_ms").and_then(|now| u64::try_from(now).ok()).unwrap_or_default();
        format::lasted(language(state), since.as_str(), now)
    });
    environment.add_filter("time", |time: Value| format::time(time.as_str()));
    environment.add_filter("span", |state: &State<'_, '_>, ms: Value| format::span(language(state), &ms));
    environment.add_filter("percent", |state: &State<'_, '_>, ratio: Value| {
        format::percent(language(state), &ratio)
    });
    environment
        .add_filter("sentence", |state: &State<'_, '_>, text: Value| sentence::html(language(state), &text));
    environment.add_filter("sentence_lines", |state: &State<'_, '_>, text: Value| {
        sentence::lines_html(language(state), &text)
    });
    environment
        .add_filter("link", |url: &str| if is_web_address(url) { address(url) } else { Value::from(()) });
    environment.add_filter("bytes", |bytes: Value| format::bytes(&bytes));
    for (name, text) in TEMPLATES {
        environment.add_template(name, text).unwrap_or_else(|error| panic!("{name}: {error:#}"));
    }
    environment
});

/// A URL for an attribute. Unlike the usual escaping, this keeps its slashes.
pub fn address(url: &str) -> Value {
    let parts: Vec<String> = url.split('/').map(|part| HtmlEscape(part).to_string()).collect();
    Value::from_safe_string(parts.join("/"))
}

/// Only these become links: other schemes run scripts or programs.
fn is_web_address(url: &str) -> bool {
    let scheme = url.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    matches!(scheme.as_deref(), Some("http" | "https")) && !url.contains(char::is_control)
}

fn language(state: &State<'_, '_>) -> Language {
    let tag = state.lookup("lang");
    tag.and_then(|tag| Language::of_tag(tag.as_str()?)).unwrap_or_default()
}

/// The translated text with its values. Values that are HTML, such as times and links, stay HTML.
fn say(language: Language, english: &str, chinese: &str, values: &[Value]) -> Value {
    let has_html = values.iter().any(Value::is_safe);
    let shown = |value: &Value| {
        let text = value.to_string();
        if has_html && !value.is_safe() { HtmlEscape(&text).to_string() } else { text }
    };
    let said = language.say(english, chinese, &values.iter().map(shown).collect::<Vec<_>>());
    if has_html { Value::from_safe_string(said) } else { Value::from(said) }
}

pub fn render(name: &str, variables: Value) -> String {
    let template = ENVIRONMENT.get_template(name).expect("all pages use built-in templates");
    template.render(variables).unwrap_or_else(|error| {
        debug_assert!(false, "{name}: {error:#}");
        tracing::error!(name, "a page of the dashboard can't be made: {error:#}");
        "This page can't be shown. The agent's log says why.".to_owned()
    })
}
