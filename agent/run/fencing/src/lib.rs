//! Switches hosts off and on.
//!
//! A program of the fence-agents kind gets its options as lines `name=value` on standard input. It ends with exit code 0
//! if it did what `action` says. For `status`, 0 means on and 2 means off.

use cluster_core::text::{Text, ToText, catalogue::delivery};
use holdfast_config::fencing::{Device, Options, Program};
use holdfast_notify::{
    SendError,
    channel::exec::{self, Ended},
    secret::SecretValue,
};
use std::{fmt, io, process::ExitStatus, time::Duration};

/// The exit code of the action `status` for a host that is off.
const IS_OFF: i32 = 2;
/// The longest reason that is kept, in characters.
const REASON_CHARS: usize = 300;

/// Why a device didn't do what it was asked.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum FencingError {
    #[error(transparent)]
    Secret(#[from] SendError),
    MultilineOption {
        name: String,
    },
    NotStarted {
        program: String,
        error: io::Error,
    },
    TimedOut {
        program: String,
        timeout: Duration,
    },
    /// `reason` is the last error that the program printed.
    #[error("{reason} ({status})")]
    Failed {
        reason: String,
        status: ExitStatus,
    },
    #[error("{0}")]
    FailedSilently(ExitStatus),
}

impl ToText for FencingError {
    fn to_text(&self) -> Text {
        match self {
            Self::Secret(error) => error.to_text(),
            Self::MultilineOption { name } => delivery::FENCE_OPTION.with(&[name]),
            Self::NotStarted { program, error } => delivery::CANNOT_RUN.with(&[program, error]),
            Self::TimedOut { program, timeout } => {
                delivery::FENCE_TIMEOUT.with(&[program, &timeout.as_secs_f64().to_string()])
            }
            Self::FailedSilently(value) => value.to_string().into(),
            Self::Failed { .. } => self.to_string().into(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Status,
    Off,
    On,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Status => "status",
            Self::Off => "off",
            Self::On => "on",
        })
    }
}

/// The program's name without its directory, for people to read.
#[must_use]
pub fn program_name(device: &Device) -> &str {
    let path = match &device.program {
        Program::Agent { path, .. } => path,
        Program::Command(command) => command.first().map_or("", String::as_str),
    };
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether the device can switch off the node with this name.
#[must_use]
pub fn covers(device: &Device, node: &str) -> bool {
    device.nodes.is_empty() || device.nodes.contains_key(node)
}

/// Whether the host is on. `None`: a command can't tell.
///
/// # Errors
/// The program fails, or can't be run.
pub async fn status(device: &Device, node: &str) -> Result<Option<Power>, FencingError> {
    let Program::Agent { path, options } = &device.program else { return Ok(None) };
    let ended = run_agent(device, path, options, node, Action::Status).await?;
    match ended.status.code() {
        Some(0) => Ok(Some(Power::On)),
        Some(IS_OFF) => Ok(Some(Power::Off)),
        _ => Err(failure(&ended)),
    }
}

/// Switches the host off. Returns once it is off.
///
/// # Errors
/// The program fails, or can't be run.
pub async fn switch_off(device: &Device, node: &str, address: &str) -> Result<(), FencingError> {
    match &device.program {
        Program::Agent { path, options } => {
            succeeded(&run_agent(device, path, options, node, Action::Off).await?)
        }
        Program::Command(command) => {
            let variables = [("HOLDFAST_FENCE_NODE", node), ("HOLDFAST_FENCE_ADDRESS", address)];
            succeeded(&run(device, command, &variables, "").await?)
        }
    }
}

/// Switches the host on again, if the program can do that.
///
/// # Errors
/// The program fails, or can't be run.
pub async fn switch_on(device: &Device, node: &str) -> Result<(), FencingError> {
    match &device.program {
        Program::Agent { path, options } => {
            succeeded(&run_agent(device, path, options, node, Action::On).await?)
        }
        Program::Command(_) => Ok(()),
    }
}

async fn run_agent(
    device: &Device,
    path: &str,
    common: &Options,
    node: &str,
    action: Action,
) -> Result<Ended, FencingError> {
    let own = device.nodes.get(node);
    let mut options = common.clone();
    options.extend(own.into_iter().flatten().map(|(name, value)| (name.clone(), value.clone())));
    let mut input = format!("action={action}\nnodename={node}\n");
    // Devices with several outlets, and hypervisors, know a host by this name unless another one is given.
    if !["plug", "port"].into_iter().any(|name| options.contains_key(name)) {
        input.push_str(&format!("plug={node}\n"));
    }
    for (name, value) in &options {
        let value = SecretValue::read(value).await?;
        if value.expose().contains('\n') {
            return Err(FencingError::MultilineOption { name: name.clone() });
        }
        input.push_str(&format!("{name}={}\n", value.expose()));
    }
    run(device, &[path.to_owned()], &[], &input).await
}

async fn run(
    device: &Device,
    command: &[String],
    variables: &[(&str, &str)],
    input: &str,
) -> Result<Ended, FencingError> {
    let run = exec::run_to_end(command, variables, input);
    let program = program_name(device).to_owned();
    match tokio::time::timeout(device.timeout, run).await {
        Ok(Ok(ended)) => Ok(ended),
        Ok(Err(error)) => Err(FencingError::NotStarted { program, error }),
        Err(_) => Err(FencingError::TimedOut { program, timeout: device.timeout }),
    }
}

fn succeeded(ended: &Ended) -> Result<(), FencingError> {
    if ended.status.success() { Ok(()) } else { Err(failure(ended)) }
}

/// Finds the last error that the program printed. Fence agents write warnings before it and a hint after it, each with a
/// date.
fn failure(ended: &Ended) -> FencingError {
    let lines = || ended.output.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut errors = lines().filter_map(|line| line.split_once("ERROR: ").map(|(_, text)| text));
    let told = errors.rfind(|text| !text.starts_with("Please use")).or_else(|| lines().next_back());
    match told {
        Some(told) => {
            FencingError::Failed { reason: told.chars().take(REASON_CHARS).collect(), status: ended.status }
        }
        None => FencingError::FailedSilently(ended.status),
    }
}

#[cfg(test)]
mod tests;
