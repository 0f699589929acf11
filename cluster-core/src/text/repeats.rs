//! Finds what is said again and again, so that messages, stories and lists of events can say it once, with a count.

use std::collections::BTreeMap;

/// Fewer events than this stay apart.
pub const EVENTS_LEAST: usize = 3;
/// An event repeats another one only within this time.
const EVENTS_WITHIN_MS: u64 = 15 * 60 * 1_000;
/// Words before a number that only counts.
const COUNTERS: [&str; 2] = ["generation ", "attempt "];
/// Words before a process id, and before a time that is written as one number.
const PROCESS_WORDS: [&str; 4] = ["pid", "tid", "process", "thread"];
const TIME_WORDS: [&str; 4] = ["t", "ts", "time", "timestamp"];
const UNITS: [&str; 4] = ["ms", "s", "min", "h"];
/// The outcomes of steps that haven't helped.
const IN_VAIN: [&str; 3] = ["superseded", "gave_up", "paged"];

/// Items that say the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Repeated<'a, T> {
    pub first: &'a T,
    pub last: &'a T,
    pub count: usize,
}

/// One entry for all items with the same key, at the place of the first one.
pub fn fold<'a, T, K: Ord>(
    items: impl IntoIterator<Item = &'a T>,
    key: impl Fn(&'a T) -> K,
) -> Vec<Repeated<'a, T>> {
    groups(items, key, |_, _| true).iter().map(|group| repeated(group)).collect()
}

/// One entry for all lines with the same [`likeness`].
#[must_use]
pub fn fold_lines<T: AsRef<str>>(lines: &[T]) -> Vec<Repeated<'_, T>> {
    fold(lines, |line| likeness(line.as_ref()))
}

/// Replaces consecutive lines with the same [`likeness`] by the last one and their count.
#[must_use]
pub fn fold_output(lines: &[String]) -> Vec<String> {
    let told = |row: &[String]| match row {
        [.., last] if row.len() > 1 => format!("{last}  [×{}]", row.len()),
        _ => row.concat(),
    };
    lines
        .chunk_by(|one, other| !one.trim().is_empty() && likeness(one) == likeness(other))
        .map(told)
        .collect()
}

/// The steps of a recovery, in their order. Steps in a row that haven't helped are one part. The first step and the last two
/// stay apart: they tell how it began, and how things are.
pub fn fold_steps<T>(steps: &[T], outcome: impl Fn(&T) -> &str) -> Vec<&[T]> {
    let (first, rest) = steps.split_at(steps.len().min(1));
    let (middle, last) = rest.split_at(rest.len().saturating_sub(2));
    let is_in_vain = |step: &T| IN_VAIN.contains(&outcome(step));
    let middle = middle.chunk_by(|one, other| is_in_vain(one) && is_in_vain(other));
    first.chunks(1).chain(middle).chain(last.chunks(1)).collect()
}

/// As [`fold`], for events in the order of their times, or the reverse. A pause begins a new entry.
pub fn fold_events<'a, T, K: Ord>(
    items: impl IntoIterator<Item = &'a T>,
    key: impl Fn(&'a T) -> K,
    time_ms: impl Fn(&T) -> u64,
) -> Vec<Repeated<'a, T>> {
    let is_near = |one: &T, other: &T| time_ms(one).abs_diff(time_ms(other)) <= EVENTS_WITHIN_MS;
    let mut entries = BTreeMap::new();
    for group in groups(items, key, is_near) {
        let together = if group.len() < EVENTS_LEAST { 1 } else { group.len() };
        entries.extend(group.chunks(together).map(|part| (part[0].0, repeated(part))));
    }
    entries.into_values().collect()
}

/// Items with their places. No group is empty.
fn groups<'a, T, K: Ord>(
    items: impl IntoIterator<Item = &'a T>,
    key: impl Fn(&'a T) -> K,
    is_near: impl Fn(&T, &T) -> bool,
) -> Vec<Vec<(usize, &'a T)>> {
    let (mut groups, mut newest) = (Vec::<Vec<(usize, &T)>>::new(), BTreeMap::new());
    for (place, item) in items.into_iter().enumerate() {
        let group = newest.entry(key(item)).or_insert(groups.len());
        if !groups.get(*group).and_then(|group| group.last()).is_some_and(|(_, last)| is_near(last, item)) {
            *group = groups.len();
            groups.push(Vec::new());
        }
        groups[*group].push((place, item));
    }
    groups
}

fn repeated<'a, T>(group: &[(usize, &'a T)]) -> Repeated<'a, T> {
    Repeated { first: group[0].1, last: group[group.len() - 1].1, count: group.len() }
}

/// The text without what changes from one repetition to the next: times, durations, process ids and counters. Names, IP
/// addresses and all other numbers, such as exit codes, ports and the ids of orders, stay.
#[must_use]
pub fn likeness(text: &str) -> String {
    let is_of_number = |c: char| c.is_ascii_digit() || "-:./,+TZ".contains(c);
    let (mut like, mut rest) = (String::new(), text);
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (before, from) = rest.split_at(start);
        let (number, after) = from.split_at(from.find(|c| !is_of_number(c)).unwrap_or(from.len()));
        let unit = after.trim_start().split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        let is_of_name = before.trim_end_matches(['-', '_']).ends_with(char::is_alphabetic);

        let is_address = number.trim_end_matches('.').matches('.').count() == 3;
        like.push_str(before);
        if !is_of_name && UNITS.contains(&unit) {
            rest = &after.trim_start()[unit.len()..];
            continue;
        }
        let is_counter = COUNTERS.iter().any(|word| before.ends_with(word));
        let head = &text[..text.len() - from.len()];
        let varies = is_counter || is_time(head, number) || is_process_id(head, number, after);
        if is_of_name || is_address || !varies {
            like.push_str(number);
        }
        rest = after;
    }
    like + rest
}

