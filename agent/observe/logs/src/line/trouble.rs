//! Tells a line that reports trouble from one that only mentions some.

use std::sync::LazyLock;

use aho_corasick::AhoCorasick;

use crate::Level;

/// Bytes of a message that are looked at.
const MAX_BYTES: usize = 1024;

const FAILURES: [&str; 6] = ["could not ", "couldn't ", "cannot ", "can't ", "failed to ", "unable to "];

/// Beginnings of advice.
const ADVICE: [&str; 9] =
    ["if ", "in case ", "unless ", "note: ", "note that ", "hint: ", "tip: ", "help: ", "example: "];

/// Words about what may happen, or happened to an earlier run.
const ELSEWHERE: [&str; 10] = [
    " if you see ",
    " if you get ",
    " in case of ",
    " means ",
    "run before",
    "previous run",
    "earlier run",
    "last run",
    "previous start",
    "last start",
];

const SOLVED: [&str; 6] = ["solved", "resolved", "fixed", "recovered", "succeeded", "corrected"];

/// Words that name trouble. A quotation counts as a report if one of them stands outside of it.
static TROUBLE: LazyLock<AhoCorasick> = LazyLock::new(|| {
    let words = [
        "fail",
        "error",
        "could not",
        "couldn't",
        "cannot",
        "can't",
        "unable",
        "refus",
        "abort",
        "crash",
        "panic",
        "exception",
        "terminat",
        "killed",
        "denied",
        "reject",
        "no space",
        "no such",
        "no route",
        "timed out",
        "timeout",
        "deadline",
        "out of memory",
        "unreachable",
        "too many",
        "already in use",
        "invalid",
        "unknown",
        "expired",
        "missing",
        "instance of",
    ];
    AhoCorasick::new(words).expect("a few words are within the limits")
});

/// As `Line::may_tell_of_trouble`.
pub(crate) fn may_tell(level: Option<Level>, program: Option<&str>, message: &str) -> bool {
    if level >= Some(Level::Error) || program == Some("kernel") {
        return true;
    }
    let message = first_line(message);
    FAILURES.iter().any(|words| message.starts_with(words))
        || level.is_none_or(|level| level == Level::Warning) && !is_mention(&message)
}

/// As `Line::reports_failure`.
pub(crate) fn reports_failure(message: &str) -> bool {
    let message = first_line(message);
    let begins = |text: &str| {
        FAILURES.iter().any(|words| text.starts_with(words))
            || text.starts_with("error")
            || text.starts_with("fatal")
    };
    !is_mention(&message)
        && (message.split(": ").any(begins) || message.contains(" failed") && !message.contains("0 failed"))
}

fn first_line(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    line[..line.floor_char_boundary(MAX_BYTES)].to_ascii_lowercase()
}

/// Whether a message in lower case gives advice, or tells of trouble that is over or that it only quotes.
fn is_mention(message: &str) -> bool {
    ADVICE.iter().any(|words| message.starts_with(words))
        || ELSEWHERE.iter().any(|words| message.contains(words))
        || is_solved(message)
        || without_quotations(message).is_some_and(|rest| !TROUBLE.is_match(&rest))
}

/// `solved on Monday`, but not `could not be resolved` or `db1 resolved to 10.0.0.5`.
fn is_solved(message: &str) -> bool {
    let words: Vec<&str> = message
        .split(|c: char| !c.is_alphanumeric() && c != '-' && c != '\'')
        .filter(|word| !word.is_empty())
        .collect();
    words.iter().enumerate().skip(1).any(|(at, word)| {
        SOLVED.contains(word)
            && !matches!(words[at - 1], "be" | "not" | "never" | "isn't" | "wasn't")
            && words.get(at + 1) != Some(&"to")
    })
}

/// The message without the phrases that it quotes, if there are any. A quoted name or value is no phrase, nor is what
/// stands in quotes behind punctuation, as in `("no space left")`.
fn without_quotations(message: &str) -> Option<String> {
    let mut rest = String::new();
    let mut at = 0;
    let mut quotes = false;
    while let Some(start) = message[at..].find(['\'', '"', '`']).map(|found| at + found) {
        let quote = &message[start..=start];
        let after_word = message[..start].ends_with(' ')
            && message[..start].trim_end().ends_with(|c: char| c.is_alphanumeric());
        let end = message[start + 1..].find(quote).map(|found| start + 1 + found);
        match end.filter(|&end| after_word && message[start + 1..end].contains(' ')) {
            Some(end) => {
                rest.push_str(&message[at..start]);
                at = end + 1;
                quotes = true;
            }
            None => {
                rest.push_str(&message[at..=start]);
                at = start + 1;
            }
        }
    }
    rest.push_str(&message[at..]);
    quotes.then_some(rest)
}

#[cfg(test)]
mod tests {
    use crate::Line;

    #[test]
    fn what_is_only_mentioned_is_no_trouble() {
        for message in [
            "Note: the run before ended with 'No space left on device'; solved on Monday",
            "If you see 'Connection refused' here, start the database first",
            "start the database if you see a connection refused",
            "user wrote \"No space left on device\" in ticket 5",
            "The docs say: Connection refused means that the database is down",
            "connection refused by db1, fixed by a restart",
            "retry succeeded after connection refused",
            "WARN retry succeeded after connection refused",
            "INFO no space left on device",
        ] {
            assert!(!Line::parse(message).may_tell_of_trouble(), "{message}");
        }
    }

    #[test]
    fn what_is_reported_is_trouble() {
        for message in [
            "write /srv/db: no space left on device",
            "no space left on device while writing 'my file'",
            "request failed with 'Connection refused'",
            "(2006, 'MySQL server has gone away')",
            "terminate called after throwing an instance of 'std::bad_alloc'",
            "the name db1 could not be resolved: no such host",
            "db1 resolved to 10.0.0.5: connection refused",
            "can't write 'my file': No space left on device",
            "INFO could not bind: address already in use",
            "ERROR user wrote \"No space left on device\" in ticket 5",
        ] {
            assert!(Line::parse(message).may_tell_of_trouble(), "{message}");
        }
    }

    #[test]
    fn failures_are_told_from_other_messages() {
        for (message, expected) in [
            ("could not load price table: 0 rows", true),
            ("shop: error: bad price", true),
            ("startup failed", true),
            ("tests: 12 passed, 0 failed", false),
            ("price table has 0 rows", false),
            ("ERROR bad price", true),
            ("INFO could not load price table", false),
        ] {
            assert_eq!(Line::parse(message).reports_failure(), expected, "{message}");
        }
    }
}
