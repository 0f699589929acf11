//! The server as a standby: it follows a primary, or holds its position.

use super::{Postgresql, files::position, name_of, settings::Part};
use crate::engine::{Engine as _, Fallible, Following};
use cluster_core::{database::duty::Source, ids::Generation, ledger::REPLICATION_USER};
use std::time::{Duration, Instant};

/// A position that may be in the middle of a record is final if it stays for this long, while the server looks for more.
const STAYS_FOR: Duration = Duration::from_millis(150);
/// A standby that can't connect for this long says why.
const CONNECTS_WITHIN: Duration = Duration::from_secs(10);

/// No primary has this generation, as the placement of its server has a lower one.
const STRAY: Generation = Generation(1);
/// For the primary's process that serves this standby. Without the second one, it can hang in a write to a lost host, and
/// checkpoints then wait for it.
const SENDER_OPTIONS: &str = "-c wal_sender_timeout=5s -c tcp_user_timeout=15000";
const HOLD: &str = "select current_setting('primary_conninfo') = '' and not exists (select from pg_stat_wal_receiver) \
                    and exists (select from pg_stat_activity where backend_type = 'startup' and wait_event = 'RecoveryRetrieveRetryInterval'), \
                    pg_last_wal_replay_lsn(), pg_last_wal_receive_lsn(), pg_is_wal_replay_paused()";
const DROP_SLOTS: &str = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name ~ '^holdfast_[0-9a-f]{16}$' and not active";
/// A slot of people that is left from its time as the primary, and keeps more than 64 MiB.
const UNUSED_SLOT: &str = "select slot_name from pg_replication_slots where not active and pg_wal_lsn_diff(pg_last_wal_replay_lsn(), restart_lsn) > 2^26 limit 1";

#[derive(Default)]
pub struct State {
    /// The position, and since when the server has waited there.
    idle: Option<(u64, Instant)>,
    held: Option<u64>,
    /// What the control file says of a server that can't be asked.
    least: Option<u64>,
    has_followed: bool,
    has_dropped_slots: bool,
    connects_since: Option<Instant>,
    pub trouble: Option<String>,
}

impl Postgresql {
    /// How a standby or a tool reaches the primary. A dead one is noticed within seconds.
    pub(super) fn connection(&self, source: &Source) -> String {
        let host = source
            .address
            .rsplit_once(':')
            .map_or(source.address.as_str(), |(host, _)| host)
            .trim_matches(['[', ']']);
        format!(
            "host={host} port={} user={REPLICATION_USER} passfile={} connect_timeout=3 keepalives_idle=5 keepalives_interval=2 \
             tcp_user_timeout=15000",
            source.port,
            self.host.password_file().display()
        )
    }

    pub(super) fn slot(&self) -> String {
        self.message.as_ref().map(|message| name_of(message.orders.me)).unwrap_or_default()
    }

    /// Ends a standby that was promoted by hand. Its data is kept, and counts as that of no primary.
    pub(super) fn end_if_promoted(&mut self) -> Fallible<()> {
        if self.query("select pg_is_in_recovery()")?.concat() != ["f"] {
            return Ok(());
        }
        self.stop();
        self.dir.set_generation(STRAY)?;
        Err("this standby was promoted by hand, so it is stopped: use `holdfast workload switch` or `promote`".to_owned())
    }

    pub(super) fn final_position(&mut self) -> Fallible<Option<(u64, u64)>> {
        (self.standby.trouble, self.standby.connects_since) = (None, None);
        if self.run_as(Part::Holds)? {
            return Ok(self.ask_position()?.map(|position| (position, position)));
        }
        // Only a server that has never had a source is known to receive nothing.
        if self.is_closed() && self.standby.has_followed {
            self.stop();
        } else if self.is_closed() && self.standby.least.is_none() {
            self.standby.least = self.dir.control(&self.host)?.consistent_at;
        }
        Ok(self.standby.least.filter(|_| self.is_closed()).map(|least| (least, u64::MAX)))
    }

    fn ask_position(&mut self) -> Fallible<Option<u64>> {
        if self.standby.held.is_some() {
            return Ok(self.standby.held);
        }
        let rows = self.query(HOLD)?;
        let Some([is_idle, replayed, received, is_paused]) = rows.first().map(Vec::as_slice) else {
            return Ok(None);
        };
        if is_paused == "t" {
            self.query("select pg_wal_replay_resume()")?;
        }
        let Some(replayed) = position(replayed).filter(|_| is_idle == "t") else { return Ok(None) };
        match self.standby.idle {
            _ if position(received).is_some_and(|received| replayed >= received) => {
                self.standby.held = Some(replayed)
            }
            Some((at, since)) if at == replayed => {
                self.standby.held = (since.elapsed() >= STAYS_FOR).then_some(replayed)
            }
            _ => {
                self.standby.idle = Some((replayed, Instant::now()));
                // It wakes up, and reads what is on its disk.
                self.reload();
            }
        }
        Ok(self.standby.held)
    }

    pub(super) fn stream_from(&mut self, source: &Source) -> Fallible<Following> {
        let slot = self.slot();
        let connection =
            format!("{} application_name={slot} options='{SENDER_OPTIONS}'", self.connection(source));
        let part = Part::Follows { connection, slot };
        let is_new = part != self.config.part;
        (self.standby.idle, self.standby.held) = (None, None);
        let answers = self.run_as(part)?;
        self.standby.has_followed = true;
        let Some(server) = &self.server else { return Ok(Following::Starts) };
        if is_new {
            server.heard().stream_error.clear();
        }
        let error = server.heard().stream_error.clone();
        if error.contains("has already been removed") || error.contains("is not in this server's history") {
            return Ok(Following::Lost);
        }
        if answers && !self.standby.has_dropped_slots {
            // Those of its time as the primary would keep records for ever.
            self.standby.has_dropped_slots = self.query(DROP_SLOTS).is_ok();
        }
        if answers
            && !is_new
            && !self.query("select 1 from pg_stat_wal_receiver where status = 'streaming'")?.is_empty()
        {
            let slot = self.query(UNUSED_SLOT)?.concat().pop();
            let keeps_log = |slot| {
                format!("its replication slot {slot} isn't used, and keeps the log: drop it on this standby")
            };
            (self.standby.trouble, self.standby.connects_since) = (slot.map(keeps_log), None);
            return Ok(Following::Streams);
        }
        let is_late =
            self.standby.connects_since.get_or_insert_with(Instant::now).elapsed() >= CONNECTS_WITHIN;
        self.standby.trouble = (is_late && !error.is_empty()).then_some(error);
        Ok(if answers { Following::Connects } else { Following::Starts })
    }
}
