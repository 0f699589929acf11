//! Translates regular expressions from the syntax of RE2, which Alertmanager, Prometheus and CEL use, for the `regex`
//! crate.
//!
//! The two differ in literal braces, `\Q…\E`, `\<`, octal numbers, operators within classes, and in `\d`, `\s`, `\w`
//! and `\b`, which match only ASCII in RE2. What RE2 rejects is passed on unchanged, and the crate decides whether it
//! is valid. Not here: compiling.

use crate::any_error::{AnyError, bail};

/// Names that can stand in `[[:alpha:]]`.
const ASCII_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "word", "xdigit",
];

/// Returns the same expression in the syntax of the `regex` crate.
///
/// # Errors
/// A sentence, if RE2 rejects the expression but the crate would accept it with another meaning.
pub fn translate(text: &str) -> Result<String, AnyError> {
    let mut reader = Reader { rest: text, out: String::with_capacity(text.len()) };
    while let Some(next) = reader.rest.chars().next() {
        match next {
            '\\' => reader.escape(),
            '[' => reader.class()?,
            '{' => match repetition(reader.rest) {
                Some(length) => reader.copy(length),
                None => reader.literal(next),
            },
            '}' => reader.literal(next),
            '(' => match group_name(reader.rest) {
                // The name is dropped: nothing reads what a group matched, and names in RE2 can begin with a digit.
                Some(length) => {
                    reader.rest = &reader.rest[length..];
                    reader.out.push('(');
                }
                None => reader.copy(1),
            },
            other => reader.copy(other.len_utf8()),
        }
    }
    Ok(reader.out)
}

/// What an escape stands for.
enum Escaped {
    Character(char),
    /// A set in the crate's syntax, which is valid within and outside of a class.
    Set(String),
    /// Passed on unchanged. The crate decides whether it is valid.
    Other(String),
}

struct Reader<'t> {
    rest: &'t str,
    out: String,
}

impl Reader<'_> {
    fn copy(&mut self, length: usize) {
        let (copied, rest) = self.rest.split_at(length);
        self.out.push_str(copied);
        self.rest = rest;
    }

    /// Consumes the next character, `c`, as a literal.
    fn literal(&mut self, c: char) {
        self.rest = &self.rest[c.len_utf8()..];
        push_literal(&mut self.out, c);
    }

    /// Translates an escape outside of a class.
    fn escape(&mut self) {
        if let Some(quoted) = self.rest.strip_prefix("\\Q") {
            let (quoted, rest) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            quoted.chars().for_each(|c| push_literal(&mut self.out, c));
            self.rest = rest;
            return;
        }
        for (boundary, ascii) in [("\\b", "(?-u:\\b)"), ("\\B", "(?-u:\\B)")] {
            if let Some(rest) = self.rest.strip_prefix(boundary) {
                self.out.push_str(ascii);
                self.rest = rest;
                return;
            }
        }
        let (escaped, length) = escaped(self.rest);
        self.rest = &self.rest[length..];
        match escaped {
            Escaped::Character(c) => push_literal(&mut self.out, c),
            Escaped::Set(text) | Escaped::Other(text) => self.out.push_str(&text),
        }
    }

    /// Translates a class, from `[` to its `]`. An unclosed class is passed on unchanged.
    fn class(&mut self) -> Result<(), AnyError> {
        let mut rest = &self.rest[1..];
        let mut out = "[".to_owned();
        if let Some(after) = rest.strip_prefix('^') {
            out.push('^');
            rest = after;
        }
        let mut is_first = true;
        loop {
            let Some(next) = rest.chars().next() else {
                self.copy(self.rest.len());
                return Ok(());
            };
            if next == ']' && !is_first {
                break;
            }
            is_first = false;
            if let Some((name, after)) = rest.strip_prefix("[:").and_then(|inner| inner.split_once(":]")) {
                if !ASCII_CLASSES.contains(&name.trim_start_matches('^')) {
                    let name = name.escape_debug();
                    bail!("there is no class [:{name}:]; write one like [:alpha:]");
                }
                out.push_str(&format!("[:{name}:]"));
                rest = after;
                continue;
            }
            let (low, length) = member(rest);
            rest = &rest[length..];
            match low {
                Escaped::Character(c) => push_literal(&mut out, c),
                Escaped::Set(text) | Escaped::Other(text) => {
                    out.push_str(&text);
                    continue;
                }
            }
            // A dash at the end is a literal.
            if let Some(after) = rest.strip_prefix('-').filter(|after| !after.starts_with(']'))
                && let (Escaped::Character(high), length) = member(after)
            {
                out.push('-');
                push_literal(&mut out, high);
                rest = &after[length..];
            }
        }
        self.out.push_str(&out);
        self.out.push(']');
        self.rest = &rest[1..];
        Ok(())
    }
}

