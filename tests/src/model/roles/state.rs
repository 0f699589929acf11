//! One state of the model.

use super::{entry::Entry, ledgers::KnownLedger, shared::Shared};
use crate::database::{Commits, Disks, Server};
use cluster_core::{
    database::duty::Duty,
    ids::{InstanceId, NodeId},
};
use std::rc::Rc;

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Host {
    pub instance: InstanceId,
    pub server: Server,
    pub disks: Disks,
    /// The newest order that the server has accepted.
    pub duty: Option<Shared<Duty>>,
}

impl Host {
    /// Kills the server. The next one does nothing until it gets an order, so it also stands for a host that is off.
    pub fn restart_server(&mut self) {
        self.instance.0 += 1;
        self.server = Server::default();
        self.duty = None;
    }
}

/// A message on its way. Later orders or reports of the same node wait behind it.
#[derive(Clone, Debug, Hash)]
pub enum Message {
    Order { node: NodeId, instance: InstanceId, duty: Shared<Duty> },
    Entry(Entry),
}

impl Message {
    pub fn blocks(&self, later: &Self) -> bool {
        match (self, later) {
            (Self::Order { node, .. }, Self::Order { node: other, .. }) => node == other,
            (Self::Entry(entry), Self::Entry(other)) => {
                entry.reporter().is_some() && entry.reporter() == other.reporter()
            }
            _ => false,
        }
    }
}

#[derive(Clone, Hash)]
pub struct State {
    pub ledger: Shared<KnownLedger>,
    pub hosts: Vec<Rc<Host>>,
    pub delayed: Option<Message>,
    pub commits: Commits,
    pub writes_left: u8,
    /// How many of the scenario's faults have happened.
    pub faults_done: usize,
}

impl State {
    pub fn new(ledger: Shared<KnownLedger>, servers: u32) -> Self {
        let host = |node: u64| Host {
            instance: InstanceId(node << 8),
            server: Server::default(),
            disks: Disks::empty(NodeId(node)),
            duty: None,
        };
        let hosts = (1..=u64::from(servers)).map(host).map(Rc::new).collect();
        Self { ledger, hosts, delayed: None, commits: Commits::default(), writes_left: 0, faults_done: 0 }
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.hosts.len() as u64).map(NodeId)
    }

    pub fn host(&self, node: NodeId) -> &Host {
        &self.hosts[node.0 as usize - 1]
    }

    pub fn host_mut(&mut self, node: NodeId) -> &mut Host {
        Rc::make_mut(&mut self.hosts[node.0 as usize - 1])
    }

    /// Clients are told of success as early as possible, which is the worst case.
    pub fn record_commits(&mut self) {
        for host in &self.hosts {
            if let (Some(primary), Some(data)) = (host.server.primary(), &host.disks.visible) {
                self.commits.record(primary, &data.wal);
            }
        }
    }
}
