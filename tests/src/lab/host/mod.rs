//! One host: its agent's configuration, process and log.

mod plan;

pub use plan::Plan;

use super::{
    certificates::{Authority, Files},
    command,
    engine::Engine,
    error::LabError,
    network::{self, Network},
    process,
};
use holdfast_common::ports;
use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

/// The largest lab in which each host has all others as seeds. In a larger lab the seeds are only the founders.
const ALL_ARE_SEEDS: usize = 25;
/// The time limit for an agent to end after it was asked to.
const ENDS_WITHIN: Duration = Duration::from_secs(10);

pub struct Host {
    pub name: String,
    /// The agent's address, `HOST:PORT`.
    pub address: String,
    /// The address of the agent's metrics and health pages.
    pub http: String,
    pub directory: PathBuf,
    agent: Option<Child>,
    /// What only this host sees.
    mounts: Vec<Mount>,
    mount_namespace: Option<PathBuf>,
    /// The environment of its next agent, beside PATH.
    variables: Vec<(String, String)>,
}

/// A file, directory or file system that only the processes of one host see at a path.
struct Mount {
    option: &'static str,
    source: PathBuf,
    at: PathBuf,
}

/// Lets each certificate of the lab's authority do everything, so that scenarios needn't grant roles.
pub const TRUST_ALL: &str = "HOLDFAST_TLS_TRUST_ALL";

/// Mounts what its arguments name, in threes, until one is "--". The rest is the command to run.
const WITH_MOUNTS: &str =
    "while [ \"$1\" != -- ]; do mount \"$1\" \"$2\" \"$3\" || exit 1; shift 3; done; shift; exec \"$@\"";

/// Creates the hosts of a lab, with their directories and configurations.
pub fn make(
    plan: Plan,
    directory: &Path,
    authority: &Authority,
    network: Option<&Network>,
) -> Result<Vec<Host>, LabError> {
    let addresses: Vec<(String, u16, u16)> = match network {
        Some(_) => (0..plan.hosts).map(|h| (network::address(h), 7_400, 7_401)).collect(),
        None => free_ports(2 * plan.hosts)?.chunks(2).map(|p| ("127.0.0.1".to_owned(), p[0], p[1])).collect(),
    };
    let seeds: Vec<String> = addresses.iter().map(|(ip, port, _)| format!("{ip}:{port}")).collect();
    let known = if plan.hosts > ALL_ARE_SEEDS { &seeds[..plan.expect] } else { &seeds };
    let host = |(at, (ip, _, http)): (usize, &(String, u16, u16))| {
        let name = format!("n{}", at + 1);
        let tls = plan.tls.then(|| authority.issue(&[&name, ip])).transpose()?;
        let host = Host {
            directory: directory.join(&name),
            address: seeds[at].clone(),
            http: format!("{ip}:{http}"),
            agent: None,
            mounts: Vec::new(),
            mount_namespace: None,
            // A variable, because agents of 0.4 refuse the key.
            variables: vec![(TRUST_ALL.to_owned(), "true".to_owned())],
            name,
        };
        std::fs::create_dir_all(&host.directory).map_err(LabError::io("make a host's directory"))?;
        host.configure(
            tls.as_ref(),
            known,
            (known.len() == seeds.len() || at < plan.expect).then_some(plan.expect),
        )?;
        Ok(host)
    };
    addresses.iter().enumerate().map(host).collect()
}

impl Host {
    /// Writes the agent's configuration.
    pub fn configure(
        &self,
        tls: Option<&Files>,
        seeds: &[String],
        expect: Option<usize>,
    ) -> Result<(), LabError> {
        let expect = expect.map_or_else(String::new, |count| format!("expect = {count}\n"));
        let [file, rung] = self.cut_off_reports();
        let ring = ["/bin/sh", "-c", &format!("cat >> '{}'", rung.display())];
        let security = match tls {
            Some(Files { ca, cert, key }) => format!("[tls]\nca = {ca:?}\ncert = {cert:?}\nkey = {key:?}"),
            None => "insecure = true".to_owned(),
        };
        let text = format!(
            "name = \"{}\"\ncluster = \"lab\"\ndata_dir = {:?}\n{security}\n[listen]\ngrpc = \"{}\"\nhttp = \"{}\"\n\
             [join]\nseeds = {seeds:?}\n{expect}[last_resort]\nfile = {file:?}\ncommand = {ring:?}\n",
            self.name,
            self.directory.join("data"),
            self.address,
            self.http,
        );
        let path = self.config();
        std::fs::write(&path, text).map_err(LabError::io(format!("write {path:?}")))
    }

