//! PostgreSQL on the hosts of a lab: what they need for it, the workload `db`, and its state.

pub mod client;
pub mod connection;
pub mod patroni;

use super::{Lab, LabError, command, network, process, wait::wait_until};
use client::Client;
use connection::Connection;
use serde::Deserialize;
use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The address of the primary.
pub const ADDRESS: &str = "10.77.9.101";
pub const PASSWORD: &str = "it's a password";
/// For creating or copying a small database, on a busy machine, too.
pub const WHOLE_WITHIN: Duration = Duration::from_secs(90);
const PROGRAMS: &str = "/usr/lib/postgresql";
/// Names another installation than the distribution's: the directory that has `bin`.
const HOME_VARIABLE: &str = "LAB_POSTGRESQL";
const LATER_HOME: &str = "/opt/holdfast-tests/postgresql";
const EARLIER_HOME: &str = "/opt/holdfast-tests/postgresql-14";
const TRUST: &str = "host lab lab samenet trust\n";

/// The directory with the programs, and their major version.
pub fn installation() -> Result<(PathBuf, u32), LabError> {
    let newest = || fs::read_dir(PROGRAMS).ok()?.flatten().map(|entry| entry.path()).max();
    let home = std::env::var_os(HOME_VARIABLE).map(PathBuf::from).or_else(newest).unwrap_or_default();
    with_version(home)
}

/// The same of a later major version. `.ci/install` puts one there, where the database's user can reach it.
pub fn later_installation() -> Result<(PathBuf, u32), LabError> {
    with_version(LATER_HOME.into())
}

/// The same of an earlier one, for upgrades with an archive: the distribution's pgBackRest may know no later version.
pub fn earlier_installation() -> Result<(PathBuf, u32), LabError> {
    with_version(EARLIER_HOME.into())
}

fn with_version(home: PathBuf) -> Result<(PathBuf, u32), LabError> {
    let said = command::tool(&[&home.join("bin/postgres").to_string_lossy(), "--version"], None)?;
    let version = said.split([' ', '.']).find_map(|word| word.parse().ok());
    Ok((home, version.ok_or_else(|| LabError::Failed(format!("no version in {said}")))?))
}

#[must_use]
pub fn server(host: usize) -> SocketAddr {
    format!("{}:5432", network::address(host)).parse().expect("an address")
}

#[must_use]
pub fn service() -> SocketAddr {
    format!("{ADDRESS}:5432").parse().expect("an address")
}

