//! Headers in plain text: syslog, klog, log4j, Python, nginx, PostgreSQL and others.
//!
//! Most headers are a time, a few words about the origin, a level, and more about the origin. So the parser looks for
//! a time among the first words, then for a level, and takes what stands between for the origin. Words in plain lower
//! case end the search, as they are the message.

use super::Line;
use super::timestamp::{self, Time};
use crate::Level;

/// How many words may stand before a time, and between a time and a level.
const MAX_WORDS: usize = 6;
const MAX_NAME: usize = 100;

pub(super) fn parse(text: &str) -> Line<'_> {
    let mut line = Line::default();
    let mut rest = text;
    let priority = read_priority(&mut rest);
    line.level = priority.map(Level::from_syslog);
    if priority.is_some() && read_syslog_fields(&mut rest, &mut line) {
        line.message = rest.into();
        return line;
    }
    if read_klog(&mut rest, &mut line) || read_kernel(&mut rest, &mut line) {
        line.message = rest.into();
        return line;
    }
    let before = rest;
    let timed = read_times(&mut rest, &mut line);
    let is_number = before[..before.len() - rest.len()].bytes().all(|c| c.is_ascii_digit());
    if timed || priority.is_some() {
        let named = !matches!(line.time, Some(Time::Utc(_) | Time::Local(_))) || priority.is_some();
        if read_syslog(&mut rest, &mut line, named) {
            line.message = rest.into();
            return line;
        }
        rest = skip(rest, b" ,|");
        rest = rest.strip_prefix("- ").unwrap_or(rest);
    }
    let leveled = read_level(&mut rest, &mut line, timed);
    if leveled {
        read_origin(&mut rest, &mut line);
    } else if timed && is_number {
        // A message that begins with a large number.
        return Line { message: before.into(), ..Line::default() };
    } else if timed {
        line.level = line.level.or_else(|| level_after_names(rest));
    }
    line.message = rest.trim_start().into();
    line
}

fn first_word(text: &str) -> &str {
    let end = text.bytes().position(|c| matches!(c, b' ' | b'\t'));
    &text[..end.unwrap_or(text.len())]
}

/// The text behind all of the given ASCII characters. This is the quick form of `trim_start_matches`.
fn skip<'a>(text: &'a str, skipped: &[u8]) -> &'a str {
    let end = text.bytes().position(|c| !skipped.contains(&c));
    &text[end.unwrap_or(text.len())..]
}

/// `<13>`
fn read_priority(rest: &mut &str) -> Option<u32> {
    let (number, after) = rest.strip_prefix('<')?.split_once('>')?;
    let priority = number.parse().ok().filter(|&p| p < 192)?;
    *rest = after;
    Some(priority)
}

/// `1 2024-01-02T03:04:05Z host program 812 ID47 [fields] message`, the newer form of syslog. `-` is no value.
fn read_syslog_fields<'a>(rest: &mut &'a str, line: &mut Line<'a>) -> bool {
    let Some((fields, after)) = rest.strip_prefix("1 ").and_then(|text| {
        let end = text.match_indices(' ').nth(4)?.0;
        Some((&text[..end], &text[end + 1..]))
    }) else {
        return false;
    };
    let mut fields = fields.split(' ').map(|field| Some(field).filter(|&field| field != "-"));
    let mut next = || fields.next().flatten();
    line.time = next().and_then(|time| timestamp::read(time.as_bytes())).map(|(time, _)| time);
    line.host = next().map(Into::into);
    line.process = next().map(Into::into);
    line.pid = next().and_then(|pid| pid.parse().ok());
    line.component = next().map(Into::into);
    let message =
        split_group(after).map_or(after.strip_prefix("- ").unwrap_or(after), |(_, message)| message);
    *rest = message.trim_start().trim_start_matches('\u{feff}');
    true
}

