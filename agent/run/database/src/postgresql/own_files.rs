//! The administrator's files in a data directory: settings, login rules, certificates and logs.
//!
//! They belong to their host. `pg_rewind` would replace them by the primary's, and fails at one that is read-only. So they
//! wait in another directory meanwhile. A snapshot would bring back old login rules and certificates.

use super::{
    config::{altered, choice::Choice, logins, parse::Reader},
    error::{Error, Result},
    files::{copy_durably, empty_directory},
    host::Host,
    wal::names_in,
};
use crate::say;
use cluster_core::ledger::DatabaseSpec;
use holdfast_common::files;
use std::{
    collections::BTreeSet,
    fs,
    path::{Component, Path, PathBuf},
};

/// The beginnings of the names in a data directory that describe one copy of the data, or one run of a server.
const OF_SERVER: [&str; 9] = [
    "postmaster.",
    "holdfast-",
    "backup_label",
    "backup_manifest",
    "tablespace_map",
    "standby.signal",
    "recovery.",
    "current_logfiles",
    "PG_VERSION",
];

/// Moves the files into the directory `shelter`. One that can't be moved, such as a mount point, stays.
pub fn set_aside(data: &Path, spec: &DatabaseSpec, shelter: &Path) {
    let (choice, _) = Choice::read(data, spec, None);
    let mut names = configuration(data, &choice);
    names.extend(entry_of(data, &data.join(choice.get("log_directory").unwrap_or("log"))));
    let is_read_only = |name: &String| {
        data.join(name).is_file()
            && rustix::fs::access(data.join(name), rustix::fs::Access::WRITE_OK).is_err()
    };
    names.extend(names_in(data).unwrap_or_default().into_iter().filter(is_read_only));
    for name in &names {
        if let Err(error) = fs::rename(data.join(name), shelter.join(name)) {
            say(&format!("{name} can't be set aside, so the rewind may replace it: {error}"));
        }
    }
}

/// Replaces what has taken their places meanwhile.
pub fn put_back(shelter: &Path, data: &Path) -> Result<()> {
    for name in names_in(shelter)? {
        let place = data.join(&name);
        if place.is_dir() {
            fs::remove_dir_all(&place).map_err(Error::file(&place))?;
        } else {
            files::remove(&place)?;
        }
        fs::rename(shelter.join(name), &place).map_err(Error::file(&place))?;
        files::sync_parent(&place)?;
    }
    fs::remove_dir(shelter).map_err(Error::file(shelter))
}

/// Replaces the configuration of a restored snapshot by a copy of the present one.
pub fn copy_configuration(host: &Host, spec: &DatabaseSpec, restored: &Path) -> Result<()> {
    let copies = empty_directory(restored.join("holdfast-own-files"))?;
    let (choice, _) = Choice::read(&host.path, spec, None);
    let copied = configuration(&host.path, &choice)
        .iter()
        .try_for_each(|name| copy_tree(&host.path.join(name), &copies.join(name)));
    if copied.is_err() {
        let _left = fs::remove_dir_all(&copies);
    }
    copied.and_then(|()| put_back(&copies, restored))
}

/// `pg_basebackup` leaves out symbolic links, so a new copy gets those of this host's configuration.
pub fn copy_links(data: &Path, spec: &DatabaseSpec, copy: &Path) -> Result<()> {
    let (choice, _) = Choice::read(data, spec, None);
    let mut names = configuration(data, &choice);
    names.retain(|name| data.join(name).is_symlink() && !copy.join(name).exists());
    names.iter().try_for_each(|name| copy_tree(&data.join(name), &copy.join(name)))
}

/// Gives the data of a new version all other files that aren't PostgreSQL's, such as logs and scripts. They are linked, which
/// takes neither time nor space.
pub fn link_other_files(old: &Path, new: &Path) -> Result<()> {
    let mut names = names_in(old)?;
    names.retain(|name| {
        entry_of(old, &old.join(name)).is_some() && !OF_SERVER.iter().any(|start| name.starts_with(start))
    });
    names.iter().try_for_each(|name| link_tree(&old.join(name), &new.join(name)))
}

/// A file that exists stays.
fn link_tree(from: &Path, to: &Path) -> Result<()> {
    if from.is_dir() && !from.is_symlink() {
        files::create_dir(to)?;
        names_in(from)?.iter().try_for_each(|name| link_tree(&from.join(name), &to.join(name)))?;
        return fs::File::open(to).and_then(|dir| dir.sync_all()).map_err(Error::file(to));
    }
    if to.symlink_metadata().is_ok() {
        return Ok(());
    }
    // The kernel may refuse a link to another user's file.
    fs::hard_link(from, to)
        .or_else(|_| fs::File::open(from).map_err(Error::file(from)).and_then(|_| copy_tree(from, to)))
}

fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    if let Ok(target) = from.read_link() {
        return std::os::unix::fs::symlink(target, to).map_err(Error::file(to));
    }
    if !from.is_dir() {
        return copy_durably(from, to);
    }
    files::create_dir(to)?;
    names_in(from)?.iter().try_for_each(|name| copy_tree(&from.join(name), &to.join(name)))
}

/// The entries of the data directory that are settings, login rules or certificates, or that contain them.
fn configuration(data: &Path, choice: &Choice) -> BTreeSet<String> {
    configuration_paths(data, choice).iter().filter_map(|path| entry_of(data, path)).collect()
}

/// The files and directories with settings, login rules or certificates, wherever they are.
pub fn configuration_paths(data: &Path, choice: &Choice) -> Vec<PathBuf> {
    let mut reader = Reader::default();
    reader.settings(&data.join("postgresql.conf"));
    for name in ["pg_hba.conf", "pg_ident.conf"] {
        logins::read(&mut reader, &data.join(name));
    }
    let mut paths = [reader.files, reader.directories].concat();
    paths.push(data.join(altered::NAME));
    paths.extend(choice.tls_files(data).into_iter().map(|(_, file)| file));
    paths
}

/// `None` if there is no such entry in the data, or if it may be a directory of the database itself.
fn entry_of(data: &Path, path: &Path) -> Option<String> {
    let Component::Normal(name) = path.strip_prefix(data).ok()?.components().next()? else { return None };
    let name = name.to_str()?;
    data.join(name).symlink_metadata().ok()?;
    let is_reserved = ["base", "global"].contains(&name) || (name.starts_with("pg_") && name != "pg_log");
    (!is_reserved || !data.join(name).is_dir()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(data: &Path, name: &str, text: &str) {
        fs::create_dir_all(data.join(name).parent().unwrap()).unwrap();
        fs::write(data.join(name), text).unwrap();
    }

    #[test]
    fn a_new_version_gets_the_files_that_are_not_of_the_server() {
        let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for name in
            ["log/monday", "archive.sh", "base/1/2", "pg_xact/0000", "standby.signal", "holdfast-copy"]
        {
            write(old.path(), name, name);
        }
        link_other_files(old.path(), new.path()).unwrap();
        assert_eq!(names_in(new.path()).unwrap().len(), 2);
        for name in ["log/monday", "archive.sh"] {
            assert_eq!(fs::read_to_string(new.path().join(name)).unwrap(), name);
        }
    }

    #[test]
    fn a_new_copy_gets_the_links_that_it_lacks() {
        let (data, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        write(data.path(), "postgresql.conf", "ssl = on");
        std::os::unix::fs::symlink("/etc/ssl/db.key", data.path().join("server.key")).unwrap();
        copy_links(data.path(), &DatabaseSpec::default(), copy.path()).unwrap();
        assert_eq!(names_in(copy.path()).unwrap(), ["server.key"]);
        assert_eq!(copy.path().join("server.key").read_link().unwrap(), Path::new("/etc/ssl/db.key"));
    }

    #[test]
    fn settings_keys_and_logs_outlast_a_rewind_and_the_database_stays_in_place() {
        let (data, shelter) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let data = data.path();
        let own = [
            ("postgresql.conf", "include_dir 'conf.d'\ninclude 'global/odd.conf'\n"),
            ("conf.d/tls.conf", "ssl = on\nssl_key_file = './tls/key'\nlog_directory = 'pg_log'\n"),
            ("postgresql.auto.conf", "work_mem = '9MB'\n"),
            ("pg_hba.conf", "local all all peer\n"),
            ("tls/key", "own key"),
            ("pg_log/monday.log", "why it crashed"),
        ];
        for (name, text) in own {
            write(data, name, text);
        }
        write(data, "global/odd.conf", "");

        set_aside(data, &DatabaseSpec::default(), shelter.path());
        assert_eq!(names_in(data).unwrap(), ["global"]);
        for name in ["postgresql.conf", "conf.d/other.conf", "tls/key"] {
            write(data, name, "of the primary");
        }
        put_back(shelter.path(), data).unwrap();

        for (name, text) in own {
            assert_eq!(fs::read_to_string(data.join(name)).unwrap(), text);
        }
        assert!(!data.join("conf.d/other.conf").exists());
    }
}
