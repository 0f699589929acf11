//! Encodes a text as short messages: chooses the alphabet, and splits a long text into parts that telephones join
//! again.
//!
//! `smpp` sends them.

/// The maximum number of parts of a text. Each part is charged as a message, and people don't read more.
pub const PARTS_MAX: usize = 5;
/// The length of the header that each of several parts begins with (3GPP TS 23.040, 9.2.3.24.1): the length of the
/// rest, the type and length of the element "part of several" with an 8-bit reference, the reference, the number of
/// parts, and the part's own number.
pub const HEADER_BYTES: usize = 6;
/// The maximum length of a text before it is split. Parts in the GSM alphabet hold a little more.
pub const ROOM_BYTES: usize = 640;
const MARK: char = '…';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// GSM 03.38 with one octet per character. Only characters with the same code in ASCII and Latin 1 are used, so the
    /// text is right whichever of them a provider takes as its default alphabet.
    Gsm,
    /// Two octets per character, and four for a surrogate pair of UTF-16.
    Ucs2,
}

impl Alphabet {
    /// How many units fit into a single message, and into a part of several, which has a header.
    const fn room(self) -> (usize, usize) {
        match self {
            Self::Gsm => (160, 153),
            Self::Ucs2 => (70, 67),
        }
    }

    fn units(self, character: char) -> usize {
        match self {
            Self::Gsm => 1,
            Self::Ucs2 => character.len_utf16(),
        }
    }