/// `E0102 15:04:05.123456    1234 file.go:12] message`
fn read_klog<'a>(rest: &mut &'a str, line: &mut Line<'a>) -> bool {
    let bytes = rest.as_bytes();
    let level = match bytes.first() {
        Some(b'I') => Level::Info,
        Some(b'W') => Level::Warning,
        Some(b'E') => Level::Error,
        Some(b'F') => Level::Critical,
        _ => return false,
    };
    if bytes.get(5) != Some(&b' ') || !bytes[1..5].iter().all(u8::is_ascii_digit) {
        return false;
    }
    let Some((Time::OfDay(day_ms), length)) = timestamp::read(&bytes[6..]) else { return false };
    let Some((origin, message)) = rest[6 + length..].split_once("] ") else { return false };
    let number = |at: usize| (bytes[at] - b'0') * 10 + bytes[at + 1] - b'0';
    line.time = Some(Time::Yearless { month: number(1), day: number(3), day_ms });
    line.level = Some(level);
    let (thread, component) = origin.trim().split_once(' ').unwrap_or(("", origin.trim()));
    line.pid = thread.parse().ok();
    line.component = Some(component.trim().into());
    *rest = message;
    true
}

/// `[   12.345678] message` of the kernel.
fn read_kernel<'a>(rest: &mut &'a str, line: &mut Line<'a>) -> bool {
    let Some((time, message)) = rest.strip_prefix('[').and_then(|text| text.split_once(']')) else {
        return false;
    };
    let Some((seconds, fraction)) = time.trim_start().split_once('.') else { return false };
    let (Ok(seconds), Ok(micros), 6) = (seconds.parse::<u32>(), fraction.parse::<u32>(), fraction.len())
    else {
        return false;
    };
    line.time = Some(Time::SinceStart(i64::from(seconds) * 1000 + i64::from(micros / 1000)));
    line.process = Some("kernel".into());
    *rest = message.trim_start();
    true
}

/// Finds the last time among the first words, and keeps the most complete one.
fn read_times<'a>(rest: &mut &'a str, line: &mut Line<'a>) -> bool {
    let text = *rest;
    let mut at = 0;
    let mut found = None;
    let mut redis = false;
    for _ in 0..MAX_WORDS {
        at = text.len() - skip(&text[at..], b" \t").len();
        let bracket = usize::from(matches!(text.as_bytes().get(at), Some(b'[' | b'(')));
        if let Some((time, length)) = timestamp::read(&text.as_bytes()[at + bracket..]) {
            if line.time.is_none_or(|best| best.precision() <= time.precision()) {
                line.time = Some(time);
            }
            let start = at + bracket;
            at = text.len() - skip(&text[start + length..], b"]):,").len();
            found = Some(at);
            // A date or a number alone often precedes the full time.
            if text[start..start + length].bytes().any(|c| matches!(c, b':' | b' ')) {
                break;
            }
            continue;
        }
        let word = first_word(&text[at..]);
        if word.is_empty() || !is_origin(word) && !skip(&text[at + word.len()..], b" ").starts_with('|') {
            break;
        }
        redis |= at == 0 && matches!(word.as_bytes(), [b'0'..=b'9', .., b':', b'M' | b'S' | b'C' | b'X']);
        at += word.len();
    }
    let Some(end) = found else { return false };
    *rest = &text[end..];
    if redis && let [b' ', symbol @ (b'.' | b'-' | b'*' | b'#'), b' ', ..] = rest.as_bytes() {
        line.level = Some(match symbol {
            b'*' => Level::Notice,
            b'#' => Level::Warning,
            _ => Level::Debug,
        });
        *rest = &rest[3..];
        line.process = Some("redis".into());
    }
    true
}

/// Whether a word before the level may belong to the header. Plain words belong to the message.
fn is_origin(word: &str) -> bool {
    !word.bytes().any(|c| c.is_ascii_lowercase())
        || word.bytes().any(|c| matches!(c, b'0'..=b'9' | b'.' | b'[' | b'@' | b'$'))
}

