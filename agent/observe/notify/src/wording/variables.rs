//! The variables of users' templates, and suggestions for misspelled ones.
//!
//! `words` sets their values, and docs/reference/alerting.md describes each.

use holdfast_common::nearest::nearest;

/// The variables of the message.
pub const OF_MESSAGE: [&str; 8] =
    ["title", "status", "severity", "cluster", "count", "names", "maybe_repeated", "alerts"];
/// The variables of each entry of `alerts`.
pub const OF_ALERT: [&str; 13] = [
    "alert",
    "status",
    "severity",
    "summary",
    "description",
    "labels",
    "subject",
    "starts_at",
    "ends_at",
    "when",
    "failure_id",
    "runbook",
    "ack_url",
];
/// Words of the template language.
const KEYWORDS: [&str; 26] = [
    "for",
    "in",
    "if",
    "elif",
    "else",
    "endif",
    "endfor",
    "set",
    "endset",
    "with",
    "endwith",
    "not",
    "and",
    "or",
    "is",
    "true",
    "false",
    "none",
    "True",
    "False",
    "None",
    "loop",
    "range",
    "filter",
    "endfilter",
    "recursive",
];

/// A list of all variables, with an example.
#[must_use]
pub fn known() -> String {
    format!(
        "the variables are {}; each of `alerts` has {}, as in {{{{ alerts[0].summary }}}}",
        OF_MESSAGE.join(", "),
        OF_ALERT.join(", ")
    )
}

/// The first unknown name on this line of `template`, and the known name that is most similar.
#[must_use]
pub fn unknown(template: &str, line: &str) -> Option<(String, Option<&'static str>)> {
    let own = names(template).into_iter().filter(|(_, before)| matches!(before, Before::Definition));
    let own: Vec<String> = own.map(|(name, _)| name).collect();
    names(line).into_iter().find_map(|(name, before)| {
        let known: &[&'static str] = match before {
            Before::Definition | Before::Label | Before::Filter => return None,
            Before::Dot => &OF_ALERT,
            Before::Nothing if KEYWORDS.contains(&name.as_str()) || own.contains(&name) => return None,
            Before::Nothing => &OF_MESSAGE,
        };
        let near = || nearest(&name, known.iter().copied());
        (!known.contains(&name.as_str())).then(|| (name.clone(), near()))
    })
}

/// What a name follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Before {
    Nothing,
    Dot,
    /// `labels.` or `loop.`, after which any name may follow.
    Label,
    Filter,
    /// `for`, or `set`.
    Definition,
}

/// The names within `{{ }}` and `{% %}`, without those in quotes.
fn names(text: &str) -> Vec<(String, Before)> {
    let mut found: Vec<(String, Before)> = Vec::new();
    for code in text.split("{{").flat_map(|part| part.split("{%")).skip(1) {
        let code = code.split("}}").next().unwrap_or_default().split("%}").next().unwrap_or_default();
        let (mut quote, mut word, mut before) = (None, String::new(), Before::Nothing);
        let mut last = String::new();
        for character in code.chars().chain([' ']) {
            if quote.is_some() {
                quote = quote.filter(|open| *open != character);
                continue;
            }
            if character.is_alphanumeric() || character == '_' {
                word.push(character);
                continue;
            }
            if !word.is_empty() {
                if !word.starts_with(|c: char| c.is_ascii_digit()) {
                    found.push((word.clone(), before));
                }
                before = match word.as_str() {
                    "for" | "set" => Before::Definition,
                    _ => Before::Nothing,
                };
                last = core::mem::take(&mut word);
            }
            match character {
                '"' | '\'' => quote = Some(character),
                '.' if last == "labels" || last == "loop" => before = Before::Label,
                '.' => before = Before::Dot,
                '|' => before = Before::Filter,
                // `for name, value in …`
                ',' if found.last().is_some_and(|(_, before)| *before == Before::Definition) => {
                    before = Before::Definition;
                }
                _ => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistake(template: &str) -> Option<(String, Option<&'static str>)> {
        template.lines().find_map(|line| unknown(template, line))
    }

    #[test]
    fn unknown_name_is_found_with_a_suggestion() {
        assert_eq!(mistake("{{ stauts }}"), Some(("stauts".into(), Some("status"))));
        assert_eq!(mistake("{{ alerts[0].sumary }}"), Some(("sumary".into(), Some("summary"))));
        assert_eq!(
            mistake("{% for a in alerts %}\n{{ a.instance }}\n{% endfor %}"),
            Some(("instance".into(), None))
        );
        assert_eq!(mistake("{% for a in alrets %}{% endfor %}"), Some(("alrets".into(), Some("alerts"))));
    }

    #[test]
    fn known_names_are_accepted() {
        for good in [
            "a stauts {{ title }}",
            "{% for a in alerts %}{{ a.labels.whatever }} {{ loop.index }} {{ 'stauts' }}{% endfor %}",
            "{% for name, value in alerts[0].labels | items %}{{ name }}={{ value | upper }}{% endfor %}",
            "{% set n = count %}{{ n }}{% if not maybe_repeated and n > 1 %}{% endif %}",
        ] {
            assert_eq!(mistake(good), None, "{good}");
        }
    }
}
