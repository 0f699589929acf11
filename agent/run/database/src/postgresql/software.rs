//! Examines the packages of a database's host: what must be the same on all hosts, and settings that have no effect.

use super::{
    distribution::Cluster,
    host::Host,
    process,
    session::{Session, SessionError},
};
use crate::background::Task;
use cluster_core::ledger::ServerSoftware;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

const LOOK_EVERY: Duration = Duration::from_secs(300);
const COMPARE_RULES_EVERY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Software {
    task: Task<Result<ServerSoftware, SessionError>>,
    pub known: ServerSoftware,
    /// Debian's `pg_hba.conf`, if it has an edit that the server doesn't read.
    ignored_rules: Option<PathBuf>,
    rules_task: Task<Option<PathBuf>>,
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
        if self.rules_task.is_due(COMPARE_RULES_EVERY) {
            let data = host.path.clone();
            self.rules_task.start(move || Cluster::with_data(&data)?.ignored_login_rules());
        }
        if let Some(found) = self.rules_task.result() {
            self.ignored_rules = found;
        }
    }

    pub fn problem(&self, host: &Host) -> Option<String> {
        let (ignored, data) = (self.ignored_rules.as_ref()?.display(), host.path.display());
        Some(format!("an edit of {ignored} has no effect; make it in {data}/pg_hba.conf on each host"))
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