/// `host program[pid]: message`. `named` says that the header is known to be syslog's.
fn read_syslog<'a>(rest: &mut &'a str, line: &mut Line<'a>, named: bool) -> bool {
    let text = skip(rest, b" ");
    let host = first_word(text);
    let after = skip(&text[host.len()..], b" ");
    if !named && !first_word(after).ends_with(':') {
        return false;
    }
    let strange = |c: u8| matches!(c, b'[' | b']' | b'(' | b'=' | b'"' | b'|' | b',');
    if !host.starts_with(|c: char| c.is_alphanumeric())
        || host.ends_with(':')
        || host.bytes().any(strange)
        || Level::parse(host).is_some()
    {
        return false;
    }
    if host.bytes().all(|c| c.is_ascii_digit()) {
        return false;
    }
    let Some((tag, message)) = split_tag(after) else {
        if named && matches!(line.time, Some(Time::Yearless { .. })) {
            line.host = Some(host.into());
            *rest = after;
            return true;
        }
        return false;
    };
    let (name, pid) = match tag.strip_suffix(']').and_then(|tag| tag.rsplit_once('[')) {
        Some((name, pid)) => (name, pid.parse().ok()),
        None => (tag, None),
    };
    if !named && pid.is_none() && name != "kernel" {
        return false;
    }
    line.host = Some(host.into());
    line.process = Some(name.trim_start_matches(['-', ' ']).into());
    line.pid = pid;
    *rest = message.trim_start();
    if name == "kernel" {
        // The time of syslog says more than the one since the start.
        let is_time = |group: &str| group.bytes().all(|c| matches!(c, b' ' | b'.' | b'0'..=b'9'));
        if let Some((_, message)) = split_group(rest).filter(|(group, _)| is_time(group)) {
            *rest = message.trim_start();
        }
    }
    // The program's own word says more than the priority of syslog.
    line.level = stated_level(rest).or(line.level);
    true
}

/// The level with which a message begins. It stays in the message.
fn stated_level(message: &str) -> Option<Level> {
    let word = first_word(message).trim_matches(['[', ']', '<', '>', '(', ')', ':']);
    word.bytes().all(|c| c.is_ascii_uppercase()).then(|| Level::parse(word)).flatten()
}

/// The level in `billing worker-1 [ERROR] message`. Plain words may be a message, so all of it stays in the message.
fn level_after_names(text: &str) -> Option<Level> {
    let is_name = |word: &&str| !word.contains(['"', '\'', '=']);
    text.split_ascii_whitespace().take(MAX_WORDS).take_while(is_name).find_map(|word| {
        let name = word.trim_end_matches(':').strip_prefix('[')?.strip_suffix(']')?;
        // In lower case, `[config]` and `[log]` name a part of the program.
        let is_plain = name.eq_ignore_ascii_case("info") || name.bytes().all(|c| c.is_ascii_uppercase());
        Level::parse(name).filter(|&level| is_plain || level != Level::Info)
    })
}

/// Splits `program[pid]: message`. A version may follow the name of the program.
fn split_tag(text: &str) -> Option<(&str, &str)> {
    let (tag, message) = text.split_once(':')?;
    let plain = !tag.strip_prefix("-- ").unwrap_or(tag).contains(' ');
    let versioned =
        tag.split_once(' ').is_some_and(|(_, version)| version.starts_with(|c: char| c.is_ascii_digit()));
    let ends = message.is_empty() || message.starts_with(' ');
    (tag.len() <= MAX_NAME && !tag.is_empty() && ends && (plain || versioned)).then_some((tag, message))
}

/// A bracketed group at the start, with nested brackets, and what follows.
fn split_group(text: &str) -> Option<(&str, &str)> {
    if !text.starts_with('[') {
        return None;
    }
    let mut depth = 0;
    for (at, c) in text.bytes().enumerate().take(400) {
        match c {
            b'[' => depth += 1,
            b']' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some((&text[1..at], &text[at + 1..]));
        }
    }
    None
}

