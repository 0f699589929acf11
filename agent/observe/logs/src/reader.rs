//! Turns the bytes of a log into lines, whatever its encoding, and wherever a terminal would overwrite a line. Each record
//! of an export becomes a line, too.

use std::borrow::Cow;

use holdfast_common::encoding::{self, CodePage, Decoder};
use holdfast_common::terminal::{LineEnd, Splitter, Steps};

use crate::records::{Format, Records, TimeNotes};

/// Takes a log in pieces of any size. Both the agent and an analysis read with it.
#[derive(Debug, Default)]
pub struct Reader {
    decoder: Decoder,
    records: Records,
    splitter: Splitter,
    steps: Steps,
    is_verbatim: bool,
}

impl Reader {
    /// For output that is shown: the records of an export stay as they are.
    pub fn verbatim() -> Reader {
        Reader { records: Records::verbatim(), is_verbatim: true, ..Reader::default() }
    }

    /// For the middle of a log that begins with `head`. The first piece must begin with a character.
    pub fn after(head: &[u8]) -> Reader {
        let records = Records::after(&encoding::decode(head));
        Reader { decoder: Decoder::after(head), records, ..Reader::default() }
    }

    /// Adds the lines that these bytes end to `lines`. Of a progress bar, only the last step is added.
    pub fn read(&mut self, bytes: &[u8], lines: &mut Vec<String>) {
        let mut steps = std::mem::take(&mut self.steps);
        self.read_each(bytes, &mut |line, end| steps.push(line, end, lines));
        self.steps = steps;
    }

    /// Adds what is left at the end of the log to `lines`.
    pub fn finish(&mut self, lines: &mut Vec<String>) {
        let mut steps = std::mem::take(&mut self.steps);
        self.finish_each(&mut |line, end| steps.push(line, end, lines));
        lines.extend(steps.finish());
    }

    /// Like `read`, but passes on every step.
    pub(crate) fn read_each(&mut self, bytes: &[u8], emit: &mut dyn FnMut(&str, LineEnd)) {
        let text = with_plain_spaces(self.decoder.push(bytes), self.is_verbatim);
        self.records.push(&text, &mut |text| self.splitter.push(text, emit));
    }

    pub(crate) fn finish_each(&mut self, emit: &mut dyn FnMut(&str, LineEnd)) {
        let mut split = |text: &str| self.splitter.push(text, emit);
        self.records.push(&with_plain_spaces(self.decoder.finish(&[]), self.is_verbatim), &mut split);
        self.records.finish(&mut split);
        self.splitter.finish(emit);
    }

    /// The name of the code page that was guessed.
    pub(crate) fn guessed_encoding(&self) -> Option<&'static str> {
        self.decoder.code_page().map(CodePage::name)
    }

    pub(crate) fn time_notes(&self) -> TimeNotes {
        self.records.time_notes()
    }

    /// The kind of export that the log is.
    pub(crate) fn format(&self) -> Option<Format> {
        self.records.format
    }
}

/// A log that was copied from a web page has no-break spaces.
fn with_plain_spaces(text: Cow<'_, str>, is_verbatim: bool) -> Cow<'_, str> {
    if !is_verbatim && text.contains('\u{a0}') { text.replace('\u{a0}', " ").into() } else { text }
}
