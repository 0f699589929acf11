//! Snapshots of one instance, and which of them is the newest.
//!
//! What restic doesn't store itself is in tags: `index=0`, `generation=7`, `cluster=ID`, and after the verification
//! `verified`, `size=BYTES` and, if there are sparse files, `sparse`. `after-crash` means that the instance had failed.
//!
//! Snapshots of data that a move left behind have `left=GENERATION` and `left-index=INDEX` instead of the first two.
//! That of a replaced copy has `access=UID:GID:MODE`. `owners.rs` has the tags for the names of owners.
//! `source=NUMBER` identifies the directory itself (`last_start.rs`). Releases up to 0.4 wrote no such tag.
//! `format=tar-1` marks an archive (`archive.rs`). A snapshot without a format is a directory.

use crate::{
    DataError, KnownSnapshot, Settings,
    directory::access::Access,
    restic::{Restic, locks::LOCKED_FOR, process::Job},
    restore::{archive, owners::Names},
};
use cluster_core::{
    ids::{ClusterId, Generation},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::{cmp::Reverse, ops::Not};

pub(crate) const VERIFIED: &str = "verified";
pub(crate) const SPARSE: &str = "sparse";
pub(crate) const ACCESS: &str = "access";
pub(crate) const SOURCE: &str = "source";
pub(crate) const FORMAT: &str = "format";
const AFTER_CRASH: &str = "after-crash";
/// The placement whose data this snapshot became again. What was written before that placement is older.
const RESTORED: &str = "restored";
/// An id that the snapshot had before a restore. restic itself remembers only the first one.
const FORMER_ID: &str = "former-id";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub id: String,
    pub time: WallTime,
    /// Of all files, in bytes. Unknown if the backup was interrupted after the snapshot.
    pub size: Option<u64>,
    /// Whether the repository was checked after the snapshot.
    pub verified: bool,
    pub node: String,
    pub cluster: ClusterId,
    pub generation: Generation,
    /// The instance failed before the snapshot.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub after_crash: bool,
    #[serde(skip)]
    pub(crate) sparse: bool,
    #[serde(skip)]
    pub(crate) content: Box<Content>,
    /// The ids before the tags were changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_ids: Vec<String>,
    #[serde(skip)]
    index: Option<u32>,
    /// The index and the generation of data that a move left behind.
    #[serde(skip)]
    left: Option<(u32, Generation)>,
}

/// What a restore must know about the files of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub format: Format,
    /// The absolute path of the directory, on the node that wrote the snapshot.
    pub path: String,
    /// restic's id of the snapshot's top level.
    pub tree: String,
    pub owners: Option<Names>,
    /// The directory's own owner and mode, if the snapshot was written of a replaced copy.
    pub access: Option<Access>,
    /// The identity of the directory.
    pub source: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    #[default]
    Directory,
    Archive,
    /// One of a later release.
    Unknown(String),
}

/// As `restic snapshots --json` prints it.
#[derive(Deserialize)]
struct Listed {
    id: String,
    time: String,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    tags: Option<Vec<String>>,
    #[serde(default)]
    paths: Vec<String>,
    #[serde(default)]
    tree: String,
    original: Option<String>,
}

impl Snapshot {
    /// The tags of a new snapshot, as one argument.
    pub(crate) fn tags(settings: &Settings) -> String {
        let Settings { index, generation, cluster, .. } = settings;
        let after_crash = if settings.after_crash { format!(",{AFTER_CRASH}") } else { String::new() };
        format!("index={index},generation={generation},cluster={cluster}{after_crash}")
    }

    /// As [`Self::tags`], for data that a move left behind.
    pub(crate) fn tags_of_left(settings: &Settings) -> String {
        let Settings { index, generation, cluster, .. } = settings;
        format!("left={generation},left-index={index},cluster={cluster}")
    }

    /// The snapshot that was just written with these tags, without asking the store.
    pub(crate) fn written(id: String, time: jiff::Timestamp, settings: &Settings, tags: &str) -> Self {
        let tags = Some(tags.split(',').map(str::to_owned).collect());
        let (hostname, paths) = (settings.node.clone(), vec![settings.path.clone()]);
        Listed { id, time: time.to_string(), hostname, tags, paths, tree: String::new(), original: None }
            .read()
    }

    /// The id that people use.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    pub(crate) fn belongs_to(&self, settings: &Settings) -> bool {
        self.index == Some(settings.index)
    }

    /// The generation of this data if a move of the instance left it behind.
    pub(crate) fn left_behind(&self, settings: &Settings) -> Option<Generation> {
        self.left.filter(|(index, _)| *index == settings.index).map(|(_, generation)| generation)
    }

    /// Whether it had this id, which may be shortened, before or after its tags were changed.
    pub(crate) fn was_written_as(&self, id: &str) -> bool {
        self.id.starts_with(id) || self.former_ids.iter().any(|former| former.starts_with(id))
    }

    /// Whether the cluster knows this snapshot as that one. The id changes with the tags, and the time doesn't.
    pub(crate) fn is_known_as(&self, known: &KnownSnapshot) -> bool {
        self.time == known.taken_at || (!known.id.is_empty() && self.was_written_as(&known.id))
    }

    /// Greater is newer. A stale instance may write after its successor, so generations count before times. Snapshots
    /// of this cluster are newer than those of an earlier one.
    fn age(&self, cluster: ClusterId) -> (bool, Generation, WallTime) {
        let ours = self.cluster == cluster;
        (ours, if ours { self.generation } else { Generation(0) }, self.time)
    }
}

