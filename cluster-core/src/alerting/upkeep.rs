//! Conditions of hosts that need attention before they cause a failure: disks that fill up, and certificates that
//! expire soon. Nodes report them in their vitals.
//!
//! While the vitals of a node aren't known, as right after a change of the leader, no such alert about it begins or
//! ends.
//!
//! Not here: a disk so full that the node can't do its work, which the node reports itself (`NodeSick`).

use super::{rules::Draft, text::nodes};
use crate::{
    ids::NodeId,
    ledger::{Ledger, NodeState},
    recovery::RecoveryView,
};
use core::time::Duration;

/// The alert begins at this usage of the fullest disk, in per mille.
pub const DISK_FILLING: u16 = 900;
/// The alert ends below this usage. The distance keeps a disk that stays near the limit from causing many alerts.
pub const DISK_HAS_ROOM: u16 = 870;
/// The disk must be that full for this long. A build or a dump that fills it for a moment causes no alert.
pub const DISK_FILLING_AFTER: Duration = Duration::from_mins(5);

const DISK: &str = "DiskFilling";
const CERTIFICATE: &str = "CertificateExpiring";

/// A condition that holds for a node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Finding {
    /// The usage of its fullest disk, in per mille.
    Disk(NodeId, u16),
    /// When its certificate expires, in seconds since the epoch.
    Certificate(NodeId, u64),
    /// The condition held when the node's vitals were last known.
    Unknown,
}

impl Finding {
    /// How long the condition must hold before the alert fires.
    pub fn wait(self) -> Duration {
        if matches!(self, Self::Disk(..)) { DISK_FILLING_AFTER } else { Duration::ZERO }
    }

    pub fn draft(self, ledger: &Ledger) -> Option<Draft> {
        match self {
            Self::Disk(node, used) => Some(nodes::disk(ledger, node, used)),
            Self::Certificate(node, ends) => Some(nodes::certificate(ledger, node, ends)),
            Self::Unknown => None,
        }
    }
}

/// The conditions that hold, each with the key of its alert. `known_keys`: the keys of conditions that held at the last
/// step, and of alerts that fire. `fires`: whether the alert with a key fires.
pub(super) fn findings<'a>(
    view: &RecoveryView<'_>,
    known_keys: impl Iterator<Item = &'a str>,
    fires: impl Fn(&str) -> bool,
) -> Vec<(String, Finding)> {
    let ledger = view.ledger;
    let vitals = &view.live.vitals;
    let mut found = Vec::new();
    for (id, vitals) in vitals.iter().filter(|(id, _)| lives(ledger, **id)) {
        if vitals.disk >= DISK_HAS_ROOM {
            let key = format!("{DISK}/{id}");
            if vitals.disk >= DISK_FILLING || fires(&key) {
                found.push((key, Finding::Disk(*id, vitals.disk)));
            }
        }
        if let Some(ends) = vitals.certificate_ends {
            found.push((format!("{CERTIFICATE}/{id}"), Finding::Certificate(*id, ends)));
        }
    }
    for key in known_keys {
        if node_of(key).is_some_and(|id| lives(ledger, id) && !vitals.contains_key(&id)) {
            found.push((key.to_owned(), Finding::Unknown));
        }
    }
    found
}

fn lives(ledger: &Ledger, id: NodeId) -> bool {
    ledger.nodes.get(&id).is_some_and(|node| node.state == NodeState::Alive)
}

/// The node in the key of one of these alerts.
fn node_of(key: &str) -> Option<NodeId> {
    let (name, node) = key.split_once('/')?;
    [DISK, CERTIFICATE].contains(&name).then(|| node.parse().ok())?
}
