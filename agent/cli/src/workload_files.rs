//! Reads the files of `holdfast workload apply`, and reports the mistakes of all of them together.

use super::{error::CliError, text::or_dash};
use crate::client::CliClient;
use holdfast_config::{FileError, workload::parse_all, workload_message::from_wire};
use holdfast_proto::v1::{GetWorkloadRequest, WorkloadSpec};
use std::path::PathBuf;

/// The most mistakes that are shown.
const SHOWN_MAX: usize = 20;

/// Warns if an agent of an older release has stored these workloads: it drops the settings that it doesn't know.
pub async fn warn_of_dropped_settings(client: &CliClient, specs: &[WorkloadSpec]) {
    for spec in specs.iter().filter(|spec| has_new_settings(spec)) {
        // The change was made, so an error isn't worth failing for.
        let stored = client.get_workload(GetWorkloadRequest { name: spec.name.clone() }).await;
        if stored
            .ok()
            .and_then(|answer| answer.workload?.spec)
            .is_some_and(|stored| !has_new_settings(&stored))
        {
            eprintln!(
                "holdfast: an older agent has ignored settings of {}; apply the file again once all hosts are upgraded",
                or_dash(&spec.name)
            );
        }
    }
}

fn has_new_settings(spec: &WorkloadSpec) -> bool {
    from_wire(spec).is_ok_and(|spec| !spec.is_of_level_2())
}

pub fn read_all(files: &[PathBuf]) -> Result<Vec<WorkloadSpec>, CliError> {
    let (mut specs, mut mistakes) = (Vec::<WorkloadSpec>::new(), Vec::new());
    for path in files {
        let file = path.display().to_string();
        let text = holdfast_config::read(path).map_err(|error| vec![error]);
        match text.and_then(|text| parse_all(&file, &text)) {
            Ok(found) => {
                let twice = found.iter().filter(|spec| specs.iter().any(|other| other.name == spec.name));
                mistakes.extend(twice.map(|WorkloadSpec { name, .. }| {
                    format!("{file}: workload.{name} is also in an earlier file; keep one of them")
                }));
                specs.extend(found);
            }
            Err(mut errors) => {
                errors.sort_by_key(FileError::line);
                mistakes.extend(errors.iter().map(FileError::to_string));
            }
        }
    }
    match &mistakes[..] {
        [] => Ok(specs),
        [one] => Err(CliError::Failed(one.clone())),
        all => {
            let shown = all[..all.len().min(SHOWN_MAX)].join("\n");
            let first =
                if all.len() > SHOWN_MAX { format!("; the first {SHOWN_MAX}") } else { String::new() };
            Err(CliError::Failed(format!(
                "found {} mistakes, so nothing was applied{first}:\n{shown}",
                all.len()
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(texts: &[&str]) -> String {
        let dir = tempfile::tempdir().unwrap();
        let files: Vec<PathBuf> = (0..texts.len()).map(|at| dir.path().join(format!("{at}.toml"))).collect();
        for (path, text) in files.iter().zip(texts) {
            std::fs::write(path, format!("[workload.a]\nexec.command = [\"a\"]\n{text}")).unwrap();
        }
        read_all(&files).unwrap_err().to_string().replace(&format!("{}/", dir.path().display()), "")
    }

    #[test]
    fn mistakes_are_listed_by_file_and_line() {
        assert_eq!(
            error(&["priority = 101"]),
            "0.toml:3: workload.a.priority: 101 is out of range; use 0 to 100"
        );
        let text = error(&["priority = 101\nkind = \"x\"", "", "", "="]);
        let places: Vec<&str> = text.lines().filter_map(|line| line.split(": ").next()).collect();
        let heading = "found 4 mistakes, so nothing was applied:";
        assert_eq!(places, [heading, "0.toml:3", "0.toml:4", "2.toml", "3.toml:3"]);
        let many = error(&["priority = 101"; 25]);
        assert!(many.starts_with("found 25 mistakes, so nothing was applied; the first 20:"), "{many}");
        assert_eq!(many.lines().count(), 1 + SHOWN_MAX);
    }
}
