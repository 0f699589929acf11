//! The server as a standby: it follows a primary, or holds its position.

mod follow;
mod hold;

use super::{
    Postgresql,
    control::Phase,
    error::{Error, Result},
    name_of, process_tree,
};
use crate::background::is_over;
use cluster_core::ids::Generation;
use std::time::{Duration, Instant};

/// No primary has this generation, as the placement of its server has a lower one.
const STRAY: Generation = Generation(1);
const SAMPLE_EVERY: Duration = Duration::from_millis(500);
/// A replay that has slept through this many samples has reached the end of its WAL.
const IDLE_SAMPLES: u32 = 5;

/// What is known of one run of a standby.
#[derive(Default)]
pub struct State {
    hold: hold::State,
    /// Set while it is to follow.
    follow: Option<follow::State>,
    has_followed: bool,
    replay: ReplayWatch,
}

#[derive(Default)]
struct ReplayWatch {
    sampled_at: Option<Instant>,
    ticks: Option<u64>,
    idle_samples: u32,
}

impl State {
    pub fn problem(&self) -> Option<String> {
        self.follow.as_ref()?.problem.as_ref().map(ToString::to_string)
    }
}

impl Postgresql {
    pub(super) fn slot(&self) -> String {
        name_of(self.message.orders.me)
    }

    /// Stops a standby that was promoted by hand. Its data is kept, and descends from no primary.
    pub(super) fn stop_if_promoted(&mut self) -> Result<()> {
        if self.session()?.value("pg_is_in_recovery()")? {
            return Ok(());
        }
        self.stop_server();
        self.dir.set_generation(STRAY)?;
        Err(Error::PromotedByHand)
    }

    /// Whether the standby has replayed all that it has, and still admits nobody. That happens while its WAL doesn't
    /// name all running transactions, as after a crash during one with more than 64 subtransactions.
    pub(super) fn is_closed(&mut self) -> bool {
        let Some(server) = self.server.as_ref().filter(|_| self.phase() == Phase::Closed) else {
            return false;
        };
        let replay = &mut self.standby.replay;
        if is_over(replay.sampled_at, SAMPLE_EVERY) {
            let ticks = process_tree::ticks_of_sleeping_replay(server.process.id());
            let is_idle = ticks.is_some() && ticks == replay.ticks;
            replay.idle_samples = if is_idle { replay.idle_samples + 1 } else { 0 };
            replay.ticks = ticks;
            replay.sampled_at = Some(Instant::now());
        }
        let is_closed = replay.idle_samples >= IDLE_SAMPLES;
        if is_closed {
            self.last_exit = None;
        }
        is_closed
    }
}
