//! Masks secrets in text that is shown or sent.

use std::borrow::Cow;
use std::sync::{LazyLock, OnceLock};

use aho_corasick::AhoCorasick;
use regex::{Captures, Regex};

const MASK: &str = "***";
/// The widths at which OpenSSL, OpenSSH and MIME wrap Base64.
const KEY_LINE_BYTES: [usize; 3] = [64, 70, 76];

/// Each pattern is only tried if the text contains one of its words, in any case.
struct Secret {
    words: &'static [&'static str],
    /// The group `secret` is masked.
    pattern: &'static str,
}

const SECRETS: [Secret; 8] = [
    Secret {
        words: &["private key"],
        pattern: r"(?s)-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----(?<secret>.*?)(-----END [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----|$)",
    },
    Secret {
        words: &["authorization", "cookie"],
        pattern: r#"(?i)\b(proxy-)?(authorization|set-cookie|cookie)["']?\s*[:=]\s*["']?(?<secret>(\w+ )?[^\s"',;]+)"#,
    },
    Secret {
        words: &["bearer ", "basic "],
        pattern: r"(?i)\b(bearer|basic) (?<secret>[A-Za-z0-9+/._~-]*([0-9][A-Za-z0-9+/._~-]*[A-Za-z]|[A-Za-z][A-Za-z0-9+/._~-]*[0-9])[A-Za-z0-9+/._~-]{6,}=*)",
    },
    // `password=…`, `"api_key": "…"`
    Secret {
        words: NAMES,
        pattern: r#"(?i)(passw(or)?d|passphrase|\bpwd|secret|token|api[_-]?key|access[_-]?key|credentials?)(_?(id|key|value))?["']?\s*(=>?|:=|:\s?["'])\s*["']?(?<secret>"[^"]*"|[^\s"',;&)\]}]+)"#,
    },
    // `password: …`, which may also be a sentence. So the value has a digit, or nothing else is on the line.
    Secret {
        words: NAMES,
        pattern: r#"(?im)((passw(or)?d|passphrase|\bpwd|secret|token|api[_-]?key|access[_-]?key): |^\s*[\w-]*(passw(or)?d|secret|token): )(?<secret>[^\s"',;]*\d[^\s"',;]*|\S+$)"#,
    },
    Secret { words: &["://"], pattern: r"[A-Za-z][A-Za-z0-9+.-]*://[^\s/@:]*:(?<secret>[^\s/]+)@" },
    // Keys that name their service: AWS, GitHub, GitLab, Holdfast, Slack, Stripe, Google, and JSON web tokens.
    Secret {
        words: &[
            "akia",
            "asia",
            "ghp_",
            "gho_",
            "ghs_",
            "github_pat_",
            "glpat-",
            "hf1_",
            "xox",
            "sk_live_",
            "rk_live_",
            "aiza",
            "eyj",
        ],
        pattern: r"\b(?<secret>(AKIA|ASIA)[A-Z0-9]{16}|gh[pousr]_[A-Za-z0-9]{30,}|github_pat_\w{30,}|glpat-[\w-]{20,}|hf1_[\w-]{48,}|xox[abeoprs]-[\w-]{10,}|[sr]k_live_[A-Za-z0-9]{16,}|AIza[\w-]{35}|eyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]*)",
    },
    Secret {
        words: &["--password ", "--token ", "--secret ", " -p "],
        pattern: r"--(password|token|secret) (?<secret>\S+)",
    },
];

const NAMES: &[&str] = &[
    "passw",
    "passphrase",
    "pwd",
    "secret",
    "token",
    "apikey",
    "api_key",
    "api-key",
    "access_key",
    "access-key",
    "credential",
];

struct Masks {
    words: AhoCorasick,
    /// The index in `SECRETS` of each word.
    owners: Vec<usize>,
    /// Compiled when a text first has one of their words.
    patterns: [OnceLock<Regex>; SECRETS.len()],
}

