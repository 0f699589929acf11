//! Whether the primary's transactions complete, and what they wait for.
//!
//! It watches the clients' own work. Commits of its own would keep an idle database writing and archiving WAL.

use crate::{
    background::{Streak, Task},
    postgresql::{
        error::{Error, Result},
        session::{self, Session, SessionError},
        wal::Lsn,
    },
};
use serde::Deserialize;
use std::{path::PathBuf, time::Duration};

/// With the time that each attempt waits, these are half a minute. Attempts are counted rather than time, which also
/// passes while this process is paused.
const PING_EVERY: Duration = Duration::from_secs(4);
const STUCK_AFTER_PINGS: u32 = 6;
const BLOCKED_AFTER: Duration = Duration::from_secs(20);

/// Applications wait for advisory locks on purpose.
const ACTIVITY: &str = "
    select pg_current_wal_flush_lsn() as flushed,
           txid_snapshot_xmax(txid_current_snapshot()) as completed_before,
           coalesce(bool_or(wait_event_type = 'IO' and wait_event ~* '^wal(init)?(write|sync)$'), false)
               as waits_for_wal_write,
           coalesce(bool_or(wait_event = 'SyncRep' and wait_event_type = 'IPC'), false) as waits_for_standby,
           min(pid) filter (where wait_event_type = 'Lock' and wait_event <> 'advisory') as lock_waiter
    from pg_stat_get_activity(null)";

#[derive(Deserialize)]
pub struct Activity {
    pub flushed: Lsn,
    /// Increases when a newer transaction that has written completes.
    completed_before: u64,
    pub waits_for_wal_write: bool,
    waits_for_standby: bool,
    lock_waiter: Option<i32>,
}

enum Blocker {
    Standby,
    /// With a process that holds the lock, or that is ahead in its queue.
    Lock(Option<i32>),
}

#[derive(Default)]
pub struct Health {
    /// A standby could replace this primary.
    pub has_successor: bool,
    ping: Task<Result<(), SessionError>>,
    silent_pings: u32,
    completed_before: u64,
    blocked: Streak,
    blocker: Option<Blocker>,
}

impl Health {
    pub fn observe(&mut self, session: &mut Session) -> Result<Activity> {
        let activity: Activity = session.row(ACTIVITY)?;
        let stands_still = self.completed_before == activity.completed_before;
        self.completed_before = activity.completed_before;
        let clients_wait = activity.waits_for_standby || activity.lock_waiter.is_some();
        if self.blocked.observe(stands_still && clients_wait) < BLOCKED_AFTER {
            self.blocker = None;
        } else if activity.waits_for_standby {
            self.blocker = Some(Blocker::Standby);
        } else if let (Some(waiter), None) = (activity.lock_waiter, &self.blocker) {
            self.blocker = Some(Blocker::Lock(session.value(&format!("(pg_blocking_pids({waiter}))[1]"))?));
        }
        Ok(activity)
    }

    pub fn problem(&self) -> Option<String> {
        let cause = match self.blocker.as_ref()? {
            Blocker::Standby => "commits wait for a standby".to_owned(),
            Blocker::Lock(Some(0)) => "clients wait for a lock of a prepared transaction".to_owned(),
            Blocker::Lock(Some(pid)) => format!("clients wait for a lock of the session with pid {pid}"),
            Blocker::Lock(None) => "clients wait for a lock".to_owned(),
        };
        Some(format!("no write has completed for more than {} s: {cause}", BLOCKED_AFTER.as_secs()))
    }

    /// Fails if the primary answers no new connection, while a standby could replace it.
    pub fn check_alive(&mut self, socket: PathBuf) -> Result<()> {
        if !self.has_successor {
            self.silent_pings = 0;
        } else if let Some(answer) = self.ping.repeat(PING_EVERY, move || session::ping(&socket)) {
            self.silent_pings = if answer.is_ok() { 0 } else { self.silent_pings + 1 };
        }
        if self.silent_pings >= STUCK_AFTER_PINGS { Err(Error::Stuck) } else { Ok(()) }
    }
}
