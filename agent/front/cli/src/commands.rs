//! All commands but `agent` and `demo`. Each has a file with its arguments and the function that runs it.

use super::{
    access::{self, ca, cert, token, web},
    alert, analyze, availability, backup, cluster, data, doctor,
    drill::{self, simulate},
    error::CliError,
    events, export, failure, fencing, maintenance,
    node::{self, leave},
    plugin, raft, secret,
    session::Session,
    status, top, workload,
};
use clap::{Args, Subcommand};

/// The arguments of a command without arguments.
#[derive(Clone, Copy, Debug, Args, PartialEq, Eq)]
pub struct NoArgs {}

macro_rules! client_commands {
    ($($(#[$attribute:meta])* $name:ident($arguments:ty) => $run:path,)*) => {
        #[derive(Debug, Subcommand)]
        pub enum ClientCommand {
            $($(#[$attribute])* $name($arguments),)*
        }

        impl ClientCommand {
            /// Runs the command. Returns the exit code.
            pub async fn run(self, session: &Session) -> Result<u8, CliError> {
                match self {
                    $(Self::$name(arguments) => Box::pin($run(session, arguments)).await,)*
                }
            }
        }
    };
}

client_commands! {
    /// Take this host's node out of the cluster for good
    Leave(leave::LeaveArgs) => leave::run,
    /// Health of the cluster: exits 0 healthy, 1 degraded, 2 critical or no leader, 3 the request failed
    Status(status::StatusArgs) => status::run,
    /// The cluster's health, nodes and workloads, live on the whole terminal
    Top(NoArgs) => top::run,
    /// The cluster's members
    #[command(subcommand, arg_required_else_help = true)]
    Node(node::NodeCommand) => node::run,
    /// The workloads that the cluster keeps running
    #[command(subcommand, arg_required_else_help = true)]
    Workload(workload::WorkloadCommand) => workload::run,
    /// Passwords and keys that the cluster stores for workloads and channels
    #[command(subcommand, arg_required_else_help = true)]
    Secret(secret::SecretCommand) => secret::run,
    /// Suspend restarts and failovers while you work on a service by hand
    #[command(subcommand, arg_required_else_help = true)]
    Maintenance(maintenance::MaintenanceCommand) => maintenance::run,
    /// Stop and start the whole cluster, or change its timing profile
    #[command(subcommand, arg_required_else_help = true)]
    Cluster(cluster::ClusterCommand) => cluster::run,
    /// Snapshots of workloads' data
    #[command(subcommand, arg_required_else_help = true)]
    Backup(backup::BackupCommand) => backup::run,
    /// Replicated data directories
    #[command(subcommand, arg_required_else_help = true)]
    Data(data::DataCommand) => data::run,
    /// Failures, their causes, and how the cluster recovered
    #[command(subcommand, arg_required_else_help = true)]
    Failure(failure::FailureCommand) => failure::run,
    /// Mean times between failures and to recover, and observed up-time
    Availability(availability::AvailabilityArgs) => availability::run,
    /// Alerts, notification channels and silences
    #[command(subcommand, arg_required_else_help = true)]
    Alert(alert::AlertCommand) => alert::run,
    /// Logs and metrics in files: templates, known causes, anomalies; needs no agent
    #[command(subcommand, arg_required_else_help = true)]
    Analyze(analyze::AnalyzeCommand) => analyze::run,
    /// A plugin for Nagios and Icinga: exits 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN
    #[command(arg_required_else_help = true)]
    Check(plugin::CheckArgs) => plugin::run,
    /// Events of the cluster, in order
    Events(events::EventsArgs) => events::run,
    /// Examine a node with active probes: exits 1 if one fails
    Doctor(doctor::DoctorArgs) => doctor::run,
    /// Predict what the cluster would do after a loss; changes nothing
    Simulate(simulate::SimulateArgs) => simulate::run,
    /// Lose hosts for real, for a limited time
    Drill(drill::DrillArgs) => drill::run,
    /// Whether this host can switch off the hosts of dead nodes
    #[command(subcommand, arg_required_else_help = true)]
    Fencing(fencing::FencingCommand) => fencing::run,
    /// Whether log systems take records from this host
    #[command(subcommand, arg_required_else_help = true)]
    Export(export::ExportCommand) => export::run,
    /// The authority that signs the cluster's certificates
    #[command(subcommand, arg_required_else_help = true)]
    Ca(ca::CaCommand) => ca::run,
    /// Tokens, with which hosts join and scripts send requests
    #[command(subcommand, arg_required_else_help = true)]
    Token(token::TokenCommand) => token::run,
    /// Certificates for people and programs
    #[command(subcommand, arg_required_else_help = true)]
    Cert(cert::CertCommand) => cert::run,
    /// The dashboard
    #[command(subcommand, arg_required_else_help = true)]
    Web(web::WebCommand) => web::run,
    /// Who may do what
    #[command(subcommand, arg_required_else_help = true)]
    Access(access::AccessCommand) => access::run,
    /// The Raft cluster: voters, leader and log
    #[command(subcommand, arg_required_else_help = true)]
    Raft(raft::RaftCommand) => raft::run,
}
