//! A real Docker engine in its own namespaces.

use bollard::{
    Docker, body_full,
    models::{ContainerConfig, ContainerCreateBody, HealthConfig},
    query_parameters::{CommitContainerOptions, CreateContainerOptions, CreateImageOptions},
};
use futures::TryStreamExt;
use holdfast_docker::Engine;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    env,
    error::Error,
    fs,
    future::Future,
    io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// A statically linked busybox with a few of its commands.
pub const IMAGE: &str = "busybox:test";
/// The same with another stop signal.
pub const IMAGE_USR1: &str = "busybox:usr1";
/// The same with 20 s to stop, and a HEALTHCHECK that passes while `/data/well` exists.
pub const IMAGE_CHECKED: &str = "busybox:checked";
const COMMANDS: [&str; 7] = ["cat", "echo", "httpd", "id", "pwd", "sh", "sleep"];
/// The programs that are needed, with their Debian packages.
const PROGRAMS: [(&str, &str); 4] =
    [("dockerd", "docker.io"), ("busybox", "busybox-static"), ("ip", "iproute2"), ("curl", "curl")];
/// How long the engine may take to start.
const START_WITHIN: Duration = Duration::from_secs(60);
pub const LIVE_RESTORE: &str = "--live-restore";

pub struct Dockerd {
    /// `unshare`. If it ends, everything in the namespaces is killed.
    process: Child,
    /// The control group that the engine sees as the root.
    group: PathBuf,
    dir: TempDir,
}

/// Why the engine can't run here.
pub fn missing() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("a container engine needs root".into());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let places: Vec<PathBuf> = env::split_paths(&path).chain(["/usr/sbin".into()]).collect();
    let (name, package) =
        PROGRAMS.iter().find(|(name, _)| !places.iter().any(|place| place.join(name).is_file()))?;
    Some(format!("no {name} here: `.ci/install` installs it, from Debian's package {package}"))
}

impl Dockerd {
    pub fn start() -> Result<Self, String> {
        let dir = tempfile::tempdir().map_err(|e| e.to_string())?;
        let group = own_group().ok_or("no cgroup2 hierarchy is mounted here")?;
        let group = group.join(format!("holdfast-dockerd-{}", std::process::id()));
        let process = launch(dir.path(), &group).map_err(|e| format!("cannot start dockerd: {e}"))?;
        let engine = Self { process, group, dir };
        engine.await_answer()?;
        engine.import_images().map_err(|e| format!("cannot make the images: {e}"))?;
        Ok(engine)
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("docker.sock")
    }

    /// A directory on the host for volumes and files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The directory of a control group, from its path below the root that the engine sees.
    pub fn group(&self, path: &str) -> PathBuf {
        self.group.join(path.trim_start_matches('/'))
    }

    /// Waits until the engine answers.
    pub fn await_answer(&self) -> Result<Engine, String> {
        let give_up = Instant::now() + START_WITHIN;
        loop {
            match block_on(holdfast_docker::engine(Some(&self.socket()))) {
                Err(why) if Instant::now() >= give_up => return Err(format!("{why}\n{}", self.log())),
                Err(_) => thread::sleep(Duration::from_millis(200)),
                Ok(found) => return Ok(found),
            }
        }
    }

    pub fn api(&self) -> Result<Docker, String> {
        let socket = self.socket();
        let connect = async {
            let docker =
                Docker::connect_with_unix(&socket.to_string_lossy(), 30, bollard::API_DEFAULT_VERSION)?;
            docker.negotiate_version().await
        };
        block_on(connect).map_err(|e| e.to_string())
    }

    /// A command in some of the engine's namespaces, which are options of nsenter(1).
    pub fn command(&self, program: &Path, namespaces: &[&str]) -> Result<Command, String> {
        let mut command = Command::new("nsenter");
        command.arg("--target").arg(self.init()?.as_raw_nonzero().to_string()).args(namespaces).arg(program);
        Ok(command)
    }

    /// Sends a signal to dockerd, but not to its containers.
    pub fn signal(&self, signal: Signal) -> Result<(), String> {
        kill_process(self.dockerd()?, signal).map_err(|e| format!("cannot send a signal to dockerd: {e}"))
    }

    /// Restarts the engine with other options.
    pub fn restart(&self, flags: &str) -> Result<(), String> {
        fs::write(self.dir.path().join("flags"), flags).map_err(|e| e.to_string())?;
        let before = self.dockerd()?;
        self.signal(Signal::TERM)?;
        let give_up = Instant::now() + START_WITHIN;
        while self.dockerd().is_ok_and(|now| now == before) {
            if Instant::now() >= give_up {
                return Err(format!("dockerd doesn't end\n{}", self.log()));
            }
            thread::sleep(Duration::from_millis(50));
        }
        self.await_answer().map(|_| ())
    }

