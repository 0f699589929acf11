//! Finds the final position of a standby, before a promotion.

use crate::{
    postgresql::{Postgresql, config::Part, control::Control, error::Result, wal::Lsn},
    say,
};
use cluster_core::database::server::{Availability, Position};
use serde::Deserialize;
use std::time::{Duration, Instant};

/// A position that may be in the middle of a record is final if it stays for this long, while the server looks for more.
const STAYS_FOR: Duration = Duration::from_millis(150);

/// The view `pg_stat_activity` would wait for locks on catalogues, which a standby replays, too.
const REPLAY: &str = "
    select current_setting('primary_conninfo') = '' and not exists (select from pg_stat_wal_receiver) as is_disconnected,
           coalesce(bool_or(wait_event = 'RecoveryRetrieveRetryInterval'), false) as waits_for_wal,
           coalesce(bool_or(wait_event_type in ('Lock', 'BufferPin') or wait_event like 'RecoveryConflict%'), false)
               as waits_for_reader,
           pg_is_wal_replay_paused() as is_paused,
           pg_last_wal_replay_lsn() as replayed,
           pg_last_wal_receive_lsn() as received
    from pg_stat_get_activity(null) where backend_type = 'startup'";
/// Each open transaction holds such a lock, also if the server doesn't track activities.
const DISCONNECT_READERS: &str = "
    (select count(pg_terminate_backend(pid)) from pg_stat_get_activity(null)
     where backend_type = 'client backend' and pid <> pg_backend_pid()
       and pid in (select pid from pg_locks where locktype = 'virtualxid'))";

#[derive(Deserialize)]
struct Replay {
    is_disconnected: bool,
    waits_for_wal: bool,
    waits_for_reader: bool,
    is_paused: bool,
    replayed: Lsn,
    received: Option<Lsn>,
}

#[derive(Clone, Copy, Default)]
pub enum State {
    #[default]
    Replays,
    Idle {
        at: Lsn,
        since: Instant,
    },
    Final(Position),
}

impl Postgresql {
    pub(in crate::postgresql) fn final_position(&mut self) -> Result<Option<Position>> {
        self.standby.follow = None;
        let is_closed = self.is_closed();
        match (self.run_as(Part::Holds)?, self.standby.hold) {
            (_, State::Final(Position::Exactly(_))) | (Availability::NotYet, State::Final(_)) => {}
            (Availability::Answers, _) => self.standby.hold = self.ask_position()?,
            // Only a server that has never had a source is known to receive nothing.
            (Availability::NotYet, _) if is_closed && self.standby.has_followed => {
                self.stop_server();
            }
            (Availability::NotYet, _) if is_closed => {
                self.standby.hold = State::Final(Position::AtLeast(Control::read(&self.host)?.consistent_at));
            }
            (Availability::NotYet, _) => {}
        }
        Ok(if let State::Final(position) = self.standby.hold { Some(position) } else { None })
    }

    fn ask_position(&mut self) -> Result<State> {
        let replay: Replay = self.session()?.row(REPLAY)?;
        if replay.is_paused {
            self.restart_if_limits_are_too_low()?;
            if let Ok(session) = self.session() {
                session.execute("select pg_wal_replay_resume()")?;
            }
            return Ok(State::Replays);
        }
        // A replay that waits already doesn't read the shorter delay in the new settings.
        if replay.waits_for_reader && self.session()?.value::<u32>(DISCONNECT_READERS)? > 0 {
            say("readers of this standby are disconnected, because they delay the choice of a primary");
        }
        if !replay.is_disconnected || !replay.waits_for_wal {
            return Ok(self.standby.hold);
        }
        let held = State::Final(Position::Exactly(replay.replayed.0));
        if replay.received.is_some_and(|received| replay.replayed >= received) {
            return Ok(held);
        }
        Ok(match self.standby.hold {
            State::Idle { at, since } if at == replay.replayed && since.elapsed() >= STAYS_FOR => held,
            idle @ State::Idle { at, .. } if at == replay.replayed => idle,
            _ => {
                // The server wakes up, and reads what is on its disk.
                self.signal(libc::SIGHUP);
                State::Idle { at: replay.replayed, since: Instant::now() }
            }
        })
    }
}
