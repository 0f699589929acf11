//! Checks a drill, registers it at the voters, and begins it on its nodes.

use crate::{Begun, Drills, NodeFault};
use cluster_core::{
    ids::{ClusterId, NodeId},
    ledger::{NodeState, Scheduling},
    recovery::what_if::{Fault, Forecast, Interruption, Step},
    time::{WallTime, span_of},
};
use holdfast_common::clock;
use holdfast_node::{LocalNode, snapshot::LiveState};
use holdfast_peer::{
    calls::PeerError,
    drills::{self, DrillAction, FaultOrder, LONGEST_DURATION},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    sync::Arc,
    time::Duration,
};

const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// Why a drill doesn't begin. Nothing has happened then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    #[error("{0}")]
    Invalid(String),
    #[error(
        "this would leave {left} of {voters} voters, which is no majority: the whole cluster would stand still. No \
         option permits that; lose fewer voters (`holdfast raft status` names them)"
    )]
    Majority { left: usize, voters: usize },
    #[error("{0} would not fail over at once, as `holdfast simulate` shows. Use --force to begin anyway")]
    Outage(String),
    #[error("another drill is under way; `holdfast drill --undo` ends it")]
    Busy,
    #[error("too few voters can be reached: {0}")]
    Voters(String),
    #[error("{node} can't take part: {cause}")]
    Node { node: String, cause: String },
}

impl StartError {
    /// For programs.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "INVALID_DRILL",
            Self::Majority { .. } => "MAJORITY_LOST",
            Self::Outage(_) => "SERVICES_AWAY",
            Self::Busy => "DRILL_UNDER_WAY",
            Self::Voters(_) => "NO_QUORUM",
            Self::Node { .. } => "NODE_UNFIT",
        }
    }
}

/// What happens to each node, from the steps of the scenario.
pub fn node_faults(
    steps: &[Step],
    duration: Duration,
    name: impl Fn(NodeId) -> String,
) -> Result<Vec<NodeFault>, StartError> {
    let invalid = |text: String| Err(StartError::Invalid(text));
    if duration.is_zero() || duration > LONGEST_DURATION {
        return invalid(format!(
            "a drill lasts at most {}, not {}",
            span_of(LONGEST_DURATION),
            span_of(duration)
        ));
    }
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| step.after_ms);
    let mut faults: Vec<NodeFault> = Vec::new();
    for Step { after_ms, node, fault } in steps {
        let at = Duration::from_millis(after_ms);
        let known = faults.iter_mut().find(|known| known.node == node);
        match (fault, known) {
            (Fault::Back, Some(known)) => known.ends = known.ends.min(at),
            (Fault::Back, None) => {
                return invalid(format!("{} is back without having been away", name(node)));
            }
            (_, Some(_)) => return invalid(format!("{} is lost or drained twice", name(node))),
            (_, None) if at >= duration => {
                let (after, lasts) = (span_of(at), span_of(duration));
                return invalid(format!(
                    "the drill ends after {lasts}, before the step after {after}; use --for"
                ));
            }
            (fault, None) => faults.push(NodeFault { node, fault, begins: at, ends: duration }),
        }
    }
    if faults.is_empty() { invalid("nothing is lost or drained".to_owned()) } else { Ok(faults) }
}

/// The end of each fault, as steps of a scenario.
pub fn returns(faults: &[NodeFault]) -> impl Iterator<Item = Step> {
    let after_ms = |end: Duration| u64::try_from(end.as_millis()).unwrap_or(u64::MAX);
    faults.iter().map(move |f| Step { after_ms: after_ms(f.ends), node: f.node, fault: Fault::Back })
}

