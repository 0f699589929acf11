//! Types that the agent and its guards exchange: the specification of a run, and its events.
//!
//! A guard outlives the agent that started it, so the serialized types are stable formats. Fields can be added, but
//! never change their meaning. `state::VERSION` is the version of these formats.

use cluster_core::{
    ids::{BootId, Generation, InstanceId, LeaseEpoch},
    instance::Outcome,
    ledger::{RecoverySpec, Resources, Secret, StopSignal},
    text::Text,
    time::{WallTime, span, span_of},
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::{collections::BTreeMap, fmt, time::Duration};

/// The longest name of a workload. A name must fit into a file name.
const MAX_NAME_BYTES: usize = 128;

/// One run of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardSpec {
    pub instance: InstanceId,
    pub workload: String,
    pub index: u32,
    pub generation: Generation,
    /// The guard accepts only deadlines of this epoch and this boot. With epoch zero, the workload needs no lease.
    pub epoch: LeaseEpoch,
    pub boot: BootId,
    /// The version of the workload's definition.
    pub version: u64,
    /// The node's name and the local agent's address. The guard only passes them to the workload.
    pub node: String,
    pub agent_addr: String,
    pub command: Vec<String>,
    pub env: BTreeMap<String, String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// Time between the stop signal and SIGKILL when the workload is stopped.
    pub stop_timeout_ms: u64,
    /// How long before the end of the lease the workload gets the stop signal. 0: no signal.
    pub isolation_grace_ms: u64,
    /// The length of a lease. The guard caps deadlines that are further ahead, unless the page names a longer lease.
    pub lease_ms: u64,
    pub logs: LogLimits,
    #[serde(default)]
    pub origin: OutputSource,
    /// Variables whose values the guard reads when it starts the workload. They are never in a file of the agent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, Secret>,
    #[serde(default)]
    pub resources: Resources,
    #[serde(default)]
    pub steps: Steps,
    /// Control groups outside of the guard's process tree in which another program runs the workload, such as a Docker
    /// engine. Paths below the root of the cgroup2 hierarchy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outside: Vec<String>,
    /// Exit code 0 is the end of its work, and no failure.
    #[serde(default)]
    pub completes: bool,
    /// How long the workload may wait frozen for its lease. 0: it is killed at the deadline.
    #[serde(default)]
    pub freeze_for_ms: u64,
    /// The process id of an agent that the workload must not outlive. Set with `--dev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ends_with: Option<u32>,
    /// The primary group of the workload, if it isn't that of its user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// `None`: the process group of the guard's child gets SIGTERM, whatever the agent says later. That is for client
    /// processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_method: Option<StopMethod>,
    /// The workload starts without a lease, and asks for one when it needs it. See `role_lease`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub asks_for_lease: bool,
    /// The workload runs only while this is mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeMount>,
    /// The same for the volumes of other workloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_volumes: Vec<VolumeMount>,
    /// The workload mounts file systems for the host. So it stays in the host's mount namespace, with the host's /proc.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shares_mounts: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMount {
    /// That of the volume's server.
    pub socket: PathBuf,
    /// The block device that must be mounted at `path`.
    pub device: PathBuf,
    pub path: PathBuf,
}

impl VolumeMount {
    /// The name of the socket of the volume's I/O process, beside that of the server.
    pub const IO_SOCKET: &str = "io.sock";
}

/// How a workload is asked to end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopMethod {
    pub signal: StopSignal,
    /// Whether all processes get the signal. Otherwise the main process gets it, and the others get SIGTERM once that
    /// has ended.
    pub all: bool,
}

impl StopMethod {
    /// The bit of `all` in the value of `sys::SET_STOP_METHOD`. The lower bits are the number of the signal.
    const ALL: i32 = 1 << 8;

    #[must_use]
    pub fn of(recovery: &RecoverySpec) -> Self {
        Self { signal: recovery.stop_signal.unwrap_or_default(), all: recovery.stop_all.unwrap_or(false) }
    }

