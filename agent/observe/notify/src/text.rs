//! Cuts texts, and takes from them what receivers would interpret: control characters, mentions and tags.

use cluster_core::time::WallTime;
use holdfast_common::terminal;
use std::collections::BTreeMap;

/// Entities that browsers accept without a semicolon, and with which the parameters of URLs may begin: `&region=eu`.
const OPEN_ENTITIES: [&str; 14] = [
    "amp", "cent", "copy", "curren", "deg", "gt", "lt", "micro", "not", "para", "quot", "reg", "sect",
    "times",
];

/// Cuts `text` to at most `bytes` bytes, between characters. A cut text ends with "…".
#[must_use]
pub fn cut(text: &str, bytes: usize) -> String {
    const MARK: &str = "…";
    if text.len() <= bytes {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(bytes.saturating_sub(MARK.len()));
    let cut = format!("{}{MARK}", &text[..end]);
    if cut.len() > bytes { String::new() } else { cut }
}

/// The most bytes of UTF-8 for one unit of UTF-16.
pub const BYTES_PER_CHAR: usize = 3;

/// The length of `text` for providers that count characters. Some count in UTF-16, where an emoji is two.
#[must_use]
pub fn utf16_len(text: &str) -> usize {
    text.encode_utf16().count()
}

/// Cuts `text` to a `utf16_len` of at most `chars`. A cut text ends with "…".
#[must_use]
pub fn cut_utf16(text: &str, chars: usize) -> String {
    if utf16_len(text) <= chars {
        return text.to_owned();
    }
    let mut used = 0;
    let start = text.chars().take_while(|character| {
        used += character.len_utf16();
        used < chars
    });
    start.chain(['…']).take(chars).collect()
}

/// Builds a body of at most `body_bytes` bytes, with as much of `text` as fits together with its escapes.
#[must_use]
pub fn fit(text: &str, body_bytes: usize, body: impl Fn(&str) -> serde_json::Value) -> String {
    let mut room = text.len();
    loop {
        let built = body(&cut(text, room)).to_string();
        if built.len() <= body_bytes || room == 0 {
            return built;
        }
        // This assumes that escapes are spread evenly. If they aren't, the next iteration cuts again.
        room = (room * body_bytes / built.len()).min(room - 1);
    }
}

/// Cuts `text` to at most `chars` characters, for providers that count these. A cut text ends with "…".
#[must_use]
pub fn cut_title(text: &str, chars: usize) -> String {
    if text.chars().count() <= chars {
        return text.to_owned();
    }
    format!("{}…", cut_chars(text, chars.saturating_sub(1)).trim_end())
}

/// Cuts `text` to at most `chars` characters, without a mark, for names and values that programs compare.
#[must_use]
pub fn cut_chars(text: &str, chars: usize) -> String {
    let end = text.char_indices().nth(chars).map_or(text.len(), |(at, _)| at);
    text[..end].to_owned()
}

/// The text without what controls a terminal or the direction of writing. A carriage return ends a line.
#[must_use]
pub fn printable(text: &str) -> String {
    let sets_direction = |c: char| ('\u{202a}'..='\u{202e}').contains(&c);
    if !text.contains(|c: char| (c.is_control() && c != '\n') || sets_direction(c)) {
        return text.to_owned();
    }
    // A backspace must not hide the character before it.
    let text = text.replace("\r\n", "\n").replace(|c| sets_direction(c) || c == '\u{8}', "");
    // An escape sequence without an end takes only the rest of its line.
    text.split(['\n', '\r', '\u{b}', '\u{c}', '\u{85}']).map(terminal::plain).collect::<Vec<_>>().join("\n")
}

#[must_use]
pub fn one_line(text: &str) -> String {
    printable(text).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The text as one line that can't mention people, for the titles of chats. These have no Markdown.
#[must_use]
pub fn plain(text: &str) -> String {
    unmention(&one_line(text)).replace("<at", "‹at")
}

/// Escapes what HTML would take for a tag or an entity. The rest stays readable where it is shown as plain text.
#[must_use]
pub fn without_tags(text: &str) -> String {
    let text = printable(text);
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        let after = &text[at + character.len_utf8()..];
        match character {
            '<' if after.starts_with(|c: char| c.is_ascii_alphabetic() || "/!?".contains(c)) => {
                escaped.push_str("&lt;")
            }
            '&' if begins_entity(after) || OPEN_ENTITIES.iter().any(|name| after.starts_with(name)) => {
                escaped.push_str("&amp;");
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Whether a `&` before this text begins an entity, such as `&lt;` or `&#42;`.
#[must_use]
pub fn begins_entity(after: &str) -> bool {
    let rest = after.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
    after.starts_with('#') || (rest.len() < after.len() && rest.starts_with(';'))
}

/// Whether the text is one URL that a browser opens.
#[must_use]
pub fn is_link(text: &str) -> bool {
    let text = text.trim();
    (text.starts_with("https://") || text.starts_with("http://")) && !text.contains(char::is_whitespace)
}

/// Replaces each `@` that would mention people. After a letter or digit, as in a mail address, it doesn't.
#[must_use]
pub fn unmention(text: &str) -> String {
    let mut before = ' ';
    let harmless = |c: char| {
        let calls = c == '@' && !before.is_ascii_alphanumeric();
        before = c;
        if calls { '＠' } else { c }
    };
    text.chars().map(harmless).collect()
}

/// Cuts names and values to at most `chars` characters together, the longest values first.
#[must_use]
pub fn fit_pairs(pairs: BTreeMap<&str, &str>, chars: usize) -> BTreeMap<String, String> {
    let length = |text: &str| text.chars().count();
    let total = |pairs: &BTreeMap<&str, &str>, each: usize| -> usize {
        pairs.iter().map(|(name, value)| length(name) + length(value).min(each)).sum()
    };
    let mut pairs = pairs;
    while total(&pairs, 0) > chars {
        pairs.pop_last();
    }
    let longest = pairs.values().map(|value| length(value)).max().unwrap_or(0);
    let each = (0..=longest).rev().find(|each| total(&pairs, *each) <= chars).unwrap_or(0);
    pairs.into_iter().map(|(name, value)| (name.to_owned(), cut_chars(value, each))).collect()
}

/// Formats `time` in UTC with milliseconds. A time beyond the supported range becomes the latest one.
#[must_use]
pub fn rfc3339(time: WallTime) -> String {
    let ms = i64::try_from(time.0).unwrap_or(i64::MAX);
    let timestamp = jiff::Timestamp::from_millisecond(ms).unwrap_or(jiff::Timestamp::MAX);
    format!("{timestamp:.3}")
}
