//! Creates the users and databases of the workload's file, and the user of the standbys.
//!
//! Only what the file says is set, and nothing is ever dropped. The server gets verifiers instead of passwords, because
//! extensions and logs record statements.

use super::verifier::is_scram_of;
use crate::{
    background::Task,
    postgresql::{
        error::{Error, Result},
        host::USER,
        session::{Session, SessionError},
    },
    protocol::Message,
};
use cluster_core::ledger::REPLICATION_USER;
use postgres_protocol::{
    escape::{escape_identifier, escape_literal},
    password::scram_sha_256,
};
use std::{collections::BTreeMap, path::Path, time::Duration};

const RETRY_AFTER: Duration = Duration::from_secs(5);
const REPAIR_AFTER: Duration = Duration::from_secs(30);
/// A rewind reads the primary's files with them.
const REWIND_FUNCTIONS: &str = "pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text), \
                                pg_read_binary_file(text, bigint, bigint, boolean)";

#[derive(Clone, PartialEq, Eq)]
struct Wanted {
    secret: String,
    passwords: BTreeMap<String, Result<String, String>>,
    /// The owner of each database.
    databases: BTreeMap<String, String>,
}

pub struct Accounts {
    /// The password for standbys, until the ledger has one.
    first_secret: String,
    task: Task<Result<Wanted>>,
    last: Option<Result<Wanted>>,
    needs_repair: bool,
}

fn new_secret() -> String {
    format!("{:032x}", rand::random::<u128>())
}

impl Default for Accounts {
    fn default() -> Self {
        Self { first_secret: new_secret(), task: Task::default(), last: None, needs_repair: false }
    }
}

impl Accounts {
    pub fn step(&mut self, socket: &Path, message: &Message) {
        self.last = self.task.result().or(self.last.take());
        let known = &message.orders.secret;
        // The ledger forgets its password for a rotation, and then takes this one.
        if *known == self.first_secret {
            self.first_secret = new_secret();
        }
        let wanted = Wanted {
            secret: if known.is_empty() { &self.first_secret } else { known }.clone(),
            passwords: message.passwords.clone(),
            databases: message.orders.spec.databases.clone(),
        };
        let socket = socket.to_owned();
        let needs_repair = std::mem::take(&mut self.needs_repair);
        match &self.last {
            _ if self.task.is_running() => {}
            Some(Err(_)) if !self.task.is_due(RETRY_AFTER) => {}
            Some(Ok(made)) if *made == wanted => {
                if needs_repair && self.task.is_due(REPAIR_AFTER) {
                    self.task.start(move || wanted.make_replication_user(&socket).map(|()| wanted));
                }
            }
            _ => self.task.start(move || wanted.make(&socket).map(|()| wanted)),
        }
    }

    /// A standby may fail to log in because its user was altered, so that user is set again.
    pub const fn repair(&mut self) {
        self.needs_repair = true;
    }

    pub fn first_secret(&self) -> &str {
        &self.first_secret
    }

    pub const fn were_tried(&self) -> bool {
        self.last.is_some()
    }

    pub const fn are_being_made(&self) -> bool {
        self.task.is_running()
    }

    pub fn problem(&self) -> Option<String> {
        match self.last.as_ref()? {
            Err(error) => Some(error.to_string()),
            Ok(made) => made.passwords.iter().find_map(|(user, password)| {
                Some(format!("the password of {user} isn't set: {}", password.as_ref().err()?))
            }),
        }
    }
}

impl Wanted {
    fn make(&self, socket: &Path) -> Result<()> {
        self.make_replication_user(socket)?;
        let mut session = Session::for_work(socket)?;
        for (user, password) in &self.passwords {
            set_user(&mut session, user, password.as_deref().ok())
                .map_err(|why| Error::User(user.clone(), why))?;
        }
        for (name, owner) in &self.databases {
            set_database(&mut session, name, owner).map_err(|why| Error::Database(name.clone(), why))?;
        }
        Ok(())
    }

    fn make_replication_user(&self, socket: &Path) -> Result<()> {
        let mut session = Session::for_work(socket)?;
        let rights = format!(
            "alter role {REPLICATION_USER} login replication connection limit -1 valid until 'infinity'; \
             grant connect on database postgres to {REPLICATION_USER}; \
             grant execute on function {REWIND_FUNCTIONS} to {REPLICATION_USER}"
        );
        set_user(&mut session, REPLICATION_USER, Some(&self.secret))
            .and_then(|()| session.execute(&rights))
            .map_err(|why| Error::User(REPLICATION_USER.to_owned(), why))
    }
}

/// Without a password, an existing user keeps the one that it has. A verifier that matches stays, because connection poolers
/// may have a copy of it.
fn set_user(session: &mut Session, name: &str, password: Option<&str>) -> Result<(), SessionError> {
    let role = escape_identifier(name);
    let present: Option<String> = session.value(&format!(
        "(select coalesce(rolpassword, '') from pg_authid where rolname = {})",
        escape_literal(name)
    ))?;
    let is_new = |password: &&str| present.as_ref().is_none_or(|present| !is_scram_of(present, password));
    let verifier =
        password.filter(is_new).map(|password| escape_literal(&scram_sha_256(password.as_bytes())));
    match (present.is_some(), verifier) {
        (true, None) => Ok(()),
        (true, Some(verifier)) => session.execute(&format!("alter role {role} password {verifier}")),
        (false, None) => session.execute(&format!("create role {role} login")),
        (false, Some(verifier)) => session.execute(&format!("create role {role} login password {verifier}")),
    }
}

fn set_database(session: &mut Session, name: &str, owner: &str) -> Result<(), SessionError> {
    let present: Option<String> = session.value(&format!(
        "(select pg_get_userbyid(datdba) from pg_database where datname = {})",
        escape_literal(name)
    ))?;
    let (database, role) = (escape_identifier(name), escape_identifier(owner));
    match present {
        None => session.execute(&format!("create database {database} owner {role}")),
        // The superuser is the default of a file that names no owner.
        Some(present) if present == owner || owner == USER => Ok(()),
        Some(_) => session.execute(&format!("alter database {database} owner to {role}")),
    }
}
