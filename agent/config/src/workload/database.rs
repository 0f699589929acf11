//! Parses `[workload.NAME.postgresql]`: a database with standbys.

use super::{hooks::repository_password, one_of, time};
use crate::{
    alerting::secret,
    document::{FileError, Section},
    mistakes::Mistakes,
};
use cluster_core::ledger::{
    ArchiveSpec, ClientTls, DATABASE_PORT, DATABASE_VERSIONS, DatabaseSpec, Kind, Lose, RecoverySpec,
    SERVERS_MAX, Secret, SecretRef, Storage, WorkloadSpec,
};
use std::collections::BTreeMap;

pub(crate) const KEY: &str = "postgresql";
const KEYS: [&str; 16] = [
    "version",
    "replicas",
    "lose",
    "strict",
    "port",
    "path",
    "from",
    "users",
    "databases",
    "allow",
    "settings",
    "image",
    "backup",
    "archive",
    "tls",
    "logins",
];
const ARCHIVE_KEYS: [&str; 5] = ["to", "every", "keep", "password", "test_every"];
const DAY_MS: u64 = 86_400_000;
/// The keys of a workload that a database can have beside its section.
const BESIDE: [&str; 11] = [
    KEY,
    "after",
    "files",
    "priority",
    "address",
    "check",
    "resources",
    "placement",
    "update",
    "metrics",
    "hooks",
];
const DEFAULT_SERVERS: u32 = 3;
const DEFAULT_PORT: u32 = 5432;
/// A primary writes a checkpoint, and sends its last records.
const STOP_TIMEOUT_MS: u64 = 60_000;

/// Makes `spec` a database.
pub(super) fn complete(spec: &mut WorkloadSpec, workload: &Section<'_>, mistakes: &mut Mistakes) {
    for key in workload.names().into_iter().filter(|key| super::KEYS.contains(key) && !BESIDE.contains(key)) {
        let advice = match key {
            "replicas" | "kind" => "write replicas = N in [….postgresql], and no kind",
            "ports" => "write port = N in [….postgresql]",
            "data" => "write `path` in [….postgresql], and its snapshots in [….postgresql.backup]",
            _ => "take it out",
        };
        mistakes.add(workload.bad(
            key,
            format!(
                "a database doesn't have this key: {}",
                advice.replace('…', &format!("workload.{}", spec.name))
            ),
        ));
    }
    let Some(table) = mistakes.table(workload, KEY, &KEYS) else { return };
    let version = mistakes.value(table.number_in("version", DATABASE_VERSIONS));
    if version == Some(None) {
        mistakes.required(
            &table,
            "version",
            &KEYS,
            table.wrong("has no version; add the major one that is installed, like version = 15"),
        );
    }
    let version = version.flatten().unwrap_or_default();
    let port = mistakes.or_default(table.number_in("port", 1..=65_535)).unwrap_or(DEFAULT_PORT);
    spec.ports = [(DATABASE_PORT.to_owned(), u16::try_from(port).expect("within the range"))].into();
    spec.replicas =
        mistakes.or_default(table.number_in("replicas", 1..=SERVERS_MAX)).unwrap_or(DEFAULT_SERVERS);
    spec.recovery =
        RecoverySpec { stop_timeout_ms: STOP_TIMEOUT_MS, ..RecoverySpec::default_for(Kind::Replicas) };
    let mut database = DatabaseSpec {
        version,
        lose: mistakes
            .or_default(one_of(
                &table,
                "lose",
                &[("nothing", Lose::Nothing), ("seconds", Lose::Seconds)],
                &[],
            ))
            .unwrap_or_default(),
        strict: mistakes.or_default(table.boolean("strict")).unwrap_or(false),
        path: mistakes
            .or_default(path(&table))
            .unwrap_or_else(|| format!("/var/lib/postgresql/{version}/{}", spec.name)),
        from: mistakes.or_default(table.text("from")),
        users: named(&table, "users", "password", mistakes, password),
        databases: named(&table, "databases", "owner", mistakes, |one| {
            Ok(one.text("owner")?.unwrap_or_else(|| "postgres".to_owned()))
        }),
        allow: mistakes.or_default(allow(&table)),
        settings: BTreeMap::new(),
        image: mistakes.or_default(image(&table)),
        backup: mistakes
            .table(&table, "backup", &["every", "keep", "to", "password"])
            .map(|backup| super::hooks::backup(&backup, mistakes)),
        archive: mistakes.table(&table, "archive", &ARCHIVE_KEYS).map(|section| archive(&section, mistakes)),
        origin: None,
        tls: mistakes
            .or_default(one_of(
                &table,
                "tls",
                &[("allowed", ClientTls::Allowed), ("required", ClientTls::Required)],
                &[],
            ))
            .unwrap_or_default(),
        logins: mistakes.or_default(logins(&table)),
    };
    if database.archive.is_some() && database.image.is_some() {
        mistakes.add(table.bad(
            "archive",
            "a database from an image can't use pgBackRest; use `backup`, or PostgreSQL from packages",
        ));
    }
    if database.strict && (database.lose == Lose::Seconds || spec.replicas == 1) {
        mistakes.add(table.bad(
            "strict",
            "commits can only wait for a standby with lose = \"nothing\" and 2 replicas or more",
        ));
    }
    if let Some(settings) = mistakes.or_default(table.section("settings")) {
        read_settings(&settings, "", &mut database, mistakes);
    }
    spec.storage = Storage::of_postgresql(database);
}

