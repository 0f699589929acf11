//! Checks the specification of a database. Its texts go into files of the server and into SQL.

use super::state::{DATABASE_PORT, DatabaseSpec, Lose};
use crate::{
    ledger::{
        Driver, Kind, Ledger, WorkloadSpec,
        validate::{Checked, ensure},
    },
    limits::{NAME_BYTES, VALUE_BYTES},
};
use core::{net::IpAddr, ops::RangeInclusive};

pub const DATABASE_VERSIONS: RangeInclusive<u32> = 13..=18;
/// Each server has a slot and a connection on the primary.
pub const SERVERS_MAX: u32 = 9;
/// The most users, databases, networks and settings, each.
const ITEMS_MAX: usize = 256;
/// The user as whom standbys log in.
pub const REPLICATION_USER: &str = "holdfast";

/// Settings on which the roles depend.
pub const OWN_SETTINGS: [&str; 26] = [
    "config_file",
    "data_directory",
    "external_pid_file",
    "hba_file",
    "hot_standby",
    "ident_file",
    "include",
    "include_dir",
    "include_if_exists",
    "listen_addresses",
    "port",
    "primary_conninfo",
    "primary_slot_name",
    "promote_trigger_file",
    "recovery_min_apply_delay",
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_timeline",
    "recovery_target_xid",
    "restart_after_crash",
    "restore_command",
    "synchronous_standby_names",
    "unix_socket_directories",
    "wal_log_hints",
];

impl DatabaseSpec {
    /// Why a user or a database can't have this name.
    #[must_use]
    pub fn fault_of_name(name: &str) -> Option<String> {
        let is_plain = (1..=NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
        let is_reserved = name == REPLICATION_USER || name.starts_with("pg_") || name.starts_with("template");
        match (is_plain, is_reserved) {
            (false, _) => Some(format!("a name has 1 to {NAME_BYTES} bytes, and no control characters")),
            (true, true) => Some("this name is reserved; choose another one".to_owned()),
            (true, false) => None,
        }
    }

    /// Why the server can't have this setting.
    #[must_use]
    pub fn fault_of_setting(&self, key: &str, value: &str) -> Option<&'static str> {
        let is_key = key.starts_with(|c: char| c.is_ascii_lowercase())
            && key.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_' || b == b'.');
        // PostgreSQL has many ways to write "off".
        let is_off =
            !["on", "true", "yes", "1", "remote_apply"].contains(&value.to_ascii_lowercase().as_str());
        match key {
            _ if !is_key || key.len() > NAME_BYTES => Some("write the name of a setting in lower case"),
            _ if value.len() > VALUE_BYTES || value.contains(char::is_control) => {
                Some("its value is too long, or has a control character")
            }
            _ if OWN_SETTINGS.contains(&key) => Some("Holdfast sets this itself; take it out"),
            "wal_level" if value.eq_ignore_ascii_case("minimal") => {
                Some("standbys need \"replica\" or \"logical\"")
            }
            "fsync" | "full_page_writes" if is_off => {
                Some("a loss of power would damage the data; take it out")
            }
            "synchronous_commit" if is_off && self.lose == Lose::Nothing => {
                Some("commits would wait for no standby; write lose = \"seconds\" instead")
            }
            _ => None,
        }
    }

    /// Whether the text is like `10.0.0.0/8`.
    #[must_use]
    pub fn is_network(text: &str) -> bool {
        let parts = text
            .split_once('/')
            .and_then(|(ip, bits)| Some((ip.parse::<IpAddr>().ok()?, bits.parse::<u8>().ok()?)));
        parts.is_some_and(|(ip, bits)| bits <= if ip.is_ipv4() { 32 } else { 128 })
    }

    #[must_use]
    pub fn is_image(name: &str) -> bool {
        name.len() <= VALUE_BYTES
            && name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-/:@".contains(&b))
    }

    #[must_use]
    pub fn is_path(path: &str) -> bool {
        let names: Vec<&str> = path.split('/').skip(1).collect();
        let is_plain = path.len() <= VALUE_BYTES && !path.contains(char::is_control);
        path.starts_with('/')
            && is_plain
            && names.len() > 1
            && names.iter().all(|name| !["", ".", ".."].contains(name))
    }