static MASKS: LazyLock<Masks> = LazyLock::new(|| Masks {
    words: AhoCorasick::builder()
        .ascii_case_insensitive(true)
        .build(SECRETS.iter().flat_map(|secret| secret.words))
        .expect("the words are few"),
    owners: SECRETS
        .iter()
        .enumerate()
        .flat_map(|(at, secret)| secret.words.iter().map(move |_| at))
        .collect(),
    patterns: [const { OnceLock::new() }; SECRETS.len()],
});

/// Replaces secrets by `***`: passwords, tokens, keys, credentials in URLs and headers, and card numbers.
pub fn mask(text: &str) -> Cow<'_, str> {
    let masks = &*MASKS;
    let mut tried = [false; SECRETS.len()];
    for found in masks.words.find_overlapping_iter(text) {
        tried[masks.owners[found.pattern().as_usize()]] = true;
    }
    let mut masked = Cow::Borrowed(text);
    for at in (0..SECRETS.len()).filter(|&at| tried[at]) {
        let compile = || Regex::new(SECRETS[at].pattern).expect("a test compiles each pattern");
        let pattern = masks.patterns[at].get_or_init(compile);
        if let Cow::Owned(text) = pattern.replace_all(&masked, replace) {
            masked = Cow::Owned(text);
        }
    }
    if let Some(before) = before_key_line(&masked) {
        masked = Cow::Owned(format!("{before}{MASK}"));
    }
    match mask_cards(&masked) {
        Some(text) => Cow::Owned(text),
        None => masked,
    }
}

/// What precedes a line of a PEM key at the end of the text. Output is masked line by line, so such a line comes without
/// the key's header.
fn before_key_line(text: &str) -> Option<&str> {
    let text = text.trim_end();
    let before = text.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || "+/=".contains(c));
    let line = &text.as_bytes()[before.len()..];
    let kinds = [u8::is_ascii_uppercase, u8::is_ascii_lowercase, u8::is_ascii_digit];
    let is_base64 = KEY_LINE_BYTES.contains(&line.len()) && kinds.iter().all(|is| line.iter().any(is));
    (is_base64 && before.chars().next_back().is_none_or(char::is_whitespace)).then_some(before)
}

/// The match with its secret masked. One that is masked already stays as it is, with what follows it.
fn replace(captures: &Captures<'_>) -> String {
    let (Some(all), Some(secret)) = (captures.get(0), captures.name("secret")) else { return String::new() };
    let text = all.as_str();
    if secret.as_str().trim_start_matches(['"', '\'']).starts_with(MASK) {
        return all.as_str().to_owned();
    }
    let (start, end) = (secret.start() - all.start(), secret.end() - all.start());
    format!("{}{MASK}{}", &text[..start], &text[end..])
}

/// Masks numbers of 13 to 19 digits that pass the check of payment cards. Groups may be separated by spaces or dashes.
fn mask_cards(text: &str) -> Option<String> {
    let bytes = text.as_bytes();
    let mut result: Option<String> = None;
    let mut copied = 0;
    let mut at = 0;
    while at < bytes.len() {
        if !bytes[at].is_ascii_digit() {
            at += 1;
            continue;
        }
        let apart = at == 0 || !matches!(bytes[at - 1], b'.' | b'-' | b'_' | b'a'..=b'z' | b'A'..=b'Z');
        match card_end(bytes, at).filter(|_| apart) {
            Some(end) => {
                let result = result.get_or_insert_default();
                result.push_str(&text[copied..at]);
                result.push_str(MASK);
                copied = end;
                at = end;
            }
            None => at += count_digits(&bytes[at..]),
        }
    }
    result.map(|result| result + &text[copied..])
}

fn count_digits(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|c| c.is_ascii_digit()).count()
}

/// Where the card number at `start` ends, if one is there.
fn card_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut digits = Vec::new();
    let mut at = start;
    loop {
        let group = count_digits(&bytes[at..]);
        if group < 4 || digits.len() + group > 19 {
            return None;
        }
        digits.extend(bytes[at..at + group].iter().map(|c| c - b'0'));
        at += group;
        let next = bytes.get(at);
        if is_card(&digits) && !matches!(next, Some(b'-' | b'_' | b'a'..=b'z' | b'A'..=b'Z')) {
            return Some(at);
        }
        if !matches!(next, Some(b' ' | b'-')) || group > 6 {
            return None;
        }
        at += 1;
    }
}

