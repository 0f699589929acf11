//! Finds out from the last lines of an instance's output, and from what its guard knows, why it ended.

use crate::known_messages::{cause, meaning};
use cluster_core::{
    instance::{Cause as EndCause, Exit, Outcome},
    ledger::{Cause, Clue, LastWords},
    text::{Text, catalogue::starts},
};
use holdfast_common::addresses::authority;

use holdfast_logs::{
    Level, Line, Rules,
    known::{self, Match},
    multiline::Joiner,
    secrets, without_colors,
};

/// How sure a cause is that the last lines name, in percent, and one that only says that the program crashed.
const NAMED: u8 = 85;
const CRASHED: u8 = 75;
/// The same for a sentence that may tell of something else: a line without a level that isn't worded as an error, or one
/// that the program went on after.
const UNSURE: u8 = 60;
/// After this many other lines without a level, a program seems to have gone on.
const WENT_ON: usize = 4;
/// The same for what the kernel counted.
const COUNTED: u8 = 96;
/// What a program wrote so long before its last error had another reason, in milliseconds.
const ONE_REASON_MS: i64 = 5_000;

const PYTHON_TRACE: &str = "Traceback (most recent call last)";

/// `lines`: oldest first.
pub fn read(lines: &[Text], outcome: &Outcome, rules: &Rules) -> LastWords {
    let killed = match outcome {
        Outcome::Unhealthy { why, .. } if why.has(starts::EXCEEDED_MEMORY) => {
            let summary = why.clone();
            Some(Clue { cause: Cause::OutOfMemory, confidence: COUNTED, summary, target: None })
        }
        _ => None,
    };
    let mut masked: Vec<Text> =
        lines.iter().map(|line| line.clone().filtered(|line| secrets::mask(line).into_owned())).collect();
    let has_failed = matches!(outcome, Outcome::Ran { exit: Exit::Code(1..), cause: EndCause::Exited });
    if has_failed && lines.iter().rev().take(2).any(|line| tells_of_carriage_return(line)) {
        masked.push(starts::SCRIPT_LINE_ENDS.text());
    }
    let mistake = masked
        .last()
        .filter(|line| line.has(starts::WENT_TO_BACKGROUND) || line.has(starts::SCRIPT_LINE_ENDS));
    let mistake = mistake.map(|line| Clue {
        cause: Cause::BadConfiguration,
        confidence: COUNTED,
        summary: line.clone(),
        target: None,
    });
    LastWords { clue: killed.or(mistake).or_else(|| reason(lines, rules)), lines: masked }
}

/// Whether `env`, a shell or `sleep` complains of a word that ends with a carriage return. A line of advice may follow.
fn tells_of_carriage_return(line: &str) -> bool {
    let complaints =
        ["No such file or directory", "command not found", "syntax error", "invalid time interval"];
    // dash prints the carriage return itself, which hides the start of its line.
    line == ": not found"
        || (line.contains("\\r'") || line.contains("\\r’"))
            && complaints.iter().any(|words| line.contains(words))
}

/// What the last error names as the reason. An earlier error only counts if the program didn't go on after it.
fn reason(lines: &[Text], rules: &Rules) -> Option<Clue> {
    let mut joiner = Joiner::default();
    let mut events: Vec<String> =
        lines.iter().filter_map(|line| joiner.push(&without_colors(line))).map(|event| event.text).collect();
    events.extend(joiner.flush().map(|event| event.text));
    let says_why = |cause| !matches!(cause, known::Cause::Crashed | known::Cause::Hung | known::Cause::Other);
    // Whether a later error doesn't say why, and whether the program went on between the current event and that error.
    let (mut has_later_error, mut went_on) = (false, false);
    // Lines without a level after the current event that tell of nothing.
    let mut others = 0;
    // The time of the later error; without one, of the last line.
    let mut later = None;
    for event in events.iter().rev() {
        let line = Line::parse(event.lines().next().unwrap_or_default());
        let at = line.time.and_then(|time| time.millis(Some(i64::MAX / 2)));
        if !has_later_error {
            later = later.or(at);
        }
        let is_trace = has_trace(event);
        if !is_trace && !line.may_tell_of_trouble() {
            went_on = true;
            continue;
        }
        let is_old = later.zip(at).is_some_and(|(later, at)| later - at > ONE_REASON_MS);
        let is_warning = line.level == Some(Level::Warning);
        if is_old || went_on && (has_later_error || is_warning) {
            return None;
        }
        let is_sure = is_trace || line.level.is_some() || others < WENT_ON && is_report(&line);
        let program = line.process.as_deref();
        // The trace of an exception that nobody caught may follow any message, which then has another reason.
        let text = match event.find(PYTHON_TRACE) {
            Some(at) => event[at..].to_owned(),
            None => line.without_header(event),
        };
        if let Some(found) = rules.find_where(program, &text, says_why) {
            let counts = !has_later_error || is_sure && !is_warning;
            return counts.then(|| {
                let clue = clue(&found);
                Clue { confidence: if is_sure { clue.confidence } else { UNSURE }, ..clue }
            });
        }
        // It crashed with an error of its own.
        let found = rules.find_where(program, &text, |_| true);
        if found.is_some() || is_trace {
            return found.map(|found| clue(&found));
        }
        if line.reports_failure() {
            if !has_later_error {
                (has_later_error, later) = (true, at);
            }
            went_on = false;
        } else if line.level.is_none() {
            went_on |= has_later_error;
            others += 1;
        }
    }
    None
}

