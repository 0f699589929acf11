//! Reads the lines of one log as they are written, and finds what may explain a failure: known messages, errors, and
//! lines that are new or come unusually often.

use cluster_core::{
    alerting::rule_check::Absences,
    diagnosis::{Sign, SignKind},
    ledger::Cause,
    limits::clip,
    recovery::Facts,
    text::catalogue::signs,
    time::WallTime,
};
use holdfast_logs::{Level, Line, Rules, known::Severity, multiline::Joiner, secrets, watch};
use holdfast_peer::recording::LogCount;
use holdfast_workload::known_messages::{cause, meaning};

/// The most signs of one log at a time.
const SIGNS_MAX: usize = 4;
/// The longest text of one line in the recording.
const LINE_BYTES: usize = 160;

/// What all logs of one measurement say.
#[derive(Default)]
pub struct Output {
    pub signs: Vec<Sign>,
    pub logs: Vec<LogCount>,
    pub facts: Facts,
    pub absences: Absences,
}

#[derive(Default)]
pub struct Stream {
    joiner: Joiner,
    watcher: watch::Watcher,
}

impl Stream {
    /// `name`: the instance or the file. `lines`: what was written since the last call.
    pub fn read(&mut self, at: WallTime, name: &str, lines: &[String], rules: &Rules, output: &mut Output) {
        if lines.is_empty() {
            if let Some(event) = self.joiner.flush() {
                self.take_event(at, name, &event.text, rules, output);
            }
            return;
        }
        for line in lines {
            if let Some(event) = self.joiner.push(line) {
                self.take_event(at, name, &event.text, rules, output);
            }
        }
    }

    fn take_event(&mut self, at: WallTime, name: &str, event: &str, rules: &Rules, output: &mut Output) {
        let ms = i64::try_from(at.0).unwrap_or(i64::MAX);
        let notice = self.watcher.add(ms, event);
        let line = Line::parse(event.lines().next().unwrap_or_default());
        let is_error = line.level >= Some(Level::Error);
        if let Some(notice) = &notice {
            let template = clip(&notice.template, LINE_BYTES);
            output.logs.push(LogCount { source: name.to_owned(), template, count: notice.count });
        } else if is_error {
            let template = clip(&secrets::mask(&line.message), LINE_BYTES);
            match output.logs.iter_mut().find(|log| log.source == name && log.template == template) {
                Some(log) => log.count += 1,
                None => output.logs.push(LogCount { source: name.to_owned(), template, count: 1 }),
            }
        }
        if output.signs.iter().filter(|sign| sign.subject == name).count() >= SIGNS_MAX {
            return;
        }
        let sign = |cause, weight, text| Sign {
            kind: SignKind::Note,
            at,
            until: Some(at),
            cause,
            weight,
            subject: name.to_owned(),
            text,
        };
        let known = rules
            .find_in(&line, event)
            .filter(|found| is_error || found.severity != Severity::Info && line.may_tell_of_trouble());
        if let Some(found) = known {
            let text = signs::KNOWN_LINE.with(&[&name, &meaning(&found)]);
            output.signs.push(sign(cause(found.cause), 75, text));
        } else if let Some(notice) = notice {
            let what = match notice.kind {
                watch::Kind::New => signs::NEW_LINE,
                watch::Kind::Burst => signs::FREQUENT_LINE,
                watch::Kind::Errors => signs::MANY_ERRORS,
            };
            let line = clip(&notice.template, LINE_BYTES);
            output.signs.push(sign(Cause::Unknown, 0, what.with(&[&name, &line])));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_and_known_causes_are_named() {
        let (rules, mut stream, mut output) = (Rules::built_in(), Stream::default(), Output::default());
        let written = b"2026-01-01T10:00:00Z ERROR can't load cart 17\n2026-01-01T10:00:00Z INFO fine\n\
            2026-01-01T10:00:01Z ERROR write /srv/db: no space left on device\n2026-01-01T10:00:02Z INFO half a li";
        let mut reader = holdfast_logs::Reader::default();
        for bytes in [&written[..], b"ne\n", b""] {
            let mut lines = Vec::new();
            reader.read(bytes, &mut lines);
            stream.read(WallTime(5), "web/0", &lines, &rules, &mut output);
        }
        assert_eq!(output.logs.iter().map(|log| log.count).sum::<u32>(), 2, "{:?}", output.logs);
        let causes: Vec<Cause> = output.signs.iter().map(|sign| sign.cause).collect();
        assert_eq!(causes, [Cause::DiskFull]);
        assert!(output.signs[0].text.starts_with("web/0 says: no space is left"), "{}", output.signs[0].text);
    }
}
