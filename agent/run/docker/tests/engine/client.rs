//! The client process, as a guard starts it.

use crate::dockerd::{Dockerd, children};
use holdfast_docker::{Settings, VARIABLE};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    env, fs,
    path::PathBuf,
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

/// The arguments with which this program is the client.
pub const RUN: &str = "docker-client";
pub const PREPARE: &str = "docker-prepare";
/// For everything that a container does at once.
const WITHIN: Duration = Duration::from_secs(40);

pub struct Client {
    /// `nsenter`, which ends as the client, its child, does.
    process: Child,
    output: PathBuf,
}

impl Client {
    pub fn start(engine: &Dockerd, settings: &Settings, env: &[(&str, &str)]) -> Result<Self, String> {
        Self::start_as(RUN, engine, settings, env)
    }

    pub fn start_as(
        what: &str,
        engine: &Dockerd,
        settings: &Settings,
        env: &[(&str, &str)],
    ) -> Result<Self, String> {
        Self::start_by(&[], what, engine, settings, env)
    }

    /// In a PID namespace of its own, as under a guard.
    pub fn start_confined(engine: &Dockerd, settings: &Settings) -> Result<Self, String> {
        Self::start_by(&["unshare", "--pid", "--kill-child", "--mount-proc"], RUN, engine, settings, &[])
    }

    /// `starter` is a command that runs the client.
    fn start_by(
        starter: &[&str],
        what: &str,
        engine: &Dockerd,
        settings: &Settings,
        env: &[(&str, &str)],
    ) -> Result<Self, String> {
        let output = engine.dir().join(format!("{}.output", settings.name));
        let settings = Settings { socket: Some(engine.socket()), ..settings.clone() };
        let file = fs::File::create(&output).map_err(|e| e.to_string())?;
        let program = env::current_exe().map_err(|e| e.to_string())?;
        let process = engine
            .command(&program, &[&["--pid", "--mount", "--cgroup"], starter].concat())?
            .arg(what)
            .env(VARIABLE, serde_json::to_string(&settings).map_err(|e| e.to_string())?)
            .envs(env.iter().copied())
            .stdin(Stdio::null())
            .stdout(file)
            .spawn();
        Ok(Self { process: process.map_err(|e| format!("cannot start the client: {e}"))?, output })
    }

    pub fn signal(&self, signal: Signal) -> Result<(), String> {
        let clients = children(Pid::from_child(&self.process))?;
        clients.into_iter().try_for_each(|pid| kill_process(pid, signal)).map_err(|e| e.to_string())
    }

    /// Waits until the output contains `text`.
    pub fn await_output(&mut self, text: &str) -> Result<(), String> {
        let give_up = Instant::now() + WITHIN;
        while !self.output().contains(text) {
            if self.is_running()? && Instant::now() < give_up {
                thread::sleep(Duration::from_millis(20));
            } else {
                return Err(format!("no \"{text}\" in the output: {}", self.output()));
            }
        }
        Ok(())
    }

    /// Waits for the end. Returns the exit code, or `None` after a signal, and the whole output.
    pub fn finish(mut self) -> Result<(Option<i32>, String), String> {
        let began = Instant::now();
        while self.is_running()? {
            if self.has_stalled(began) {
                return Err(format!("the client still runs. Its output: {}", self.output()));
            }
            thread::sleep(Duration::from_millis(20));
        }
        let status = self.process.wait().map_err(|e| e.to_string())?;
        Ok((status.code(), self.output()))
    }

    pub fn is_running(&mut self) -> Result<bool, String> {
        self.process.try_wait().map(|ended| ended.is_none()).map_err(|e| e.to_string())
    }

    /// A client that still prints gets more time, because a busy machine copies much output slowly.
    fn has_stalled(&self, began: Instant) -> bool {
        let printed_at = fs::metadata(&self.output).and_then(|file| file.modified());
        let still_prints = printed_at.is_ok_and(|at| at.elapsed().unwrap_or_default() < WITHIN / 4);
        began.elapsed() >= if still_prints { WITHIN * 4 } else { WITHIN }
    }

    fn output(&self) -> String {
        fs::read(&self.output).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ended = self.signal(Signal::KILL);
        let _reaped = self.process.wait();
    }
}
