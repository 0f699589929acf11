//! Finds the passwords of a project, and keeps them out of what its services print.

use std::{borrow::Cow, cmp::Reverse, collections::BTreeSet};

/// Shorter values would match ordinary text.
const BYTES_MIN: usize = 4;
/// A value of this length with letters and digits, and nothing of a path or a host name, is taken to be generated.
const GENERATED_BYTES: usize = 12;
/// Each line of output is searched for each of them.
const SECRET_LINES_MAX: usize = 100;
const WORDS: [&str; 12] =
    ["PASS", "PWD", "PW", "SECRET", "TOKEN", "KEY", "SALT", "CREDENTIAL", "PSK", "AUTH", "PEPPER", "COOKIE"];
const SWITCHES: [&str; 7] = ["true", "false", "none", "null", "enabled", "disabled", "local"];

/// The parts of a variable's value that are probably confidential.
pub(crate) fn passwords_in<'v>(name: &str, value: &'v str) -> Vec<&'v str> {
    let in_url =
        value.split("://").skip(1).filter_map(|rest| Some(rest.rsplit_once('@')?.0.split_once(':')?.1));
    // As in `user:password@tcp(db)/name`.
    let in_mysql_address = ["@tcp(", "@unix("]
        .into_iter()
        .filter_map(|mark| Some(value.rsplit_once(mark)?.0.split_once(':')?.1));
    let name = name.to_ascii_uppercase();
    let is_named = WORDS.iter().any(|word| name.contains(word)) && !name.ends_with("_FILE");
    let is_generated = value.len() >= GENERATED_BYTES
        && value.contains(|c: char| c.is_ascii_digit())
        && value.contains(|c: char| c.is_ascii_alphabetic())
        && !value.contains(['/', '.', ' ']);
    let is_switch = SWITCHES.iter().any(|word| value.eq_ignore_ascii_case(word));
    let whole = value.lines().map(str::trim).filter(|_| (is_named || is_generated) && !is_switch);
    whole.chain(in_url).chain(in_mysql_address).filter(|part| part.len() >= BYTES_MIN).collect()
}

/// What is masked of a file that the project declares as a secret.
pub(crate) fn lines_of_secret(content: &[u8]) -> Vec<String> {
    let lines = str::from_utf8(content).unwrap_or_default().lines().map(str::trim);
    lines.filter(|line| line.len() >= BYTES_MIN).take(SECRET_LINES_MAX).map(str::to_owned).collect()
}

#[derive(Clone, Debug, Default)]
pub struct Mask {
    /// The longest first, because one may contain another.
    values: Vec<String>,
}

impl Mask {
    #[must_use]
    pub fn new(values: &BTreeSet<String>) -> Self {
        let mut values: Vec<String> = values.iter().filter(|value| !value.is_empty()).cloned().collect();
        values.sort_by_key(|value| Reverse(value.len()));
        Self { values }
    }

    #[must_use]
    pub fn text(&self, text: &str) -> String {
        self.values.iter().fold(text.to_owned(), |text, value| text.replace(value, "***"))
    }

    /// Bytes that aren't UTF-8 stay as they are.
    #[must_use]
    pub fn bytes<'b>(&self, bytes: &'b [u8]) -> Cow<'b, [u8]> {
        let has_value = |text: &str| self.values.iter().any(|value| text.contains(value));
        if !bytes.utf8_chunks().any(|chunk| has_value(chunk.valid())) {
            return Cow::Borrowed(bytes);
        }
        let masked =
            bytes.utf8_chunks().map(|chunk| [self.text(chunk.valid()).as_bytes(), chunk.invalid()].concat());
        Cow::Owned(masked.flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_known_by_their_names_their_shape_and_their_place_in_urls() {
        assert_eq!(passwords_in("db_pw", "open sesame"), ["open sesame"]);
        assert_eq!(passwords_in("ROOT", "x7Kq2mPz91ab"), ["x7Kq2mPz91ab"]);
        assert_eq!(passwords_in("DATABASE_URL", "postgres://app:s3c@ret@db/app"), ["s3c@ret"]);
        assert_eq!(passwords_in("DSN", "app:s3c-ret@tcp(db)/app"), ["s3c-ret"]);
        assert_eq!(lines_of_secret(b"{\r\n sesame\r\n}"), ["sesame"]);
        for (name, value) in
            [("DB_NAME", "wordpress"), ("USE_AUTH", "False"), ("KEY_FILE", "/run/key"), ("PW", "a")]
        {
            assert_eq!(passwords_in(name, value), [""; 0], "{name}");
        }
    }

    #[test]
    fn output_keeps_its_other_bytes() {
        let mask = Mask::new(&["word".to_owned(), "password".to_owned()].into());
        assert_eq!(*mask.bytes(b"\xd6\xd0 password, word\xff"), *b"\xd6\xd0 ***, ***\xff");
    }
}
