//! The text of the server's configuration file.

use super::{
    choice::{Choice, is_overruled},
    parse::{Values, line},
};
use crate::{disk, postgresql::host::Host};
use cluster_core::ledger::DatabaseSpec;

/// What replication needs, unless the administrator has chosen otherwise.
const DEFAULTS: [(&str, &str); 6] = [
    ("max_wal_senders", "20"),
    ("max_replication_slots", "20"),
    // A rewind reads the records since the last checkpoint before the fork.
    ("wal_keep_size", "512MB"),
    ("wal_receiver_timeout", "5s"),
    ("wal_receiver_status_interval", "1s"),
    ("wal_retrieve_retry_interval", "1s"),
];
/// Commits that wait for this standby are never confirmed.
pub const NOBODY: &str = "holdfast_nobody";
/// The WAL that is kept for an absent standby takes at most this part of the disk.
const KEPT_PART: u64 = 10;

/// What the server does for its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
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

/// Holdfast's defaults and the administrator's settings, without those of `ALTER SYSTEM`.
pub fn chosen(host: &Host, spec: &DatabaseSpec, choice: &Choice) -> Values {
    let mut values: Values = DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let kept_mb = disk::space(&host.path).map_or(0, |space| (space.total / KEPT_PART) >> 20);
    values.insert("max_slot_wal_keep_size".to_owned(), format!("{}MB", kept_mb.clamp(64, 1 << 30)));
    if !choice.is_adopted {
        values.insert("cluster_name".to_owned(), host.workload.clone());
        values.insert("password_encryption".to_owned(), "scram-sha-256".to_owned());
    }
    values.extend(choice.files.clone().into_iter().filter(|(name, value)| !is_overruled(spec, name, value)));
    values.extend(choice.workload.clone());
    // Earlier settings of the workload stay in use during a trial, but a change of `lose` applies at once.
    values.retain(|name, value| name != "synchronous_commit" || !is_overruled(spec, name, value));
    values
}

/// The settings on which the roles depend.
pub fn of_role(host: &Host, socket_directories: &[String], part: &Part) -> String {
    let (connection, slot, confirmer) = match part {
        // A standby that is promoted by hand then confirms no commit.
        Part::Holds => ("", "", NOBODY),
        Part::Follows { connection, slot } => (connection.as_str(), slot.as_str(), NOBODY),
        Part::Leads { confirmer, .. } => ("", "", confirmer.as_str()),
    };
    let mut lines = vec![
        line("data_directory", host.path.display()),
        line("hba_file", host.run.join("pg_hba.conf").display()),
        line("ident_file", host.run.join("pg_ident.conf").display()),
        line("listen_addresses", "*"),
        line("port", host.port),
        line("unix_socket_directories", socket_directories.join(",")),
        line("hot_standby", "on"),
        line("wal_log_hints", "on"),
        line("restart_after_crash", "off"),
        line("primary_conninfo", connection),
        line("primary_slot_name", slot),
        line("synchronous_standby_names", confirmer),
    ];
    if part.is_standby() && connection.is_empty() {
        // No reader may delay a promotion.
        lines.push(line("max_standby_streaming_delay", 0));
        lines.push(line("max_standby_archive_delay", 0));
        lines.push(line("wal_retrieve_retry_interval", "1min"));
    }
    lines.concat()
}
