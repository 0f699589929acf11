//! Estimates how long the last pass of an adoption would take, from a trial that only reads.

use crate::{
    Context as _, Entry, Error,
    contents::PIECE_BYTES,
    if_exists,
    unchanged::{Beginning, keeps_change_times},
    walk::stored_bytes,
};
use rustix::fs::{Mode, OFlags};
use std::{
    collections::BTreeSet,
    fs::{self, File, Metadata},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// A file that has changed within this time will probably change again during the adoption.
const BUSY_WITHIN: Duration = Duration::from_secs(60);
/// How much is read to measure the rate: of all files, and of each.
const SAMPLE_BYTES: u64 = 128 << 20;
const FILE_SAMPLE_BYTES: u64 = 32 << 20;
/// The last pass reads both the source and its copy.
const TREES: u32 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopEstimate {
    pub last_pass: Duration,
    /// The time wasn't enough to examine all files.
    pub is_lower_bound: bool,
    pub entries: u64,
    /// The size of the files whose contents the last pass would compare.
    pub compared_bytes: u64,
}

/// Returns after about `limit` at the latest. A missing source has no entries.
pub fn estimate_stop(sources: &[PathBuf], limit: Duration) -> Result<StopEstimate, Error> {
    let beginning = Beginning::settled_for(BUSY_WITHIN).at("list", Path::new("/proc"))?;
    Trial::new(beginning, limit).run(sources)
}

struct Trial {
    beginning: Beginning,
    /// The files with several names that are counted already.
    linked_inodes: BTreeSet<u64>,
    deadline: Instant,
    found: StopEstimate,
    sampled_bytes: u64,
    sampling_time: Duration,
}

impl Trial {
    fn new(beginning: Beginning, limit: Duration) -> Self {
        Self {
            beginning,
            linked_inodes: BTreeSet::new(),
            deadline: Instant::now() + limit,
            found: StopEstimate::default(),
            sampled_bytes: 0,
            sampling_time: Duration::ZERO,
        }
    }

    fn run(mut self, sources: &[PathBuf]) -> Result<StopEstimate, Error> {
        let began = Instant::now();
        for source in sources {
            let Some(real) = if_exists(source.canonicalize()).at("read", source)? else { continue };
            let top = Entry::existing(&real)?;
            if top.metadata.is_dir() {
                self.directory(&top)?;
            } else {
                self.found.entries += 1;
                // A single file isn't skipped by its change time.
                self.compare(&top.metadata, || Entry::open(&real))?;
            }
        }
        let walking = began.elapsed().saturating_sub(self.sampling_time);
        let samples = self.found.compared_bytes as f64 / self.sampled_bytes.max(1) as f64;
        let last_pass = (walking + self.sampling_time.mul_f64(samples)) * TREES;
        Ok(StopEstimate { last_pass, ..self.found })
    }

    fn directory(&mut self, directory: &Entry) -> Result<(), Error> {
        let has_change_times = keeps_change_times(&directory.handle);
        let listing = if_exists(fs::read_dir(directory.path())).at("list", &directory.shown)?;
        for listed in listing.into_iter().flatten() {
            if Instant::now() >= self.deadline {
                self.found.is_lower_bound = true;
                break;
            }
            let listed = listed.at("list", &directory.shown)?;
            let Some(about) = if_exists(listed.metadata()).at("read", &directory.shown)? else { continue };
            self.found.entries += 1;
            let open = || directory.child(&listed.file_name());
            if about.is_dir() {
                if let Some(child) = open()?.filter(|child| child.metadata.is_dir()) {
                    self.directory(&child)?;
                }
            } else if !has_change_times || self.beginning.may_change_unseen(&about) {
                self.compare(&about, open)?;
            }
        }
        Ok(())
    }

    /// Counts a file that the last pass would compare, and reads its beginning while the sample is too small.
    fn compare(
        &mut self,
        about: &Metadata,
        open: impl FnOnce() -> Result<Option<Entry>, Error>,
    ) -> Result<(), Error> {
        if about.nlink() > 1 && !self.linked_inodes.insert(about.ino()) {
            return Ok(());
        }
        // Its other names may be outside of the sources.
        let bytes = stored_bytes(about) * about.nlink();
        self.found.compared_bytes += bytes;
        if bytes == 0 || self.sampled_bytes >= SAMPLE_BYTES {
            return Ok(());
        }
        let began = Instant::now();
        if let Some(entry) = open()?.filter(|entry| entry.metadata.is_file()) {
            // A file that can't be read now only makes the sample smaller.
            self.sampled_bytes += self.sample(&entry, bytes.min(FILE_SAMPLE_BYTES)).unwrap_or(0);
        }
        self.sampling_time += began.elapsed();
        Ok(())
    }

    fn sample(&self, entry: &Entry, bytes: u64) -> io::Result<u64> {
        let flags = OFlags::RDONLY | OFlags::NOATIME | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut file = File::from(rustix::fs::open(entry.path(), flags, Mode::empty())?).take(bytes);
        let mut piece = vec![0; PIECE_BYTES.min(bytes as usize)];
        while file.read(&mut piece)? > 0 && Instant::now() < self.deadline {}
        Ok(bytes - file.limit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENOUGH: Duration = Duration::from_secs(600);

    fn tree() -> tempfile::TempDir {
        let tree = tempfile::tempdir_in("/var/tmp").unwrap();
        fs::create_dir(tree.path().join("tables")).unwrap();
        fs::write(tree.path().join("tables/open"), [1; 3_000]).unwrap();
        fs::write(tree.path().join("closed"), [1; 500]).unwrap();
        tree
    }

    #[test]
    fn only_files_that_may_change_are_counted_as_compared() {
        let tree = tree();
        let sources = [tree.path().to_owned(), tree.path().join("missing")];
        let open = tree.path().join("tables/open").metadata().unwrap().ino();
        let found = Trial::new(Beginning { settled_before: i64::MAX, written_inodes: [open].into() }, ENOUGH)
            .run(&sources)
            .unwrap();
        let has_change_times = keeps_change_times(&File::open(tree.path()).unwrap());
        assert_eq!(found.compared_bytes, if has_change_times { 3_000 } else { 3_500 });
        assert_eq!((found.entries, found.is_lower_bound), (3, false));
        let all_new = estimate_stop(&sources, ENOUGH).unwrap();
        assert_eq!(all_new.compared_bytes, 3_500);
    }

    #[test]
    fn a_file_counts_once_wherever_its_other_names_are() {
        let tree = tree();
        for name in ["tables/again", "outside"] {
            fs::hard_link(tree.path().join("tables/open"), tree.path().join(name)).unwrap();
        }
        let found = estimate_stop(&[tree.path().join("tables")], ENOUGH).unwrap();
        assert_eq!((found.entries, found.compared_bytes), (2, 3_000));
    }

    #[test]
    fn a_trial_without_enough_time_gives_a_lower_bound() {
        let tree = tree();
        let found = estimate_stop(&[tree.path().to_owned()], Duration::ZERO).unwrap();
        assert_eq!((found.entries, found.is_lower_bound), (0, true));
    }
}
