//! A Zabbix server with its database, and the Zabbix agent of one host, which has the template and the user parameter of
//! `deploy/zabbix`.

use super::{
    daemon::{Daemon, run_as},
    installed::{self, is_root, program},
    python,
};
use crate::lab::{LabError, command, free_ports, wait::wait_until};
use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const PROGRAMS: [(&str, &str); 2] = [("zabbix_agentd", "zabbix-agent"), ("psql", "postgresql")];
/// Where the server's package is unpacked. It can't be installed beside the proxy.
const UNPACKED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/zabbix-server");
const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/zabbix");
/// The time limit for each step of creating the database, on a busy machine, too.
const CREATED_WITHIN: Duration = Duration::from_secs(60);

/// The database, without a server.
pub struct Database {
    _daemon: Daemon,
    directory: tempfile::TempDir,
}

/// Fields are dropped in this order, so the database ends last.
pub struct Server {
    _agent: Daemon,
    _server: Daemon,
    database: Database,
}

/// What is missing to run it, if anything.
#[must_use]
pub fn missing() -> Option<String> {
    if !is_root() {
        return Some("Zabbix's programs change to users of their own, which needs root".into());
    }
    let unpacked = [server("usr/sbin/zabbix_server"), server("usr/share/zabbix-server-pgsql/schema.sql.gz")];
    let is_there = unpacked.iter().all(|file| file.is_file()) && postgres("postgres").is_some();
    let server = (!is_there).then(|| "no zabbix_server or PostgreSQL here: `.ci/run` gets both".to_owned());
    let yaml =
        python::with("yaml").is_none().then(|| "no Python with PyYAML here: `.ci/run` gets both".to_owned());
    installed::missing(&PROGRAMS).or(server).or(yaml)
}

/// A file of the server's package.
fn server(path: &str) -> PathBuf {
    Path::new(UNPACKED).join(path)
}

/// One of PostgreSQL's programs, of the newest version that is installed.
fn postgres(name: &str) -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?;
    let programs = versions.filter_map(|version| Some(version.ok()?.path().join("bin").join(name)));
    programs.filter(|program| program.is_file()).max()
}

fn succeed(command: Command, input: Option<&str>) -> Result<String, LabError> {
    let shown = format!("{command:?}");
    let done = command::output(command, input, CREATED_WITHIN)?;
    if done.code == Some(0) {
        return Ok(done.stdout);
    }
    Err(LabError::Command { command: shown, why: done.stderr.trim().to_owned() })
}

impl Database {
    /// Starts PostgreSQL with the tables of an empty Zabbix server.
    pub fn start() -> Result<Self, LabError> {
        let directory = tempfile::Builder::new()
            .prefix("holdfast-zabbix-")
            .permissions(fs::Permissions::from_mode(0o755))
            .tempdir()
            .map_err(LabError::io("make a directory"))?;
        for user in ["postgres", "zabbix"] {
            let own = directory.path().join(user);
            fs::create_dir(&own).map_err(LabError::io("make a directory"))?;
            chown(&own, Some(id(user, "-u")?), Some(id(user, "-g")?))
                .map_err(LabError::io("give a directory away"))?;
        }
        let own = directory.path().join("postgres");
        let data = own.join("data");
        let mut create = run_as("postgres", &postgres("initdb").unwrap_or_default());
        create.args([
            "--auth=trust",
            "--username=zabbix",
            "--no-sync",
            "--encoding=UTF8",
            "--locale=C.UTF-8",
            "-D",
        ]);
        create.arg(&data).current_dir(&own);
        succeed(create, None)?;
        let mut run = run_as("postgres", &postgres("postgres").unwrap_or_default());
        run.arg("-D").arg(&data).arg("-k").arg(&own).current_dir(&own);
        run.args(["-c", "listen_addresses=", "-c", "fsync=off", "-c", "full_page_writes=off"]);
        let database = Self { _daemon: Daemon::start(run, directory.path())?, directory };
        wait_until("PostgreSQL to answer", CREATED_WITHIN, || {
            database.ask("SELECT 1").map(drop).map_err(|error| error.to_string())
        })?;
        let mut load = Command::new("sh");
        load.args(["-c", "gunzip -c \"$1\" | psql --single-transaction", "sh"]);
        load.arg(server("usr/share/zabbix-server-pgsql/schema.sql.gz"));
        database.client(&mut load);
        succeed(load, None)?;
        database.run(include_str!("../../peers/zabbix/server.sql"))?;
        Ok(database)
    }