    fn octets(self, text: &str) -> Vec<u8> {
        match self {
            Self::Gsm => text.bytes().collect(),
            Self::Ucs2 => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShortText {
    pub alphabet: Alphabet,
    /// 1 to `PARTS_MAX`.
    parts: Vec<String>,
}

/// `None` if `text` fits into `PARTS_MAX` parts. Otherwise a length below `bytes` with which a similar text fits.
#[must_use]
pub fn smaller_room(text: &str, bytes: usize) -> Option<usize> {
    let (alphabet, text) = choose_alphabet(text);
    // A part can have an unused unit, since surrogate pairs aren't split.
    let most = PARTS_MAX * (alphabet.room().1 - 1);
    let units: usize = text.chars().map(|character| alphabet.units(character)).sum();
    (units > most).then(|| (bytes * most / units).min(bytes.saturating_sub(1)))
}

fn choose_alphabet(text: &str) -> (Alphabet, String) {
    let plain = plain(text);
    if plain.chars().all(is_gsm) { (Alphabet::Gsm, plain) } else { (Alphabet::Ucs2, tidy(text)) }
}

impl ShortText {
    #[must_use]
    pub fn new(text: &str) -> Self {
        let (alphabet, text) = choose_alphabet(text);
        let (alone, part) = alphabet.room();
        let whole = split(&text, alphabet, alone);
        let mut parts = if whole.len() <= 1 { whole } else { split(&text, alphabet, part) };
        if parts.len() > PARTS_MAX {
            parts.truncate(PARTS_MAX);
            mark(&mut parts[PARTS_MAX - 1], alphabet, part);
        }
        if parts.is_empty() {
            parts.push(String::new());
        }
        Self { alphabet, parts }
    }

    /// The text as telephones show it after joining the parts.
    #[must_use]
    pub fn joined(&self) -> String {
        self.parts.concat()
    }

    /// Whether each of `octets` begins with a header.
    #[must_use]
    pub fn has_headers(&self) -> bool {
        self.parts.len() > 1
    }

    /// The octets of each part. `reference` distinguishes the parts of this text from those of others.
    #[must_use]
    pub fn octets(&self, reference: u8) -> Vec<Vec<u8>> {
        let count = u8::try_from(self.parts.len()).expect("there are at most PARTS_MAX parts");
        let part = |(number, text): (u8, &String)| {
            let header: [u8; HEADER_BYTES] = [5, 0, 3, reference, count, number];
            let mut octets = if self.has_headers() { header.to_vec() } else { Vec::new() };
            octets.extend(self.alphabet.octets(text));
            octets
        };
        (1..=count).zip(&self.parts).map(part).collect()
    }
}

/// Replaces the brackets around the status, backquotes and the ellipsis, which the default texts use, by characters of
/// the GSM alphabet. A message in UCS-2 holds less than half as many characters. Other brackets may belong to an address
/// or a pattern.
fn plain(text: &str) -> String {
    let text = tidy(text).replace('`', "'").replace(MARK, "...");
    if text.starts_with('[') { text.replacen('[', "(", 1).replacen(']', ")", 1) } else { text }
}

fn tidy(text: &str) -> String {
    text.trim().replace(|c: char| c.is_control() && c != '\n', " ")
}

/// Whether the character has the same code in GSM 03.38, ASCII and Latin 1.
fn is_gsm(character: char) -> bool {
    let differs = |c| matches!(c, '$' | '@' | '[' | '\\' | ']' | '^' | '_' | '`' | '{' | '|' | '}' | '~');
    character == '\n' || ((' '..='~').contains(&character) && !differs(character))
}

/// Splits `text` into parts of at most `room` units, between characters.
fn split(text: &str, alphabet: Alphabet, room: usize) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    let mut left = 0;
    for character in text.chars() {
        let units = alphabet.units(character);
        if units > left {
            parts.push(String::new());
            left = room;
        }
        left -= units;
        parts.last_mut().expect("the first character begins a part").push(character);
    }
    parts
}

/// Ends a cut part with an ellipsis.
fn mark(part: &mut String, alphabet: Alphabet, room: usize) {
    let mark = if alphabet == Alphabet::Gsm { "...".to_owned() } else { MARK.to_string() };
    let length = |text: &str| text.chars().map(|c| alphabet.units(c)).sum::<usize>();
    while length(part) + mark.chars().count() > room && part.pop().is_some() {}
    part.push_str(&mark);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lengths(text: &ShortText) -> Vec<usize> {
        text.octets(7).iter().map(Vec::len).collect()
    }

    #[test]
    fn common_characters_take_one_octet() {
        let text = ShortText::new(
            "[FIRING] n1 is dead: checkout moved to n2 (shop)\nsince 09:00…, see `failure show 7`",
        );
        assert_eq!(text.alphabet, Alphabet::Gsm);
        let expected =
            "(FIRING) n1 is dead: checkout moved to n2 (shop)\nsince 09:00..., see 'failure show 7'";
        assert_eq!(text.octets(7), [expected.as_bytes()]);
        for other in ["a_b", "a@b", "5 $", "é", "主机", "{}", "x^y", "~", "\\", "|"] {
            assert_eq!(ShortText::new(other).alphabet, Alphabet::Ucs2, "{other}");
        }
        // A text that needs UCS-2 anyway isn't rewritten.
        assert_eq!(ShortText::new("[主机]…").joined(), "[主机]…");
        assert_eq!(ShortText::new("a\tb\r\nc").joined(), "a b \nc");
    }

    #[test]
    fn chinese_is_big_endian_ucs_2() {
        assert_eq!(ShortText::new("主机a").octets(7), [[0x4e, 0x3b, 0x67, 0x3a, 0, 0x61]]);
    }

    #[test]
    fn text_has_as_few_parts_as_possible() {
        assert_eq!(lengths(&ShortText::new(&"a".repeat(160))), [160]);
        assert_eq!(lengths(&ShortText::new(&"a".repeat(161))), [6 + 153, 6 + 8]);
        assert_eq!(lengths(&ShortText::new(&"主".repeat(70))), [140]);
        assert_eq!(lengths(&ShortText::new(&"主".repeat(71))), [6 + 134, 6 + 8]);
        assert_eq!(lengths(&ShortText::new("")), [0]);
        let two = ShortText::new(&"a".repeat(161)).octets(0xab);
        assert_eq!(two[0][..7], [5, 0, 3, 0xab, 2, 1, b'a']);
        assert_eq!(two[1][..7], [5, 0, 3, 0xab, 2, 2, b'a']);
    }

    #[test]
    fn smaller_room_is_none_if_the_text_fits() {
        assert_eq!(smaller_room(&"a".repeat(640), 640), None);
        assert_eq!(smaller_room(&"主".repeat(213), 640), None);
        let other = "a_b ".repeat(160);
        let room = smaller_room(&other, 640).unwrap();
        assert!(room > 300 && !ShortText::new(&other[..room]).joined().contains('…'), "{room}");
    }

    #[test]
    fn characters_are_not_split_and_long_texts_end_with_an_ellipsis() {
        // 66 units, then a surrogate pair that would be split at 67.
        let text = ShortText::new(&format!("{}😀{}", "主".repeat(66), "机".repeat(10)));
        assert_eq!(lengths(&text), [6 + 132, 6 + 4 + 20]);
        for (letter, end) in [('a', "a..."), ('主', "主…"), ('😀', "😀…")] {
            let long = ShortText::new(&letter.to_string().repeat(2_000));
            assert_eq!(long.parts.len(), PARTS_MAX);
            assert!(lengths(&long).iter().all(|octets| *octets <= 6 + 153));
            assert!(long.joined().ends_with(end), "{}", long.joined());
        }
    }
}
