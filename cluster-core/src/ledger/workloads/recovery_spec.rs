//! The part of a workload's specification that says how an instance is stopped, and what follows its end.

use super::spec::Kind;
use crate::ledger::is_default;
use serde::{Deserialize, Serialize};

/// The time between the stop signal and SIGKILL, unless the file, the unit or the image names one.
pub const STOP_TIMEOUT_MS: u64 = 10_000;
/// The same for a planned stop of a process, which may have to save its state. systemd gives a service as much.
const PLANNED_STOP_MS: u64 = 90_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverySpec {
    pub restart_attempts: u32,
    pub restart_window_ms: u64,
    pub backoff_min_ms: u64,
    pub backoff_max_ms: u64,
    pub migrate: bool,
    pub stop_timeout_ms: u64,
    pub isolation_grace_ms: u64,
    /// Whether an instance runs on while its node is cut off (`on_isolation = "keep"`, the default for replicas and
    /// daemons). Never for singletons and jobs.
    pub keep_on_isolation: bool,
    /// Whether the newest snapshot is restored when restarts don't help.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restore: Restore,
    /// Whether a cause that is clear decides what is tried next.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub trust_diagnosis: bool,
    /// How long a host must be lost before the instance starts elsewhere. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub move_after: MoveAfter,
    /// How long it may wait frozen for its lease. `None`: `FREEZE_FOR_MS`. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub freeze_for_ms: Option<u64>,
    /// The file asks for `STOP_TIMEOUT_MS`, whatever the unit or the image says. From feature level 3 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop_timeout_is_set: bool,
    /// `None`: the signal of the unit or the image, otherwise SIGTERM.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop_signal: Option<StopSignal>,
    /// Whether all processes get the stop signal at once. `None`: as the unit says, otherwise the main process first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop_all: Option<bool>,
    /// Exit code 0 ends an instance of a service for good (`restart.on = "failure"`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart_on_failure_only: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveAfter {
    /// 5 minutes with data, since a server takes minutes to boot; 1 minute for jobs; otherwise at once.
    #[default]
    Usual,
    /// Milliseconds.
    Lost(u64),
    /// Only once the host is known to be off.
    ConfirmedOff,
}

/// A signal that asks a process to end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopSignal {
    #[default]
    Term,
    Int,
    Quit,
    Hup,
    Usr1,
    Usr2,
    Winch,
    Abrt,
    Kill,
}

impl StopSignal {
    pub const ALL: [Self; 9] = [
        Self::Term,
        Self::Int,
        Self::Quit,
        Self::Hup,
        Self::Usr1,
        Self::Usr2,
        Self::Winch,
        Self::Abrt,
        Self::Kill,
    ];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Term => "SIGTERM",
            Self::Int => "SIGINT",
            Self::Quit => "SIGQUIT",
            Self::Hup => "SIGHUP",
            Self::Usr1 => "SIGUSR1",
            Self::Usr2 => "SIGUSR2",
            Self::Winch => "SIGWINCH",
            Self::Abrt => "SIGABRT",
            Self::Kill => "SIGKILL",
        }
    }

    /// Reads a name in any case, with or without `SIG`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let is_it = |full: &str| full.eq_ignore_ascii_case(name) || full[3..].eq_ignore_ascii_case(name);
        Self::ALL.into_iter().find(|signal| is_it(signal.name()))
    }
}

const fn yes() -> bool {
    true
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_yes(value: &bool) -> bool {
    *value
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restore {
    #[default]
    Never,
    BeforeMigrate,
    AfterMigrate,
}

impl RecoverySpec {
    /// What applies where a workload says nothing. Replicas keep running on an isolated node.
    #[must_use]
    pub fn default_for(kind: Kind) -> Self {
        Self {
            // A job may have done a part of its work, such as sending invoices.
            restart_attempts: if matches!(kind, Kind::Once | Kind::Cron) { 0 } else { 3 },
            restart_window_ms: 300_000,
            backoff_min_ms: 500,
            backoff_max_ms: 30_000,
            migrate: true,
            stop_timeout_ms: STOP_TIMEOUT_MS,
            isolation_grace_ms: 0,
            keep_on_isolation: matches!(kind, Kind::Replicas | Kind::Daemon),
            restore: Restore::Never,
            trust_diagnosis: true,
            move_after: MoveAfter::Usual,
            freeze_for_ms: None,
            stop_timeout_is_set: false,
            stop_signal: None,
            stop_all: None,
            restart_on_failure_only: false,
        }
    }

    /// The stop timeout that the file names. It takes precedence over that of a unit or an image.
    #[must_use]
    pub fn own_stop_timeout_ms(&self) -> Option<u64> {
        (self.stop_timeout_is_set || self.stop_timeout_ms != STOP_TIMEOUT_MS).then_some(self.stop_timeout_ms)
    }

    #[must_use]
    pub fn planned_stop_of_process_ms(&self) -> u64 {
        self.own_stop_timeout_ms().unwrap_or(PLANNED_STOP_MS)
    }
}