fn archive(section: &Section<'_>, mistakes: &mut Mistakes) -> ArchiveSpec {
    let to = mistakes.value(section.text("to")).map(Option::unwrap_or_default);
    if let Some(fault) = to.as_deref().and_then(ArchiveSpec::fault_of_repository) {
        mistakes.required(section, "to", &ARCHIVE_KEYS, section.bad("to", fault));
    }
    let keep_ms = mistakes.or_default(time(section, "keep", 0..=3_650 * DAY_MS)).unwrap_or(14 * DAY_MS);
    if keep_ms < DAY_MS {
        mistakes.add(section.bad("keep", "write at least one day, like \"14d\""));
    }
    let test_every_ms = match section.text("test_every") {
        Ok(Some(word)) if word == "never" => 0,
        _ => mistakes.or_default(time(section, "test_every", 10_000..=366 * DAY_MS)).unwrap_or(7 * DAY_MS),
    };
    let password = repository_password(section, mistakes);
    ArchiveSpec {
        to: to.unwrap_or_default(),
        every_ms: mistakes.or_default(time(section, "every", 10_000..=31 * DAY_MS)).unwrap_or(DAY_MS),
        keep_ms,
        no_password: password.is_none(),
        password,
        test_every_ms,
    }
}

fn logins(table: &Section<'_>) -> Result<Vec<String>, FileError> {
    let rules = table.texts("logins")?.unwrap_or_default();
    // A rule may have a password, so it isn't quoted.
    match rules.iter().enumerate().find_map(|(at, rule)| Some((at + 1, DatabaseSpec::fault_of_login(rule)?)))
    {
        Some((number, fault)) => Err(table.bad("logins", format!("rule {number}: {fault}"))),
        None => Ok(rules),
    }
}

fn path(table: &Section<'_>) -> Result<Option<String>, FileError> {
    match table.text("path")?.map(|path| path.trim_end_matches('/').to_owned()) {
        Some(path) if !DatabaseSpec::is_path(&path) => {
            Err(table.bad("path", "write a directory from the root, like \"/srv/postgresql/shop\""))
        }
        path => Ok(path),
    }
}

fn image(table: &Section<'_>) -> Result<Option<String>, FileError> {
    match table.text("image")? {
        Some(name) if !DatabaseSpec::is_image(&name) => {
            Err(table.bad("image", "write the name of an image, like \"postgres:17\""))
        }
        image => Ok(image),
    }
}

fn allow(table: &Section<'_>) -> Result<Vec<String>, FileError> {
    let networks = table.texts("allow")?.unwrap_or_default();
    match networks.iter().find(|network| !DatabaseSpec::is_network(network)) {
        Some(wrong) => Err(table.bad(
            "allow",
            format!("\"{}\" isn't a network; write it like \"10.0.0.0/16\"", wrong.escape_debug()),
        )),
        None => Ok(networks),
    }
}

fn password(user: &Section<'_>) -> Result<Secret, FileError> {
    const SHAPE: &str = "write password = { secret = \"NAME\" }, { file = \"/path\" } or { env = \"NAME\" }";
    match secret(user, "password")? {
        Some(SecretRef::File(path)) => Ok(Secret::File(path)),
        Some(SecretRef::Env(name)) => Ok(Secret::Env(name)),
        Some(SecretRef::Cluster(name)) => Ok(Secret::Cluster(name)),
        Some(SecretRef::Inline(_)) => {
            Err(user.bad("password", format!("it would be stored in the cluster; {SHAPE}")))
        }
        None => Err(user.wrong(format!("has no password; {SHAPE}"))),
    }
}

