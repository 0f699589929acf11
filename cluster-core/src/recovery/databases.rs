//! Proposes the changes of databases' roles, each once its wait is over. `crate::database::steps` decides.

use super::{Key, Round, Wait};
use crate::{
    database::{Database, steps::Step},
    ledger::{Body, RoleChange},
};

impl Round<'_, '_> {
    pub(super) fn decide_databases(&mut self) {
        let ledger = self.view.ledger;
        for database in Database::all(ledger) {
            let (name, workload) = (database.name(), database.workload);
            for Step { change, after, since } in database.steps(self.view.live) {
                let step = identify(&change);
                // Without a time of the ledger, only this leader's clock counts.
                let wait = Wait::Role(workload.created_at, database.generation(), step);
                if self.has_lasted(wait, since.unwrap_or(ledger.clock), after) {
                    self.propose(
                        Key::Role(name.to_owned(), step),
                        Body::RoleChanged { name: name.to_owned(), change },
                    );
                }
            }
        }
    }
}

/// The kind of a change, and what tells it from the next one of that kind.
const fn identify(change: &RoleChange) -> (u8, u64) {
    match change {
        RoleChange::Promoted { after, .. } => (0, after.0),
        RoleChange::ConfirmerChosen { round, node: Some(_) } => (1, *round),
        RoleChange::ConfirmerChosen { round, node: None } => (2, *round),
        RoleChange::SwitchBegun { generation } => (3, generation.0),
        RoleChange::SwitchGivenUp => (4, 0),
        RoleChange::SlotReleased { index } => (5, *index as u64),
        RoleChange::SwitchOrdered { .. }
        | RoleChange::RebuildOrdered { .. }
        | RoleChange::LossAccepted { .. }
        | RoleChange::VerificationOrdered
        | RoleChange::ArchiveOrdered(_)
        | RoleChange::RotationOrdered
        | RoleChange::RestoreCancelled
        | RoleChange::UpgradeFinished
        | RoleChange::UpgradeUndoOrdered
        | RoleChange::SourceChosen(_) => (6, 0),
        RoleChange::SourceFound { search, .. } => (9, *search),
        RoleChange::CopyAdded => (10, 0),
        RoleChange::CopyRetired { index } => (11, *index as u64),
        RoleChange::VerificationDue { last } => (12, *last),
        RoleChange::RemountBegun { generation } => (13, generation.0),
        RoleChange::UpgradeAdvanced { stage } => (8, *stage as u64),
        RoleChange::PrimaryStalled { generation } => (7, generation.0),
    }
}
