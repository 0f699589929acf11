//! The server as the primary: its promotion, the slots of its standbys, and the proof that one of them confirms.

use super::{
    Postgresql, STOP_WITHIN,
    accounts::Accounts,
    files::position,
    name_of,
    session::{Row, SILENT, Session},
    settings::{NOBODY, Part},
};
use crate::engine::Fallible;
use cluster_core::{
    database::duty::Lead,
    ids::NodeId,
    ledger::{Leading, Standby},
};
use std::{
    collections::BTreeMap,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// A checkpoint or the creation of a database may take this long.
const WORK_WITHIN: Duration = Duration::from_secs(3_600);
const WORK_AGAIN: Duration = Duration::from_secs(5);
const ACCOUNTS_AGAIN: Duration = Duration::from_secs(30);
/// With the time that each attempt waits, these are half a minute.
const PROBE_EVERY: Duration = Duration::from_secs(4);
const STUCK_AFTER_PROBES: u32 = 6;
/// Each change of a standby's lag is an entry of the ledger, so a small one is reported as none.
const LAG_STEP_MS: u64 = 4_000;

const STANDBYS: &str = "select slot_name, coalesce(state = 'streaming' and flush_lsn is not null, false), sync_state, flush_lsn, \
                        (extract(epoch from replay_lag) * 1000)::bigint, pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn)::bigint, \
                        wal_status = 'lost' and not active \
                        from pg_replication_slots left join pg_stat_replication on pid = active_pid \
                        where slot_name ~ '^holdfast_[0-9a-f]{16}$'";
/// The confirming standby as this session has it set, and as the WAL senders have it; and the flushed position.
const CONFIRMERS: &str = "select current_setting('synchronous_standby_names'), \
                          (select string_agg(application_name, ',') from pg_stat_replication where sync_state <> 'async'), \
                          pg_current_wal_flush_lsn()";

/// Statements that may take long, in a thread with a session of its own.
#[derive(Default)]
struct Work {
    thread: Option<JoinHandle<Fallible<()>>>,
    failed_at: Option<Instant>,
}

impl Work {
    /// Begins it unless it runs. Returns its result once.
    fn run(
        &mut self,
        port: u16,
        work: impl FnOnce(&mut Session) -> Fallible<()> + Send + 'static,
    ) -> Option<Fallible<()>> {
        if self.thread.is_none() && self.failed_at.is_none_or(|at| at.elapsed() >= WORK_AGAIN) {
            self.thread = Some(thread::spawn(move || work(Session::at(port)?.within(WORK_WITHIN))));
        }
        let result = self
            .thread
            .take_if(|thread| thread.is_finished())?
            .join()
            .unwrap_or_else(|_| Err("a thread has failed".into()));
        self.failed_at = result.is_err().then(Instant::now);
        Some(result)
    }

    fn checkpoint(&mut self, port: u16) -> bool {
        matches!(self.run(port, |session| session.query("checkpoint").map(drop)), Some(Ok(())))
    }
}

#[derive(Default)]
pub struct State {
    pub is_promoted: bool,
    pub answered_at: Option<Instant>,
    pub trouble: Option<String>,
    /// It has written the checkpoint for a switch.
    pub is_prepared: bool,
    preparation: Work,
    probed_at: Option<Instant>,
    /// The attempts to connect that got no answer, in a row.
    silent_probes: u32,
    is_asked: bool,
    /// The password for standbys, until the ledger has one.
    secret: String,
    accounts: Option<Accounts>,
    made_at: Option<Instant>,
    /// The accounts that are being made, and the thread that makes them.
    making: (Option<Accounts>, Work),
    is_source: bool,
    first_checkpoint: Work,
    /// All backends know that commits wait for a standby. A checkpoint proves it, as the checkpointer tells them.
    commits_wait: bool,
    proof: Work,
    /// The round that is being carried out, and the position that its standby must have stored.
    target: Option<(u64, u64)>,
    round: u64,
}

impl State {
    /// An attempt that has failed is over.
    pub const fn is_making_accounts(&self) -> bool {
        self.making.0.is_some() && self.trouble.is_none()
    }
}

impl Postgresql {
    pub(super) fn advance_primary(&mut self, lead: &Lead) -> Fallible<Option<Leading>> {
        let Some(orders) = self.message.as_ref().map(|message| message.orders.clone()) else {
            return Ok(None);
        };
        let confirmer =
            lead.confirmer.map(name_of).or(orders.spec.strict.then(|| NOBODY.to_owned())).unwrap_or_default();
        if confirmer.is_empty() {
            (self.primary.commits_wait, self.primary.proof) = (false, Work::default());
        }
        if !self
            .run_as(Part::Leads { confirmer: confirmer.clone(), is_promoted: self.primary.is_promoted })?
        {
            return self.promote_if_closed().map(|()| None);
        }
        if !self.primary.is_promoted {
            self.promote(&confirmer, &orders.others)?;
            return Ok(None);
        }
        // The first clients need their users, but one that can't be created must not keep out the others.
        let has_accounts = self.make_accounts() || self.primary.trouble.is_some();
        if (orders.secret.is_empty() || lead.may_create || lead.restores.is_some()) && !has_accounts {
            return Ok(None);
        }
        let state = &mut self.primary;
        state.is_prepared =
            lead.prepares_switch && (state.is_prepared || state.preparation.checkpoint(self.host.port));
        let rows = self.query(STANDBYS)?;
        self.fit_slots(&rows, &orders.others)?;
        // A standby may fail to log in because its user was altered, so the accounts are set again.
        if rows.iter().any(|row| row[1] != "t")
            && self.primary.made_at.is_some_and(|at| at.elapsed() >= ACCOUNTS_AGAIN)
        {
            (self.primary.accounts, self.primary.made_at) = (None, None);
        }
        if !self.primary.is_source {
            self.primary.is_source = self.primary.first_checkpoint.checkpoint(self.host.port);
        }
        if self.primary.round != lead.round && self.is_in_force(lead, &confirmer, &rows)? {
            self.primary.round = lead.round;
        }
        Ok(Some(Leading {
            round: self.primary.round,
            is_source: self.primary.is_source,
            is_prepared: self.primary.is_prepared,
            standbys: standbys(&rows, &orders.others),
            secret: if orders.secret.is_empty() { self.primary.secret.clone() } else { String::new() },
        }))
    }

    fn promote_if_closed(&mut self) -> Fallible<()> {
        if self.is_closed() && !self.config.is_unread && !self.primary.is_asked {
            let file = self.host.path.join("promote");
            std::fs::write(&file, "").map_err(|error| format!("{}: {error}", file.display()))?;
            self.server.iter().for_each(|server| server.signal(libc::SIGUSR1));
            self.primary.is_asked = true;
        }
        Ok(())
    }

    /// Whether the primary lets nobody in, while a standby could take over. Attempts are counted rather than time, which
    /// also passes while this process is paused. A refusal is an answer.
    pub(super) fn is_stuck(&mut self) -> bool {
        let has_successor = matches!(&self.config.part, Part::Leads { confirmer, .. } if !["", NOBODY].contains(&confirmer.as_str()));
        let state = &mut self.primary;
        if state.answered_at.is_some()
            && has_successor
            && state.probed_at.is_none_or(|at| at.elapsed() >= PROBE_EVERY)
        {
            let is_silent = Session::open(&self.host).is_err_and(|why| why.starts_with(SILENT));
            (state.silent_probes, state.probed_at) =
                (if is_silent { state.silent_probes + 1 } else { 0 }, Some(Instant::now()));
        }
        state.silent_probes >= STUCK_AFTER_PROBES
    }

    fn promote(&mut self, confirmer: &str, others: &[NodeId]) -> Fallible<()> {
        let rows = self.query("select pg_is_in_recovery(), current_setting('synchronous_standby_names')")?;
        let Some([is_standby, named]) = rows.first().map(Vec::as_slice) else { return Ok(()) };
        if is_standby == "f" {
            self.primary.is_promoted = true;
            // Only a primary can start with less than its control file has.
            if self.config.is_raised {
                self.session = None;
                self.server.take().into_iter().for_each(|server| server.stop(STOP_WITHIN));
            }
        } else if named == confirmer && !self.primary.is_asked {
            self.query("select pg_wal_replay_resume()")?;
            // They keep what the standbys need from before the promotion.
            let known = self.query("select slot_name from pg_replication_slots")?;
            self.create_slots(&known, others)?;
            self.query("select pg_promote(false)")?;
            self.primary.is_asked = true;
        }
        Ok(())
    }

    fn create_slots(&mut self, known: &[Row], others: &[NodeId]) -> Fallible<()> {
        for name in
            others.iter().map(|node| name_of(*node)).filter(|name| known.iter().all(|row| row[0] != *name))
        {
            self.query(&format!("select pg_create_physical_replication_slot('{name}', true)"))?;
        }
        Ok(())
    }

    /// A slot that has lost its records is dropped, and made anew in the next step.
    fn fit_slots(&mut self, rows: &[Row], others: &[NodeId]) -> Fallible<()> {
        for row in
            rows.iter().filter(|row| row[6] == "t" || others.iter().all(|node| name_of(*node) != row[0]))
        {
            self.query(&format!("select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = '{}' and not active", row[0]))?;
        }
        self.create_slots(rows, others)
    }

    /// Returns whether they were made at least once.
    fn make_accounts(&mut self) -> bool {
        let (Some(message), state) = (&self.message, &mut self.primary) else { return false };
        if state.secret.is_empty() {
            state.secret = format!("{:032x}", rand::random::<u128>());
        }
        let wanted = Accounts::of(message, &state.secret);
        if state.accounts.as_ref() != Some(&wanted) || state.making.0.is_some() {
            let accounts = state.making.0.get_or_insert(wanted).clone();
            if let Some(result) = state.making.1.run(self.host.port, move |session| accounts.make(session)) {
                let made = state.making.0.take().filter(|_| result.is_ok());
                state.trouble = result.err().or_else(|| made.as_ref()?.unreadable());
                (state.accounts, state.made_at) = (made, Some(Instant::now()));
            }
        }
        state.accounts.is_some()
    }

    /// Whether commits wait for the round's standby alone, and it has every commit that didn't.
    fn is_in_force(&mut self, lead: &Lead, confirmer: &str, standbys: &[Row]) -> Fallible<bool> {
        if lead.confirmer.is_none() {
            return Ok(true);
        }
        let rows = self.query(CONFIRMERS)?;
        let Some([named, confirming, flushed]) = rows.first().map(Vec::as_slice) else { return Ok(false) };
        let state = &mut self.primary;
        if named != confirmer || confirming != confirmer {
            return Ok(false);
        }
        if !state.commits_wait {
            state.commits_wait = state.proof.checkpoint(self.host.port);
            return Ok(false);
        }
        let known = state.target.filter(|(round, _)| *round == lead.round);
        state.target = known.or(position(flushed).map(|flushed| (lead.round, flushed)));
        let stored = standbys
            .iter()
            .find(|row| row[0] == confirmer && row[2] == "sync")
            .and_then(|row| position(&row[3]));
        Ok(stored.zip(state.target).is_some_and(|(stored, (_, target))| stored >= target))
    }
}

fn standbys(rows: &[Row], others: &[NodeId]) -> BTreeMap<NodeId, Standby> {
    let standby = |row: &Row| {
        let [lag_ms, kept_bytes] = [&row[4], &row[5]].map(|text| text.parse::<u64>().unwrap_or(0));
        let steps = (lag_ms / LAG_STEP_MS).checked_ilog2().map_or(0, |power| 1 << power);
        Standby { streams: row[1] == "t", lag_ms: steps * LAG_STEP_MS, kept_bytes: kept_bytes >> 30 << 30 }
    };
    let row_of = |node: NodeId| rows.iter().find(|row| row[0] == name_of(node));
    others.iter().map(|node| (*node, row_of(*node).map(standby).unwrap_or_default())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_changes_of_a_standby_are_no_news() {
        let seen = |lag_ms: &str, kept: &str| {
            let row =
                [&name_of(NodeId(2)), "t", "sync", "0/1", lag_ms, kept, "f"].map(str::to_owned).to_vec();
            let standby = standbys(&[row], &[NodeId(2), NodeId(3)])[&NodeId(2)];
            (standby.lag_ms, standby.kept_bytes >> 30)
        };
        assert_eq!(
            [seen("", ""), seen("3999", "-8"), seen("40000", "3300000000")],
            [(0, 0), (0, 0), (32_000, 3)]
        );
    }
}
