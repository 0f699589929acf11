//! Why an instance in a prediction doesn't run, or doesn't leave a drained node.

use crate::{
    database::Database,
    ids::NodeId,
    ledger::{DataPlace, NodeState, Slot, Wait, Workload},
    recovery::{
        RecoveryView, circuit_breaker,
        node_loads::NodeLoads,
        placement,
        slot_needs::{self, Need},
        waits_for_data::{why_it_cant_leave, why_it_waits, why_it_waits_for_an_end},
    },
    text::{
        Text, ToText,
        catalogue::{instances, relations, status},
    },
};

/// Why an instance isn't running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// No majority of the voters is left, so nothing is decided, and no lease is renewed.
    NoMajority,
    CircuitBreaker,
    /// It belongs to the lost or drained node, and starts again there.
    OwnNode,
    /// It is a server of a database, which has a primary without it.
    OneServer,
    /// It is a server of a database, and none of the others may become the primary.
    NoPrimary,
    /// It waits for the end of maintenance. The text says how to end that.
    Maintenance(Text),
    /// It waits this many milliseconds for its lost host.
    MoveAfter(u64),
    /// Another host lacks its data, or it may still run on the lost one.
    Host(Text),
    /// It waits for this workload, because of `after` or `placement.with`.
    Workload(String),
    /// It is a job whose run isn't repeated.
    RunFailed,
    /// No node can run it: why, and the reason of each node that is alive.
    NoNode {
        why: Text,
        nodes: Vec<(NodeId, Text)>,
    },
    /// It waits for something else, such as the end of many other starts.
    Waits,
}

impl Blocked {
    /// Whether the service stays away although it should run on another node.
    #[must_use]
    pub const fn is_outage(&self) -> bool {
        !matches!(self, Self::OwnNode | Self::OneServer)
    }
}

impl ToText for Blocked {
    fn to_text(&self) -> Text {
        match self {
            Self::NoMajority => status::FORECAST_NO_MAJORITY.text(),
            Self::CircuitBreaker => status::FORECAST_CIRCUIT_BREAKER.text(),
            Self::OwnNode => status::FORECAST_OWN_NODE.text(),
            Self::OneServer => status::FORECAST_ONE_SERVER.text(),
            Self::NoPrimary => status::FORECAST_NO_PRIMARY.text(),
            Self::MoveAfter(ms) => status::FORECAST_MOVE_AFTER.with(&[&Text::duration(*ms)]),
            Self::Workload(name) => relations::WAITS_FOR.with(&[name]),
            Self::RunFailed => status::FORECAST_RUN_FAILED.text(),
            Self::Maintenance(why) | Self::Host(why) | Self::NoNode { why, .. } => why.clone(),
            Self::Waits => status::FORECAST_WAITS.text(),
        }
    }
}

/// An instance that keeps running on a drained node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staying {
    pub workload: String,
    pub index: u32,
    pub node: NodeId,
    pub why: Text,
}

/// `None` if the instance isn't wanted any more.
pub(super) fn why_away(
    view: &RecoveryView<'_>,
    (name, index): (&str, u32),
    has_majority: bool,
    is_off: impl Fn(NodeId) -> bool,
) -> Option<Blocked> {
    let ledger = view.ledger;
    let workload = ledger.workloads.get(name).filter(|workload| workload.wants(index))?;
    let slot = workload.slots.get(&index)?;
    if slot.idle {
        return slot.run.has_failed.then_some(Blocked::RunFailed);
    }
    let database = Database::of(ledger, workload);
    let is_drained = |node| ledger.nodes.get(&node).is_some_and(|node| node.scheduling.is_drained());
    let has_primary =
        |database: Database<'_>| database.leading().is_some_and(|(primary, _)| !is_off(primary.node));
    Some(if database.is_none() && slot.pinned.is_some_and(|node| is_off(node) || is_drained(node)) {
        Blocked::OwnNode
    } else if !has_majority {
        Blocked::NoMajority
    } else if database.is_some_and(has_primary) {
        Blocked::OneServer
    } else if ledger.maintenance.covers(name) {
        Blocked::Maintenance(ledger.maintenance.describe_wait(name))
    } else if database.is_some() {
        Blocked::NoPrimary
    } else if slot_needs::is_move(slot) && circuit_breaker::state(ledger).engaged {
        Blocked::CircuitBreaker
    } else {
        why_unplaced(view, workload, index, slot)
    })
}

fn why_unplaced(view: &RecoveryView<'_>, workload: &Workload, index: u32, slot: &Slot) -> Blocked {
    let (ledger, name) = (view.ledger, &workload.spec.name);
    if let DataPlace::AfterLoss { wait: Wait::For { pause, .. }, .. } = ledger.data_place(workload, slot) {
        return Blocked::MoveAfter(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
    }
    if let Some(why) =
        why_it_waits(ledger, workload, slot).or_else(|| why_it_waits_for_an_end(ledger, name, index))
    {
        return Blocked::Host(why);
    }
    if let Need::AwaitWorkload(other) = slot_needs::need(ledger, workload, index) {
        return Blocked::Workload(other);
    }
    let Err(why) = placement::choose(view, &NodeLoads::of(ledger), name, index) else {
        return Blocked::Waits;
    };
    let alive = |id: &NodeId| ledger.nodes.get(id).is_some_and(|node| node.state == NodeState::Alive);
    let nodes = placement::explain(view, name, index).into_iter().filter(|(id, _)| alive(id)).collect();
    Blocked::NoNode { why: why.to_text(), nodes }
}

pub(super) fn why_it_stays(view: &RecoveryView<'_>, workload: &Workload, index: u32) -> Text {
    let (ledger, name) = (view.ledger, &workload.spec.name);
    if !workload.spec.is_service() {
        return status::FORECAST_JOB_FINISHES.text();
    }
    if ledger.maintenance.covers(name) {
        return ledger.maintenance.describe_wait(name);
    }
    let backup_error = workload.slots.get(&index).and_then(|slot| slot.backup.as_ref()?.error.as_ref());
    backup_error
        .map(|error| instances::DATA_NOT_SAVED.with(&[error]))
        .or_else(|| why_it_cant_leave(ledger, workload, index))
        .unwrap_or_else(|| status::FORECAST_NO_SUCCESSOR.text())
}
