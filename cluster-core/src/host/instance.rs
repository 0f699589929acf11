//! The record of one instance, and the changes of its state.
//!
//! ```text
//! Waiting → Installing → Launched → Running → Draining → Stopping → (exit)
//! ```
//!
//! A stop or an exit may skip the states in between. An exit that isn't proven leads to `Unproven`.

use super::{Key, health::Health, memory_kills::Kills, servers::Server};
use crate::{
    ids::LeaseEpoch,
    ledger::RecoverySpec,
    text::Text,
    time::{Instant, WallTime},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub pid: u32,
    pub started_at: WallTime,
    /// Its guard can prove that all of its processes are gone.
    pub is_confined: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// For the `conditions` of a start.
    Waiting {
        since: Instant,
        has_proposed_ports: bool,
    },
    Installing,
    /// Its guard runs the steps before the start, or hasn't answered this agent yet.
    Launched,
    Running {
        process: Process,
        paused_since: Option<Instant>,
    },
    /// It has left addresses, names and lists, and serves until its clients have noticed.
    Draining {
        process: Process,
        until: Instant,
    },
    Stopping {
        process: Option<Process>,
    },
    /// Its guard has exited, and this may be left of it.
    Unproven {
        left: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Provenance {
    /// This agent starts it, with the data in this directory.
    Started {
        data_path: Option<String>,
    },
    /// An earlier agent has started it. It isn't known what its checks have said.
    Adopted,
    Surplus,
    /// See `Found::Unreadable`.
    Unreadable {
        note: Text,
        may_run_elsewhere: bool,
    },
}

#[derive(Debug)]
pub(super) struct Instance {
    /// `None`: it is surplus, or unidentified.
    pub key: Option<Key>,
    pub origin: Provenance,
    state: State,
    /// Its guard freezes it without this lease.
    pub pauses_without: Option<LeaseEpoch>,
    /// The newest settings for the stop of a process. They may be newer than the version that it runs.
    pub stop_settings: Option<RecoverySpec>,
    pub health: Health,
    pub kills: Kills,
    pub server: Server,
}

impl State {
    const fn rank(&self) -> u8 {
        match self {
            Self::Waiting { .. } => 0,
            Self::Installing => 1,
            Self::Launched => 2,
            Self::Running { .. } => 3,
            Self::Draining { .. } => 4,
            Self::Stopping { .. } => 5,
            Self::Unproven { .. } => 6,
        }
    }
}

impl Instance {
    pub fn new(key: Option<Key>, origin: Provenance, state: State) -> Self {
        Self {
            key,
            origin,
            state,
            pauses_without: None,
            stop_settings: None,
            health: Health::default(),
            kills: Kills::default(),
            server: Server::default(),
        }
    }

    pub const fn state(&self) -> &State {
        &self.state
    }

    pub fn enter(&mut self, next: State) {
        assert!(
            next.rank() >= self.state.rank(),
            "an instance never goes back from {:?} to {next:?}",
            self.state
        );
        assert!(self.is_launched() || next.rank() <= self.state.rank() + 1, "a start skips no step");
        self.state = next;
    }

    /// Whether it has, or had, a guard.
    pub const fn is_launched(&self) -> bool {
        !matches!(self.state, State::Waiting { .. } | State::Installing)
    }

    /// Its state file can't be read, so it may run in any slot.
    pub const fn is_unidentified(&self) -> bool {
        self.key.is_none() && matches!(self.origin, Provenance::Unreadable { .. })
    }

    pub const fn process(&self) -> Option<Process> {
        match self.state {
            State::Running { process, .. } | State::Draining { process, .. } => Some(process),
            State::Stopping { process } => process,
            State::Waiting { .. } | State::Installing | State::Launched | State::Unproven { .. } => None,
        }
    }

    /// Its process, unless it is being stopped.
    pub const fn running(&self) -> Option<Process> {
        if let State::Running { process, .. } = self.state { Some(process) } else { None }
    }

    pub const fn paused_since(&self) -> Option<Instant> {
        if let State::Running { paused_since, .. } = self.state { paused_since } else { None }
    }

    pub const fn is_draining(&self) -> bool {
        matches!(self.state, State::Draining { .. })
    }

    pub const fn serves(&self) -> bool {
        self.health.is_healthy() && matches!(self.state, State::Running { paused_since: None, .. })
    }

    /// Whether an earlier agent has started it, and its guard's state isn't read yet.
    pub const fn is_being_adopted(&self) -> bool {
        matches!((&self.origin, &self.state), (Provenance::Adopted, State::Launched))
    }
}
