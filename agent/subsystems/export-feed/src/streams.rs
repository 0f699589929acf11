//! How far each export has come in the output of this node's instances, and when which part was written.
//!
//! A task looks at the files once a second. Guards write no times, so what a look finds new was written since the last
//! one.

use cluster_core::{
    any_error::{AnyError, format_err},
    time::WallTime,
};
use holdfast_common::{clock, files};
use holdfast_guard::logs;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};
use tokio::{sync::watch, time::sleep};

/// In `data_dir`.
const FILE: &str = "exports.json";
const VERSION: u32 = 1;
/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How often new positions are written. After a crash, so much output is sent again.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// The most times that are kept for one slot. At the limit, every other one is forgotten.
const TIMES_MAX: usize = 1_024;

/// A workload's name and an index.
pub type Slot = (String, u32);
/// By export: the workloads whose output it sends, or none for all.
pub type Chosen = BTreeMap<String, BTreeSet<String>>;

pub struct Streams {
    file: PathBuf,
    guards: PathBuf,
    exports: Chosen,
    state: Mutex<State>,
    /// Changes when there is new output.
    grown: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    slots: BTreeMap<Slot, Stream>,
    is_saved: bool,
}

impl State {
    fn unsent<'s>(&'s self, export: &'s str) -> impl Iterator<Item = (&'s Slot, &'s Stream, u64)> {
        let position = |(slot, stream): (&'s Slot, &'s Stream)| {
            (slot, stream, stream.next.get(export).copied().unwrap_or(0))
        };
        self.slots.iter().map(position).filter(|(_, stream, next)| *next < stream.end)
    }
}

/// The output of one slot.
#[derive(Clone, Debug, Default)]
pub struct Stream {
    /// Another one if the output was deleted and began anew.
    pub id: u64,
    /// By export: the offset of what isn't sent yet.
    next: BTreeMap<String, u64>,
    pub end: u64,
    /// Offsets, and when the output before each was there at the latest.
    times: VecDeque<(u64, WallTime)>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    exports: BTreeSet<String>,
    streams: Vec<SavedStream>,
}

#[derive(Serialize, Deserialize)]
struct SavedStream {
    workload: String,
    index: u32,
    id: u64,
    next: BTreeMap<String, u64>,
}

/// The end of each file of a slot, and when it was last written.
type Ends = Vec<(u64, WallTime)>;

impl Stream {
    /// When the output before this offset was there.
    pub fn time(&self, offset: u64) -> WallTime {
        let at = self.times.partition_point(|(end, _)| *end < offset);
        self.times.get(at).or(self.times.back()).map_or_else(clock::wall, |(_, time)| *time)
    }

    fn grow(&mut self, ends: &Ends, now: WallTime) -> bool {
        let Some((end, written)) = ends.last().copied() else { return false };
        if end < self.end || self.id == 0 {
            *self = Self { id: rand::random_range(1..=u64::MAX), ..Self::default() };
        }
        if end == self.end {
            return false;
        }
        if self.times.is_empty() {
            // What the files tell of the time before this agent.
            self.times.extend(ends.iter().rev().skip(1).rev());
        }
        self.times.push_back((end, written.min(now)));
        self.end = end;
        if self.times.len() > TIMES_MAX {
            let mut number = 0;
            self.times.retain(|_| {
                number += 1;
                number % 2 == 0 || number > TIMES_MAX
            });
        }
        true
    }

    /// Moves the exports that don't send this workload's output to its end. If one is told to send it later, it begins with
    /// the output from then on.
    fn skip(&mut self, workload: &str, exports: &Chosen) -> bool {
        let mut skips = false;
        for (export, chosen) in exports {
            if !chosen.is_empty() && !chosen.contains(workload) {
                skips |= self.next.insert(export.clone(), self.end) != Some(self.end);
            }
        }
        skips
    }

    /// After a crash of the host the files may lack the end of what was sent. What follows is another stream, so that
    /// receivers don't take it for the same lines.
    fn cut(&mut self) -> bool {
        let is_cut = self.next.values().any(|next| *next > self.end);
        if is_cut {
            self.id = rand::random_range(1..=u64::MAX);
            self.next.values_mut().for_each(|next| *next = (*next).min(self.end));
        }
        is_cut
    }
}

