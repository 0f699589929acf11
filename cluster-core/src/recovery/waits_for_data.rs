//! Why an instance with data doesn't start, or doesn't leave its node, in words for people.

use super::planned_stops::{BeforeMove, before_move};
use crate::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{DataPlace, Ledger, Slot, Wait, Workload},
    text::{
        Text,
        catalogue::{general, instances, volumes},
    },
    time::{WallTime, date_and_time, from_to},
};

/// Why an instance that isn't placed waits for a node, and what a person can do. `None` if it doesn't wait for one.
#[must_use]
pub fn why_it_waits(ledger: &Ledger, workload: &Workload, slot: &Slot) -> Option<Text> {
    match ledger.data_place(workload, slot) {
        DataPlace::Anywhere | DataPlace::Only(_) => None,
        DataPlace::AwaitVolume => {
            let (name, hosts) = (&workload.spec.name, &workload.newer_images);
            let Some(volume) = Volume::of_service(ledger, name) else {
                return (!hosts.is_empty())
                    .then(|| volumes::RESTORED_WITHOUT_VOLUME.with(&[name, &Text::names(hosts)]));
            };
            let why = volume.why_unavailable();
            Some(why.unwrap_or_else(|| volumes::AWAITS_VOLUME.text()))
        }
        DataPlace::AfterSave(node) => {
            let node = ledger.node_name(node);
            Some(instances::SAVING_DATA.with(&[&node]))
        }
        DataPlace::AfterLoss { .. } if let Some(home) = &workload.directory => {
            Some(volumes::AWAITS_DIRECTORY.with(&[&workload.spec.name, &home.host, &home.path]))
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
) -> Text {
    let newest = slot.data.as_ref().filter(|newest| newest.node == node);
    let host = newest.map_or_else(|| ledger.node_name(node), |newest| newest.node_name.clone());
    let name = &workload.spec.name;
    let has_data = workload.spec.storage.has_snapshots();
    let waits = if has_data {
        instances::WAITS_FOR_DATA_NODE.with(&[&host])
    } else {
        instances::WAITS_FOR_NODE.with(&[&host])
    };
    let snapshot = slot.backup.as_ref().and_then(|backup| backup.newest.as_ref());
    let empty_since = slot.data.as_ref().and_then(|newest| newest.empty_since);
    let from = snapshot.map(|snapshot| snapshot.taken_at).or(empty_since);
    let missing = from.map_or_else(Text::default, |from| from_to(from, last_sign));
    let accept = format!("`holdfast workload start {name} --accept-loss`");
    match wait {
        Wait::NotLost => instances::UNTIL_AGENT_BACK.with(&[&waits]),
        Wait::For { since, pause } => {
            let at =
                date_and_time(WallTime(since.0.saturating_add(pause.as_millis().try_into().unwrap_or(0))));
            let without =
                if has_data { instances::WITHOUT_WRITES.with(&[&missing]) } else { Text::default() };
            instances::UNTIL_TIME.with(&[&waits, &at, &without])
        }
        Wait::ConfirmedOff => instances::UNTIL_HOST_OFF.with(&[&waits, &host]),
        Wait::LosesTooMuch(ms) => {
            instances::LOSS_TOO_LARGE.with(&[&waits, &missing, &Text::duration(ms), &accept])
        }
        Wait::NotAccepted => instances::LOSS_NOT_ACCEPTED.with(&[&waits, &missing, &accept]),
        Wait::NoSnapshot => instances::NO_SNAPSHOT.with(&[&waits, &accept]),
        Wait::TooMuchLeft => instances::TOO_MUCH_LEFT_DATA.with(&[&waits, &name, &accept]),
    }
}

/// Why a running instance doesn't leave its node, although it should.
#[must_use]
pub fn why_it_cant_leave(ledger: &Ledger, workload: &Workload, index: u32) -> Option<Text> {
    match before_move(ledger, workload, index) {
        BeforeMove::Failed(_) => {
            let error = workload.slots.get(&index)?.backup.as_ref()?.error.as_ref()?;
            Some(instances::DATA_NOT_SAVED.with(&[&error]))
        }
        BeforeMove::Returned => Some(instances::MOVE_FAILED.with(&[&workload.spec.name])),
        BeforeMove::Unmovable => {
            let home = workload.directory.as_ref()?;
            let stays = volumes::DIRECTORY_STAYS.with(&[&workload.spec.name, &home.host, &home.path]);
            Some(general::REMARK.with(&[&stays, &volumes::NO_COPIES_WHILE_DRAINED.with(&[&home.host])]))
        }
        BeforeMove::Nothing | BeforeMove::Wait | BeforeMove::Recent(_) => None,
    }
}

/// Why an instance waits for one that is away. `None` if it doesn't.
#[must_use]
pub fn why_it_waits_for_an_end(ledger: &Ledger, name: &str, index: u32) -> Option<Text> {
    let (other, away) = ledger.blocking_away(name, index)?;
    let host = ledger.node_name(away.placement.node);
    Some(if ledger.is_back(away.placement.node) {
        instances::WAITS_FOR_STOP.with(&[&host, &other])
    } else if away.placement.epoch.is_long() {
        instances::WAITS_FOR_LEASE.with(&[&host])
    } else {
        instances::MAY_RUN_ELSEWHERE.with(&[&other, &host])
    })
}
