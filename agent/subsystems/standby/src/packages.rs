//! Asks dpkg or rpm which packages have the program and the unit of a service. They are asked again only after their
//! database has changed.

use crate::service::{configuration_around, lists};
use holdfast_common::stamp::Stamp;
use holdfast_process::Kill;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};
use tokio::time::timeout;

const DATABASES: [(Manager, &str); 5] = [
    (Manager::Dpkg, "/var/lib/dpkg/status"),
    (Manager::Rpm, "/var/lib/rpm/rpmdb.sqlite"),
    (Manager::Rpm, "/var/lib/rpm/Packages"),
    (Manager::Rpm, "/usr/lib/sysimage/rpm/rpmdb.sqlite"),
    (Manager::Rpm, "/usr/lib/sysimage/rpm/Packages.db"),
];
/// Where packages install programs and units.
const PACKAGED: [&str; 6] = ["/usr", "/bin", "/sbin", "/lib", "/opt", "/etc"];
/// Programs that only start others. Their packages aren't those of the service.
const WRAPPERS: &str = "bash busybox dash env flock holdfast nice runuser setpriv sh sleep start-stop-daemon su sudo timeout true";
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(300);
const ANSWERS_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Manager {
    Dpkg,
    Rpm,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    pub manager: Manager,
    pub version: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installed {
    pub packages: BTreeMap<String, Package>,
    /// Their files and directories in /etc.
    pub configuration: BTreeSet<PathBuf>,
    /// Their entries of /var/lib.
    pub state: BTreeSet<PathBuf>,
}

enum Answer {
    Known(Installed),
    FailedAt(Instant),
}

#[derive(Default)]
pub struct Packages {
    database: Option<(Manager, Stamp)>,
    answers: BTreeMap<Vec<Vec<PathBuf>>, Answer>,
}

impl Packages {
    pub fn forget_if_changed(&mut self) {
        let database = database();
        if database != self.database || self.answers.len() > ANSWERS_MAX {
            self.database = database;
            self.answers.clear();
        }
    }

    /// `files` is the result of `Service::packaged_files`. `None` if the package manager doesn't answer.
    pub async fn of(&mut self, files: Vec<Vec<PathBuf>>) -> Option<Installed> {
        let Some((manager, _)) = self.database else { return Some(Installed::default()) };
        match self.answers.get(&files) {
            Some(Answer::Known(installed)) => return Some(installed.clone()),
            Some(Answer::FailedAt(time)) if time.elapsed() < RETRY_AFTER => return None,
            _ => {}
        }
        let installed = timeout(ANSWERED_WITHIN, ask(manager, files.clone())).await.ok().flatten();
        self.answers.insert(files, installed.clone().map_or(Answer::FailedAt(Instant::now()), Answer::Known));
        installed
    }

    /// The packages that have this directory. `None` if the package manager doesn't answer.
    pub async fn of_directory(&self, directory: &Path) -> Option<Installed> {
        let Some((manager, _)) = self.database else { return Some(Installed::default()) };
        timeout(ANSWERED_WITHIN, ask_about(manager, [directory.display().to_string()].into())).await.ok()?
    }
}

fn database() -> Option<(Manager, Stamp)> {
    DATABASES.iter().find_map(|(manager, path)| Some((*manager, Stamp::at(Path::new(path))?)))
}

/// Those of these packages that aren't installed. `None` if the package manager doesn't answer.
pub async fn missing_packages(names: &[String]) -> Option<Vec<String>> {
    // Any other text could be an option or a pattern.
    let is_name = |name: &&String| {
        name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "+-._".contains(letter))
    };
    let (program, options): (&str, &[&str]) = match database() {
        Some((Manager::Dpkg, _)) => {
            ("dpkg-query", &["--show", "--showformat=${Package}\\t${db:Status-Status}\\n"])
        }
        Some((Manager::Rpm, _)) => ("rpm", &["--query", "--queryformat", "%{NAME}\\tinstalled\\n"]),
        None => return Some(names.to_vec()),
    };
    let subjects = names.iter().filter(is_name).cloned().collect();
    let answer = timeout(ANSWERED_WITHIN, query(program, options, subjects)).await.ok()??;
    let installed: BTreeSet<&str> =
        answer.lines().filter_map(|line| line.strip_suffix("\tinstalled")).collect();
    Some(names.iter().filter(|name| !installed.contains(name.as_str())).cloned().collect())
}

async fn ask(manager: Manager, files: Vec<Vec<PathBuf>>) -> Option<Installed> {
    ask_about(manager, holdfast_probes::thread::run(move || spellings(&files)).await.ok()?).await
}