/// Finds the level among the next words, and takes the words before it as the origin.
fn read_level<'a>(rest: &mut &'a str, line: &mut Line<'a>, timed: bool) -> bool {
    let mut text = skip(rest, b" \t");
    let start = text.len();
    for _ in 0..if timed { MAX_WORDS } else { 1 } {
        let (word, after, closed) = match split_group(text) {
            Some((group, after)) => (group, after, true),
            None => {
                let word = first_word(text);
                let end = word.bytes().position(|c| matches!(c, b':' | b'|'));
                let word = &word[..end.unwrap_or(word.len())];
                (word, &text[word.len()..], false)
            }
        };
        let name = match word.as_bytes().first() {
            Some(b'<' | b'(' | b' ') => word.trim_matches(['<', '(', ' ', '>', ')']),
            _ => word.trim_ascii_end(),
        };
        let marked = closed || name.len() < word.len() || after.starts_with('|');
        let capitals = !name.is_empty() && name.bytes().all(|c| c.is_ascii_uppercase());
        let level = Level::parse(name)
            .filter(|_| marked || capitals || timed && after.starts_with([':', ' ']) && text.len() == start);
        let level = level.or_else(|| {
            letter_level(name).filter(|_| timed && (marked || line.pid.is_some() || after.starts_with('/')))
        });
        if let Some(level) = level {
            line.level = Some(level);
            // Only PostgreSQL writes two spaces there, and its own process after the time.
            if line.pid.is_some() && capitals && after.starts_with(":  ") {
                line.process = Some("postgres".into());
            }
            *rest = skip(after, b":| \t");
            return true;
        }
        if !timed || word.is_empty() {
            return false;
        }
        let next = skip(after, b" \t");
        let separated = next.starts_with("- ") || next.starts_with('|') || after.starts_with(',');
        if !closed && !is_origin(word) && !separated {
            return false;
        }
        if let Ok(pid) = word.parse() {
            line.pid = Some(pid);
        } else if closed {
            line.thread = Some(word.trim().into());
        } else if word.len() > 1 {
            line.component = Some(word.into());
        }
        text = skip(next, b"| ,:");
        text = skip(text.strip_prefix("- ").unwrap_or(text), b" ");
    }
    (line.thread, line.component, line.pid) = (None, None, None);
    false
}

fn letter_level(name: &str) -> Option<Level> {
    Some(match name {
        "V" | "T" => Level::Trace,
        "D" => Level::Debug,
        "I" => Level::Info,
        "W" => Level::Warning,
        "E" => Level::Error,
        "F" | "C" => Level::Critical,
        _ => return None,
    })
}

/// Reads the thread and the component after the level.
fn read_origin<'a>(rest: &mut &'a str, line: &mut Line<'a>) {
    let mut named = false;
    for _ in 0..MAX_WORDS {
        let text = skip(rest, b" \t");
        *rest = text;
        if let Some(after) =
            text.strip_prefix("- ").or_else(|| text.strip_prefix("--- ")).or_else(|| text.strip_prefix(": "))
        {
            *rest = after;
            continue;
        }
        if let Some((group, after)) = split_group(text) {
            if begins_message(group) {
                return;
            }
            // `[MY-010068] [Server]`
            if group.strip_prefix("MY-").is_some_and(|code| code.bytes().all(|c| c.is_ascii_digit())) {
                line.process = Some("mysqld".into());
            }
            line.thread = Some(group.trim().into());
            *rest = after;
            continue;
        }
        let word = first_word(text);
        let after = skip(&text[word.len()..], b" ");
        if let Ok(pid) = word.parse()
            && after.starts_with("---")
        {
            line.pid = Some(pid);
            *rest = after;
            continue;
        }
        if named {
            return;
        }
        let Some(length) = component_length(word, after) else { return };
        named = true;
        line.component = Some(word[..length].into());
        *rest = text[length..].trim_start_matches(':');
    }
}

/// `[client 10.0.0.1]` and `[instance: 17]` say what the message is about; `[main]` and `[http-8080 1]` don't.
fn begins_message(group: &str) -> bool {
    let letters = group.bytes().take_while(u8::is_ascii_lowercase).count();
    letters > 0 && [" ", ": ", "="].iter().any(|separator| group[letters..].starts_with(separator))
}

/// Length of the logger's name at the start of `word`, if it is one.
fn component_length(word: &str, after: &str) -> Option<usize> {
    // `app::run:` is one name.
    let end = word.bytes().enumerate().position(|(at, c)| {
        c == b':'
            && word.as_bytes().get(at + 1) != Some(&b':')
            && (at == 0 || word.as_bytes()[at - 1] != b':')
    });
    let name = &word[..end.unwrap_or(word.len())];
    let letters = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_' || c == '$');
    let plain = name.bytes().all(|c| {
        c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'$' | b'-' | b'/' | b'#' | b'@' | b':')
    });
    if !letters || !plain || name.len() > MAX_NAME || name.ends_with('.') {
        return None;
    }
    let camel =
        name.as_bytes().windows(2).any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
    let compound = camel || name.contains(['.', '_', '$', '/', ':']);
    if name.len() < word.len() {
        // `name: message`, or `name:message` of Python.
        return (compound || name == "root").then_some(name.len());
    }
    let separated = after.starts_with("- ") || after.starts_with(": ") || after.starts_with('[');
    (compound && separated || name.matches('.').count() > 1).then_some(name.len())
}
