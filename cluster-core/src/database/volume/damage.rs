//! What follows from a damaged copy, and when the copies are compared.
//!
//! A damaged copy counts as impaired, so a good one takes its role through the usual proven round. Only an operator has it
//! replaced.

use super::Volume;
use crate::{
    database::steps::Step,
    ids::NodeId,
    ledger::RoleChange,
    text::{Text, catalogue::volumes},
};
use core::time::Duration;

const COMPARE_EVERY: Duration = Duration::from_secs(30 * 24 * 3_600);

impl Volume<'_> {
    #[must_use]
    pub fn is_damaged(&self, node: NodeId) -> bool {
        self.copies.roles.volume.integrity.damaged.contains_key(&node)
    }

    /// Whether this copy is damaged, while another one may be intact. An operator then chooses between damage and loss.
    pub(in crate::database) fn needs_choice_about(&self, node: NodeId) -> bool {
        self.is_damaged(node) && self.intact_copies().next().is_some()
    }

    /// While there is no primary, the copies that aren't known to be damaged, empty or out of reach.
    fn intact_copies(&self) -> impl Iterator<Item = NodeId> {
        let (copies, held) = (&self.copies, self.copies.held());
        let complete = copies.nodes_with_every_commit();
        let may_have_data = move |node: &NodeId| match held.iter().find(|one| one.server.node == *node) {
            Some(one) => copies.has_data(one),
            None => complete.contains(node) || copies.is_getting_ready(*node),
        };
        copies.nodes().filter(|node| !self.is_damaged(*node)).filter(may_have_data)
    }

    /// Set if the only available copy with every write is damaged.
    pub(super) fn choice_between_damage_and_loss(&self) -> Option<Text> {
        let copies = &self.copies;
        let complete = copies.nodes_with_every_commit();
        if copies.nodes().any(|node| copies.is_getting_ready(node)) {
            return None;
        }
        let mut available =
            copies.held().into_iter().filter(|held| copies.has_data(held)).map(|held| held.server.node);
        let damaged = available.find(|node| complete.contains(node) && self.needs_choice_about(*node))?;
        Some(volumes::DAMAGE_OR_LOSS.with(&[&self.service_name, &copies.ledger.node_name(damaged)]))
    }

    /// The problem of a damaged copy, or with `None` that of copies that differ without a majority.
    pub(super) fn damage_of(&self, node: Option<NodeId>) -> Option<Text> {
        let (name, integrity) = (self.service_name, &self.copies.roles.volume.integrity);
        let files = match integrity.files.as_slice() {
            [] => Text::default(),
            files => volumes::AFFECTED_FILES.with(&[&Text::names(files)]),
        };
        match node {
            Some(node) => self
                .is_damaged(node)
                .then(|| volumes::DAMAGED.with(&[&name, &self.copies.ledger.node_name(node), &files])),
            None => (integrity.undecided_blocks > 0).then(|| volumes::NO_MAJORITY.with(&[&name, &files])),
        }
    }

    pub(super) fn routine_comparison(&self) -> Option<Step> {
        let (copies, roles) = (&self.copies, self.copies.roles);
        let (primary, _) = copies.leading()?;
        let report = self.report_of_primary().filter(|report| report.usage.is_some())?;
        let finished =
            report.verification.as_ref().filter(|last| last.percent == 100).map_or(0, |last| last.order);
        let is_ready = |node| node == primary.node || copies.is_current(node);
        let has_standby = copies.nodes().any(|node| copies.is_current(node));
        let integrity = &roles.volume.integrity;
        let is_possible =
            if integrity.is_due { copies.nodes().all(is_ready) } else { roles.rebuilds.is_empty() };
        (has_standby && is_possible && finished >= roles.verification).then(|| Step {
            change: RoleChange::VerificationDue { last: roles.verification },
            after: if integrity.is_due { Duration::ZERO } else { COMPARE_EVERY },
            since: Some(integrity.compared_at.unwrap_or(copies.workload.created_at)),
        })
    }
}
