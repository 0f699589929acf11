//! Tries new TCP connections to the neighbours that are heard.
//!
//! An open connection proves little: the neighbour may have opened it, or a firewall may have been set up since. Such a
//! host looks well, but it can't get a vote, and is out of reach after the next restart of an agent.

use cluster_core::ids::NodeId;
use holdfast_node::{LocalNode, snapshot::LiveState};
use holdfast_transport::tcp;
use std::{collections::BTreeMap, time::Duration};

const ROUND_EVERY: Duration = Duration::from_secs(2);
/// A neighbour that takes connections gets one in so many rounds.
const ROUNDS_BETWEEN: u32 = 10;
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// Failures in a row before a neighbour is reported. Packet loss alone hardly ever causes so many.
const FAILURES: u32 = 3;

#[derive(Debug, Default)]
struct Neighbour {
    rounds_left: u32,
    failures: u32,
}

impl Neighbour {
    /// Counts a round.
    const fn is_due(&mut self) -> bool {
        self.rounds_left = self.rounds_left.saturating_sub(1);
        self.rounds_left == 0
    }

    /// Returns whether new connections pass, as far as is known.
    const fn tried(&mut self, has_connected: bool) -> bool {
        (self.rounds_left, self.failures) =
            if has_connected { (ROUNDS_BETWEEN, 0) } else { (0, self.failures.saturating_add(1)) };
        self.failures < FAILURES
    }
}

/// Never returns.
pub async fn run(local: LocalNode) {
    let mut neighbours: BTreeMap<(NodeId, String), Neighbour> = BTreeMap::new();
    let reachability = local.peers.reachability();
    loop {
        tokio::time::sleep(ROUND_EVERY).await;
        let before = heard(&local);
        for ((_, address), _) in neighbours.extract_if(.., |known, _| !before.contains(known)) {
            reachability.new_connections(&address, true);
        }
        let due = before.into_iter().filter(|key| neighbours.entry(key.clone()).or_default().is_due());
        let tries = due.map(|key| async {
            let opened = tcp::open(&key.1, CONNECTS_WITHIN, None).await;
            // A name that can't be resolved is reported as that.
            (key, opened.err().is_none_or(|failed| failed.cause.is_unresolved()))
        });
        let tried = futures::future::join_all(tries.collect::<Vec<_>>()).await;
        let after = heard(&local);
        for (key, has_connected) in tried.into_iter().filter(|(key, _)| after.contains(key)) {
            if let Some(neighbour) = neighbours.get_mut(&key) {
                reachability.new_connections(&key.1, neighbour.tried(has_connected));
            }
        }
    }
}

/// The neighbours whose heartbeats arrive, with their addresses.
fn heard(local: &LocalNode) -> Vec<(NodeId, String)> {
    let live = local.live.borrow();
    let is_recent = |silence: &Duration| *silence < local.timing.suspect_ceiling;
    let members = live.silences.iter().filter(|(_, silence)| is_recent(silence));
    let members = members.filter_map(|(node, _)| live.members.get(node));
    members
        .filter(|member| member.state == LiveState::Alive)
        .map(|member| (member.node, member.address.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_neighbour_is_tried_in_each_round_while_it_fails_and_reported_at_the_third_failure() {
        let mut neighbour = Neighbour::default();
        assert!(neighbour.is_due() && neighbour.tried(true));
        assert_eq!((0..ROUNDS_BETWEEN).filter(|_| neighbour.is_due()).count(), 1);
        let mut round = |has_connected| (neighbour.is_due(), neighbour.tried(has_connected));
        let rounds = [false, false, false, false, true].map(&mut round);
        assert_eq!(rounds, [true, true, false, false, true].map(|passes| (true, passes)));
    }
}
