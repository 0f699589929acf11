//! Which placement last wrote a data directory.
//!
//! The record is an extended attribute of the directory: it moves with the directory, and the service doesn't see it.
//! `initdb` accepts only an empty directory. On file systems without such attributes it is a file, which also names the
//! directory's inode, since the directory may be replaced without it.

use crate::{DataError, Settings, Snapshot};
use cluster_core::{
    ids::{ClusterId, Generation},
    time::WallTime,
};
use rustix::{
    fs::{XattrFlags, getxattr, removexattr, setxattr},
    io::Errno,
};
use serde::{Deserialize, Serialize};
use std::{fs, ops::Not, os::unix::fs::MetadataExt as _, path::Path};

const ATTRIBUTE: &str = "user.holdfast";
const MAX_BYTES: usize = 1_024;
const RESTORING: Generation = Generation(0);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub cluster: ClusterId,
    /// That of the placement that last wrote the directory, or `RESTORING`.
    pub generation: Generation,
    /// The directory was empty when the placement began, and no snapshot had content since. An empty directory is a sign
    /// of lost data otherwise.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub began_empty: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved: Option<Snapshot>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<StartSnapshot>,
}

/// What the record of a data directory says. The command `state` prints it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataState {
    /// The placement that last wrote the directory. `None`: the directory is missing or has no record.
    pub generation: Option<Generation>,
    /// The snapshot that has all data of the directory: it was written after the instance ended.
    pub saved: Option<Snapshot>,
    /// Why the last snapshot after the instance's end wasn't written.
    pub failed: Option<String>,
    /// The snapshot that was restored before this generation started.
    pub from: Option<StartSnapshot>,
    /// This generation began with an empty directory.
    pub began_empty: bool,
}

/// The snapshot that a placement started with. An empty id: it started with an empty directory, although older data is
/// known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartSnapshot {
    pub id: String,
    pub taken_at: WallTime,
}

impl From<Record> for DataState {
    fn from(record: Record) -> Self {
        let Record { generation, saved, failed, from, began_empty, .. } = record;
        Self { generation: Some(generation), saved, failed, from, began_empty }
    }
}

#[derive(Serialize, Deserialize)]
struct InFile {
    inode: u64,
    record: Record,
}

impl Record {
    /// That of a placement that begins.
    pub fn of(settings: &Settings) -> Self {
        Self { cluster: settings.cluster, generation: settings.generation, ..Self::default() }
    }

    /// The record of a directory while its content is replaced. The format has no field for that, and says it by a
    /// generation that no placement has.
    pub fn during_restore(&self) -> Self {
        Self { generation: RESTORING, ..self.clone() }
    }

    /// Whether a restore into the directory began, and didn't finish.
    pub fn is_interrupted(&self) -> bool {
        self.generation == RESTORING
    }

    /// Whether the placement of these settings wrote it.
    pub fn is_of(&self, settings: &Settings) -> bool {
        self.generation == settings.generation && self.cluster == settings.cluster
    }

    /// An unreadable record counts as none.
    pub fn read(directory: &Path, file: &Path) -> Option<Self> {
        let mut buffer = [0; MAX_BYTES];
        if let Ok(length) = getxattr(directory, ATTRIBUTE, &mut buffer) {
            return serde_json::from_slice(&buffer[..length]).ok();
        }
        let found: InFile = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        let inode = fs::metadata(directory).ok()?.ino();
        (found.inode == inode).then_some(found.record)
    }

    pub fn remove(directory: &Path, file: &Path) -> Result<(), DataError> {
        match removexattr(directory, ATTRIBUTE) {
            Err(Errno::NODATA | Errno::OPNOTSUPP) => fs::remove_file(file),
            other => other.map_err(Into::into),
        }
        .map_err(DataError::io("remove the record of", directory))
    }

    pub fn write(&self, directory: &Path, file: &Path) -> Result<(), DataError> {
        let encode = DataError::io("write the record of", directory);
        let json = serde_json::to_vec(self).map_err(|error| encode(error.into()))?;
        match setxattr(directory, ATTRIBUTE, &json, XattrFlags::empty()) {
            Ok(()) => Ok(()),
            Err(Errno::OPNOTSUPP | Errno::NOSPC | Errno::PERM) => {
                let failed = DataError::io("read", directory);
                let inode = fs::metadata(directory).map_err(failed)?.ino();
                let in_file = InFile { inode, record: self.clone() };
                let text = serde_json::to_vec(&in_file)
                    .map_err(|error| DataError::io("write", file)(error.into()))?;
                holdfast_common::files::replace(file, &[&text])
                    .map_err(|error| DataError::io("write", file)(std::io::Error::other(error.to_string())))
            }
            Err(errno) => Err(DataError::io("write the record of", directory)(errno.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot;

    #[test]
    fn a_record_in_a_file_belongs_to_one_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (data, file) = (dir.path().join("data"), dir.path().join("record"));
        fs::create_dir(&data).unwrap();
        let record = Record { cluster: ClusterId(u64::MAX), generation: Generation(7), ..Record::default() };
        assert_eq!(Record::read(&data, &file), None);
        let inode = fs::metadata(&data).unwrap().ino();
        fs::write(&file, serde_json::to_vec(&InFile { inode, record: record.clone() }).unwrap()).unwrap();
        assert_eq!(Record::read(&data, &file), Some(record.clone()));
        fs::write(&file, serde_json::to_vec(&InFile { inode: inode + 1, record: record.clone() }).unwrap())
            .unwrap();
        assert_eq!(Record::read(&data, &file), None);
        record.write(&data, &dir.path().join("other")).unwrap();
        assert_eq!(Record::read(&data, &dir.path().join("other")), Some(record));
    }

    #[test]
    fn the_largest_record_fits_and_that_of_the_first_release_is_read() {
        let id = "f".repeat(64);
        let json = format!(
            r#"[{{"id":"{id}","time":"9999-12-30T00:00:00Z","hostname":"{id}",
            "tags":["size=18446744073709551615","generation=18446744073709551615","cluster={}","after-crash"]}}]"#,
            &id[..16]
        );
        let snapshot = snapshot::parse(json.as_bytes(), ClusterId(1)).unwrap().remove(0);
        let from = Some(StartSnapshot { id: snapshot.id.clone(), taken_at: snapshot.time });
        let record = Record {
            cluster: snapshot.cluster,
            generation: snapshot.generation,
            began_empty: true,
            saved: Some(snapshot),
            failed: None,
            from,
        };
        let failed = Record { saved: None, failed: Some("x".repeat(300)), ..record.clone() };
        for record in [record, failed] {
            let json = serde_json::to_vec(&record).unwrap();
            assert!(json.len() < 1_000, "{}", json.len());
            assert_eq!(serde_json::from_slice::<Record>(&json).unwrap(), record);
        }
        let released = br#"{"cluster":5,"generation":7}"#;
        let expected = Record { cluster: ClusterId(5), generation: Generation(7), ..Record::default() };
        assert_eq!(serde_json::from_slice::<Record>(released).unwrap(), expected);
    }
}
