//! The Chinese template of each id in `cluster_core::text::catalogue`.
//!
//! The translations in `WITH_PATTERN` also serve as patterns, for texts that were stored without their ids. So their
//! placeholders have the marks that `patterns` describes. Those in `BY_ID_ONLY` would fit too many texts, or are never
//! stored without an id as they are. With an id, only the mark `only` matters.

use crate::{patterns, translate_lines, translate_measure};
use cluster_core::{
    text::{Part, Template},
    time::span,
};

macro_rules! translations {
    ($($name:ident $chinese:literal)*) => {
        &[$((&$name, $chinese)),*]
    };
}

mod advice;
mod alerts;
mod causes;
mod ends;
mod general;
#[cfg(test)]
mod tests;

pub type Translation = (&'static Template, &'static str);

/// The longest translation. A template may repeat a value, so nested ones could multiply its length.
const BYTES_MAX: usize = 64 * 1_024;

/// Each with the section of its patterns.
pub static WITH_PATTERN: [(&str, &[Translation]); 5] = [
    ("alerts", general::WITH_PATTERN),
    ("alerts", alerts::WITH_PATTERN),
    ("alerts", ends::WITH_PATTERN),
    (patterns::CAUSES, causes::WITH_PATTERN),
    ("advice", advice::WITH_PATTERN),
];
static BY_ID_ONLY: [&[Translation]; 4] =
    [general::BY_ID_ONLY, alerts::BY_ID_ONLY, ends::BY_ID_ONLY, causes::BY_ID_ONLY];

fn all() -> impl Iterator<Item = &'static Translation> {
    WITH_PATTERN.iter().map(|(_, translations)| *translations).chain(BY_ID_ONLY).flatten()
}

fn find(id: u16) -> Option<&'static Translation> {
    all().find(|(template, _)| template.id == id)
}

/// `None` if a part has an id that isn't known, or other values than its template.
pub fn translate(part: &Part<'_>) -> Option<String> {
    let chinese = match part {
        Part::Literal(text) => (*text).to_owned(),
        Part::Sentence(text) => translate_lines(text),
        Part::Duration(ms) => translate_measure(&span(*ms))?,
        Part::List(id, items) => items.iter().map(translate).collect::<Option<Vec<_>>>()?.join(find(*id)?.1),
        Part::Template(id, values) => {
            let (_, chinese) = find(*id).filter(|(template, _)| template.value_count() == values.len())?;
            fill(chinese, values)?
        }
    };
    (chinese.len() <= BYTES_MAX).then_some(chinese)
}

fn fill(mut template: &str, values: &[Part<'_>]) -> Option<String> {
    let mut out = String::new();
    while let Some((before, number, mark, after)) = patterns::split_at_value(template) {
        out.push_str(before);
        out.push_str(&match (values.get(number)?, mark.strip_prefix("only ")) {
            // It may be the output of a program.
            (Part::Sentence(text), Some(sections)) => {
                patterns::translate_only(sections, text, 0).unwrap_or_else(|| (*text).to_owned())
            }
            (value, _) => translate(value)?,
        });
        template = after;
    }
    Some(out + template)
}