fn push_literal(out: &mut String, c: char) {
    out.push_str(&regex::escape(c.encode_utf8(&mut [0; 4])));
}

/// The first member in the rest of a class, and its length. An empty rest has none.
fn member(rest: &str) -> (Escaped, usize) {
    match rest.chars().next() {
        Some('\\') => escaped(rest),
        Some(c) => (Escaped::Character(c), c.len_utf8()),
        None => (Escaped::Other(String::new()), 0),
    }
}

/// What the escape at the beginning of `rest` stands for, and its length.
fn escaped(rest: &str) -> (Escaped, usize) {
    let inner = &rest[1..];
    let Some(kind) = inner.chars().next() else { return (Escaped::Other(rest.to_owned()), rest.len()) };
    let after = &inner[kind.len_utf8()..];
    let start = 1 + kind.len_utf8();
    let set = |text: &str| (Escaped::Set(text.to_owned()), start);
    // Up to the closing brace, as in \p{Greek} and \x{1F600}.
    let braced = after.strip_prefix('{').and_then(|inner| inner.split_once('}')).map(|(inner, _)| inner);
    let number = |digits: &str, radix: u32| u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
    let found = match kind {
        'd' => return set("[0-9]"),
        'D' => return set("[^0-9]"),
        's' => return set("[\\t\\n\\f\\r\\x20]"),
        'S' => return set("[^\\t\\n\\f\\r\\x20]"),
        'w' => return set("[0-9A-Za-z_]"),
        'W' => return set("[^0-9A-Za-z_]"),
        'p' | 'P' => {
            let length =
                start + braced.map_or(after.chars().next().map_or(0, char::len_utf8), |b| b.len() + 2);
            let opposite = if kind == 'p' { 'P' } else { 'p' };
            let text = match braced.and_then(|name| name.strip_prefix('^')) {
                Some(name) => format!("\\{opposite}{{{name}}}"),
                None => rest[..length].to_owned(),
            };
            return (Escaped::Set(text), length);
        }
        'x' if braced.is_some() => braced.and_then(|digits| Some((number(digits, 16)?, digits.len() + 2))),
        'x' => after.get(..2).and_then(|digits| Some((number(digits, 16)?, 2))),
        '0'..='7' => {
            let digits = after.bytes().take(2).take_while(|b| (b'0'..=b'7').contains(b)).count();
            // A single digit other than 0 would be a back-reference, which neither syntax has.
            let octal = (kind == '0' || digits > 0).then(|| number(&inner[..=digits], 8)).flatten();
            octal.map(|c| (c, digits))
        }
        kind if kind.is_ascii() && !kind.is_ascii_alphanumeric() => Some((kind, 0)),
        _ => None,
    };
    match found {
        Some((c, more)) => (Escaped::Character(c), start + more),
        None => {
            let length = start + braced.map_or(0, |inner| inner.len() + 2);
            (Escaped::Other(rest[..length].to_owned()), length)
        }
    }
}

/// The length of `{2}`, `{2,}` or `{2,5}`. Any other brace is a literal.
fn repetition(rest: &str) -> Option<usize> {
    let (inner, _) = rest.strip_prefix('{')?.split_once('}')?;
    let is_number = |text: &str| {
        !text.is_empty()
            && text.bytes().all(|b| b.is_ascii_digit())
            && (text.len() == 1 || !text.starts_with('0'))
    };
    let (least, most) = inner.split_once(',').unwrap_or((inner, ""));
    (is_number(least) && (most.is_empty() || is_number(most))).then_some(inner.len() + 2)
}

