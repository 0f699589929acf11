//! Runs an operator's command in a container, with its input and output.

use crate::{
    check::ask,
    container::INSTANCE_LABEL,
    discard::containers,
    engine::{connect, find_socket},
    error::Error,
    project::SERVICE_LABEL,
};
use bollard::{
    Docker,
    container::LogOutput,
    exec::{StartExecOptions, StartExecResults},
    models::{ContainerSummaryStateEnum, ExecConfig},
    query_parameters::ResizeExecOptions,
};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use std::time::Duration;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    task::JoinSet,
    time::sleep,
};

/// How often the engine is asked for the exit code once the output has ended.
const END_CHECK_EVERY: Duration = Duration::from_millis(50);

pub struct Command {
    pub instance: String,
    /// Of a Compose project.
    pub service: Option<String>,
    pub words: Vec<String>,
    pub user: Option<String>,
    pub terminal: Option<TerminalSize>,
}

#[derive(Clone, Copy)]
pub struct TerminalSize {
    pub rows: u16,
    pub columns: u16,
}

pub enum Input {
    Bytes(Vec<u8>),
    Resize(TerminalSize),
}

pub enum Outcome {
    Output(Vec<u8>),
    Errors(Vec<u8>),
    /// Comes last.
    Exited(i32),
}

/// `None` if no such container runs. Of several replicas, the first one that runs gets the command.
///
/// The command continues if the stream is dropped, but its input is closed.
pub async fn start(
    command: Command,
    input: BoxStream<'static, Input>,
) -> Result<Option<BoxStream<'static, Result<Outcome, Error>>>, Error> {
    let docker = connect(&find_socket()).await.map_err(Error::Engine)?;
    let of_service = command.service.iter().map(|service| format!("{SERVICE_LABEL}={service}"));
    let labels: Vec<String> = of_service.chain([format!("{INSTANCE_LABEL}={}", command.instance)]).collect();
    let found = ask(containers(&docker, &labels)).await?.into_iter();
    let running = found.filter(|container| container.state == Some(ContainerSummaryStateEnum::RUNNING));
    let Some(container) = running.min_by_key(|container| container.names.clone()).and_then(|first| first.id)
    else {
        return Ok(None);
    };
    let tty = command.terminal.is_some();
    let config = ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        tty: Some(tty),
        cmd: Some(command.words),
        user: command.user,
        ..ExecConfig::default()
    };
    let id = ask(docker.create_exec(&container, config)).await?.id;
    let options = StartExecOptions { tty, ..StartExecOptions::default() };
    let StartExecResults::Attached { output, input: sink } =
        ask(docker.start_exec(&id, Some(options))).await?
    else {
        return Ok(None);
    };
    // The input has a task of its own, because a command may read only after it has written.
    let mut feeder = JoinSet::new();
    let input = stream::iter(command.terminal.map(Input::Resize)).chain(input).boxed();
    feeder.spawn(feed(docker.clone(), id.clone(), input, sink));
    let output = output.map(|part| match part? {
        LogOutput::StdErr { message } => Ok(Outcome::Errors(message.into())),
        other => Ok(Outcome::Output(other.into_bytes().into())),
    });
    let exit = stream::once(async move {
        let _feeds_until_the_exit = feeder;
        exit_code(&docker, &id).await.map(Outcome::Exited)
    });
    Ok(Some(output.chain(exit).boxed()))
}

async fn feed(
    docker: Docker,
    id: String,
    mut input: BoxStream<'static, Input>,
    mut sink: impl AsyncWrite + Unpin,
) {
    while let Some(part) = input.next().await {
        match part {
            Input::Bytes(bytes) if sink.write_all(&bytes).await.is_err() => return,
            Input::Bytes(_) => {}
            Input::Resize(TerminalSize { rows, columns }) => {
                let options = ResizeExecOptions { h: rows.into(), w: columns.into() };
                let _has_exited = ask(docker.resize_exec(&id, options)).await;
            }
        }
    }
    let _has_exited = sink.shutdown().await;
}

async fn exit_code(docker: &Docker, id: &str) -> Result<i32, Error> {
    loop {
        let found = ask(docker.inspect_exec(id)).await?;
        if let Some(code) = found.exit_code.filter(|_| found.running != Some(true)) {
            return Ok(i32::try_from(code).unwrap_or(i32::MAX));
        }
        sleep(END_CHECK_EVERY).await;
    }
}
