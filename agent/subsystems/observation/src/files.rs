//! Follows log files of this host that the agent's configuration names. A file that is rotated is followed on.

use crate::stream::{Output, Stream};
use cluster_core::time::WallTime;
use holdfast_common::encoding;
use holdfast_logs::{Reader, Rules};
use std::{
    fs::File,
    io::{Read as _, Seek as _, SeekFrom},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::PathBuf,
    time::{Duration, Instant},
};

/// The most that is read of a file each second. What exceeds it is skipped.
const READ_MAX: u64 = 256 * 1024;
/// How much of the beginning of a file is kept. It shows the encoding, and the header of a table.
const HEAD_BYTES: usize = 512;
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
    /// Its first bytes. A file that no longer begins with them was emptied and written anew.
    head: Vec<u8>,
    /// `None` before the first read, and after a gap.
    reader: Option<Reader>,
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
            let mut lines = Vec::new();
            if let Err(error) = file.read_new(&mut lines) {
                tracing::trace!(file = file.name, %error, "a log can't be read now");
            }
            file.stream.read(at, &file.name, &lines, rules, output);
        }
    }
}

impl Followed {
    fn read_new(&mut self, lines: &mut Vec<String>) -> std::io::Result<()> {
        self.old.take_if(|(_, since)| since.elapsed() >= OLD_FOR);
        for open in self.old.iter_mut().map(|(open, _)| open).chain(&mut self.open) {
            open.read(lines)?;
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
        let mut open = Open {
            file: File::open(&self.path)?,
            inode: present.ino(),
            offset,
            head: Vec::new(),
            reader: None,
        };
        open.read(lines)?;
        let before = self.open.replace(open);
        // A file that was emptied is the same one.
        self.old =
            before.filter(|open| !is_same(open)).map(|open| (open, Instant::now())).or(self.old.take());
        Ok(())
    }
}

impl Open {
    fn read(&mut self, lines: &mut Vec<String>) -> std::io::Result<()> {
        let length = self.file.metadata()?.len();
        let mut head = vec![0; HEAD_BYTES];
        let read = self.file.read_at(&mut head, 0)?;
        head.truncate(read);
        if !head.starts_with(&self.head) {
            (self.offset, self.reader) = (0, None);
        }
        self.head = head;
        // Only the newest part of a flood is read.
        if length.saturating_sub(READ_MAX) > self.offset {
            (self.offset, self.reader) = (length - READ_MAX, None);
        }
        let reader = self.reader.get_or_insert_with(|| {
            if encoding::is_utf_16(&self.head) {
                self.offset -= self.offset % 2;
            }
            if self.offset == 0 { Reader::default() } else { Reader::after(&self.head) }
        });
        let mut bytes = Vec::new();
        self.file.seek(SeekFrom::Start(self.offset))?;
        self.offset += (&self.file).take(READ_MAX).read_to_end(&mut bytes)? as u64;
        reader.read(&bytes, lines);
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
            let mut lines = Vec::new();
            files.0[0].read_new(&mut lines).unwrap();
            lines.into_iter().map(|line| line + "\n").collect::<String>()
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
        let mut lines = Vec::new();
        assert!(files.0[0].read_new(&mut lines).is_err());
        fs::write(&path, "first\n").unwrap();
        files.0[0].read_new(&mut lines).unwrap();
        assert_eq!(lines, ["first"]);
    }

    #[test]
    fn utf_16_is_read_from_the_middle_and_after_a_rotation() {
        let mark = "\u{feff}";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let encode = |text: &str| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("errorlog");
            let written = encode(&format!("{mark}03:04:05 Server starts\r\n磁盘已满\r\n"));
            // The agent starts while half a character is written.
            let (old, new) = written.split_at(written.len() - 11);
            fs::write(&path, old).unwrap();
            let (mut files, mut lines) = (LogFiles::new(vec![path.clone()]), Vec::new());
            files.0[0].read_new(&mut lines).unwrap();
            fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(new).unwrap();
            fs::rename(&path, directory.path().join("errorlog.1")).unwrap();
            fs::write(&path, encode(&format!("{mark}03:04:06 new file\r\n"))).unwrap();
            files.0[0].read_new(&mut lines).unwrap();
            fs::write(&path, "in UTF-8\n").unwrap();
            files.0[0].read_new(&mut lines).unwrap();
            assert_eq!(lines, ["磁盘已满", "03:04:06 new file", "in UTF-8"]);
        }
    }

    #[test]
    fn utf_16_without_a_mark_keeps_its_ascii_characters() {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("errorlog");
            let (mut files, mut lines) = (LogFiles::new(vec![path.clone()]), Vec::new());
            assert!(files.0[0].read_new(&mut lines).is_err());
            let written: Vec<u8> = "Server starts\r\ndisk full\r\n".encode_utf16().flat_map(unit).collect();
            fs::write(&path, written).unwrap();
            files.0[0].read_new(&mut lines).unwrap();
            assert_eq!(lines, ["Server starts", "disk full"]);
        }
    }
}
