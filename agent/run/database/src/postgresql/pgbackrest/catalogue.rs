//! Reads what a repository has: its base backups, its segments of WAL, and the histories of its timelines.

use super::{Fault, Repository, STANZA, program};
use crate::postgresql::{
    error::{Error, Result},
    wal::{Fork, Layout, Lsn, Segment, USUAL_SEGMENT_BYTES},
    work::Runner,
};
use cluster_core::time::WallTime;
use serde::Deserialize;
use std::{collections::BTreeMap, time::Duration};

const INFO_WITHIN: Duration = Duration::from_secs(90);
const LISTED_WITHIN: Duration = Duration::from_secs(900);
/// The codes of a stanza that works, doesn't exist, has no backup, or is only partly created.
const READABLE: [u32; 4] = [0, 1, 2, NO_INDEX];
const NO_INDEX: u32 = 3;
const QUOTED_CHARACTERS: usize = 300;

#[derive(Debug, Default)]
pub struct Catalogue {
    /// One for each system identifier that has written to the repository, the present one last.
    pub archives: Vec<Archive>,
}

#[derive(Debug)]
pub struct Archive {
    pub system: u64,
    pub version: u32,
    pub layout: Layout,
    /// The oldest first.
    pub backups: Vec<Backup>,
    /// When each was written to the repository.
    pub segments: BTreeMap<Segment, WallTime>,
    pub histories: BTreeMap<u32, History>,
}

#[derive(Clone, Debug)]
pub struct Backup {
    pub label: String,
    pub is_full: bool,
    pub timeline: u32,
    pub start: u64,
    pub stop: u64,
    /// Rounded up.
    pub finished_at: WallTime,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    /// The timelines from which this one descends, each with the position at which it was left. The oldest first.
    pub ancestors: Vec<(u32, u64)>,
    pub archived_at: WallTime,
}

impl History {
    pub fn parse(text: &str, archived_at: WallTime) -> Self {
        let mut ancestors: Vec<(u32, u64)> =
            text.lines().filter_map(Fork::parse).map(|fork| (fork.parent, fork.position)).collect();
        // A recovery that stops before its target timeline has begun still lists all forks on the way there. The new
        // timeline has nothing of them.
        let mut left_at = u64::MAX;
        for (_, fork) in ancestors.iter_mut().rev() {
            left_at = left_at.min(*fork);
            *fork = left_at;
        }
        Self { ancestors, archived_at }
    }
}

#[derive(Deserialize)]
struct Info {
    archive: Vec<InfoArchive>,
    backup: Vec<InfoBackup>,
    db: Vec<InfoDatabase>,
    repo: Vec<InfoRepository>,
}

#[derive(Deserialize)]
struct Reference {
    id: u32,
}

#[derive(Deserialize)]
struct InfoArchive {
    id: String,
    database: Reference,
}

#[derive(Deserialize)]
struct InfoDatabase {
    id: u32,
    #[serde(rename = "system-id")]
    system: u64,
    version: String,
}

#[derive(Deserialize)]
struct InfoRepository {
    status: InfoStatus,
}

#[derive(Deserialize)]
struct InfoStatus {
    code: u32,
    message: String,
}

#[derive(Deserialize)]
struct Interval<T> {
    start: T,
    stop: T,
}

#[derive(Deserialize)]
struct InfoSize {
    size: u64,
}

#[derive(Deserialize)]
struct InfoBackup {
    label: String,
    #[serde(rename = "type")]
    kind: String,
    database: Reference,
    /// Backups of a stopped server have neither.
    archive: Interval<Option<String>>,
    lsn: Option<Interval<Lsn>>,
    timestamp: Interval<u64>,
    info: InfoSize,
}

#[derive(Deserialize)]
struct Listed {
    time: Option<u64>,
}

impl InfoBackup {
    fn read(&self) -> Option<Backup> {
        let lsn = self.lsn.as_ref()?;
        Some(Backup {
            label: self.label.clone(),
            is_full: self.kind == "full",
            timeline: u32::from_str_radix(self.archive.start.as_ref()?.get(..8)?, 16).ok()?,
            start: lsn.start.0,
            stop: lsn.stop.0,
            finished_at: WallTime((self.timestamp.stop + 1) * 1_000),
            bytes: self.info.size,
        })
    }