/// Begins the drill. `forecast` is the prediction while it lasts, `predicted` what follows with the return of the
/// nodes.
pub async fn start(
    local: &LocalNode,
    drills: &Drills,
    faults: Vec<NodeFault>,
    forecast: &Forecast,
    mut predicted: Vec<Interruption>,
    force: bool,
) -> Result<Arc<Begun>, StartError> {
    check(local, &faults, forecast, force)?;
    let live = local.live.borrow().clone();
    let no_cluster = || StartError::Voters("this agent belongs to no cluster".to_owned());
    let cluster = live.cluster.ok_or_else(no_cluster)?;
    let silent: BTreeSet<NodeId> = faults.iter().filter(|f| f.fault == Fault::Lost).map(|f| f.node).collect();
    check_silence(local, cluster, &silent).await?;
    let voters = live.voter_addresses(&local.ledger);
    // An instance that runs on each node stays with its node, whose failure covers it.
    let stays = |one: &Interruption| {
        local.read(|ledger| ledger.slot(&one.workload, one.index).is_some_and(|slot| slot.pinned.is_some()))
    };
    predicted.retain(|one| !stays(one));
    let drill = rand::random_range(1..=u64::MAX);
    let duration = faults.iter().map(|fault| fault.ends).max().unwrap_or_default();
    let begun = Begun {
        id: drill,
        started_at: clock::wall(),
        ends_at: WallTime(clock::wall().0 + u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)),
        after: local.read(|ledger| ledger.applied),
        faults,
        predicted,
    };
    let register = DrillAction::Register { duration, silent: silent.clone() };
    let asked = ask_voters(local, cluster, drill, &register, &voters).await;
    // Only voters that stay can confirm the drill while it lasts.
    let stay = |voter: &NodeId| !silent.contains(voter);
    let agree = asked.iter().filter(|(voter, answer)| stay(voter) && **answer == Ok(true)).count();
    let result = if 2 * agree > live.voters.len() {
        begin(local, cluster, &begun).await
    } else if asked.values().any(|answer| *answer == Ok(false)) {
        Err(StartError::Busy)
    } else {
        let failed = asked.values().find_map(|answer| answer.as_ref().err());
        Err(StartError::Voters(failed.map_or_else(|| "they don't answer".to_owned(), describe)))
    };
    if let Err(error) = result {
        ask_voters(local, cluster, drill, &DrillAction::End, &voters).await;
        return Err(error);
    }
    let begun = Arc::new(begun);
    *drills.begun() = Some(begun.clone());
    Ok(begun)
}

fn check(
    local: &LocalNode,
    faults: &[NodeFault],
    forecast: &Forecast,
    force: bool,
) -> Result<(), StartError> {
    if !forecast.keeps_majority() {
        return Err(StartError::Majority { left: forecast.voters_left, voters: forecast.voters });
    }
    let live = local.live.borrow().clone();
    local.read(|ledger| {
        for fault in faults {
            let node = ledger.node_name(fault.node);
            let refuse = |cause: &str| Err(StartError::Node { node: node.clone(), cause: cause.to_owned() });
            if fault.node == local.identity.node && fault.fault == Fault::Lost {
                return refuse(
                    "it is the agent that was asked to begin the drill; ask another one with --addr",
                );
            }
            let listed = ledger.nodes.get(&fault.node).filter(|node| node.state == NodeState::Alive);
            let heard = live.members.get(&fault.node).is_some_and(|member| member.state == LiveState::Alive);
            match listed {
                Some(listed) if heard || fault.node == local.identity.node => {
                    if fault.fault == Fault::Drained && listed.scheduling != Scheduling::Eligible {
                        return refuse("it is drained or quarantined already");
                    }
                }
                _ => return refuse("it isn't alive"),
            }
        }
        let away: Vec<String> =
            forecast.outages().map(|one| format!("{} {}", one.workload, one.index)).collect();
        if away.is_empty() || force { Ok(()) } else { Err(StartError::Outage(away.join(", "))) }
    })
}

/// Asks each node that is to fall silent whether it can, before the drill disturbs any node.
async fn check_silence(
    local: &LocalNode,
    cluster: ClusterId,
    silent: &BTreeSet<NodeId>,
) -> Result<(), StartError> {
    let checks = silent.iter().map(|&node| async move {
        let answer = async {
            let channel = local.client_peers.channel(&address_of(local, node)?).map_err(unreachable)?;
            drills::check_silence(channel, cluster, node, ANSWERS_WITHIN).await
        };
        answer.await.map_err(|error| cannot_take_part(local, node, &error))
    });
    futures::future::join_all(checks).await.into_iter().collect()
}

