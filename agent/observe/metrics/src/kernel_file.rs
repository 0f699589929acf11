//! Reads a file of the kernel repeatedly.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// How long a file counts as missing before it is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(60);
const BUFFER: usize = 1024;
/// What a longer file has beyond this isn't read.
const BUFFER_MAX: usize = 1 << 20;

/// The kernel returns less than was asked for at the end of a file, or once a page of 4 KB has no room for another
/// line. So a shorter part is the last one, as long as no line is half a page long.
const LAST_PART_MAX: usize = 2048;

/// A file in `/proc` or `/sys` with short lines. It stays open between readings, and its buffer is kept.
#[derive(Debug)]
pub struct KernelFile {
    path: PathBuf,
    file: Option<File>,
    buffer: Vec<u8>,
    retry_at: Option<Instant>,
}

impl KernelFile {
    pub fn new(path: PathBuf) -> Self {
        Self { path, file: None, buffer: Vec::new(), retry_at: None }
    }

    /// The file's present content. `None` if it can't be read, which isn't tried again at once if this host doesn't
    /// have the file.
    pub fn read(&mut self, now: Instant) -> Option<&str> {
        if self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        match self.fill() {
            Ok(length) => {
                self.retry_at = None;
                std::str::from_utf8(&self.buffer[..length]).ok()
            }
            Err(error) => {
                self.file = None;
                let missing = [
                    ErrorKind::NotFound,
                    ErrorKind::PermissionDenied,
                    ErrorKind::Unsupported,
                    ErrorKind::IsADirectory,
                ];
                self.retry_at = missing.contains(&error.kind()).then(|| now + RETRY_AFTER);
                None
            }
        }
    }

    /// The number that the file consists of or begins with.
    pub fn number(&mut self, now: Instant) -> Option<u64> {
        crate::text::number(self.read(now)?)
    }

    fn fill(&mut self) -> io::Result<usize> {
        let file = match &mut self.file {
            Some(file) => file,
            closed => closed.insert(File::open(&self.path)?),
        };
        let mut length = 0;
        loop {
            if length == self.buffer.len() {
                if length >= BUFFER_MAX {
                    return Ok(length);
                }
                self.buffer.resize((length * 2).max(BUFFER), 0);
            }
            match file.read_at(&mut self.buffer[length..], length as u64) {
                Ok(read) => {
                    length += read;
                    if read <= LAST_PART_MAX && length < self.buffer.len() {
                        return Ok(length);
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Reads a file of a process, which is shorter than 4 KB, with a single call.
pub fn read_short(path: &Path) -> Option<Vec<u8>> {
    let mut buffer = vec![0; 4096];
    let length = File::open(path).ok()?.read(&mut buffer).ok()?;
    buffer.truncate(length);
    Some(buffer)
}

/// The names in a directory, in order. A missing directory has none.
pub fn entries(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_has_the_present_content() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let long = "x".repeat(BUFFER * 3);
        let (mut file, now) = (KernelFile::new(path.clone()), Instant::now());
        for text in ["1", &long, "", "22 3\n"] {
            fs::write(&path, text).unwrap();
            assert_eq!(file.read(now), Some(text));
        }
        assert_eq!(file.number(now), Some(22));
    }

    #[test]
    fn files_of_several_pages_are_read_to_their_end() {
        for path in ["/proc/vmstat", "/proc/self/net/netstat", "/proc/meminfo", "/proc/stat"] {
            let mut file = KernelFile::new(path.into());
            let lines = |text: &str| text.lines().count();
            // The second reading has a buffer of the right size.
            for _ in 0..2 {
                let expected = lines(&fs::read_to_string(path).unwrap());
                assert_eq!(file.read(Instant::now()).map(lines), Some(expected), "{path}");
            }
        }
    }

    #[test]
    fn a_missing_file_is_tried_again_later() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let (mut file, now) = (KernelFile::new(path.clone()), Instant::now());
        assert_eq!(file.read(now), None);
        fs::write(&path, "1").unwrap();
        assert_eq!(file.read(now + RETRY_AFTER / 2), None);
        assert_eq!(file.read(now + RETRY_AFTER), Some("1"));
    }
}
