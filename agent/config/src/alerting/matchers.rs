//! Parses matchers as Alertmanager and amtool write them: `alertname="Full"`, `{job=~"a|b", "mount point"!=""}`.
//!
//! Both of Alertmanager's syntaxes are supported: names and values with any characters in double quotes, and values
//! without quotes up to the next comma. The full-width signs of a Chinese keyboard count like those of ASCII.

use cluster_core::{
    alerting::Matching,
    ledger::{MatchOp, Matcher},
    text::{Text, ToText, catalogue::requests},
};

/// The longer ones first: `=~` begins like `=`.
pub const OPERATORS: [(&str, MatchOp); 4] =
    [("=~", MatchOp::Matches), ("!~", MatchOp::MatchesNot), ("!=", MatchOp::NotEqual), ("=", MatchOp::Equal)];

/// Full-width signs, and their ASCII forms.
const FULL_WIDTH: [(char, char); 9] = [
    ('＝', '='),
    ('！', '!'),
    ('～', '~'),
    ('，', ','),
    ('“', '"'),
    ('”', '"'),
    ('｛', '{'),
    ('｝', '}'),
    ('\u{3000}', ' '),
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_text())]
pub struct MatcherError {
    /// Counted from 1.
    pub at: usize,
    pub what: Text,
}

impl ToText for MatcherError {
    fn to_text(&self) -> Text {
        requests::AT_CHARACTER.with(&[&self.at, &self.what])
    }
}

/// Why an argument of a silence is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum ArgumentError {
    SecondName { name: String },
    Invalid { text: String, why: MatcherError },
}

impl ToText for ArgumentError {
    fn to_text(&self) -> Text {
        match self {
            Self::SecondName { name } => requests::SECOND_NAME.with(&[name]),
            Self::Invalid { text, why } => {
                requests::INVALID_MATCHER.with(&[&text.escape_debug().to_string(), why])
            }
        }
    }
}

/// The matchers of a silence match nearly every alert.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_text())]
pub struct MatchesEverything {
    /// The start of the matchers as text.
    shown: String,
}

impl ToText for MatchesEverything {
    fn to_text(&self) -> Text {
        requests::MATCHES_EVERYTHING.with(&[&self.shown])
    }
}

/// Parses matchers that are separated by commas, with or without braces around them.
///
/// # Errors
/// The text is invalid. The error has the first wrong place, and what to write there.
pub fn parse(text: &str) -> Result<Vec<Matcher>, MatcherError> {
    let text = with_ascii_signs(text);
    let mut cursor = Cursor { text: &text, at: 0 };
    cursor.skip_spaces();
    let braces = cursor.take("{");
    let mut matchers = Vec::new();
    loop {
        cursor.skip_spaces();
        if cursor.rest().is_empty() || braces && cursor.rest().starts_with('}') {
            break;
        }
        matchers.push(cursor.matcher(braces)?);
        cursor.skip_spaces();
        if !cursor.take(",") {
            break;
        }
    }
    if braces && !cursor.take("}") {
        return Err(cursor.wrong(requests::OPEN_BRACE.text()));
    }
    cursor.skip_spaces();
    match cursor.rest().chars().next() {
        Some(next) => Err(cursor.wrong(requests::COMMA_MISSING.with(&[&format!("{next:?}")]))),
        None => Ok(matchers),
    }
}

/// Parses one argument of a silence. The first argument can also be an alert's name alone, as in amtool.
///
/// # Errors
/// The text is neither matchers nor the first argument's name.
pub fn parse_argument(text: &str, is_first: bool) -> Result<Vec<Matcher>, ArgumentError> {
    let text = &with_ascii_signs(text);
    let name = text.trim();
    let is_name = !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || "={}!~,\"'`".contains(c));
    if is_first && is_name {
        return Ok(vec![Matcher { label: "alert".to_owned(), op: MatchOp::Equal, value: name.to_owned() }]);
    }
    if is_name {
        return Err(ArgumentError::SecondName { name: name.to_owned() });
    }
    parse(text).map_err(|why| ArgumentError::Invalid { text: text.clone(), why })
}

