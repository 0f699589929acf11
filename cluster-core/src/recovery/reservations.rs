//! What a standby's own checks say against giving it a workload.
//!
//! These findings are predictions, and may be wrong or outdated. So they only order the hosts, and exclude none.

use crate::{
    group::Group,
    ids::NodeId,
    ledger::{Concern, Ledger, Mark, Node, Workload},
    rehearsal,
    text::Text,
};

/// The most important first. The host with the lowest value is preferred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reservations {
    pub would_fail: bool,
    pub would_downgrade: bool,
    /// One of the above applies to a workload that follows this one, or a member of its group couldn't follow at all.
    pub harms_follower: bool,
}

impl Reservations {
    #[must_use]
    pub fn of(ledger: &Ledger, workload: &str, id: NodeId) -> Self {
        let Some(node) = ledger.nodes.get(&id) else { return Self::default() };
        let has = |name: &str, concern| node.observations(name).iter().any(|one| one.concern == concern);
        let group = Group::of(ledger, workload);
        let follows = |name: &str| {
            let is_member =
                name != workload && group.is_some_and(|group| group.names.iter().any(|one| one == name));
            ledger.workloads.get(name).is_some_and(|other| {
                (is_member || other.spec.placement.with.as_deref() == Some(workload)) && other.desired() > 0
            })
        };
        let mut observed = node.examination.iter().flat_map(|found| found.observations.keys());
        let routes = ledger.workloads.get(workload).map_or(&[][..], |found| &found.address_routes);
        let needs_no_call = routes.iter().any(|route| route.fallback() == Some(id));
        let cant_move_address = (has(workload, Concern::AddressDenied) && !needs_no_call)
            || routes.iter().any(|route| route.tried.contains(&id));
        let failed_rehearsal = |one: &Workload| rehearsal::failure(one, id).is_some();
        let mut rehearsed = ledger.workloads.marked(Mark::Rehearsed);
        Self {
            would_fail: has(workload, Concern::StartProblem)
                || cant_move_address
                || ledger.workloads.get(workload).is_some_and(failed_rehearsal),
            would_downgrade: has(workload, Concern::Downgrade),
            harms_follower: group.is_some_and(|group| group.leaves_member_behind(workload, id))
                || rehearsed.any(|(name, other)| failed_rehearsal(other) && follows(name))
                || observed.any(|name| {
                    (has(name, Concern::StartProblem) || has(name, Concern::Downgrade)) && follows(name)
                }),
        }
    }
}

/// Why the host expects that a start of the workload would fail.
#[must_use]
pub fn start_problem<'n>(node: &'n Node, workload: &str) -> Option<&'n Text> {
    node.observed(workload, Concern::StartProblem)
}

/// The report of a host that has only this concern.
#[cfg(test)]
pub(crate) fn report(node: NodeId, workload: &str, concern: Concern) -> crate::ledger::Body {
    use crate::ledger::{Body, Examination, HostObservation};
    let observations =
        [(workload.to_owned(), vec![HostObservation { concern, text: "found".into() }])].into();
    Body::HostExamined { node, found: Examination { observations, ..Examination::default() } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::harness::{Play, replicas, singleton};

    /// Returns which of the two standbys takes `app` over, if they have these concerns about `about`.
    fn successor(about: &str, concerns: [Concern; 2]) -> Option<usize> {
        let mut play = Play::new(&[""; 3]);
        let mut follower = singleton("follower");
        follower.placement.with = Some("app".to_owned());
        play.apply(vec![singleton("app"), follower]);
        play.run(10_000);
        let host = play.where_is("app", 0);
        let standbys: Vec<&str> = ["n1", "n2", "n3"].into_iter().filter(|name| *name != host).collect();
        for (standby, concern) in standbys.iter().zip(concerns) {
            play.commit(report(play.id(standby), about, concern));
        }
        play.lose(&[&host]);
        play.run(20_000);
        standbys.iter().position(|name| *name == play.where_is("app", 0))
    }

    #[test]
    fn the_standby_with_the_lesser_concern_takes_over() {
        for (about, better, worse) in [
            ("app", Concern::Difference, Concern::Downgrade),
            ("app", Concern::Downgrade, Concern::StartProblem),
            ("app", Concern::Downgrade, Concern::AddressDenied),
            ("follower", Concern::Difference, Concern::StartProblem),
        ] {
            assert_eq!(successor(about, [better, worse]), Some(0), "{about} {worse:?}");
            assert_eq!(successor(about, [worse, better]), Some(1), "{about} {worse:?}");
        }
    }

    #[test]
    fn a_prediction_never_prevents_a_failover() {
        assert!(successor("app", [Concern::StartProblem; 2]).is_some());
    }

    #[test]
    fn replicas_also_spread_to_a_host_with_an_older_package() {
        let mut play = Play::new(&[""; 3]);
        play.apply(vec![replicas("app", 3)]);
        play.commit(report(NodeId(2), "app", Concern::Downgrade));
        play.run(5_000);
        assert_eq!(play.ledger.placements_on(NodeId(2)).count(), 1);
    }
}
