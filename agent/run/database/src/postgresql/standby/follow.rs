//! Keeps a standby streaming from its primary, and finds out why it doesn't.

use super::hold;
use crate::{
    background::{Streak, Task},
    postgresql::{
        OWN_SLOTS, Postgresql,
        config::Part,
        control::Control,
        error::{Error, Result},
        remote,
        wal::Lsn,
    },
};
use cluster_core::{
    database::duty::Source,
    database::server::{Availability, Following},
};
use serde::Deserialize;
use std::time::Duration;

/// A standby that doesn't stream asks the primary why, this often.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// After this time, no connection or a paused replay is a problem.
const REPORTED_AFTER: Duration = Duration::from_secs(10);

/// For the primary's process that serves this standby. Without the second one, it can hang in a write to a lost host, and
/// checkpoints then wait for it.
const SENDER_OPTIONS: &str = "-c wal_sender_timeout=5s -c tcp_user_timeout=15000";
/// A receiver has the status "streaming" from its start, so it must also have heard of the primary's position.
const RECEIVER: &str = "
    select exists (select from pg_stat_wal_receiver where status = 'streaming' and latest_end_lsn is not null) as streams,
           pg_is_wal_replay_paused() as is_paused,
           pg_last_wal_receive_lsn() as received,
           pg_last_wal_replay_lsn() as replayed,
           (select min(slot_name::text) from pg_get_replication_slots()
            where not active and pg_wal_lsn_diff(pg_last_wal_replay_lsn(), restart_lsn) > 2^26) as unused_slot";

#[derive(Deserialize)]
struct Receiver {
    streams: bool,
    is_paused: bool,
    /// `None` until the standby has replayed the WAL on its own disk.
    received: Option<Lsn>,
    replayed: Lsn,
    /// A slot of the administrator that is left from the time as the primary, and keeps more than 64 MiB.
    unused_slot: Option<String>,
}

/// What the primary has for this standby.
#[derive(Deserialize)]
struct Offer {
    oldest_segment: String,
    is_slot_active: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error(transparent)]
    Unreachable(Error),
    #[error(
        "it reaches its primary, but receives no WAL; its log says why, and `holdfast workload rebuild` makes a new copy"
    )]
    NoWal,
    #[error("its replay is paused, which delays a promotion: run `select pg_wal_replay_resume()`")]
    Paused,
    #[error("its replication slot {0} isn't used, and keeps the WAL: drop it on this standby")]
    UnusedSlot(String),
}

#[derive(Default)]
pub struct State {
    has_dropped_slots: bool,
    disconnected: Streak,
    paused: Streak,
    question: Task<Result<Offer>>,
    pub problem: Option<Problem>,
}

impl Postgresql {
    pub(in crate::postgresql) fn stream_from(&mut self, source: &Source) -> Result<Following> {
        let slot = self.slot();
        let connection = format!(
            "{} application_name={slot} options='{SENDER_OPTIONS}'",
            remote::connection(&self.host, source)
        );
        let part = Part::Follows { connection, slot };
        let is_new = self.server.as_ref().is_none_or(|server| server.part != part);
        if is_new {
            self.standby.follow = None;
        }
        self.standby.hold = hold::State::Replays;
        self.standby.has_followed = true;
        if self.run_as(part)? == Availability::NotYet {
            return self.follow_while_closed(source);
        }
        self.drop_own_slots();
        let receiver: Receiver = self.session()?.row(RECEIVER)?;
        self.disk.note_flushed(receiver.received.unwrap_or_default().0);
        let state = self.following();
        let is_paused = state.paused.observe(receiver.is_paused) >= REPORTED_AFTER;
        let following = if receiver.streams && !is_new {
            state.disconnected.observe(false);
            state.question = Task::default();
            state.problem =
                if is_paused { Some(Problem::Paused) } else { receiver.unused_slot.map(Problem::UnusedSlot) };
            Following::Streams
        } else {
            let needed = receiver.received.map(|received| received.max(receiver.replayed).0);
            let offered = self.oldest_offered_position(source)?;
            if needed.is_some() && needed < offered { Following::Lost } else { Following::Connects }
        };
        if receiver.is_paused {
            self.restart_if_limits_are_too_low()?;
        }
        Ok(following)
    }

    fn following(&mut self) -> &mut State {
        self.standby.follow.get_or_insert_default()
    }

    /// A standby that admits nobody may wait for WAL that is gone, too.
    fn follow_while_closed(&mut self, source: &Source) -> Result<Following> {
        if self.is_closed()
            && let Some(offered) = self.oldest_offered_position(source)?
            && self.following().disconnected.length() >= REPORTED_AFTER
            && Control::read(&self.host)?.checkpoint < offered
        {
            return Ok(Following::Lost);
        }
        Ok(Following::Starts)
    }

    /// The slots of its time as the primary would keep WAL for ever.
    fn drop_own_slots(&mut self) {
        if !self.following().has_dropped_slots {
            let sql = format!(
                "select pg_drop_replication_slot(slot_name) from pg_get_replication_slots() \
                 where slot_name ~ '{OWN_SLOTS}' and not active"
            );
            self.following().has_dropped_slots =
                self.session().is_ok_and(|session| session.execute(&sql).is_ok());
        }
    }

    /// Where the primary's WAL begins, each time that it has said so while it sends nothing to this standby.
    fn oldest_offered_position(&mut self, source: &Source) -> Result<Option<u64>> {
        let select = format!(
            "select name as oldest_segment, \
                    exists (select from pg_get_replication_slots() where slot_name = '{}' and active) as is_slot_active \
             from pg_ls_dir('pg_wal', false, false) name where name ~ '^[0-9A-F]{{24}}$' \
             order by substr(name, 9) collate \"C\" limit 1",
            self.slot()
        );
        let (host, source, layout) = (self.host.clone(), source.clone(), self.dir.layout()?);
        let state = self.following();
        let waited = state.disconnected.observe(true);
        if waited < ASK_EVERY {
            return Ok(None);
        }
        let (problem, oldest) =
            match state.question.repeat(ASK_EVERY, move || remote::ask(&host, &source, &select)) {
                None => return Ok(None),
                Some(Ok(offer)) if offer.is_slot_active => (None, None),
                Some(Ok(offer)) => (Some(Problem::NoWal), layout.parse(&offer.oldest_segment)),
                Some(Err(error)) => (Some(Problem::Unreachable(error)), None),
            };
        state.problem = problem.filter(|_| waited >= REPORTED_AFTER);
        Ok(oldest.map(|segment| segment.start))
    }
}
