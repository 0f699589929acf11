//! Finds what an adoption couldn't keep, while the old server still runs. Nothing here changes the database.

use super::{Findings, existing::Existing};
use crate::{
    postgresql::{
        config::{
            choice::{Choice, is_overruled},
            logins::Rules,
            needs,
        },
        control::LockFile,
        distribution::Cluster,
        error::Error,
        files::has_tablespaces,
        host::USER,
        pgbackrest,
        session::{self, Session, SessionError},
        wal::names_in,
    },
    protocol::{Orders, Settings},
};
use cluster_core::ledger::REPLICATION_USER;
use serde::Deserialize;
use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

/// What only the running server knows.
#[derive(Deserialize)]
pub struct Catalogue {
    is_superuser: bool,
    /// The name is in use for something else than replication.
    has_foreign_role: bool,
    lowers_synchronous_commit: bool,
}

impl Catalogue {
    pub fn ask(session: &mut Session) -> Result<Self, SessionError> {
        session.row(&format!(
            "select current_setting('is_superuser')::bool as is_superuser, \
                    exists (select from pg_roles where rolname = '{REPLICATION_USER}' and (rolsuper or not rolreplication)) \
                        as has_foreign_role, \
                    exists (select from pg_db_role_setting, unnest(setconfig) setting \
                            where setting ~* '^synchronous_commit=(of|f|n|0|local|remote_write)') as lowers_synchronous_commit"
        ))
    }

    pub fn check(&self, findings: &mut Findings) {
        if !self.is_superuser {
            findings
                .refuse(format!("Holdfast needs the superuser {USER}: run `alter role {USER} superuser`"));
        }
        if self.has_foreign_role {
            findings.refuse(format!(
                "the standbys need the name of the role {REPLICATION_USER}: rename that role"
            ));
        }
        if self.lowers_synchronous_commit {
            findings.warn(
                "a role or a database lowers synchronous_commit, so a failover may lose its last commits",
            );
        }
    }
}

pub fn check_data(settings: &Settings, findings: &mut Findings) {
    let data = &settings.path;
    let path = data.display();
    let Ok(version) = fs::read_to_string(data.join("PG_VERSION")) else {
        return findings.refuse(format!("{USER} can't read {path}: give the directory to that user"));
    };
    if version.trim() != settings.version.to_string() {
        findings.refuse(format!("{path} is of PostgreSQL {}: correct `version`", version.trim()));
    }
    if data.join("standby.signal").exists() || data.join("recovery.signal").exists() {
        findings
            .refuse(format!("{path} is the directory of a standby: name the node of its primary in `from`"));
    }
    if has_tablespaces(data) {
        findings.refuse(Error::Tablespaces.to_string());
    }
    let device = |dir: &Path| dir.metadata().ok().map(|found| found.dev());
    if device(&settings.aside()).or_else(|| device(data.parent()?)) != device(data) {
        findings.refuse(format!(
            "{path} is a mount point or a link to another disk, and new copies are made beside it: move the data into a \
             directory on that disk, and name that as `path`"
        ));
    }
    if data.join("pg_wal").is_symlink() {
        findings.warn("pg_wal is a link; each new copy has its WAL in the data directory instead");
    }
    if let Some(file) = unreadable_file(data) {
        findings.refuse(format!(
            "{USER} can't read {}, so no standby could be copied: move it away",
            file.display()
        ));
    }
    let has_unlogged = |dir: &String| {
        names_in(&data.join("base").join(dir))
            .is_ok_and(|names| names.iter().any(|name| name.ends_with("_init")))
    };
    if names_in(&data.join("base")).unwrap_or_default().iter().any(has_unlogged) {
        findings.warn("unlogged tables keep their rows now, but are empty after each switch or failover");
    }
}

/// Such as a copy of a configuration file that root has made.
fn unreadable_file(data: &Path) -> Option<std::path::PathBuf> {
    let mut files = names_in(data).ok()?.into_iter().map(|name| data.join(name));
    files.find(|file| rustix::fs::access(file, rustix::fs::Access::READ_OK) == Err(rustix::io::Errno::ACCESS))
}