/// Reads the output of `restic snapshots --json`. The newest snapshot is the first.
pub(crate) fn parse(json: &[u8], cluster: ClusterId) -> Result<Vec<Snapshot>, serde_json::Error> {
    // restic prints `null` if there is none.
    let listed: Option<Vec<Listed>> = serde_json::from_slice(json)?;
    let mut all: Vec<Snapshot> = listed.unwrap_or_default().into_iter().map(Listed::read).collect();
    all.sort_by_key(|snapshot| Reverse(snapshot.age(cluster)));
    Ok(all)
}

impl Listed {
    fn read(self) -> Snapshot {
        let tags = self.tags.unwrap_or_default();
        let values =
            |name: &'static str| tags.iter().filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('='));
        let value = |name| values(name).next();
        let number = |name| value(name).and_then(|text| text.parse::<u64>().ok());
        let restored = values(RESTORED).filter_map(|text| text.parse().ok());
        let generation = restored.chain(number("generation")).max();
        let time = self.time.parse::<jiff::Timestamp>().unwrap_or_default();
        let has = |name: &str| tags.iter().any(|tag| tag == name);
        Snapshot {
            time: WallTime(u64::try_from(time.as_millisecond()).unwrap_or(0)),
            size: number("size"),
            verified: has(VERIFIED),
            cluster: value("cluster").and_then(|id| id.parse().ok()).unwrap_or_default(),
            generation: Generation(generation.unwrap_or(0)),
            after_crash: has(AFTER_CRASH),
            sparse: has(SPARSE),
            left: number("left-index")
                .and_then(|index| index.try_into().ok())
                .zip(number("left").map(Generation)),
            index: number("index").and_then(|index| index.try_into().ok()),
            content: Box::new(Content {
                format: match value(FORMAT) {
                    None => Format::Directory,
                    Some(archive::VERSION) => Format::Archive,
                    Some(other) => Format::Unknown(other.to_owned()),
                },
                path: self.paths.into_iter().next().unwrap_or_default(),
                tree: self.tree,
                owners: Names::from_tags(&tags),
                access: value(ACCESS).and_then(Access::parse),
                source: value(SOURCE).and_then(|text| text.parse().ok()),
            }),
            node: self.hostname,
            former_ids: values(FORMER_ID).map(str::to_owned).chain(self.original).collect(),
            id: self.id,
        }
    }
}

/// A time in UTC, to the second.
pub(crate) fn for_people(time: WallTime) -> String {
    format!("{:.0}", jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or_default())
}

/// Makes a snapshot the newest one, since the instance goes on from its data.
pub(crate) fn mark_restored(
    restic: &Restic<'_>,
    snapshot: &Snapshot,
    generation: Generation,
) -> Result<(), DataError> {
    restic.wait_for_lock(LOCKED_FOR, || {
        let mut args = vec!["tag".into(), format!("--add={RESTORED}={generation}").into()];
        args.push(format!("--add={FORMER_ID}={}", snapshot.id).into());
        // Data that was left behind belongs to the instance again.
        if let Some((index, left)) = snapshot.left {
            args.push(format!("--add=index={index}").into());
            args.push(format!("--remove=left={left},left-index={index}").into());
        }
        args.push(snapshot.id.clone().into());
        restic.run(Job { action: "tagging a snapshot in", args, ..Job::default() }).map(drop)
    })
}

/// The snapshot with this id, which may be shortened.
pub(crate) fn find(all: Vec<Snapshot>, id: &str, repository: &Text) -> Result<Snapshot, DataError> {
    let is_it = |snapshot: &Snapshot| !id.is_empty() && snapshot.was_written_as(id);
    let none = || DataError::NoSnapshot { repository: repository.to_owned(), wanted: id.to_owned() };
    all.into_iter().find(is_it).ok_or_else(none)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_found_by_each_id_that_it_has_had() {
        let json = br#"[{"id":"dd04","original":"aa01","time":"2026-01-03T00:00:00Z",
            "tags":["former-id=bb02","former-id=cc03"]}]"#;
        let is_found = |id| find(parse(json, ClusterId(1)).unwrap(), id, &Text::default()).is_ok();
        assert_eq!(["aa", "bb", "cc03", "dd", "ee"].map(is_found), [true, true, true, true, false]);
    }

    #[test]
    fn generations_count_before_times_and_this_cluster_before_others() {
        let json = br#"[
            {"id":"stale","time":"2026-01-03T00:00:00Z","hostname":"a","paths":["/d"],
             "tags":["index=0","generation=5","cluster=0000000000000001"]},
            {"id":"new","time":"2026-01-02T00:00:00+01:00","hostname":"b","paths":["/d"],
             "tags":["index=0","generation=6","cluster=0000000000000001","verified","size=12"]},
            {"id":"foreign","time":"2026-01-04T00:00:00Z","hostname":"c","paths":["/d"],
             "tags":["index=0","generation=90","cluster=0000000000000002"]},
            {"id":"by hand","time":"2026-01-01T00:00:00Z","hostname":"d","paths":["/d"]}]"#;
        let all = parse(json, ClusterId(1)).unwrap();
        let ids: Vec<_> = all.iter().map(|snapshot| snapshot.id.as_str()).collect();
        assert_eq!(ids, ["new", "stale", "foreign", "by hand"]);
        assert_eq!((all[0].size, all[0].verified, all[1].verified), (Some(12), true, false));
        assert_eq!(parse(b"null", ClusterId(1)).unwrap(), []);
    }
}
