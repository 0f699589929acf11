//! A group is protected only if all its members would run together again.

use super::{
    Protection, Reporting, State, Survey,
    verdict::{Check, verdict},
};
use crate::{group::Group, ids::NodeId, ledger::Workload, text::catalogue::relations};

impl Survey<'_> {
    /// `successors` are those of the workload alone. Returns those of the whole group. The member that is at risk has the
    /// alert. One that is stopped or down loses nothing with its host, and so doesn't count.
    pub(super) fn check_group(&self, workload: &Workload, mut successors: Vec<NodeId>) -> Check<Vec<NodeId>> {
        let Some(group) = Group::of(self.ledger, &workload.spec.name) else { return Ok(successors) };
        let is_tied =
            |member: &&Workload| self.stays_with_directory(member) && self.hosts_of(member).next().is_some();
        if let Some(member) = group.members().find(is_tied) {
            return Err(verdict(
                State::None,
                Reporting::Own,
                relations::MEMBER_STAYS.with(&[&member.spec.name]),
            ));
        }
        let counts = |member: &&Workload| {
            member.spec.name != workload.spec.name
                && self.hosts_of(member).next().is_some()
                && self.check_choices(member).is_ok()
        };
        for member in group.members().filter(counts) {
            match self.check_risks(member) {
                Ok(theirs) if successors.iter().any(|id| theirs.contains(id)) => {
                    successors.retain(|id| theirs.contains(id));
                }
                Err(theirs) if theirs.state == State::AtRisk => return Err(shared_risk(member, theirs)),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(successors)
    }
}

fn shared_risk(member: &Workload, theirs: Protection) -> Protection {
    let reporting = if theirs.reporting == Reporting::Own { Reporting::Elsewhere } else { theirs.reporting };
    let mut found = verdict(State::AtRisk, reporting, relations::MEMBER_AT_RISK.with(&[&member.spec.name]));
    found.reasons.extend(theirs.reasons.into_iter().take(2));
    found
}
