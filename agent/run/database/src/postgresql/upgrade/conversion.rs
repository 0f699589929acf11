//! Checks that this host can run the new version, and converts a copy of the data with `pg_upgrade`.
//!
//! The old data is cloned or copied, never linked. So it stays usable whatever happens to the new version.

use super::{Fault, directories, losses};
use crate::{
    postgresql::{
        config::{
            choice::{ADOPTED, Choice},
            parse::lines,
            render,
            trial::Trial,
            update_files,
        },
        control::Control,
        copy_file::CopyFile,
        error::{Error, Result},
        files::{check_space, copy_durably, empty_directory, has_tablespaces, write_generation},
        host::{self, Host},
        own_files, pgbackrest, process,
        session::{Session, SessionError},
        software,
        wal::names_in,
        work::Runner,
    },
    protocol::Orders,
};
use cluster_core::{database::upgrade::UpgradeOrders, ids::Generation, ledger::UpgradeResult};
use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

const QUOTED_LINES: usize = 12;
/// For both servers of `pg_upgrade`. Only the command line takes precedence over ALTER SYSTEM.
const PRIVATE: &str = "-c shared_buffers=128MB -c huge_pages=off -c ssl=off -c logging_collector=off -c archive_command= \
                       -c synchronous_standby_names= -c statement_timeout=0 -c lock_timeout=0 -c max_slot_wal_keep_size=-1 \
                       -c default_transaction_read_only=off";
const CHECK: &str = "--check";
/// A check starts the old server if it finds none running, as during a switch. That server would write WAL which the next
/// primary lacks. With an unknown setting it exits before it opens the data.
const NEVER_STARTS: &str = "-c holdfast_forbids_this_start=on";
const TEMPLATE: &str = "select pg_encoding_to_char(encoding) as encoding, datcollate::text as collation, datctype::text as ctype, \
                               (select sum(pg_database_size(oid))::bigint from pg_database) as bytes \
                        from pg_database where datname = 'template0'";

/// `pg_upgrade --check` doesn't try them. Those with a dot belong to extensions.
const SETTINGS_OF_ROLES: &str = "array(select distinct split_part(setting, '=', 1) from pg_db_role_setting, unnest(setconfig) setting \
                                       where split_part(setting, '=', 1) not like '%.%')";

#[derive(Deserialize)]
struct Template {
    encoding: String,
    collation: String,
    ctype: String,
    /// Of all databases.
    bytes: u64,
}

pub struct Conversion {
    old: Host,
    /// Its `path` is the staging directory.
    new: Host,
    orders: Orders,
    upgrade: UpgradeOrders,
    choice: Choice,
}

impl Conversion {
    pub fn new(old: &Host, orders: &Orders, upgrade: UpgradeOrders, choice: &Choice) -> Result<Self> {
        let mut new = old.clone();
        new.version = upgrade.to.version;
        new.programs = host::programs(new.version)?;
        new.path = directories::staging(&upgrade);
        new.run = old.run.join("upgrade");
        // The trial server of the new version has no data of its own to set aside.
        new.aside = new.run.clone();
        Ok(Self { old: old.clone(), new, orders: orders.clone(), upgrade, choice: choice.clone() })
    }

    /// The old server runs meanwhile. The converter keeps the empty database for `convert`.
    pub fn check(&self) -> Result<()> {
        let outcome = self.prepare();
        if outcome.is_err() || !self.upgrade.is_converter {
            let _absent = fs::remove_dir_all(&self.new.path);
        }
        outcome
    }

