//! This node's entry in the ledger: requests it whenever it is missing or outdated, and gives it up when the node
//! leaves.

use crate::{
    cluster::{timekeeper::reported_ahead_ms, versions},
    context::LoopContext,
    input::Input,
    peer_calls::duplicates::duplicate_error,
    stop::{host_stop::HostStop, leave},
};
use cluster_core::{
    ids::{LeaseEpoch, RequestId},
    ledger::{
        self, Body, FEATURE_LEVEL, Ledger, NodeProfile, NodeState, RejectionReason, RejoinReport, Reply,
    },
    membership::Membership,
    profile_change::has_missed_change,
    text::Text,
    time::Instant,
};
use holdfast_node::{Identity, raft::RaftHandle as _};
use holdfast_workload::units;
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, task::AbortHandle};

/// A `NodeUp` without an answer is proposed again after this.
const UNANSWERED_AGAIN: Duration = Duration::from_secs(2);
/// A `NodeUp` that was refused for now is proposed again after this.
const REFUSED_AGAIN: Duration = Duration::from_millis(1_100);

pub struct Registration {
    context: Arc<LoopContext>,
    profile: NodeProfile,
    /// When `NodeUp` was proposed last.
    proposed_at: Option<Instant>,
    /// The task that proposes it.
    proposing: Option<AbortHandle>,
    /// Whether the newest `NodeUp` was answered, by acceptance or refusal.
    answered: bool,
    /// Whether the ledger's entry for this node is up to date.
    is_current: bool,
    /// Why this node isn't a living member, by the leader's newest answer.
    refused: Option<Text>,
    /// Why this agent must end.
    fatal: Option<String>,
    /// An operator removed this node while this process ran. This process doesn't join again.
    removed: bool,
    leaving: bool,
}

impl Registration {
    pub fn new(context: Arc<LoopContext>) -> Self {
        Self {
            profile: profile(&context.identity),
            context,
            proposed_at: None,
            proposing: None,
            answered: false,
            is_current: false,
            refused: None,
            fatal: None,
            removed: false,
            leaving: false,
        }
    }

    /// Whether nothing about this node's entry is under way.
    pub const fn is_settled(&self) -> bool {
        self.is_current && !self.leaving
    }

    /// Why this node isn't a living member.
    pub const fn refused(&self) -> Option<&Text> {
        self.refused.as_ref()
    }

    /// Why this agent must end, if it must.
    pub const fn fatal(&mut self) -> Option<String> {
        self.fatal.take()
    }

    /// Proposes `NodeUp` whenever this node's entry in the ledger is missing or outdated.
    pub fn update(&mut self, now: Instant, members: &Membership) {
        let context = &self.context;
        let me = context.me();
        if self.leaving || context.membership.cluster().is_none() {
            return;
        }
        let check = |ledger: &Ledger| self.shows_this_session(ledger).then(|| versions::check_ledger(ledger));
        if let Some(Err(refusal)) = context.replica.read(check) {
            self.fatal = Some(refusal.into());
            return;
        }
        if context.identity.address.announced().address != self.profile.address {
            (self.profile.address, self.proposed_at) = (context.identity.address.get(), None);
            // It may still wait for a leader, and has the old address.
            self.proposing.take().inspect(AbortHandle::abort);
        }
        let again = if self.answered { REFUSED_AGAIN } else { UNANSWERED_AGAIN };
        if self.proposed_at.is_some_and(|at| now.since(at) < again) || self.removed {
            return;
        }
        self.update_profile();
        let context = &self.context;
        let is_current = |n: &ledger::Node| {
            n.state == NodeState::Alive
                && n.long_epoch.is_long()
                && n.epoch != LeaseEpoch(0)
                && n.session == context.identity.session
                && n.profile == self.profile
        };
        // This runs after each input, so nothing is copied while the entry is up to date.
        let missing =
            |l: &Ledger| (!l.nodes.get(&me).is_some_and(is_current)).then(|| l.nodes.get(&me).cloned());
        let (founded, missing) = context.replica.read(|l| (l.cluster.is_some(), missing(l)));
        self.is_current = missing.is_none();
        let Some(known) = missing else {
            // A repeated proposal is refused if the first one was accepted without an answer.
            self.refused = None;
            return;
        };
        if !founded && known.is_none() && context.live.borrow().leader.is_none() {
            return;
        }
        if context.replica.read(|ledger| has_missed_change(ledger, &context.timing)) {
            return;
        }
        // A dead node adds what it saw of its own outage. The leader decides by that when the node is alive again.
        let dead = known.as_ref().is_some_and(|n| n.state == NodeState::Dead);
        let returning = dead.then(|| self.rejoin_report(now, members));
        let replaces = known.filter(|n| n.boot != context.boot && n.epoch != LeaseEpoch(0)).map(|n| n.epoch);
        let body = Body::NodeUp {
            node: me,
            profile: self.profile.clone(),
            boot: context.boot,
            session: context.identity.session,
            incarnation: members.me().incarnation,
            replaces,
            returning,
        };
        let (proposer, inputs) = (context.proposer.clone(), context.inputs.clone());
        let actor = format!("node:{}", context.identity.name);
        // Answers once, after the proposer's own timeout at the latest.
        let proposing = tokio::spawn(async move {
            let answer = proposer.propose(actor.into(), RequestId(rand::random()), body).await;
            let answer = answer.map(|(_, reply)| reply).map_err(|e| e.to_string());
            let _stopping = inputs.send(Input::Joined(answer)).await;
        });
        self.proposing = Some(proposing.abort_handle());
        (self.proposed_at, self.answered) = (Some(now), false);
    }

