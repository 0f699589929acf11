//! Escapes text for the Markdown of each chat, so that the chat shows it as it is written.
//!
//! Only what could be markup is escaped: chats also show the source, for example in a telephone's notification.

use crate::{
    message::Words,
    text::{begins_entity, is_link, printable, unmention},
};

/// How a chat's Markdown takes a character literally.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// After a backslash. `<` is an entity, since these chats look for tags before they read Markdown.
    #[default]
    CommonMark,
    /// As a numeric entity.
    Feishu,
    /// In a code span. WeCom documents no escapes.
    WeCom,
    /// After a backslash. Discord knows no entities, and `|` hides text.
    Discord,
}

/// Which characters can pair with others of their line.
#[derive(Clone, Copy)]
struct Pairs {
    brackets: bool,
    underscores: bool,
}

impl Dialect {
    /// The text without markup and mentions. It keeps its lines.
    #[must_use]
    pub fn escape(self, text: &str) -> String {
        let text = unmention(&printable(text)).replace('\t', " ");
        // An indented line would be a block of code, which shows the escapes.
        let lines =
            text.split('\n').map(|line| if line.starts_with("    ") { line.trim_start() } else { line });
        lines.map(|line| self.escape_line(line)).collect::<Vec<_>>().join("\n")
    }

    /// As `escape`, for a value in a user's template. A URL stays as it is, since it may be the target of a link.
    #[must_use]
    pub fn escape_value(self, value: &str) -> String {
        let is_markup = |c: char| c.is_control() || "<>[]`\\*@".contains(c);
        if is_link(value) && !value.contains(is_markup) { value.to_owned() } else { self.escape(value) }
    }

    /// The Markdown without a first line that only repeats the title, for chats that show the title above it.
    #[must_use]
    pub fn below_title(self, words: &Words) -> &str {
        match words.markdown.split_once('\n') {
            Some((first, rest)) if first.trim_matches(['*', '#', ' ']) == self.escape(&words.title) => {
                rest.trim_start()
            }
            _ => &words.markdown,
        }
    }

    fn escape_line(self, line: &str) -> String {
        let pairs = Pairs {
            brackets: line.contains("](") || line.contains("]:") || line.ends_with(']'),
            underscores: line.matches('_').count() > 1,
        };
        let first = line.split(' ').position(|word| !word.is_empty());
        let word = |(at, word)| self.escape_word(word, Some(at) == first, pairs);
        line.split(' ').enumerate().map(word).collect::<Vec<_>>().join(" ")
    }

    fn escape_word(self, word: &str, begins_line: bool, pairs: Pairs) -> String {
        let is_link = is_link(word);
        let pairs = Pairs { underscores: pairs.underscores && !is_link, ..pairs };
        let marker = block_marker(word).filter(|_| begins_line);
        let mut escaped = String::with_capacity(word.len());
        for (at, character) in word.char_indices() {
            if Some(at) == marker || self.is_markup(word, at, character, pairs) {
                escaped.push_str(&self.literal(character));
            } else {
                escaped.push(character);
            }
        }
        if escaped == word {
            return escaped;
        }
        if self == Self::WeCom && !word.contains(['`', '<']) {
            escaped = format!("`{word}`");
        }
        // A chat that finds a URL by itself would take the escapes as a part of it.
        match self {
            _ if !is_link || word.contains(['<', '>', '`']) => escaped,
            Self::Discord => format!("<{word}>"),
            _ if word.contains(['[', ']']) => escaped,
            _ => {
                format!("[{escaped}]({})", word.replace('(', "%28").replace(')', "%29").replace('\\', "%5C"))
            }
        }
    }

    fn is_markup(self, word: &str, at: usize, character: char, pairs: Pairs) -> bool {
        let (before, after) = (&word[..at], &word[at + character.len_utf8()..]);
        match character {
            '\\' | '*' | '`' | '~' => true,
            '_' => {
                pairs.underscores
                    || !before.ends_with(char::is_alphanumeric)
                    || !after.starts_with(char::is_alphanumeric)
            }
            '[' | ']' => pairs.brackets,
            '(' => before.ends_with(']'),
            '<' => !matches!(word, "<" | "<="),
            '&' => begins_entity(after),
            '|' => self == Self::Discord,
            _ => false,
        }
    }

    fn literal(self, character: char) -> String {
        match (self, character) {
            (Self::Feishu, _) => format!("&#{};", u32::from(character)),
            (Self::CommonMark | Self::WeCom, '<') => "&lt;".to_owned(),
            _ => format!("\\{character}"),
        }
    }
}

/// Where the first word of a line has the character that begins a heading, quotation, list, rule or table.
fn block_marker(word: &str) -> Option<usize> {
    if word.starts_with('>') || word.chars().all(|c| "#-+=|:".contains(c)) {
        return Some(0);
    }
    let number = word.strip_suffix(['.', ')'])?;
    (!number.is_empty() && number.bytes().all(|b| b.is_ascii_digit())).then_some(number.len())
}

/// The line without the bullet of a list.
#[must_use]
pub fn without_bullet(line: &str) -> &str {
    ["- ", "* ", "+ ", "• "].iter().find_map(|bullet| line.strip_prefix(bullet)).unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Dialect; 4] = [Dialect::CommonMark, Dialect::Feishu, Dialect::WeCom, Dialect::Discord];

    #[test]
    fn each_chat_has_its_own_escapes() {
        let escaped = ALL.map(|dialect| dialect.escape("rm /srv/*/x <b>"));
        let expected =
            [r"rm /srv/\*/x &lt;b>", "rm /srv/&#42;/x &#60;b>", "rm `/srv/*/x` &lt;b>", r"rm /srv/\*/x \<b>"];
        assert_eq!(escaped, expected);
    }

    #[test]
    fn ordinary_text_is_unchanged() {
        for text in [
            "[FIRING] DiskFull: 3 % < 5 % & falling; job=node_exporter (shop)",
            "-5 degrees in rack #3",
            "http://prometheus:9090/graph?g0.expr=node_load_1+%3E+2&g0.tab=1",
        ] {
            assert_eq!(ALL.map(|dialect| dialect.escape(text)), [text; 4]);
        }
    }

    #[test]
    fn links_keep_their_target() {
        let link = "https://kibana/_a/(x)";
        assert_eq!(Dialect::CommonMark.escape(link), r"[https://kibana/\_a/(x)](https://kibana/_a/%28x%29)");
        assert_eq!(Dialect::Discord.escape(link), "<https://kibana/_a/(x)>");
        assert_eq!(Dialect::Feishu.escape_value("https://x/ack/_A-_"), "https://x/ack/_A-_");
    }
}
