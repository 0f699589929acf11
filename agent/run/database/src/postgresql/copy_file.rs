//! The file in a data directory that says which copy it is, and of which workload.

use super::error::{Error, Result};
use cluster_core::ids::CopyId;
use holdfast_common::files;
use serde::{Deserialize, Serialize};
use std::path::Path;

pub const NAME: &str = "holdfast-copy";
const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyFile {
    version: u32,
    pub id: CopyId,
    pub workload: String,
}

impl CopyFile {
    pub fn new(workload: &str) -> Self {
        Self { version: VERSION, id: CopyId(rand::random()), workload: workload.to_owned() }
    }

    pub fn read(data: &Path) -> Result<Option<Self>> {
        let file = data.join(NAME);
        let Some(bytes) = files::read_if_there(&file)? else { return Ok(None) };
        match serde_json::from_slice::<Self>(&bytes) {
            Ok(found) if found.version == VERSION => Ok(Some(found)),
            _ => Err(Error::Damaged(file)),
        }
    }

    pub fn write(&self, data: &Path) -> Result<()> {
        let json = serde_json::to_vec(self).expect("texts and numbers become JSON");
        Ok(files::replace(&data.join(NAME), &[&json, b"\n"])?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_and_anything_else_is_an_error() {
        let data = tempfile::tempdir().unwrap();
        assert_eq!(CopyFile::read(data.path()).unwrap(), None);
        let read = |text: &str| {
            std::fs::write(data.path().join(NAME), text).unwrap();
            CopyFile::read(data.path())
        };
        assert_eq!(read(r#"{"version":1,"id":7,"workload":"db"}"#).unwrap().unwrap().id, CopyId(7));
        assert!(read(r#"{"version":2,"id":7,"workload":"db"}"#).is_err());
        assert!(read("").is_err());
    }
}
