//! Templates, and how their placeholders are filled.

use super::{
    Text, ToText,
    encoding::{self, Kind},
};

/// A sentence or a part of one, with a stable id. The compiler checks the number of its values.
#[derive(Clone, Copy, Debug)]
pub struct Template<const VALUES: usize> {
    pub id: u16,
    pub english: &'static str,
}

impl<const VALUES: usize> Template<VALUES> {
    #[must_use]
    pub fn with(&self, values: &[&dyn ToText; VALUES]) -> Text {
        let values = values.map(ToText::to_text);
        Text { english: fill(self.english, &values), code: encoding::nest(Kind::Template, self.id, &values) }
    }
}

impl Template<0> {
    #[must_use]
    pub fn text(&self) -> Text {
        self.with(&[])
    }

    /// A list with this template between its items.
    #[must_use]
    pub fn join(&self, items: &[impl ToText]) -> Text {
        let items: Vec<Text> = items.iter().map(ToText::to_text).collect();
        Text { english: items.join(self.english), code: encoding::nest(Kind::List, self.id, &items) }
    }
}

/// Replaces `{0}` to `{9}` by the values. Other braces stay, and so do those in the values.
#[must_use]
pub fn fill(mut template: &str, values: &[impl AsRef<str>]) -> String {
    let mut filled = String::new();
    while let Some((before, after)) = template.split_once('{') {
        filled.push_str(before);
        if let [digit @ b'0'..=b'9', b'}', ..] = after.as_bytes() {
            filled.push_str(values.get(usize::from(digit - b'0')).map_or("", AsRef::as_ref));
            template = &after[2..];
        } else {
            filled.push('{');
            template = after;
        }
    }
    filled + template
}

/// The highest number in a placeholder, plus one.
#[must_use]
pub const fn value_count(template: &str) -> usize {
    let mut count = 0;
    let mut rest = template.as_bytes();
    while let [_, after @ ..] = rest {
        if let [b'{', digit @ b'0'..=b'9', b'}', ..] = *rest
            && digit - b'0' >= count
        {
            count = digit - b'0' + 1;
        }
        rest = after;
    }
    count as usize
}
