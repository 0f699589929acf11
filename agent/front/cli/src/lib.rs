//! The command line: parses arguments, sends requests to an agent, and prints the answers.
//!
//! `client` has the gRPC client.

mod access;
mod action;
mod agent;
mod alert;
mod analyze;
pub mod args;
mod availability;
mod backup;
pub mod client;
mod cluster;
mod commands;
mod completions;
pub mod confirm;
mod data;
mod doctor;
mod drill;
mod error;
mod error_json;
mod events;
mod export;
mod failure;
mod fencing;
pub mod help;
mod hidden_token;
mod input_files;
mod interruption;
mod kills;
mod maintenance;
mod man_pages;
mod node;
mod parse;
mod piped_answer;
mod plugin;
mod raft;
mod secret;
mod session;
mod status;
mod table;
pub mod text;
mod top;
mod workload;

pub use args::{AgentArgs, DemoArgs, JoinArgs};
pub use error::{CliError, Reason};

use cluster_core::any_error::{AnyError, format_err};
use holdfast_json as json;

use args::{Cli, Command};
use futures::future::LocalBoxFuture;
use holdfast_config::AgentConfig;
use parse::{Parsed, parse};
use session::Session;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The commands that aren't client commands. Each is called on the process's only thread, before a runtime exists.
#[derive(Clone, Copy)]
pub struct Entry {
    /// `holdfast guard SPECFILE`: the process between the agent and one instance. It gets the arguments after `guard`.
    pub guard: fn(Vec<OsString>) -> ExitCode,
    /// `holdfast keeper DIRECTORY NODE`: the process that renews this node's lease. It gets the arguments after
    /// `keeper`.
    pub keeper: fn(Vec<OsString>) -> ExitCode,
    pub agent: fn(AgentConfig) -> ExitCode,
    /// `holdfast agent --check`. Returns the configuration that a start would use, or why it would fail.
    pub check: fn(AgentConfig) -> Result<AgentConfig, AnyError>,
    /// Waits before an agent is started again that can't start now.
    pub pause: fn(),
    pub demo: fn(DemoArgs) -> ExitCode,
    /// `holdfast join`, with the value of `--token`.
    pub join: fn(JoinArgs, Option<String>) -> LocalBoxFuture<'static, Result<Joined, CliError>>,
}

/// The result of `holdfast join`.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Joined {
    pub node: String,
    pub cluster: String,
    /// False if the host was a member already, with these settings.
    pub changed: bool,
    /// False if the agent is still to be started.
    pub member: bool,
    /// The directory with the node that this host was before.
    pub kept_in: Option<PathBuf>,
    #[serde(skip)]
    pub text: String,
}

/// Runs the command in `arguments`.
///
/// # Safety
/// The process must have one thread, as this may change its environment.
pub unsafe fn main(arguments: impl IntoIterator<Item = OsString>, entry: Entry) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    // Before anything else: a guard is responsible for an instance and a keeper for the lease, so no other part of this
    // program may keep them from starting.
    for (name, main) in [("guard", entry.guard), ("keeper", entry.keeper)] {
        if arguments.get(1).is_some_and(|word| word == name) {
            return main(arguments.into_iter().skip(2).collect());
        }
    }
    if let [_, word, directory] = &arguments[..]
        && word == man_pages::COMMAND
    {
        return exit_code(man_pages::run(Path::new(directory)).map(|()| ExitCode::SUCCESS), false, false);
    }
    let is_plugin = parse::command(&arguments).as_deref() == Some(plugin::COMMAND);
    // Not from the parser, so that its errors are printed as JSON, too.
    let json = arguments.iter().take_while(|word| *word != "--").any(|word| word == "--json");
    // SAFETY: the caller promises that there is no other thread.
    let outcome = match unsafe { hidden_token::hide(arguments) }.and_then(parse) {
        Ok(Parsed::Command(cli)) => dispatch(*cli, entry),
        Ok(Parsed::Stdout(text)) => {
            use std::io::Write as _;
            // It is no error if the reader has ended.
            let _ = std::io::stdout().write_all(text.as_bytes());
            Ok(ExitCode::SUCCESS)
        }
        Ok(Parsed::Stderr(_)) if is_plugin => Err(CliError::Usage(plugin::MISSING.into())),
        Ok(Parsed::Stderr(text)) => {
            eprint!("{text}");
            Ok(ExitCode::from(error::EXIT_USAGE))
        }
        Err(e) => Err(e),
    };
    exit_code(outcome, is_plugin, json)
}

/// Prints the error, if there is one.
fn exit_code(outcome: Result<ExitCode, CliError>, is_plugin: bool, json: bool) -> ExitCode {
    outcome.unwrap_or_else(|e| {
        if is_plugin {
            return ExitCode::from(plugin::fail(&e));
        }
        error_json::report(&e, json);
        ExitCode::from(e.exit_code())
    })
}

fn dispatch(cli: Cli, entry: Entry) -> Result<ExitCode, CliError> {
    match cli.command {
        Command::Agent(args) if !args.check && args.upgrade_step.is_none() => {
            agent::start::run(&args, cli.client.token.as_deref(), entry)
        }
        Command::Agent(args) => {
            let loaded = holdfast_config::load(args.config.clone(), args.dev, args.flags(cli.client.token));
            let config = loaded.map_err(CliError::Settings)?;
            let Some(step) = args.upgrade_step else { return check_start(config, entry) };
            Ok(runtime()?.block_on(agent::upgrade::run(step, &config, args.config.as_deref())).into())
        }
        Command::Join(args) => {
            let joined = runtime()?.block_on((entry.join)(args, cli.client.token.clone()))?;
            Session::new(cli.client).report(&joined, |joined| joined.text.clone())?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Demo(args) => Ok((entry.demo)(args)),
        Command::Rejoin(args) => raft::recover::rejoin(args).map(|()| ExitCode::SUCCESS),
        Command::Completions(args) => completions::run(args).map(|()| ExitCode::SUCCESS),
        Command::Client(command) => {
            if let Some(id) = cli.client.request_id {
                client::request_ids::begin_with(id);
            }
            let session = Session::new(cli.client);
            let code = runtime()?
                .block_on(kills::run_and_report(&session, command))
                .map_err(|error| session.explain(error))?;
            Ok(ExitCode::from(code))
        }
    }
}

fn runtime() -> Result<tokio::runtime::Runtime, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| CliError::Other(format_err!("can't create a runtime: {e}")))
}

/// `holdfast agent --check`.
fn check_start(config: AgentConfig, entry: Entry) -> Result<ExitCode, CliError> {
    let AgentConfig { name, cluster, listen, .. } =
        (entry.check)(config).map_err(|why| CliError::Failed(Reason::CannotStart, why.to_string()))?;
    let address = listen.advertise;
    session::print(&format!("The agent can start: node {name} of cluster {cluster}, at {address}.\n"))?;
    Ok(ExitCode::SUCCESS)
}
