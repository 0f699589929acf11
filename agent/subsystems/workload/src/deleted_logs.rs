//! Removes the output of deleted workloads some time after their deletion.
//!
//! A marker file beside the output records when its workload was found to be deleted, so that a restart of the agent
//! doesn't prolong the time.

use holdfast_common::{files, limits::DELETED_LOGS_KEPT};
use holdfast_guard::logs;
use std::{fs, io, path::Path, time::SystemTime};

const MARK: &str = "deleted";

/// Marks the output of workloads that no longer exist, and removes what was marked at least `DELETED_LOGS_KEPT` ago.
/// Blocks on the disk.
pub fn remove_old(guards: &Path, now: SystemTime, exists: impl Fn(&str) -> bool) -> io::Result<()> {
    let entries = match fs::read_dir(logs::all_dir(guards)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let (dir, mark) = (entry.path(), entry.path().join(MARK));
        let marked_at = match fs::metadata(&mark) {
            Ok(about) => Some(about.modified()?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        match (entry.file_name().to_str().is_some_and(&exists), marked_at) {
            (true, None) => {}
            (true, Some(_)) => fs::remove_file(&mark)?,
            (false, None) => drop(files::create(&mark)?),
            (false, Some(at)) => {
                // If the clock was set back, the output is kept longer.
                if now.duration_since(at).is_ok_and(|gone| gone >= DELETED_LOGS_KEPT) {
                    fs::remove_dir_all(&dir)?;
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_kept_for_a_while_after_its_workload_was_deleted() {
        let guards = tempfile::tempdir().unwrap();
        let guards = guards.path();
        for name in ["web", "old"] {
            let dir = logs::slot_dir(guards, name, 0);
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("1.log"), "words").unwrap();
        }
        let has_output = |name: &str| logs::slot_dir(guards, name, 0).join("1.log").exists();
        let (now, later) = (SystemTime::now(), SystemTime::now() + 2 * DELETED_LOGS_KEPT);
        remove_old(guards, later, |name| name == "web").unwrap();
        assert!(has_output("old"), "it is only marked at first");
        remove_old(guards, now, |name| name == "web").unwrap();
        assert!(has_output("old"));
        remove_old(guards, later, |_| true).unwrap();
        remove_old(guards, later, |name| name == "web").unwrap();
        assert!(has_output("old"), "it was applied again meanwhile");
        remove_old(guards, later, |name| name == "web").unwrap();
        assert!(has_output("web") && !has_output("old"));
    }
}
