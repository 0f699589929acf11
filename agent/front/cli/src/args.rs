//! Definitions of the flags that client commands share, and of the flags of `holdfast agent` and `holdfast demo`.
//!
//! The names of commands and flags are a public interface, because scripts depend on them.

use super::{
    agent::upgrade::UpgradeStep, commands::ClientCommand, completions::CompletionsArgs,
    raft::recover::RejoinArgs,
};
use clap::{Args, Parser, Subcommand};
use holdfast_config::FlagValue;
use std::path::PathBuf;

const CONNECTION: &str = "Connection options";
const AFTER_OWN_OPTIONS: usize = 100;

#[derive(Debug, Parser)]
#[command(
    name = "holdfast",
    version,
    about = "Keeps services running when hosts fail.",
    disable_help_subcommand = true,
    arg_required_else_help = true
)]
pub struct Cli {
    #[command(flatten)]
    pub client: ClientArgs,
    #[command(subcommand)]
    pub command: Command,
}

/// Flags of every command that connects to an agent.
#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
pub struct ClientArgs {
    /// The agent to connect to (default: HOLDFAST_ADDR, the local agent's file, then 127.0.0.1:7400)
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "HOST[:PORT]")]
    pub addr: Option<String>,
    /// The authority that signed the agents' certificates (default: HOLDFAST_CA, then the local agent's file)
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// The client certificate (default: HOLDFAST_CERT, then the local agent's file)
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// The client certificate's private key (default: HOLDFAST_KEY, then the local agent's file)
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// A token instead of a certificate (default: HOLDFAST_TOKEN), or - to read it from standard input; with `join` and `agent`, it lets a new host join
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "TOKEN")]
    pub token: Option<String>,
    /// Repeat a change whose result isn't known, with the id that the error named: it takes effect once
    #[arg(long, global = true, help_heading = CONNECTION, value_name = "ID", value_parser = super::client::request_ids::parse)]
    pub request_id: Option<u64>,
    /// Print the answer as JSON
    #[arg(long, global = true, display_order = AFTER_OWN_OPTIONS)]
    pub json: bool,
}

impl ClientArgs {
    /// The first of these flags that was given. Commands that don't connect to an agent reject them.
    #[must_use]
    pub fn given(&self) -> Option<&'static str> {
        [
            (self.addr.is_some(), "--addr"),
            (self.ca.is_some(), "--ca"),
            (self.cert.is_some(), "--cert"),
            (self.key.is_some(), "--key"),
            (self.request_id.is_some(), "--request-id"),
            (self.json, "--json"),
        ]
        .into_iter()
        .find_map(|(given, flag)| given.then_some(flag))
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the agent of this host
    Agent(Box<AgentArgs>),
    /// Show a whole cluster on this machine losing a host and recovering
    Demo(DemoArgs),
    /// Make this host a member of the cluster of another one, whatever state it is in
    Join(JoinArgs),
    /// Have this host's node join its cluster again, after the cluster was recovered without it
    Rejoin(RejoinArgs),
    /// Print the script with which a shell completes these commands
    Completions(CompletionsArgs),
    #[command(flatten)]
    Client(ClientCommand),
}

#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
pub struct AgentArgs {
    /// The configuration (default: /etc/holdfast/agent.toml, if there is one)
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Only check whether a start with these settings would work: exits 0 if so; changes nothing, also while an agent runs
    #[arg(long)]
    pub check: bool,
    /// For the package's upgrade: ask the running agent with these settings
    #[arg(long, hide = true, value_name = "STEP", conflicts_with = "check")]
    pub upgrade_step: Option<UpgradeStep>,
    /// Run a cluster of one node, whose workloads end with it; its data is lost, too, unless --data-dir is given
    #[arg(long, conflicts_with_all = ["join", "expect"])]
    pub dev: bool,
    /// This node's name (default: the host's)
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Where to listen for agents and clients
    #[arg(long, value_name = "IP:PORT")]
    pub listen: Option<String>,
    /// The address at which others reach this agent (default: where it listens)
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// Where to listen for HTTP: metrics and health
    #[arg(long, value_name = "IP:PORT")]
    pub http: Option<String>,
    /// Agents to join, separated by commas; one that can be reached is enough
    #[arg(long, value_name = "HOST:PORT,…")]
    pub join: Option<String>,
    /// How many agents found a new cluster
    #[arg(long, value_name = "N")]
    pub expect: Option<String>,
    /// The directory for this node's identity and the ledger
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// This node's zone; instances are spread over zones
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    /// A label; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    pub label: Vec<String>,
    /// member, or witness, which votes but runs no workloads
    #[arg(long, value_name = "ROLE")]
    pub role: Option<String>,
    /// local, lan or wan
    #[arg(long, value_name = "PROFILE")]
    pub profile: Option<String>,
}

impl AgentArgs {
    /// The flags of a process with these arguments. `None` if it is no agent.
    #[must_use]
    pub fn of_command(arguments: Vec<std::ffi::OsString>) -> Option<Self> {
        match Cli::try_parse_from(arguments).ok()?.command {
            Command::Agent(args) => Some(*args),
            _ => None,
        }
    }

    /// The settings that were given as flags. `token` is a flag of client commands, too.
    #[must_use]
    pub fn flags(&self, token: Option<String>) -> Vec<FlagValue> {
        let labels = (!self.label.is_empty()).then(|| self.label.join(","));
        [
            ("name", "--name", &self.name),
            ("listen.grpc", "--listen", &self.listen),
            ("listen.advertise", "--advertise", &self.advertise),
            ("listen.http", "--http", &self.http),
            ("join.seeds", "--join", &self.join),
            ("join.expect", "--expect", &self.expect),
            ("join.token", "--token", &token),
            ("data_dir", "--data-dir", &self.data_dir),
            ("zone", "--zone", &self.zone),
            ("labels", "--label", &labels),
            ("role", "--role", &self.role),
            ("profile", "--profile", &self.profile),
        ]
        .into_iter()
        .filter_map(|(key, flag, text)| Some(FlagValue { key, flag, text: text.clone()? }))
        .collect()
    }
}

#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
pub struct JoinArgs {
    /// Hosts of the cluster; one that can be reached is enough
    #[arg(required = true, value_name = "HOST[:PORT]", value_delimiter = ',')]
    pub hosts: Vec<String>,
    /// This node's name (default: the one that it has, or the host's)
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// The agent's configuration (default: that of the running agent, or /etc/holdfast/agent.toml)
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Don't ask before this host leaves another cluster and its workloads stop here
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Clone, Copy, Debug, Args, PartialEq, Eq)]
pub struct DemoArgs {
    /// How many agents: 3, 5, 7 or 9
    #[arg(long, default_value_t = 5, value_parser = parse_demo_nodes)]
    pub nodes: u16,
    /// End after the recovery instead of waiting for Ctrl-C
    #[arg(long)]
    pub once: bool,
}

/// The cluster must keep a majority when it loses a host. An even size tolerates no more losses than the odd size below
/// it.
fn parse_demo_nodes(text: &str) -> Result<u16, &'static str> {
    match text.parse() {
        Ok(nodes @ (3 | 5 | 7 | 9)) => Ok(nodes),
        _ => Err("the demo's cluster has 3, 5, 7 or 9 agents"),
    }
}
