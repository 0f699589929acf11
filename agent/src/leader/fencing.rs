//! Has the hosts of dead nodes switched off while this node leads. `cluster_core::fencing` decides which ones and when.
//! Also tests the devices of living nodes, so that a broken one is known before it is needed.

use crate::{context::LoopContext, leader};
use cluster_core::{
    fencing::{Effect, Fencer, Input, wanted},
    ids::{LeaseEpoch, NodeId, RequestId},
    ledger::{AgentState, Body, Ledger, Node, NodeProfile, NodeState},
    text::{Text, ToText, catalogue::evidence},
    time::{Instant, WallTime},
};
use holdfast_config::fencing::Device;
use holdfast_fencing::{FencingError, Power, covers, program_name, status, switch_off, switch_on};
use holdfast_peer::calls;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::task::JoinSet;

const FIRST_TEST_AFTER: Duration = Duration::from_secs(15);
const TEST_EVERY: Duration = Duration::from_mins(5);
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// A host that was switched off is declared dead within this time.
const DIES_WITHIN: Duration = Duration::from_secs(10);

/// One per term of a leader.
pub struct FencingTasks {
    context: Arc<LoopContext>,
    fencer: Fencer,
    /// The attempts that are under way. Their programs are killed when the term ends, and the next leader begins anew.
    attempts: JoinSet<Attempt>,
    /// Hosts that this leader has switched off, and that are to be on again.
    to_switch_on: BTreeSet<NodeId>,
    /// The test of the devices that is under way.
    test: JoinSet<Vec<Tested>>,
    test_due: Instant,
}

/// What the device of a living node said.
struct Tested {
    node: NodeId,
    epoch: LeaseEpoch,
    result: Result<Option<Power>, FencingError>,
}

struct Attempt {
    node: NodeId,
    epoch: LeaseEpoch,
    result: Result<End, Text>,
}

enum End {
    WasOff,
    SwitchedOff,
    /// Nothing waited for it any more, or the leader changed.
    Dropped,
}

impl FencingTasks {
    pub fn new(context: Arc<LoopContext>, now: Instant) -> Self {
        Self {
            context,
            fencer: Fencer::default(),
            attempts: JoinSet::new(),
            to_switch_on: BTreeSet::new(),
            test: JoinSet::new(),
            test_due: now + FIRST_TEST_AFTER,
        }
    }

    pub fn is_busy(&self) -> bool {
        !self.attempts.is_empty()
    }

    /// Takes the results of attempts, and begins those that are due.
    pub fn evaluate(&mut self, now: Instant, ledger: &Ledger) {
        let Some(device) = self.context.fencing.device.clone() else {
            return self.step(now, ledger, None, Input::Tick);
        };
        let by = format!("{} on {}", program_name(&device), self.context.identity.name);
        while let Some(ended) = self.attempts.try_join_next() {
            // A panic is a bug, and logged. The next leader begins anew.
            let Ok(Attempt { node, epoch, result }) = ended else { continue };
            let name = ledger.node_name(node);
            let result = match result {
                Ok(End::Dropped) => {
                    self.step(now, ledger, Some(&device), Input::Dropped { node });
                    continue;
                }
                Ok(End::WasOff) => Ok(evidence::WAS_OFF.text()),
                Ok(End::SwitchedOff) => {
                    // Lost nodes would go on as the cluster from before the recovery.
                    if !device.leave_off && !ledger.unconfirmed_nodes().contains(&node) {
                        self.to_switch_on.insert(node);
                    }
                    Ok(evidence::SWITCHED_OFF.text())
                }
                Err(error) => {
                    tracing::warn!(node = name, by, error = error.as_str(), "the host can't be switched off");
                    Err(error)
                }
            };
            self.step(now, ledger, Some(&device), Input::Finished { node, epoch, by: by.clone(), result });
        }
        self.step(now, ledger, Some(&device), Input::Tick);
        self.test_devices(now, ledger, &device, &by);
    }

    /// Asks the devices of living nodes for the power state from time to time, and records what is wrong.
    fn test_devices(&mut self, now: Instant, ledger: &Ledger, device: &Device, by: &str) {
        while let Some(Ok(tested)) = self.test.try_join_next() {
            for Tested { node, epoch, result } in tested {
                let known = ledger.nodes.get(&node).and_then(|node| node.fence_failure.as_ref());
                let (error, is_wrong) = match result {
                    Ok(Some(Power::Off)) => (evidence::WRONG_FENCE_DEVICE.text(), true),
                    Ok(_) => {
                        if known.is_some() {
                            self.record(ledger, Some(device), Body::NodeFenceWorks { node });
                        }
                        continue;
                    }
                    Err(error) => (error.to_text(), false),
                };
                if known.is_none_or(|known| known.error != error) {
                    let body = Body::NodeFenceFailed { node, epoch, by: by.to_owned(), error, is_wrong };
                    self.record(ledger, Some(device), body);
                }
            }
        }
        if now < self.test_due || !self.test.is_empty() {
            return;
        }
        self.test_due = now + TEST_EVERY;
        let is_up = |node: &&Node| node.state == NodeState::Alive && node.agent.state == AgentState::Up;
        let nodes = ledger.nodes.iter().filter(|(_, node)| is_up(node) && covers(device, &node.profile.name));
        let nodes: Vec<(NodeId, LeaseEpoch, NodeProfile)> =
            nodes.map(|(id, node)| (*id, node.epoch, node.profile.clone())).collect();
        let (context, device) = (self.context.clone(), device.clone());
        self.test.spawn(async move {
            let mut tested = Vec::new();
            for (node, epoch, profile) in nodes {
                let result = status(&device, &profile.name).await;
                // The host may have lost power since the test began. Only a later sign of life refutes its device.
                if matches!(result, Ok(Some(Power::Off))) && !answers(&context, node, &profile.address).await
                {
                    continue;
                }
                tested.push(Tested { node, epoch, result });
            }
            tested
        });
    }

