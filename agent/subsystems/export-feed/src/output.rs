//! The output of this node's instances: each line is a record. Secrets are masked.

use crate::{
    Parts, common_fields,
    streams::{Slot, Stream, Streams},
};
use cluster_core::time::WallTime;
use holdfast_common::{clock, encoding::CodePage, terminal};
use holdfast_export::{
    Batch, Counters, Export, Record, Records, Source,
    receiver::journald,
    record::{Fields, MESSAGE_BYTES},
    sender::BATCH_BYTES,
};
use holdfast_guard::logs::{self, Chunk, From};
use holdfast_logs::{Level, Line, Time, secrets};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::timeout};

/// What is read of one slot before the next one has its turn.
const READ_BYTES: usize = 256 * 1024;
/// A line without an end is sent after this time: its program may be waiting. Many programs write blocks of some KiB,
/// which end within a line, and continue it with the next block.
const UNFINISHED_AFTER: Duration = Duration::from_secs(60);
/// A very long line is divided at a space or comma, if there is one in so many bytes before the limit.
const DIVIDED_WITHIN: usize = 4 * 1024;
/// A time in a line that is later than the line by more than this is wrong.
const AHEAD_MS: u64 = 60_000;

pub struct OutputSource {
    reader: Reader,
    streams: Arc<Streams>,
    grown: watch::Receiver<()>,
    counters: Arc<Counters>,
    /// The slot whose output was sent last. The ones after it are next.
    last: Option<Slot>,
}

/// How far each slot is sent with a batch.
pub type Mark = Vec<Sent>;

#[derive(Clone, Debug)]
pub struct Sent {
    slot: Slot,
    id: u64,
    /// Where the batch begins, and where it ends.
    start: u64,
    next: u64,
    /// Output before `start` that was overwritten before it was sent.
    lost: u64,
}

#[derive(Clone)]
struct Reader {
    export: Arc<Export>,
    guards: PathBuf,
    node: String,
    fields: Fields,
}

impl OutputSource {
    pub fn new(export: &Arc<Export>, parts: &Parts, streams: Arc<Streams>, counters: Arc<Counters>) -> Self {
        let mut fields = common_fields(parts, Records::Output);
        fields.extend([
            ("event.kind", "event".into()),
            ("host.name", parts.local.identity.name.clone().into()),
        ]);
        let reader = Reader {
            export: export.clone(),
            guards: parts.guards.clone(),
            node: parts.local.identity.node.to_string(),
            fields,
        };
        Self { reader, grown: streams.grown(), streams, counters, last: None }
    }

    /// The slots with unsent output, beginning with the one whose turn it is.
    fn waiting(&self) -> Vec<(Slot, Stream, u64)> {
        let mut waiting = self.streams.unsent(&self.reader.export.name);
        let turn = waiting.partition_point(|(slot, ..)| Some(slot) <= self.last.as_ref());
        waiting.rotate_left(turn);
        waiting
    }

    fn count_waiting(&self) {
        self.counters.set_waiting(self.streams.unsent_bytes(&self.reader.export.name));
    }

    fn count_losses(&self, mark: &Mark) {
        let name = &self.reader.export.name;
        for Sent { slot, id, start, lost, .. } in mark.iter().filter(|sent| sent.lost > 0) {
            let (workload, index) = slot;
            let why = format!("the output of {workload}/{index} was overwritten before it was sent");
            self.counters.add_lost_bytes(clock::wall(), *lost, why.into());
            self.streams.advance(name, slot, *id, *start);
        }
    }
}

impl Source for OutputSource {
    type Mark = Mark;

