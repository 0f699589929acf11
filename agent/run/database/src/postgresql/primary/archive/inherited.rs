//! Archives the segments that the last primary may have left out. A standby marks all that it receives as archived.
//!
//! Some of them are in the archive already. The usual command refuses those, and the server's archiver would then be stuck
//! for ever. So Holdfast runs the command itself, on copies that no checkpoint removes.

use super::marks;
use crate::{
    postgresql::{
        error::{Error, Result},
        files::{check_space, copy_durably, empty_directory},
        host::Host,
        process,
        wal::{self, Layout, Segment},
    },
    say,
};
use holdfast_common::files;
use std::{
    collections::BTreeMap,
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

const QUEUE: &str = "unarchived";
const REFUSED: &str = "refused";
const GAP: &str = "archive-gap";

pub enum Method {
    Command {
        text: String,
        is_last_attempt: bool,
    },
    /// Only the server can call an archive library.
    Server,
}

pub struct Remainder {
    /// Where the oldest segment in the queue begins.
    pub oldest: Option<u64>,
    pub gap_file: Option<PathBuf>,
}

pub struct Inherited {
    pub host: Host,
    pub layout: Layout,
    /// The administrator must be told of missing segments.
    pub notes_gaps: bool,
}

impl Inherited {
    fn queue(&self) -> PathBuf {
        self.host.aside.join(QUEUE)
    }

    pub fn archive(&self, to_collect: Option<Range<u64>>, method: &Method) -> Result<Remainder> {
        files::create_dir(&self.queue())?;
        if let Some(range) = to_collect {
            self.collect(range, method)?;
        }
        if let Method::Command { text, is_last_attempt } = method {
            for segment in self.layout.segments_in(&self.queue())? {
                self.send(&self.layout.name(segment), text, *is_last_attempt)?;
            }
        }
        Ok(Remainder {
            oldest: self.layout.segments_in(&self.queue())?.first().map(|segment| segment.start),
            gap_file: Some(self.host.aside.join(GAP)).filter(|file| file.exists()),
        })
    }

    /// The segment in which the promotion happened belongs to the new timeline, so the server archives it.
    fn collect(&self, range: Range<u64>, method: &Method) -> Result<()> {
        empty_directory(self.queue().join(REFUSED))?;
        let wal = wal::directory(&self.host.path);
        // Of two segments at one position, that of the earlier timeline is incomplete.
        let present: BTreeMap<u64, Segment> =
            self.layout.segments_in(&wal)?.into_iter().map(|segment| (segment.start, segment)).collect();
        let mut missing = Vec::new();
        for number in range.start / self.layout.segment_bytes..range.end / self.layout.segment_bytes {
            let start = number * self.layout.segment_bytes;
            let name = present.get(&start).map(|segment| self.layout.name(*segment));
            if name.is_none_or(|name| self.enqueue(&wal, &name, method).is_err()) {
                missing.push(start);
            }
        }
        if let Some((first, last)) = missing.first().zip(missing.last()).filter(|_| self.notes_gaps) {
            let [from, to] = [*first, last + self.layout.segment_bytes].map(wal::Lsn);
            let file = self.host.aside.join(GAP);
            let earlier = files::read_if_there(&file)?.unwrap_or_default();
            files::replace(&file, &[&earlier, format!("from {from} to {to}\n").as_bytes()])?;
        }
        Ok(())
    }

    fn enqueue(&self, wal: &Path, name: &str, method: &Method) -> Result<()> {
        if marks::ready(wal, name).exists() {
            return Ok(());
        }
        // The server would offer a segment without a mark, too.
        marks::mark_done(wal, name)?;
        if matches!(method, Method::Server) {
            return fs::rename(marks::done(wal, name), marks::ready(wal, name)).map_err(Error::file(wal));
        }
        let (source, copy) = (wal.join(name), self.queue().join(name));
        check_space(&self.host.aside, self.layout.segment_bytes)?;
        copy_durably(&source, &copy)?;
        // A segment is renamed before it is overwritten, so the copy is right if the name still exists.
        source.metadata().map(drop).or_else(|error| {
            files::remove(&copy)?;
            Err(Error::File(source, error))
        })
    }

    fn send(&self, name: &str, template: &str, is_last_attempt: bool) -> Result<()> {
        let copy = self.queue().join(name);
        // Commands are written for the path that the server passes.
        let usual = wal::directory(Path::new("")).join(name);
        let path = if self.host.path.join(&usual).exists() { &usual } else { &copy };
        let mut shell = self.host.command("/bin/sh");
        shell.current_dir(&self.host.path).env("PGDATA", &self.host.path).env("HOLDFAST_WAL", path);
        shell.arg("-c").arg(substitute(template, path, name));
        match process::output(&mut shell) {
            Ok(_) => {
                say(&format!("the segment {name} of the last primary is archived"));
                Ok(files::remove(&copy)?)
            }
            Err(error) if is_last_attempt => {
                let refused = self.queue().join(REFUSED);
                say(&format!(
                    "the archive accepts new segments, but not {name}, so it probably has that one. A copy stays in {}: {error}",
                    refused.display()
                ));
                fs::rename(&copy, refused.join(name)).map_err(Error::file(&copy))
            }
            Err(_) => Ok(()),
        }
    }
}

/// Replaces `%p`, `%f` and `%%`. A path that the shell would interpret is passed in a variable.
fn substitute(template: &str, path: &Path, name: &str) -> String {
    let is_plain = |text: &&str| text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    let path = path.to_str().filter(is_plain).unwrap_or("\"$HOLDFAST_WAL\"");
    let parts: Vec<String> =
        template.split("%%").map(|part| part.replace("%f", name).replace("%p", path)).collect();
    parts.join("%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_replaced_and_paths_stay_text() {
        assert_eq!(substitute("cp %p /a/%f.%%p", Path::new("pg_wal/01"), "01"), "cp pg_wal/01 /a/01.%p");
        assert_eq!(substitute("cp %p /a", Path::new("/b; c/01"), "01"), "cp \"$HOLDFAST_WAL\" /a");
    }
}