    #[must_use]
    pub const fn signal_number(self) -> i32 {
        match self.signal {
            StopSignal::Term => libc::SIGTERM,
            StopSignal::Int => libc::SIGINT,
            StopSignal::Quit => libc::SIGQUIT,
            StopSignal::Hup => libc::SIGHUP,
            StopSignal::Usr1 => libc::SIGUSR1,
            StopSignal::Usr2 => libc::SIGUSR2,
            StopSignal::Winch => libc::SIGWINCH,
            StopSignal::Abrt => libc::SIGABRT,
            StopSignal::Kill => libc::SIGKILL,
        }
    }

    /// The value of `sys::SET_STOP_METHOD`.
    #[must_use]
    pub const fn encode(self) -> i32 {
        self.signal_number() | if self.all { Self::ALL } else { 0 }
    }

    /// `None` for a signal that only a later release knows.
    #[must_use]
    pub fn decode(value: i32) -> Option<Self> {
        let all = value & Self::ALL != 0;
        StopSignal::ALL.into_iter().map(|signal| Self { signal, all }).find(|method| method.encode() == value)
    }
}

/// Commands that the guard runs around the workload, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Steps {
    /// If one fails, the workload isn't started.
    pub before_start: Vec<Step>,
    /// If one fails, the workload is ended.
    pub after_start: Vec<Step>,
    /// Before the workload is asked to end.
    pub before_stop: Vec<Step>,
    /// After the workload has ended, unless the lease ended.
    pub after_stop: Vec<Step>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Step {
    /// For messages, such as `pre_start`.
    pub name: String,
    pub command: Vec<String>,
    /// The step is killed after this time, and counts as failed.
    pub timeout_ms: u64,
    /// Whether it runs as the guard's user, and not as that of the workload.
    pub privileged: bool,
    /// Variables beside those of the workload.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Variables of the guard's own environment that the step gets as well.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inherit: Vec<String>,
    /// A step after the end is skipped unless the workload was asked to stop.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_if_asked: bool,
}

/// Output kept of a slot: the newest `segments` files of at most `segment_bytes` each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLimits {
    pub segment_bytes: u64,
    pub segments: u32,
}

impl Default for LogLimits {
    fn default() -> Self {
        Self { segment_bytes: 4 << 20, segments: 2 }
    }
}

/// Where the output of a run comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OutputSource {
    /// When the workload was created: another one of the same name may have been deleted before. Zero if an older agent
    /// started the run.
    pub created_at: WallTime,
    /// The host's journal has this output, too: systemd runs the workload.
    pub in_journal: bool,
}

/// Why a specification can't be run. The message names the key in the workload's file and says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    #[error(
        "workload \"{0}\": a name is 1 to {MAX_NAME_BYTES} letters, digits, '-', '_' or '.', and starts with a letter or digit"
    )]
    Name(String),
    #[error("workload.{0}.exec.command is empty: name the program to run")]
    NoCommand(String),
    #[error(
        "workload.{workload}.exec.{key} contains a zero byte, which can't be passed to a process: remove it"
    )]
    ZeroByte { workload: String, key: &'static str },
    #[error(
        "workload.{workload}.exec.env: \"{name}\" isn't a valid variable name: use a name without '=' that \
         isn't empty"
    )]
    VariableName { workload: String, name: String },
    #[error("workload \"{workload}\": its {step} hook has no command: name the program to run")]
    NoStepCommand { workload: String, step: String },
    #[error(
        "workload \"{workload}\": the command of its {step} hook contains a zero byte, which can't be passed to a process: remove it"
    )]
    ZeroByteInStep { workload: String, step: String },
    #[error("a lease of {} leaves no time to run: guards kill {} before its end", span(*.lease_ms), span_of(*.margin))]
    Lease { lease_ms: u64, margin: Duration },
}

impl GuardSpec {
    /// The variables of the agent's environment that the guard needs.
    pub fn inherited_variables(&self) -> impl Iterator<Item = &String> {
        let Steps { before_start, after_start, before_stop, after_stop } = &self.steps;
        let steps = [before_start, after_start, before_stop, after_stop].into_iter().flatten();
        let secrets = self.secrets.values().filter_map(|secret| match secret {
            Secret::Env(name) => Some(name),
            Secret::File(_) | Secret::Cluster(_) => None,
        });
        secrets.chain(steps.flat_map(|step| &step.inherit))
    }