/// What `workload show db --json` says of the database.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct State {
    pub primary: Option<String>,
    pub generation: u64,
    pub confirming: Option<String>,
    pub servers: Vec<Server>,
    pub problems: Vec<String>,
    pub archive: Option<Archive>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Archive {
    pub spans: Vec<Span>,
    pub newest: Option<Backup>,
    pub last_passed_test: Option<serde_json::Value>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Backup {
    pub id: String,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Span {
    pub to: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Server {
    pub node: String,
    pub role: String,
    pub needs_restart: bool,
    pub kept_path: Option<String>,
}

/// The hosts of a database that has all of its servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    pub generation: u64,
    pub primary: usize,
    /// The standby that confirms commits, if one does.
    pub confirming: usize,
    /// The last of the other standbys, if there is one.
    pub other: usize,
}

impl Lab {
    /// Gives each host its own disk, and its own directories of PostgreSQL. Must be called before the agents start.
    pub fn install_postgresql(&mut self) -> Result<(), LabError> {
        let (home, version) = installation()?;
        self.give_disks()?;
        // The database doesn't run as root.
        let opened = fs::set_permissions(self.directory(), fs::Permissions::from_mode(0o755));
        opened.map_err(LabError::io("open the lab's directory"))?;
        fs::create_dir(self.directory().join("repository")).map_err(LabError::io("make a repository"))?;
        self.write("password", &format!("{PASSWORD}\n"))?;
        for host in &mut self.hosts {
            let mode = |dir: PathBuf, mode| fs::set_permissions(dir, fs::Permissions::from_mode(mode));
            let shared = [host.replace_directory("/run/postgresql")?, host.replace_directory("/dev/shm")?];
            shared
                .into_iter()
                .try_for_each(|dir| mode(dir, 0o1777))
                .map_err(LabError::io("open a directory"))?;
            // Holdfast would disable this machine's own server.
            host.replace_directory("/etc/postgresql")?;
            if !home.starts_with(PROGRAMS) {
                let link = host.replace_directory(PROGRAMS)?.join(version.to_string());
                symlink(&home, link).map_err(LabError::io("link to PostgreSQL"))?;
            }
        }
        Ok(())
    }

    /// After `install_postgresql`.
    pub fn install_second_postgresql(&mut self, second: &Path, version: u32) -> Result<(), LabError> {
        let (first, first_version) = installation()?;
        for host in &mut self.hosts {
            // The first one is about to be hidden by the host's own directory.
            let dir = host.replace_directory(PROGRAMS)?;
            let copy = dir.join(first_version.to_string());
            command::tool(&["cp", "-a", &first.to_string_lossy(), &copy.to_string_lossy()], None)?;
            symlink(second, dir.join(version.to_string())).map_err(LabError::io("link to PostgreSQL"))?;
        }
        Ok(())
    }

    /// Applies the workload `db`. `keys` are further lines of its section `postgresql`, with `@/` for the lab's directory.
    pub fn apply_database(&self, keys: &str) -> Result<(), LabError> {
        let keys = keys.replace("@/", &format!("{}/", self.directory().display()));
        let (path, password) = (self.disk().join("db"), self.directory().join("password"));
        let text = format!(
            "[workload.db]\naddress = \"{ADDRESS}\"\n[workload.db.postgresql]\nversion = {}\npath = {path:?}\n\
             users.lab.password.file = {password:?}\ndatabases.lab.owner = \"lab\"\n{keys}\n",
            installation()?.1
        );
        self.apply(self.running_host(), "db.toml", &text)
    }

    /// Waits until the database is whole, creates the client's table, and starts the client.
    pub fn open_database(&self) -> Result<Client, LabError> {
        self.sql(self.until_whole()?.primary, client::TABLE)?;
        self.start_client()
    }

    pub fn start_client(&self) -> Result<Client, LabError> {
        let hosts = 0..self.hosts.len();
        for file in
            hosts.clone().map(|host| self.data_of(host).join("pg_hba.conf")).filter(|file| file.exists())
        {
            fs::write(file, format!("local all all trust\n{TRUST}"))
                .map_err(LabError::io("let the client in"))?;
        }
        // Each server tries the new rules before it uses them.
        for host in hosts.clone().filter(|host| self.postmaster(*host).is_some()) {
            let used = self.hosts[host].directory.join("run-postgresql/settings-5432/pg_hba.conf");
            wait_until("the client to be admitted", WHOLE_WITHIN, || match fs::read_to_string(&used) {
                Ok(rules) if rules.contains(TRUST) => Ok(()),
                other => Err(format!("{other:?}")),
            })?;
        }
        let client = Client::start(&self.hub(), &hosts.map(server).chain([service()]).collect::<Vec<_>>());
        client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
        Ok(client)
    }

    #[must_use]
    pub fn hub(&self) -> PathBuf {
        self.network.as_ref().expect("the scenario uses namespaces").hub()
    }

    #[must_use]
    pub fn data_of(&self, host: usize) -> PathBuf {
        self.disk_of(host).join("db")
    }

    /// The first host whose agent runs.
    #[must_use]
    pub fn running_host(&self) -> usize {
        self.hosts.iter().position(|host| host.pid().is_some()).unwrap_or_default()
    }

    pub fn database(&self, asked: usize) -> Result<State, String> {
        #[derive(Deserialize)]
        struct Shown {
            database: State,
        }
        self.workload(asked, "db").map(|shown: Shown| shown.database)
    }

    pub fn until_database(
        &self,
        asked: usize,
        what: &str,
        holds: impl Fn(&State) -> bool,
    ) -> Result<State, LabError> {
        wait_until(what, WHOLE_WITHIN, || {
            // Asking takes processor time from what is measured.
            std::thread::sleep(Duration::from_millis(100));
            let state = self.database(asked)?;
            if holds(&state) { Ok(state) } else { Err(format!("{state:?}")) }
        })
    }

    /// Waits until the database has a primary that all other servers follow, and no problem.
    pub fn until_whole(&self) -> Result<Roles, LabError> {
        let state = self.until_database(self.running_host(), "the database to be whole", |state| {
            let works = |server: &Server| {
                ["primary", "standby"].contains(&server.role.as_str()) && !server.needs_restart
            };
            state.primary.is_some() && state.problems.is_empty() && state.servers.iter().all(works)
        })?;
        let primary = self.number(state.primary.as_deref().unwrap_or_default())?;
        let mut standbys: Vec<&Server> =
            state.servers.iter().filter(|server| server.role == "standby").collect();
        standbys.sort_by_key(|server| Some(&server.node) != state.confirming.as_ref());
        let host = |server: Option<&&Server>| server.map_or(Ok(primary), |server| self.number(&server.node));
        Ok(Roles {
            generation: state.generation,
            primary,
            confirming: host(standbys.first())?,
            other: host(standbys.last())?,
        })
    }

    /// Runs statements as the superuser, in the database of the client. Returns the lines of the result.
    pub fn sql(&self, host: usize, sql: &str) -> Result<Vec<String>, LabError> {
        let sockets = self.hosts[host].directory.join("run-postgresql");
        let arguments = ["--host", &sockets.to_string_lossy(), "-qAtX", "--dbname=lab", "--command", sql];
        Ok(as_postgres("psql", &arguments)?.lines().map(str::to_owned).collect())
    }

    /// Begins a transaction of the client's user with these statements. It lasts until the result is dropped.
    pub fn open_transaction(&self, host: usize, sql: &str) -> Result<Connection, LabError> {
        let hub = self.hub();
        let begin = || {
            command::move_thread(&hub).map_err(std::io::Error::other)?;
            let mut connection = Connection::open(server(host), WHOLE_WITHIN)?;
            let error = connection.query(&format!("begin; {sql}"))?.error;
            error.map_or(Ok(connection), |error| Err(std::io::Error::other(error)))
        };
        let begun = std::thread::scope(|scope| scope.spawn(begin).join().expect("it doesn't panic"));
        begun.map_err(LabError::io("begin a transaction"))
    }

    /// Appends a line to `postgresql.conf` in a host's data directory.
    pub fn add_setting(&self, host: usize, line: &str) -> Result<(), LabError> {
        use std::io::Write as _;
        let file = fs::File::options().append(true).open(self.data_of(host).join("postgresql.conf"));
        file.and_then(|mut file| writeln!(file, "{line}")).map_err(LabError::io("add a setting"))
    }

    /// Checks the promises to the client, with the rows on this host.
    pub fn check_rows(&self, client: &Client, host: usize) -> Result<(), LabError> {
        client.check(|| self.sql(host, "select n from numbers"))
    }

    /// The processes on this host with a command line that has this text.
    #[must_use]
    pub fn processes(&self, host: usize, text: &str) -> Vec<i32> {
        let namespace = self.network.as_ref().expect("the scenario uses namespaces").namespace(host);
        let has_text = |pid: &i32| {
            fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(text))
        };
        process::in_namespace(&namespace).into_iter().filter(has_text).collect()
    }

    /// The main process of the server. Each child has the same command line until it sets its title, and may have a
    /// lower id, as ids wrap around.
    #[must_use]
    pub fn postmaster(&self, host: usize) -> Option<i32> {
        let found = self.processes(host, "postgres\0-D\0");
        let is_main = |pid: &i32| process::parent(*pid).is_some_and(|parent| !found.contains(&parent));
        found.iter().copied().find(is_main)
    }
}

/// A program of PostgreSQL, to be run by its user.
pub fn command_of_postgres(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--reuid=postgres", "--regid=postgres", "--init-groups"]).arg(program).current_dir("/");
    command
}

pub fn as_postgres(program: &str, arguments: &[&str]) -> Result<String, LabError> {
    let mut command = command_of_postgres(&installation()?.0.join("bin").join(program));
    command.args(arguments);
    let done = command::output(command, None, WHOLE_WITHIN)?;
    match done.code {
        Some(0) => Ok(done.stdout),
        _ => {
            Err(LabError::Command { command: format!("{program} {}", arguments.join(" ")), why: done.stderr })
        }
    }
}
