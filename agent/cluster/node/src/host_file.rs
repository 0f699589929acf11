//! `host.json`: where this data directory is used, and where it was used before.
//!
//! A directory that starts at another address or under another host name was either moved or copied. Only a question to
//! the earlier address tells which, and the original may be down for a while. So earlier addresses are kept.

use cluster_core::time::WallTime;
use holdfast_common::{StorageError, files};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

const FILE: &str = "host.json";
const FORMAT: u32 = 1;
/// The most earlier addresses that are kept.
const EARLIER_MAX: usize = 4;
/// How long an earlier address is kept: 30 days.
const KEPT_MS: u64 = 30 * 86_400_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    format: u32,
    /// The address that the node announced last.
    pub address: String,
    /// The host's name at the last start.
    pub host_name: String,
    /// The oldest comes first.
    #[serde(default)]
    pub earlier: Vec<EarlierAddress>,
    /// Set once this directory is known to be a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<Original>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierAddress {
    pub address: String,
    /// When the directory first started elsewhere, in milliseconds since 1970.
    pub left_at_ms: u64,
    /// Whether the host's name has changed since, as that of a copy usually does.
    pub is_renamed: bool,
}

/// The agent that runs with the directory from which this one was copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    /// Empty if only other members have heard it.
    pub address: String,
    /// Whether the copy has run. If not, the instances in its files are those of the original.
    pub copy_has_run: bool,
}

impl HostRecord {
    #[must_use]
    pub const fn new(address: String, host_name: String) -> Self {
        Self { format: FORMAT, address, host_name, earlier: Vec::new(), original: None }
    }

    #[must_use]
    pub fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(FILE)
    }

    /// `None` without a readable file. Releases up to 0.2.0 wrote none.
    #[must_use]
    pub fn load(data_dir: &Path) -> Option<Self> {
        let bytes = files::read_if_there(&Self::path(data_dir)).ok()??;
        serde_json::from_slice::<Self>(&bytes).ok().filter(|record| record.format == FORMAT)
    }

    /// Returns after the fsync of the file and of its directory.
    pub fn save(&self, data_dir: &Path) -> Result<(), StorageError> {
        let text = serde_json::to_vec_pretty(self).expect("strings and numbers always become JSON");
        files::replace(&Self::path(data_dir), &[&text, b"\n"])
    }

    /// Records a start of the agent. Returns the address of the previous start if it has become an earlier one.
    pub fn record_start(&mut self, now: WallTime, address: &str, host_name: &str) -> Option<String> {
        self.earlier.retain(|earlier| now.0.saturating_sub(earlier.left_at_ms) < KEPT_MS);
        let is_renamed = self.host_name != host_name;
        if !is_renamed && self.address == address {
            return None;
        }
        // Also if only the name differs: a copy may start with the original's address, and get its own later.
        let previous = core::mem::replace(&mut self.address, address.to_owned());
        host_name.clone_into(&mut self.host_name);
        match self.earlier.iter_mut().find(|earlier| earlier.address == previous) {
            Some(known) => (known.left_at_ms, known.is_renamed) = (now.0, known.is_renamed || is_renamed),
            None => {
                self.earlier.push(EarlierAddress {
                    address: previous.clone(),
                    left_at_ms: now.0,
                    is_renamed,
                });
            }
        }
        if self.earlier.len() > EARLIER_MAX {
            // The address at which the host had another name is most likely the original's, and then the oldest one.
            let kept = self.earlier.iter().rposition(|earlier| earlier.is_renamed).unwrap_or(0);
            self.earlier.remove(usize::from(kept == 0));
        }
        Some(previous)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn earlier(record: &HostRecord) -> Vec<&str> {
        record.earlier.iter().map(|earlier| earlier.address.as_str()).collect()
    }

    #[test]
    fn the_address_of_the_original_outlasts_further_moves_until_it_is_old() {
        let mut record = HostRecord::new("a".into(), "web-1".into());
        assert_eq!(record.record_start(WallTime(1), "a", "web-1"), None);
        assert_eq!(record.record_start(WallTime(2), "b", "web-1").as_deref(), Some("a"));
        assert_eq!(record.record_start(WallTime(3), "c", "web-2").as_deref(), Some("b"));
        for address in ["d", "e", "f", "g", "g"] {
            record.record_start(WallTime(4), address, "web-2");
        }
        assert_eq!(earlier(&record), ["b", "d", "e", "f"]);
        assert!(record.earlier[0].is_renamed && !record.earlier[1].is_renamed);
        record.record_start(WallTime(3 + KEPT_MS), "g", "web-2");
        assert_eq!(earlier(&record), ["d", "e", "f"]);
    }

    #[test]
    fn a_renamed_host_keeps_its_address_as_an_earlier_one() {
        let mut record = HostRecord::new("a".into(), "web-1".into());
        record.record_start(WallTime(1), "a", "web-2");
        record.record_start(WallTime(2), "b", "web-2");
        assert_eq!(record.earlier, [EarlierAddress { address: "a".into(), left_at_ms: 2, is_renamed: true }]);
    }

    #[test]
    fn format_1_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let text = r#"{"format": 1, "address": "b", "host_name": "web-2",
            "earlier": [{"address": "a", "left_at_ms": 1, "is_renamed": true}],
            "original": {"address": "a", "copy_has_run": false}}"#;
        std::fs::write(HostRecord::path(dir.path()), text).unwrap();
        let mut record = HostRecord::new("a".into(), "web-1".into());
        record.record_start(WallTime(1), "b", "web-2");
        record.original = Some(Original { address: "a".into(), copy_has_run: false });
        assert_eq!(HostRecord::load(dir.path()), Some(record));
    }

    #[test]
    fn a_saved_record_is_read_back_and_a_damaged_one_counts_as_none() {
        let dir = tempfile::tempdir().unwrap();
        let mut record = HostRecord::new("a".into(), "web-1".into());
        record.record_start(WallTime(1), "b", "web-2");
        record.save(dir.path()).unwrap();
        assert_eq!(HostRecord::load(dir.path()), Some(record));
        std::fs::write(HostRecord::path(dir.path()), "{").unwrap();
        assert_eq!(HostRecord::load(dir.path()), None);
    }
}