/// Splits a line of a form at its spaces if it has several matchers as on a command line: `NodeDead node=n1`.
#[must_use]
pub fn split_arguments(line: &str) -> Vec<&str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_whole = |(at, word): (usize, &&str)| {
        parse_argument(word, at == 0).is_ok_and(|found| found.iter().all(|one| !one.value.is_empty()))
    };
    if words.iter().enumerate().all(is_whole) { words } else { vec![line] }
}

/// Replaces full-width signs by their ASCII forms, except within quotes. The places of all characters stay the same.
#[must_use]
pub fn with_ascii_signs(text: &str) -> String {
    let ascii = |c: char| FULL_WIDTH.iter().find(|(wide, _)| *wide == c).map(|(_, ascii)| *ascii);
    // The quote that was opened.
    let (mut open, mut escaped) = (None, false);
    let sign = |c: char| {
        let is_quote = ascii(c).unwrap_or(c) == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        match open {
            // Between quotes of ASCII, the others are part of the value.
            Some(quote) if is_quote && (c == '"' || quote != '"') => open = None,
            Some(_) => return c,
            None if is_quote => open = Some(c),
            None => {}
        }
        ascii(c).unwrap_or(c)
    };
    text.chars().map(sign).collect()
}

/// Formats a matcher so that `parse` reads it back.
#[must_use]
pub fn show(matcher: &Matcher) -> String {
    let operator = OPERATORS.iter().find(|(_, op)| *op == matcher.op).map_or("=", |(sign, _)| sign);
    let name = match is_plain(&matcher.label) {
        true => matcher.label.clone(),
        false => quote(&matcher.label),
    };
    format!("{name}{operator}{}", quote(&matcher.value))
}

/// Checks that the matchers of a silence don't match nearly every alert. As in Alertmanager, at least one of them must
/// not match an empty value, which is the value of a missing label.
///
/// # Errors
/// The silence would match nearly every alert.
pub fn check_silence(matchers: &[Matcher], matching: &Matching) -> Result<(), MatchesEverything> {
    if !matching.takes_unlabelled() {
        return Ok(());
    }
    let all: Vec<String> = matchers.iter().map(show).collect();
    let shown: String =
        holdfast_notify::text::cut(&all.join(","), 80).chars().filter(|c| !c.is_control()).collect();
    Err(MatchesEverything { shown })
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

fn is_plain(name: &str) -> bool {
    !name.is_empty() && !name.chars().any(is_reserved)
}

/// Whether Alertmanager allows the character only in quotes.
fn is_reserved(c: char) -> bool {
    c.is_whitespace() || "{}!=~,\\\"'`".contains(c) || FULL_WIDTH.iter().any(|(wide, _)| *wide == c)
}

struct Cursor<'t> {
    text: &'t str,
    at: usize,
}

impl<'t> Cursor<'t> {
    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn wrong(&self, what: impl Into<Text>) -> MatcherError {
        MatcherError { at: self.text[..self.at].chars().count() + 1, what: what.into() }
    }

