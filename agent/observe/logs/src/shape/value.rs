//! What the characters of a word say about it.

use super::{CLASS, PUNCTUATION, SPACE};
use crate::line::timestamp::{is_weekday, month};

/// How far a closing bracket is looked for, in bytes.
const MAX_BRACKETED: usize = 64;

/// Length of the rest of a URL's query, as in `/list?all=yes&since=2024`.
pub(super) fn query_length(rest: &[u8]) -> usize {
    rest.iter()
        .position(|&c| CLASS[usize::from(c)] & SPACE != 0 || matches!(c, b'"' | b'\'' | b'>' | b')'))
        .unwrap_or(rest.len())
}

/// Whether the word is part of a MAC or IPv6 address, as in `ff:ee:0a:dd`.
pub(super) fn is_hex_group(word: &[u8], rest: &[u8], after_group: bool) -> bool {
    let is_hex = |word: &[u8]| word.iter().all(u8::is_ascii_hexdigit);
    let next = rest.get(1..=word.len()).is_some_and(is_hex);
    word.len() > 1
        && is_hex(word)
        && (after_group || rest.first() == Some(&b':') && next && rest.get(word.len() + 1) == Some(&b':'))
}

/// Length of an IPv6 address in brackets before a port, as in `[2001:db8::2]:80`.
pub(super) fn bracketed_address(text: &[u8]) -> Option<usize> {
    let inner =
        text.get(1..)?.iter().take(MAX_BRACKETED).position(|&c| !c.is_ascii_hexdigit() && c != b':')?;
    let (address, rest) = text[1..].split_at(inner);
    (address.contains(&b':') && matches!(rest, [b']', b':', b'0'..=b'9', ..])).then_some(inner + 2)
}

pub(super) fn is_path(word: &[u8]) -> bool {
    matches!(word, [b'/' | b'\\', _, ..] | [b'.' | b'~', b'/', ..] | [b'.', b'.', b'/', ..])
        || word.iter().filter(|&&c| c == b'/' || c == b'\\').count() > 1
}

/// Where a list such as `read,write,admin` ends, if the word that ends at `end` begins one.
pub(super) fn list_end(bytes: &[u8], end: usize) -> Option<usize> {
    let mut list = end;
    while bytes.get(list) == Some(&b',') && bytes.get(list + 1).is_some_and(u8::is_ascii_lowercase) {
        let word = &bytes[list + 1..];
        let length = word.iter().take_while(|c| c.is_ascii_lowercase() || matches!(c, b'-' | b'_')).count();
        if word.get(length).is_some_and(|&c| CLASS[usize::from(c)] & (SPACE | PUNCTUATION) == 0) {
            break;
        }
        list += 1 + length;
    }
    (list > end).then_some(list)
}

/// `db.example.com`, or any name with dots before a port, but not `java.lang.String`.
pub(super) fn is_host_name(word: &[u8], rest: &[u8]) -> bool {
    let Some((name, domain)) = split_last_label(word) else { return false };
    let is_package = [&b"com."[..], b"org.", b"java.", b"javax."].iter().any(|start| word.starts_with(start));
    let is_domain = match domain {
        b"com" | b"org" | b"net" | b"edu" | b"gov" | b"mil" | b"arpa" | b"internal" | b"local" | b"lan"
        | b"cloud" => true,
        b"localdomain" | b"corp" | b"example" | b"biz" => true,
        b"id" | b"ip" | b"db" | b"ms" | b"kb" | b"mb" => false,
        // A country. With fewer labels, the word may be the name of a field.
        [b'a'..=b'z', b'a'..=b'z'] => !is_package && name.contains(&b'.') || is_country(domain),
        _ => false,
    };
    (is_domain
        || matches!(rest, [b':', b'0'..=b'9', b'0'..=b'9', ..]) && domain.iter().all(u8::is_ascii_lowercase))
        && name.iter().all(|c| c.is_ascii_lowercase() || matches!(c, b'.' | b'-'))
}

/// The most used domains of countries that are no words.
fn is_country(domain: &[u8]) -> bool {
    matches!(
        domain,
        b"au" | b"br" | b"ca" | b"ch" | b"cn" | b"de" | b"eu" | b"fr" | b"jp" | b"nl" | b"ru" | b"uk"
    )
}

