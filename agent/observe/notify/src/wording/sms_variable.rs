//! Rewrites the variables of approved templates, so that Alibaba Cloud and Tencent Cloud accept them.
//!
//! Both refuse the whole message if a variable contains a URL, a domain name or an IP address. Hyphens replace the
//! dots, so that people still know the host: `db1-example-com`, `10-0-0-5`.

use super::brevity;
use std::net::{IpAddr, Ipv6Addr};

/// The number of dots in an IPv4 address. Numbers with fewer are fractions and versions.
const ADDRESS_DOTS: usize = 3;

/// The text without links, and without the characters that the clouds reserve or refuse.
#[must_use]
pub fn clean(text: &str) -> String {
    let text: String = without_schemes(text).chars().filter_map(allowed).collect();
    let text = map_runs(&text, |c| c.is_ascii_alphanumeric() || c == ':', without_colons);
    map_runs(&text, |c| c.is_alphanumeric() || matches!(c, '.' | '-' | '_'), without_dots)
}

/// As `clean`, in at most `chars` characters. An IP address keeps its end, which distinguishes the hosts of a network.
#[must_use]
pub fn cut(text: &str, chars: usize) -> String {
    let cleaned = clean(text);
    if text.parse::<IpAddr>().is_err() {
        return brevity::cut(&cleaned, chars);
    }
    let mut end = cleaned.as_str();
    while end.len() > chars {
        end = end.split_once('-').map_or(&end[end.len() - chars..], |(_, rest)| rest);
    }
    end.to_owned()
}

fn allowed(character: char) -> Option<char> {
    match character {
        // These enclose the sender's signature.
        '【' => Some('['),
        '】' => Some(']'),
        // These enclose the variables of a template.
        '{' => Some('('),
        '}' => Some(')'),
        // Joiners and selectors of emoji.
        '\u{200d}' | '\u{20e3}' | '\u{fe0f}' => None,
        // Symbols such as ★, and emoji.
        '\u{2600}'..='\u{27bf}' | '\u{1f000}'..='\u{1faff}' => Some('?'),
        // Emoji in other blocks, such as ⏰ and ⭐.
        '‼' | '⁉' | '⌚' | '⌛' | '⏩'..='⏺' | '◽' | '◾' | '\u{2b00}'..='\u{2bff}' => Some('?'),
        _ => Some(character),
    }
}

/// Removes `https://` and the like.
fn without_schemes(text: &str) -> String {
    let without = |part: &str| match part.strip_suffix("://") {
        Some(before) => before.trim_end_matches(|c: char| c.is_ascii_alphabetic()).to_owned(),
        None => part.to_owned(),
    };
    text.split_inclusive("://").map(without).collect()
}

/// Passes each longest run of characters that are `within` through `map`.
fn map_runs(text: &str, within: fn(char) -> bool, map: fn(&str) -> String) -> String {
    let mapped = |part: &str| {
        let run = part.trim_end_matches(|c| !within(c));
        format!("{}{}", map(run), &part[run.len()..])
    };
    text.split_inclusive(|c| !within(c)).map(mapped).collect()
}

fn without_colons(run: &str) -> String {
    let is_address =
        |text: &str| text.contains(|c: char| c.is_ascii_digit()) && text.parse::<Ipv6Addr>().is_ok();
    if is_address(run) || run.strip_suffix(':').is_some_and(is_address) {
        run.replace(':', "-")
    } else {
        run.to_owned()
    }
}

fn without_dots(run: &str) -> String {
    let name = run.trim_matches('.');
    let later_parts = || name.split('.').skip(1).filter(|part| !part.is_empty());
    if later_parts().count() >= ADDRESS_DOTS
        || later_parts().any(|part| part.starts_with(char::is_alphabetic))
    {
        run.replacen(name, &name.replace('.', "-"), 1)
    } else {
        run.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_stay_recognisable_without_being_links() {
        for (text, cleaned) in [
            ("db1.example.com:9100 is full.", "db1-example-com:9100 is full."),
            ("主机10.0.0.5失联", "主机10-0-0-5失联"),
            ("see https://www.163.com/a?b=1", "see www-163-com/a?b=1"),
            ("instance=[fd00::5]:9100", "instance=[fd00--5]:9100"),
            ("ops@example.org", "ops@example-org"),
            ("【prod】 ${name} {1} 🔥", "[prod] $(name) (1) ?"),
            ("⏰ ⭐ ‼ ⌛ 1️⃣", "? ? ? ? 1"),
        ] {
            assert_eq!(clean(text), cleaned);
        }
    }

    #[test]
    fn numbers_and_times_are_unchanged() {
        let text = "99.5 % for 1.5s in v1.2.3 since 2023-11-15 06:13:20 +08:00, /srv/*/.cache";
        assert_eq!(clean(text), text);
    }

    #[test]
    fn an_address_keeps_its_end() {
        assert_eq!(cut("192.168.10.25", 6), "10-25");
        assert_eq!(cut("192.168.10.25", 1), "5");
        assert_eq!(cut("10.0.0.5", 35), "10-0-0-5");
    }
}
