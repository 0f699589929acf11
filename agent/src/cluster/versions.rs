//! Keeps this agent apart from agents whose version can't run in one cluster with it.
//!
//! An agent below `OLDEST_RELEASE` exits at the first entry that this build writes as a leader, and its host then loses
//! its lease. So while such agents run a cluster, this agent stays out, and they continue. Once the cluster has moved on,
//! they are the ones that stay out.

use cluster_core::{
    ledger::{FEATURE_LEVEL, Ledger, OLDEST_LEVEL, OLDEST_RELEASE},
    text::{Text, catalogue::connections},
};
use holdfast_peer::calls::DiscoveryMessage;

fn too_old(name: &str, version: &str) -> Text {
    connections::OLDER_PEER.with(&[&name, &version, &OLDEST_RELEASE])
}

/// Checks that two agents may join each other, or found a cluster together. A new cluster begins at the newest feature
/// level, which would stop a founder that lacks it.
pub fn check_meeting(mine: &DiscoveryMessage, theirs: &DiscoveryMessage) -> Result<(), Text> {
    let (me, other) = (&mine.sender, &theirs.sender);
    if theirs.feature_level < OLDEST_LEVEL {
        return Err(too_old(&other.name, &other.version));
    }
    if mine.cluster.is_none() && theirs.cluster.is_none() && mine.feature_level != theirs.feature_level {
        return Err(connections::OTHER_VERSION_FOUNDS.with(&[
            &other.name,
            &other.version,
            &me.name,
            &me.version,
        ]));
    }
    Ok(())
}

/// Checks the answers that an agent gets from the members of its cluster, before it takes part. An agent of this level
/// among them has passed this check already, so the cluster has moved on.
pub fn check_members(answers: &[DiscoveryMessage]) -> Result<(), Text> {
    let has_moved_on = answers.iter().any(|answer| answer.feature_level >= FEATURE_LEVEL);
    match answers.iter().find(|answer| answer.feature_level < OLDEST_LEVEL) {
        Some(older) if !has_moved_on => Err(too_old(&older.sender.name, &older.sender.version)),
        _ => Ok(()),
    }
}

/// Checks a ledger that has this agent's own entry, for the members that didn't answer at its start. A leader writes a
/// level below `OLDEST_LEVEL` only for such a member, or until the founders have joined.
pub fn check_ledger(ledger: &Ledger) -> Result<(), Text> {
    if ledger.level >= OLDEST_LEVEL {
        return Ok(());
    }
    ledger
        .nodes_below_level(OLDEST_LEVEL)
        .next()
        .map_or(Ok(()), |node| Err(too_old(&node.name, &node.version)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::{ClusterId, Incarnation, NodeId, SessionId};
    use holdfast_node::testing::TestCluster;
    use holdfast_peer::calls::AgentDescription;

    /// An agent of the release that has added this level.
    fn agent(name: &str, feature_level: u16, cluster: Option<ClusterId>) -> DiscoveryMessage {
        let sender = AgentDescription {
            node: NodeId(1),
            name: name.to_owned(),
            address: String::new(),
            zone: String::new(),
            role: cluster_core::ledger::Role::Member,
            incarnation: Incarnation(1),
            session: SessionId(1),
            version: format!("0.{}.0", feature_level - 1),
        };
        DiscoveryMessage { feature_level, cluster, ..DiscoveryMessage::of(sender) }
    }

    const CLUSTER: Option<ClusterId> = Some(ClusterId(7));

    #[test]
    fn only_the_previous_release_is_met_and_only_the_same_one_founds() {
        let meets = |mine, level, theirs| check_meeting(&agent("n1", 6, mine), &agent("n2", level, theirs));
        for (mine, theirs) in [(CLUSTER, CLUSTER), (CLUSTER, None), (None, CLUSTER)] {
            assert_eq!(meets(mine, 5, theirs), Ok(()));
            assert!(meets(mine, 4, theirs).unwrap_err().starts_with("n2 runs Holdfast 0.3.0, which"));
        }
        assert_eq!(meets(None, 6, None), Ok(()));
        assert!(meets(None, 5, None).unwrap_err().has(connections::OTHER_VERSION_FOUNDS));
    }

    #[test]
    fn an_older_member_keeps_this_agent_out_until_the_cluster_has_moved_on() {
        let starts = |levels: &[u16]| {
            check_members(&Vec::from_iter(levels.iter().map(|level| agent("n2", *level, CLUSTER)))).is_ok()
        };
        assert!(starts(&[]) && starts(&[5, 5]) && starts(&[4, FEATURE_LEVEL]));
        assert!(!starts(&[4]) && !starts(&[5, 4]));
    }

    #[test]
    fn a_ledger_that_an_older_member_holds_back_keeps_this_agent_out() {
        let mut ledger = TestCluster::founded().ledger;
        ledger.level = 1;
        assert_eq!(check_ledger(&ledger), Ok(()), "release 0.4 founds a cluster at this level");
        ledger.nodes.get_mut(&NodeId(2)).unwrap().profile.feature_level = 4;
        assert!(check_ledger(&ledger).unwrap_err().starts_with("n2 runs Holdfast"));
        ledger.level = OLDEST_LEVEL;
        assert_eq!(check_ledger(&ledger), Ok(()), "n2 was stopped for the upgrade, and hasn't returned yet");
    }
}
