//! Checks the specification of a database. Its texts go into files of the server and into SQL.

use super::{
    archive::ArchiveSpec,
    spec::{ClientTls, DATABASE_PORT, DatabaseSpec, Lose},
    upgrade,
};
use crate::{
    database::Database,
    ledger::{
        Feature, Kind, Ledger, ServerSpec, Storage, WorkloadSpec,
        validate::{Checked, ensure},
        workloads::validate_runtime::is_secret,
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

const DAY_MS: u64 = 86_400_000;
/// The settings by which a server archives its WAL.
pub const ARCHIVE_SETTINGS: [&str; 4] =
    ["archive_mode", "archive_command", "archive_library", "archive_timeout"];
const LOGIN_METHODS: [&str; 14] = [
    "trust",
    "reject",
    "scram-sha-256",
    "md5",
    "password",
    "gss",
    "ident",
    "peer",
    "ldap",
    "radius",
    "cert",
    "pam",
    "bsd",
    "oauth",
];
const CONNECTION_TYPES: [&str; 6] = ["local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"];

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
            _ if self.archive.is_some() && ARCHIVE_SETTINGS.contains(&key) => {
                Some("the section `archive` sets this; take out one of the two")
            }
            "ssl" if is_off && self.tls == ClientTls::Required => {
                Some("tls = \"required\" needs it on; take it out")
            }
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

    /// Why this isn't a line of `pg_hba.conf`. The servers try the rest.
    #[must_use]
    pub fn fault_of_login(rule: &str) -> Option<&'static str> {
        let words: Vec<&str> = rule.split_whitespace().collect();
        let has_password =
            |word: &&str| ["ldapbindpasswd=", "radiussecrets="].iter().any(|key| word.starts_with(key));
        if rule.len() > VALUE_BYTES
            || rule.contains(|c: char| c.is_control() && c != '\t')
            || rule.ends_with('\\')
        {
            Some("a rule is one line")
        } else if words.len() < 4 || !CONNECTION_TYPES.contains(&words[0]) {
            Some("write a line of pg_hba.conf, like \"hostssl shop shop 10.0.0.0/16 scram-sha-256\"")
        } else if !words[3..].iter().any(|word| LOGIN_METHODS.contains(word)) {
            Some("it has no method that PostgreSQL knows, such as scram-sha-256 or reject")
        } else if words.iter().any(|word| word.split(',').any(|item| item.starts_with('@'))) {
            Some("a rule can't name a file; list the names, or use a role like +staff")
        } else if words.iter().any(has_password) {
            Some("its password would be stored in the cluster; put this rule into pg_hba.conf on each host")
        } else {
            None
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
        let repositories =
            self.archive.iter().map(|archive| &archive.to).chain(self.origin.iter().map(|origin| &origin.to));
        self.path.len()
            + repositories.chain(&self.logins).map(String::len).sum::<usize>()
            + others.sum::<usize>()
            + pairs.sum::<usize>()
            + (self.users.len() + self.allow.len()) * VALUE_BYTES
    }
}

pub(in crate::ledger) fn check(spec: &WorkloadSpec) -> Checked {
    const HAS_NOTHING_ELSE: &str = "a database has replicas, and no command, driver or data of its own";
    let require = |holds: bool, what: &str| ensure(holds, || format!("workload {}: {what}", spec.name));
    let database = match &spec.storage {
        Storage::Servers(ServerSpec::Postgresql(database)) => database,
        Storage::Servers(ServerSpec::Volume(_)) | Storage::Conflicting(_) => {
            return require(false, HAS_NOTHING_ELSE);
        }
        Storage::None | Storage::Snapshots(_) | Storage::Volume { .. } => return Ok(()),
    };
    let is_plain = spec.kind == Kind::Replicas
        && spec.driver.capabilities().runs_host_command
        && spec.exec.command.is_empty()
        && spec.recovery.keep_on_isolation;
    require(is_plain, HAS_NOTHING_ELSE)?;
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
    let counts = [
        database.users.len(),
        database.databases.len(),
        database.allow.len(),
        database.settings.len(),
        database.logins.len(),
    ];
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
    if let Some(fault) = database.logins.iter().find_map(|rule| DatabaseSpec::fault_of_login(rule)) {
        require(false, &format!("logins: {fault}"))?;
    }
    fault_of_archives(database).map_or(Ok(()), |fault| require(false, &format!("archive: {fault}")))
}

fn fault_of_archives(database: &DatabaseSpec) -> Option<&'static str> {
    let origin = database.origin.as_ref();
    let mut repositories =
        database.archive.iter().map(|archive| &archive.to).chain(origin.map(|origin| &origin.to)).peekable();
    let is_name = |name: &str| {
        (1..=NAME_BYTES).contains(&name.len())
            && !name.starts_with('.')
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
    };
    let is_in_range = |archive: &ArchiveSpec| {
        (10_000..=31 * DAY_MS).contains(&archive.every_ms)
            && (DAY_MS..=3_650 * DAY_MS).contains(&archive.keep_ms)
            && (archive.test_every_ms == 0 || (10_000..=366 * DAY_MS).contains(&archive.test_every_ms))
    };
    if repositories.peek().is_some() && database.image.is_some() {
        Some("a database from an image can't use pgBackRest; use `backup`, or PostgreSQL from packages")
    } else if !database.archive.iter().all(is_in_range) {
        Some("every, keep or test_every is out of range")
    } else if !database.archive_passwords().all(is_secret) {
        Some("the file of its password must be an absolute path")
    } else if origin.is_some_and(|origin| {
        !is_name(&origin.workload)
            || !origin.path.iter().all(|path| DatabaseSpec::is_path(path))
            || database.from.is_some()
    }) {
        Some("its origin must name a workload and its path, and excludes `from`")
    } else {
        repositories.find_map(|to| ArchiveSpec::fault_of_repository(to))
    }
}

impl Ledger {
    /// Checks what can't change while a database exists.
    pub(in crate::ledger) fn check_database(&self, spec: &WorkloadSpec) -> Checked {
        let (name, known) = (&spec.name, self.workloads.get(&spec.name));
        let require = |holds: bool, what: &str| ensure(holds, || format!("workload {name}: {what}"));
        let is_same_kind =
            known.is_none_or(|known| known.spec.storage.has_servers() == spec.storage.has_servers());
        require(is_same_kind, "it is of another kind: delete it, wait until it is gone, apply again")?;
        let Some(new) = spec.storage.postgresql() else { return Ok(()) };
        let has_begun =
            known.and_then(|known| known.roles.as_ref()).is_some_and(|roles| roles.primary.is_some());
        match known.and_then(|known| known.spec.storage.postgresql()).filter(|_| has_begun) {
            Some(old) if new.from.is_some() && new.from != old.from => require(
                false,
                "it has its data already, so `from` can't take any over; delete it first, or apply another name",
            ),
            Some(old) if old.place() != new.place() && self.has(Feature::DatabaseUpgrades) => {
                Database::named(self, name)
                    .map_or(Ok(()), |database| upgrade::check(&database, spec, old, new))
            }
            Some(old) => require(
                (old.version, &old.path) == (new.version, &new.path),
                "the version and the path of a database can't change; apply a new one under another name",
            ),
            // The file of an adopted database also recovers it on other hosts.
            None if new.archive.is_some() && self.has(Feature::ProvenRestores) => Ok(()),
            None => require(
                new.from.as_ref().is_none_or(|from| self.node_by_name(from).is_some()),
                "`from` names no node",
            ),
        }
    }
}
