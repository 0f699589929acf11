//! Follows log files of this host that the agent's configuration names. A file that is rotated is followed on.

use crate::stream::{Output, Stream};
use cluster_core::time::WallTime;
use holdfast_logs::Rules;
use std::{
    fs::File,
    io::{Read as _, Seek as _, SeekFrom},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::PathBuf,
    time::{Duration, Instant},
};

/// The most that is read of a file each second. What exceeds it is skipped.
const READ_MAX: u64 = 256 * 1024;
/// A file that no longer begins with the same bytes was emptied and written anew.
const HEAD_BYTES: usize = 64;
/// How long a file is followed after it was renamed.
const OLD_FOR: Duration = Duration::from_secs(60);

pub struct LogFiles(Vec<Followed>);

struct Followed {
    path: PathBuf,
    name: String,
    open: Option<Open>,
    /// The file before the last rotation: its program may write to it for a while.
    old: Option<(Open, Instant)>,
    stream: Stream,
    /// Whether the path was looked at before. What is new since then is read from its beginning.
    known: bool,
}

struct Open {
    file: File,
    inode: u64,
    /// How far it was read.
    offset: u64,
    /// Its first bytes.
    head: Vec<u8>,
}

impl LogFiles {
    pub fn new(paths: Vec<PathBuf>) -> Self {
        let followed = |path: PathBuf| {
            let name = path.display().to_string();
            Followed { path, name, open: None, old: None, stream: Stream::default(), known: false }
        };
        Self(paths.into_iter().map(followed).collect())
    }

    pub fn observe(&mut self, at: WallTime, rules: &Rules, output: &mut Output) {
        for file in &mut self.0 {
            let mut bytes = Vec::new();
            if let Err(error) = file.read_new(&mut bytes) {
                tracing::trace!(file = file.name, %error, "a log can't be read now");
            }
            file.stream.read(at, &file.name, &bytes, rules, output);
        }
    }
}

impl Followed {
    fn read_new(&mut self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        self.old.take_if(|(_, since)| since.elapsed() >= OLD_FOR);
        for open in self.old.iter_mut().map(|(open, _)| open).chain(&mut self.open) {
            open.read(bytes)?;
        }
        let was_known = core::mem::replace(&mut self.known, true);
        let present = std::fs::metadata(&self.path)?;
        // A FIFO would block.
        if !present.is_file() {
            return Ok(());
        }
        let is_same = |open: &Open| open.inode == present.ino();
        if self.open.as_ref().is_some_and(|open| is_same(open) && open.offset <= present.len()) {
            return Ok(());
        }
        let offset = if was_known { 0 } else { present.len() };
        let mut open = Open { file: File::open(&self.path)?, inode: present.ino(), offset, head: Vec::new() };
        open.read(bytes)?;
        let before = self.open.replace(open);
        // A file that was emptied is the same one.
        self.old =
            before.filter(|open| !is_same(open)).map(|open| (open, Instant::now())).or(self.old.take());
        Ok(())
    }
}

impl Open {
    fn read(&mut self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        let length = self.file.metadata()?.len();
        let mut head = vec![0; HEAD_BYTES];
        let read = self.file.read_at(&mut head, 0)?;
        head.truncate(read);
        if !head.starts_with(&self.head) {
            self.offset = 0;
        }
        self.head = head;
        // Only the newest part of a flood is read.
        self.offset = self.offset.max(length.saturating_sub(READ_MAX));
        self.file.seek(SeekFrom::Start(self.offset))?;
        self.offset += (&self.file).take(READ_MAX).read_to_end(bytes)? as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, io::Write as _};

    #[test]
    fn a_rotated_file_is_followed_on() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.log");
        fs::write(&path, "old\n").unwrap();
        let mut files = LogFiles::new(vec![path.clone()]);
        let mut new = || {
            let mut bytes = Vec::new();
            files.0[0].read_new(&mut bytes).unwrap();
            String::from_utf8(bytes).unwrap()
        };
        assert_eq!(new(), "", "what was there before says nothing about now");
        let append =
            |text: &str| fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(text.as_bytes());
        append("one\n").unwrap();
        assert_eq!(new(), "one\n");
        let mut program = fs::OpenOptions::new().append(true).open(&path).unwrap();
        program.write_all(b"two\n").unwrap();
        fs::rename(&path, directory.path().join("app.log.1")).unwrap();
        fs::write(&path, "three\n").unwrap();
        assert_eq!(new(), "two\nthree\n");
        program.write_all(b"late\n").unwrap();
        assert_eq!(new(), "late\n", "the program hasn't opened the new file yet");
        fs::write(&path, "4\n").unwrap();
        assert_eq!(new(), "4\n", "it was truncated");
        fs::write(&path, "5, and more than there was before\n").unwrap();
        assert_eq!(new(), "5, and more than there was before\n");
    }

    #[test]
    fn a_file_that_appears_later_is_read_from_its_beginning() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.log");
        let mut files = LogFiles::new(vec![path.clone()]);
        let mut bytes = Vec::new();
        assert!(files.0[0].read_new(&mut bytes).is_err());
        fs::write(&path, "first\n").unwrap();
        files.0[0].read_new(&mut bytes).unwrap();
        assert_eq!(bytes, b"first\n");
    }
}
