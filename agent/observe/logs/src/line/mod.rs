//! Recognises what stands before the message of a log line, without configuration.

mod header;
pub(crate) mod structured;
pub(crate) mod timestamp;
pub(crate) mod trouble;

use std::borrow::Cow;

pub use timestamp::Time;

use crate::{Level, container::Stored, multiline};

/// A log line in parts. What a line doesn't state is `None`; a line without any header is all message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line<'a> {
    pub time: Option<Time>,
    pub level: Option<Level>,
    pub host: Option<Cow<'a, str>>,
    /// The program that wrote the line.
    pub process: Option<Cow<'a, str>>,
    pub pid: Option<u32>,
    /// The thread or the request that the line is about.
    pub thread: Option<Cow<'a, str>>,
    /// The part of the program, such as the name of a logger.
    pub component: Option<Cow<'a, str>>,
    pub message: Cow<'a, str>,
    /// Whether the line has no header and begins the trace of an exception or a panic. Its level is error then.
    pub begins_trace: bool,
}

impl<'a> Line<'a> {
    /// Reads a line. Borrows from it unless a JSON string has escapes.
    pub fn parse(text: &'a str) -> Line<'a> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text).trim_end();
        if let Some(stored) = Stored::parse(text) {
            // The time of the container runtime is more reliable than that of the program.
            return Line { time: Some(stored.time), ..Line::parse_written(stored.text.trim_end()) };
        }
        Line::parse_written(text)
    }

    /// Reads a line as the program wrote it, without what a container runtime adds.
    fn parse_written(text: &'a str) -> Line<'a> {
        if let Some(line) = structured::parse(text).or_else(|| Line::parse_prefixed_json(text)) {
            return line;
        }
        let mut line = header::parse(text);
        if let (Some(_), None, &Cow::Borrowed(message)) = (line.time, line.level, &line.message)
            && let Some(logfmt) = structured::parse(message)
        {
            return logfmt.within(line);
        }
        if !line.has_header() && multiline::begins_trace(&line.message) {
            (line.level, line.begins_trace) = (Some(Level::Error), true);
        }
        line
    }

    /// Reads JSON after what `docker logs -t`, `docker compose logs` or syslog put before it.
    fn parse_prefixed_json(text: &'a str) -> Option<Line<'a>> {
        if !text.ends_with('}') {
            return None;
        }
        let (prefix, json) = text.split_at(text.find('{')?);
        let outer = header::parse(prefix);
        let rest = outer.message.trim();
        // After other words, the object is a part of the message.
        // `program:`, or `host program:` as rsyslog writes it.
        let words = if matches!(outer.time, Some(Time::Utc(_))) { 2 } else { 1 };
        let is_tag = rest.split(' ').count() <= words
            && rest.ends_with(':')
            && (outer.level.is_none() || rest == "@cee:");
        let is_service = rest.strip_suffix('|').is_some_and(|name| !name.trim_end().contains(' '));
        let is_prefix = is_service || outer.time.is_some() && (rest.is_empty() || is_tag);
        Some(structured::parse(is_prefix.then_some(json)?)?.within(outer))
    }

    /// Adds what the header of another program says. Its time is more reliable if it has a time zone.
    fn within(self, outer: Line<'a>) -> Line<'a> {
        Line {
            time: outer.time.filter(|time| matches!(time, Time::Utc(_))).or(self.time).or(outer.time),
            level: self.level.or(outer.level),
            host: self.host.or(outer.host),
            process: self.process.or(outer.process),
            pid: self.pid.or(outer.pid),
            ..self
        }
    }

    /// Whether the line has a header, and so begins an event. Others can begin one, too.
    pub fn has_header(&self) -> bool {
        self.time.is_some() || self.level.is_some() && !self.begins_trace
    }

    /// Whether the line can tell of trouble. Information such as a user's text may name errors, too, and so may advice
    /// or a quotation. But some programs write their errors as information.
    pub fn may_tell_of_trouble(&self) -> bool {
        trouble::may_tell(self.level, self.process.as_deref(), &self.message)
    }

    /// Whether the line is an error by its level, or by its words if it has none.
    pub fn reports_failure(&self) -> bool {
        self.level.map_or_else(|| trouble::reports_failure(&self.message), |level| level >= Level::Error)
    }

    /// The event that begins with this line, without the line's header: the time of day in it could be taken for an
    /// address.
    pub fn without_header(&self, event: &str) -> String {
        match event.split_once('\n') {
            Some((_, rest)) if !rest.is_empty() => format!("{}\n{rest}", self.message),
            _ => self.message.clone().into_owned(),
        }
    }

    pub fn into_owned(self) -> Line<'static> {
        let own = |text: Option<Cow<'a, str>>| text.map(|text| Cow::Owned(text.into_owned()));
        Line {
            time: self.time,
            level: self.level,
            host: own(self.host),
            process: own(self.process),
            pid: self.pid,
            thread: own(self.thread),
            component: own(self.component),
            message: Cow::Owned(self.message.into_owned()),
            begins_trace: self.begins_trace,
        }
    }
}

#[cfg(test)]
mod tests;