    fn step(&mut self, now: Instant, ledger: &Ledger, device: Option<&Device>, input: Input) {
        let me = self.context.me();
        let can_fence = |name: &str| {
            device.is_some_and(|device| covers(device, name))
                && ledger.node_by_name(name).is_some_and(|(id, _)| id != me)
        };
        let mut effects = Vec::new();
        self.fencer.step(now, ledger, &can_fence, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::SwitchOff { node, epoch } => {
                    if let Some(device) = device {
                        self.begin(ledger, device, node, epoch);
                    }
                }
                Effect::Propose(body) => self.record(ledger, device, body),
            }
        }
    }

    fn begin(&mut self, ledger: &Ledger, device: &Device, node: NodeId, epoch: LeaseEpoch) {
        let Some(profile) = ledger.nodes.get(&node).map(|node| &node.profile) else { return };
        let (name, address) = (profile.name.clone(), profile.address.clone());
        tracing::warn!(node = name, "switching off the host of a dead node");
        let (context, device) = (self.context.clone(), device.clone());
        self.attempts.spawn(async move {
            let result = switch_off_dead(&context, &device, node, epoch, &name, &address).await;
            Attempt { node, epoch, result }
        });
    }

    /// Writes a result to the ledger. A host that was switched off is switched on again afterwards, so that it can't run
    /// before the cluster knows that it was off.
    fn record(&mut self, ledger: &Ledger, device: Option<&Device>, body: Body) {
        let off = match &body {
            Body::NodeConfirmedOff { node, .. } => Some(*node),
            _ => None,
        };
        let on = off.filter(|node| self.to_switch_on.remove(node)).map(|node| ledger.node_name(node));
        let (context, device) = (self.context.clone(), device.cloned());
        let command = context.command(WallTime::default(), RequestId(0), body);
        // Ends with the time limits of the proposal and of the program.
        tokio::spawn(async move {
            if let Some(node) = off {
                wait_for_death(&context, node).await;
            }
            leader::write(&context.consensus, command, "Fencing").await;
            let (Some(name), Some(device)) = (on, device) else { return };
            if let Err(error) = switch_on(&device, &name).await {
                tracing::warn!(
                    node = name,
                    %error,
                    "the host was switched off and can't be switched on again"
                );
            }
        });
    }
}

/// Whether the node's agent answers a request that is sent now.
async fn answers(context: &LoopContext, node: NodeId, address: &str) -> bool {
    if node == context.me() {
        return true;
    }
    let (Some(cluster), Ok(channel)) = (context.membership.cluster(), context.peers.channel(address)) else {
        return false;
    };
    calls::ping(channel, cluster, ANSWERS_WITHIN).await.is_ok_and(|answered| answered == node)
}

/// Waits until the ledger says that a node is dead whose host was switched off. Before, it may only have lost its lease.
async fn wait_for_death(context: &LoopContext, node: NodeId) {
    let mut applied = context.replica.applied();
    let is_dead =
        || context.replica.read(|l| l.nodes.get(&node).is_none_or(|node| node.state != NodeState::Alive));
    let died = async { while !is_dead() && applied.changed().await.is_ok() {} };
    let _in_time = tokio::time::timeout(DIES_WITHIN, died).await;
}

async fn switch_off_dead(
    context: &LoopContext,
    device: &Device,
    node: NodeId,
    epoch: LeaseEpoch,
    name: &str,
    address: &str,
) -> Result<End, Text> {
    if let Ok(Some(Power::Off)) = status(device, name).await {
        // The device may be wrong. By then the lease has ended as well.
        tokio::time::sleep(context.replica.read(|ledger| ledger.longest_short_lease(node))).await;
        return Ok(End::WasOff);
    }
    // The node may be back by now, with another leader that this one doesn't know of.
    let confirmed =
        tokio::time::timeout(context.timing.answer_within, context.consensus.confirm_leader()).await;
    let is_wanted = |ledger: &Ledger| wanted(ledger).get(&node) == Some(&epoch);
    if !matches!(confirmed, Ok(Ok(_))) || !context.replica.read(is_wanted) {
        return Ok(End::Dropped);
    }
    switch_off(device, name, address).await.map_err(|error| error.to_text())?;
    match status(device, name).await {
        Ok(Some(Power::On)) => Err(evidence::STILL_ON.text()),
        _ => Ok(End::SwitchedOff),
    }
}
