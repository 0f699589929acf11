//! Creates the users and databases of the workload's file, and the user of the standbys. Nothing is ever dropped.

use super::session::{Session, identifier, literal};
use crate::{engine::Fallible, protocol::Message};
use cluster_core::ledger::REPLICATION_USER;
use std::collections::BTreeMap;

/// A rewind reads the primary's files with them.
const REWIND_FUNCTIONS: &str = "pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text), \
                                pg_read_binary_file(text, bigint, bigint, boolean)";

#[derive(Clone, PartialEq, Eq)]
pub struct Accounts {
    secret: String,
    passwords: BTreeMap<String, Result<String, String>>,
    databases: BTreeMap<String, String>,
}

impl Accounts {
    /// `secret` counts while the ledger has none.
    pub fn of(message: &Message, secret: &str) -> Self {
        let known = &message.orders.secret;
        Self {
            secret: if known.is_empty() { secret } else { known }.to_owned(),
            passwords: message.passwords.clone(),
            databases: message.orders.spec.databases.clone(),
        }
    }

    pub fn unreadable(&self) -> Option<String> {
        self.passwords.iter().find_map(|(user, password)| {
            Some(format!("the password of {user} isn't set: {}", password.as_ref().err()?))
        })
    }

    pub fn make(&self, session: &mut Session) -> Fallible<()> {
        create_user(session, REPLICATION_USER, Some(&self.secret))?;
        session.query(&format!("alter role {REPLICATION_USER} replication valid until 'infinity'; grant connect on database postgres to {REPLICATION_USER}; \
             grant execute on function {REWIND_FUNCTIONS} to {REPLICATION_USER}"))?;
        for (user, password) in &self.passwords {
            create_user(session, user, password.as_deref().ok())
                .map_err(|why| format!("the user {user} can't be created: {why}"))?;
        }
        for (name, owner) in &self.databases {
            let exists = !session
                .query(&format!("select 1 from pg_database where datname = {}", literal(name)))?
                .is_empty();
            let (database, owner) = (identifier(name), identifier(owner));
            let sql = match exists {
                true => format!("alter database {database} owner to {owner}"),
                false => format!("create database {database} owner {owner}"),
            };
            session.query(&sql).map_err(|why| format!("the database {name} can't be created: {why}"))?;
        }
        Ok(())
    }
}

/// Without a password, an existing user keeps the one that it has.
fn create_user(session: &mut Session, name: &str, password: Option<&str>) -> Fallible<()> {
    let exists =
        !session.query(&format!("select 1 from pg_roles where rolname = {}", literal(name)))?.is_empty();
    let password = password.map(|password| format!("password {}", literal(password))).unwrap_or_default();
    session
        .query(&format!(
            "{} role {} login {password}",
            if exists { "alter" } else { "create" },
            identifier(name)
        ))
        .map(drop)
}
