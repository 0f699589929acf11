//! Joins the lines of one event: a message and the stack trace after it.

use crate::container::{Assembler, Stored, Whole};
use crate::{Level, Line};

/// Lines of one event. Further ones begin another event.
pub const MAX_LINES: usize = 2000;
/// Bytes of one event. What exceeds them is left out.
pub const MAX_BYTES: usize = 64 * 1024;

/// Spaces that may pad a message. Four are an indentation.
const MAX_PADDING: usize = 3;

/// A message with its continuation lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The lines, separated by `\n`.
    pub text: String,
    pub lines: usize,
    /// Whether text was left out because of [`MAX_BYTES`].
    pub truncated: bool,
}

/// Joins lines as they arrive.
///
/// An event is complete when the next one begins, so call [`Joiner::flush`] after a short pause in the input.
/// Of the lines that a container runtime stores, only the first one of an event keeps the runtime's header.
#[derive(Debug, Default)]
pub struct Joiner {
    assembler: Assembler,
    event: Option<Event>,
    follower: Follower,
}

impl Joiner {
    /// Adds a line without its line break. Returns the previous event if the line begins a new one.
    pub fn push(&mut self, line: &str) -> Option<Event> {
        self.assembler.add(line).ok().and_then(|whole| self.push_whole(&whole))
    }

    fn push_whole(&mut self, whole: &Whole<'_>) -> Option<Event> {
        let written = Stored::parse(&whole.line).map_or(&*whole.line, |stored| stored.text);
        let continues = self.follower.continues(written, &Line::parse(written));
        match &mut self.event {
            Some(event) if continues => {
                let line = written;
                event.lines += whole.parts;
                let room = (MAX_BYTES - event.text.len()).saturating_sub(1);
                let end = line.floor_char_boundary(room);
                event.truncated |= end < line.len();
                if room > 0 {
                    event.text.push('\n');
                    event.text.push_str(&line[..end]);
                }
                None
            }
            _ => {
                let line = &*whole.line;
                let end = line.floor_char_boundary(MAX_BYTES);
                self.event.replace(Event {
                    text: line[..end].to_owned(),
                    lines: whole.parts,
                    truncated: end < line.len(),
                })
            }
        }
    }

    /// Takes the event that isn't complete yet, or else the beginning of a long line whose end a container runtime didn't
    /// store yet.
    pub fn flush(&mut self) -> Option<Event> {
        if self.event.is_none()
            && let Some(whole) = self.assembler.take_begun()
        {
            self.push_whole(&whole);
        }
        self.follower = Follower::default();
        self.event.take()
    }
}

/// Decides for each line whether it continues the event before it.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// Lines of the event so far.
    lines: usize,
    /// Whether its first line has a header and is a warning or an error.
    is_problem: bool,
    /// The most spaces before a line that begins another event. Some programs pad their messages.
    padding: usize,
    trace: Trace,
}

/// What the event contains so far.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Trace {
    #[default]
    None,
    /// Frames of Java, JavaScript, C# and others: indented, with a few lines between that are known.
    Frames,
    /// Frames of Python. The exception follows them.
    Python,
    /// After the exception. Another trace may follow.
    PythonDone,
    Go,
    /// The message of a Rust panic is on the next line.
    Rust,
}

impl Follower {
    /// `parsed` is the same line.
    pub fn continues(&mut self, line: &str, parsed: &Line<'_>) -> bool {
        let line = line.trim_end();
        let is_next = !parsed.has_header() && (1..MAX_LINES).contains(&self.lines);
        let next = if is_next { self.next(line) } else { None };
        match next {
            Some(trace) => {
                self.trace = trace;
                self.lines += 1;
            }
            None => {
                self.trace = begin(line);
                self.is_problem = parsed.has_header() && parsed.level >= Some(Level::Warning);
                self.padding = padding(line, parsed);
                self.lines = 1;
            }
        }
        next.is_some()
    }

    /// The state after `line` if it continues the event.
    fn next(&self, line: &str) -> Option<Trace> {
        let text = line.trim_start();
        let indented = text.len() < line.len();
        if text.is_empty() {
            return (self.trace != Trace::None).then_some(self.trace);
        }
        // A trace belongs to the logged problem before it. After other messages, it's an error of its own.
        let logged = self.is_problem && self.lines == 1;
        if text.starts_with("Traceback (most recent call last)") {
            return (indented || logged || self.trace == Trace::PythonDone).then_some(Trace::Python);
        }
        if logged && is_exception(text) {
            return Some(Trace::Frames);
        }
        if indented {
            let frame = text.starts_with("at ") || text.starts_with("from ");
            if !frame && self.trace == Trace::None && self.lines == 1 && is_padded(line, self.padding) {
                return None;
            }
            return Some(if frame && self.trace == Trace::None { Trace::Frames } else { self.trace });
        }
        match self.trace {
            Trace::Python => return Some(Trace::PythonDone),
            Trace::PythonDone
                if text.starts_with("During handling of ") || text.starts_with("The above exception ") =>
            {
                return Some(Trace::PythonDone);
            }
            Trace::Go if is_go_frame(text) => return Some(Trace::Go),
            Trace::Rust => return Some(Trace::Frames),
            Trace::Frames if text == "}" || text.starts_with("- /") => return Some(Trace::Frames),
            _ => {}
        }
        let known = [
            "Caused by: ",
            "Suppressed: ",
            "Stack trace:",
            "Require stack:",
            "stack backtrace:",
            "note: run with `RUST_BACKTRACE",
        ];
        let more = text.starts_with("... ") && text.ends_with(" more");
        (known.iter().any(|start| text.starts_with(start)) || more || is_numbered_frame(text))
            .then_some(Trace::Frames)
    }
}