    fn fits(&self, layout: Layout) -> bool {
        let segment = self.archive.start.as_ref().and_then(|name| layout.parse(name));
        segment
            .zip(self.lsn.as_ref())
            .is_none_or(|(segment, lsn)| segment.start == layout.segment_start(lsn.start.0))
    }
}

/// The repository doesn't say how large a segment is, but each backup has a position and the name of its segment.
fn layout_of(backups: &[&InfoBackup], likely_bytes: u64) -> Layout {
    let layout = |segment_bytes| Layout { segment_bytes, page_bytes: 8 << 10 };
    let mut sizes = [likely_bytes].into_iter().chain((20..=30).map(|power| 1 << power)).map(layout);
    sizes.find(|layout| backups.iter().all(|backup| backup.fits(*layout))).unwrap_or(layout(likely_bytes))
}

/// A message about a file that is encrypted with another password quotes the bytes of that file.
fn printable(message: &str) -> String {
    let text = message.chars().take_while(|c| c.is_ascii_graphic() || [' ', '\n'].contains(c));
    text.take(QUOTED_CHARACTERS).collect::<String>().replace('\n', " ")
}

fn parse_info(json: &str) -> Result<Info> {
    let json = json.replace(char::is_control, "");
    let stanzas: Vec<Info> = serde_json::from_str(&json).map_err(|_| Fault::Unreadable(printable(&json)))?;
    let info = stanzas.into_iter().next().ok_or_else(|| Fault::Unreadable(printable(&json)))?;
    match info.repo.iter().find(|repository| !READABLE.contains(&repository.status.code)) {
        Some(repository) => Err(Fault::Unreadable(printable(&repository.status.message)).into()),
        None => Ok(info),
    }
}

impl Catalogue {
    /// Lists the WAL only of archives that have a backup. `segment_bytes`: of this host's data, if it has any.
    pub fn read(repository: &Repository, segment_bytes: Option<u64>, runner: &Runner) -> Result<Self> {
        program::check_installed(repository.host.version)?;
        repository.write_config()?;
        repository.check_directory(runner)?;
        let mut info = parse_info(
            &runner.within(INFO_WITHIN).run(&mut repository.command(&["--output=json", "info"]))?,
        )?;
        if info.repo.iter().any(|repository| repository.status.code == NO_INDEX) {
            let mut list = repository.command(&["--filter=F$", "repo-ls", &format!("backup/{STANZA}")]);
            if !runner.within(INFO_WITHIN).run(&mut list)?.trim().is_empty() {
                return Err(Fault::NoIndex.into());
            }
        }
        info.db.sort_by_key(|database| database.id);
        let mut archives = Vec::new();
        for database in &info.db {
            let backups: Vec<&InfoBackup> =
                info.backup.iter().filter(|backup| backup.database.id == database.id).collect();
            let mut archive = Archive {
                system: database.system,
                version: database.version.parse().unwrap_or_default(),
                layout: layout_of(&backups, segment_bytes.unwrap_or(USUAL_SEGMENT_BYTES)),
                backups: backups.iter().filter_map(|backup| backup.read()).collect(),
                segments: BTreeMap::new(),
                histories: BTreeMap::new(),
            };
            let listed = info.archive.iter().find(|listed| listed.database.id == database.id);
            if let Some(listed) = listed.filter(|_| !archive.backups.is_empty()) {
                archive.read_wal(repository, &listed.id, &runner.within(LISTED_WITHIN))?;
            }
            archives.push(archive);
        }
        Ok(Self { archives })
    }

    pub fn last_write(&self) -> Option<WallTime> {
        self.archives.iter().flat_map(|archive| archive.segments.values().copied()).max()
    }

    /// Whether data of this system that has reached this segment has all that the repository has.
    pub fn is_continued_by(&self, system: u64, reached: Segment) -> bool {
        let is_past =
            |segment: &Segment| (segment.timeline, segment.start) <= (reached.timeline, reached.start);
        self.archives.last().is_none_or(|last| last.system == system && last.segments.keys().all(is_past))
    }

