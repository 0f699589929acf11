//! The servers that Debian's packages start by themselves, and their settings in /etc.

use super::{files::runs_in, settings::assignments};
use crate::{engine::Fallible, protocol::Settings, say};
use std::{
    fs,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

const CLUSTERS: &str = "/etc/postgresql";
/// Objects that users have created have this number or a higher one.
const FIRST_OF_USERS: u32 = 16_384;
/// They name files of the distribution's unit.
const NOT_CARRIED: [&str; 7] = [
    "data_directory",
    "hba_file",
    "ident_file",
    "external_pid_file",
    "stats_temp_directory",
    "include_dir",
    "cluster_name",
];

/// The directory with the settings of a server that is taken over.
pub struct Distributed(PathBuf);

fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> =
        fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    found.sort();
    found
}

/// Stops and disables a server of the distribution that has the directory or the port, if nothing is lost by that.
pub fn make_way(settings: &Settings, takes_over: bool) -> Fallible<Option<Distributed>> {
    let has = |file: &str| settings.path.join(file).exists();
    if takes_over && !has(super::files::GENERATION) && (has("standby.signal") || has("recovery.signal")) {
        return Err(format!(
            "{} is the directory of a standby; name the node of its primary in `from`",
            settings.path.display()
        ));
    }
    let mut taken_over = None;
    for dir in entries(Path::new(CLUSTERS)).iter().flat_map(|version| entries(version)) {
        let text = fs::read_to_string(dir.join("postgresql.conf")).unwrap_or_default();
        let value =
            |name: &str| assignments(&text).filter(|(key, _)| key == name).last().map(|(_, value)| value);
        let Some(data) = value("data_directory").map(PathBuf::from) else { continue };
        let is_same = data == settings.path
            || data.canonicalize().is_ok_and(|data| Some(data) == settings.path.canonicalize().ok());
        let has_port = value("port").map_or(Some(5432), |port| port.parse().ok()) == Some(settings.port);
        let is_automatic = fs::read_to_string(dir.join("start.conf"))
            .is_ok_and(|text| text.lines().any(|line| line.trim() == "auto"));
        let is_ours = is_same && (takes_over || data.join(super::files::GENERATION).exists());
        if (is_same || has_port) && (is_automatic || runs_in(&data)) {
            let name = dir.strip_prefix(CLUSTERS).unwrap_or(&dir).to_string_lossy().replace('/', "-");
            if !is_ours && !is_untouched(&data) {
                return Err(format!(
                    "the server postgresql@{name} has this directory or port, and has data. Stop and disable it, or choose \
                     another `path` and `port`. A new workload takes it over with path = \"{}\", and its node in `from`",
                    data.display()
                ));
            }
            disable(&dir, &name)?;
        }
        taken_over = taken_over.or(is_ours.then_some(Distributed(dir)));
    }
    Ok(taken_over)
}

/// Whether nobody has created a database or a table since the installation.
fn is_untouched(data: &Path) -> bool {
    let is_of_user = |path: &PathBuf| {
        let number = path.file_name().and_then(|name| name.to_str()?.parse::<u32>().ok());
        number.is_some_and(|number| number >= FIRST_OF_USERS)
    };
    let databases = entries(&data.join("base"));
    !databases.iter().any(|database| is_of_user(database) || entries(database).iter().any(is_of_user))
}

fn disable(dir: &Path, name: &str) -> Fallible<()> {
    let file = dir.join("start.conf");
    let text =
        "# Holdfast runs PostgreSQL here. To undo this, delete its workload and write auto.\ndisabled\n";
    // The directory belongs to the database's user, so a link isn't followed.
    let opened = fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(libc::O_NOFOLLOW)
        .open(&file);
    let written = opened.and_then(|mut opened| {
        std::io::Write::write_all(&mut opened, text.as_bytes()).and_then(|()| opened.sync_all())
    });
    written.map_err(|error| format!("{} can't be written: {error}", file.display()))?;
    say(&format!("the server postgresql@{name} is stopped, and disabled in {}", file.display()));
    // From another PID namespace, systemd is only reached by the bus. Without systemd the next check finds the server.
    let unit = format!("postgresql@{name}");
    let mut stop = Command::new("systemctl");
    let _checked_later =
        stop.args(["stop", &unit]).env("SYSTEMCTL_FORCE_BUS", "1").env("SYSTEMD_IGNORE_CHROOT", "1").status();
    Ok(())
}

impl Distributed {
    /// Puts its settings into the data directory, from where standbys copy them. Files that are there stay.
    pub fn carry_over(&self, data: &Path) -> Fallible<()> {
        let read = |path: &PathBuf| fs::read_to_string(path).unwrap_or_default();
        let more = entries(&self.0.join("conf.d"))
            .into_iter()
            .filter(|file| file.extension().is_some_and(|end| end == "conf"));
        let all: Vec<String> =
            [self.0.join("postgresql.conf")].into_iter().chain(more).map(|file| read(&file)).collect();
        let is_carried = |line: &&str| {
            assignments(line).next().is_some_and(|(key, _)| !NOT_CARRIED.contains(&key.as_str()))
        };
        let settings: String = all
            .iter()
            .flat_map(|text| text.lines())
            .filter(is_carried)
            .flat_map(|line| [line, "\n"])
            .collect();
        let rules = ["pg_hba.conf", "pg_ident.conf"].map(|name| (name, read(&self.0.join(name))));
        for (name, text) in rules.into_iter().chain([("postgresql.conf", settings)]) {
            if data.join("PG_VERSION").exists() && !data.join(name).exists() {
                holdfast_common::files::replace(&data.join(name), &[text.as_bytes()])
                    .map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn settings_are_carried_over_without_the_paths_of_the_unit() {
        let (etc, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir(etc.path().join("conf.d")).unwrap();
        fs::write(
            etc.path().join("postgresql.conf"),
            "# x = 1\nhba_file = '/etc/a'\nwork_mem = 8MB\ninclude_dir = 'conf.d'\n",
        )
        .unwrap();
        fs::write(etc.path().join("conf.d/a.conf"), "ssl = on").unwrap();
        fs::write(data.path().join("PG_VERSION"), "15").unwrap();
        Distributed(etc.path().into()).carry_over(data.path()).unwrap();
        assert_eq!(
            fs::read_to_string(data.path().join("postgresql.conf")).unwrap(),
            "work_mem = 8MB\nssl = on\n"
        );
    }
}