    /// Sets the variables and the configuration with which `psql` finds this database.
    fn client(&self, command: &mut Command) {
        command.env("PGHOST", self.directory.path().join("postgres"));
        command.envs([
            ("PGUSER", "zabbix"),
            ("PGDATABASE", "postgres"),
            ("PGOPTIONS", "--client-min-messages=error"),
        ]);
    }

    fn run(&self, statements: &str) -> Result<(), LabError> {
        let mut psql = Command::new("psql");
        psql.args(["--quiet", "--single-transaction", "--set=ON_ERROR_STOP=1"]);
        self.client(&mut psql);
        succeed(psql, Some(statements)).map(drop)
    }

    /// The rows of the answer, with `|` between columns.
    pub fn ask(&self, query: &str) -> Result<Vec<String>, LabError> {
        let mut psql = Command::new("psql");
        psql.args(["--no-align", "--tuples-only", "--command", query]);
        self.client(&mut psql);
        Ok(succeed(psql, None)?.lines().map(str::to_owned).collect())
    }

    /// Starts the server, and the Zabbix agent of the host `host`. The agent runs `holdfast` as the user zabbix, who
    /// reaches the cluster through `socket`. The cluster is asked every second.
    pub fn watch(self, host: &str, holdfast: &Path, socket: &Path) -> Result<Server, LabError> {
        let at = self.directory.path();
        let ports = free_ports(2)?;
        let (server_port, agent_port) = (ports[0], ports[1]);
        // The user zabbix may not reach the build's directory.
        let programs = at.join("bin");
        fs::create_dir(&programs).map_err(LabError::io("make a directory"))?;
        fs::copy(holdfast, programs.join("holdfast")).map_err(LabError::io("copy holdfast"))?;
        let mut read = Command::new(python::with("yaml").unwrap_or_default());
        read.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/peers/zabbix/template.py"));
        read.arg(format!("{DEPLOY}/template_holdfast.yaml")).args([host, &agent_port.to_string(), "1s"]);
        self.run(&succeed(read, None)?)?;

        let configure = |name: &str, text: &str| {
            let text = text
                .replace("@DIR@", &at.display().to_string())
                .replace("@HOST@", host)
                .replace("@DEPLOY@", DEPLOY)
                .replace("@SERVER_PORT@", &server_port.to_string())
                .replace("@AGENT_PORT@", &agent_port.to_string());
            fs::write(at.join(name), text).map_err(LabError::io("write Zabbix's configuration"))
        };
        configure("agent.conf", include_str!("../../peers/zabbix/agent.conf"))?;
        configure("server.conf", include_str!("../../peers/zabbix/server.conf"))?;
        let mut agent = Command::new(program("zabbix_agentd").unwrap_or_default());
        agent.arg("-f").arg("-c").arg(at.join("agent.conf")).env_clear();
        agent.env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
        agent.env("HOLDFAST_ADDR", format!("unix:{}", socket.display()));
        let mut agent = Daemon::start(agent, at)?;
        agent.until_it_listens(agent_port)?;
        let mut own = Command::new(server("usr/sbin/zabbix_server"));
        own.arg("-f").arg("-c").arg(at.join("server.conf"));
        let mut own = Daemon::start(own, at)?;
        own.until_it_listens(server_port)?;
        Ok(Server { _agent: agent, _server: own, database: self })
    }
}

impl Server {
    /// The newest value of this item of the host.
    pub fn value(&self, key: &str) -> Result<Option<String>, LabError> {
        let query = format!(
            "SELECT value FROM (SELECT itemid, clock, ns, value FROM history_str UNION ALL SELECT itemid, clock, ns, \
             value::text FROM history_uint) AS history JOIN items USING (itemid) WHERE key_ = '{key}' ORDER BY clock \
             DESC, ns DESC LIMIT 1"
        );
        Ok(self.database.ask(&query)?.pop())
    }

    /// The names of the problems that last.
    pub fn problems(&self) -> Result<Vec<String>, LabError> {
        self.database.ask("SELECT name FROM problem WHERE source = 0 AND r_eventid IS NULL ORDER BY eventid")
    }
}

/// `which`: `-u` for the user's number, `-g` for that of the group.
fn id(user: &str, which: &str) -> Result<u32, LabError> {
    let text = command::tool(&["id", which, user], None)?;
    text.trim().parse().map_err(|_| LabError::Failed(format!("the id of {user} is {text:?}")))
}