/// How many spaces may stand before the message after this line, which begins an event.
fn padding(line: &str, parsed: &Line<'_>) -> usize {
    // Where messages have headers, a line without one is no message.
    if parsed.has_header() || line.ends_with([':', '{', '[', '(', ',', '\\']) {
        return 0;
    }
    let own = line.len() - line.trim_start_matches(' ').len();
    own.max(if parsed.level.is_some() { 1 } else { MAX_PADDING })
}

/// Whether the line is a message after at most `padding` spaces. After several, it must look like no code or setting.
fn is_padded(line: &str, padding: usize) -> bool {
    let text = line.trim_start_matches(' ');
    let spaces = line.len() - text.len();
    let is_sentence = || {
        text.starts_with(char::is_alphanumeric)
            && !text.ends_with([';', '{', '}', ')'])
            && text.split(' ').nth(2).is_some()
    };
    (1..=padding).contains(&spaces)
        && !text.starts_with(char::is_whitespace)
        && (spaces == 1 || is_sentence())
}

fn begin(line: &str) -> Trace {
    // Looks at one byte of most lines.
    match line.as_bytes() {
        [.., b':'] if line.ends_with("Traceback (most recent call last):") => Trace::Python,
        [b'p', ..] if line.starts_with("panic: ") => Trace::Go,
        [b'f', ..] if line.starts_with("fatal error: ") => Trace::Go,
        [b't', ..] if line.starts_with("thread '") && line.contains(" panicked at ") => Trace::Rust,
        _ if is_exception(line) => Trace::Frames,
        _ => Trace::None,
    }
}

/// Whether a line without a header is the first one of an exception or a panic.
pub(crate) fn begins_trace(line: &str) -> bool {
    const BEGINNINGS: [&str; 4] = [
        "Exception in thread ",
        "Unhandled exception",
        "PHP Fatal error: ",
        "Traceback (most recent call last):",
    ];
    match line.as_bytes().first() {
        Some(b'E' | b'U' | b'P' | b'T') if BEGINNINGS.iter().any(|start| line.starts_with(start)) => true,
        _ => begin(line) != Trace::None,
    }
}

/// Whether a line only announces the trace of a Python exception, which stands in the first line that isn't indented.
pub(crate) fn announces_trace(line: &str) -> bool {
    line.starts_with("Traceback (most recent call last)")
}

/// Whether a line after such an announcement is the exception.
pub(crate) fn ends_trace(line: &str) -> bool {
    !line.is_empty() && !line.starts_with([' ', '\t'])
}

/// `goroutine 1 [running]:`, `main.run(0x1)`, `created by main.main`, `[signal SIGSEGV: …`, `exit status 2`
fn is_go_frame(text: &str) -> bool {
    let call = text.split('(').next().is_some_and(|name| name.len() < text.len() && !name.contains(' '));
    ["goroutine ", "created by ", "[signal ", "exit status ", "panic: "]
        .iter()
        .any(|start| text.starts_with(start))
        || call && text.contains('.') && text.ends_with([')', '}'])
}

/// `java.io.IOException: no disk`
fn is_exception(text: &str) -> bool {
    let name = &text[..text.bytes().position(|c| matches!(c, b':' | b' ')).unwrap_or(text.len())];
    let is_class = || {
        name.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'$'))
            && name
                .rsplit('.')
                .next()
                .is_some_and(|class| class.starts_with(|c: char| c.is_ascii_uppercase()))
    };
    (name.ends_with("Exception") || name.ends_with("Error"))
        && (text.len() == name.len() || text[name.len()..].starts_with(':'))
        && is_class()
}

