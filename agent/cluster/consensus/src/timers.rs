//! Suspends openraft's timers while nothing can be due. openraft checks them about fifty times a second, and the cost
//! of an idle agent is how often it wakes. So a leader's heartbeats are triggered here, at the agent's ticks. A voter
//! that receives its leader's messages doesn't campaign before the leader's lease on it and the shortest election
//! time-out are over. Its timers are suspended until then.
//!
//! openraft decides when to campaign and what a heartbeat contains. `election` campaigns on evidence.

use super::{settings::Timings, state_machine::StateMachine, types::Types};
use crate::alarm::Alarm;
use holdfast_common::clock::{self, TICK};
use openraft::{Raft, ServerState, async_runtime::watch::WatchReceiver};
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// Records when this voter last accepted a message of its leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    messages: Mutex<Messages>,
    forgotten: Notify,
}

#[derive(Debug, Default)]
struct Messages {
    last: Option<Instant>,
    /// Messages that arrived until then no longer count, even if they are accepted later.
    forgotten_at: Option<Instant>,
}

impl LeaderContact {
    pub(crate) fn at(&self, at: Instant) {
        let mut messages = self.lock();
        if messages.forgotten_at.is_none_or(|forgotten| forgotten < at) {
            messages.last = messages.last.max(Some(at));
        }
    }

    /// Ends the leader's lease on this voter early.
    pub(crate) fn forget(&self) {
        *self.lock() = Messages { last: None, forgotten_at: Some(Instant::now()) };
        self.forgotten.notify_one();
    }

    pub(crate) fn ago(&self) -> Option<Duration> {
        self.lock().last.map(|at| at.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, Messages> {
        self.messages.lock().expect("no holder of this lock panics")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimerMode {
    /// This node leads: a heartbeat is due, and the next one after the heartbeat interval.
    Lead,
    /// Nothing can be due for this time.
    Rest(Duration),
    /// Nothing is due until the state changes.
    Stand,
    /// openraft must check its timers.
    Run,
}

/// `led`: a leader is known. `leader_contact`: the time since its last message. `votes`: whether this node has a vote in the
/// newest or the committed configuration.
fn timer_mode(
    state: ServerState,
    led: bool,
    leader_contact: Option<Duration>,
    votes: impl Fn() -> bool,
    timings: &Timings,
) -> TimerMode {
    // A leader's lease on its followers lasts for the longest election time-out. After it, no voter campaigns before
    // the shortest one has passed.
    let patience = timings.election_max + timings.election_min;
    let rest = leader_contact.map_or(Duration::ZERO, |ago| patience.saturating_sub(ago));
    match state {
        ServerState::Leader => TimerMode::Lead,
        ServerState::Follower if led && !rest.is_zero() => TimerMode::Rest(rest),
        ServerState::Learner | ServerState::Shutdown if !votes() => TimerMode::Stand,
        _ => TimerMode::Run,
    }
}

/// Returns when the core has ended.
pub(crate) async fn keep(
    raft: Raft<Types, StateMachine>,
    leader_contact: Arc<LeaderContact>,
    timings: Timings,
    mut alarm: Alarm,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let timer_mode = {
            let metrics = metrics.borrow_watched();
            let configurations = [&metrics.membership_config, &metrics.committed_membership_config];
            let votes =
                || configurations.iter().any(|c| c.membership().voter_ids().any(|id| id == metrics.id));
            timer_mode(metrics.state, metrics.current_leader.is_some(), leader_contact.ago(), votes, &timings)
        };
        raft.runtime_config().tick(timer_mode == TimerMode::Run);
        let wait = match timer_mode {
            TimerMode::Lead => {
                if raft.trigger().heartbeat().await.is_err() {
                    return;
                }
                // Wakes at the tick that is nearest to the interval. A wait of the whole interval would miss that tick
                // half the time.
                Some(timings.heartbeat.saturating_sub(TICK / 4))
            }
            TimerMode::Rest(wait) => Some(wait),
            TimerMode::Stand => None,
            // By then, messages of the leader may arrive again.
            TimerMode::Run => Some(timings.heartbeat),
        };
        if let Some(wait) = wait {
            alarm.rings_in(clock::until_tick(wait));
        }
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { return },
            () = alarm.rings() => {}
            () = leader_contact.forgotten.notified() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_from_before_forget_no_longer_counts() {
        let (leader_contact, before) = (LeaderContact::default(), Instant::now());
        leader_contact.at(before);
        assert!(leader_contact.ago().is_some());
        leader_contact.forget();
        leader_contact.at(before);
        assert_eq!(leader_contact.ago(), None);
        leader_contact.at(Instant::now() + Duration::from_millis(1));
        assert!(leader_contact.ago().is_some());
    }

    #[test]
    fn timers_run_unless_this_voter_leads_or_receives_the_leaders_messages() {
        let ms = Duration::from_millis;
        let timings = Timings { heartbeat: ms(100), election_min: ms(200), election_max: ms(400) };
        let at = |state, led, leader_contact: Option<u64>, votes| {
            timer_mode(state, led, leader_contact.map(ms), || votes, &timings)
        };
        let rest = TimerMode::Rest(ms(500));
        assert_eq!(at(ServerState::Leader, true, None, true), TimerMode::Lead);
        assert_eq!(at(ServerState::Follower, true, Some(100), true), rest);
        assert_eq!(
            at(ServerState::Follower, true, Some(600), true),
            TimerMode::Run,
            "the leader was silent for too long"
        );
        assert_eq!(
            at(ServerState::Follower, true, None, true),
            TimerMode::Run,
            "no message of the leader has arrived yet"
        );
        assert_eq!(
            at(ServerState::Follower, false, Some(100), true),
            TimerMode::Run,
            "another may be elected"
        );
        assert_eq!(at(ServerState::Candidate, false, Some(100), true), TimerMode::Run);
        assert_eq!(
            at(ServerState::Learner, true, Some(100), true),
            TimerMode::Run,
            "the removal of its vote isn't committed"
        );
        assert_eq!(at(ServerState::Learner, true, Some(100), false), TimerMode::Stand, "it has no vote");
    }
}
