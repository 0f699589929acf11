//! Finds out what must be the same on all hosts of a database.

use super::{
    host::Host,
    process,
    session::{Session, SessionError},
};
use crate::background::Task;
use cluster_core::ledger::ServerSoftware;
use std::{collections::BTreeSet, path::Path, time::Duration};

const LOOK_EVERY: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct Software {
    task: Task<Result<ServerSoftware, SessionError>>,
    pub known: ServerSoftware,
}

impl Software {
    /// Only while the server answers.
    pub fn step(&mut self, host: &Host) {
        if self.task.is_due(LOOK_EVERY) {
            let host = host.clone();
            self.task.start(move || look(&host));
        }
        if let Some(Ok(found)) = self.task.result() {
            self.known = found;
        }
    }
}

fn look(host: &Host) -> Result<ServerSoftware, SessionError> {
    let mut session = Session::for_work(&host.socket())?;
    let release: String = session.value("split_part(current_setting('server_version'), ' ', 1)")?;
    let available = available_extensions(&mut session)?;
    // The login rules may keep Holdfast out of the other databases.
    let used = used_extensions(&host.socket()).unwrap_or_default();
    Ok(ServerSoftware {
        release,
        collation: process::output(host.command("/usr/bin/getconf").arg("GNU_LIBC_VERSION"))
            .unwrap_or_default(),
        missing_extensions: used.difference(&available).cloned().collect::<Vec<_>>().join(", "),
        logins: None,
    })
}

pub fn available_extensions(session: &mut Session) -> Result<BTreeSet<String>, SessionError> {
    session.value("array(select name from pg_available_extensions())")
}

/// Of all databases of the server.
pub fn used_extensions(socket: &Path) -> Result<BTreeSet<String>, SessionError> {
    let mut used = BTreeSet::new();
    for name in Session::for_work(socket)?.databases()? {
        used.extend(
            Session::in_database(socket, &name)?
                .value::<Vec<String>>("array(select extname from pg_extension)")?,
        );
    }
    Ok(used)
}