    fn prepare(&self) -> Result<()> {
        self.check_paths()?;
        losses::check(&self.old)?;
        if self.orders.spec.archive.is_some() {
            pgbackrest::program::check_installed(self.new.version)?;
        }
        let template: Template = Session::for_work(&self.old.socket())?.row(TEMPLATE)?;
        // Finds a file that can't be carried over. The next step empties this directory again.
        own_files::link_other_files(&self.old.path, &empty_directory(self.new.path.clone())?)?;
        self.create_empty(&template)?;
        self.check_old_path_is_not_named()?;
        let is_cloned = self.upgrade.is_converter && self.can_clone();
        check_space(&self.old.aside, if is_cloned { 0 } else { template.bytes })?;
        let trial = Trial::new(&self.new, &self.orders);
        let of_roles: Vec<String> = Session::for_work(&self.old.socket())?.value(SETTINGS_OF_ROLES)?;
        let ask = |session: &mut Session| {
            Ok((software::available_extensions(session)?, unknown_settings(session, &of_roles)?))
        };
        let answers = trial.ask_empty(&self.choice, ask);
        let (available, unknown) =
            answers.map_err(|failure| Fault::Settings(self.new.version, failure.to_string()))?;
        if !unknown.is_empty() {
            return Err(Fault::SettingsOfRoles(self.new.version, unknown.join(", ")).into());
        }
        let missing: Vec<String> =
            software::used_extensions(&self.old.socket())?.difference(&available).cloned().collect();
        if !missing.is_empty() {
            return Err(Fault::Extensions(self.new.version, missing.join(", ")).into());
        }
        if self.upgrade.is_converter { self.pg_upgrade(&[CHECK]) } else { Ok(()) }
    }

    /// The directories are exchanged by renaming them.
    fn check_paths(&self) -> Result<()> {
        let (old, new) = (self.old.path.as_path(), Path::new(&self.upgrade.to.path));
        if has_tablespaces(old) {
            return Err(Error::Tablespaces);
        }
        if new != old && !directories::is_empty(new) {
            return Err(Fault::PathInUse(new.to_owned()).into());
        }
        let device =
            |path: &Path| path.ancestors().find_map(|dir| dir.metadata().ok()).map(|found| found.dev());
        match [old, new].into_iter().find(|path| path.is_symlink() || device(path) != device(&self.old.aside))
        {
            Some(path) => Err(Fault::OtherDisk(path.to_owned()).into()),
            None => Ok(()),
        }
    }

    /// Such a setting works during the checks, and fails once the data has moved.
    fn check_old_path_is_not_named(&self) -> Result<()> {
        if self.upgrade.from.path == self.upgrade.to.path {
            return Ok(());
        }
        let files = own_files::configuration_paths(&self.new.path, &self.choice);
        let mut settings = render::chosen(&self.old, &self.orders.spec, &self.choice);
        settings.extend(self.choice.altered.clone());
        let mut texts = files.iter().map(|file| file.display().to_string()).chain(settings.into_values());
        match texts.find(|text| text.contains(&format!("{}/", self.upgrade.from.path))) {
            Some(text) => Err(Fault::NamesOldPath(text).into()),
            None => Ok(()),
        }
    }

    fn create_empty(&self, template: &Template) -> Result<()> {
        let control = Control::read(&self.old)?;
        empty_directory(self.new.run.clone())?;
        let mut initdb = self.new.command("initdb");
        initdb.args(["--no-sync", "--auth=reject", "--encoding", &template.encoding]);
        initdb.args(["--lc-collate", &template.collation, "--lc-ctype", &template.ctype]);
        initdb.arg(format!("--wal-segsize={}", control.layout.segment_bytes >> 20));
        if control.has_checksums {
            initdb.arg("--data-checksums");
        } else if self.new.version >= 18 {
            initdb.arg("--no-data-checksums");
        }
        process::output(initdb.arg(empty_directory(self.new.path.clone())?))?;
        self.copy_own_files()
    }

    fn copy_own_files(&self) -> Result<()> {
        own_files::copy_configuration(&self.old, &self.orders.spec, &self.new.path)?;
        match self.old.path.join(ADOPTED) {
            file if file.exists() => copy_durably(&file, &self.new.path.join(ADOPTED)),
            _ => Ok(()),
        }
    }

    fn can_clone(&self) -> bool {
        let probe = self.old.aside.join("clone-probe");
        let clone = || {
            Ok::<_, std::io::Error>(rustix::fs::ioctl_ficlone(
                File::create(&probe)?,
                File::open(self.old.path.join("PG_VERSION"))?,
            )?)
        };
        let works = clone().is_ok();
        let _absent = fs::remove_file(&probe);
        works
    }

