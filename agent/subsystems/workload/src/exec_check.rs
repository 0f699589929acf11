//! A health check by a command: runs it where the service runs.
//!
//! The check of a container or a unit may need the host, for example for its `curl` and a published port. So such a
//! command is also tried on the host if it fails inside. Once it has passed inside, it runs only there. If it passes only
//! on the host, it stays there from the end of the start period on.

use crate::health_checks::Process;
use cluster_core::{
    instance::Exit,
    ledger::Secret,
    text::catalogue::{checks, general, records},
};
use holdfast_common::{
    service::{self, Limits},
    user::{self, User},
};
use holdfast_docker::CheckedContainer;
use holdfast_guard::{
    guard::check::{self, Answer, Output, Reply, Request, Service},
    spec::Steps,
    state::State,
    sys::ProcessId,
};
use holdfast_process::Kill;
use std::{
    collections::BTreeMap,
    ffi::OsString,
    io,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

/// How much longer than the command `holdfast exec-check` may take.
const RUNNER_MARGIN: Duration = Duration::from_secs(1);
/// The longest answer of it that is read.
const ANSWER_BYTES: u64 = 16 << 10;

/// An instance that runs, as its checks need to know it.
#[derive(Clone)]
pub struct Target {
    /// The program that has the subcommand `exec-check`.
    pub exe: PathBuf,
    /// The state of its guard.
    pub state: Arc<State>,
    pub runner: Runner,
}

/// What runs the service.
#[derive(Clone)]
pub enum Runner {
    Guard,
    Systemd,
    Engine,
    /// A Compose project has no single place inside, so its commands run on the host.
    Project,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// The command runs only inside.
    Inside,
    Undecided,
    /// It has passed inside, with this `Reply::beside`. That holds until the unit has another main process or user.
    PassedInside(Option<(ProcessId, Option<u32>)>),
    Host,
}

/// One check of one instance.
pub struct ExecCheck {
    /// How the command runs on the host.
    process: Process,
    target: Option<Target>,
    place: Place,
}

impl ExecCheck {
    /// Without a target, the command runs on the host.
    #[must_use]
    pub fn new(mut process: Process, target: Option<Target>) -> Self {
        process.env.extend(target.iter().flat_map(|target| target.state.spec.instance_variables()));
        let place = match &target {
            None | Some(Target { runner: Runner::Project, .. }) => Place::Host,
            Some(target) if target.state.spec.stop_method.is_some() => Place::Inside,
            Some(_) => Place::Undecided,
        };
        Self { process, target, place }
    }

    /// Runs the command, for at most `limit` in each place. `is_starting`: the instance is in its start period.
    pub async fn run(&mut self, command: &[String], limit: Duration, is_starting: bool) -> Answer {
        let Some(target) = self.target.as_ref().filter(|_| self.place != Place::Host) else {
            return run_on_host(command, &self.process, limit).await;
        };
        let Reply { answer: inside, beside, .. } = target.run(command, &self.process.env, limit).await;
        let is_decided = match self.place {
            Place::PassedInside(before) => {
                before == beside || beside.is_none() && !matches!(inside, Answer::NotRun(_))
            }
            place => place == Place::Inside,
        };
        if is_decided {
            return inside;
        }
        if matches!(inside, Answer::Passed(_)) {
            self.place = Place::PassedInside(beside);
            return inside;
        }
        let on_host = run_on_host(command, &self.process, limit).await;
        if matches!(on_host, Answer::Passed(_)) && !is_starting && inside != Answer::Unknown {
            let (workload, instance) = (&target.state.spec.workload, target.state.spec.instance);
            tracing::info!(workload, %instance, ?inside, "a check passes only on the host, and runs there from now on");
            self.place = Place::Host;
        }
        match (&inside, &on_host) {
            (_, Answer::Passed(_)) | (Answer::NotRun(_), Answer::Failed(_)) => on_host,
            (Answer::NotRun(inside), Answer::NotRun(on_host)) if inside != on_host => {
                Answer::NotRun(general::ADVISED.with(&[&on_host, &inside]))
            }
            _ => inside,
        }
    }
}

impl Target {
    pub(crate) async fn run(
        &self,
        command: &[String],
        env: &BTreeMap<String, String>,
        limit: Duration,
    ) -> Reply {
        let spec = &self.state.spec;
        let cgroup = spec.outside.first().cloned().unwrap_or_default();
        let service = match self.runner {
            Runner::Guard => {
                let mut state = State::clone(&self.state);
                state.spec.steps = Steps::default();
                Service::Process(Box::new(state))
            }
            Runner::Systemd => Service::Unit { cgroup, env: env.clone() },
            Runner::Project => return Answer::NotRun(checks::CONTAINER_UNKNOWN.text()).into(),
            Runner::Engine => {
                let Some(container) = self.container(cgroup) else {
                    return Answer::NotRun(checks::CONTAINER_UNKNOWN.text()).into();
                };
                // The task kills a command that hangs, even if nothing waits for its answer any more.
                let command = command.to_vec();
                let task = tokio::spawn(async move { container.check(&command, limit).await });
                return task.await.unwrap_or(Answer::Unknown).into();
            }
        };
        let variable = |secret: &Secret| match secret {
            Secret::Env(name) => Some((name.clone(), std::env::var_os(name)?)),
            Secret::File(_) | Secret::Cluster(_) => None,
        };
        let inherited = spec.secrets.values().filter_map(variable).collect();
        let timeout_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let request = Request { command: command.to_vec(), timeout_ms, service };
        match timeout(limit + RUNNER_MARGIN, ask_runner(&self.exe, &request, inherited)).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) => {
                Answer::NotRun(checks::CANNOT_START_RUNNER.with(&[&check::COMMAND, &error])).into()
            }
            Err(_) => Answer::late(limit).into(),
        }
    }

    pub(crate) fn container(&self, cgroup: String) -> Option<CheckedContainer> {
        let spec = &self.state.spec;
        let settings: holdfast_docker::Settings =
            serde_json::from_str(spec.env.get(holdfast_docker::VARIABLE)?).ok()?;
        let secrets = spec.secrets.keys().cloned().collect();
        Some(CheckedContainer { socket: settings.socket?, name: settings.name, cgroup, secrets })
    }
}