    fn update_profile(&mut self) {
        let (context, profile) = (&self.context, &mut self.profile);
        let announced = context.identity.address.announced();
        profile.http.clone_from(&announced.http);
        profile.second_address.clone_from(&announced.second_address);
        profile.clock_ahead_ms = reported_ahead_ms(&context.replica, context.me());
        profile.fence_required = context.fencing.required;
        let known = context.abilities.borrow();
        profile.cpu_millis = known.cpu_millis;
        profile.memory_bytes = known.memory_bytes;
        if profile.lacks != known.lacks {
            profile.lacks.clone_from(&known.lacks);
        }
        let units = || known.units.keys().map(|unit| (unit, known.running.contains(unit)));
        if !units().eq(profile.units.iter().map(|(unit, runs)| (unit, *runs))) {
            profile.units = units().map(|(unit, runs)| (unit.clone(), runs)).collect();
        }
    }

    fn rejoin_report(&self, now: Instant, members: &Membership) -> RejoinReport {
        let ms = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        let silent_ms = members.silences(now).into_iter().map(ms).collect();
        RejoinReport { silent_ms, answered: self.answered }
    }

    /// Takes the answer to `NodeUp`. Returns whether an operator has removed this node.
    pub fn receive_answer(&mut self, answer: Result<Reply, String>) -> bool {
        self.answered = answer.is_ok();
        match answer {
            Ok(Reply::Rejected(why)) if why.reason == RejectionReason::NameTaken => {
                self.fatal = Some(why.message.into())
            }
            Ok(Reply::Rejected(why)) => {
                tracing::warn!(%why, "the cluster doesn't accept this node for now");
                self.refused = Some(why.message);
                if why.reason == RejectionReason::Removed {
                    self.removed = true;
                    tokio::spawn(units::disable_all());
                    return true;
                }
            }
            Ok(_) => self.refused = None,
            Err(error) => tracing::debug!(error, "this node's entry isn't written yet"),
        }
        false
    }

    /// Another agent uses this node's id. The process whose session is in the ledger stays. The other one ends.
    pub fn duplicate_found(&mut self) {
        let identity = &self.context.identity;
        let settled = self.context.replica.read(|l| l.nodes.get(&identity.node).map(|n| n.session));
        if settled.is_some_and(|session| session != identity.session) {
            self.fatal = Some(duplicate_error(identity.node, &identity.name));
        }
    }

    /// Whether the ledger shows this run of the agent. Then the copy is no older than the agent's start. A run that has
    /// missed the cluster's profile doesn't count: it is about to start anew, and must not hold a lease. Nor does
    /// one among agents that are too old, which is about to exit.
    pub fn has_this_session(&self, ledger: &Ledger) -> bool {
        self.shows_this_session(ledger)
            && !has_missed_change(ledger, &self.context.timing)
            && versions::check_ledger(ledger).is_ok()
    }

    fn shows_this_session(&self, ledger: &Ledger) -> bool {
        let identity = &self.context.identity;
        ledger.nodes.get(&identity.node).is_some_and(|n| n.session == identity.session)
    }

    /// Starts a task that takes this node out of the cluster. The event loop goes on meanwhile.
    pub fn leave(&mut self, answer: oneshot::Sender<Result<Vec<String>, String>>, accept_loss: bool) {
        let context = &self.context;
        let name = context.identity.name.clone();
        if self.leaving {
            let _gone = answer.send(Err(format!("{name} is leaving already")));
            return;
        }
        self.leaving = true;
        let context = self.context.clone();
        tokio::spawn(async move {
            let mut answer = answer;
            let outcome = tokio::select! {
                outcome = leave::leave(
                    &context.proposer,
                    &context.replica,
                    context.live.clone(),
                    context.me(),
                    &name,
                    accept_loss,
                ) => outcome,
                // The caller has given up, and so does this task.
                () = answer.closed() => Err("the request was cancelled".to_owned()),
            };
            let _stopping = context.inputs.send(Input::Left(answer, outcome)).await;
        });
    }

    /// The node couldn't leave, and stays a member.
    pub const fn stay(&mut self) {
        self.leaving = false;
    }

    /// Starts a task that drains this node and stops everything on it. The event loop goes on meanwhile, and ends when
    /// the task does.
    pub fn stop_host(&self, is_patient: bool) {
        let context = &self.context;
        let stop = HostStop {
            me: context.me(),
            name: context.identity.name.clone(),
            data_dir: context.identity.data_dir.clone(),
            proposer: context.proposer.clone(),
            replica: context.replica.clone(),
            inputs: context.inputs.clone(),
            is_patient,
        };
        tokio::spawn(stop.run());
    }
}

/// This node's profile for the ledger.
fn profile(id: &Identity) -> NodeProfile {
    NodeProfile {
        name: id.name.clone(),
        address: id.address.get(),
        zone: id.zone.clone(),
        role: id.role,
        labels: id.labels.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        feature_level: FEATURE_LEVEL,
        // `update` fills in the rest.
        ..NodeProfile::default()
    }
}
