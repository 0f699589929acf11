//! The servers that the units of .deb and RPM packages start.

use super::{
    config::{logins, parse::Reader},
    control::LockFile,
    error::{Error, Result},
    files::{GENERATION, has_version},
    host::SOCKETS,
    rpm_units,
};
use crate::{protocol::Settings, say};
use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    path::{Path, PathBuf},
    process::Command,
};

const CLUSTERS: &str = "/etc/postgresql";
const MAIN_FILE: &str = "postgresql.conf";
const LOGIN_RULES: &str = "pg_hba.conf";
/// Debian's tools know no cluster whose main file has this name.
const UNLISTED_FILE: &str = "postgresql.conf.before-holdfast";
const USUAL_PORT: u16 = 5432;
/// Objects that users have created have this number or a higher one.
const FIRST_OF_USERS: u32 = 16_384;
const DISABLED: &str =
    "# Holdfast runs PostgreSQL here. To undo this, delete its workload and write auto.\ndisabled\n";

/// A server of a package.
pub struct Cluster {
    /// The directory of its settings.
    dir: PathBuf,
    data: PathBuf,
    /// `None` if it has no settings yet.
    port: Option<u16>,
    package: Package,
}

enum Package {
    /// `start.conf` says whether the server starts at a boot.
    Debian,
    Rpm(rpm_units::Unit),
}

impl Cluster {
    fn all() -> impl Iterator<Item = Self> {
        Self::all_of_debian().chain(rpm_units::all(Path::new("/")).into_iter().map(Self::of_rpm))
    }

    fn all_of_debian() -> impl Iterator<Item = Self> {
        entries(Path::new(CLUSTERS))
            .into_iter()
            .flat_map(|version| entries(&version))
            .filter_map(Self::of_debian)
    }

    fn of_debian(dir: PathBuf) -> Option<Self> {
        let values = Reader::default().settings(&main_file_in(&dir));
        let port = values.get("port").and_then(|port| port.parse().ok()).or(Some(USUAL_PORT));
        Some(Self { dir, data: values.get("data_directory")?.into(), port, package: Package::Debian })
    }

    fn of_rpm(unit: rpm_units::Unit) -> Self {
        let dir = unit.data.clone();
        let file = dir.join(MAIN_FILE);
        let mut values = Reader::default().settings(&file);
        let data = values.get("data_directory").map_or_else(|| dir.clone(), PathBuf::from);
        values.extend(Reader::default().settings(&data.join("postgresql.auto.conf")));
        let port = values.get("port").and_then(|port| port.parse().ok()).or(unit.port).unwrap_or(USUAL_PORT);
        // The port of a directory that Holdfast manages is that of its workload.
        let has_port = file.exists() && !data.join(GENERATION).exists();
        Self { dir, data, port: has_port.then_some(port), package: Package::Rpm(unit) }
    }

    pub fn with_data(data: &Path) -> Option<Self> {
        Self::all().find(|cluster| cluster.has_data(data))
    }

    fn has_data(&self, data: &Path) -> bool {
        self.data == data || self.data.canonicalize().is_ok_and(|own| Some(own) == data.canonicalize().ok())
    }

    pub fn main_file(&self) -> PathBuf {
        main_file_in(&self.dir)
    }

    /// Debian's `pg_hba.conf`, if it was edited instead of the one in the data directory, which the server reads.
    pub fn ignored_login_rules(&self) -> Option<PathBuf> {
        let [ignored, used] = [&self.dir, &self.data].map(|dir| dir.join(LOGIN_RULES));
        // A restore keeps the time of the last modification, but not that of the last change.
        let is_newer = ignored.metadata().ok()?.mtime() > used.metadata().ok()?.ctime();
        let rules = |file| logins::read(&mut Reader::default(), file);
        (is_newer && rules(&ignored) != rules(&used)).then(|| ignored.clone())
    }

    /// Only for Debian, where the directory above the settings is named after the version.
    fn update_listing(&self, is_of_workload: bool) -> Result<()> {
        let version = self.dir.parent().and_then(|dir| dir.file_name()?.to_str()?.parse().ok());
        // Debian's tools look for the server only at their own port.
        let lock = LockFile::read(&self.data);
        let has_other_port = lock.port().is_some_and(|port| Some(port) != self.port);
        let looks_unused = has_other_port || (is_of_workload && !lock.is_live());
        let is_debians = version.is_some_and(|version| has_version(&self.data, version)) && !looks_unused;
        let (listed, unlisted) = (self.dir.join(MAIN_FILE), self.dir.join(UNLISTED_FILE));
        let (from, to) = match (listed.exists(), is_debians) {
            (false, true) => (unlisted, listed),
            (true, false) if self.data.join(GENERATION).exists() && !self.is_active()? => (listed, unlisted),
            _ => return Ok(()),
        };
        fs::rename(from, &to).map_err(Error::file(&to))?;
        Ok(holdfast_common::files::sync_parent(&to)?)
    }

