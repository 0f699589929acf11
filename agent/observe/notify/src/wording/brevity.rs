//! Shorter forms of titles, subjects and names for the variables of text messages, which hold few characters.
//!
//! `words` fills templates with them.

use super::{phrases::Phrases, subject};
use crate::{message::Message, text};
use cluster_core::alerting::Notice;
use std::net::IpAddr;

/// Words and their shorter forms. Some accounts allow at most 6 characters in a variable.
const SHORTER: [(&str, &str); 4] =
    [("RESOLVED", "OVER"), ("resolved", "over"), ("critical", "crit"), ("warning", "warn")];

/// The maximum number of alert names in the title.
const NAMES_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Brevity {
    Whole,
    /// `[FIRING] DiskFull: web-1.example.org:9100`; `instance=web-1.example.org:9100`
    Short,
    /// `[FIRING] DiskFull: web-1.example.org`; `web-1.example.org:9100`
    WithoutPort,
    /// `[FIRING] DiskFull: web-1`; `web-1.example.org`
    WithoutDomain,
    /// `FIRING web-1.example.org`; `web-1.example.org`
    Subject,
    /// `FIRING web-1`; `web-1`
    Host,
    /// `FIRING`; `web-1`
    Word,
}

impl Brevity {
    pub const ALL: [Self; 7] = [
        Self::Whole,
        Self::Short,
        Self::WithoutPort,
        Self::WithoutDomain,
        Self::Subject,
        Self::Host,
        Self::Word,
    ];

    /// `whole` is the message's title in full.
    pub fn title(self, whole: &str, message: &Message, phrases: &'static Phrases) -> String {
        let alike = message.alike();
        let subjects = subject::shortened_subjects(&alike, |value| match self {
            Self::Whole | Self::Short => value,
            Self::WithoutPort | Self::Subject => without_port(value),
            Self::WithoutDomain | Self::Host | Self::Word => host(value),
        });
        let (status, names) = (phrases.status(message.shown_status()), names(&alike, phrases));
        match self {
            Self::Whole => whole.to_owned(),
            Self::Word => status.to_owned(),
            Self::Subject | Self::Host if subjects.is_empty() => format!("{status} {names}"),
            Self::Subject | Self::Host => format!("{status} {subjects}"),
            _ if subjects.is_empty() => format!("[{status}] {names}"),
            _ => format!("[{status}] {names}: {subjects}"),
        }
    }

    pub fn subject(self, notice: &Notice) -> String {
        let first = subject::main_label(notice);
        match (self, first) {
            (Self::Whole, _) | (_, None) => subject::subject(notice),
            (Self::Short, Some((name, value))) => format!("{name}={value}"),
            (Self::WithoutPort, Some((_, value))) => value.to_owned(),
            (Self::WithoutDomain | Self::Subject, Some((_, value))) => without_port(value).to_owned(),
            (Self::Host | Self::Word, Some((_, value))) => host(value).to_owned(),
        }
    }

    pub fn names(self, notices: &[&Notice], phrases: &'static Phrases) -> String {
        match self {
            Self::Whole | Self::Short | Self::WithoutPort | Self::WithoutDomain => names(notices, phrases),
            Self::Subject | Self::Host => names(&notices[..notices.len().min(1)], phrases),
            Self::Word => notices.first().map(|notice| phrases.short_name(&notice.alert)).unwrap_or_default(),
        }
    }
}

/// The host in `HOST:PORT` or in a URL.
fn without_port(value: &str) -> &str {
    let address = value.split_once("://").map_or(value, |(_, rest)| rest.split('/').next().unwrap_or(rest));
    match address.rsplit_once(':') {
        _ if address.is_empty() => value,
        Some((host, port)) if port.parse::<u16>().is_ok() && address.parse::<IpAddr>().is_err() => {
            host.trim_matches(['[', ']'])
        }
        _ => address,
    }
}

/// As `without_port`, and without the domain. IP addresses stay whole.
fn host(value: &str) -> &str {
    let host = without_port(value);
    let name = host.split('.').find(|part| !part.is_empty() && *part != "www");
    if host.parse::<IpAddr>().is_ok() { host } else { name.unwrap_or(host) }
}

/// Replaces each word in `SHORTER` by its shorter form.
#[must_use]
pub fn shorten(text: &str) -> String {
    let shorter = |word: &str| {
        SHORTER
            .iter()
            .find(|(long, _)| *long == word)
            .map_or_else(|| word.to_owned(), |(_, short)| (*short).to_owned())
    };
    text.split(' ').map(shorter).collect::<Vec<_>>().join(" ")
}

/// Cuts `text` to at most `chars` characters. Drops a last word that would be cut in the middle, if the rest still uses
/// half of `chars`.
#[must_use]
pub fn cut(text: &str, chars: usize) -> String {
    let start = text::cut_chars(text, chars);
    let torn = text[start.len()..].starts_with(char::is_alphanumeric);
    let whole = start.rfind(' ').map(|end| start[..end].trim_end());
    match whole {
        Some(whole) if torn && whole.chars().count() * 2 >= chars => whole.to_owned(),
        _ => start.trim_end().to_owned(),
    }
}

/// The alerts' names, each once.
#[must_use]
pub fn names(notices: &[&Notice], phrases: &'static Phrases) -> String {
    let mut names: Vec<String> = Vec::new();
    for notice in notices {
        let name = phrases.name(&notice.alert);
        if !names.contains(&name) {
            names.push(name);
        }
        if names.len() > NAMES_MAX {
            names[NAMES_MAX] = "…".to_owned();
            break;
        }
    }
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_removes_port_and_domain() {
        for (value, name) in [
            ("web-1:9100", "web-1"),
            ("web-1.example.org:9100", "web-1"),
            ("10.0.0.7:9100", "10.0.0.7"),
            ("[fd00::7]:9100", "fd00::7"),
            ("fd00::7", "fd00::7"),
            ("https://www.shop.example/health", "shop"),
            ("n1", "n1"),
        ] {
            assert_eq!(host(value), name);
        }
    }

    #[test]
    fn cut_keeps_whole_words_if_possible() {
        assert_eq!(cut("主机失联 NodeDead", 6), "主机失联");
        assert_eq!(cut("NodeDead", 6), "NodeDe");
        assert_eq!(cut("a bcdefgh", 6), "a bcde");
        assert_eq!(shorten("RESOLVED n1"), "OVER n1");
    }
}
