//! All that the administrator has chosen for a server, from its files and from the workload's file.

use super::{
    altered, logins,
    parse::{Fault, Reader, Values, is_on},
};
use crate::postgresql::{
    control::{LIMITS, Limits},
    host::SOCKETS,
};
use cluster_core::ledger::{COPY_SETTINGS, ClientTls, DatabaseSpec, Lose, OWN_SETTINGS};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// In the data directory of a database that was adopted, with the login rules of that time. Standbys and snapshots have it, too.
pub const ADOPTED: &str = "holdfast-adopted";
/// The most megabytes that a new copy reads from the primary in a second.
pub const COPY_RATE: &str = "holdfast.copy_rate";
pub const COPY_RATES: std::ops::RangeInclusive<u64> = 1..=1024;
const USUAL_COPY_RATE: u64 = 100;
/// They are left from an earlier recovery, and would act on each standby.
const RECOVERY_SETTINGS: [&str; 2] = ["archive_cleanup_command", "recovery_end_command"];
/// The settings that name the files for TLS, and their defaults.
const TLS_FILES: [(&str, &str); 6] = [
    ("ssl_cert_file", "server.crt"),
    ("ssl_key_file", "server.key"),
    ("ssl_ca_file", ""),
    ("ssl_crl_file", ""),
    ("ssl_crl_dir", ""),
    ("ssl_dh_params_file", ""),
];

/// Of the three sets of settings, a later one takes precedence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// From `postgresql.conf` and the files that it includes.
    pub files: Values,
    pub workload: Values,
    /// From `ALTER SYSTEM`. The server reads these itself.
    pub altered: Values,
    pub logins: String,
    pub user_maps: String,
    pub is_adopted: bool,
    /// The login rules at the adoption.
    #[serde(default)]
    pub adopted_logins: String,
    /// The login rules in the workload's file.
    #[serde(default)]
    pub workload_logins: String,
    /// The networks in the workload's `allow`. They change in one step with its rules, which may take their place.
    #[serde(default)]
    pub allowed_networks: Vec<String>,
}

/// Whether a setting of the administrator's files has no effect, because the roles or confirmed commits depend on it.
pub fn is_overruled(spec: &DatabaseSpec, name: &str, value: &str) -> bool {
    match name {
        _ if spec.origin.is_some() && COPY_SETTINGS.iter().any(|(own, _)| *own == name) => true,
        "fsync" | "full_page_writes" => !is_on(value),
        "synchronous_commit" => {
            spec.lose == Lose::Nothing && !is_on(value) && !value.eq_ignore_ascii_case("remote_apply")
        }
        "ssl" => spec.tls == ClientTls::Required && !is_on(value),
        "archive_mode" => spec.archive.is_some() && !value.eq_ignore_ascii_case("always") && !is_on(value),
        "archive_timeout" => spec.archive.is_some(),
        "archive_command" => spec.archive.is_some() && archives_nothing(value),
        _ => OWN_SETTINGS.contains(&name) || RECOVERY_SETTINGS.contains(&name),
    }
}

/// People set such a command in order to turn archiving on later without a restart.
fn archives_nothing(command: &str) -> bool {
    ["", ":", "true", "/bin/true", "/usr/bin/true", "exit 0", "cd ."].contains(&command.trim())
}

pub fn copy_rate(spec: &DatabaseSpec) -> u64 {
    let chosen = spec.settings.get(COPY_RATE).and_then(|rate| rate.parse().ok());
    chosen.filter(|rate| COPY_RATES.contains(rate)).unwrap_or(USUAL_COPY_RATE)
}

