//! Runs the command of a health check inside a container.
//!
//! The engine starts it, so it has the container's user, directory, variables, namespaces and restrictions, and no right
//! of the host.

use crate::{
    engine::connect,
    error::{has_status, reason},
};
use bollard::{
    Docker,
    container::LogOutput,
    errors::Error,
    exec::StartExecResults,
    models::{ExecConfig, ExecInspectResponse},
    query_parameters::KillContainerOptions,
};
use cluster_core::{
    instance::Exit,
    ledger::StopSignal,
    text::{Text, ToText as _},
};
use futures::StreamExt as _;
use holdfast_guard::guard::check::{Answer, Output, kill_command};
use std::{path::PathBuf, time::Duration};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long the engine may take for each request.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How often the engine is asked for the exit code once the output has ended.
const END_CHECK_EVERY: Duration = Duration::from_millis(20);

/// A container that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedContainer {
    pub socket: PathBuf,
    pub name: String,
    /// The control group that contains it, below the root of the hierarchy.
    pub cgroup: String,
    /// The names of the variables whose values no answer may quote.
    pub secrets: Vec<String>,
}

impl CheckedContainer {
    /// The command is killed after `limit`, unless this future is dropped before. If the engine doesn't answer, the result
    /// is `Answer::Unknown`: containers run on without their engine.
    pub async fn check(&self, command: &[String], limit: Duration) -> Answer {
        let Ok(docker) = connect(&self.socket).await else { return Answer::Unknown };
        let answer = async { self.run(&docker, command, limit, &self.secret_values(&docker).await?).await };
        match answer.await {
            Ok(answer) => answer,
            // The container is paused, or has ended.
            Err(error) if has_status(&error, 409) => Answer::Failed(reason(&error)),
            Err(error @ Error::DockerResponseServerError { .. }) => Answer::NotRun(reason(&error)),
            Err(_) => Answer::Unknown,
        }
    }

    /// Sends a signal to the container's main process.
    pub async fn signal(&self, signal: StopSignal) -> Result<(), Text> {
        let docker = connect(&self.socket).await.map_err(|error| error.to_text())?;
        let options = KillContainerOptions { signal: signal.name().into() };
        ask(docker.kill_container(&self.name, Some(options))).await.map_err(|error| reason(&error))
    }

    /// `hidden`: the values that the answer mustn't quote.
    pub(crate) async fn run(
        &self,
        docker: &Docker,
        command: &[String],
        limit: Duration,
        hidden: &[String],
    ) -> Result<Answer, Error> {
        let mut output = Output::hiding(hidden);
        let config = ExecConfig {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(command.to_vec()),
            ..ExecConfig::default()
        };
        let id = ask(docker.create_exec(&self.name, config)).await?.id;
        let StartExecResults::Attached { output: mut stream, .. } = ask(docker.start_exec(&id, None)).await?
        else {
            return Ok(Answer::Unknown);
        };
        let until = Instant::now() + limit;
        while Instant::now() < until
            && let Ok(Some(Ok(chunk))) = timeout_at(until, stream.next()).await
        {
            match chunk {
                LogOutput::StdErr { message } => output.push_stderr(&message),
                other => output.push_stdout(other.as_ref()),
            }
        }
        loop {
            let ExecInspectResponse { running, exit_code, pid, .. } = ask(docker.inspect_exec(&id)).await?;
            let pid = pid.and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid > 0);
            if let Some(code) = exit_code.filter(|_| running != Some(true)) {
                return Ok(match output.answer(Exit::Code(i32::try_from(code).unwrap_or(i32::MAX))) {
                    // A shell, or the engine, doesn't find the program or can't execute it.
                    Answer::Failed(why) if matches!(code, 126 | 127) => Answer::NotRun(why),
                    answer => answer,
                });
            }
            // Without a process id, the engine hasn't started the command yet.
            if let Some(pid) = pid.filter(|_| Instant::now() >= until) {
                let cgroup = self.cgroup.clone();
                let _killed = tokio::task::spawn_blocking(move || kill_command(&cgroup, pid)).await;
                return Ok(Answer::late(limit));
            }
            if Instant::now() >= until + ANSWER_WITHIN {
                return Ok(Answer::Unknown);
            }
            sleep(END_CHECK_EVERY).await;
        }
    }

    async fn secret_values(&self, docker: &Docker) -> Result<Vec<String>, Error> {
        if self.secrets.is_empty() {
            return Ok(Vec::new());
        }
        let container = ask(docker.inspect_container(&self.name, None)).await?;
        let variables = container.config.and_then(|config| config.env).unwrap_or_default();
        let pairs = variables.iter().filter_map(|variable| variable.split_once('='));
        let secret = pairs.filter(|(name, _)| self.secrets.iter().any(|secret| secret == name));
        Ok(secret.map(|(_, value)| value.to_owned()).collect())
    }
}

pub async fn ask<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(ANSWER_WITHIN, request).await.unwrap_or(Err(Error::RequestTimeoutError))
}
