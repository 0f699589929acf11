//! Whether this host has the locales of all databases. A standby replays without them, but admits no client there.

use super::session::{Session, SessionError};
use crate::background::Task;
use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

const CHECK_EVERY: Duration = Duration::from_secs(20);
const IN_USE: &str = "select locale, min(datname::text) as database \
                      from pg_database, unnest(array[datcollate::text, datctype::text]) locale \
                      where datallowconn group by locale order by locale";

#[derive(Deserialize)]
struct Usage {
    locale: String,
    database: String,
}

#[derive(Default)]
pub struct Locales {
    check: Task<Result<Option<Usage>, SessionError>>,
    missing: Option<Usage>,
}

impl Locales {
    pub fn step(&mut self, socket: PathBuf) {
        if let Some(Ok(missing)) = self.check.repeat(CHECK_EVERY, move || first_missing(&socket)) {
            self.missing = missing;
        }
    }

    pub fn problem(&self) -> Option<String> {
        let Usage { locale, database } = self.missing.as_ref()?;
        Some(format!(
            "clients can't log in to the database {database}: install its locale {locale} on this host, and restart \
             the workload if this message stays"
        ))
    }
}

/// The login rules may keep Holdfast out of the databases themselves, so the server is asked to load each locale.
fn first_missing(socket: &Path) -> Result<Option<Usage>, SessionError> {
    let mut session = Session::open(socket)?;
    for usage in session.rows::<Usage>(IN_USE)? {
        match session.execute(&format!("set lc_time = {}", escape_literal(&usage.locale))) {
            Err(SessionError::Refused(_)) if !session.is_broken() => return Ok(Some(usage)),
            other => other?,
        }
    }
    Ok(None)
}
