//! Turns the bytes of a log into lines, whatever its encoding, and wherever a terminal would overwrite a line.

use holdfast_common::encoding::{Decoder, Encoding};
use holdfast_common::terminal::{LineEnd, Splitter, Steps};

/// Takes a log in pieces of any size. Both the agent and an analysis read with it.
#[derive(Debug, Default)]
pub struct Reader {
    decoder: Decoder,
    splitter: Splitter,
    steps: Steps,
}

impl Reader {
    /// For the middle of a log with this encoding. The first piece must begin with a character.
    pub fn of(encoding: Encoding) -> Reader {
        Reader { decoder: Decoder::of(encoding), ..Reader::default() }
    }

    /// Adds the lines that these bytes end to `lines`. Of a progress bar, only the last step is added.
    pub fn read(&mut self, bytes: &[u8], lines: &mut Vec<String>) {
        self.splitter.push(&self.decoder.push(bytes), &mut |line, end| self.steps.push(line, end, lines));
    }

    /// Adds what is left at the end of the log to `lines`.
    pub fn finish(&mut self, lines: &mut Vec<String>) {
        let mut steps = std::mem::take(&mut self.steps);
        self.finish_each(&mut |line, end| steps.push(line, end, lines));
        lines.extend(steps.finish());
    }

    /// Like `read`, but passes on every step.
    pub(crate) fn read_each(&mut self, bytes: &[u8], emit: &mut dyn FnMut(&str, LineEnd)) {
        self.splitter.push(&self.decoder.push(bytes), emit);
    }

    pub(crate) fn finish_each(&mut self, emit: &mut dyn FnMut(&str, LineEnd)) {
        self.splitter.push(&self.decoder.finish(), emit);
        self.splitter.finish(emit);
    }
}
