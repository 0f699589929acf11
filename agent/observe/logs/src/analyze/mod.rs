//! Summarises a log file: its templates, and the known causes of failures in it.
//!
//! Memory depends on the limits of [`Miner`](crate::Miner), not on the size of the file. Only the ids of all lines, if
//! asked for, take four bytes a line. Up to 32 MiB of lines wait until a date shows the order of day and month.

mod binary;
mod causes;
mod date_order;
mod report;

use std::collections::HashMap;

use holdfast_common::terminal::LineEnd;

pub use crate::records::{Format, TimeNotes};
pub use binary::describe_binary;
pub use report::{KnownCause, Report, TemplateSummary};

use crate::{
    Level, Line, Reader, Rules, Time,
    container::{Assembler, Stored, Stream, Whole},
    known::Severity,
    line::trouble,
    miner::{Limits, Miner, TemplateId},
    multiline::{self, Follower},
};

/// Templates that an analysis tells apart.
const MAX_TEMPLATES: usize = 10_000;
/// Bytes of an event that rules for known causes see.
const MAX_EVENT: usize = 8 * 1024;

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether the report has the template of every line.
    pub lines: bool,
    /// When the file was last written, in milliseconds since the epoch. Times without a year need it.
    pub written_at: Option<i64>,
}

/// Reads a log line by line.
pub struct Analyzer {
    reader: Reader,
    /// Whether carriage returns count as the ends of lines, because the file has no others. `None` before it is read.
    counts_returns: Option<bool>,
    state: State,
}

struct State {
    options: Options,
    rules: Rules,
    miner: Miner,
    assembler: Assembler,
    follower: Follower,
    /// The current event: its message and continuation lines, its first line and time.
    event: String,
    event_line: u64,
    /// The program that wrote it, or nothing.
    event_program: String,
    event_level: Option<Level>,
    event_at: Option<i64>,
    /// `None` while only the announcement of an exception is known.
    template: Option<TemplateId>,
    /// Index of the event's first line in `lines`.
    event_index: usize,
    line_count: u64,
    first_at: Option<i64>,
    last_at: Option<i64>,
    assumes_utc: bool,
    assumes_month_first: bool,
    date_order: date_order::DateOrder,
    causes: causes::Causes,
    lines: Vec<u32>,
}

impl Analyzer {
    /// `rules` name the known causes.
    pub fn new(options: Options, rules: Rules) -> Analyzer {
        let old_ids = if options.lines { usize::MAX } else { 1 };
        let limits = Limits { templates: MAX_TEMPLATES, old_ids, ..Limits::default() };
        let state = State {
            options,
            rules,
            miner: Miner::new(limits),
            assembler: Assembler::default(),
            follower: Follower::default(),
            event: String::new(),
            event_line: 0,
            event_program: String::new(),
            event_level: None,
            event_at: None,
            template: None,
            event_index: 0,
            line_count: 0,
            first_at: None,
            last_at: None,
            assumes_utc: false,
            assumes_month_first: false,
            date_order: date_order::DateOrder::default(),
            causes: causes::Causes::default(),
            lines: Vec::new(),
        };
        Analyzer { reader: Reader::default(), counts_returns: None, state }
    }

    /// Adds the next piece of the file, in any encoding. The first one should be large.
    pub fn read(&mut self, bytes: &[u8]) {
        let counts_returns = *self.counts_returns.get_or_insert_with(|| !bytes.contains(&b'\n'));
        self.reader
            .read_each(bytes, &mut |line, end| self.state.add(line, counts_returns || end == LineEnd::Break));
    }

    /// Adds a line without its end.
    pub fn add(&mut self, line: &[u8]) {
        self.read(&[line, b"\n"].concat());
    }

    pub fn finish(mut self) -> Report {
        let counts_returns = self.counts_returns == Some(true);
        self.reader
            .finish_each(&mut |line, end| self.state.add(line, counts_returns || end == LineEnd::Break));
        Report {
            guessed_encoding: self.reader.guessed_encoding(),
            format: self.reader.format(),
            time_notes: self.reader.time_notes(),
            ..self.state.finish()
        }
    }
}

/// Stands for the template of a line until that is known: a container runtime may have stored a part of the line only.
fn unknown(stream: Stream) -> u32 {
    u32::MAX - stream as u32
}

/// The same for the lines of an exception that is only announced.
const UNNAMED: u32 = u32::MAX - 2;

impl State {
    /// `ends_line`: false for text that is overwritten. It is analysed, too, but lines keep the numbers that editors show.
    fn add(&mut self, text: &str, ends_line: bool) {
        if !self.date_order.hold(text, ends_line) {
            self.add_held();
            self.add_line(text, ends_line);
        }
    }

    /// Adds the lines that waited for the order of day and month.
    fn add_held(&mut self) {
        for (text, ends_line) in self.date_order.release() {
            self.add_line(&text, ends_line);
        }
    }