    async fn next(&mut self, most: usize) -> Batch<Mark> {
        loop {
            self.grown.mark_unchanged();
            self.count_waiting();
            let waiting = self.waiting();
            let has_rest = !waiting.is_empty();
            if has_rest {
                let reader = self.reader.clone();
                let read = tokio::task::spawn_blocking(move || reader.read(waiting, most)).await;
                if let Ok(batch) = &read {
                    self.count_losses(&batch.mark);
                }
                match read {
                    Ok(batch) if !batch.records.is_empty() => return batch,
                    // Only empty lines, or nothing that is left.
                    Ok(batch) if !batch.mark.is_empty() => {
                        self.done(batch.mark);
                        continue;
                    }
                    _ => {}
                }
            }
            let grown = self.grown.changed();
            if has_rest {
                let _unfinished = timeout(UNFINISHED_AFTER, grown).await;
            } else if grown.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn done(&mut self, mark: Mark) {
        let name = &self.reader.export.name;
        for Sent { slot, id, next, .. } in mark {
            self.streams.advance(name, &slot, id, next);
            self.last = Some(slot);
        }
        self.count_waiting();
    }
}

impl Reader {
    /// Reads `most` lines, or a few more if they overwrite each other. Blocks on the disk.
    fn read(&self, waiting: Vec<(Slot, Stream, u64)>, most: usize) -> Batch<Mark> {
        let mut batch = Batch { records: Vec::new(), mark: Vec::new() };
        let mut bytes = 0;
        for (slot, stream, next) in waiting {
            let left = most.saturating_sub(batch.records.len());
            if left == 0 || bytes >= BATCH_BYTES {
                break;
            }
            let dir = logs::slot_dir(&self.guards, &slot.0, slot.1);
            let (chunk, lost) = match self.read_slot(&dir, next) {
                Ok((chunk, lost)) if chunk.offset >= next => (chunk, lost),
                Ok(_) => continue,
                Err(error) => {
                    tracing::debug!(%error, workload = slot.0, "output can't be read now");
                    continue;
                }
            };
            let is_idle =
                clock::wall().since_ms(stream.time(chunk.end)) >= UNFINISHED_AFTER.as_millis() as u64;
            let (lines, end) = split(&chunk, left, is_idle);
            if end == next {
                continue;
            }
            bytes += chunk.bytes.len();
            batch.records.extend(lines.iter().map(|line| self.record(&slot, &stream, line)));
            batch.mark.push(Sent { slot, id: stream.id, start: chunk.offset, next: end, lost });
        }
        batch
    }

    /// Reads the next output that this export sends, from `next` on. Also returns how much of it was overwritten.
    fn read_slot(&self, dir: &Path, next: u64) -> io::Result<(Chunk, u64)> {
        let wanted = if self.export.type_name == journald::TYPE.name {
            // The journal has the output of units already.
            logs::outside_journal(dir, next)?
        } else {
            next..u64::MAX
        };
        let mut chunk = logs::read(dir, From::Offset(wanted.start), READ_BYTES)?;
        let length = wanted.end.saturating_sub(chunk.offset);
        chunk.bytes.truncate(usize::try_from(length).unwrap_or(usize::MAX));
        (chunk.offset, chunk.end) = (chunk.offset.min(wanted.end), chunk.end.min(wanted.end));
        let lost = chunk.offset.saturating_sub(wanted.start);
        Ok((chunk, lost))
    }

    fn record(&self, (workload, index): &Slot, stream: &Stream, (offset, text): &(u64, String)) -> Record {
        let found_at = stream.time(offset + text.len() as u64);
        let (time, level) = header(text, found_at);
        let mut fields = self.fields.clone();
        fields.insert("service.name", workload.clone().into());
        fields.insert("service.node.name", format!("{workload}/{index}").into());
        let id = format!("{}-{:016x}-{offset}", self.node, stream.id);
        Record { id, time, level, message: secrets::mask(text).into_owned(), fields }
    }
}

/// What the line says of its time and level. A time without a time zone could be wrong by hours.
fn header(text: &str, found_at: WallTime) -> (WallTime, Option<Level>) {
    let line = Line::parse(text);
    let own = match line.time {
        Some(Time::Utc(ms)) => u64::try_from(ms).ok().filter(|ms| *ms <= found_at.0 + AHEAD_MS),
        _ => None,
    };
    (own.map_or(found_at, WallTime), line.level)
}

/// The lines with their offsets, and the offset after them. The last line may lack its end: it is left for the next time
/// unless it is very long, or its program has written nothing for a while.
fn split(chunk: &Chunk, most: usize, is_idle: bool) -> (Vec<(u64, String)>, u64) {
    let code_page = CodePage::guess(&chunk.bytes).unwrap_or_default();
    let (mut lines, mut at) = (Vec::new(), 0);
    while at < chunk.bytes.len() && lines.len() < most {
        let rest = &chunk.bytes[at..];
        let rest = &rest[..rest.len().min(MESSAGE_BYTES)];
        let is_all = chunk.offset + chunk.bytes.len() as u64 >= chunk.end;
        let taken = match rest.iter().position(|byte| *byte == b'\n') {
            Some(end) => end + 1,
            None if rest.len() == MESSAGE_BYTES => {
                let step = rest.iter().rposition(|byte| *byte == b'\r');
                step.map_or_else(|| division(rest), |end| end + 1)
            }
            None if is_idle && is_all => rest.len(),
            None => break,
        };
        // Lines that overwrite each other get the following offsets, so that their ids differ.
        let written = terminal::lines(&code_page.decode(&rest[..taken]));
        lines.extend((chunk.offset + at as u64..).zip(written).filter(|(_, line)| !line.trim().is_empty()));
        at += taken;
    }
    (lines, chunk.offset + at as u64)
}

/// Where a very long line is divided: not between a name and its value, so that secrets in it are found and masked.
fn division(line: &[u8]) -> usize {
    let separates = |at: &usize| {
        let before = line[..*at].trim_ascii_end().last();
        matches!(line[*at], b' ' | b'\t' | b',' | b';' | b'&') && !matches!(before, None | Some(b':' | b'='))
    };
    let places = line.len().saturating_sub(DIVIDED_WITHIN)..line.len();
    places.rev().find(separates).map_or(line.len(), |at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_guard::{
        logs::Writer,
        spec::{LogLimits, OutputSource},
    };

    #[test]
    fn the_journal_doesnt_get_the_output_of_units_again() {
        let guards = tempfile::tempdir().unwrap();
        let dir = logs::slot_dir(guards.path(), "web", 0);
        let run = |in_journal: bool, limits: LogLimits, text: &str| {
            let mut writer = Writer::open(&dir, limits).unwrap();
            writer.begin(OutputSource { created_at: WallTime(1), in_journal }).unwrap();
            writer.write(text.as_bytes()).unwrap();
        };
        // The messages, and how many bytes are lost.
        let sent = |type_name: &'static str| {
            let export = Export {
                name: "logs".to_owned(),
                type_name,
                records: [Records::Output].into(),
                workloads: [].into(),
                timeout: Duration::from_secs(10),
                settings: [].into(),
            };
            let (export, guards) = (Arc::new(export), guards.path().to_owned());
            let reader = Reader { export, guards, node: "1".to_owned(), fields: Fields::new() };
            let mut stream = Stream::default();
            stream.end = logs::ends(&dir).unwrap().last().unwrap().0;
            let (mut next, mut messages, mut lost) = (0, Vec::new(), 0);
            while next < stream.end {
                let batch = reader.read(vec![(("web".to_owned(), 0), stream.clone(), next)], 500);
                messages.extend(batch.records.into_iter().map(|record| record.message));
                next = batch.mark[0].next;
                lost += batch.mark[0].lost;
            }
            (messages, lost)
        };
        for (in_journal, text) in
            [(false, "program\n"), (true, "unit\n"), (false, "program again\n"), (true, "unit again\n")]
        {
            run(in_journal, LogLimits::default(), text);
        }
        assert_eq!(sent(journald::TYPE.name), (vec!["program".to_owned(), "program again".to_owned()], 0));
        assert_eq!(sent("syslog").0.len(), 4);
        run(true, LogLimits { segment_bytes: 20, segments: 1 }, &"x\n".repeat(100));
        assert_eq!(sent(journald::TYPE.name), (Vec::new(), 22), "only what the programs wrote is lost");
    }

    #[test]
    fn a_long_line_isnt_divided_before_a_value() {
        let line = format!("{}, \"password\": \"secret\"", "x".repeat(100));
        let end = line.find("\"secret").unwrap();
        assert_eq!(division(&line.as_bytes()[..end + 3]), 102);
        assert_eq!(division(&[b'x'; 100]), 100);
    }

    fn chunk(text: &str) -> Chunk {
        Chunk { offset: 100, bytes: text.as_bytes().to_vec(), end: 100 + text.len() as u64 }
    }

    fn lines(text: &str, most: usize, is_idle: bool) -> (Vec<(u64, String)>, u64) {
        split(&chunk(text), most, is_idle)
    }

    #[test]
    fn lines_have_their_offsets() {
        let line = |offset, text: &str| (offset, text.to_owned());
        assert_eq!(lines("a\r\n\nbc\nd", 9, false), (vec![line(100, "a"), line(104, "bc")], 107));
        assert_eq!(lines("a\nbc\n", 1, false), (vec![line(100, "a")], 102));
        assert_eq!(lines("login: ", 9, false), (vec![], 100));
        assert_eq!(lines("login: ", 9, true), (vec![line(100, "login: ")], 107));
    }

    #[test]
    fn a_progress_bar_neither_floods_nor_hides_the_error() {
        let bar = "\rfetching 17 %".repeat(MESSAGE_BYTES / 4);
        let (found, _) = lines(&format!("{bar}\rchecksum differs\n"), 99, false);
        assert!(found.len() <= 5 && found.windows(2).all(|pair| pair[0].0 < pair[1].0), "{found:?}");
        assert_eq!(found.last().unwrap().1, "checksum differs");
    }

    #[test]
    fn other_encodings_are_readable() {
        let texts = |bytes: Vec<u8>| -> Vec<String> {
            let (found, _) = split(&Chunk { offset: 0, end: bytes.len() as u64, bytes }, 9, true);
            found.into_iter().map(|(_, line)| line).collect()
        };
        assert_eq!(texts(b"start\n\xc1\xac\xbd\xd3\xca\xa7\xb0\xdc\n".into()), ["start", "连接失败"]);
        assert_eq!(texts(b"Gr\xf6\xdfe\ncaf\xc3\xa9\n".into()), ["Größe", "café"]);
        // UTF-16 keeps its ASCII characters.
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let utf16 = "\u{feff}one\r\n\r\nerror: full\r\n".encode_utf16().flat_map(unit);
            assert_eq!(
                texts(b"start\n".iter().copied().chain(utf16).collect()),
                ["start", "one", "error: full"]
            );
        }
    }

    #[test]
    fn a_very_long_line_is_sent_in_parts() {
        let (lines, next) = lines(&"x".repeat(2 * MESSAGE_BYTES + 1), 9, false);
        assert_eq!((lines.len(), next), (2, 100 + 2 * MESSAGE_BYTES as u64));
    }

    #[test]
    fn a_line_tells_its_time_only_with_a_time_zone() {
        let found_at = WallTime(1_700_000_000_000);
        let (time, level) = header("2023-11-14T22:13:10Z ERROR no space", found_at);
        assert_eq!((time, level), (WallTime(1_699_999_990_000), Some(Level::Error)));
        assert_eq!(header("2023-11-14 22:13:10 INFO fine", found_at), (found_at, Some(Level::Info)));
        assert_eq!(header("2033-11-14T22:13:10Z later", found_at).0, found_at);
        assert_eq!(header("hello", found_at), (found_at, None));
    }
}
