//! Asks the voters all the time whether a drill goes on. It ends unless a majority of them has confirmed it lately.

use cluster_core::ids::{ClusterId, NodeId};
use holdfast_peer::drills::{self, DrillAction};
use holdfast_transport::client::Peers;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

/// A voter's confirmation counts for this long.
const COUNTS_FOR: Duration = Duration::from_secs(3);
const ASK_EVERY: Duration = Duration::from_millis(250);
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// How often the result is checked.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// When each voter confirmed the drill last. `None`: it said that the drill is over.
type Votes = BTreeMap<NodeId, Option<Instant>>;

pub struct Confirmation {
    votes: Arc<Mutex<Votes>>,
    /// Ask the voters. Aborted when this is dropped.
    _tasks: JoinSet<()>,
}

impl Confirmation {
    /// Begins to ask. The drill counts as confirmed at this moment.
    #[must_use]
    pub fn new(
        peers: &Arc<Peers>,
        cluster: ClusterId,
        drill: u64,
        voters: &BTreeMap<NodeId, String>,
    ) -> Self {
        let now = Instant::now();
        let votes: Arc<Mutex<Votes>> =
            Arc::new(Mutex::new(voters.keys().map(|voter| (*voter, Some(now))).collect()));
        let mut tasks = JoinSet::new();
        for (voter, address) in voters.clone() {
            let (votes, peers) = (votes.clone(), peers.clone());
            tasks.spawn(async move {
                loop {
                    if let Ok(channel) = peers.channel(&address) {
                        let asked = drills::confirm_drill(
                            channel,
                            cluster,
                            voter,
                            drill,
                            &DrillAction::Confirm,
                            ANSWERS_WITHIN,
                        );
                        if let Ok(active) = asked.await {
                            let mut votes = votes.lock().unwrap_or_else(PoisonError::into_inner);
                            votes.insert(voter, active.then(Instant::now));
                        }
                    }
                    tokio::time::sleep(ASK_EVERY).await;
                }
            });
        }
        Self { votes, _tasks: tasks }
    }

    fn holds(&self) -> bool {
        is_majority(&self.votes.lock().unwrap_or_else(PoisonError::into_inner), Instant::now())
    }

    /// Returns once the drill isn't confirmed any more.
    pub async fn lost(&self) {
        while self.holds() {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

fn is_majority(votes: &Votes, now: Instant) -> bool {
    let counts = |at: &&Option<Instant>| at.is_some_and(|at| now.duration_since(at) < COUNTS_FOR);
    2 * votes.values().filter(counts).count() > votes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drill_needs_the_fresh_confirmation_of_a_majority() {
        let now = Instant::now();
        let old = Some(now);
        let later = now + COUNTS_FOR;
        let votes = |votes: &[Option<Instant>]| -> Votes {
            votes.iter().enumerate().map(|(id, vote)| (NodeId(id as u64), *vote)).collect()
        };
        assert!(is_majority(&votes(&[Some(later), Some(later), None]), later));
        assert!(!is_majority(&votes(&[Some(later), None, None]), later), "two voters say that it is over");
        assert!(!is_majority(&votes(&[Some(later), old, old]), later), "two voters don't answer");
        assert!(!is_majority(&votes(&[Some(later), Some(later), old, None]), later), "half is no majority");
        assert!(!is_majority(&Votes::new(), now));
    }
}
