//! The process `holdfast exec-check`: runs the command of a health check once, where the service runs.
//!
//! ```text
//! agent ── exec-check ── runner ── command
//!          on the host   in the PID namespace of the service
//! ```
//!
//! A PID namespace can't end while one of its processes waits to be reaped. So the first process ignores SIGCHLD, and the
//! kernel reaps the runner at once, even if that process and the agent are stopped. The runner has the time limit, and
//! kills all that the command leaves behind.
//!
//! A check stays outside of the service's cgroups. So it uses none of the service's limits, and its failure to fit into
//! them can't end the service.

mod runner;
mod site;
mod unit;

use super::{
    last_words::Tail,
    members::{self, Member},
    secrets,
};
use crate::{cgroup::EngineGroup, state::State, sys::ProcessId};
use cluster_core::{
    instance::Exit,
    text::{
        Text, ToText, WithIds,
        catalogue::{checks, general, records},
    },
};
use serde::{Deserialize, Serialize};
use site::Site;
use std::{
    collections::BTreeMap,
    io::{self, Write as _},
    process::ExitCode,
    time::Duration,
};

/// The subcommand. It reads a `Request` as one line of JSON, and prints a `Reply`. If its input is closed before, it
/// kills the command.
pub const COMMAND: &str = "exec-check";
/// How long after the time limit the kernel ends a process that hangs, for example in a look-up of the user.
const ALARM_AFTER_SECONDS: u32 = 2;
/// How long a command gets to reap its killed children.
const REAP_WITHIN: Duration = Duration::from_millis(50);
/// The longest line of output in an answer.
const LINE_BYTES: usize = 1_024;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    pub command: Vec<String>,
    pub timeout_ms: u64,
    pub service: Service,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Service {
    /// The child of a guard with this state.
    Process(Box<State>),
    /// The main process in the cgroup of a unit. `env` is added to its variables.
    Unit { cgroup: String, env: BTreeMap<String, String> },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reply {
    pub answer: Answer,
    /// The main process beside which the command ran, and the user id if that isn't the agent's. Both may change while a
    /// unit starts.
    pub beside: Option<(ProcessId, Option<u32>)>,
    /// The text of `answer` with its ids.
    text: Option<WithIds>,
}

impl Reply {
    fn new(mut answer: Answer, beside: Option<(ProcessId, Option<u32>)>) -> Self {
        Self { text: answer.text_mut().cloned().map(WithIds), answer, beside }
    }

    /// Reads what the runner has printed.
    pub fn parse(line: &[u8]) -> serde_json::Result<Self> {
        let mut reply: Self = serde_json::from_slice(line)?;
        if let Some((with_ids, text)) = reply.text.as_ref().zip(reply.answer.text_mut()) {
            with_ids.restore(text);
        }
        Ok(reply)
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        Self::new(answer, None)
    }
}

/// The result of one run of a check's command, with the text for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Passed(Text),
    Failed(Text),
    /// The command can't be started there.
    NotRun(Text),
    /// The attempt says nothing about the service: it has ended, or its engine doesn't answer.
    Unknown,
}

impl Answer {
    const fn text_mut(&mut self) -> Option<&mut Text> {
        match self {
            Self::Passed(text) | Self::Failed(text) | Self::NotRun(text) => Some(text),
            Self::Unknown => None,
        }
    }

    #[must_use]
    pub fn late(limit: Duration) -> Self {
        Self::Failed(checks::NO_ANSWER.with(&[&limit]))
    }
}

/// The end of a command's output.
#[derive(Default)]
pub struct Output {
    stdout: Tail,
    stderr: Tail,
}

impl Output {
    /// No answer quotes these values.
    #[must_use]
    pub fn hiding(secrets: &[String]) -> Self {
        let (mut output, hidden) = (Self::default(), secrets::to_hide(secrets));
        output.stdout.hide(&hidden);
        output.stderr.hide(&hidden);
        output
    }

    pub fn push_stdout(&mut self, bytes: &[u8]) {
        self.stdout.push(bytes);
    }

