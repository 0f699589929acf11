use std::borrow::Cow;
use std::fmt::Write;

/// Replaces characters that control a terminal or the direction of text, so that text of others can be printed.
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_harmful) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match c {
            '\t' => escaped.push(' '),
            c if is_harmful(c) => {
                write!(escaped, "\\u{{{:x}}}", u32::from(c)).expect("a String takes all text")
            }
            c => escaped.push(c),
        }
    }
    escaped.into()
}

fn is_harmful(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// The text without the sequences that colour it in a terminal.
pub fn without_colors(text: &str) -> Cow<'_, str> {
    if !text.contains("\u{1b}[") {
        return text.into();
    }
    let mut parts = text.split("\u{1b}[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // Numbers and semicolons, and the letter of the command.
        let end = part.bytes().position(|c| !matches!(c, b'0'..=b'?'));
        match end.filter(|&end| part.as_bytes()[end].is_ascii_alphabetic()) {
            Some(end) => plain.push_str(&part[end + 1..]),
            None => plain.push_str(part),
        }
    }
    plain.into()
}

/// The text in at most `width` characters.
pub(crate) fn shorten(text: &str, width: usize) -> Cow<'_, str> {
    match text.char_indices().nth(width) {
        None => text.into(),
        Some(_) => text.chars().take(width.saturating_sub(1)).chain(['…']).collect::<String>().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_what_controls_a_terminal() {
        assert_eq!(escape("a\u{1b}[2Jb\tc\u{202e}"), "a\\u{1b}[2Jb c\\u{202e}");
        assert!(matches!(escape("größer 日本"), Cow::Borrowed(_)));
    }

    #[test]
    fn colors_are_left_out() {
        assert_eq!(without_colors("\u{1b}[1;31mERROR\u{1b}[0m order 17 lost"), "ERROR order 17 lost");
        assert_eq!(without_colors("a\u{1b}["), "a");
        assert_eq!(without_colors("größer\u{1b}[K\u{1b}[é"), "größeré");
    }

    #[test]
    fn shortens_by_characters() {
        assert_eq!(shorten("größer", 6), "größer");
        assert_eq!(shorten("größer", 4), "grö…");
    }
}
