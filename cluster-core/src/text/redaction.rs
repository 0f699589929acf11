//! Takes credentials, and the words of users and programs, out of texts.

use super::{
    Part, Text, catalogue,
    encoding::{self, Kind},
    fill,
};
use crate::text::ToText as _;

/// Stands for what the reader may not see.
pub const HIDDEN: &str = "***";

impl Text {
    /// The same sentence with only those literal values that `may_stay`. Words without an id may quote anything, so they are
    /// hidden, too.
    #[must_use]
    pub fn with_only(&self, may_stay: &impl Fn(&str) -> bool) -> Self {
        self.parts().map_or_else(|| Self::literal(HIDDEN), |part| rebuild(&part, may_stay))
    }
}

fn rebuild(part: &Part<'_>, may_stay: &impl Fn(&str) -> bool) -> Text {
    let nested = |kind: Kind, id: u16, parts: &[Part<'_>], word: fn(&str, &[Text]) -> String| {
        let declared = catalogue::declaration(id)?;
        let values: Vec<Text> = parts.iter().map(|part| rebuild(part, may_stay)).collect();
        Some(Text { english: word(declared.english, &values), code: encoding::nest(kind, id, &values) })
    };
    let shown = match part {
        Part::Literal(text) | Part::Sentence(text) => {
            (text.is_empty() || may_stay(text)).then(|| Text::literal(text))
        }
        Part::Word(word) => Some(Text::word(word)),
        Part::Number(number) => Some(number.to_text()),
        Part::Duration(ms) => Some(Text::duration(*ms)),
        Part::Template(id, values) => nested(Kind::Template, *id, values, fill),
        Part::List(id, items) => nested(Kind::List, *id, items, |separator, items| items.join(separator)),
        Part::LogRule(_) => None,
    };
    shown.unwrap_or_else(|| Text::literal(HIDDEN))
}

/// A URL, or the place of a backup repository, without its user, password and query. Any other text stays as it is.
#[must_use]
pub fn url_without_credentials(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", authority.rsplit('@').next().unwrap_or_default())
}

/// The name or the target of a health check, without the arguments of its command or the query of its URL.
#[must_use]
pub fn check_without_credentials(check: &str) -> String {
    match check.split_once(' ') {
        Some(("exec", command)) => format!("exec {}", program_of(command)),
        Some(("http", rest)) if rest.contains('?') => format!("http {}", url_without_credentials(rest)),
        _ => check.to_owned(),
    }
}

/// The first word of a command line.
#[must_use]
pub fn program_of(command: &str) -> String {
    command.split_once(' ').map_or_else(|| command.to_owned(), |(program, _)| format!("{program} {HIDDEN}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::catalogue::{general, records};

    #[test]
    fn only_the_chosen_values_stay() {
        let failed = records::CHECK_FAILED.with(&[&"exec login -pplum", &Text::from("plum was refused")]);
        let text =
            general::DETAIL.with(&[&Text::names(&["db", "plum"]), &failed]).with_only(&|name| name == "db");
        assert!(text.starts_with("db, ***: ") && text.has(records::CHECK_FAILED), "{text}");
        assert!(!text.contains("plum") && !text.encoded().contains("plum"), "{text}");
        assert_eq!(Text::from("no id: plum").with_only(&|_| false).as_str(), HIDDEN);
    }

    #[test]
    fn credentials_are_left_out() {
        assert_eq!(
            url_without_credentials("rest:https://anna:p@ss@host:8000/a?key=1"),
            "rest:https://host:8000/a"
        );
        assert_eq!(url_without_credentials("/mnt/backup"), "/mnt/backup");
        assert_eq!(check_without_credentials("exec /bin/redis-cli -a plum ping"), "exec /bin/redis-cli ***");
        assert_eq!(
            check_without_credentials("http http://host/up?key=plum (Host: a)"),
            "http http://host/up"
        );
        assert_eq!(check_without_credentials("tcp host:80"), "tcp host:80");
    }
}
