//! A temporary replication slot, which keeps the WAL that a snapshot needs. The server drops the slot with its session, so
//! no failure leaves one behind. `max_slot_wal_keep_size` limits what it keeps.

use super::{
    SnapshotError,
    program::{self, Program},
};
use crate::postgresql::host::Host;
use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
};

/// Prints the size of a WAL segment. The administrator's timeouts must not close the session; older versions lack some of them.
const SCRIPT: &str = r"
set statement_timeout = 0;
set search_path = pg_catalog;
select count(set_config(name, '0', false)) from pg_settings where name in ('idle_session_timeout', 'transaction_timeout') \gset
select slot_name from pg_create_physical_replication_slot(
    'holdfast_snapshot_' || pg_backend_pid(), immediately_reserve => true, temporary => true) \gset
select pg_size_bytes(current_setting('wal_segment_size'));
";

/// The slot exists until this is dropped.
pub struct Slot {
    pub segment_bytes: u64,
    _session: Program,
}

impl Slot {
    pub fn create(host: &Host) -> Result<Self, SnapshotError> {
        let mut command = program::client(host, "psql");
        command.args([
            "--no-psqlrc",
            "--quiet",
            "--no-align",
            "--tuples-only",
            "--set=ON_ERROR_STOP=1",
            "--dbname=postgres",
        ]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut session = Program::start("psql", command)?;
        match run_script(&mut session) {
            Some(segment_bytes) => Ok(Self { segment_bytes, _session: session }),
            None => Err(session.failure()),
        }
    }
}

/// The input stays open, so psql stays connected.
fn run_script(session: &mut Program) -> Option<u64> {
    session.child.stdin.as_mut()?.write_all(SCRIPT.as_bytes()).ok()?;
    let line = BufReader::new(session.child.stdout.as_mut()?).lines().next()?.ok()?;
    line.parse().ok()
}
