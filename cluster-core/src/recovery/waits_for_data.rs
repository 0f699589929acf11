//! Why an instance with data doesn't start, or doesn't leave its node, in words for people.

use super::slot_needs::{BeforeMove, before_move};
use crate::{
    ids::NodeId,
    ledger::{DataPlace, Ledger, Slot, Wait, Workload},
    time::{WallTime, date_and_time, from_to, span},
};

/// Why an instance that isn't placed waits for a node, and what a person can do. `None` if it doesn't wait for one.
#[must_use]
pub fn why_it_waits(ledger: &Ledger, workload: &Workload, slot: &Slot) -> Option<String> {
    match ledger.data_place(workload, slot) {
        DataPlace::Anywhere | DataPlace::Only(_) => None,
        DataPlace::AfterSave(node) => {
            let node = ledger.node_name(node);
            Some(format!("{node} saves its newest data, so that it can start elsewhere"))
        }
        DataPlace::AfterLoss { node, last_sign, wait } => {
            Some(waits_for_host(ledger, workload, slot, node, last_sign, wait))
        }
    }
}

fn waits_for_host(
    ledger: &Ledger,
    workload: &Workload,
    slot: &Slot,
    node: NodeId,
    last_sign: WallTime,
    wait: Wait,
) -> String {
    let newest = slot.data.as_ref().filter(|newest| newest.node == node);
    let host = newest.map_or_else(|| ledger.node_name(node), |newest| newest.node_name.clone());
    let name = &workload.spec.name;
    let has_data = workload.spec.data.is_some();
    let waits = if has_data {
        format!("waits for {host}, which has its newest data")
    } else {
        format!("waits for {host}")
    };
    let snapshot = slot.backup.as_ref().and_then(|backup| backup.newest.as_ref());
    let empty_since = slot.data.as_ref().and_then(|newest| newest.empty_since);
    let from = snapshot.map(|snapshot| snapshot.taken_at).or(empty_since);
    let missing = from.map_or_else(String::new, |from| from_to(from, last_sign));
    let accept = format!("`holdfast workload start {name} --accept-loss`");
    match wait {
        Wait::NotLost => format!("{waits}, until its agent is back"),
        Wait::For { since, pause } => {
            let at =
                date_and_time(WallTime(since.0.saturating_add(pause.as_millis().try_into().unwrap_or(0))));
            let without =
                if has_data { format!(", without the writes from {missing}") } else { String::new() };
            format!("{waits}; if that doesn't return, it starts elsewhere at {at} UTC{without}")
        }
        Wait::ConfirmedOff => {
            format!("{waits}, until its host is known to be off: see `holdfast node confirm-off {host}`")
        }
        Wait::LosesTooMuch(ms) => format!(
            "{waits}: elsewhere the writes from {missing} would be missing, and {} is more than data.may_lose allows; \
             {accept} starts it without them",
            span(ms)
        ),
        Wait::NotAccepted => format!(
            "{waits}: elsewhere the writes from {missing} would be missing; {accept} starts it without them"
        ),
        Wait::NoSnapshot => {
            format!("{waits}, and there is no snapshot of it; {accept} starts it without any data")
        }
        Wait::TooMuchLeft => format!(
            "{waits}; data that it went on without before isn't discarded yet: see `holdfast backup left {name}`, or \
             {accept}"
        ),
    }
}

/// Why a running instance doesn't leave its node, although it should.
#[must_use]
pub fn why_it_cant_leave(ledger: &Ledger, workload: &Workload, index: u32) -> Option<String> {
    match before_move(ledger, workload, index) {
        BeforeMove::Failed(_) => {
            let error = workload.slots.get(&index)?.backup.as_ref()?.error.as_ref()?;
            Some(format!("it stays where its data is, since that can't be saved: {error}"))
        }
        BeforeMove::Returned => Some(format!(
            "can't move to another node: it didn't start there, as `holdfast failure list` shows; `holdfast workload \
             migrate {}` tries again",
            workload.spec.name
        )),
        BeforeMove::Nothing | BeforeMove::Wait | BeforeMove::Recent(_) => None,
    }
}

/// Why an instance waits for one that is away. `None` if it doesn't.
#[must_use]
pub fn why_it_waits_for_an_end(ledger: &Ledger, name: &str, index: u32) -> Option<String> {
    let (other, away) = ledger.blocking_away(name, index)?;
    let host = ledger.node_name(away.placement.node);
    Some(if ledger.is_back(away.placement.node) {
        format!("waits until {host} has ended {other}")
    } else if away.placement.epoch.is_long() {
        format!("waiting until the lease of {host} has expired, so that it never runs twice")
    } else {
        format!(
            "{other} may still run on {host}, which can't be reached: once its host is off, run `holdfast node confirm-off {host}`"
        )
    })
}