/// `#0 /srv/index.php(12): run()`
fn is_numbered_frame(text: &str) -> bool {
    let Some(after) = text.strip_prefix('#') else { return false };
    let digits = after.bytes().take_while(u8::is_ascii_digit).count();
    digits > 0 && after[digits..].starts_with(' ')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join(text: &str) -> Vec<usize> {
        let mut joiner = Joiner::default();
        let mut events: Vec<_> = text.lines().filter_map(|line| joiner.push(line)).collect();
        events.extend(joiner.flush());
        assert_eq!(events.iter().map(|event| &*event.text).collect::<Vec<_>>().join("\n"), text.trim_end());
        events.iter().map(|event| event.lines).collect()
    }

    #[test]
    fn joins_java() {
        let text = "\
2024-01-02 03:04:05 ERROR it failed
java.lang.RuntimeException: it failed
\tat com.example.App.run(App.java:7)
Caused by: java.io.IOException: no disk
\tat com.example.Disk.read(Disk.java:9)
\t... 12 more
2024-01-02 03:04:06 INFO next
Exception in thread \"main\" java.lang.Error
    at com.example.App.main(App.java:3)
";
        assert_eq!(join(text), [6, 1, 2]);
    }

    #[test]
    fn joins_python() {
        let text = "\
2024-01-02 03:04:05 ERROR it failed
Traceback (most recent call last):
  File \"run.py\", line 3, in <module>
    run()
KeyError: 'a'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File \"run.py\", line 5, in <module>
    stop()
ValueError: b
ready
";
        assert_eq!(join(text), [12, 1]);
    }

    #[test]
    fn a_trace_after_information_is_an_event_of_its_own() {
        let java = "java.lang.OutOfMemoryError: Java heap space\n\tat x.Y.z(Y.java:1)\n";
        let python = "Traceback (most recent call last):\n  File \"a.py\", line 3, in f\nMemoryError\n";
        let node =
            "Error: Cannot find module 'a'\nRequire stack:\n- /b.js\n    at c (d:1:2) {\n  code: 'E'\n}\n";
        for (trace, lines) in [(java, 2), (python, 3), (node, 6)] {
            for (before, expected) in [
                ("2024-01-02 03:04:05 INFO fine", &[1, lines, 1][..]),
                ("2024-01-02 03:04:05 fine", &[1, lines, 1]),
                ("fine", &[1, lines, 1]),
                ("2024-01-02 03:04:05 WARN slow", &[1 + lines, 1]),
                ("2024-01-02 03:04:05 ERROR it failed", &[1 + lines, 1]),
            ] {
                let text = format!("{before}\n{trace}2024-01-02 03:04:06 INFO next");
                assert_eq!(join(&text), expected, "{text}");
            }
            let line = Line::parse(trace.lines().next().unwrap());
            assert_eq!((line.level, line.has_header()), (Some(Level::Error), false), "{trace}");
        }
    }

    #[test]
    fn joins_panics() {
        let text = "\
panic: runtime error: index out of range [3] with length 3

goroutine 1 [running]:
main.run(0x3)
\t/src/main.go:7 +0x1d
main.main()
\t/src/main.go:3 +0x1d
exit status 2
thread 'main' panicked at src/main.rs:3:5:
it failed
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
next
";
        assert_eq!(join(text), [8, 3, 1]);
    }

    #[test]
    fn leaves_other_lines_apart() {
        assert_eq!(join("one\ntwo\n\nthree\n2024-01-02 03:04:05 INFO four\n"), [1, 1, 1, 1, 1]);
    }

    #[test]
    fn a_padded_message_is_no_continuation() {
        assert_eq!(join("ready\n sensor is on\n  12 alarms are set\n one\n"), [1, 1, 1, 1]);
        assert_eq!(join("settings:\n port is 80\n host is a\nnext\n    its detail is here\n"), [3, 2]);
        assert_eq!(
            join("2024-01-02 03:04:05 ERROR bad query\n select 1\nit failed\n at a.B.c(B.java:1)\n"),
            [2, 2]
        );
    }

    #[test]
    fn joins_what_containers_wrote() {
        let written = ["2024-01-02 03:04:05 ERROR it failed", "java.lang.Error: a", "\tat b.C.d(C.java:1)"];
        let time = "2024-01-02T03:04:05.678901234Z";
        let docker = |line: &&str| {
            let log = serde_json::to_string(&format!("{line}\n")).unwrap();
            format!("{{\"log\":{log},\"stream\":\"stderr\",\"time\":\"{time}\"}}")
        };
        let lines = written.iter().map(|line| format!("{time} stderr F {line}"));
        for lines in [lines.collect::<Vec<_>>(), written.iter().map(docker).collect()] {
            let mut joiner = Joiner::default();
            assert!(lines.iter().all(|line| joiner.push(line).is_none()), "one event");
            let event = joiner.flush().unwrap();
            assert_eq!((event.text, event.lines), (format!("{time} stderr F {}", written.join("\n")), 3));
        }
        let mut joiner = Joiner::default();
        assert_eq!(joiner.push(&format!("{time} stdout P half a ")), None);
        assert_eq!(joiner.push(&format!("{time} stdout F line")), None);
        assert_eq!(joiner.push(&format!("{time} stdout P no end")), None);
        for text in ["half a line", "no end"] {
            assert_eq!(joiner.flush().unwrap().text, format!("{time} stdout F {text}"));
        }
        assert_eq!(joiner.flush(), None);
    }

    #[test]
    fn keeps_its_limits() {
        let mut joiner = Joiner::default();
        joiner.push("it failed");
        let line = format!("\tat {}", "ä".repeat(1000));
        let event = (0..MAX_LINES).find_map(|_| joiner.push(&line)).expect("an event has at most MAX_LINES");
        assert_eq!(event.lines, MAX_LINES);
        assert!(event.truncated && event.text.len() <= MAX_BYTES && event.text.len() > MAX_BYTES - 2);
    }
}