    fn skip_spaces(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    fn take(&mut self, word: &str) -> bool {
        let found = self.rest().starts_with(word);
        self.at += if found { word.len() } else { 0 };
        found
    }

    fn matcher(&mut self, braces: bool) -> Result<Matcher, MatcherError> {
        let start = self.at;
        let label = match self.rest().starts_with('"') {
            true => self.quoted()?,
            false => {
                let rest = self.rest();
                let end = rest.find(is_reserved).unwrap_or(rest.len());
                self.at += end;
                rest[..end].to_owned()
            }
        };
        if label.is_empty() {
            self.at = start;
            return Err(self.wrong(requests::LABEL_MISSING.text()));
        }
        self.skip_spaces();
        let Some((_, op)) = OPERATORS.into_iter().find(|(sign, _)| self.take(sign)) else {
            let name = label.escape_debug();
            return Err(self.wrong(requests::OPERATOR_MISSING.with(&[&name.to_string()])));
        };
        self.skip_spaces();
        let value = match self.rest().starts_with('"') {
            true => self.quoted()?,
            false => self.bare(braces)?,
        };
        Ok(Matcher { label, op, value })
    }

    /// Reads a value without quotes, up to the next comma that isn't within brackets, as in `n{1,2}`.
    fn bare(&mut self, braces: bool) -> Result<String, MatcherError> {
        let rest = self.rest();
        let (mut open, mut end) = (0_usize, rest.len());
        for (at, c) in rest.char_indices() {
            match c {
                '{' | '(' | '[' => open += 1,
                '}' if open == 0 && braces => {
                    end = at;
                    break;
                }
                '}' | ')' | ']' => open = open.saturating_sub(1),
                ',' if open == 0 => {
                    end = at;
                    break;
                }
                '"' | '\'' | '`' => {
                    self.at += at;
                    return Err(self.wrong(requests::QUOTES_NEEDED.with(&[&c.to_string()])));
                }
                _ => {}
            }
        }
        self.at += end;
        Ok(unescape(rest[..end].trim_end()))
    }

    fn quoted(&mut self) -> Result<String, MatcherError> {
        let inner = &self.rest()[1..];
        let mut escaped = false;
        let end = inner.char_indices().find(|(_, c)| {
            let ends = *c == '"' && !escaped;
            escaped = *c == '\\' && !escaped;
            ends
        });
        let Some((end, _)) = end else {
            return Err(self.wrong(requests::OPEN_QUOTE.text()));
        };
        self.at += end + 2;
        let inner = &inner[..end];
        Ok(unquote(inner).unwrap_or_else(|| unescape(inner)))
    }
}

/// Decodes the escapes of Go, which Alertmanager's newer syntax has. `None` if one of them isn't known.
fn unquote(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        let kind = rest[at + 1..].chars().next()?;
        rest = &rest[at + 1 + kind.len_utf8()..];
        let mut digits = |count: usize, radix: u32| {
            let (digits, others) = rest.split_at_checked(count)?;
            rest = others;
            let all_digits = digits.chars().all(|c| c.is_digit(radix));
            all_digits.then(|| u32::from_str_radix(digits, radix).ok()).flatten()
        };
        let character = match kind {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '\\' | '"' => kind,
            'u' => char::from_u32(digits(4, 16)?)?,
            'U' => char::from_u32(digits(8, 16)?)?,
            'x' => {
                bytes.push(u8::try_from(digits(2, 16)?).ok()?);
                continue;
            }
            '0'..='7' => {
                let more = digits(2, 8)?;
                bytes.push(u8::try_from(kind.to_digit(8)? * 64 + more).ok()?);
                continue;
            }
            _ => return None,
        };
        bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    bytes.extend_from_slice(rest.as_bytes());
    String::from_utf8(bytes).ok()
}

/// Decodes the three escapes of Alertmanager's older syntax. Any other backslash stays, as in `web\.example`.
fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        let escaped = match (c, characters.peek()) {
            ('\\', Some('n')) => Some('\n'),
            ('\\', Some(next @ ('"' | '\\'))) => Some(*next),
            _ => None,
        };
        if escaped.is_some() {
            characters.next();
        }
        out.push(escaped.unwrap_or(c));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use MatchOp::{Equal, Matches, MatchesNot, NotEqual};

    fn read(text: &str) -> Vec<(String, MatchOp, String)> {
        let matchers = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        matchers.into_iter().map(|m| (m.label, m.op, m.value)).collect()
    }