    /// Writes the configuration of an agent whose certificate Holdfast's own authority makes.
    pub fn configure_with_own_authority(&self, seeds: &[String]) -> Result<(), LabError> {
        let text = format!(
            "name = \"{}\"\ncluster = \"lab\"\ndata_dir = {:?}\n[listen]\ngrpc = \"{}\"\nhttp = \"127.0.0.1:7401\"\n[join]\n\
             seeds = {seeds:?}\n",
            self.name,
            self.directory.join("data"),
            self.address,
        );
        let path = self.config();
        std::fs::write(&path, text).map_err(LabError::io(format!("write {path:?}")))
    }

    /// The content of the host's own disk.
    #[must_use]
    pub fn disk(&self) -> PathBuf {
        self.directory.join("disk")
    }

    /// Removes everything that the agent has stored, as if the host were a new machine.
    pub fn replace_disk(&self) -> Result<(), LabError> {
        let data = self.directory.join("data");
        let remove = |entry: std::io::Result<std::fs::DirEntry>| {
            let path = entry?.path();
            if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
        };
        let removed = std::fs::read_dir(&data).and_then(|mut entries| entries.try_for_each(remove));
        removed.map_err(LabError::io(format!("empty {data:?}")))
    }

    /// Sets a variable for the agents that start from now on.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.retain(|(known, _)| known != name);
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    pub fn add_disk(&mut self, mount: PathBuf) -> Result<(), LabError> {
        std::fs::create_dir_all(self.disk()).map_err(LabError::io("make a host's disk"))?;
        self.mounts.push(Mount { option: "--bind", source: self.disk(), at: mount });
        Ok(())
    }

    /// Makes the agents that start from now on see a file of this lab instead of `path`, such as one of `/proc`.
    /// Returns the path of the file. The test writes its content.
    pub fn replace_file(&mut self, path: &str, content: &str) -> Result<PathBuf, LabError> {
        let source = self.replacement_of(path);
        std::fs::write(&source, content).map_err(LabError::io(format!("write {source:?}")))?;
        self.mounts.push(Mount { option: "--bind", source: source.clone(), at: path.into() });
        Ok(source)
    }

    /// Where the file or directory is that replaces `path`.
    #[must_use]
    pub fn replacement_of(&self, path: &str) -> PathBuf {
        self.directory.join(path.trim_start_matches('/').replace('/', "-"))
    }

    /// Like `replace_file`, for a directory that begins empty.
    pub fn replace_directory(&mut self, path: &str) -> Result<PathBuf, LabError> {
        let source = self.replacement_of(path);
        let made = std::fs::create_dir_all(path).and_then(|()| std::fs::create_dir(&source));
        made.map_err(LabError::io(format!("make {source:?}")))?;
        self.mounts.push(Mount { option: "--bind", source: source.clone(), at: path.into() });
        Ok(source)
    }

    /// Gives the engine this host's mounts, and starts the agents in its mount namespace from now on. Containers then
    /// see the volumes that the agent mounts.
    pub fn share_mounts_with(&mut self, engine: &Engine) -> Result<(), LabError> {
        for Mount { option, source, at } in &self.mounts {
            engine.run(&[
                "mount",
                "-oX-mount.mkdir",
                option,
                &source.to_string_lossy(),
                &at.to_string_lossy(),
            ])?;
        }
        self.mount_namespace = Some(engine.mount_namespace());
        Ok(())
    }

    /// Mounts an empty tmpfs at each boot of the host.
    pub fn add_tmpfs(&mut self, at: &str) {
        self.mounts.push(Mount { option: "-ttmpfs", source: "tmpfs".into(), at: at.into() });
    }

    /// Mounts an image with a file system for the agents that start from now on. No other host sees it.
    pub fn add_image(&mut self, image: PathBuf, at: PathBuf) {
        self.mounts.push(Mount { option: "-oloop,errors=remount-ro", source: image, at });
    }