    /// The old server has stopped in order. The result is on the disk when this returns.
    pub fn convert(&self, generation: Generation) -> Result<UpgradeResult> {
        let jobs =
            format!("--jobs={}", std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(8)));
        let arguments = [jobs.as_str(), "--clone"];
        self.pg_upgrade(&arguments[..if self.can_clone() { 2 } else { 1 }])?;
        self.copy_own_files()?;
        own_files::link_other_files(&self.old.path, &self.new.path)?;
        let copy = CopyFile::new(&self.old.workload);
        copy.write(&self.new.path)?;
        let system = Control::read(&self.new)?.system;
        // Last, because it shows that the data is complete.
        write_generation(&self.new.path, generation)?;
        Ok(UpgradeResult::Converted { system, copy: copy.id })
    }

    fn pg_upgrade(&self, arguments: &[&str]) -> Result<()> {
        let run = empty_directory(self.new.run.clone())?;
        let [config, logins, maps] =
            ["postgresql.conf", "pg_hba.conf", "pg_ident.conf"].map(|name| run.join(name));
        let mut settings = render::chosen(&self.old, &self.orders.spec, &self.choice);
        settings.remove("max_slot_wal_keep_size");
        if self.orders.spec.archive.is_some() {
            // Otherwise the old server would remove WAL that the archive still needs after a failure.
            settings.insert("archive_mode".to_owned(), "on".to_owned());
        }
        let options = format!(
            "{PRIVATE} -c config_file={} -c hba_file={} -c ident_file={}",
            config.display(),
            logins.display(),
            maps.display()
        );
        let settings = lines(&settings) + "wal_log_hints = on\n";
        update_files([
            (config, settings),
            (logins, "local all all peer\n".to_owned()),
            (maps, String::new()),
        ])?;
        let mut command = self.new.command("pg_upgrade");
        // A role or a database may have limits of its own.
        command.env("PGOPTIONS", "-c statement_timeout=0 -c lock_timeout=0");
        command.current_dir(&run).args(arguments).arg("--socketdir").arg(&run);
        command.arg("--old-bindir").arg(&self.old.programs).arg("--old-datadir").arg(&self.old.path);
        command.arg("--new-bindir").arg(&self.new.programs).arg("--new-datadir").arg(&self.new.path);
        command.arg(format!("--old-port={}", self.old.port)).arg(format!("--new-port={}", self.old.port ^ 1));
        let of_old = if arguments.contains(&CHECK) { NEVER_STARTS } else { &options };
        command.args(["--old-options", of_old, "--new-options", &format!("{options} -c archive_mode=off")]);
        let (exit, output) = Runner::default().finish(&mut command)?;
        if exit.status.success() {
            return Ok(());
        }
        Err(Fault::Refused(self.cause(&output, &exit.last_lines)).into())
    }

    /// The end of the output, and the lists and errors in the files to which it refers. Those are removed with the staged data.
    fn cause(&self, output: &str, last_lines: &str) -> String {
        let files =
            [files_below(&self.new.path.join("pg_upgrade_output.d")), files_below(&self.new.run)].concat();
        let texts = |end: &'static str| {
            let named = files.iter().filter(move |file| file.extension().is_some_and(|own| own == end));
            named
                .filter_map(|file| fs::read(file).ok())
                .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
                .collect::<String>()
        };
        let (lists, logs) = (texts("txt"), texts("log"));
        let last_error = logs.lines().rfind(|line| line.contains("ERROR:") || line.contains("FATAL:"));
        let all: Vec<&str> = output.lines().collect();
        let after_last_success =
            all.iter().rposition(|line| line.trim_end().ends_with(" ok")).map_or(0, |at| at + 1);
        let refers_to_log = output.contains(".log");
        let of_output = all[after_last_success..].iter().copied().take(QUOTED_LINES);
        let quoted = last_error
            .filter(|_| refers_to_log)
            .into_iter()
            .chain(of_output)
            .chain(lists.lines().take(QUOTED_LINES));
        quoted.chain([last_lines]).flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
    }
}

fn unknown_settings(session: &mut Session, names: &[String]) -> Result<Vec<String>, SessionError> {
    let listed: Vec<String> = names.iter().map(|name| escape_literal(name)).collect();
    let all = format!("unnest(array[{}]::text[])", listed.join(", "));
    session.value(&format!("array(select name from {all} name where current_setting(name, true) is null)"))
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let entries = names_in(dir).unwrap_or_default().into_iter().map(|name| dir.join(name));
    entries.flat_map(|entry| if entry.is_dir() { files_below(&entry) } else { vec![entry] }).collect()
}