    /// Approximate size in a snapshot.
    pub(in crate::ledger) fn bytes(&self) -> usize {
        let pairs = self.databases.iter().chain(&self.settings).map(|(key, value)| key.len() + value.len());
        let others = self.image.iter().chain(self.backup.iter().map(|backup| &backup.to)).map(String::len);
        self.path.len()
            + others.sum::<usize>()
            + pairs.sum::<usize>()
            + (self.users.len() + self.allow.len()) * VALUE_BYTES
    }
}

pub(in crate::ledger) fn check(spec: &WorkloadSpec) -> Checked {
    let Some(database) = &spec.database else { return Ok(()) };
    let require = |holds: bool, what: &str| ensure(holds, || format!("workload {}: {what}", spec.name));
    let is_plain = spec.kind == Kind::Replicas
        && spec.driver == Driver::Exec
        && spec.exec.command.is_empty()
        && spec.data.is_none();
    require(
        is_plain && spec.recovery.keep_on_isolation,
        "a database has replicas, and no command, driver or data of its own",
    )?;
    require(spec.replicas <= SERVERS_MAX, &format!("a database has at most {SERVERS_MAX} servers"))?;
    require(DATABASE_VERSIONS.contains(&database.version), "its version isn't one from 13 to 18")?;
    require(
        spec.ports.get(DATABASE_PORT).is_some_and(|port| *port != 0),
        "it needs a fixed port named postgresql",
    )?;
    require(DatabaseSpec::is_path(&database.path), "its path isn't that of a directory, from the root")?;
    let is_image = |image: &String| DatabaseSpec::is_image(image);
    require(database.image.iter().all(is_image), "its image isn't a name like postgres:17")?;
    if let Some(backup) = &database.backup {
        crate::ledger::workloads::validate_runtime::backup(
            &format!("workload {}: postgresql.backup", spec.name),
            backup,
        )?;
        require(backup.before.is_none() && backup.after.is_none(), "its backups need no hooks")?;
    }
    let may_be_strict = database.lose == Lose::Nothing && spec.replicas > 1;
    require(!database.strict || may_be_strict, "strict needs a standby, and lose = \"nothing\"")?;
    let counts =
        [database.users.len(), database.databases.len(), database.allow.len(), database.settings.len()];
    require(
        counts.iter().all(|count| *count <= ITEMS_MAX),
        &format!("a list has more than {ITEMS_MAX} items"),
    )?;
    require(
        database.allow.iter().all(|network| DatabaseSpec::is_network(network)),
        "allow has a text that is no network",
    )?;
    for name in database.users.keys().chain(database.databases.keys()).chain(database.databases.values()) {
        DatabaseSpec::fault_of_name(name)
            .map_or(Ok(()), |fault| require(false, &format!("{}: {fault}", name.escape_debug())))?;
    }
    for (key, value) in &database.settings {
        database
            .fault_of_setting(key, value)
            .map_or(Ok(()), |fault| require(false, &format!("{}: {fault}", key.escape_debug())))?;
    }
    Ok(())
}

impl Ledger {
    /// Checks what can't change while a database exists.
    pub(in crate::ledger) fn check_database(&self, spec: &WorkloadSpec) -> Checked {
        let (name, known) = (&spec.name, self.workloads.get(&spec.name));
        let require = |holds: bool, what: &str| ensure(holds, || format!("workload {name}: {what}"));
        let is_same_kind = known.is_none_or(|known| known.spec.database.is_some() == spec.database.is_some());
        require(is_same_kind, "it is of another kind: delete it, wait until it is gone, apply again")?;
        let Some(new) = &spec.database else { return Ok(()) };
        let has_begun =
            known.and_then(|known| known.roles.as_ref()).is_some_and(|roles| roles.primary.is_some());
        match known.and_then(|known| known.spec.database.as_ref()).filter(|_| has_begun) {
            Some(old) if new.from.is_some() && new.from != old.from => require(
                false,
                "it has its data already, so `from` can't take any over; delete it first, or apply another name",
            ),
            Some(old) => require(
                (old.version, &old.path) == (new.version, &new.path),
                "the version and the path of a database can't change; apply a new one under another name",
            ),
            None => require(
                new.from.as_ref().is_none_or(|from| self.node_by_name(from).is_some()),
                "`from` names no node",
            ),
        }
    }
}