/// If this future is dropped, the input of the process is closed, and it kills the command.
async fn ask_runner(exe: &Path, request: &Request, env: Vec<(String, OsString)>) -> io::Result<Reply> {
    let mut command = Command::new(exe);
    command.arg0("holdfast").arg(check::COMMAND).env_clear().envs(env).current_dir("/").process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut process = holdfast_process::start(command, Kill::Nothing).await?;
    let (Some(mut input), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
        unreachable!("both are pipes")
    };
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    input.write_all(&line).await?;
    let mut answer = Vec::new();
    output.take(ANSWER_BYTES).read_to_end(&mut answer).await?;
    // The runner was killed, alone or with the service's namespace.
    Ok(Reply::parse(&answer)
        .unwrap_or_else(|_| Answer::Failed(records::KILLED.with(&[&libc::SIGKILL])).into()))
}

/// Runs the command in `/`, as the workload's user, and without its secrets. All processes of its group end with it.
async fn run_on_host(command: &[String], process: &Process, limit: Duration) -> Answer {
    let attempt = async {
        let [program, arguments @ ..] = command else { return Err(checks::EMPTY_COMMAND.text()) };
        let find = |name: &String| User::find(name).ok_or_else(|| checks::NO_USER.with(&[&name]));
        let user = process.user.as_ref().map(find).transpose()?;
        let not_started = |error: io::Error| {
            let path = process.env.get("PATH").map_or(user::DEFAULT_PATH, String::as_str);
            holdfast_command_check::explain_as(user.as_ref(), command, Path::new("/"), path, &error)
                .unwrap_or_else(|| checks::CANNOT_START.with(&[&program, &error]))
        };
        let mut command = Command::new(program);
        service::run_as(command.args(arguments), user.clone(), &process.env, Limits::of_host());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let started = holdfast_process::start(command, Kill::GroupAlways).await;
        let mut child = started.map_err(not_started)?;
        let (stdout, stderr) = tokio::join!(read_end(child.stdout.take()), read_end(child.stderr.take()));
        let status = child.wait().await.map_err(|error| error.to_string())?;
        let mut output = Output::default();
        output.push_stdout(&stdout);
        output.push_stderr(&stderr);
        Ok(output.answer(status.code().map_or(Exit::Signal(status.signal().unwrap_or_default()), Exit::Code)))
    };
    timeout(limit, attempt)
        .await
        .map_or_else(|_| Answer::late(limit), |ran| ran.unwrap_or_else(Answer::NotRun))
}

/// Reads a stream to its end, and returns the last part of it.
pub(crate) async fn read_end(stream: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    const PART_BYTES: usize = 4 << 10;
    let (mut end, mut part) = (Vec::new(), vec![0; PART_BYTES]);
    let Some(mut stream) = stream else { return end };
    while let Ok(length @ 1..) = stream.read(&mut part).await {
        end.drain(..end.len().saturating_sub(PART_BYTES));
        end.extend_from_slice(&part[..length]);
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(20);

    async fn shell(script: &str) -> Answer {
        let process = Process { env: [("MODE".to_owned(), "prod".to_owned())].into(), user: None };
        run_on_host(&["/bin/sh".to_owned(), "-c".to_owned(), script.to_owned()], &process, LIMIT).await
    }

    #[tokio::test]
    async fn the_exit_code_decides_and_the_last_line_is_shown() {
        assert_eq!(shell("seq 100000; echo $MODE").await, Answer::Passed("prod".into()));
        assert_eq!(shell("true").await, Answer::Passed("exit code 0".into()));
        assert_eq!(
            shell("echo no database >&2; exit 3").await,
            Answer::Failed("exit code 3: no database".into())
        );
        assert_eq!(shell("kill -9 $$").await, Answer::Failed("killed by signal 9".into()));
        let Answer::Passed(child) = shell("sleep 1000 > /dev/null 2>&1 & echo $!").await else {
            panic!("the shell ends at once")
        };
        // A zombie has ended, too.
        let runs = || {
            let status = std::fs::read_to_string(format!("/proc/{child}/stat"));
            status.is_ok_and(|status| !status.contains(") Z "))
        };
        let begun = std::time::Instant::now();
        while runs() {
            assert!(begun.elapsed() < LIMIT, "the check's processes end with it");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let stranger = Process { user: Some("nobody-of-this-name".to_owned()), ..Process::default() };
        let unknown = run_on_host(&["true".to_owned()], &stranger, LIMIT).await;
        assert_eq!(unknown, Answer::NotRun("this node has no user \"nobody-of-this-name\"".into()));
        let missing = run_on_host(&["/no/such/check".to_owned()], &Process::default(), LIMIT).await;
        assert!(
            matches!(&missing, Answer::NotRun(why) if why.starts_with("can't start /no/such/check: ")),
            "{missing:?}"
        );
    }
}
