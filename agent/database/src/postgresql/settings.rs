//! Writes the server's settings and its rules for logins.
//!
//! Later lines win: Holdfast's defaults, postgresql.conf of the data directory, the workload's `settings`, and then those
//! on which the roles depend.

use super::{
    files::{DataDir, FLOORS},
    host::{Host, SOCKETS, USER},
};
use crate::{engine::Fallible, protocol::Message};
use cluster_core::ledger::{Lose, OWN_SETTINGS, REPLICATION_USER};
use holdfast_common::files;
use std::{collections::BTreeMap, fs, net::SocketAddr, path::Path};

const DEFAULTS: [(&str, &str); 7] = [
    ("max_wal_senders", "20"),
    ("max_replication_slots", "20"),
    // A rewind reads the records since the last checkpoint before the fork.
    ("wal_keep_size", "512MB"),
    ("wal_receiver_timeout", "5s"),
    ("wal_receiver_status_interval", "1s"),
    ("wal_retrieve_retry_interval", "1s"),
    ("password_encryption", "scram-sha-256"),
];
/// Commits that wait for this standby are never confirmed.
pub const NOBODY: &str = "holdfast_nobody";
/// The records that are kept for an absent standby take at most this part of the disk.
const KEPT_PART: u64 = 10;

/// What the server does for its role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Part {
    #[default]
    Holds,
    Follows {
        connection: String,
        slot: String,
    },
    /// `confirmer` is empty if commits wait for nobody.
    Leads {
        confirmer: String,
        is_promoted: bool,
    },
}

impl Part {
    pub const fn is_standby(&self) -> bool {
        !matches!(self, Self::Leads { is_promoted: true, .. })
    }
}

#[derive(Default)]
pub struct Config {
    pub part: Part,
    /// The values that the primary has of `FLOORS`.
    pub floors: BTreeMap<&'static str, u64>,
    /// One of them is higher than what the settings ask for.
    pub is_raised: bool,
    /// The server hasn't been told of the last change.
    pub is_unread: bool,
    /// Why a setting of the workload isn't used.
    pub refused: Option<String>,
    asked: BTreeMap<String, String>,
    accepted: BTreeMap<String, String>,
}

/// The settings in the text of a file, with their names in lower case.
pub fn assignments(text: &str) -> impl Iterator<Item = (String, String)> {
    text.lines().filter_map(|line| {
        let line = line.trim_start();
        let (key, rest) =
            line.split_at(line.find(|c: char| !c.is_ascii_alphanumeric() && !"_.".contains(c))?);
        let rest = rest.trim_start().trim_start_matches('=').trim_start();
        let value = match rest.strip_prefix('\'') {
            Some(quoted) => quoted.split('\'').next()?,
            None => rest.split(|c: char| c == '#' || c.is_whitespace()).next()?,
        };
        (!key.is_empty()).then(|| (key.to_ascii_lowercase(), value.to_owned()))
    })
}

fn line(key: &str, value: impl ToString) -> String {
    format!("{key} = '{}'\n", value.to_string().replace('\\', "\\\\").replace('\'', "''"))
}

impl Config {
    /// Takes the workload's settings that PostgreSQL accepts. With a wrong one it would ignore the whole file, and with
    /// it the next change of its role.
    pub fn choose(&mut self, host: &Host, asked: &BTreeMap<String, String>) {
        if *asked == self.asked {
            return;
        }
        let (before, trial) = (std::mem::take(&mut self.accepted), host.run.join("trial.conf"));
        let fault = |text: String| {
            let mut command = host.command("postgres");
            command
                .arg("-D")
                .arg(&host.run)
                .arg(format!("--config-file={}", trial.display()))
                .args(["-C", "port"]);
            let output = fs::write(&trial, text).and_then(|()| command.output());
            let output = match output {
                Ok(output) if output.status.success() => return None,
                Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
                Err(error) => error.to_string(),
            };
            let first = output.lines().next().unwrap_or_default();
            let cause = first.split_once("LOG:  ").map_or(first, |(_, cause)| cause);
            Some(cause.split(" in file ").next().unwrap_or_default().to_owned())
        };
        let has_fault = fault(asked.iter().map(|(key, value)| line(key, value)).collect()).is_some();
        self.refused = None;
        for (key, value) in asked {
            let refused = has_fault.then(|| fault(line(key, value))).flatten();
            let value = if refused.is_some() { before.get(key) } else { Some(value) };
            self.accepted.extend(value.map(|value| (key.clone(), value.clone())));
            self.refused =
                self.refused.take().or(refused.map(|why| format!("the setting {key} isn't used: {why}")));
        }
        self.asked.clone_from(asked);
    }