async fn ask_about(manager: Manager, paths: BTreeSet<String>) -> Option<Installed> {
    let listing = match manager {
        Manager::Dpkg => {
            let owners = owners(&query("dpkg-query", &["--search"], paths).await?);
            let format = "--showformat=${Package}\\t${Version}\\n${db-fsys:Files}\\n";
            query("dpkg-query", &["--show", format], owners).await?
        }
        Manager::Rpm => {
            let format = "%{NAME}\\t%{EPOCHNUM}:%{VERSION}-%{RELEASE}\\n[%{FILENAMES}\\n]";
            query("rpm", &["--query", "--queryformat", format, "--file"], paths).await?
        }
    };
    Some(parse(manager, &listing))
}

/// The paths by which a package may know these files: it may have the link or its target, with or without /usr.
fn spellings(files: &[Vec<PathBuf>]) -> BTreeSet<String> {
    let is_packaged = |path: &&PathBuf| {
        PACKAGED.iter().any(|top| path.starts_with(top))
            && !lists(WRAPPERS, &path.file_name().unwrap_or_default().to_string_lossy())
            && path.is_file()
    };
    let mut paths = BTreeSet::new();
    for file in files.iter().filter_map(|places| places.iter().find(is_packaged)) {
        for path in file.canonicalize().iter().chain([file]) {
            let path = path.display().to_string();
            paths.extend(
                path.strip_prefix("/usr").filter(|short| Path::new(short).is_file()).map(str::to_owned),
            );
            paths.insert(path);
        }
    }
    paths
}

async fn query(program: &str, options: &[&str], subjects: BTreeSet<String>) -> Option<String> {
    if subjects.is_empty() {
        return Some(String::new());
    }
    let mut command = Command::new(program);
    command.args(options).args(subjects).env("LC_ALL", "C");
    let output = holdfast_process::output(command, Kill::Process).await.ok()?;
    // A file without a package is no failure. dpkg-query then exits with 1, and rpm says so in its output.
    let has_answered = output.status.code()? <= 1 || !output.stdout.is_empty();
    has_answered.then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Reads lines like `nginx, nginx-core: /usr/sbin/nginx`. Those about diversions have several words instead of a name.
fn owners(answer: &str) -> BTreeSet<String> {
    let names =
        answer.lines().filter_map(|line| line.split_once(": ")).flat_map(|(names, _)| names.split(", "));
    names.filter(|name| !name.contains(' ')).map(str::to_owned).collect()
}

/// A line has a package's name and version with a tab in between, or one of its paths.
fn parse(manager: Manager, listing: &str) -> Installed {
    let mut installed = Installed::default();
    for line in listing.lines().map(str::trim) {
        if line.starts_with('/') {
            installed
                .configuration
                .extend(configuration_around(Path::new(line)).filter(|root| !is_foreign(root, listing)));
            if Path::new(line).parent() == Some(Path::new("/var/lib")) {
                installed.state.insert(line.into());
            }
        } else if let Some((name, version)) = line.split_once('\t') {
            installed.packages.insert(name.to_owned(), Package { manager, version: version.to_owned() });
        }
    }
    installed
}

/// Packages such as php-fpm bring snippets for web servers, whose directories don't become theirs by that.
fn is_foreign(root: &Path, listing: &str) -> bool {
    let server = ["apache2", "httpd", "lighttpd", "nginx"].into_iter().find(|server| root.ends_with(server));
    server.is_some_and(|server| !listing.lines().any(|line| line.starts_with(server)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diversion_is_no_package() {
        let answer = "diversion by other from: /usr/bin/a\nsite:amd64, site-core: /usr/bin/a\n";
        assert_eq!(Vec::from_iter(owners(answer)), ["site-core", "site:amd64"]);
    }

    #[test]
    fn a_package_names_its_own_configuration() {
        let listing = "php8.2-fpm\t8.2.7-1\n /etc\n /etc/apache2/conf-available/php.conf\n /etc/init.d/php\n \
                       /etc/php/8.2/fpm\n /usr/sbin/php-fpm8.2\nfile /a is not owned by any package\n";
        let installed = parse(Manager::Dpkg, listing);
        assert_eq!(installed.packages.len(), 1);
        assert_eq!(installed.packages["php8.2-fpm"].version, "8.2.7-1");
        assert_eq!(Vec::from_iter(installed.configuration), [Path::new("/etc/php")]);
        assert_eq!(parse(Manager::Dpkg, "nginx-common\t1\n /etc/nginx\n").configuration.len(), 1);
    }
}