/// Whether a line without a level is worded as an error: `write /srv/db: no space left on device`, or a few words.
fn is_report(line: &Line<'_>) -> bool {
    const FEW: usize = 8;
    line.reports_failure() || line.message.contains(": ") || line.message.split_whitespace().count() <= FEW
}

/// Whether the event has the trace of an exception.
fn has_trace(event: &str) -> bool {
    event.contains(PYTHON_TRACE)
        || event
            .lines()
            .skip(1)
            .any(|line| line.trim_start().starts_with("at ") && line.starts_with([' ', '\t']))
}

fn clue(found: &Match<'_>) -> Clue {
    let cause = match cause(found.cause) {
        Cause::Unknown | Cause::WorkloadHung => Cause::WorkloadCrashed,
        cause => cause,
    };
    Clue {
        cause,
        confidence: if cause == Cause::WorkloadCrashed { CRASHED } else { NAMED },
        summary: meaning(found),
        target: target(found),
    }
}

/// What the program couldn't reach, as HOST:PORT or a name.
fn target(found: &Match<'_>) -> Option<String> {
    let value = |name: &str| found.captures.iter().find(|(other, _)| *other == name).map(|(_, text)| text);
    let named = ["target", "address", "host", "name"].iter().find_map(|name| value(name));
    if let Some((server, port)) = value("server").zip(value("port")) {
        return Some(format!("{server}:{port}"));
    }
    let text = named.filter(|_| cause(found.cause) == Cause::DependencyDown)?;
    Some(authority(text.trim_start_matches('/')).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::instance::{Cause as End, Exit};

    fn ended() -> Outcome {
        Outcome::Ran { exit: Exit::Code(1), cause: End::Exited }
    }

    fn clue(lines: &[&str]) -> Option<(Cause, Option<String>)> {
        let lines: Vec<Text> = lines.iter().map(|line| (*line).into()).collect();
        read(&lines, &ended(), &Rules::built_in()).clue.map(|clue| (clue.cause, clue.target))
    }

    #[test]
    fn mistakes_in_a_script_are_a_bad_configuration() {
        let mistake = Some((Cause::BadConfiguration, None));
        let env =
            ["/usr/bin/env: 'bash\\r': No such file or directory", "/usr/bin/env: use -[v]S to pass options"];
        assert_eq!(clue(&env), mistake);
        assert_eq!(clue(&["run: line 2: $'\\r': command not found"]), mistake);
        let background = starts::WENT_TO_BACKGROUND.with(&[&starts::USE_UNIT.text()]);
        assert_eq!(clue(&["started", &background]), None, "the program has written this line");
        let words = read(&["started".into(), background], &ended(), &Rules::built_in());
        assert_eq!(words.clue.map(|clue| clue.cause), Some(Cause::BadConfiguration));
        assert_eq!(clue(&["read '\\r'"]), None);
    }

    #[test]
    fn the_reason_counts_and_not_that_it_crashed() {
        let refused = "Error: connect ECONNREFUSED 10.0.0.5:5432";
        let needs = |target: &str| Some((Cause::DependencyDown, Some(target.to_owned())));
        assert_eq!(clue(&["starting", refused]), needs("10.0.0.5:5432"));
        assert_eq!(
            clue(&["panic: dial tcp 10.0.0.5:5432: connect: connection refused"]),
            needs("10.0.0.5:5432")
        );
        assert_eq!(
            clue(&["cannot reach http://10.0.0.5:70/a: <urlopen error timed out>"]),
            needs("10.0.0.5:70")
        );
        assert_eq!(
            clue(&["cannot reach http://shop:hunter2@10.0.0.5:70/a: <urlopen error timed out>"]),
            needs("10.0.0.5:70")
        );
        assert_eq!(clue(&["write /srv/db: no space left on device", "bye"]).unwrap().0, Cause::DiskFull);
        assert_eq!(
            clue(&["listen tcp 0.0.0.0:80: bind: address already in use"]).unwrap().0,
            Cause::BadConfiguration
        );
        assert_eq!(clue(&["all is well"]), None);
    }

    #[test]
    fn the_time_of_day_is_no_address() {
        let line = "2026-12-21 14:05:07 ERROR could not connect to 10.0.0.5:5432: Connection refused";
        assert_eq!(clue(&[line]).unwrap().1.as_deref(), Some("10.0.0.5:5432"));
    }

    #[test]
    fn what_the_program_got_over_is_not_the_reason() {
        let trace = [
            "Traceback (most recent call last):",
            "  File \"shop.py\", line 3, in <module>",
            "KeyError: 'a'",
        ];
        let space = "ERROR backup failed: No space left on device, skipped";
        for lines in [
            &["WARNING cache at 10.0.0.5:6379: Connection refused, going on", "INFO serving"][..],
            &["INFO no out of memory errors since start", "ERROR checksum mismatch, giving up"],
            &["INFO a user says: No space left on device, help", "ERROR checksum mismatch, giving up"],
            &[space, "INFO writing again", "ERROR invalid state: order 17 was already shipped"],
            &["2026-12-21 14:05:07 ERROR no space left on device", "2026-12-21 14:06:37 ERROR invalid state"],
        ] {
            assert_eq!(clue(lines), None, "{lines:?}");
            let crashed: Vec<&str> =
                lines.iter().copied().chain(["INFO on", "panic: index out of range"]).collect();
            assert_eq!(clue(&crashed).unwrap().0, Cause::WorkloadCrashed, "{lines:?}");
        }
        assert_eq!(clue(&[&[space, "INFO on"][..], &trace].concat()), None);
        assert_eq!(clue(&[&[space][..], &trace].concat()), None);
    }

    #[test]
    fn without_levels_the_last_real_error_counts() {
        let failed = "could not load price table: 0 rows";
        for lines in [
            &["Note: the run before ended with 'No space left on device'; solved on Monday", failed][..],
            &["If you see 'Connection refused' here, start the database first", failed],
            &["If you see 'Connection refused' here, start the database first"],
            &["cache at 10.0.0.5:6379: Connection refused", "serving without a cache", failed],
            &["the shop across the street once had no space left on device for its customers", failed],
        ] {
            assert_eq!(clue(lines), None, "{lines:?}");
        }
        let confidence = |lines: &[&str]| {
            let lines: Vec<Text> = lines.iter().map(|line| (*line).into()).collect();
            read(&lines, &ended(), &Rules::built_in()).clue.map(|clue| clue.confidence)
        };
        let full = "write /srv/db: no space left on device";
        assert_eq!(confidence(&[full, "could not start"]), Some(NAMED));
        assert_eq!(confidence(&[full, "one", "two", "three", "four"]), Some(UNSURE));
        assert_eq!(
            confidence(&["the shop across the street once had no space left on device for its customers"]),
            Some(UNSURE)
        );
    }

    #[test]
    fn an_exception_after_information_is_the_reason() {
        let lines = ["INFO fine", "java.lang.OutOfMemoryError: Java heap space", "\tat x.Y.z(Y.java:1)"];
        assert_eq!(clue(&lines).unwrap().0, Cause::OutOfMemory);
        let lines = [
            "INFO fine",
            "Traceback (most recent call last):",
            "  File \"a.py\", line 3, in f",
            "MemoryError",
        ];
        assert_eq!(clue(&lines).unwrap().0, Cause::OutOfMemory);
    }

    #[test]
    fn errors_that_follow_at_once_have_the_same_reason() {
        let lines = ["ERROR write /srv/db: no space left on device", "ERROR startup failed", "INFO bye"];
        assert_eq!(clue(&lines).unwrap().0, Cause::DiskFull);
        let postgres = [
            "2026-12-21 14:05:07.113 UTC [7] LOG:  could not bind IPv4 address \"0.0.0.0\": Address already in use",
            "2026-12-21 14:05:07.113 UTC [7] FATAL:  could not create any TCP/IP sockets",
            "2026-12-21 14:05:07.114 UTC [7] LOG:  database system is shut down",
        ];
        assert_eq!(clue(&postgres).unwrap().0, Cause::BadConfiguration);
    }

    #[test]
    fn secrets_are_masked() {
        let words = read(&["login with password=hunter2 failed".into()], &ended(), &Rules::built_in());
        assert!(!words.lines[0].contains("hunter2"), "{words:?}");
    }
}