/// `conf/app.yml`, or a name with a usual extension.
pub(super) fn is_file_name(word: &[u8]) -> bool {
    split_last_label(word).is_some_and(|(name, extension)| match extension {
        b"txt" | b"csv" | b"pdf" | b"doc" | b"docx" | b"xlsx" | b"xml" | b"json" | b"yml" | b"yaml"
        | b"toml" | b"ini" | b"conf" | b"html" | b"css" | b"png" | b"jpg" | b"gif" | b"zip" | b"gz"
        | b"tar" | b"jar" | b"exe" | b"dll" | b"tmp" | b"dat" | b"log" => true,
        _ => extension.len() <= 4 && name.iter().any(|c| matches!(c, b'/' | b'\\')),
    })
}

/// Splits at the last dot that doesn't end a sentence.
fn split_last_label(word: &[u8]) -> Option<(&[u8], &[u8])> {
    let word = word.strip_suffix(b".").unwrap_or(word);
    let dot = word.iter().rposition(|&c| c == b'.')?;
    Some((&word[..dot], &word[dot + 1..]))
}

/// The letter of a path such as `C:\Windows`.
pub(super) fn is_drive(word: &[u8], rest: &[u8]) -> bool {
    word.len() == 1 && rest.starts_with(b":\\")
}

/// Whether the text after `<` or `>` is a number, as in `<1 sec`, and not the content of brackets.
pub(super) fn is_bound(rest: &[u8]) -> bool {
    rest.first().is_some_and(u8::is_ascii_digit) && !rest.iter().take(MAX_BRACKETED).any(|&c| c == b'>')
}

pub(super) fn is_address(word: &[u8]) -> bool {
    word.iter().position(|&c| c == b'@').is_some_and(|at| at > 0 && at + 1 < word.len())
}

/// The values of programming languages that aren't numbers.
pub(super) fn is_literal(word: &[u8]) -> bool {
    matches!(word[0], b't' | b'f' | b'n' | b'T' | b'F' | b'N')
        && matches!(
            word,
            b"true" | b"false" | b"null" | b"nil" | b"True" | b"False" | b"TRUE" | b"FALSE" | b"NULL"
        )
}

/// Units vary with the number before them: `900 bytes`, `1.2 MB`, `2 minutes`. Before `=` the word is a name.
pub(super) fn is_unit(word: &[u8], rest: &[u8]) -> bool {
    let word = word.strip_suffix(b".").unwrap_or(word);
    let is_symbol = matches!(
        word,
        b"B" | b"KB"
            | b"kB"
            | b"MB"
            | b"GB"
            | b"TB"
            | b"KiB"
            | b"MiB"
            | b"GiB"
            | b"TiB"
            | b"ns"
            | b"us"
            | b"ms"
            | b"s"
    );
    is_symbol
        || matches!(
            word.strip_suffix(b"s").unwrap_or(word),
            b"byte" | b"msec" | b"millisecond" | b"sec" | b"second" | b"min" | b"minute" | b"hour" | b"day"
        ) && !matches!(rest.first(), Some(b'=' | b':'))
}

/// Whether the word is the month, the day or the time zone in a date such as `Sun Dec 04 20:32:37 UTC 2005`.
pub(super) fn is_part_of_date(word: &[u8], rest: &[u8], after_variable: bool) -> bool {
    let next = rest.iter().position(|&c| c != b' ' && c != b',').map_or(&[][..], |at| &rest[at..]);
    if month(word).is_some() {
        next.first().is_some_and(u8::is_ascii_digit) || after_variable && rest.first() != Some(&b' ')
    } else if is_weekday(word) {
        next.first().is_some_and(u8::is_ascii_digit)
            || next.get(..3).is_some_and(|word| month(word).is_some())
    } else {
        after_variable
            && matches!(
                word,
                b"UTC"
                    | b"GMT"
                    | b"EST"
                    | b"EDT"
                    | b"CST"
                    | b"CDT"
                    | b"MST"
                    | b"MDT"
                    | b"PST"
                    | b"PDT"
                    | b"CET"
            )
    }
}