    pub fn newest_backup(&self) -> Option<&Backup> {
        self.archives.iter().flat_map(|archive| &archive.backups).max_by_key(|backup| backup.finished_at)
    }
}

impl Archive {
    fn read_wal(&mut self, repository: &Repository, id: &str, runner: &Runner) -> Result<()> {
        let dir = format!("archive/{STANZA}/{id}");
        let json = runner.run(&mut repository.command(&["--output=json", "--recurse", "repo-ls", &dir]))?;
        let listing: BTreeMap<String, Listed> =
            serde_json::from_str(&json).map_err(|error| Error::Answer("pgBackRest", error))?;
        for (path, listed) in listing {
            let (name, at) = (
                path.rsplit('/').next().unwrap_or_default(),
                WallTime(listed.time.unwrap_or_default() * 1_000),
            );
            if let Some(timeline) =
                name.strip_suffix(".history").and_then(|digits| u32::from_str_radix(digits, 16).ok())
            {
                let text = runner.run(&mut repository.command(&["repo-get", &format!("{dir}/{path}")]))?;
                self.histories.insert(timeline, History::parse(&text, at));
            } else if let Some(segment) = segment_of(name, self.layout) {
                self.segments.insert(segment, at);
            }
        }
        Ok(())
    }

    /// No promotion may use this number again.
    pub fn highest_timeline(&self) -> u32 {
        let of_segments = self.segments.keys().map(|segment| segment.timeline);
        of_segments.chain(self.histories.keys().copied()).max().unwrap_or_default()
    }
}

/// A complete segment is named `SEGMENT-CHECKSUM.zst`.
fn segment_of(name: &str, layout: Layout) -> Option<Segment> {
    layout.parse(name.split_once('-').filter(|_| !name.ends_with(".tmp"))?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_to_a_time_before_a_failover_has_nothing_of_the_later_timelines() {
        let history =
            History::parse("1\t0/20\n2\t0/80\n3\t0/40\tbefore 2026-03-14\n\n4\t0/50\n", WallTime(0));
        assert_eq!(history.ancestors, [(1, 0x20), (2, 0x40), (3, 0x40), (4, 0x50)]);
    }

    const INFO: &str = r#"[{"archive":[{"database":{"id":1,"repo-key":1},"id":"15-1","max":null,"min":null}],
        "backup":[{"archive":{"start":"000000020000000000000005","stop":"000000020000000000000005"},"database":{"id":1},
                   "info":{"size":22992374},"label":"20261231-062306F","lsn":{"start":"0/14000028","stop":"0/14000100"},
                   "timestamp":{"start":1798698186,"stop":1798698188},"type":"full"}],
        "db":[{"id":1,"system-id":7725349876512594720,"version":"15"}],"repo":[{"status":{"code":0,"message":"ok"}}]}]"#;

    #[test]
    fn a_backup_shows_its_timeline_and_the_size_of_segments() {
        let info = parse_info(INFO).unwrap();
        let backup = info.backup[0].read().unwrap();
        assert_eq!(
            (backup.timeline, backup.stop, backup.finished_at),
            (2, 0x1400_0100, WallTime(1_798_698_189_000))
        );
        assert_eq!(layout_of(&[&info.backup[0]], USUAL_SEGMENT_BYTES).segment_bytes, 64 << 20);
    }

    #[test]
    fn a_repository_that_can_not_be_decrypted_is_not_empty() {
        let garbled = INFO
            .replace(r#""code":0,"message":"ok""#, "\"code\":99,\"message\":\"at line 1: a\u{fffd}\u{1}\"");
        assert!(parse_info(&garbled).err().unwrap().to_string().ends_with("created with: at line 1: a"));
    }

    #[test]
    fn only_complete_segments_are_listed() {
        let layout = layout_of(&[], USUAL_SEGMENT_BYTES);
        let is_segment = |end: &str| segment_of(&format!("000000010000000000000002{end}"), layout).is_some();
        let ends = ["-2a03.zst", "-2a03.zst.pgbackrest.tmp", ".partial-2a03.zst", ".00000028.backup"];
        assert_eq!(ends.map(is_segment), [true, false, false, false]);
    }
}
