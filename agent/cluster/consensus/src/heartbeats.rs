//! Triggers a leader's heartbeats at the agent's ticks, in place of openraft's own timer. The cost of an idle agent is
//! how often it wakes, and at a tick it wakes anyway. openraft decides what a heartbeat contains.

use super::{alarm::Alarm, state_machine::StateMachine, types::Types};
use holdfast_common::clock::{self, TICK};
use openraft::{Raft, ServerState, async_runtime::watch::WatchReceiver};
use std::time::Duration;

/// Returns when the core has ended.
pub(crate) async fn send_while_leading(
    raft: Raft<Types, StateMachine>,
    interval: Duration,
    mut alarm: Alarm,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let leads = metrics.borrow_watched().state == ServerState::Leader;
        if leads {
            if raft.trigger().heartbeat().await.is_err() {
                return;
            }
            // Wakes at the tick that is nearest to the interval. A wait of the whole interval would miss that tick half
            // the time.
            alarm.rings_in(clock::until_tick(interval.saturating_sub(TICK / 4)));
        }
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { return },
            () = alarm.rings() => {}
        }
    }
}