impl Choice {
    /// A file with a fault counts as it was in `earlier`. Returns the first fault of each file, too.
    pub fn read(data: &Path, spec: &DatabaseSpec, earlier: Option<&Self>) -> (Self, Vec<Fault>) {
        let mut faults = Vec::new();
        let mut reader = Reader::default();
        let mut files = reader.settings(&data.join("postgresql.conf"));
        if let Some(fault) = reader.faults.into_iter().next() {
            files = earlier.map_or(files, |earlier| earlier.files.clone());
            faults.push(fault);
        }
        let mut rules = |name: &str, read: fn(&mut Reader, &Path) -> String, fallback: &str| {
            let mut reader = Reader::default();
            let text = read(&mut reader, &data.join(name));
            let Some(fault) = reader.faults.into_iter().next() else { return text };
            faults.push(fault);
            fallback.to_owned()
        };
        let is_adopted = data.join(ADOPTED).exists();
        let had_rules = is_adopted || earlier.is_some_and(|earlier| !earlier.logins.is_empty());
        let logins = rules(
            "pg_hba.conf",
            if had_rules { logins::read_required } else { logins::read },
            earlier.map_or(logins::REJECT_ALL, |earlier| &earlier.logins),
        );
        let user_maps =
            rules("pg_ident.conf", logins::read_user_maps, earlier.map_or("", |earlier| &earlier.user_maps));
        let mut altered = altered::read(data);
        altered.retain(|name, value| !is_overruled(spec, name, value));
        let adopted_logins = logins::read(&mut Reader::default(), &data.join(ADOPTED));
        let of_copy = COPY_SETTINGS.iter().filter(|_| spec.origin.is_some());
        let of_copy = of_copy.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let choice = Self {
            files,
            workload: of_copy.chain(spec.settings.clone()).collect(),
            altered,
            logins,
            user_maps,
            is_adopted,
            adopted_logins,
            workload_logins: logins::of_workload(spec),
            allowed_networks: spec.allow.clone(),
        };
        (choice, faults)
    }

    /// The setting by which the administrator archives the WAL.
    pub fn own_archive(&self) -> Option<&'static str> {
        let is_set = |name: &&str| self.get(name).is_some_and(|value| !archives_nothing(value));
        let on_standbys = self.get("archive_mode").is_some_and(|mode| mode.eq_ignore_ascii_case("always"));
        ["archive_command", "archive_library"]
            .into_iter()
            .find(is_set)
            .or(on_standbys.then_some("archive_mode = always"))
    }

    /// What is used while nothing is known to work.
    pub fn minimal(&self) -> Self {
        // If `logins` is set but invalid, the default rules must not apply, because they may admit more clients.
        let workload_logins = if self.workload_logins.is_empty() { "" } else { logins::NO_RULES }.to_owned();
        Self {
            logins: logins::REJECT_ALL.to_owned(),
            workload_logins,
            allowed_networks: self.allowed_networks.clone(),
            is_adopted: self.is_adopted,
            ..Self::default()
        }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        [&self.altered, &self.workload, &self.files]
            .into_iter()
            .find_map(|values| values.get(name))
            .map(String::as_str)
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.get(name).is_some_and(is_on)
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.trim().parse().ok()
    }

    pub fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        let items = self.get(name).unwrap_or_default().split(',');
        items.map(|item| item.trim().trim_matches('"')).filter(|item| !item.is_empty())
    }

    pub fn limits(&self) -> Limits {
        LIMITS.iter().map(|limit| (limit.name, self.number(limit.name).unwrap_or(limit.default))).collect()
    }

    /// The absolute path of each file that TLS needs, by the name of its setting.
    pub fn tls_files(&self, data: &Path) -> Vec<(&'static str, PathBuf)> {
        // Those without a default are also used beside Holdfast's certificate.
        let used = TLS_FILES.into_iter().filter(|(_, default)| self.is_on("ssl") || default.is_empty());
        used.map(|(name, default)| (name, self.get(name).unwrap_or(default)))
            .filter(|(_, file)| !file.is_empty())
            .map(|(name, file)| (name, data.join(file)))
            .collect()
    }

    pub fn libraries(&self) -> impl Iterator<Item = &str> {
        ["shared_preload_libraries", "session_preload_libraries"].into_iter().flat_map(|name| self.list(name))
    }

    /// Clients of an adopted database also find its socket where it was, if this host has that directory.
    pub fn socket_directories(&self) -> Vec<String> {
        let mut directories = vec![SOCKETS.to_owned()];
        for dir in self.list("unix_socket_directories").filter(|dir| self.is_adopted && dir.starts_with('/'))
        {
            let real = |dir: &str| Path::new(dir).canonicalize().ok();
            let is_writable = rustix::fs::access(dir, rustix::fs::Access::WRITE_OK).is_ok();
            if is_writable && directories.iter().all(|known| real(known) != real(dir)) {
                directories.push(dir.to_owned());
            }
        }
        directories
    }
}
