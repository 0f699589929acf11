//! Proves that commits wait for the standby that the ledger has chosen, and that this standby has every earlier commit.

use super::{checkpoint::Checkpoint, standbys::Standbys};
use crate::postgresql::{error::Result, name_of, session::Session, wal::Lsn};
use cluster_core::database::duty::Lead;
use serde::Deserialize;
use std::path::Path;

const SETTING: &str = "
    select current_setting('synchronous_standby_names') as named,
           array(select application_name from pg_stat_get_wal_senders() join pg_stat_get_activity(null) using (pid)
                 where sync_state <> 'async') as synchronous,
           pg_current_wal_flush_lsn() as flushed";

#[derive(Deserialize)]
struct Setting {
    /// The confirming standby as this session has it set.
    named: String,
    /// The same as the WAL senders have it.
    synchronous: Vec<String>,
    flushed: Lsn,
}

/// What the standby of a round must have stored.
#[derive(Clone, Copy)]
struct Target {
    round: u64,
    position: Lsn,
}

#[derive(Default)]
pub struct Confirmation {
    /// The checkpointer tells all backends that commits wait, so a checkpoint proves that they know it.
    commits_wait: Checkpoint,
    target: Option<Target>,
    proven_round: u64,
}

impl Confirmation {
    pub const fn round(&self) -> u64 {
        self.proven_round
    }

    pub fn note_commits_do_not_wait(&mut self) {
        self.commits_wait = Checkpoint::default();
    }

    pub fn step(
        &mut self,
        session: &mut Session,
        socket: &Path,
        lead: &Lead,
        standbys: &Standbys,
    ) -> Result<()> {
        let Some(node) = lead.confirmer.filter(|_| self.proven_round != lead.round) else {
            self.proven_round = lead.round;
            return Ok(());
        };
        // 1. No other standby can confirm a commit any more.
        let setting: Setting = session.row(SETTING)?;
        if setting.named != name_of(node) || setting.synchronous != [name_of(node)] {
            return Ok(());
        }
        // 2. No commit is confirmed without a standby any more.
        if !self.commits_wait.is_done() {
            self.commits_wait.step(socket);
            return Ok(());
        }
        // 3. The standby has stored all that was confirmed before.
        self.target.take_if(|target| target.round != lead.round);
        let target = self.target.get_or_insert(Target { round: lead.round, position: setting.flushed });
        if standbys.confirmed_by(node).is_some_and(|stored| stored >= target.position) {
            self.proven_round = lead.round;
        }
        Ok(())
    }
}