    /// Adds a line to the agent's configuration. The line sets a key that belongs to no table.
    pub fn set(&self, line: &str) -> Result<(), LabError> {
        let path = self.config();
        let text = std::fs::read_to_string(&path).map_err(LabError::io(format!("read {path:?}")))?;
        std::fs::write(&path, format!("{line}\n{text}")).map_err(LabError::io(format!("write {path:?}")))
    }

    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.directory.join("agent.toml")
    }

    /// The log of all agents that ran on this host.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.directory.join("agent.log")
    }

    /// The files in which the agent reports that the host is cut off: `last_resort.file`, and what
    /// `last_resort.command` writes.
    #[must_use]
    pub fn cut_off_reports(&self) -> [PathBuf; 2] {
        ["last-words.jsonl", "rung.jsonl"].map(|name| self.directory.join(name))
    }

    /// A command that runs the program with this host's mounts.
    fn with_mounts(&self, binary: &Path, namespace: Option<&Path>) -> Command {
        let within = |mounts: &Path| {
            let mut command = Command::new("nsenter");
            command.arg(format!("--mount={}", mounts.display())).arg(binary);
            command
        };
        if let Some(mounts) = &self.mount_namespace {
            return within(mounts);
        }
        if self.mounts.is_empty() {
            return Command::new(binary);
        }
        // Volumes and the files in a tmpfs stay while the agent restarts.
        let find = |command| process::running(namespace?, command).pop();
        if let Some(survivor) = find("volume-server").or_else(|| find("keeper")) {
            return within(format!("/proc/{survivor}/ns/mnt").as_ref());
        }
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", WITH_MOUNTS, "sh"]);
        for mount in &self.mounts {
            command.arg(mount.option).arg(&mount.source).arg(&mount.at);
        }
        command.arg("--").arg(binary);
        command
    }

    /// Starts the agent in the given namespace.
    pub fn start(&mut self, binary: &Path, namespace: Option<&Path>) -> Result<(), LabError> {
        assert!(self.agent.is_none(), "{} runs an agent already", self.name);
        let log =
            File::options().create(true).append(true).open(self.log()).map_err(LabError::io("open a log"))?;
        let mut command = self.with_mounts(binary, namespace);
        command.arg("agent").arg("--config").arg(self.config());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        if let Some(filter) = std::env::var_os("RUST_LOG") {
            command.env("RUST_LOG", filter);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        if let Some(namespace) = namespace {
            command::enter(&mut command, namespace)?;
        }
        let agent = command::spawn_in_own_session(command);
        self.agent = Some(agent.map_err(LabError::io(format!("start {binary:?}")))?);
        Ok(())
    }

    /// The process id of the agent, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.agent.as_ref().map(Child::id)
    }

    /// Kills the agent alone. Its guards and workloads keep running.
    pub fn kill(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            command::end(&mut agent);
        }
    }

    /// Sends a signal to the agent and doesn't wait, so that several agents can get it at once.
    pub fn signal(&self, signal: i32) {
        if let Some(agent) = &self.agent {
            process::signal(agent.id().cast_signed(), signal);
        }
    }

    /// Reaps the agent after it was ended by other means.
    pub fn collect(&mut self) {
        self.kill();
    }

    /// Sends SIGTERM to the agent and waits until it has ended.
    pub fn terminate(&mut self) -> Result<(), LabError> {
        self.signal(libc::SIGTERM);
        self.wait_for_end()
    }

    /// Waits until the agent has ended, and kills it after a time limit.
    pub fn wait_for_end(&mut self) -> Result<(), LabError> {
        let Some(mut agent) = self.agent.take() else { return Ok(()) };
        let what = format!("the agent of {} to end", self.name);
        let ended = super::wait::wait_until(&what, ENDS_WITHIN, || match agent.try_wait() {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err("it still runs".to_owned()),
            Err(error) => Err(error.to_string()),
        });
        if ended.is_err() {
            command::end(&mut agent);
        }
        ended
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Ports that are free at the moment.
pub fn free_ports(count: usize) -> Result<Vec<u16>, LabError> {
    let found = u16::try_from(count).ok().and_then(ports::free_ports);
    Ok(found.ok_or_else(|| LabError::Failed(format!("{count} free ports in a row weren't found")))?.collect())
}