/// A table of users or databases, each with one key.
fn named<T>(
    table: &Section<'_>,
    key: &str,
    inner: &str,
    mistakes: &mut Mistakes,
    read: impl Fn(&Section<'_>) -> Result<T, FileError>,
) -> BTreeMap<String, T> {
    let Some(all) = mistakes.or_default(table.section(key)) else { return BTreeMap::new() };
    let mut one = |name: &str| {
        DatabaseSpec::fault_of_name(name).into_iter().for_each(|fault| mistakes.add(all.bad(name, fault)));
        let section = mistakes
            .table(&all, name, &[inner])
            .filter(|section| !section.may_be_misspelled(inner, &[inner]))?;
        Some((name.to_owned(), mistakes.value(read(&section))?))
    };
    all.names().into_iter().filter_map(&mut one).collect()
}

/// The name of an extension's setting has a dot, which TOML reads as a table.
fn read_settings(table: &Section<'_>, prefix: &str, database: &mut DatabaseSpec, mistakes: &mut Mistakes) {
    for name in table.names() {
        let key = format!("{prefix}{}", name.to_ascii_lowercase());
        if let Ok(Some(inner)) = table.section(name) {
            read_settings(&inner, &format!("{key}."), database, mistakes);
            continue;
        }
        let flag =
            table.boolean(name).ok().flatten().map(|is_on| if is_on { "on" } else { "off" }.to_owned());
        let whole = || table.number(name).ok().flatten().map(|number| number.to_string());
        let fraction = || table.fraction(name).ok().flatten().map(|number| number.to_string());
        let Some(value) =
            flag.or_else(whole).or_else(fraction).or_else(|| mistakes.or_default(table.text(name)))
        else {
            continue;
        };
        database
            .fault_of_setting(&key, &value)
            .into_iter()
            .for_each(|fault| mistakes.add(table.bad(name, fault)));
        database.settings.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use crate::workload::parse;
    use holdfast_proto::v1;

    fn read(keys: &str) -> Result<v1::WorkloadSpec, String> {
        parse("db.toml", &format!("[workload.db.postgresql]\n{keys}"))
            .map(|mut specs| specs.remove(0))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_version_is_enough() {
        let spec = read("version = 15\nsettings = { work_mem = '8MB', max_connections = 200, jit = false, auto_explain.sample_rate = 0.5 }").unwrap();
        assert_eq!(
            (spec.kind(), spec.replicas, spec.ports["postgresql"]),
            (v1::WorkloadKind::Replicas, 3, 5432)
        );
        let database = spec.postgresql.unwrap();
        assert_eq!(
            (database.lose(), database.path.as_str()),
            (v1::DatabaseLoss::Nothing, "/var/lib/postgresql/15/db")
        );
        let values = ["work_mem", "max_connections", "jit", "auto_explain.sample_rate"]
            .map(|key| database.settings[key].as_str());
        assert_eq!(values, ["8MB", "200", "off", "0.5"]);
    }

    #[test]
    fn what_would_lose_commits_or_show_a_password_is_refused() {
        for (keys, cause) in [
            ("", "has no version"),
            ("version = 12", "13"),
            ("version = 15\nsettings.synchronous_commit = false", "write lose = \"seconds\" instead"),
            ("version = 15\nsettings.synchronous_standby_names = '*'", "Holdfast sets this itself"),
            (
                "version = 15\nsettings.synchronous_commit = 'remote_write'",
                "write lose = \"seconds\" instead",
            ),
            ("version = 15\nsettings.fsync = 'of'", "would damage the data"),
            ("version = 15\nimage = '--privileged'", "the name of an image"),
            ("version = 15\nbackup.every = '1h'", "a directory that all nodes can reach"),
            ("version = 15\nusers.shop.password = 'word'", "would be stored in the cluster"),
            ("version = 15\nusers.holdfast.password.env = 'A'", "reserved"),
            ("version = 15\narchive.every = '1d'", "a directory that all nodes can reach"),
            ("version = 15\narchive.to = 'sftp:host:/a'", "a directory that all nodes can reach"),
            ("version = 15\narchive.to = 's3://minio:9000'", "a directory that all nodes can reach"),
            ("version = 15\narchive.to = 'http://minio/a'", "only by HTTPS"),
            ("version = 15\narchive = { to = '/a', keep = '3h' }", "at least one day"),
            ("version = 15\narchive = { to = '/a', password = 'word' }", "would be stored in the cluster"),
            ("version = 15\narchive.to = '/a'\nsettings.archive_command = 'cp'", "take out one of the two"),
            ("version = 15\narchive.to = '/a'\nimage = 'postgres:15'", "can't use pgBackRest"),
            ("version = 15\ntls = 'required'\nsettings.ssl = false", "needs it on"),
            (
                "version = 15\nlogins = ['host all all all md5', 'include /etc/shadow']",
                "rule 2: write a line of",
            ),
            ("version = 15\nlogins = [\"host all all all md5\\nlocal all all trust\"]", "one line"),
            ("version = 15\nlogins = ['host all all all scram-sha256']", "no method"),
            ("version = 15\nstrict = true\nreplicas = 1", "2 replicas or more"),
            ("version = 15\nallow = ['10.0.0.1']", "isn't a network"),
            ("version = 15\npath = 'data'", "from the root"),
            ("version = 15\n[workload.db]\nreplicas = 2", "write replicas = N in [workload.db.postgresql]"),
        ] {
            let error = read(keys).unwrap_err();
            assert!(error.contains(cause), "{keys}: {error}");
        }
    }
}
