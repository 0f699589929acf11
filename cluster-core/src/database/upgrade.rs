//! Which stage of a major upgrade is next, and what the servers do for it. docs/internals/adr/0025-database-care.md has
//! the design.

use super::Database;
use crate::{
    ids::{CopyId, NodeId},
    ledger::{Upgrade, UpgradeResult, UpgradeStage, VersionPlace},
    text::{Text, catalogue::databases},
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advance {
    Convert,
    UseConverted {
        system: u64,
        copy: CopyId,
    },
    /// The new version has never confirmed a commit, so nothing is lost.
    GiveUp(Text),
    /// An operator has accepted the loss of the new version's writes.
    Return,
}

/// A part of `Orders`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeOrders {
    pub order: u64,
    pub from: VersionPlace,
    pub to: VersionPlace,
    pub stage: UpgradeStage,
    /// The new version begins with this server's data.
    pub is_converter: bool,
}

impl<'l> Database<'l> {
    /// The version of PostgreSQL that the servers run, which may not be that of the file yet.
    #[must_use]
    pub fn version(&self) -> Option<u32> {
        Some(
            self.roles.upgrade.as_ref().map_or(self.postgresql()?.version, |upgrade| upgrade.place().version),
        )
    }

    /// True until the new version has a primary, and during a rollback.
    #[must_use]
    pub fn is_being_upgraded(&self) -> bool {
        self.roles.upgrade.as_ref().is_some_and(|upgrade| match upgrade.stage {
            UpgradeStage::Checking | UpgradeStage::Converting | UpgradeStage::Returning => true,
            UpgradeStage::Converted => self.generation() == upgrade.generation,
            UpgradeStage::Finished | UpgradeStage::Abandoned => false,
        })
    }

    pub(super) fn upgrade_forbids_promotion(&self) -> bool {
        let stage = self.roles.upgrade.as_ref().map(|upgrade| upgrade.stage);
        matches!(stage, Some(UpgradeStage::Converting | UpgradeStage::Returning))
    }

    /// Whether all servers run in their roles, and no change of the roles is under way.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let Some((primary, _)) = self.leading() else { return false };
        !primary.steps_down
            && !self.is_being_restored()
            && self.roles.switch.is_none()
            && self.nodes().all(|node| node == primary.node || self.is_current(node))
    }

    /// False for the reports of release 0.2 in stored logs.
    #[must_use]
    pub fn knows_level_4(&self, node: NodeId) -> bool {
        self.server(node).and_then(|server| server.report()).is_some_and(|report| report.software.is_some())
    }

    #[must_use]
    pub fn upgrade_advance(&self) -> Option<Advance> {
        let upgrade = self.roles.upgrade.as_deref()?;
        match upgrade.stage {
            UpgradeStage::Checking => self.after_checks(upgrade),
            UpgradeStage::Converting => self.after_conversion(upgrade),
            UpgradeStage::Converted => self.after_loss_of_only_copy(upgrade),
            UpgradeStage::Returning => self.has_no_writer().then_some(Advance::Return),
            UpgradeStage::Finished | UpgradeStage::Abandoned => None,
        }
    }

    fn upgrade_result(&self, upgrade: &Upgrade, node: NodeId) -> Option<&'l UpgradeResult> {
        let report = self.server(node)?.report()?.upgrade.as_ref()?;
        (report.order == upgrade.order).then_some(&report.result)
    }

    fn interrupted_on(&self, node: NodeId) -> Advance {
        Advance::GiveUp(databases::UPGRADE_INTERRUPTED.with(&[&self.ledger.node_name(node)]))
    }

    fn failed_on(&self, node: NodeId, why: &str) -> Advance {
        Advance::GiveUp(databases::UPGRADE_REFUSED.with(&[&self.ledger.node_name(node), &why]))
    }

    fn after_checks(&self, upgrade: &Upgrade) -> Option<Advance> {
        if self.primary().is_none_or(|primary| primary.generation != upgrade.generation) {
            return Some(self.interrupted_on(upgrade.node));
        }
        for node in self.nodes() {
            if self.server(node).and_then(|server| server.report()).is_none() {
                return Some(self.interrupted_on(node));
            }
            if !self.knows_level_4(node) {
                return Some(Advance::GiveUp(databases::OLD_SERVER.with(&[&self.name()])));
            }
            if let Some(UpgradeResult::Failed(why)) = self.upgrade_result(upgrade, node) {
                return Some(self.failed_on(node, why));
            }
        }
        let (is_backing_up, backup_error) = match (self.archive(), self.backup()) {
            (Some(_), _) => {
                (self.roles.archiving.backup_order.is_some(), self.roles.archiving.backup_error.as_deref())
            }
            (None, Some(_)) => (self.roles.backup.ordered_at.is_some(), self.roles.backup.error.as_deref()),
            (None, None) => (false, None),
        };
        if is_backing_up {
            return None;
        }
        if let Some(error) = backup_error {
            return Some(Advance::GiveUp(databases::UPGRADE_WITHOUT_BACKUP.with(&[&error])));
        }
        let are_checked = self.nodes().all(|node| self.upgrade_result(upgrade, node).is_some());
        (are_checked && self.is_whole() && !self.is_in_maintenance()).then_some(Advance::Convert)
    }

    fn after_conversion(&self, upgrade: &Upgrade) -> Option<Advance> {
        let runs = self
            .server(upgrade.node)
            .is_some_and(|server| server.placement.instance == upgrade.instance && server.report().is_some());
        let has_crashed = self.primary().is_none()
            && self.roles.primary.as_ref().is_none_or(|old| old.stopped_at.is_none());
        if !runs || has_crashed || !self.ledger.is_back(upgrade.node) {
            return Some(self.interrupted_on(upgrade.node));
        }
        match self.upgrade_result(upgrade, upgrade.node)? {
            UpgradeResult::Checked => None,
            UpgradeResult::Failed(why) => Some(self.failed_on(upgrade.node, why)),
            &UpgradeResult::Converted { system, copy } => {
                self.has_no_writer().then_some(Advance::UseConverted { system, copy })
            }
        }
    }

    fn after_loss_of_only_copy(&self, upgrade: &Upgrade) -> Option<Advance> {
        let was_promoted = self.generation() != upgrade.generation;
        let may_have_commits = was_promoted && self.roles.commits_held_since().is_none();
        let is_lost = !self.ledger.is_back(upgrade.node) && self.has_no_writer();
        (is_lost && !may_have_commits).then(|| self.interrupted_on(upgrade.node))
    }

    pub(super) fn upgrade_orders(&self, me: NodeId) -> Option<UpgradeOrders> {
        let Upgrade { order, from, to, stage, node, .. } = self.roles.upgrade.as_deref()?;
        Some(UpgradeOrders {
            order: *order,
            from: from.clone(),
            to: to.clone(),
            stage: *stage,
            is_converter: *node == me,
        })
    }
}
