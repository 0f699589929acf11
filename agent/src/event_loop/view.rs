//! Decides when the ledger's committed view is adopted: at once, or a little later if it only adds members.

use cluster_core::{
    ids::{NodeId, ViewEpoch},
    ledger::{self, Ledger},
    membership::{CommittedView, View, overlay::ALL_TO_ALL_MAX},
    time::Instant,
};
use holdfast_node::replica::Replica;
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::Arc,
    time::Duration,
};

/// A view that only adds members is adopted once no further member has joined for `JOINERS_PAUSE`, and after
/// `JOINERS_WAIT` at the latest. Each view changes the streams of all agents. While hundreds of agents start, all of
/// them would be busy with streams that the next view changes again. Until then a new member is watched only by the
/// agents that it met.
const JOINERS_PAUSE: Duration = Duration::from_millis(800);
const JOINERS_WAIT: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum News {
    None,
    /// The view only adds members, and the cluster is large. Holds the newest such view.
    Joiners(ViewEpoch),
    Urgent,
}

/// Members that the adopted view lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Joiners {
    newest: ViewEpoch,
    since: Instant,
    /// When the view with them is adopted.
    due: Instant,
}

impl Joiners {
    fn new(view: ViewEpoch, now: Instant) -> Self {
        Self { newest: view, since: now, due: now + JOINERS_PAUSE }
    }

    fn and(self, view: ViewEpoch, now: Instant) -> Self {
        let due = (now + JOINERS_PAUSE).min(self.since + JOINERS_WAIT);
        if view == self.newest { self } else { Self { newest: view, due, ..self } }
    }
}

/// The ledger's nodes, as they were adopted last.
#[derive(Debug, Default)]
struct Adopted {
    view: Option<ViewEpoch>,
    /// A fingerprint of each node, because addresses and sessions change without a new view epoch.
    nodes: BTreeMap<NodeId, u64>,
}

impl Adopted {
    fn of(ledger: &Ledger) -> Self {
        let nodes = ledger.nodes.iter().map(|(id, node)| (*id, fingerprint(node))).collect();
        Self { view: Some(ledger.view_epoch), nodes }
    }

    fn news(&self, ledger: &Ledger) -> News {
        let is_unchanged =
            |(id, print): (&NodeId, &u64)| ledger.nodes.get(id).is_some_and(|n| fingerprint(n) == *print);
        let more = ledger.nodes.len() > self.nodes.len();
        if !self.nodes.iter().all(is_unchanged) {
            News::Urgent
        } else if more && self.nodes.len() > ALL_TO_ALL_MAX {
            News::Joiners(ledger.view_epoch)
        } else if more || self.view != Some(ledger.view_epoch) {
            News::Urgent
        } else {
            News::None
        }
    }
}

/// A hash of what gossip needs to know about a node.
fn fingerprint(node: &ledger::Node) -> u64 {
    let mut hasher = DefaultHasher::new();
    (node.session, node.incarnation, &node.profile.address, &node.profile.second_address, node.state as u8)
        .hash(&mut hasher);
    hasher.finish()
}

/// Follows the ledger's committed view.
#[derive(Debug, Default)]
pub struct ViewFollower {
    adopted: Adopted,
    /// Set while the adoption of a view that only adds members is put off.
    joiners: Option<Joiners>,
}

impl ViewFollower {
    /// When the view with new members is adopted, if they wait.
    pub fn due(&self) -> Option<Instant> {
        self.joiners.map(|joiners| joiners.due)
    }

    /// Whether the ledger has a view that must be adopted now. To be called after the ledger has changed.
    pub fn is_urgent(&mut self, now: Instant, ledger: &Ledger) -> bool {
        match self.adopted.news(ledger) {
            News::None => false,
            News::Joiners(view) => {
                self.joiners = Some(self.joiners.map_or(Joiners::new(view, now), |j| j.and(view, now)));
                false
            }
            News::Urgent => true,
        }
    }

    /// Returns the ledger's view, by which this agent watches members and counts observers from now on.
    pub fn adopt(&mut self, replica: &Replica) -> Arc<CommittedView> {
        self.joiners = None;
        let (adopted, view) = replica.read(|ledger| (Adopted::of(ledger), View::from(ledger)));
        self.adopted = adopted;
        Arc::new(CommittedView::of(view))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_members_are_adopted_together_and_within_a_limit() {
        let begun = Instant::from_nanos(0);
        let mut joiners = Joiners::new(ViewEpoch(1), begun);
        assert_eq!(joiners.due, begun + JOINERS_PAUSE);
        let soon = begun + JOINERS_PAUSE / 2;
        assert_eq!(joiners.and(ViewEpoch(1), soon).due, joiners.due, "no member joined");
        for view in 2..100 {
            joiners = joiners.and(ViewEpoch(view), begun + JOINERS_PAUSE / 2 * u32::try_from(view).unwrap());
        }
        assert_eq!(joiners.due, begun + JOINERS_WAIT);
    }
}