    /// Debian's tools take a cluster without a PID file for stopped, and `pg_dropcluster` then removes it without a
    /// question. With an empty file, they ask the server's socket.
    fn create_pid_file(&self, sockets: &Path) -> Result<()> {
        let Ok(owner) = self.data.join(GENERATION).metadata() else { return Ok(()) };
        let file = sockets.join(format!("{}.pid", self.debian_name()));
        match fs::File::create_new(&file) {
            Err(error) if matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::NotFound) => {
                Ok(())
            }
            // Debian's own server writes to it, once the database is given back.
            created => created
                .and_then(|created| fchown(created, Some(owner.uid()), Some(owner.gid())))
                .map_err(Error::file(&file)),
        }
    }

    /// Such as `15-main`.
    fn debian_name(&self) -> String {
        self.dir.strip_prefix(CLUSTERS).unwrap_or(&self.dir).to_string_lossy().replace('/', "-")
    }

    fn unit(&self) -> String {
        match &self.package {
            Package::Rpm(unit) => unit.name.clone(),
            Package::Debian => format!("postgresql@{}", self.debian_name()),
        }
    }

    /// The directory belongs to the database's user, so a link isn't followed.
    fn open_start_file(&self, options: &mut fs::OpenOptions) -> io::Result<fs::File> {
        options.custom_flags(libc::O_NOFOLLOW).open(self.dir.join("start.conf"))
    }

    /// The text of `start.conf`, or its equivalent for the unit of an RPM.
    pub fn start_mode(&self) -> Result<String> {
        if let Package::Rpm(unit) = &self.package {
            return Ok(if unit.link.is_symlink() { "auto" } else { "manual" }.to_owned());
        }
        match self.open_start_file(fs::File::options().read(true)).and_then(io::read_to_string) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok("auto\n".to_owned()),
            text => text.map_err(Error::file(&self.dir.join("start.conf"))),
        }
    }

    pub fn set_start_mode(&self, text: &str) -> Result<()> {
        if let Package::Rpm(unit) = &self.package {
            let verb = if is_auto(text) { "enable" } else { "disable" };
            self.systemctl(verb);
            if unit.link.is_symlink() == is_auto(text) {
                return Ok(());
            }
            return Err(Error::file(&unit.link)(io::Error::other(format!("`systemctl {verb}` failed"))));
        }
        self.open_start_file(fs::File::options().write(true).create(true).truncate(true))
            .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
            .map_err(Error::file(&self.dir.join("start.conf")))
    }

    fn is_active(&self) -> Result<bool> {
        let command_line = fs::read_to_string(self.data.join("postmaster.opts")).unwrap_or_default();
        let is_of_holdfast = command_line.contains(&format!("--config-file={SOCKETS}/"));
        Ok(is_auto(&self.start_mode()?) || (LockFile::read(&self.data).is_live() && !is_of_holdfast))
    }

    pub fn start(&self) {
        self.systemctl("start");
    }

    /// Callers look at the server itself afterwards, because the host may have no systemd.
    fn systemctl(&self, verb: &str) {
        let mut command = Command::new("systemctl");
        // From another PID namespace, systemd is only reached by the bus.
        command.args([verb, &self.unit()]).env("SYSTEMCTL_FORCE_BUS", "1").env("SYSTEMD_IGNORE_CHROOT", "1");
        let _checked_later = command.status();
    }
}

fn main_file_in(dir: &Path) -> PathBuf {
    let (listed, unlisted) = (dir.join(MAIN_FILE), dir.join(UNLISTED_FILE));
    if !listed.exists() && unlisted.exists() { unlisted } else { listed }
}

/// Hides a cluster from Debian's tools while Holdfast has upgraded it, has stopped it, or runs it on another port.
///
/// Those tools would list such a cluster as unused, and `pg_dropcluster` would remove its data. Otherwise it is listed as
/// online, because `pg_dump` and `apt autoremove` take the version from that list. `paths`: the data directories of the
/// workloads on this host. Returns what has failed.
#[must_use]
pub fn update_listing(paths: &[PathBuf]) -> Vec<String> {
    let update = |cluster: Cluster| {
        let is_of_workload = paths.iter().any(|path| cluster.has_data(path));
        cluster.update_listing(is_of_workload).and_then(|()| cluster.create_pid_file(Path::new(SOCKETS)))
    };
    Cluster::all_of_debian().filter_map(|cluster| Some(update(cluster).err()?.to_string())).collect()
}

/// The servers that have the directory or the port. Fails if one of them has data that isn't this workload's.
pub fn in_the_way(settings: &Settings, adopts: bool) -> Result<Vec<Cluster>> {
    let mut found = Vec::new();
    for cluster in Cluster::all() {
        let is_same = cluster.has_data(&settings.path);
        if !(is_same || cluster.port == Some(settings.port)) || !cluster.is_active()? {
            continue;
        }
        let is_ours = is_same && (adopts || cluster.data.join(GENERATION).exists());
        if !is_ours && !is_untouched(&cluster.data) {
            return Err(Error::DistributionServer { unit: cluster.unit(), data: cluster.data });
        }
        found.push(cluster);
    }
    Ok(found)
}