    #[test]
    fn both_syntaxes_of_alertmanager_are_read() {
        for (text, expected) in [
            ("alert=NodeDead", &[("alert", Equal, "NodeDead")][..]),
            ("alertname=\"Full\"", &[("alertname", Equal, "Full")]),
            ("{alertname=\"Full\"}", &[("alertname", Equal, "Full")]),
            (
                " { alertname = \"Full\" , path =~ \".+\", } ",
                &[("alertname", Equal, "Full"), ("path", Matches, ".+")],
            ),
            ("alertname=\"Full\",path=~\".+\"", &[("alertname", Equal, "Full"), ("path", Matches, ".+")]),
            ("\"mount point\"=\"/srv\"", &[("mount point", Equal, "/srv")]),
            (r#"path="C:\\data""#, &[("path", Equal, r"C:\data")]),
            (r#"path="C:\data""#, &[("path", Equal, r"C:\data")]),
            (r#"job="the \"big\" one""#, &[("job", Equal, "the \"big\" one")]),
            (r#"job="a, b} c""#, &[("job", Equal, "a, b} c")]),
            (r#"a="\u00e9\xc3\xa9\101\t""#, &[("a", Equal, "ééA\t")]),
            (r#"host=~"web\.example""#, &[("host", Matches, r"web\.example")]),
            (r"host=~web\d+", &[("host", Matches, r"web\d+")]),
            ("node=~n{1,2}", &[("node", Matches, "n{1,2}")]),
            ("{node=~n{1,2},b=c}", &[("node", Matches, "n{1,2}"), ("b", Equal, "c")]),
            ("zone !~ a|b", &[("zone", MatchesNot, "a|b")]),
            ("severity!=info", &[("severity", NotEqual, "info")]),
            ("zone=", &[("zone", Equal, "")]),
            ("a==b", &[("a", Equal, "=b")]),
            ("comment=two words", &[("comment", Equal, "two words")]),
            ("été=ü", &[("été", Equal, "ü")]),
            ("{}", &[]),
        ] {
            let expected: Vec<_> = expected
                .iter()
                .map(|(label, op, value)| (label.to_string(), *op, value.to_string()))
                .collect();
            assert_eq!(read(text), expected, "{text}");
        }
    }

    #[test]
    fn signs_of_a_chinese_keyboard_count_like_ascii() {
        for (typed, meant) in [
            ("alert＝NodeDead，workload=web", "alert=NodeDead,workload=web"),
            ("｛alert＝～“Node.*”，zone！＝a｝", "{alert=~\"Node.*\",zone!=a}"),
            ("zone！～“a，b”\u{3000}，\u{3000}b=c", "zone!~\"a，b\",b=c"),
            ("comment=\"他说“好，＝”\"，a=b", "comment=\"他说“好，＝”\",a=b"),
            ("a=“say \\\"x，\\\"”，b=c", "a=\"say \\\"x，\\\"\",b=c"),
        ] {
            assert_eq!(parse(typed), parse(meant), "{typed}");
            assert!(parse(meant).is_ok(), "{meant}");
        }
        let error = parse("alert＝NodeDead，workload").unwrap_err();
        assert_eq!((error.at, error.what.contains("after the name workload")), (24, true), "{error}");
    }

    #[test]
    fn invalid_matchers_are_refused_with_their_place() {
        for (text, at, part) in [
            ("alertname=\"Full", 11, "isn't closed"),
            ("{alertname=\"Full\"", 18, "add }"),
            ("alertname=\"Full\"}", 17, "'}' isn't expected"),
            ("alertname=\"Full\" path=x", 18, "a comma between"),
            ("alertname='Full'", 11, "double quotes"),
            ("a=b\"c\"", 4, "double quotes"),
            ("NodeDead", 9, "=, !=, =~ and !~"),
            ("a=b,c", 6, "after the name c"),
            ("=x", 1, "name is missing"),
            ("\"\"=x", 1, "name is missing"),
            ("a!b", 2, "after the name a"),
            ("é=ü,,", 5, "name is missing"),
        ] {
            let error = parse(text).unwrap_err();
            assert_eq!(error.at, at, "{text}: {error}");
            assert!(error.what.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn shown_matchers_can_be_parsed() {
        for value in ["", "a b", "the \"big\" \\ one", "a\nb", "\\d+", "}", ",", "a，“b”"] {
            for label in ["node", "mount point", "a\"b", "a＝b", "a“b"] {
                let matcher = Matcher { label: label.into(), op: NotEqual, value: value.into() };
                assert_eq!(parse(&show(&matcher)), Ok(vec![matcher]));
            }
        }
    }
}