    /// Returns whether a file has changed.
    pub fn write(&mut self, host: &Host, dir: &DataDir, message: Option<&Message>) -> Fallible<bool> {
        let read = |name: &str| fs::read_to_string(host.path.join(name)).unwrap_or_default();
        let waits = message.is_none_or(|message| message.orders.spec.lose == Lose::Nothing);
        let has_cleaned =
            dir.mark.is_some() && clean_alterations(&host.path.join("postgresql.auto.conf"), waits)?;
        let settings = self.settings(host, [&read("postgresql.conf"), &read("postgresql.auto.conf")], waits);
        let secret = message.map_or("", |message| &message.orders.secret);
        let all = [
            (host.config_file(), settings),
            (host.run.join("pg_hba.conf"), logins(&read("pg_hba.conf"), message)),
            (host.run.join("pg_ident.conf"), read("pg_ident.conf")),
        ];
        replace(&host.password_file(), &format!("*:*:*:{REPLICATION_USER}:{secret}\n"))?;
        all.iter().try_fold(has_cleaned, |changed, (file, text)| Ok(replace(file, text)? || changed))
    }

    /// `waits`: commits wait for a standby.
    fn settings(&mut self, host: &Host, [of_data, altered]: [&str; 2], waits: bool) -> String {
        let mut text =
            "# Holdfast writes this file. Change `settings` in the workload's file instead.\n".to_owned();
        text.extend(DEFAULTS.map(|(key, value)| line(key, value)));
        let disk =
            rustix::fs::statvfs(&host.path).map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
        text +=
            &line("max_slot_wal_keep_size", format!("{}MB", ((disk / KEPT_PART) >> 20).clamp(64, 1 << 30)));
        text += &line("cluster_name", &host.workload);
        text += &line("include_if_exists", host.path.join("postgresql.conf").display());
        // Its messages are read, and go to the output of the instance.
        text += &(line("lc_messages", "C")
            + &line("logging_collector", "off")
            + &line("log_destination", "stderr"));
        text.extend(safe_settings(waits).map(|key| line(key, "on")));
        text.extend(self.accepted.iter().map(|(key, value)| line(key, value)));
        self.is_raised = false;
        for (key, _, usual) in FLOORS {
            let last =
                |text| assignments(text).filter(|(found, _)| found == key).last().map(|(_, value)| value);
            let asked = last(altered).or_else(|| self.accepted.get(key).cloned()).or_else(|| last(of_data));
            let asked = asked.and_then(|value| value.parse().ok()).unwrap_or(usual);
            if let Some(floor) =
                self.floors.get(key).filter(|floor| self.part.is_standby() && **floor > asked)
            {
                (text, self.is_raised) = (text + &line(key, floor), true);
            }
        }
        let (connection, slot, confirmer) = match &self.part {
            // A standby that is promoted by hand then confirms no commit.
            Part::Holds => ("", "", NOBODY),
            Part::Follows { connection, slot } => (connection.as_str(), slot.as_str(), NOBODY),
            Part::Leads { confirmer, .. } => ("", "", confirmer.as_str()),
        };
        let own = [
            line("data_directory", host.path.display()),
            line("hba_file", host.run.join("pg_hba.conf").display()),
            line("ident_file", host.run.join("pg_ident.conf").display()),
            line("listen_addresses", "*"),
            line("port", host.port),
            line("unix_socket_directories", SOCKETS),
            line("hot_standby", "on"),
            line("wal_log_hints", "on"),
            line("restart_after_crash", "off"),
            line("recovery_target_timeline", "latest"),
            line("recovery_min_apply_delay", 0),
            line("restore_command", ""),
            line("primary_conninfo", connection),
            line("primary_slot_name", slot),
            line("synchronous_standby_names", confirmer),
        ];
        text.extend(own);
        if connection.is_empty() {
            // No reader may delay a promotion.
            text += &(line("max_standby_streaming_delay", 0) + &line("max_standby_archive_delay", 0));
            text += &line("wal_retrieve_retry_interval", "1min");
        }
        text
    }
}