pub fn check_settings(data: &Path, orders: &Orders, existing: &Existing, findings: &mut Findings) {
    let (spec, old, new) = (&orders.spec, &existing.choice, existing.with(&orders.spec));
    for fault in &existing.faults {
        findings.refuse(format!("{fault}: correct that file"));
    }
    for name in ["fsync", "full_page_writes", "synchronous_commit"] {
        if let Some(value) = old.get(name).filter(|value| is_overruled(spec, name, value))
            && !spec.settings.contains_key(name)
        {
            findings.refuse(format!(
                "{name} = {value} could lose confirmed commits: add {name} = \"on\" to `settings`"
            ));
        }
    }
    if let Some(setting) = new.own_archive().filter(|_| spec.archive.is_some()) {
        findings.refuse(pgbackrest::Fault::OwnArchive(setting).to_string());
    }
    let mut slots = names_in(&data.join("pg_replslot")).unwrap_or_default();
    slots.retain(|name| !name.starts_with("holdfast_"));
    slots.sort_unstable();
    let other_users = slots.len() as u64 + u64::from(spec.backup.is_some());
    if let Err(unmet) = needs::check_replication(&new, orders.others.len() as u64, other_users) {
        findings.refuse(format!("{unmet}: add that to `settings`, and reset it if ALTER SYSTEM has set it"));
    }
    if !slots.is_empty() {
        findings.warn(format!(
            "these replication slots don't follow a failover; drop those that aren't used: {}",
            slots.join(", ")
        ));
    }
    let is_of_recovery = |name: &&String| {
        ["recovery_", "restore_", "primary_", "archive_cleanup", "synchronous_standby"]
            .iter()
            .any(|start| name.starts_with(start))
    };
    let names = old.files.keys().chain(old.altered.keys()).filter(is_of_recovery);
    let is_dropped = |name: &&str| {
        old.get(name).is_some_and(|value| !["", "latest"].contains(&value) && is_overruled(spec, name, value))
    };
    let dropped: Vec<&str> = names.map(String::as_str).filter(is_dropped).collect();
    if !dropped.is_empty() {
        findings
            .warn(format!("Holdfast manages replication and recovery, so it ignores {}", dropped.join(", ")));
    }
    name_needs_of_other_hosts(data, &new, findings);
}

fn name_needs_of_other_hosts(data: &Path, choice: &Choice, findings: &mut Findings) {
    let log_directory =
        choice.get("log_directory").filter(|_| choice.is_on("logging_collector")).map(|dir| data.join(dir));
    let files = choice.tls_files(data).into_iter().map(|(_, file)| file).chain(log_directory);
    let outside = files
        .filter(|file| !file.starts_with(data) || file.is_symlink())
        .map(|file| file.display().to_string());
    let needed: Vec<String> =
        outside.chain(choice.libraries().map(|name| format!("the library {name}"))).collect();
    if !needed.is_empty() {
        findings.warn(format!("each other host needs {}", needed.join(", ")));
    }
}

pub fn check_access(orders: &Orders, old: &Choice, findings: &mut Findings) {
    let rules = Rules::parse(&old.logins);
    let addresses = || old.list("listen_addresses");
    if rules.admit_other_hosts() && !addresses().any(|address| ["*", "0.0.0.0", "::"].contains(&address)) {
        if addresses().all(|address| ["localhost", "127.0.0.1", "::1"].contains(&address)) {
            findings.refuse(
                "only listen_addresses keeps out the hosts that pg_hba.conf admits, and Holdfast listens on all addresses: \
                 remove those rules, or write listen_addresses = '*' into postgresql.conf",
            );
        } else {
            findings.warn(
                "the server will listen on all addresses, so only pg_hba.conf and your firewall limit access",
            );
        }
    }
    if !rules.admit_superuser() {
        findings.warn(format!("a rule is put before those of pg_hba.conf: local postgres {USER} peer"));
    }
    let admitted: Vec<&str> =
        orders.spec.users.keys().map(String::as_str).filter(|user| !rules.cover(user)).collect();
    if !admitted.is_empty() {
        findings.warn(format!(
            "rules after those of pg_hba.conf admit {} from the subnets of the hosts",
            admitted.join(", ")
        ));
    }
}

pub fn check_running_server(settings: &Settings, old: &Choice, findings: &mut Findings) {
    let lock = LockFile::read(&settings.path);
    let Some(port) = lock.port().filter(|_| lock.is_live()) else { return };
    if port != settings.port {
        findings.refuse(format!(
            "the server has the port {port}: write port = {port}, and change it later if you want"
        ));
    }
    if Cluster::with_data(&settings.path).is_none() {
        findings.warn("Holdfast waits until you have stopped the server, and disabled what starts it");
    }
    let socket = session::socket_in(&settings.path.join(lock.socket_directory()), port);
    match Session::open(&socket).and_then(|mut session| Catalogue::ask(&mut session)) {
        Ok(catalogue) => catalogue.check(findings),
        Err(SessionError::Refused(why)) if Rules::parse(&old.logins).admit_superuser() => {
            findings.refuse(format!(
                "Holdfast needs to log in to the database postgres as the superuser {USER}: {why}"
            ));
        }
        Err(why) => findings.warn(format!("the roles are checked only after the server has stopped: {why}")),
    }
}
