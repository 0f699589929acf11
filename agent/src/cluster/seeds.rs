//! Resolves the seeds again and again, so that no attempt to find the cluster waits for DNS.

use crate::input::Input;
use holdfast_node::{
    Identity,
    own_address::Move,
    snapshot::{ClusterSnapshot, LiveState},
};
use holdfast_peer::seeds::{Seeds, expand};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::{mpsc, watch};

/// Pause between two lookups while this agent misses its leader or is searching, and otherwise.
const EAGER: Duration = Duration::from_millis(500);
const CALM: Duration = Duration::from_secs(30);

/// Whether this agent asks all its seeds again and again. It does for a while after its host got another address, as long
/// as members are missing: they may have got new ones too, and may have no seeds. If there is a leader, only voters ask.
pub fn is_searching(identity: &Identity, live: &ClusterSnapshot) -> bool {
    let is_missing = |state| matches!(state, LiveState::Suspect | LiveState::Dead);
    let misses_members = || {
        live.voters.contains_key(&identity.node)
            && live.members.values().any(|member| is_missing(member.state))
    };
    let is_recent = identity.address.announced().moved.as_ref().is_some_and(Move::is_recent);
    is_hurrying(identity, live) || (is_recent && (live.leader.is_none() || misses_members()))
}

/// Whether this agent is a voter whose host has just got another address. It searches before it misses a member, and as
/// fast as it can: one that isn't found within a lease time loses its work.
pub fn is_hurrying(identity: &Identity, live: &ClusterSnapshot) -> bool {
    live.voters.contains_key(&identity.node)
        && identity.address.announced().moved.as_ref().is_some_and(Move::is_fresh)
}

pub struct SeedResolver {
    pub identity: Identity,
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
        let mut is_first = true;
        loop {
            let seeds = expand(&self.seeds, self.listens).await;
            if core::mem::take(&mut is_first) || *self.resolved.borrow() != seeds {
                if let Some(inputs) = &self.inputs {
                    let _stopping = inputs.send(Input::Seeds(seeds.to_ask.clone())).await;
                }
                self.resolved.send_replace(seeds);
            }
            // An IP address only ceases to be this host's own, or becomes it.
            tokio::time::sleep(if has_names { EAGER } else { EAGER * 4 }).await;
            let needed =
                self.live.wait_for(|live| live.leader.is_none() || is_searching(&self.identity, live));
            let _calm = tokio::time::timeout(CALM, needed).await.is_err();
        }
    }
}