/// Confirmed commits depend on these. Only the workload's file can change them, and it is checked.
fn safe_settings(waits: bool) -> impl Iterator<Item = &'static str> {
    ["fsync", "full_page_writes"].into_iter().chain(waits.then_some("synchronous_commit"))
}

/// The rules of the data directory come before those for users, and after those that the roles need.
fn logins(of_data: &str, message: Option<&Message>) -> String {
    let hosts: Vec<Option<SocketAddr>> =
        message.iter().flat_map(|message| &message.orders.hosts).map(|host| host.parse().ok()).collect();
    let network = |host: &SocketAddr| format!("{}/{}", host.ip(), if host.is_ipv4() { 32 } else { 128 });
    let allowed = message.iter().flat_map(|message| message.orders.spec.allow.iter().cloned());
    let networks: Vec<String> = ["samenet".to_owned()]
        .into_iter()
        .chain(hosts.iter().flatten().map(network))
        .chain(allowed)
        .collect();
    let rules = |access: &str, networks: &[String]| -> String {
        networks.iter().flat_map(|network| ["host ", access, " ", network, " scram-sha-256\n"]).collect()
    };
    // The address of a host that is known by its name may change.
    let of_standbys = if hosts.contains(&None) { &["all".to_owned()] } else { &networks[..] };
    format!(
        "# Holdfast writes this file. Add rules to pg_hba.conf in the data directory instead.\n\
         local replication,postgres {USER} peer\n{}{of_data}\n{}",
        rules(&format!("replication,postgres {REPLICATION_USER}"), of_standbys),
        rules("all all", &networks)
    )
}

/// Takes the settings on which the roles depend out of the file of `ALTER SYSTEM`, which would win.
fn clean_alterations(file: &Path, waits: bool) -> Fallible<bool> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let is_own = |line: &&str| {
        assignments(line)
            .any(|(key, _)| OWN_SETTINGS.into_iter().chain(safe_settings(waits)).any(|own| own == key))
    };
    if !text.lines().any(|line| is_own(&line)) {
        return Ok(false);
    }
    replace(
        file,
        &text.lines().filter(|line| !is_own(line)).flat_map(|line| [line, "\n"]).collect::<String>(),
    )
}

/// Returns whether the file had another text.
fn replace(file: &Path, text: &str) -> Fallible<bool> {
    let differs = fs::read_to_string(file).ok().is_none_or(|known| known != text);
    if differs {
        files::replace(file, &[text.as_bytes()]).map_err(|error| error.to_string())?;
    }
    Ok(differs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_as_people_write_them() {
        let text = "# port = 1\nPort=5433 # x\n data_directory '/a b'\n\nssl on";
        let found: Vec<String> = assignments(text).map(|(key, value)| format!("{key}:{value}")).collect();
        assert_eq!(found, ["port:5433", "data_directory:/a b", "ssl:on"]);
        assert_eq!(line("a", "it's \\"), "a = 'it''s \\\\'\n");
    }

    #[test]
    fn alter_system_cannot_change_who_confirms() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("postgresql.auto.conf");
        fs::write(&file, "work_mem = '8MB'\nsynchronous_standby_names = ''\nsynchronous_commit = off\n")
            .unwrap();
        assert_eq!([clean_alterations(&file, true), clean_alterations(&file, true)], [Ok(true), Ok(false)]);
        assert_eq!(fs::read_to_string(file).unwrap(), "work_mem = '8MB'\n");
    }
}