    pub fn push_stderr(&mut self, bytes: &[u8]) {
        self.stderr.push(bytes);
    }

    /// The answer of a command that ended this way. It quotes the last line.
    #[must_use]
    pub fn answer(&self, exit: Exit) -> Answer {
        let said = self.stdout.quote(1, LINE_BYTES).or_else(|| self.stderr.quote(1, LINE_BYTES));
        let how = match exit {
            Exit::Code(code) => checks::EXIT_CODE.with(&[&code]),
            Exit::Signal(signal) => records::KILLED.with(&[&signal]),
        };
        match (exit, said) {
            (Exit::Code(0), said) => Answer::Passed(said.map_or(how, |said| said.to_text())),
            (_, Some(said)) => Answer::Failed(general::DETAIL.with(&[&how, &said])),
            (_, None) => Answer::Failed(how),
        }
    }
}

/// Kills a command that an engine has started in this cgroup, with its children. No process outside of the cgroup gets a
/// signal. Blocks for a moment.
pub fn kill_command(cgroup: &str, command: u32) {
    let find = || -> Vec<Member> {
        let pids = EngineGroup::find(cgroup).map(|cgroup| cgroup.processes()).unwrap_or_default();
        let is_of_command = |member: &Member| {
            [member.id.pid, member.group].contains(&command)
                || members::descends_from(member.id.pid, command) == Some(true)
        };
        pids.into_iter().filter_map(Member::read).filter(is_of_command).collect()
    };
    // Orphans become children of the container's main process. Some services take a killed child for a crash.
    find().iter().filter(|member| member.id.pid != command).for_each(|member| member.signal(libc::SIGKILL));
    std::thread::sleep(REAP_WITHIN);
    find().iter().for_each(|member| member.signal(libc::SIGKILL));
}

/// Must be called before any thread exists.
pub fn main() -> ExitCode {
    // SAFETY: a static string.
    unsafe { libc::prctl(libc::PR_SET_NAME, c"holdfast-check".as_ptr()) };
    let mut line = String::new();
    let request =
        io::stdin().read_line(&mut line).ok().and_then(|_| serde_json::from_str::<Request>(&line).ok());
    let Some(request) = request else {
        eprintln!("holdfast {COMMAND}: its input isn't a request; only the agent starts this process");
        return ExitCode::FAILURE;
    };
    set_alarm(&request);
    let site = match &request.service {
        Service::Process(state) => Site::of_process(state),
        Service::Unit { cgroup, env } => unit::site(cgroup, env),
    };
    let mut site = match site {
        Ok(site) => site,
        Err(answer) => return print(&answer.into()),
    };
    site.enter_pid_namespace();
    let beside = Some((site.main.0, site.switch.as_ref().map(|user| user.uid)));
    // SAFETY: this process has one thread, so the child may call any function. Otherwise numbers only.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
        match libc::fork() {
            0 => {
                set_alarm(&request);
                print(&Reply::new(runner::run(&request, site), beside))
            }
            -1 if site.has_ended() => print(&Answer::Unknown.into()),
            -1 => print(&Answer::NotRun(checks::CANNOT_FORK.with(&[&io::Error::last_os_error()])).into()),
            _ => {
                libc::alarm(0);
                // Returns once no child is left.
                while libc::wait(std::ptr::null_mut()) < 0
                    && io::Error::last_os_error().kind() == io::ErrorKind::Interrupted
                {}
                ExitCode::SUCCESS
            }
        }
    }
}

fn set_alarm(request: &Request) {
    let seconds = u32::try_from(request.timeout_ms.div_ceil(1_000)).unwrap_or(u32::MAX);
    // SAFETY: numbers only.
    unsafe { libc::alarm(seconds.saturating_add(ALARM_AFTER_SECONDS)) };
}

fn print(reply: &Reply) -> ExitCode {
    let text = serde_json::to_string(reply).expect("text becomes JSON");
    writeln!(io::stdout(), "{text}").map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
