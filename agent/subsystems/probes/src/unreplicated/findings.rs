//! Decides which of the files that the scans find are reported, so that the report rarely changes. No I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// A file that disappears sooner was temporary.
const REPORT_AFTER: Duration = Duration::from_secs(8);
/// A restarted service has this long to write a reported file again.
const RESOLVE_AFTER: Duration = Duration::from_secs(30);
const REPORTED_MAX: usize = 4;

#[derive(Clone, Default)]
pub struct Findings {
    /// Since when each file of the last scan has been found.
    found_since: BTreeMap<PathBuf, Instant>,
    /// The reported files, and since when the scans have missed each.
    reported: BTreeMap<PathBuf, Option<Instant>>,
}

impl Findings {
    pub fn inherit(reported: impl IntoIterator<Item = PathBuf>) -> Self {
        Self { reported: reported.into_iter().map(|path| (path, None)).collect(), ..Self::default() }
    }

    pub fn reported(&self) -> impl Iterator<Item = &PathBuf> {
        self.reported.keys()
    }

    /// Whether the next scan may lead to the first report.
    pub fn awaits_confirmation(&self) -> bool {
        self.reported.is_empty() && !self.found_since.is_empty()
    }

    pub fn dismiss(&mut self, is_dismissed: impl Fn(&Path) -> bool) {
        self.reported.retain(|path, _| !is_dismissed(path));
    }

    pub fn add_scan(&mut self, now: Instant, found: &BTreeSet<PathBuf>) {
        self.found_since.retain(|path, _| found.contains(path));
        self.reported.retain(|path, missed_since| {
            *missed_since = if found.contains(path) { None } else { missed_since.or(Some(now)) };
            missed_since.is_none_or(|since| now - since < RESOLVE_AFTER)
        });
        for path in found {
            let since = *self.found_since.entry(path.clone()).or_insert(now);
            let is_new_directory = self.reported().all(|other| other.parent() != path.parent());
            if now - since >= REPORT_AFTER && is_new_directory && self.reported.len() < REPORTED_MAX {
                self.reported.insert(path.clone(), None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_needs_two_scans_and_outlasts_a_gap() {
        let (mut findings, began) = (Findings::default(), Instant::now());
        for (seconds, found, reported) in [
            (0, "/a/brief", ""),
            (10, "/a/2", ""),
            (20, "/a/2 /a/brief", "/a/2"),
            (30, "", "/a/2"),
            (50, "/a/1 /a/2 /b/1", "/a/2"),
            (60, "/a/1 /b/1", "/a/2 /b/1"),
            (90, "/a/1", "/a/1 /b/1"),
            (100, "", "/a/1 /b/1"),
            (130, "", ""),
        ] {
            let paths = |list: &str| list.split_whitespace().map(PathBuf::from).collect::<BTreeSet<_>>();
            findings.add_scan(began + Duration::from_secs(seconds), &paths(found));
            assert_eq!(findings.reported().cloned().collect::<BTreeSet<_>>(), paths(reported), "{seconds}");
        }
    }
}
