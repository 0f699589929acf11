//! Notices when instances that should leave their nodes can't, because their data can't be saved, or can't be read where
//! they should go.

use crate::text::or_dash;
use cluster_core::text::catalogue::{instances, volumes};
use holdfast_language::facts;
use holdfast_proto::v1::{Instance, InstanceState, Workload};
use std::time::{Duration, Instant};

/// The leader acts within this time. What is still in the way then needs a person.
const SETTLES_WITHIN: Duration = Duration::from_secs(6);

/// Why an instance stays on its node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// A snapshot has failed, with this error.
    #[error("its data can't be saved: {0}")]
    Unsaved(String),
    /// The next node can't run the instance. The sentence is the agent's.
    #[error("{0}")]
    Refused(String),
}

/// Follows one workload.
#[derive(Debug, Default)]
pub struct Departure {
    seen: Vec<Seen>,
    since: Option<Instant>,
    /// Why the last node that was tried can't run an instance, and how many were tried. The leader tries one after the
    /// other.
    refused: Option<(String, u32)>,
    is_refused: bool,
}

type Seen = (u32, Option<u64>, i32, Option<String>);

impl Departure {
    /// Why the instances that `leave` selects stay on their nodes. `None` while the workload still changes, or if nothing
    /// is in their way.
    pub fn why_it_stays(
        &mut self,
        workload: &Workload,
        leave: impl Fn(&Instance) -> bool,
        now: Instant,
    ) -> Option<Obstacle> {
        let all = &workload.instances;
        let seen: Vec<Seen> =
            all.iter().map(|i| (i.index, i.generation, i.state, i.backup_error.clone())).collect();
        if self.since.is_none() || seen != self.seen {
            *self = Self { seen, since: Some(now), ..Self::default() };
        }
        let refusal = all.iter().filter(|instance| leave(instance)).find_map(refusal);
        let was_refused = core::mem::replace(&mut self.is_refused, refusal.is_some());
        if let Some(why) = refusal {
            let tried = self.refused.as_ref().map_or(0, |(_, tried)| *tried);
            self.refused = Some((why, tried + u32::from(!was_refused)));
        }
        let changes = |i: &Instance| {
            let moves = matches!(
                i.state(),
                InstanceState::Pending | InstanceState::Starting | InstanceState::Stopping
            );
            i.backup_ordered_at.is_some() || (i.node.is_some() && moves)
        };
        if all.iter().any(changes)
            || self.since.is_some_and(|since| now.duration_since(since) < SETTLES_WITHIN)
        {
            return None;
        }
        // After a single refusal, another node may still get ready.
        let refused = self.refused.as_ref().filter(|(_, tried)| self.is_refused || *tried > 1);
        let unsaved = all.iter().filter(|instance| leave(instance)).find_map(unsaved);
        unsaved.or_else(|| refused.map(|(why, _)| Obstacle::Refused(why.clone())))
    }
}

/// Why the data of an instance can't be saved.
pub fn unsaved(instance: &Instance) -> Option<Obstacle> {
    instance.backup_error.as_ref().map(|why| Obstacle::Unsaved(or_dash(why)))
}

/// Why the next node can't run the instance, or can't get its files.
fn refusal(instance: &Instance) -> Option<String> {
    let detail = facts::detail(instance);
    (detail.has(instances::CANNOT_MOVE) || detail.has(volumes::DIRECTORY_STAYS)).then(|| or_dash(&detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::text::Text;
    use prost_types::Timestamp;

    fn with_detail(detail: &Text) -> Workload {
        let instance =
            Instance { detail: Some(detail.to_string()), detail_fact: facts::of(detail), ..running(None) };
        Workload { instances: vec![instance], ..Workload::default() }
    }

    fn running(backup_error: Option<&str>) -> Instance {
        let state = InstanceState::Running.into();
        let backup_error = backup_error.map(str::to_owned);
        Instance { node: Some("n1".into()), state, backup_error, ..Instance::default() }
    }

    #[test]
    fn an_instance_stays_if_its_data_cant_be_saved() {
        let workload = |instance| Workload { instances: vec![instance], ..Workload::default() };
        let (mut departure, began) = (Departure::default(), Instant::now());
        let mut at = |workload: &Workload, seconds| {
            departure
                .why_it_stays(workload, |_| true, began + Duration::from_secs(seconds))
                .map(|why| why.to_string())
        };
        // The error of an earlier snapshot, until the leader orders the one before the move.
        let failed = workload(running(Some("the disk is full")));
        assert_eq!(at(&failed, 0), None);
        let ordered_at = Some(Timestamp::default());
        let ordered =
            workload(Instance { backup_ordered_at: ordered_at, ..running(Some("the disk is full")) });
        assert_eq!(at(&ordered, 1), None);
        assert_eq!(at(&ordered, 60), None, "it is still being written");
        assert_eq!(at(&failed, 61).as_deref(), Some("its data can't be saved: the disk is full"));
        assert_eq!(at(&workload(running(None)), 68), None);
        assert_eq!(at(&workload(running(None)), 90), None, "it waits for something else");
    }

    #[test]
    fn an_instance_stays_if_the_next_node_cant_read_the_store() {
        let workload = with_detail(&instances::CANNOT_MOVE.with(&[&"n2", &"the store doesn't answer"]));
        let (mut departure, began) = (Departure::default(), Instant::now());
        assert_eq!(departure.why_it_stays(&workload, |_| true, began), None);
        let later = began + SETTLES_WITHIN;
        let why = departure.why_it_stays(&workload, |_| true, later);
        assert_eq!(why, Some(Obstacle::Refused("can't move to n2: the store doesn't answer".to_owned())));
        assert_eq!(departure.why_it_stays(&workload, |_| false, later), None);
    }

    #[test]
    fn nodes_that_are_tried_in_turn_are_noticed() {
        let refuses = |node: &str| instances::CANNOT_MOVE.with(&[&node, &"no store"]);
        let prepares = |node: &str| instances::TARGET_PREPARING.with(&[&node]);
        let (mut departure, began) = (Departure::default(), Instant::now());
        let mut at = |detail: Text, seconds| {
            departure
                .why_it_stays(&with_detail(&detail), |_| true, began + Duration::from_secs(seconds))
                .map(|why| why.to_string())
        };
        assert_eq!(at(refuses("n1"), 0), None);
        assert_eq!(at(prepares("n2"), 1), None);
        assert_eq!(at(prepares("n2"), 30), None, "n2 may get ready");
        assert_eq!(at(refuses("n2"), 31).as_deref(), Some("can't move to n2: no store"));
        assert_eq!(at(prepares("n1"), 32).as_deref(), Some("can't move to n2: no store"));
    }
}
