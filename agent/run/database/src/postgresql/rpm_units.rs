//! The units of RPM packages: `postgresql` and `postgresql@NAME` of the distribution, and `postgresql-N` of PGDG.
//! Each names its data directory in `Environment=PGDATA=`.

use super::distribution::entries;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// A file in the second directory hides one with the same name in the first.
const DIRECTORIES: [&str; 2] = ["usr/lib/systemd/system", "etc/systemd/system"];
const ENABLED: &str = "etc/systemd/system/multi-user.target.wants";

pub struct Unit {
    /// Without `.service`.
    pub name: String,
    pub data: PathBuf,
    pub port: Option<u16>,
    /// Exists while the unit is enabled.
    pub link: PathBuf,
}

pub fn all(root: &Path) -> Vec<Unit> {
    let name_of = |path: PathBuf| {
        let name = path.file_name()?.to_str()?.trim_end_matches(".d").strip_suffix(".service")?;
        is_of_package(name).then(|| name.to_owned())
    };
    let files = DIRECTORIES.iter().chain([&ENABLED]).flat_map(|dir| entries(&root.join(dir)));
    let names: BTreeSet<String> = files.filter_map(name_of).collect();
    names.into_iter().filter_map(|name| read(root, name)).collect()
}

/// A unit such as `postgresql-backup` may have `PGDATA`, too.
fn is_of_package(name: &str) -> bool {
    name == "postgresql"
        || name.strip_prefix("postgresql@").is_some_and(|instance| !instance.is_empty())
        || name.strip_prefix("postgresql-").is_some_and(|version| version.parse::<u32>().is_ok())
}

fn read(root: &Path, name: String) -> Option<Unit> {
    let file = format!("{name}.service");
    let dirs = DIRECTORIES.map(|dir| root.join(dir));
    let main = dirs.iter().map(|dir| dir.join(&file)).rfind(|path| path.exists());
    let drop_ins: BTreeMap<_, _> = dirs
        .iter()
        .flat_map(|dir| entries(&dir.join(format!("{file}.d"))))
        .filter(|path| path.extension().is_some_and(|end| end == "conf"))
        .map(|path| (path.file_name().map(ToOwned::to_owned), path))
        .collect();
    let mut variables = BTreeMap::new();
    for path in main.iter().chain(drop_ins.values()) {
        let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
        for (key, words) in text.lines().filter_map(|line| line.split_once('=')) {
            match key.trim() {
                "Environment" if words.trim().is_empty() => variables.clear(),
                "Environment" => variables.extend(words.split_whitespace().filter_map(assignment)),
                // The file may name another directory, and a unit with unknown data must not be stopped.
                "EnvironmentFile" => return None,
                _ => {}
            }
        }
    }
    let data = Path::new(variables.get("PGDATA")?).components().collect();
    let port = variables.get("PGPORT").and_then(|port| port.parse().ok());
    Some(Unit { name, data, port, link: root.join(ENABLED).join(file) })
}

fn assignment(word: &str) -> Option<(String, String)> {
    word.replace(['"', '\''], "").split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_found_with_their_overrides() {
        let root = tempfile::tempdir().unwrap();
        let [package, local] = DIRECTORIES;
        for (dir, file, text) in [
            (
                package,
                "postgresql.service",
                "Environment=PGDATA=/var/lib/pgsql/data/\n#Environment=PGDATA=/no",
            ),
            (package, "postgresql-15.service", "Environment=PGDATA=/var/lib/pgsql/15/data/"),
            (local, "postgresql-15.service.d/a.conf", "Environment=\"PGDATA=/srv/db\" PGPORT=5433"),
            (local, "postgresql-16.service", "Environment=PGDATA=/no\nEnvironmentFile=/etc/db"),
            (local, "postgresql-backup.service", "Environment=PGDATA=/srv/db"),
            (local, "postgresql@15-main.service.d/a.conf", "Nice=1"),
        ] {
            let file = root.path().join(dir).join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        let show = |unit: &Unit| format!("{} {} {:?}", unit.name, unit.data.display(), unit.port);
        assert_eq!(
            Vec::from_iter(all(root.path()).iter().map(show)),
            ["postgresql /var/lib/pgsql/data None", "postgresql-15 /srv/db Some(5433)"]
        );
    }
}