/// The numbers of payment cards begin with 3 to 6 (2 for some), and end with a check digit (Luhn).
fn is_card(digits: &[u8]) -> bool {
    let sum: u32 = digits.iter().rev().enumerate().fold(0, |sum, (at, &digit)| {
        let digit = u32::from(digit) * if at % 2 == 1 { 2 } else { 1 };
        sum + digit / 10 + digit % 10
    });
    let card = match digits {
        [4, ..] => matches!(digits.len(), 13 | 16 | 19),
        [5, 1..=5, ..] | [2, 2..=7, ..] | [6, ..] => digits.len() == 16,
        [3, 4 | 7, ..] => digits.len() == 15,
        _ => false,
    };
    card && sum.is_multiple_of(10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_secrets() {
        for (text, masked) in [
            ("login with password=hunter2 failed", "login with password=*** failed"),
            (r#"{"user":"a","api_key":"k-81c","n":1}"#, r#"{"user":"a","api_key":"***","n":1}"#),
            ("DB_PASSWORD: s3cr3t!", "DB_PASSWORD: ***"),
            ("db_password: letmein", "db_password: ***"),
            ("at 2024 4111-1111-1111-1111", "at 2024 ***"),
            ("run --token abcdef --verbose", "run --token *** --verbose"),
            ("GET /login?token=abc&x=1", "GET /login?token=***&x=1"),
            ("Authorization: Basic dXNlcjpwYXNz", "Authorization: ***"),
            ("sent Bearer abc123def456ghi789", "sent Bearer ***"),
            ("postgres://app:p%40ss@db1:5432/shop", "postgres://app:***@db1:5432/shop"),
            ("key AKIAIOSFODNN7EXAMPLE used", "key *** used"),
            ("with hf1_AAAAAAAAAAAAAAAAAAAAAAAA-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA now", "with *** now"),
            ("card 4111 1111 1111 1111 declined", "card *** declined"),
            ("card=4111111111111111", "card=***"),
            (
                "-----BEGIN RSA PRIVATE KEY-----\nMIIEow\n-----END RSA PRIVATE KEY-----\nnext",
                "-----BEGIN RSA PRIVATE KEY-----***-----END RSA PRIVATE KEY-----\nnext",
            ),
        ] {
            assert_eq!(mask(text), masked);
        }
    }

    #[test]
    fn the_lines_of_a_key_are_masked_one_by_one() {
        let line = "aB3+".repeat(16);
        assert_eq!(mask(&line), MASK);
        assert_eq!(mask(&format!("web | {line}\r")), "web | ***");
        for harmless in ["0af3".repeat(16), format!("sha256:{line}"), "aB3+".repeat(8)] {
            assert_eq!(mask(&harmless), harmless);
        }
    }

    #[test]
    fn masked_text_is_not_masked_again() {
        let masked = mask("token: 03:04:05{\"msg\":\"password=03:04:05").into_owned();
        assert_eq!(masked, "token: ***\"msg\":\"password=***");
        assert_eq!(mask(&masked), masked);
    }

    #[test]
    fn all_patterns_are_valid() {
        for secret in &SECRETS {
            let pattern = Regex::new(secret.pattern).unwrap();
            assert!(pattern.capture_names().flatten().any(|name| name == "secret"));
        }
    }

    #[test]
    fn leaves_ordinary_text() {
        for text in [
            "Failed password for root from 10.0.0.1 port 22 ssh2",
            "password authentication failed for user \"app\"",
            "unexpected token in JSON at position 3",
            "the basic settings are loaded",
            "block 4111111111111112 stored",
            "took 1234567890123 ns at 2024-01-02 03:04:05",
            "http://example.com:8080/a@b",
            "secretary of the board",
            "token bucket is empty",
            "invalid token: expected a number",
            "blk_4111111111111111 is added",
        ] {
            assert!(matches!(mask(text), Cow::Borrowed(same) if same == text), "{}", mask(text));
        }
    }
}
