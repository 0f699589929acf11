//! Answers DNS for the workloads and nodes of the cluster, from this agent's copy of the ledger.
//!
//! `ports` opens the sockets, `serve` reads questions from them, `message` encodes answers, and `zone` finds their
//! records. `resolved` makes the host's resolver ask here.

pub mod client;
mod datagram;
mod host_only;
mod hosts;
mod link;
mod message;
mod node_names;
mod ports;
pub mod resolved;
mod resolved_version;
mod serve;
mod socket_store;
#[cfg(test)]
mod tests;
mod zone;

use holdfast_config::Listen;
use holdfast_node::{LocalNode, directory};
use tokio::{runtime::Handle, sync::watch, task::JoinSet};

/// Starts the server on `runtime`. A port that can't be opened is tried again, and doesn't keep the agent from running.
pub fn start(tasks: &mut JoinSet<()>, local: &LocalNode, listen: &Listen, runtime: &Handle) {
    let server = serve::Server::new(local.clone());
    let (link_port, wanted_link_port) = watch::channel(None);
    tasks.spawn_on(ports::run(server, listen.dns, listen.grpc.ip(), wanted_link_port), runtime);
    if resolved::is_wanted() {
        let domain = directory::domain(&local.identity.cluster_name);
        tasks.spawn_on(resolved::keep_set_up(domain, local.identity.dns, link_port), runtime);
    }
}
