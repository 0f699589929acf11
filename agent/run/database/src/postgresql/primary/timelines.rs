//! Keeps a promotion from using the number of a timeline a second time, which an archive would refuse or mix up.
//!
//! PostgreSQL takes the first number for which it finds no history file. Restored data knows nothing of later timelines, so
//! each of them gets a file without entries. These files stay, because standbys ask for every number that they pass.

use crate::postgresql::{
    error::{Error, Result},
    wal,
};
use holdfast_common::files;
use std::{fs, path::Path};

const PLACEHOLDER: &[u8] = b"# Holdfast: another branch of this database has used this timeline.\n";
const HISTORY: &str = ".history";

pub fn reserve(data: &Path, own: u32, highest_used: u32) -> Result<()> {
    for timeline in own + 1..=highest_used {
        let file = wal::directory(data).join(format!("{timeline:08X}{HISTORY}"));
        if !file.exists() {
            files::replace(&file, &[PLACEHOLDER])?;
        }
    }
    Ok(())
}

/// A server that starts would try to follow a placeholder above which there is no real timeline.
pub fn remove_unused_placeholders(data: &Path) -> Result<()> {
    let dir = wal::directory(data);
    let mut names = wal::names_in(&dir)?;
    names.retain(|name| name.ends_with(HISTORY));
    names.sort_unstable();
    for file in names.iter().rev().map(|name| dir.join(name)) {
        if fs::read(&file).map_err(Error::file(&file))? != PLACEHOLDER {
            break;
        }
        files::remove(&file)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_stay_only_below_a_real_timeline() {
        let data = tempfile::tempdir().unwrap();
        let dir = wal::directory(data.path());
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("00000003.history"), "1\t0/3000000\n").unwrap();
        reserve(data.path(), 1, 11).unwrap();
        assert!(dir.join("0000000B.history").exists());
        remove_unused_placeholders(data.path()).unwrap();
        let mut left = wal::names_in(&dir).unwrap();
        left.sort();
        assert_eq!(left, ["00000002.history", "00000003.history"]);
    }
}
