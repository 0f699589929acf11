//! `/live`: tells open pages that something has changed, as server-sent events.

use super::visitor::Visitor;
use crate::Agent;
use axum::{
    extract::State,
    http::StatusCode,
    response::{
        IntoResponse, Response,
        sse::{Event, Sse},
    },
};
use cluster_core::ids::NodeId;
use futures::stream;
use holdfast_api::backend::Backend;
use holdfast_node::snapshot::{ClusterSnapshot, LiveNode};
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, watch},
    time::{sleep, timeout},
};

/// Changes often come together: one event tells all of this time.
const GATHERS: Duration = Duration::from_millis(50);
/// The least time between two events.
const PAUSE: Duration = Duration::from_millis(400);
/// How often something is sent without a change. Pages notice by it that this host is gone, and proxies close no
/// connection.
const ALIVE_EVERY: Duration = Duration::from_secs(5);

struct Changes {
    applied: watch::Receiver<u64>,
    live: watch::Receiver<Arc<ClusterSnapshot>>,
    /// As of the last event about a change.
    known: Gossip,
    _slot: OwnedSemaphorePermit,
}

pub async fn stream(State(agent): State<Agent>, visitor: Visitor) -> Response {
    let Ok(slot) = Arc::clone(&agent.streams).try_acquire_owned() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "too many open pages\n").into_response();
    };
    let changes = Changes::new(&agent.backend, slot);
    let events = stream::unfold((changes, agent, visitor), |(mut changes, agent, visitor)| async move {
        let event = changes.next().await?;
        // The page then asks again, and learns that its session has ended.
        let event = (!visitor.has_lost_session(&agent)).then_some(event)?;
        Some((Ok::<_, Infallible>(Event::default().data(event)), (changes, agent, visitor)))
    });
    // nginx would otherwise hold events back until it has many.
    ([("x-accel-buffering", "no")], Sse::new(events)).into_response()
}

impl Changes {
    fn new(backend: &Backend, slot: OwnedSemaphorePermit) -> Self {
        let (mut applied, mut live) = (backend.applied.clone(), backend.live.clone());
        applied.mark_unchanged();
        let known = Gossip::of(&live.borrow_and_update());
        Self { applied, live, known, _slot: slot }
    }

    /// The next event: "changed", or "alive" if nothing has changed for a while. `None`: the agent stops.
    async fn next(&mut self) -> Option<&'static str> {
        sleep(PAUSE).await;
        match timeout(ALIVE_EVERY, self.changed()).await {
            Err(_) => return Some("alive"),
            Ok(changed) => changed?,
        }
        sleep(GATHERS).await;
        self.applied.mark_unchanged();
        self.known = Gossip::of(&self.live.borrow_and_update());
        Some("changed")
    }

    async fn changed(&mut self) -> Option<()> {
        loop {
            tokio::select! {
                changed = self.applied.changed() => return changed.ok(),
                changed = self.live.changed() => {
                    changed.ok()?;
                    if self.known.has_changed(&self.live.borrow_and_update()) {
                        return Some(());
                    }
                }
            }
        }
    }
}

/// What pages show of gossip. Most of a snapshot changes all the time.
struct Gossip {
    leader: Option<NodeId>,
    members: Arc<BTreeMap<NodeId, Arc<LiveNode>>>,
    unreached: usize,
}

impl Gossip {
    fn of(live: &ClusterSnapshot) -> Self {
        Self { leader: live.leader, members: Arc::clone(&live.members), unreached: live.unreached.len() }
    }

    fn has_changed(&self, live: &ClusterSnapshot) -> bool {
        // Snapshots share the members until one changes.
        self.leader != live.leader
            || self.unreached != live.unreached.len()
            || !Arc::ptr_eq(&self.members, &live.members)
    }
}