impl Streams {
    /// Reads the positions of the last agent. Blocks on the disk.
    pub fn new(data_dir: &Path, guards: &Path, exports: Chosen) -> Self {
        let file = data_dir.join(FILE);
        let saved = read(&file).unwrap_or_else(|why| {
            tracing::warn!(
                "{} can't be used: {why}; exports continue with the output from now on",
                file.display()
            );
            None
        });
        let saved =
            saved.unwrap_or(Saved { version: VERSION, exports: BTreeSet::new(), streams: Vec::new() });
        let mut slots = BTreeMap::new();
        for SavedStream { workload, index, id, mut next } in saved.streams {
            next.retain(|export, _| exports.contains_key(export));
            slots.insert((workload, index), Stream { id, next, ..Stream::default() });
        }
        // A new export begins with the output from now on.
        let new: Vec<&String> = exports.keys().filter(|name| !saved.exports.contains(*name)).collect();
        let mut is_saved = new.is_empty();
        for (slot, ends) in look(guards).unwrap_or_default() {
            let workload = slot.0.clone();
            let stream = slots.entry(slot).or_default();
            stream.grow(&ends, clock::wall());
            is_saved &= !stream.skip(&workload, &exports);
            is_saved &= !stream.cut();
            for export in &new {
                stream.next.insert((*export).clone(), stream.end);
            }
        }
        let state = Mutex::new(State { slots, is_saved });
        Self { file, guards: guards.to_owned(), exports, state, grown: watch::Sender::new(()) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn grown(&self) -> watch::Receiver<()> {
        self.grown.subscribe()
    }

    /// The slots with output that this export hasn't sent, and its position in each.
    pub fn unsent(&self, export: &str) -> Vec<(Slot, Stream, u64)> {
        let state = self.state();
        state.unsent(export).map(|(slot, stream, next)| (slot.clone(), stream.clone(), next)).collect()
    }

    /// How much that is.
    pub fn unsent_bytes(&self, export: &str) -> u64 {
        self.state().unsent(export).map(|(_, stream, next)| stream.end - next).sum()
    }

    /// This export has sent the output before `next`.
    pub fn advance(&self, export: &str, slot: &Slot, id: u64, next: u64) {
        let mut state = self.state();
        if let Some(stream) = state.slots.get_mut(slot).filter(|stream| stream.id == id) {
            stream.next.insert(export.to_owned(), next);
            state.is_saved = false;
        }
    }

    /// Looks for new output, and saves the positions.
    pub async fn watch(self: Arc<Self>) {
        let mut saved_at = Instant::now();
        loop {
            sleep(LOOK_EVERY).await;
            let guards = self.guards.clone();
            match tokio::task::spawn_blocking(move || look(&guards)).await {
                Ok(Ok(found)) => self.update(&found),
                Ok(Err(error)) => tracing::debug!(%error, "the output of instances can't be listed"),
                Err(_) => return,
            }
            if saved_at.elapsed() >= SAVE_EVERY {
                self.clone().save().await;
                saved_at = Instant::now();
            }
        }
    }

    fn update(&self, found: &BTreeMap<Slot, Ends>) {
        let now = clock::wall();
        let mut state = self.state();
        state.slots.retain(|slot, _| found.contains_key(slot));
        let (mut has_grown, mut skips) = (false, false);
        for (slot, ends) in found {
            let stream = state.slots.entry(slot.clone()).or_default();
            has_grown |= stream.grow(ends, now);
            skips |= stream.skip(&slot.0, &self.exports);
        }
        state.is_saved &= !skips;
        drop(state);
        if has_grown {
            self.grown.send_replace(());
        }
    }

    /// Writes the positions if they have changed.
    pub async fn save(self: Arc<Self>) {
        let _stopping = tokio::task::spawn_blocking(move || {
            let streams: Vec<SavedStream> = {
                let mut state = self.state();
                if core::mem::replace(&mut state.is_saved, true) {
                    return;
                }
                let saved = |((workload, index), stream): (&Slot, &Stream)| {
                    let (workload, index) = (workload.clone(), *index);
                    SavedStream { workload, index, id: stream.id, next: stream.next.clone() }
                };
                state.slots.iter().map(saved).collect()
            };
            let exports = self.exports.keys().cloned().collect();
            if let Err(error) = write(&self.file, &Saved { version: VERSION, exports, streams }) {
                self.state().is_saved = false;
                tracing::debug!(%error, "the positions of exports can't be written");
            }
        })
        .await;
    }
}

/// Without exports of output, their positions aren't needed any more.
pub fn forget(data_dir: &Path) {
    if let Err(error) = files::remove(&data_dir.join(FILE)) {
        tracing::debug!(%error, "old positions of exports stay");
    }
}

/// Without the space that is reserved for more important files.
fn write(file: &Path, saved: &Saved) -> io::Result<()> {
    let successor = files::beside(file);
    let mut written = files::create(&successor)?;
    written.write_all(&serde_json::to_vec(saved)?)?;
    written.sync_data()?;
    fs::rename(&successor, file)
}

fn read(file: &Path) -> Result<Option<Saved>, AnyError> {
    let Some(bytes) = files::read_if_there(file)? else { return Ok(None) };
    let saved: Saved = serde_json::from_slice(&bytes)?;
    match saved.version {
        VERSION => Ok(Some(saved)),
        newer => Err(format_err!("it has format {newer}, and this agent knows {VERSION}")),
    }
}

fn look(guards: &Path) -> io::Result<BTreeMap<Slot, Ends>> {
    let mut found = BTreeMap::new();
    let all = logs::all_dir(guards);
    for workload in names(&all)? {
        for index in names(&all.join(&workload))? {
            let Ok(number) = index.parse() else { continue };
            let in_ms = |time: SystemTime| {
                let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                WallTime(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
            };
            let ends = logs::ends(&logs::slot_dir(guards, &workload, number))?;
            let ends = ends.into_iter().map(|(end, written)| (end, in_ms(written))).collect();
            found.insert((workload.clone(), number), ends);
        }
    }
    Ok(found)
}

/// The names in a directory. One that doesn't exist has none.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    entries.filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_guard::{logs::Writer, spec::LogLimits};

    fn write_output(guards: &Path, text: &str) {
        let dir = logs::slot_dir(guards, "web", 0);
        Writer::open(&dir, LogLimits::default()).unwrap().write(text.as_bytes()).unwrap();
    }

    fn unsent(streams: &Streams, export: &str) -> Vec<(u64, u64)> {
        let unsent = streams.unsent(export);
        unsent.into_iter().map(|(_, stream, next)| (next, stream.end)).collect()
    }

    #[tokio::test]
    async fn an_export_begins_with_new_output_and_the_next_agent_continues() {
        let dir = tempfile::tempdir().unwrap();
        let (data, guards) = (dir.path(), dir.path().join("guards"));
        write_output(&guards, "old\n");
        let start = |exports: &[&str]| {
            let exports = exports.iter().map(|name| ((*name).to_owned(), BTreeSet::new())).collect();
            Arc::new(Streams::new(data, &guards, exports))
        };
        let streams = start(&["a"]);
        assert_eq!(unsent(&streams, "a"), []);
        write_output(&guards, "new\n");
        streams.update(&look(&guards).unwrap());
        assert_eq!(unsent(&streams, "a"), [(4, 8)]);
        let (slot, stream, _) = streams.unsent("a").remove(0);
        streams.advance("a", &slot, stream.id, 6);
        streams.save().await;

        write_output(&guards, "more\n");
        let streams = start(&["a", "b"]);
        assert_eq!(unsent(&streams, "a"), [(6, 13)], "written while no agent ran");
        assert_eq!(unsent(&streams, "b"), []);
        assert_eq!(streams.unsent("a")[0].1.id, stream.id);

        fs::remove_dir_all(logs::all_dir(&guards)).unwrap();
        write_output(&guards, "anew\n");
        streams.update(&look(&guards).unwrap());
        assert_eq!(unsent(&streams, "a"), [(0, 5)]);
        assert_ne!(streams.unsent("a")[0].1.id, stream.id);
        fs::write(data.join(FILE), "{").unwrap();
        assert_eq!(unsent(&start(&["a"]), "a"), [], "a damaged file is reported, and costs what waited");
    }

    #[tokio::test]
    async fn a_workload_that_is_chosen_later_begins_with_new_output() {
        let dir = tempfile::tempdir().unwrap();
        let (data, guards) = (dir.path(), dir.path().join("guards"));
        let start = |workload: &str| {
            let chosen = [("a".to_owned(), [workload.to_owned()].into())].into();
            Arc::new(Streams::new(data, &guards, chosen))
        };
        let streams = start("db");
        write_output(&guards, "not chosen\n");
        streams.update(&look(&guards).unwrap());
        assert_eq!(unsent(&streams, "a"), []);
        streams.save().await;
        write_output(&guards, "new\n");
        assert_eq!(unsent(&start("web"), "a"), [(11, 15)]);
    }

    #[tokio::test]
    async fn output_that_a_crash_has_shortened_is_another_stream() {
        let dir = tempfile::tempdir().unwrap();
        let (data, guards) = (dir.path(), dir.path().join("guards"));
        let start = || Arc::new(Streams::new(data, &guards, [("a".to_owned(), BTreeSet::new())].into()));
        let streams = start();
        write_output(&guards, "a line\n");
        streams.update(&look(&guards).unwrap());
        let (slot, stream, _) = streams.unsent("a").remove(0);
        streams.advance("a", &slot, stream.id, 7);
        streams.save().await;
        fs::remove_dir_all(logs::all_dir(&guards)).unwrap();
        write_output(&guards, "a l\n");
        let streams = start();
        assert_eq!(unsent(&streams, "a"), []);
        write_output(&guards, "new\n");
        streams.update(&look(&guards).unwrap());
        assert_eq!(unsent(&streams, "a"), [(4, 8)]);
        assert_ne!(streams.unsent("a")[0].1.id, stream.id);
    }

    #[test]
    fn output_has_the_time_at_which_it_was_found() {
        let mut stream = Stream::default();
        let time = |second: u64| WallTime(second * 1_000);
        for second in 1..=5_000 {
            assert!(stream.grow(&vec![(second * 10, time(second))], time(second)));
        }
        assert!(stream.times.len() <= TIMES_MAX);
        assert_eq!(stream.time(50_000), time(5_000));
        assert!(
            time(2_500).since_ms(stream.time(25_000)) == 0
                && stream.time(25_000).since_ms(time(2_500)) < 60_000
        );
    }
}