    /// The shell that is process 1 of the namespaces.
    fn init(&self) -> Result<Pid, String> {
        child(Pid::from_child(&self.process), "sh")
    }

    fn dockerd(&self) -> Result<Pid, String> {
        child(self.init()?, "dockerd")
    }

    fn import_images(&self) -> Result<(), Box<dyn Error>> {
        let root = self.dir.path().join("image");
        let archive = Command::new("tar").arg("-C").arg(root).args(["-c", "."]).output()?.stdout;
        let docker = self.api()?;
        let (repo, tag) = IMAGE.split_once(':').ok_or("no tag")?;
        let options = CreateImageOptions {
            from_src: Some("-".into()),
            repo: Some(repo.into()),
            tag: Some(tag.into()),
            ..CreateImageOptions::default()
        };
        block_on(async {
            let imported = docker.create_image(Some(options), Some(body_full(archive.into())), None);
            imported.try_collect::<Vec<_>>().await?;
            let body = ContainerCreateBody {
                image: Some(IMAGE.into()),
                cmd: Some(vec!["sh".into()]),
                ..Default::default()
            };
            let container = docker.create_container(None::<CreateContainerOptions>, body).await?.id;
            let check = HealthConfig {
                test: Some(["CMD", "cat", "/data/well"].map(Into::into).into()),
                interval: Some(500_000_000),
                timeout: Some(5_000_000_000),
                retries: Some(1),
                start_period: Some(15_000_000_000),
                ..HealthConfig::default()
            };
            let usr1 = ContainerConfig { stop_signal: Some("SIGUSR1".into()), ..ContainerConfig::default() };
            let checked = ContainerConfig {
                stop_timeout: Some(20),
                healthcheck: Some(check),
                ..ContainerConfig::default()
            };
            for (image, config) in [(IMAGE_USR1, usr1), (IMAGE_CHECKED, checked)] {
                let (repo, tag) = image.split_once(':').ok_or("no tag")?;
                let options = CommitContainerOptions {
                    container: Some(container.clone()),
                    repo: Some(repo.into()),
                    tag: Some(tag.into()),
                    ..CommitContainerOptions::default()
                };
                docker.commit_container(options, config).await?;
            }
            docker.remove_container(&container, None).await?;
            Ok(())
        })
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Dockerd {
    fn drop(&mut self) {
        let _ended = self.process.kill();
        let _reaped = self.process.wait();
        // The processes of the namespaces end a little later.
        let give_up = Instant::now() + Duration::from_secs(10);
        while remove_group(&self.group).is_err() && Instant::now() < give_up {
            thread::sleep(Duration::from_millis(50));
        }
    }
}

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(work)
}

fn launch(dir: &Path, group: &Path) -> io::Result<Child> {
    let bin = dir.join("image/bin");
    fs::create_dir_all(&bin)?;
    let busybox = ["/bin/busybox", "/usr/bin/busybox"].iter().find(|file| Path::new(file).exists());
    fs::copy(busybox.ok_or(io::ErrorKind::NotFound)?, bin.join("busybox"))?;
    for command in COMMANDS {
        symlink("busybox", bin.join(command))?;
    }
    fs::write(dir.join("flags"), LIVE_RESTORE)?;
    fs::write(dir.join("dockerd.sh"), include_str!("dockerd.sh"))?;
    fs::create_dir(group)?;
    let log = fs::File::create(dir.join("log"))?;
    // The engine must not outlive the tests, even if they are killed.
    Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "sh"])
        .arg(dir.join("dockerd.sh"))
        .args([dir, group])
        .env_remove("DOCKER_HOST")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
}

/// The directory of this process's control group.
fn own_group() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mount = mounts.lines().find(|line| line.contains(" - cgroup2 "))?.split(' ').nth(4)?.to_owned();
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/"))?.to_owned();
    Some(Path::new(&mount).join(own))
}

fn remove_group(group: &Path) -> io::Result<()> {
    for entry in fs::read_dir(group)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_group(&entry.path())?;
        }
    }
    fs::remove_dir(group)
}

/// The child of `parent` that runs this program.
fn child(parent: Pid, program: &str) -> Result<Pid, String> {
    let runs_it = |pid: &Pid| {
        let name = fs::read_to_string(format!("/proc/{}/comm", pid.as_raw_nonzero()));
        name.is_ok_and(|name| name.trim() == program)
    };
    let found = children(parent)?.into_iter().find(runs_it);
    found.ok_or_else(|| format!("process {} has no child {program}", parent.as_raw_nonzero()))
}

pub fn children(parent: Pid) -> Result<Vec<Pid>, String> {
    let parent = parent.as_raw_nonzero();
    let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"));
    let children = children.map_err(|e| format!("cannot read the children of process {parent}: {e}"))?;
    Ok(children.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect())
}