/// The length of `(?P<name>` or `(?<name>`.
fn group_name(rest: &str) -> Option<usize> {
    let inner = rest.strip_prefix("(?P<").or_else(|| rest.strip_prefix("(?<"))?;
    let (name, after) = inner.split_once('>')?;
    let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_name.then(|| rest.len() - after.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the expression matches the whole value, as in Alertmanager.
    fn fits(expression: &str, value: &str) -> bool {
        let translated = translate(expression).unwrap();
        let regex = regex::Regex::new(&format!("^(?:{translated})$"));
        regex.unwrap_or_else(|why| panic!("{expression}: {why}")).is_match(value)
    }

    #[test]
    fn translated_expressions_match_as_in_alertmanager() {
        for (expression, good, bad) in [
            ("/users/{id}", &["/users/{id}"][..], &["/users/id"][..]),
            ("{", &["{"], &[""]),
            ("a{,2}", &["a{,2}"], &["aa", ""]),
            ("a{2}", &["aa"], &["a{2}", "a"]),
            ("a{1,}b{0,2}", &["a", "aabb"], &["b", "abbb"]),
            ("a{01}", &["a{01}"], &["a"]),
            ("x{{2}}", &["x{{}"], &["xx"]),
            (r"\<b\>", &["<b>"], &["b"]),
            (r"\Qa.b*\E+", &["a.b*", "a.b**"], &["axb", "a.bb"]),
            (r"\Q[x", &["[x"], &["x"]),
            (r"\Q\\E", &[r"\"], &[""]),
            (r"a\_b\-c\/d\@", &["a_b-c/d@"], &["ab"]),
            (r"\x41\x{42}\103", &["ABC"], &["abc"]),
            (r"\d+", &["42"], &["", "٤٢", "x"]),
            (r"\w+", &["web_1"], &["é", "a-b"]),
            (r"\W", &["é", "-", "\n"], &["a"]),
            (r"a\sb", &["a b", "a\tb"], &["a\u{a0}b", "a\u{b}b"]),
            (r"\S+", &["a\u{a0}b"], &["a b"]),
            (r"é\b.*", &[], &["é", "é-"]),
            (r".*\bweb\b.*", &["the web-1", "web", "éweb"], &["webs"]),
            (r"a\Bb", &["ab"], &["a b"]),
            (r"\Aweb\z", &["web"], &["web\n"]),
            ("web$", &["web"], &["web\n"]),
            ("a.c", &["abc", "aéc"], &["a\nc"]),
            ("(?s)a.c", &["a\nc"], &["ac"]),
            ("(?i)Web-[A-Z]", &["wEB-x"], &["web-1"]),
            ("(?i:w)eb", &["Web"], &["WEB"]),
            ("(?P<1st>a)(?P<b>b)", &["ab"], &["a"]),
            ("[[:alpha:]]+", &["abC"], &["é", "a1"]),
            ("[[:^alpha:][:digit:]]+", &["12-"], &["a"]),
            (r"\pL+", &["é", "abc"], &["1"]),
            (r"\p{Greek}\p{^Greek}\P{Greek}", &["αab"], &["ααb", "abc"]),
            (r"[\p{Lu}\d]+", &["É1"], &["é"]),
            ("[a&&b]+", &["a&b"], &["c"]),
            ("[x~~y]+", &["x~y"], &["c"]),
            ("[[a]+", &["[a"], &["b"]),
            ("[]a]+", &["]a"], &["b"]),
            ("[^]a]+", &["bc\n"], &["]"]),
            ("[a-]+", &["a-"], &["b"]),
            (r"[\w.-]+", &["a.b-c_1"], &["a b"]),
            (r"[\]\\\-{}]+", &[r"]\-{}"], &["a"]),
            (r"[^\d]+", &["ab"], &["1"]),
            (r"[\x30-\x39]+", &["09"], &["a"]),
            ("[+--]+", &["+,-"], &["a"]),
            ("a|b", &["a", "b"], &["ab", "xb"]),
            ("", &[""], &["a"]),
            ("été|日本", &["日本"], &["ete"]),
        ] {
            for value in good {
                assert!(fits(expression, value), "{expression} and {value:?}");
            }
            for value in bad {
                assert!(!fits(expression, value), "{expression} and {value:?}");
            }
        }
    }

    #[test]
    fn invalid_expressions_stay_invalid() {
        for wrong in [
            "(",
            "a)",
            "[a",
            "[",
            r"[\",
            r"\",
            r"\1",
            r"(a)\2",
            "(?=a)",
            "(?!a)",
            "(?<=a)b",
            r"\Z",
            r"\p{Nope}",
            "*",
            "[a--b]",
        ] {
            let translated = translate(wrong).unwrap();
            assert!(regex::Regex::new(&translated).is_err(), "{wrong} became {translated}");
        }
        assert!(translate("[[:aplha:]]").unwrap_err().to_string().contains("no class [:aplha:]"));
    }
}