    /// The lease of its start, if the workload is paused without it.
    #[must_use]
    pub fn pauses_without(&self) -> Option<LeaseEpoch> {
        (self.freeze_for_ms > 0 && !self.asks_for_lease).then_some(self.epoch)
    }

    /// The variables by which a workload knows its instance.
    #[must_use]
    pub fn instance_variables(&self) -> [(String, String); 6] {
        [
            ("HOLDFAST_WORKLOAD".into(), self.workload.clone()),
            ("HOLDFAST_INSTANCE".into(), self.instance.to_string()),
            ("HOLDFAST_INDEX".into(), self.index.to_string()),
            ("HOLDFAST_NODE".into(), self.node.clone()),
            ("HOLDFAST_GENERATION".into(), self.generation.to_string()),
            ("HOLDFAST_ADDR".into(), self.agent_addr.clone()),
        ]
    }

    /// Finds errors that don't depend on the machine.
    pub fn check(&self) -> Result<(), SpecError> {
        let name = &self.workload;
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
        let starts_well = name.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric());
        if !starts_well || name.len() > MAX_NAME_BYTES || !name.bytes().all(allowed) {
            return Err(SpecError::Name(name.clone()));
        }
        let workload = || name.clone();
        if self.command.first().is_none_or(String::is_empty) {
            return Err(SpecError::NoCommand(workload()));
        }
        let zero = |text: &String| text.contains('\0');
        let keys = [
            ("command", self.command.iter().any(zero)),
            ("env", self.env.iter().any(|(name, value)| zero(name) || zero(value))),
            ("env", self.secrets.keys().any(zero)),
            ("user", self.user.iter().any(zero)),
            ("group", self.group.iter().any(zero)),
            ("working_dir", self.working_dir.iter().any(zero)),
        ];
        if let Some((key, _)) = keys.into_iter().find(|&(_, bad)| bad) {
            return Err(SpecError::ZeroByte { workload: workload(), key });
        }
        if let Some(bad) =
            self.env.keys().chain(self.secrets.keys()).find(|name| name.is_empty() || name.contains('='))
        {
            return Err(SpecError::VariableName { workload: workload(), name: bad.clone() });
        }
        let Steps { before_start, after_start, before_stop, after_stop } = &self.steps;
        for Step { name: step, command, .. } in
            [before_start, after_start, before_stop, after_stop].into_iter().flatten()
        {
            let step = step.clone();
            if command.first().is_none_or(String::is_empty) {
                return Err(SpecError::NoStepCommand { workload: workload(), step });
            }
            if command.iter().any(zero) {
                return Err(SpecError::ZeroByteInStep { workload: workload(), step });
            }
        }
        let margin = cluster_core::lease::KILL_BEFORE;
        if Duration::from_millis(self.lease_ms) <= margin {
            return Err(SpecError::Lease { lease_ms: self.lease_ms, margin });
        }
        Ok(())
    }
}

/// The PID namespace that confines the workload's process tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Namespace {
    /// A PID namespace. Its init dies with the guard, and all its processes die with the init.
    Pid,
    /// A PID namespace inside a user namespace, which an unprivileged user may create. Setuid programs don't work in
    /// it.
    UserAndPid,
    /// No namespace. A process that detaches itself can survive if its guard is killed.
    None,
}

/// How an instance's process tree is confined, so that it dies with its guard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confinement {
    pub namespace: Namespace,
    /// The directory of the tree's cgroup, if it has one.
    pub cgroup: Option<String>,
    /// The directories of further cgroups, which limit its resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<String>,
    /// What couldn't be set up and why, one sentence each.
    pub missing: Vec<String>,
}

impl Confinement {
    #[must_use]
    pub fn is_confined(&self) -> bool {
        self.namespace != Namespace::None
    }
}

