//! A real container engine on a host of the lab: Debian's dockerd in the host's network.
//!
//! It sees the machine's control groups, as the agent does. So the guards can kill its containers.

use super::{
    Lab, LabError,
    command::{self, tool},
    process::signal,
    wait::wait_until,
};
use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

/// An image with busybox alone.
pub const IMAGE: &str = "lab/box:1";
const IMAGE_ARCHIVE: &str = "image.tar";
const COMMANDS: [&str; 3] = ["sh", "sleep", "cat"];
const STARTS_WITHIN: Duration = Duration::from_secs(60);
/// The engine looks for control groups at the usual place, and keeps its files in `/run`.
const SCRIPT: &str = "mount --make-rprivate / && mount -t cgroup2 cgroup2 /sys/fs/cgroup && mount -t tmpfs tmpfs /run && \
                      exec dockerd -H unix://$0/docker.sock --data-root $0/data --exec-root $0/exec --pidfile $0/pid \
                      --storage-driver=vfs --iptables=false --ip6tables=false --bip 172.30.0.1/24";

pub struct Engine {
    directory: PathBuf,
    process: Child,
}

impl Engine {
    /// Gives each host an engine that sees the host's disk. No agent must run yet.
    pub fn start_on_all(lab: &mut Lab) -> Result<Vec<Self>, LabError> {
        let mut engines = Vec::new();
        for host in 0..lab.hosts.len() {
            let namespace = lab.net().namespace(host);
            let engine = Self::start(&lab.hosts[host].directory, &namespace)?;
            lab.hosts[host].set_variable("DOCKER_HOST", &format!("unix://{}", engine.socket().display()));
            lab.hosts[host].share_mounts_with(&engine)?;
            engines.push(engine);
        }
        Ok(engines)
    }

    /// Starts an engine in the host's network, and gives it the image.
    pub fn start(directory: &Path, namespace: &Path) -> Result<Self, LabError> {
        let directory = directory.join("docker");
        fs::create_dir_all(&directory).map_err(LabError::io("make the engine's directory"))?;
        let log = fs::File::create(directory.join("log")).map_err(LabError::io("make the engine's log"))?;
        let errors = log.try_clone().map_err(LabError::io("make the engine's log"))?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", SCRIPT]).arg(&directory);
        command.stdin(Stdio::null()).stdout(log).stderr(errors);
        command::enter(&mut command, namespace)?;
        let process = command.spawn().map_err(LabError::io("start dockerd"))?;
        let engine = Self { directory, process };
        wait_until("the engine to answer", STARTS_WITHIN, || {
            engine.docker(&["version"]).map(drop).map_err(|error| error.to_string())
        })?;
        engine.make_image()?;
        engine.import_image()?;
        Ok(engine)
    }

    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.directory.join("docker.sock")
    }

    /// Sends a signal to the engine, but not to its containers.
    pub fn signal(&self, wanted: i32) {
        signal(self.process.id().cast_signed(), wanted);
    }

    /// Has the engine's mounts, and so the same files as its containers get.
    #[must_use]
    pub fn mount_namespace(&self) -> PathBuf {
        format!("/proc/{}/ns/mnt", self.process.id()).into()
    }

    /// A command with the engine's mounts and network. A client of Docker finds the engine.
    #[must_use]
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={}", self.process.id())).args(["--mount", "--net"]).args(words);
        command.env("DOCKER_HOST", format!("unix://{}", self.socket().display()));
        command
    }

    /// Runs such a command, which must succeed.
    pub fn run(&self, words: &[&str]) -> Result<String, LabError> {
        match command::output(self.command(words), None, STARTS_WITHIN)? {
            done if done.code == Some(0) => Ok(done.stdout),
            done => Err(LabError::Command { command: words.join(" "), why: done.stderr }),
        }
    }

    /// The names of the running containers.
    pub fn running(&self) -> Result<Vec<String>, LabError> {
        let names = self.docker(&["ps", "--format", "{{.Names}}"])?;
        Ok(names.lines().map(str::to_owned).collect())
    }

    pub fn docker(&self, words: &[&str]) -> Result<String, LabError> {
        let host = format!("--host=unix://{}", self.socket().display());
        tool(&[&["docker", &host], words].concat(), None)
    }

    fn make_image(&self) -> Result<(), LabError> {
        let (root, archive) = (self.directory.join("image"), self.directory.join(IMAGE_ARCHIVE));
        let make = || {
            fs::create_dir_all(root.join("bin"))?;
            fs::copy("/bin/busybox", root.join("bin/busybox"))?;
            COMMANDS.iter().try_for_each(|name| symlink("busybox", root.join("bin").join(name)))
        };
        make().map_err(LabError::io("make an image"))?;
        let (root, archive) = (root.display().to_string(), archive.display().to_string());
        // The image is the same on all hosts, although each engine gives it another id.
        tool(&["tar", "--mtime=@0", "--sort=name", "-C", &root, "-cf", &archive, "."], None).map(drop)
    }

    pub fn import_image(&self) -> Result<(), LabError> {
        self.docker(&["import", &self.directory.join(IMAGE_ARCHIVE).to_string_lossy(), IMAGE]).map(drop)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.signal(libc::SIGCONT);
        // They would outlive the engine.
        let all = self.docker(&["ps", "--all", "--quiet"]).unwrap_or_default();
        let all: Vec<&str> = all.lines().collect();
        if !all.is_empty() {
            let _ended_otherwise = self.docker(&[&["rm", "--force"], &all[..]].concat());
        }
        command::end(&mut self.process);
    }
}
