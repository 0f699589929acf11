//! The result of trying a choice of settings, and the file with the last choice that has worked.

use super::{
    choice::Choice,
    needs,
    search::{self, Refusal},
    trial::{Failure, Trial},
    update_files,
};
use crate::{postgresql::host::Host, protocol::Orders, say};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::PathBuf,
    time::{Duration, Instant},
};

const GOOD: &str = "settings.json";
const VERSION: u32 = 1;
/// The host may change in ways that `Stamps` doesn't see.
const VALID_FOR: Duration = Duration::from_secs(3_600);
const FAILURE_VALID_FOR: Duration = Duration::from_secs(120);

pub struct Verdict {
    pub wanted: Choice,
    pub accepted: Choice,
    pub refusals: Vec<Refusal>,
    /// Why even the settings that have worked before would fail now.
    pub restart_failure: Option<Failure>,
    stamps: Stamps,
    at: Instant,
}

impl Verdict {
    fn works(host: &Host, choice: Choice) -> Self {
        Self {
            stamps: Stamps::of(host, &choice),
            accepted: choice.clone(),
            wanted: choice,
            refusals: Vec::new(),
            restart_failure: None,
            at: Instant::now(),
        }
    }

    /// For settings with which the real server has started. They may still be too low for its standbys.
    pub fn by_start(host: &Host, orders: &Orders, good: Option<Choice>, choice: Choice) -> Self {
        if needs::check(host, orders, &choice, 0).is_err() {
            return Self::by_trial(host, orders, good, choice);
        }
        save_good(host, &choice);
        Self::works(host, choice)
    }

    /// Takes seconds.
    pub fn by_trial(host: &Host, orders: &Orders, good: Option<Choice>, wanted: Choice) -> Self {
        let mut verdict = Self::works(host, wanted);
        let mut trial = Trial::new(host, orders);
        if trial.check(&verdict.wanted).is_err() {
            let good = good.unwrap_or_else(|| verdict.wanted.minimal());
            verdict.restart_failure = trial.check(&good).err();
            // While no start succeeds, it can't tell good changes from bad ones.
            (verdict.accepted, verdict.refusals) = match verdict.restart_failure {
                None => search::accept(&good, &verdict.wanted, |choice| trial.check(choice)),
                Some(_) => {
                    search::accept(&good, &verdict.wanted, |choice| trial.check_syntax(choice).map(drop))
                }
            };
        }
        if verdict.restart_failure.is_none() {
            save_good(host, &verdict.accepted);
        }
        verdict
    }

    pub fn has_same_files(&self, other: &Self) -> bool {
        self.stamps == other.stamps
    }

    pub fn is_valid_for(&self, host: &Host, wanted: &Choice) -> bool {
        let has_failure = self.restart_failure.is_some() || !self.refusals.is_empty();
        self.wanted == *wanted
            && self.at.elapsed() < if has_failure { FAILURE_VALID_FOR } else { VALID_FOR }
            && self.stamps == Stamps::of(host, wanted)
    }
}

/// Changes with the files that a start needs: programs, libraries, certificates, and the directory of the log.
#[derive(PartialEq, Eq)]
struct Stamps {
    changed_at: Vec<Option<(i64, i64)>>,
    log_directory_owner: Option<u32>,
}

impl Stamps {
    fn of(host: &Host, choice: &Choice) -> Self {
        let mut files: Vec<PathBuf> =
            choice.tls_files(&host.path).into_iter().map(|(_, file)| file).collect();
        files.push(host.programs.join("postgres"));
        for library in choice.libraries() {
            files.push(
                host.programs
                    .join("../lib")
                    .join(library.trim_start_matches("$libdir/"))
                    .with_extension("so"),
            );
        }
        let changed_at =
            |file: &PathBuf| file.metadata().ok().map(|found| (found.ctime(), found.ctime_nsec()));
        let log_directory = choice.get("log_directory").and_then(|dir| host.path.join(dir).metadata().ok());
        Self {
            changed_at: files.iter().map(changed_at).collect(),
            log_directory_owner: log_directory.map(|found| found.uid()),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct GoodFile {
    version: u32,
    choice: Choice,
}

pub fn load_good(host: &Host) -> Option<Choice> {
    decode(&fs::read(host.aside.join(GOOD)).ok()?)
}

fn decode(bytes: &[u8]) -> Option<Choice> {
    serde_json::from_slice::<GoodFile>(bytes)
        .ok()
        .filter(|file| file.version == VERSION)
        .map(|file| file.choice)
}

pub fn save_good(host: &Host, choice: &Choice) {
    let file = GoodFile { version: VERSION, choice: choice.clone() };
    let json = serde_json::to_string(&file).expect("texts become JSON");
    if let Err(error) = update_files([(host.aside.join(GOOD), json)]) {
        say(&format!("the last good settings can't be saved: {error}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_of_the_last_good_settings_is_read() {
        let file = br#"{"version":1,"choice":{"files":{"a":"1"},"workload":{"a":"2"},"altered":{},
                        "logins":"local all all peer\n","user_maps":"","is_adopted":true}}"#;
        assert_eq!(decode(file).unwrap().get("a"), Some("2"));
    }
}