    fn add_line(&mut self, text: &str, ends_line: bool) {
        self.line_count += 1;
        let added = self.assembler.add(text);
        if self.options.lines && ends_line {
            self.lines.push(unknown(added.as_ref().map_or_else(|stream| *stream, |whole| whole.stream)));
        }
        if let Ok(whole) = added {
            self.add_whole(&whole);
        }
        self.line_count -= u64::from(!ends_line);
    }

    fn add_whole(&mut self, whole: &Whole<'_>) {
        let stored = Stored::parse(&whole.line);
        let text = stored.as_ref().map_or(&*whole.line, |stored| stored.text);
        let line = Line::parse(text);
        let time = stored.as_ref().map(|stored| stored.time).or(line.time);
        if self.follower.continues(text, &line) {
            if self.template.is_none() && multiline::ends_trace(text) {
                self.find_template(text);
            }
            if self.event.len() + text.len() < MAX_EVENT {
                self.event.push('\n');
                self.event.push_str(text);
            }
        } else {
            self.finish_event();
            self.assumes_utc |= matches!(time, Some(Time::Local(_) | Time::Yearless { .. }));
            let ordered = time.map(|time| self.date_order.apply(text, time));
            self.assumes_month_first |= ordered.is_some_and(|(_, is_assumed)| is_assumed);
            let at = ordered.and_then(|(time, _)| time.millis(self.options.written_at));
            // An exception without a header is about as old as the event before it.
            let at = at.or(self.event_at.filter(|_| line.begins_trace));
            self.event.clear();
            self.event.push_str(&line.message[..line.message.floor_char_boundary(MAX_EVENT)]);
            self.event_program.clear();
            self.event_program.push_str(line.process.as_deref().unwrap_or_default());
            self.event_level = line.level;
            (self.event_line, self.event_at) = (self.line_count, at);
            self.event_index = self.lines.len().saturating_sub(whole.parts);
            if !multiline::announces_trace(&line.message) {
                self.find_template(&line.message);
            }
            self.first_at = self.first_at.into_iter().chain(at).min();
            self.last_at = self.last_at.max(at);
        }
        if self.options.lines {
            let template = self.template.map_or(UNNAMED, |template| template.0 as u32);
            let unknown = unknown(whole.stream);
            let parts = self.lines.iter_mut().rev().filter(|line| **line == unknown);
            parts.take(whole.parts).for_each(|line| *line = template);
        }
    }

    /// Adds the current event to the template of `message`.
    fn find_template(&mut self, message: &str) {
        let template = self.miner.add_at(message, self.event_at, self.event_level);
        self.template = Some(template);
        let lines = self.lines.iter_mut().skip(self.event_index);
        lines.filter(|line| **line == UNNAMED).for_each(|line| *line = template.0 as u32);
    }

    /// Takes in what only a complete event says.
    fn finish_event(&mut self) {
        if self.template.is_none()
            && let Some(message) = self.event.lines().next().map(str::to_owned)
        {
            self.find_template(&message);
        }
        self.find_cause();
        self.template = None;
    }

    /// Looks for a known cause in the current event, which is complete.
    fn find_cause(&mut self) {
        let Some(found) = self.rules.find_where(Some(&self.event_program), &self.event, |_| true) else {
            return;
        };
        let tells = trouble::may_tell(self.event_level, Some(&self.event_program), &self.event);
        if !tells && found.severity != Severity::Info {
            return;
        }
        self.causes.add(&found, self.event_line, self.event_at);
    }

    fn finish(mut self) -> Report {
        self.add_held();
        while let Some(whole) = self.assembler.take_begun() {
            self.add_whole(&whole);
        }
        self.finish_event();
        self.miner.join_similar();
        let mut templates: Vec<_> = self.miner.templates().collect();
        templates.sort_by_key(|template| (std::cmp::Reverse(template.count), template.id));
        let ids: HashMap<_, _> = templates.iter().zip(1..).map(|(template, id)| (template.id, id)).collect();
        let id = |&line: &u32| ids.get(&self.miner.current(TemplateId(line.into()))).copied().unwrap_or(0);
        Report {
            line_count: self.line_count,
            first_at: self.first_at.and_then(report::format_time),
            last_at: self.last_at.and_then(report::format_time),
            assumes_utc: self.assumes_utc,
            assumes_month_first: self.assumes_month_first,
            guessed_encoding: None,
            format: None,
            time_notes: TimeNotes::default(),
            causes: self.causes.finish(),
            templates: templates
                .iter()
                .zip(1..)
                .map(|(template, id)| TemplateSummary::new(id, template))
                .collect(),
            lines: self.options.lines.then(|| self.lines.iter().map(id).collect()),
        }
    }
}

#[cfg(test)]
mod tests;
