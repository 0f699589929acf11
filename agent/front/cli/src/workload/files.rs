//! Reads the files of `holdfast workload apply`, and reports the mistakes of all of them together.

use super::warnings;
use crate::{
    client::CliClient,
    error::CliError,
    input_files,
    text::{clean, or_dash},
};
use holdfast_common::limits::SPECS_PER_APPLY;
use holdfast_config::{
    FileError,
    workload::{message::from_wire, parse_all, too_many},
};
use holdfast_proto::v1::{GetWorkloadRequest, WorkloadSpec};
use std::{collections::BTreeMap, path::PathBuf};

/// The most mistakes that are shown.
const SHOWN_MAX: usize = 20;
/// The lowest feature level with settings that an agent of release 0.4 doesn't know.
const FIRST_DROPPED_LEVEL: u16 = 6;

/// Warns if an agent of an older release has stored these workloads: it drops the settings that it doesn't know.
pub async fn warn_of_dropped_settings(client: &CliClient, specs: &[WorkloadSpec]) {
    let newest = specs.iter().map(needed_level).fold(FIRST_DROPPED_LEVEL, u16::max);
    let has_new_settings = |spec: &WorkloadSpec| needed_level(spec) >= newest;
    let new: Vec<&WorkloadSpec> = specs.iter().filter(|spec| has_new_settings(spec)).collect();
    // One agent has stored them all, so one of them tells.
    let Some(first) = new.first() else { return };
    // The change was made, so an error isn't worth failing for.
    let stored = client.get_workload(GetWorkloadRequest { name: first.name.clone() }).await;
    if stored.ok().and_then(|answer| answer.workload?.spec).as_ref().is_none_or(has_new_settings) {
        return;
    }
    for spec in new {
        eprintln!(
            "holdfast: an older agent has ignored settings of {}; apply the file again once all hosts are upgraded",
            or_dash(&spec.name)
        );
    }
}

fn needed_level(spec: &WorkloadSpec) -> u16 {
    from_wire(spec).map_or(0, |spec| spec.needed_level())
}

/// Warns of commands that probably don't do what is meant.
pub fn warn_of_commands(specs: &[WorkloadSpec]) {
    let specs = specs.iter().filter_map(|spec| from_wire(spec).ok());
    for warning in specs.flat_map(|spec| warnings::of(&spec)).take(SHOWN_MAX) {
        eprintln!("Warning: {}", clean(&warning));
    }
}

/// Reads files, directories and standard input.
pub fn read_all(arguments: &[PathBuf]) -> Result<Vec<WorkloadSpec>, CliError> {
    if arguments.iter().filter(|path| input_files::is_standard_input(path)).count() > 1 {
        return Err(CliError::Usage("standard input can be read only once; give - once".into()));
    }
    let (mut specs, mut mistakes) = (Vec::<WorkloadSpec>::new(), Vec::new());
    let mut origins = BTreeMap::<String, String>::new();
    for path in files_of(arguments, &mut mistakes) {
        let file = input_files::name(&path);
        let text = input_files::read(&path).map_err(|error| vec![error]);
        match text.and_then(|text| parse_all(&file, &text)) {
            Ok(found) => {
                for WorkloadSpec { name, .. } in &found {
                    if let Some(other) = origins.insert(name.clone(), file.clone()) {
                        mistakes
                            .push(format!("{file}: workload.{name} is also in {other}; keep one of them"));
                    }
                }
                specs.extend(found);
            }
            Err(mut errors) => {
                errors.sort_by_key(FileError::line);
                mistakes.extend(errors.iter().map(FileError::to_string));
            }
        }
    }
    if specs.len() > SPECS_PER_APPLY {
        mistakes.push(too_many(specs.len()));
    }
    match &mistakes[..] {
        [] => Ok(specs),
        [one] => Err(CliError::InvalidFiles(one.clone())),
        all => {
            let shown = all[..all.len().min(SHOWN_MAX)].join("\n");
            let first =
                if all.len() > SHOWN_MAX { format!("; the first {SHOWN_MAX}") } else { String::new() };
            Err(CliError::InvalidFiles(format!(
                "found {} mistakes, so nothing was applied{first}:\n{shown}",
                all.len()
            )))
        }
    }
}

/// The arguments, with the files of each directory in its place.
fn files_of(arguments: &[PathBuf], mistakes: &mut Vec<String>) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in arguments {
        if input_files::is_standard_input(path) || !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        match input_files::list(path) {
            Ok(listing) => {
                files.extend(listing.files);
                for skipped in listing.skipped.iter().filter(|skipped| !arguments.contains(skipped)) {
                    eprintln!(
                        "holdfast: the files in {} aren't read; name that directory, too",
                        skipped.display()
                    );
                }
            }
            Err(mistake) => mistakes.push(mistake.to_string()),
        }
    }
    files
}

/// The first subdirectory with `*.toml` files that these arguments leave out.
pub fn skipped(arguments: &[PathBuf]) -> Option<PathBuf> {
    let listings = arguments.iter().filter_map(|path| input_files::list(path).ok());
    listings.flat_map(|listing| listing.skipped).find(|skipped| !arguments.contains(skipped))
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
    fn a_workload_in_two_files_names_both() {
        assert_eq!(error(&["", ""]), "1.toml: workload.a is also in 0.toml; keep one of them");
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
