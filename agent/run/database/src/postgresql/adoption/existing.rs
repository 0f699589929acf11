//! The configuration of a server that Holdfast hasn't run, wherever its files are.

use crate::postgresql::{
    config::{
        altered,
        choice::{ADOPTED, Choice, is_overruled},
        logins,
        parse::{Fault, Reader, Values, lines},
    },
    distribution::Cluster,
    host::SOCKETS,
};
use cluster_core::ledger::DatabaseSpec;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// The command line of the server's last start.
pub const OPTIONS: &str = "postmaster.opts";
/// They name places of the old installation, which the other hosts don't have.
const NOT_CARRIED: [&str; 6] =
    ["config_file", "data_directory", "hba_file", "ident_file", "external_pid_file", "stats_temp_directory"];

pub struct Existing {
    /// As the old server has it, without the workload's settings.
    pub choice: Choice,
    /// What the data directory needs to be complete, by the names of its files. Standbys copy it from there.
    pub carried: BTreeMap<String, String>,
    pub faults: Vec<Fault>,
}

impl Existing {
    pub fn read(data: &Path) -> Self {
        let options = command_line(&fs::read_to_string(data.join(OPTIONS)).unwrap_or_default());
        let main = main_file(data, &options);
        let mut existing = Self { choice: Choice::default(), carried: BTreeMap::new(), faults: Vec::new() };

        let mut reader = Reader::default();
        let in_files = reader.settings(&main);
        let mut files = in_files.clone();
        files.extend(options.clone());
        let altered = altered::read(data);
        let place = |setting: &str, name: &str| {
            let named = altered.get(setting).or(files.get(setting));
            named.map_or_else(|| main.with_file_name(name), |file| data.join(file))
        };
        let rule_files = [("pg_hba.conf", "hba_file"), ("pg_ident.conf", "ident_file")]
            .map(|(name, setting)| (name, place(setting, name)));
        // Holdfast takes this one out of the file of ALTER SYSTEM.
        files.extend(altered.clone().into_iter().filter(|(name, _)| name == "unix_socket_directories"));
        files.retain(|name, _| !NOT_CARRIED.contains(&name.as_str()));
        let is_complete = files.iter().all(|(name, value)| in_files.get(name) == Some(value));
        existing.carry(data, "postgresql.conf", reader, &lines(&files), is_complete);

        let [logins, user_maps] = rule_files.map(|(name, file)| {
            let mut reader = Reader::default();
            let read = if name == "pg_ident.conf" { logins::read_user_maps } else { logins::read_required };
            let text = read(&mut reader, &file);
            existing.carry(data, name, reader, &text, true);
            text
        });
        existing.carried.insert(ADOPTED.to_owned(), logins.clone());
        existing.choice = Choice { files, altered, logins, user_maps, is_adopted: true, ..Choice::default() };
        existing
    }

    /// A file stays as it is if it has its usual name in the data directory, and refers to nothing outside.
    fn carry(&mut self, data: &Path, name: &str, reader: Reader, text: &str, is_complete: bool) {
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let source = reader.files.first().cloned().unwrap_or_default();
        let is_inside = |file: &PathBuf| real(file).starts_with(real(data));
        let is_in_place = real(&source) == real(data).join(name)
            && reader.files.iter().chain(&reader.directories).all(is_inside);
        if !is_in_place || !is_complete {
            let header =
                format!("# Holdfast has collected this from {source:?} and the files that it includes.\n");
            self.carried.insert(name.to_owned(), header + text);
        }
        self.faults.extend(reader.faults.into_iter().take(1));
    }

    /// What Holdfast would run the server with.
    pub fn with(&self, spec: &DatabaseSpec) -> Choice {
        let mut choice = Choice { workload: spec.settings.clone(), ..self.choice.clone() };
        choice.altered.retain(|name, value| !is_overruled(spec, name, value));
        choice
    }
}

fn main_file(data: &Path, options: &Values) -> PathBuf {
    let named =
        options.get("config_file").map(PathBuf::from).filter(|file| file.is_absolute() && file.exists());
    let of_distribution = || Cluster::with_data(data).map(|cluster| cluster.main_file());
    named.or_else(of_distribution).unwrap_or_else(|| data.join("postgresql.conf"))
}

/// The settings in a line like `postgres "-D" "/data" "-c" "a=1" "--b=2"`, unless Holdfast has started that server.
fn command_line(line: &str) -> Values {
    let quoted =
        line.trim_end().split_once(" \"").and_then(|(_, rest)| rest.strip_suffix('"')).unwrap_or_default();
    let mut arguments = quoted.split("\" \"");
    let mut values = Values::new();
    while let Some(argument) = arguments.next() {
        let Some((flag, attached)) = argument.split_at_checked(2) else { continue };
        let mut value = || if attached.is_empty() { arguments.next().unwrap_or_default() } else { attached };
        let (name, value) = match flag {
            "-c" | "--" => value().split_once('=').unwrap_or_default(),
            "-B" => ("shared_buffers", value()),
            "-h" => ("listen_addresses", value()),
            "-k" => ("unix_socket_directories", value()),
            "-N" => ("max_connections", value()),
            "-p" => ("port", value()),
            "-S" => ("work_mem", value()),
            "-i" => ("listen_addresses", "*"),
            "-l" => ("ssl", "on"),
            "-D" => {
                let file = format!("{}/postgresql.conf", value());
                values.entry("config_file".to_owned()).or_insert(file);
                continue;
            }
            _ => continue,
        };
        values.insert(name.to_ascii_lowercase().replace('-', "_"), value.to_owned());
    }
    let is_own = values.get("config_file").is_some_and(|file| Path::new(file).starts_with(SOCKETS));
    if is_own { Values::new() } else { values }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_from_elsewhere_are_carried_without_the_places_of_the_old_installation() {
        let (etc, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let main = etc.path().join("main.conf");
        let hba = data.path().join("pg_hba.conf");
        fs::write(&main, format!("hba_file = '{}'\nport = 1\ninclude 'more'\n", hba.display())).unwrap();
        fs::write(etc.path().join("more"), "work_mem = 8MB").unwrap();
        fs::write(hba, "local all all peer").unwrap();
        let options = format!(
            "/bin/postgres \"-D\" \"/a b\" \"--config-file={}\" \"-p2\" \"-c\" \"x=y z\"\n",
            main.display()
        );
        fs::write(data.path().join(OPTIONS), options).unwrap();
        let existing = Existing::read(data.path());
        assert!(existing.faults.is_empty());
        assert!(
            existing.carried["postgresql.conf"].ends_with(".\nport = '2'\nwork_mem = '8MB'\nx = 'y z'\n")
        );
        assert!(!existing.carried.contains_key("pg_hba.conf"), "it is in its place");
    }
}
