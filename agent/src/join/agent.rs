//! The agent of this host, as `holdfast join` finds, stops and starts it: as a service, by hand, or not at all.

use super::{failed, refused};
use holdfast_certificates::credentials::tls_files;
use holdfast_cli::{AgentArgs, CliError, Reason, client::CliClient};
use holdfast_common::{
    StorageError, local_socket,
    lock::DirLock,
    start_note::{self, Note},
};
use holdfast_config::{AGENT_FILE, AgentConfig, Context, PORT, with_port};
use holdfast_proto::v1::{GetStatusRequest, GetStatusResponse, NodeState};
use holdfast_transport::tls::Tls;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::{
    ffi::{OsStr, OsString},
    fs,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

/// At this signal an agent replaces its process, and reads its settings again.
pub const START_ANEW: Signal = Signal::USR1;

const UNIT: &str = "holdfast.service";
const ENDS_WITHIN: Duration = Duration::from_secs(20);
const JOINS_WITHIN: Duration = Duration::from_secs(40);
const ASK_AGAIN: Duration = Duration::from_millis(100);

pub struct HostAgent {
    /// Its settings.
    pub file: PathBuf,
    /// The flags and variables of its process.
    pub context: Context,
    process: Option<Pid>,
    is_service: bool,
}

impl HostAgent {
    /// `named`: the file of `--config`.
    pub fn find(named: Option<&Path>) -> Result<Self, CliError> {
        let file = std::path::absolute(named.unwrap_or(Path::new(AGENT_FILE))).map_err(failed)?;
        let of_file = holdfast_config::local_agent(&file).ok().flatten().and_then(|local| local.grpc);
        let of_variable = std::env::var("HOLDFAST_ADDR").ok().filter(|_| named.is_none());
        let port = |address: String| with_port(&address).rsplit_once(':')?.1.parse().ok();
        let port = of_variable.and_then(port).or_else(|| of_file.and_then(port)).unwrap_or(PORT);
        let host_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let mut agent = Self {
            file,
            context: Context { host_name, ..Context::default() },
            process: None,
            is_service: false,
        };
        let service = service_process();
        let process = start_note::ask(port).and_then(|answer| answer.own_process);
        if let Some(process) = process.or_else(|| service.and_then(Pid::from_raw).filter(|_| named.is_none()))
        {
            agent.read_process(process, named.is_some())?;
        }
        agent.is_service = match agent.process {
            Some(process) => service == Some(process.as_raw_pid()),
            None => service.is_some() && agent.has_usual_file(),
        };
        Ok(agent)
    }

    /// Takes over the arguments of a running agent, unless it has another file than the named one.
    fn read_process(&mut self, process: Pid, is_file_named: bool) -> Result<(), CliError> {
        let proc = PathBuf::from(format!("/proc/{}", process.as_raw_pid()));
        let Some(args) = AgentArgs::of_command(words(&proc.join("cmdline"))) else { return Ok(()) };
        let directory = fs::read_link(proc.join("cwd")).unwrap_or_default();
        let file = directory.join(args.config.as_deref().unwrap_or(Path::new(AGENT_FILE)));
        if is_file_named && file.canonicalize().ok() != self.file.canonicalize().ok() {
            return Ok(());
        }
        let pair = |word: &OsString| {
            word.to_str()?.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let mut variables: Vec<(String, String)> =
            words(&proc.join("environ")).iter().filter_map(pair).collect();
        // The agent doesn't use this one once it has a certificate.
        variables.retain(|(name, _)| name != "HOLDFAST_TOKEN");
        let of_joining = |name: &&String| {
            name.starts_with("HOLDFAST_JOIN_")
                || ["HOLDFAST_CLUSTER", "HOLDFAST_INSECURE"].contains(&name.as_str())
        };
        let flags =
            [(args.dev, "--dev"), (args.join.is_some(), "--join"), (args.expect.is_some(), "--expect")];
        let flag = flags.into_iter().find_map(|(is_given, flag)| is_given.then_some(flag));
        if let Some(setting) =
            flag.or_else(|| variables.iter().map(|(name, _)| name).find(of_joining).map(String::as_str))
        {
            return Err(refused(
                Reason::NotSetUp,
                format!(
                    "this host's agent (process {}) was started with {setting}, which overrides its file; stop it, or start it \
                     without that, and run this again",
                    process.as_raw_pid()
                ),
            ));
        }
        (self.context.flags, self.context.variables) = (args.flags(None), variables);
        (self.file, self.process) = (file, Some(process));
        Ok(())
    }

    pub fn has_usual_file(&self) -> bool {
        self.file == Path::new(AGENT_FILE)
    }

    pub fn start_command(&self) -> String {
        let file = (!self.has_usual_file()).then(|| format!(" --config {}", self.file.display()));
        let flags: Vec<String> =
            self.context.flags.iter().map(|given| format!(" {} {}", given.flag, given.text)).collect();
        format!("holdfast agent{}{}", file.unwrap_or_default(), flags.concat())
    }

    pub async fn connect(&self, config: &AgentConfig) -> Option<CliClient> {
        // Another agent of this host may have the port.
        if self.process.is_none() && !self.is_service {
            return None;
        }
        if let Ok(client) =
            CliClient::connect_locally(&local_socket::path(config.listen.grpc.port()), None).await
        {
            return Some(client);
        }
        let tls = Tls::load(&config.tls.clone().unwrap_or_else(|| tls_files(&config.data_dir))).ok();
        CliClient::connect(&config.listen.advertise, tls.as_ref(), None).await.ok()
    }

    pub async fn status(&self, config: &AgentConfig) -> Option<GetStatusResponse> {
        self.connect(config).await?.get_status(GetStatusRequest {}).await.ok()
    }

    /// Waits for the end of an agent that has left its cluster.
    pub async fn await_end(&self) {
        let began = Instant::now();
        while self.process.is_some_and(runs) && began.elapsed() < ENDS_WITHIN {
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }

    /// Has the agent give up its data directory, and returns the lock. One that was started by hand starts itself anew, and
    /// waits for the end of this command.
    pub async fn stop(&self, data_dir: &Path) -> Result<DirLock, CliError> {
        if self.is_service {
            systemctl(&["stop"])?;
        }
        let (began, mut process) = (Instant::now(), self.process.filter(|_| !self.is_service));
        loop {
            match DirLock::take(data_dir) {
                Err(StorageError::InUse { .. }) if began.elapsed() < ENDS_WITHIN => {}
                Err(StorageError::InUse { .. }) => {
                    let dir = data_dir.display();
                    return Err(refused(
                        Reason::WrongState,
                        format!("an agent uses {dir}; stop it, and run this again"),
                    ));
                }
                taken => return taken.map_err(failed),
            }
            if let Some(process) = process.take() {
                kill_process(process, START_ANEW).map_err(failed)?;
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }

    /// Returns false if the user must start the agent.
    pub fn start(&self) -> Result<bool, CliError> {
        if self.is_service {
            systemctl(&["enable", "--now", "--quiet"])?;
        }
        Ok(self.is_service || self.process.is_some_and(runs))
    }

    /// Returns once the leader of `cluster` lists this node as alive. Without `is_patient` it asks only once.
    pub async fn await_membership(
        &self,
        config: &AgentConfig,
        cluster: &str,
        is_patient: bool,
    ) -> Result<(), CliError> {
        let began = Instant::now();
        loop {
            let status = self.status(config).await;
            let why = match (status, start_note::ask(config.listen.grpc.port()).map(|answer| answer.note)) {
                (Some(status), _) if status.cluster == cluster && is_member(&status) => return Ok(()),
                (Some(status), _) => status.reasons.first().cloned().unwrap_or_default(),
                (None, Some(Note::Failed(why))) => {
                    return Err(refused(Reason::CannotStart, format!("the agent can't start: {why}")));
                }
                (None, Some(Note::Waits(why))) => why,
                (None, _) => "its agent doesn't answer; see its log (`journalctl -u holdfast`)".to_owned(),
            };
            if !is_patient || began.elapsed() >= JOINS_WITHIN {
                return Err(refused(
                    Reason::Unfinished,
                    format!("this host has its settings, but isn't a member of {cluster} yet: {why}"),
                ));
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }
}

fn is_member(status: &GetStatusResponse) -> bool {
    let is_alive =
        status.nodes.iter().any(|node| node.name == status.observed_by && node.state() == NodeState::Alive);
    status.consistent && status.leader.is_some() && is_alive
}

fn runs(process: Pid) -> bool {
    // A process that has ended and isn't reaped has no program.
    test_kill_process(process).is_ok() && fs::read_link(format!("/proc/{}/exe", process.as_raw_pid())).is_ok()
}

/// The words of a file in /proc, which are separated by NUL.
fn words(file: &Path) -> Vec<OsString> {
    let bytes = fs::read(file).unwrap_or_default();
    let bytes = bytes.strip_suffix(&[0]).unwrap_or(&bytes);
    bytes.split(|byte| *byte == 0).map(|word| OsStr::from_bytes(word).to_owned()).collect()
}

/// The id of the service's process, which is 0 while it doesn't run. `None`: this host has no such service.
fn service_process() -> Option<i32> {
    if !Path::new("/run/systemd/system").exists() {
        return None;
    }
    let shown = systemctl(&["show", "--property", "LoadState,MainPID"]).ok()?;
    let value = |key: &str| shown.lines().find_map(|line| line.strip_prefix(key));
    value("MainPID=")?.parse().ok().filter(|_| value("LoadState=") == Some("loaded"))
}

fn systemctl(arguments: &[&str]) -> Result<String, CliError> {
    let has_failed =
        |why: &str| failed(format!("`systemctl {} {UNIT}` has failed: {why}", arguments.join(" ")));
    let output = Command::new("systemctl").args(arguments).arg(UNIT).output();
    let output = output.map_err(|error| has_failed(&error.to_string()))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(has_failed(String::from_utf8_lossy(&output.stderr).trim())),
    }
}