async fn begin(local: &LocalNode, cluster: ClusterId, begun: &Begun) -> Result<(), StartError> {
    let orders = begun.faults.iter().map(|fault| async {
        let node = fault.node;
        let order = FaultOrder {
            drill: begun.id,
            drain: fault.fault == Fault::Drained,
            begins_in: fault.begins,
            ends_in: fault.ends,
        };
        let answer = async {
            let channel = local.client_peers.channel(&address_of(local, node)?).map_err(unreachable)?;
            drills::begin_fault(channel, cluster, node, &order, ANSWERS_WITHIN).await
        };
        answer.await.map_err(|error| cannot_take_part(local, node, &error))
    });
    futures::future::join_all(orders).await.into_iter().collect()
}

fn address_of(local: &LocalNode, node: NodeId) -> Result<String, PeerError> {
    let live = local.live.borrow().clone();
    live.address_of(node, &local.ledger).ok_or_else(|| unreachable("its address isn't known"))
}

fn unreachable(cause: impl Display) -> PeerError {
    PeerError::Unreachable(cause.to_string().into())
}

fn cannot_take_part(local: &LocalNode, node: NodeId, error: &PeerError) -> StartError {
    StartError::Node { node: local.read(|ledger| ledger.node_name(node)), cause: describe(error) }
}

fn describe(error: &PeerError) -> String {
    match error {
        PeerError::Refused(why) | PeerError::Busy(why) => why.to_string(),
        other => other.to_string(),
    }
}

/// Sends a request about a drill to all voters. Returns their answers.
async fn ask_voters(
    local: &LocalNode,
    cluster: ClusterId,
    drill: u64,
    action: &DrillAction,
    voters: &BTreeMap<NodeId, String>,
) -> BTreeMap<NodeId, Result<bool, PeerError>> {
    let answers = voters.iter().map(|(voter, address)| async {
        let answer = match local.client_peers.channel(address) {
            Ok(channel) => {
                drills::confirm_drill(channel, cluster, *voter, drill, action, ANSWERS_WITHIN).await
            }
            Err(error) => Err(PeerError::Unreachable(error.to_string().into())),
        };
        (*voter, answer)
    });
    futures::future::join_all(answers).await.into_iter().collect()
}

/// Asks all voters about the drill, or about whichever is under way if `drill` is 0. Returns whether one of them knows
/// it; an error if none answers.
pub async fn ask(local: &LocalNode, drill: u64, action: DrillAction) -> Result<bool, StartError> {
    let live = local.live.borrow().clone();
    let cluster =
        live.cluster.ok_or_else(|| StartError::Voters("this agent belongs to no cluster".to_owned()))?;
    let voters = live.voter_addresses(&local.ledger);
    let answers = ask_voters(local, cluster, drill, &action, &voters).await;
    match answers.values().find_map(|answer| answer.as_ref().err()) {
        Some(error) if answers.values().all(Result::is_err) => Err(StartError::Voters(describe(error))),
        _ => Ok(answers.values().any(|answer| *answer == Ok(true))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_one_fault_that_ends_with_the_drill_at_the_latest() {
        let step = |after_s: u64, node, fault| Step { after_ms: after_s * 1_000, node: NodeId(node), fault };
        let s = Duration::from_secs;
        let faults = |steps: &[Step], duration| node_faults(steps, duration, |node| format!("n{}", node.0));
        let both = [step(30, 1, Fault::Back), step(0, 1, Fault::Lost), step(10, 2, Fault::Drained)];
        assert_eq!(
            faults(&both, s(60)).unwrap(),
            [
                NodeFault { node: NodeId(1), fault: Fault::Lost, begins: s(0), ends: s(30) },
                NodeFault { node: NodeId(2), fault: Fault::Drained, begins: s(10), ends: s(60) },
            ]
        );
        for (steps, duration, why) in [
            (&both[..1], s(60), "without having been away"),
            (&both[..2], s(1_801), "at most 30 min"),
            (&both[2..], s(5), "before the step after 10 s"),
            (&[], s(60), "nothing is lost"),
        ] {
            let error = faults(steps, duration).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