/// Whether the number has a time of day, or counts from the epoch or the boot. `head` is the text before it.
fn is_time(head: &str, number: &str) -> bool {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let has_clock = number.split(':').skip(1).any(|part| digits(part) == 2);
    let is_epoch = number.starts_with(['1', '2']) && matches!(digits(number), 10 | 13 | 16 | 19);
    let is_uptime = head.trim_end().ends_with('[') && number.contains('.');
    let begins_line = matches!(head.trim(), "" | "[");
    has_clock || is_uptime || is_epoch && begins_line || ends_with_word(head, &TIME_WORDS)
}

/// `pid=12`, syslog's `cron[12]:`, `[12]` after a time, nginx's `12#12:` and Redis's `12:M`.
fn is_process_id(head: &str, number: &str, after: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let follows_time = |head: &str| !head.trim_end().ends_with(char::is_lowercase);
    let is_in_brackets = head
        .strip_suffix('[')
        .is_some_and(|head| after.starts_with("]:") || after.starts_with(']') && follows_time(head));
    let is_of_nginx = after.strip_prefix('#').is_some_and(|rest| rest.starts_with(is_digit))
        || head.strip_suffix('#').is_some_and(|rest| rest.ends_with(is_digit));
    let is_of_redis = number.ends_with(':') && ["M ", "S ", "C "].iter().any(|role| after.starts_with(role));
    is_in_brackets || is_of_nginx || is_of_redis || ends_with_word(head, &PROCESS_WORDS)
}

fn ends_with_word(text: &str, words: &[&str]) -> bool {
    let last = text.trim_end_matches([' ', '=', ':', '"']).rsplit(|c: char| !c.is_alphanumeric()).next();
    last.is_some_and(|last| words.iter().any(|word| word.eq_ignore_ascii_case(last)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_counters_make_no_difference() {
        for (one, other) in [
            ("2026-12-26T19:29:05.12Z ERROR no db1", "2026-12-27T01:02:03.99Z ERROR no db1"),
            (r#"{"ts":1798313345.1,"msg":"no"}"#, r#"{"ts":1798313346.7,"msg":"no"}"#),
            ("nginx[1234]: bind failed", "nginx[98765]: bind failed"),
            ("[emerg] 812#812: no", "[emerg] 1813#1813: no"),
            ("14:05:07.113 UTC [7] FATAL: no", "14:05:09.001 UTC [1207] FATAL: no"),
            ("7:M 30 Dec 2026 09:00:01.120 # no", "1207:M 30 Dec 2026 09:00:02.120 # no"),
            ("[ 12.345678] killed PID 1234", "[ 13.000001] killed PID 1240"),
            ("restarts in 500 ms", "restarts in 1.5 s"),
            ("db on n1, generation 9", "db on n1, generation 10"),
        ] {
            assert_eq!(likeness(one), likeness(other));
        }
        for (one, other) in [
            ("exited with code 3", "exited with code 137"),
            ("no route to 10.0.0.5:5432", "no route to 10.0.0.6:5432"),
            ("no route to db1:5432", "no route to db2:5432"),
            ("host-1001 is dead", "host-1002 is dead"),
            ("order 1001 failed", "order 1002 failed"),
            ("order #1798313345: failed", "order #1798313346: failed"),
            ("order [1001] failed", "order [1002] failed"),
            ("can't bind :8080", "can't bind :8081"),
            ("ERROR 1045 (28000)", "ERROR 2002 (28000)"),
            ("refund of 19.99 failed", "refund of 24.50 failed"),
            ("状态 502", "状态 404"),
        ] {
            assert_ne!(likeness(one), likeness(other));
        }
    }

    #[test]
    fn steps_and_output_keep_their_order() {
        let steps = ["superseded", "superseded", "gave_up", "paged", "lost", "superseded", "gave_up", ""];
        let lengths =
            |steps| fold_steps(steps, |step: &&str| step).iter().map(|part| part.len()).collect::<Vec<_>>();
        assert_eq!(
            [lengths(&steps), lengths(&steps[..2]), lengths(&[])],
            [vec![1, 3, 1, 1, 1, 1], vec![1, 1], vec![]]
        );
        let lines = ["12:00:01 no", "12:00:02 no", "bye", "12:00:03 no"].map(str::to_owned);
        assert_eq!(fold_output(&lines), ["12:00:02 no  [×2]", "bye", "12:00:03 no"]);
    }

    #[test]
    fn events_are_folded_if_they_are_many_and_close_together() {
        let events = [("a", 0), ("b", 1), ("a", 2), ("c", 3), ("b", 4), ("a", 5), ("a", 60)];
        let folded = fold_events(&events, |(what, _)| *what, |(_, minute)| minute * 60_000);
        let told: Vec<_> = folded.iter().map(|r| (r.first.0, r.first.1, r.last.1, r.count)).collect();
        assert_eq!(told, [("a", 0, 5, 3), ("b", 1, 1, 1), ("c", 3, 3, 1), ("b", 4, 4, 1), ("a", 60, 60, 1)]);
    }
}
