//! Resolves the seeds again and again, so that no attempt to find the cluster waits for DNS.

use crate::input::Input;
use holdfast_node::snapshot::ClusterSnapshot;
use holdfast_peer::seeds::{Seeds, expand};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::{mpsc, watch};

/// Pause between two lookups while no leader is known, and while there is one.
const EAGER: Duration = Duration::from_millis(500);
const CALM: Duration = Duration::from_secs(30);

pub struct SeedResolver {
    pub seeds: Vec<String>,
    /// `listen.grpc`.
    pub listens: SocketAddr,
    pub resolved: watch::Sender<Seeds>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    /// For gossip, which greets the seeds at intervals. `None` if they are only members that this agent remembers.
    pub inputs: Option<mpsc::Sender<Input>>,
}

impl SeedResolver {
    /// Never returns.
    pub async fn run(mut self) {
        let has_names = self.seeds.iter().any(|seed| seed.parse::<SocketAddr>().is_err());
        loop {
            let seeds = expand(&self.seeds, self.listens).await;
            if *self.resolved.borrow() != seeds {
                if let Some(inputs) = &self.inputs {
                    let _stopping = inputs.send(Input::Seeds(seeds.to_ask.clone())).await;
                }
                self.resolved.send_replace(seeds);
            }
            // An IP address only ceases to be this host's own, or becomes it.
            tokio::time::sleep(if has_names { EAGER } else { EAGER * 4 }).await;
            let leaderless = self.live.wait_for(|live| live.leader.is_none());
            let _calm = tokio::time::timeout(CALM, leaderless).await.is_err();
        }
    }
}
