//! Puts the parts of a text into simplified Chinese.

use crate::Language;
use cluster_core::text::{Part, catalogue, fill, value_count};
use std::{collections::BTreeMap, sync::LazyLock};

/// The longest translation. A template may repeat a value, so nested ones could multiply its length.
const BYTES_MAX: usize = 64 * 1_024;

type Table = BTreeMap<String, String>;

fn read(file: &str) -> Table {
    toml::from_str(file).expect("the built-in translations are valid")
}

pub static LOG_RULES: LazyLock<Table> = LazyLock::new(|| read(include_str!("../zh/log-rules.toml")));
pub static WORDS: LazyLock<Table> = LazyLock::new(|| read(include_str!("../zh/words.toml")));

/// `None` if a part has an id that this build doesn't know, or other values than its template.
pub fn render(part: &Part<'_>) -> Option<String> {
    let template = |id: &u16| Some(catalogue::declaration(*id)?.chinese);
    let render_all = |parts: &[Part<'_>]| parts.iter().map(render).collect::<Option<Vec<String>>>();
    let chinese = match part {
        Part::Literal(text) | Part::Sentence(text) => (*text).to_owned(),
        Part::Word(word) => Language::Chinese.word(word),
        Part::Number(number) => number.to_string(),
        Part::Duration(ms) => Language::Chinese.duration(*ms),
        Part::List(id, items) => render_all(items)?.join(template(id)?),
        Part::Template(id, values) => {
            fill(template(id).filter(|line| value_count(line) == values.len())?, &render_all(values)?)
        }
        Part::LogRule(parts) => {
            let parts = render_all(parts)?;
            let (rule, values) = parts.split_first()?;
            fill_with_options(LOG_RULES.get(rule)?, values)
        }
    };
    (chinese.len() <= BYTES_MAX).then_some(chinese)
}

/// Leaves out each part in square brackets whose last value is empty.
fn fill_with_options(template: &str, values: &[String]) -> String {
    let has_value =
        |part: &str| values.get(value_count(part).saturating_sub(1)).is_some_and(|value| !value.is_empty());
    let parts = template.split(['[', ']']).enumerate();
    parts
        .filter(|(position, part)| position % 2 == 0 || has_value(part))
        .map(|(_, part)| fill(part, values))
        .collect()
}
