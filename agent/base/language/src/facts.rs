//! Converts between a [`Text`] and its form in the API, which is an English field and a `Fact` beside it.

use cluster_core::text::{
    Part, Text,
    catalogue::{self, general},
    value_count,
};
use holdfast_proto::v1::{Fact, FactValue, Instance, fact_value::Value};

/// The code of a known log message. Its first value is the id of the rule.
const LOG_RULE: &str = "logs.rule";

/// `None` if the text has no code that this build knows.
#[must_use]
pub fn of(text: &Text) -> Option<Fact> {
    let part = match text.parts()? {
        word @ Part::Word(_) => Part::Template(general::WORD.id, vec![word]),
        part => part,
    };
    match value_of(&part)? {
        Value::Fact(fact) => Some(fact),
        _ => None,
    }
}

/// One fact for each text. It is empty if the text has no code.
#[must_use]
pub fn of_each(texts: &[Text]) -> Vec<Fact> {
    texts.iter().map(|text| of(text).unwrap_or_default()).collect()
}

/// The English field beside [`of_each`].
#[must_use]
pub fn sentences(texts: &[Text]) -> Vec<String> {
    texts.iter().map(Text::to_string).collect()
}

/// The text that an English field and its fact stand for.
#[must_use]
pub fn text(english: &str, fact: Option<&Fact>) -> Text {
    let code = fact.and_then(part_of).map(|part| part.encode());
    Text::from_encoded(english.to_owned(), code.unwrap_or_default())
}

/// As [`text`], for a repeated field. A very large answer has no facts.
#[must_use]
pub fn texts(sentences: &[String], facts: &[Fact]) -> Vec<Text> {
    sentences.iter().enumerate().map(|(position, english)| text(english, facts.get(position))).collect()
}

/// Why the instance is in its state. Empty if there is nothing to say.
#[must_use]
pub fn detail(instance: &Instance) -> Text {
    text(instance.detail(), instance.detail_fact.as_ref())
}

fn value_of(part: &Part<'_>) -> Option<Value> {
    let fact = |code: String, parts: &[Part<'_>]| {
        let values = parts.iter().map(|part| Some(FactValue { value: Some(value_of(part)?) }));
        Some(Value::Fact(Fact { code, values: values.collect::<Option<_>>()? }))
    };
    match part {
        Part::Literal(text) | Part::Sentence(text) => Some(Value::Text((*text).to_owned())),
        Part::Word(word) => Some(Value::Word((*word).to_owned())),
        Part::Number(number) => Some(Value::Number(*number)),
        Part::Duration(ms) => Some(Value::DurationMs(*ms)),
        Part::List(_, items) if items.is_empty() => Some(Value::Text(String::new())),
        Part::Template(id, parts) | Part::List(id, parts) => fact(catalogue::code_of(*id)?, parts),
        Part::LogRule(parts) => fact(LOG_RULE.to_owned(), parts),
    }
}

fn part_of(fact: &Fact) -> Option<Part<'_>> {
    let parts = fact.values.iter().map(|value| match value.value.as_ref()? {
        Value::Text(text) => Some(Part::Literal(text)),
        Value::Word(word) => Some(Part::Word(word)),
        Value::Number(number) => Some(Part::Number(*number)),
        Value::DurationMs(ms) => Some(Part::Duration(*ms)),
        Value::Fact(fact) => part_of(fact),
    });
    let parts: Vec<Part<'_>> = parts.collect::<Option<_>>()?;
    if fact.code == LOG_RULE {
        return Some(Part::LogRule(parts));
    }
    let declared = catalogue::find(&fact.code)?;
    let is_list = value_count(declared.english) == 0 && !parts.is_empty();
    Some(if is_list { Part::List(declared.id, parts) } else { Part::Template(declared.id, parts) })
}