impl fmt::Display for Confinement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.namespace {
            Namespace::Pid => "PID namespace",
            Namespace::UserAndPid => "PID namespace inside a user namespace",
            Namespace::None => "unconfined",
        })?;
        if self.cgroup.is_some() {
            f.write_str(", cgroup")?;
        }
        Ok(())
    }
}

/// Events that the supervisor sends to the agent. An instance has at most one `Started`, then one or two `Ended`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GuardEvent {
    Started {
        instance: InstanceId,
        /// The process id on the host.
        pid: u32,
        started_at: WallTime,
        confinement: Confinement,
    },
    /// The instance has ended. If `confirmed`, its process tree is proven empty, and this is on disk. If the proof
    /// takes long, an unconfirmed event comes first, and a confirmed one follows. If there can be no proof, the end
    /// stays unconfirmed.
    Ended {
        instance: InstanceId,
        outcome: Outcome,
        confirmed: bool,
        /// The processes that are left, if the end isn't confirmed. For people; empty if none is found.
        left: String,
        /// Long ago if no agent ran then. `None` if it isn't known.
        ended_at: Option<WallTime>,
        /// The last lines of the workload's output that say something, oldest first.
        last_lines: Vec<Text>,
    },
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn example() -> GuardSpec {
        GuardSpec {
            instance: InstanceId(1),
            workload: "web".into(),
            index: 0,
            generation: Generation(7),
            epoch: LeaseEpoch(3),
            boot: BootId(9),
            version: 1,
            node: "n1".into(),
            agent_addr: "127.0.0.1:7400".into(),
            command: vec!["/bin/true".into()],
            env: BTreeMap::new(),
            user: None,
            working_dir: None,
            stop_timeout_ms: 10_000,
            isolation_grace_ms: 0,
            lease_ms: 2_000,
            logs: LogLimits::default(),
            origin: OutputSource::default(),
            secrets: BTreeMap::new(),
            resources: Resources::default(),
            steps: Steps::default(),
            outside: Vec::new(),
            completes: false,
            freeze_for_ms: 0,
            ends_with: None,
            group: None,
            stop_method: None,
            asks_for_lease: false,
            volume: None,
            used_volumes: Vec::new(),
            shares_mounts: false,
        }
    }

    #[test]
    fn a_stop_method_fits_into_the_value_of_a_signal() {
        for signal in StopSignal::ALL {
            for method in [false, true].map(|all| StopMethod { signal, all }) {
                assert_eq!(StopMethod::decode(method.encode()), Some(method));
            }
        }
        assert_eq!(StopMethod { signal: StopSignal::Quit, all: true }.encode(), 259);
        assert_eq!(StopMethod::decode(libc::SIGSEGV), None);
    }

    #[test]
    fn names_the_key_that_is_wrong() {
        let with = |change: fn(&mut GuardSpec)| {
            let mut spec = example();
            change(&mut spec);
            spec.check().expect_err("it is wrong").to_string()
        };
        assert!(example().check().is_ok());
        assert!(with(|s| s.workload = "../x".into()).contains("../x"));
        assert!(with(|s| s.workload = "a/b".into()).contains("a/b"));
        assert!(with(|s| s.command.clear()).contains("workload.web.exec.command"));
        assert!(with(|s| s.working_dir = Some("/\0".into())).contains("workload.web.exec.working_dir"));
        assert!(with(|s| drop(s.env.insert("A=B".into(), String::new()))).contains("A=B"));
        assert!(with(|s| drop(s.secrets.insert("C=D".into(), Secret::Env("X".into())))).contains("C=D"));
        assert!(with(|s| s.lease_ms = 100).contains("100 ms"));
        let with_step = |command: &[&str]| {
            let mut spec = example();
            let command = command.iter().map(|&word| word.to_owned()).collect();
            let step = Step { name: "pre_stop".into(), command, timeout_ms: 1, ..Step::default() };
            spec.steps.before_stop.push(step);
            spec.check()
        };
        assert!(with_step(&["/bin/true"]).is_ok());
        assert!(with_step(&[]).unwrap_err().to_string().contains("pre_stop hook has no command"));
        assert!(with_step(&["/bin/true", "\0"]).unwrap_err().to_string().contains("zero byte"));
    }
}