/// Stops and disables the servers that are in the way.
pub fn make_way(settings: &Settings, adopts: bool) -> Result<()> {
    for cluster in in_the_way(settings, adopts)? {
        cluster.set_start_mode(DISABLED)?;
        let place = match cluster.package {
            Package::Debian => format!("{}/start.conf", cluster.dir.display()),
            Package::Rpm(_) => "systemd".to_owned(),
        };
        say(&format!("the server {} is stopped, and disabled in {place}", cluster.unit()));
        cluster.systemctl("stop");
    }
    Ok(())
}

fn is_auto(start_mode: &str) -> bool {
    start_mode.lines().any(|line| line.split('#').next().is_some_and(|mode| mode.trim() == "auto"))
}

pub(super) fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> =
        fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    found.sort();
    found
}

/// Whether nobody has created a database or a table since the installation.
pub(super) fn is_untouched(data: &Path) -> bool {
    let is_of_user = |path: &PathBuf| {
        let number = path.file_name().and_then(|name| name.to_str()?.parse::<u32>().ok());
        number.is_some_and(|number| number >= FIRST_OF_USERS)
    };
    let databases = entries(&data.join("base"));
    !databases.iter().any(|database| is_of_user(database) || entries(database).iter().any(is_of_user))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debian_lists_a_cluster_only_while_its_data_is_not_upgraded() {
        let root = tempfile::tempdir().unwrap();
        let (dir, data) = (root.path().join("15/main"), root.path().to_owned());
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join(MAIN_FILE), format!("data_directory = '{}'", data.display())).unwrap();
        fs::write(dir.join("start.conf"), DISABLED).unwrap();
        let is_listed = |version: &str| {
            fs::write(data.join("PG_VERSION"), version).unwrap();
            Cluster::of_debian(dir.clone()).unwrap().update_listing(false).unwrap();
            dir.join(MAIN_FILE).exists()
        };
        assert!(is_listed("18"), "Holdfast has never run this data");
        fs::write(data.join(GENERATION), "7").unwrap();
        assert_eq!(["15", "18", "18", "15"].map(is_listed), [true, false, false, true]);
        Cluster::of_debian(dir.clone()).unwrap().update_listing(true).unwrap();
        assert!(!dir.join(MAIN_FILE).exists(), "its workload is stopped");
        assert!(is_listed("15"), "its workload is deleted");
        fs::write(data.join(LockFile::NAME), "0\n/data\n0\n5433\n").unwrap();
        assert!(!is_listed("15"), "it runs on another port");
    }

    #[test]
    fn a_later_edit_of_the_login_rules_of_the_package_is_found() {
        let root = tempfile::tempdir().unwrap();
        let (dir, data) = (root.path().join("etc"), root.path().to_owned());
        fs::create_dir(&dir).unwrap();
        fs::write(data.join(LOGIN_RULES), "trust").unwrap();
        let cluster = Cluster { dir: dir.clone(), data, port: None, package: Package::Debian };
        let (now, hour) = (std::time::SystemTime::now(), std::time::Duration::from_secs(3_600));
        let is_found = |(rules, at): (&str, _)| {
            fs::write(dir.join(LOGIN_RULES), rules).unwrap();
            fs::File::open(dir.join(LOGIN_RULES)).unwrap().set_modified(at).unwrap();
            cluster.ignored_login_rules().is_some()
        };
        let edits = [("reject", now - hour), ("# a comment\ntrust  \n", now + hour), ("reject", now + hour)];
        assert_eq!(edits.map(is_found), [false, false, true]);
    }

    #[test]
    fn only_a_cluster_that_holdfast_runs_gets_an_empty_pid_file() {
        let root = tempfile::tempdir().unwrap();
        let (dir, file) = (Path::new(CLUSTERS).join("15/main"), root.path().join("15-main.pid"));
        let cluster = Cluster { dir, data: root.path().to_owned(), port: None, package: Package::Debian };
        let pid_file =
            || cluster.create_pid_file(root.path()).map(|()| fs::read_to_string(&file).ok()).unwrap();
        assert_eq!(pid_file(), None);
        fs::write(root.path().join(GENERATION), "7").unwrap();
        assert_eq!(pid_file().as_deref(), Some(""));
        fs::write(&file, "4711").unwrap();
        assert_eq!(pid_file().as_deref(), Some("4711"));
    }

    #[test]
    fn a_table_or_a_database_of_a_user_is_data() {
        for (file, untouched) in
            [("5/1259", true), ("5/1259_fsm", true), ("5/16384", false), ("16390/1259", false)]
        {
            let data = tempfile::tempdir().unwrap();
            let file = data.path().join("base").join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            assert_eq!(is_untouched(data.path()), untouched, "{}", file.display());
        }
    }
}
