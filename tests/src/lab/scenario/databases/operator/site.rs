//! The database's file, its application, and the rows that it must have.

use crate::lab::{
    Lab, LabError, command,
    database::{ADDRESS, WHOLE_WITHIN, earlier_installation, installation},
    wait::wait_until,
};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    process::Command,
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

/// A recovery in a new cluster first waits for the repository to be silent.
const COMMAND_WITHIN: Duration = Duration::from_secs(240);
const WRITE_EVERY: Duration = Duration::from_millis(500);
/// The times of base backups are rounded up to whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);
const INSERT: &str = "insert into entries default values returning id";

pub type Rows = BTreeSet<String>;

/// A time that can be restored.
#[derive(Clone)]
pub struct Moment {
    pub time: String,
    pub version: u32,
    pub rows: Rows,
}

/// Logs in with its password, from outside the hosts.
#[derive(Clone)]
pub struct Application {
    psql: PathBuf,
    hub: PathBuf,
    pub host: String,
    pub port: u16,
    pub database: &'static str,
    pub password: String,
}

impl Application {
    pub fn ask(&self, sql: &str) -> Result<String, LabError> {
        let Self { host, port, database, .. } = self;
        let mut psql = Command::new(&self.psql);
        psql.env("PGPASSWORD", &self.password).args(["-qAtX", "--command", sql]);
        psql.arg(format!("host={host} port={port} dbname={database} user=lab connect_timeout=10 keepalives_idle=1 tcp_user_timeout=5000"));
        command::enter(&mut psql, &self.hub)?;
        succeed(psql)
    }

    /// Waits until the server answers.
    pub fn rows(&self) -> Result<Rows, LabError> {
        let ask = || self.ask("select id from entries").map_err(|error| error.to_string());
        Ok(wait_until("the application to be served", WHOLE_WITHIN, ask)?
            .lines()
            .map(str::to_owned)
            .collect())
    }

    pub fn expect(&self, rows: &Rows) -> Result<(), LabError> {
        let found = self.rows()?;
        let (missing, surplus) = (rows.difference(&found).count(), found.difference(rows).count());
        require(
            found == *rows,
            &format!("of {} rows, {missing} are missing, and {surplus} others are there", rows.len()),
        )
    }
}

pub struct Site<'l> {
    pub lab: &'l mut Lab,
    pub application: Application,
    pub repository: String,
    pub version: u32,
    /// Further lines of the file.
    pub settings: String,
    pub logins: String,
    pub rows: Rows,
    pub moments: Vec<Moment>,
    /// The rows at the beginning of an upgrade that can be rolled back.
    pub way_back: Option<Rows>,
    pub script: String,
}

impl<'l> Site<'l> {
    pub fn new(lab: &'l mut Lab, repository: String) -> Result<Self, LabError> {
        let application = Application {
            psql: installation()?.0.join("bin/psql"),
            hub: lab.hub(),
            host: ADDRESS.to_owned(),
            port: 5432,
            database: "lab",
            password: String::new(),
        };
        Ok(Self {
            lab,
            application,
            repository,
            version: earlier_installation()?.1,
            settings: String::new(),
            logins: String::new(),
            rows: Rows::new(),
            moments: Vec::new(),
            way_back: None,
            script: String::new(),
        })
    }

    pub fn note(&mut self, line: &str) {
        self.script.extend([line, "\n"]);
    }

    pub fn run(&mut self, arguments: &[&str]) -> Result<String, LabError> {
        self.note(&format!("holdfast {}", arguments.join(" ")));
        self.lab.ask_within(0, arguments, COMMAND_WITHIN)
    }

    /// As the superuser.
    pub fn sql(&mut self, sql: &str) -> Result<String, LabError> {
        self.note(&format!("psql lab --command \"{sql}\""));
        Ok(self.lab.sql(self.lab.until_whole()?.primary, sql)?.concat())
    }

    pub fn write_file(&mut self) -> Result<PathBuf, LabError> {
        let Self { version, repository, settings, logins, .. } = &*self;
        let (path, replicas) = (self.lab.disk().join("db"), self.lab.hosts.len());
        let text = format!(
            "[workload.db]\naddress = '{ADDRESS}'\n[workload.db.postgresql]\nversion = {version}\nreplicas = {replicas}\n\
             from = 'n1'\npath = {path:?}\nusers.lab.password.secret = 'db'\ndatabases.lab.owner = 'lab'\n\
             archive = {{ to = '{repository}', test_every = 'never' }}\n{settings}\n{logins}\n"
        );
        self.note(&format!("cat >db.toml <<END\n{text}END"));
        self.lab.write("db.toml", &text)
    }

    pub fn apply(&mut self) -> Result<String, LabError> {
        let file = self.write_file()?;
        self.run(&["workload", "apply", "--wait", &file.to_string_lossy()])
    }

    /// Makes the present restorable after the data was replaced.
    pub fn back_up(&mut self) -> Result<(), LabError> {
        self.run(&["backup", "now", "db"])?;
        std::thread::sleep(ROUNDING);
        Ok(())
    }

    /// The application writes during the step, and must miss no confirmed row. Returns the errors that it has got.
    pub fn under_writes(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<String, LabError>,
    ) -> Result<String, LabError> {
        let application = self.application.clone();
        let (running, ended) = mpsc::channel::<()>();
        let writer = std::thread::spawn(move || {
            let mut answers = Vec::new();
            while ended.recv_timeout(WRITE_EVERY) == Err(RecvTimeoutError::Timeout) {
                answers.push(application.ask(INSERT));
            }
            answers
        });
        let outcome = step(self);
        drop(running);
        let answers = writer.join().expect("it doesn't panic");
        outcome?;
        self.rows.extend(answers.iter().flatten().cloned());
        self.accept_unconfirmed_rows()?;
        Ok(answers.into_iter().filter_map(Result::err).map(|error| error.to_string()).collect())
    }

    /// A row may be committed although the application got no answer.
    pub fn accept_unconfirmed_rows(&mut self) -> Result<(), LabError> {
        self.lab.until_whole()?;
        self.rows.extend(self.application.rows()?);
        Ok(())
    }

    /// Compares the rows, adds one, and notes the moment.
    pub fn check(&mut self) -> Result<(), LabError> {
        self.lab.until_whole()?;
        self.application.expect(&self.rows)?;
        self.rows.insert(self.application.ask(INSERT)?);
        let time = self
            .application
            .ask(r#"select to_char(now() at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MSZ')"#)?;
        self.note(&format!("# {} rows at {time}", self.rows.len()));
        self.moments.push(Moment { time, version: self.version, rows: self.rows.clone() });
        Ok(())
    }

    pub fn last_moment(&self) -> Moment {
        self.moments.last().expect("each step follows a check").clone()
    }
}

/// Returns the program's output.
pub fn succeed(program: Command) -> Result<String, LabError> {
    let shown = format!("{program:?}");
    let done = command::output(program, None, COMMAND_WITHIN)?;
    match done.code {
        Some(0) => Ok(done.stdout.trim().to_owned()),
        _ => Err(LabError::Command { command: shown, why: done.stderr }),
    }
}

pub fn require(holds: bool, otherwise: &str) -> Result<(), LabError> {
    if holds { Ok(()) } else { Err(LabError::Failed(otherwise.to_owned())) }
}

pub fn require_refusal(outcome: &Result<String, LabError>, cause: &str) -> Result<(), LabError> {
    let names_cause = outcome.as_ref().is_err_and(|error| error.to_string().contains(cause));
    require(names_cause, &format!("a refusal with \"{cause}\" was expected, not {outcome:?}"))
}
