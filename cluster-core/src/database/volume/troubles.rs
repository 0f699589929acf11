//! What people must know of a volume, for `status` and for alerts.

use super::{Volume, origin::FirstData};
use crate::{
    database::troubles::{Kind, Trouble},
    ids::NodeId,
    ledger::{Confirming, MountState, NodeState, ServerState, VOLUME_ABILITY},
    lineage::Question,
    recovery::places::fulfils,
    text::{Text, catalogue::volumes},
};

const FILLING_AT_PERCENT: u32 = 85;

impl Volume<'_> {
    pub(in crate::database) fn troubles(&self) -> Vec<Trouble> {
        let name = self.service_name;
        let mut troubles = Vec::new();
        let mut add = |kind, node, text| troubles.push(Trouble { kind, node, text });
        if let Some(why) = self.why_unavailable() {
            add(Kind::Down, None, why);
        }
        if self.copies.roles.volume.search().is_some() {
            return troubles;
        }
        if let Some(why) = self.why_unprotected() {
            add(Kind::NoStandby, None, why);
        }
        let usage = self.report_of_primary().and_then(|report| report.usage);
        if let Some(usage) = usage.filter(|usage| usage.used_percent >= FILLING_AT_PERCENT) {
            add(Kind::Filling, None, volumes::FILLING.with(&[&name, &usage.used_percent]));
        }
        let hosts = self.copies.nodes().count();
        if hosts < self.spec.copies as usize {
            add(
                Kind::Behind,
                None,
                volumes::TOO_FEW_HOSTS.with(&[&name, &hosts, &self.spec.copies]).with_detail(&self.lack()),
            );
        }
        for node in self.copies.nodes() {
            if let Some(damage) = self.damage_of(Some(node)) {
                add(Kind::Fails, Some(node), damage);
            } else if let Some((kind, text)) = self.trouble_of_copy(node) {
                add(kind, Some(node), text);
            } else if let Some(why) = self.why_standby_is_useless(node) {
                add(Kind::Fails, Some(node), why);
            } else if self.is_excluded(node) {
                let host = self.copies.ledger.node_name(node);
                match self.is_moving() {
                    true => add(Kind::CatchesUp, Some(node), volumes::COPY_MOVES.with(&[&name, &host])),
                    false => add(Kind::Behind, Some(node), volumes::COPY_STAYS.with(&[&name, &host])),
                }
            }
        }
        if let Some(difference) = self.damage_of(None) {
            add(Kind::Fails, None, difference);
        }
        for (node, note) in self.uses_beside() {
            add(Kind::Beside, Some(node), note);
        }
        troubles
    }

    /// The files that were written to the plain directory or a kept original, and the processes that still use an original.
    fn uses_beside(&self) -> Vec<(NodeId, Text)> {
        let (ledger, name) = (self.copies.ledger, self.service_name);
        if !self.is_wanted() || self.lineage().is_none() {
            return Vec::new();
        }
        let mut notes = Vec::new();
        for (id, node) in &ledger.nodes {
            let host = &node.profile.name;
            let inventory = node.inventory.iter().filter(|found| found.knows(self.copies.roles.system));
            let mut users =
                self.report_of(*id).map(|report| report.users_of_original.clone()).unwrap_or_default();
            for found in
                inventory.flat_map(|all| &all.directories).filter(|found| found.path == self.spec.path)
            {
                users.extend_from_slice(&found.users);
                if found.new_files > 0 {
                    let (count, place, example) = (found.new_files, found.location(), &found.newest_file);
                    notes.push((*id, volumes::WRITTEN_BESIDE.with(&[&name, host, &place, &count, example])));
                }
            }
            users.sort_unstable();
            users.dedup();
            if !users.is_empty() {
                notes.push((
                    *id,
                    volumes::ORIGINAL_IN_USE.with(&[&name, host, &Text::names(&users), &self.spec.path]),
                ));
            }
        }
        notes
    }

    /// What the first host lacks that can't keep a copy. Empty if all can.
    fn lack(&self) -> Text {
        let lack = self.copies.ledger.nodes.values().find_map(|node| {
            Some(Text::literal(&node.profile.name).with_detail(node.profile.lacks.get(VOLUME_ABILITY)?))
        });
        lack.unwrap_or_default()
    }

    fn trouble_of_copy(&self, node: NodeId) -> Option<(Kind, Text)> {
        let (name, on) = (self.service_name, self.copies.ledger.node_name(node));
        let lack =
            self.copies.ledger.nodes.get(&node).and_then(|node| node.profile.lacks.get(VOLUME_ABILITY));
        let Some(report) = self.copies.server(node).and_then(|server| server.report()) else {
            return lack.map(|lack| (Kind::Fails, volumes::COPY_FAILS.with(&[&name, &on, lack])));
        };
        if !report.trouble.is_empty() {
            return Some((Kind::Fails, volumes::COPY_FAILS.with(&[&name, &on, &report.trouble])));
        }
        let (primary, _) = self.copies.leading()?;
        let port = self.copies.server(node)?.placement.ports.values().next()?;
        match report.state {
            _ if node == primary.node || self.copies.streams(node) => None,
            ServerState::Copies { percent } => {
                let is_lost = self.behind_since(node).is_some() && !self.is_usable(node);
                let template = if is_lost { volumes::CATCHES_UP_UNUSABLE } else { volumes::CATCHES_UP };
                Some((Kind::CatchesUp, template.with(&[&name, &on, &percent])))
            }
            _ => Some((Kind::Behind, volumes::NOT_CONNECTED.with(&[&name, &on, port]))),
        }
    }

    /// A copy that `placement.require` excludes is meant to be only a copy.
    #[must_use]
    pub fn why_standby_is_useless(&self, id: NodeId) -> Option<Text> {
        let (primary, _) = self.copies.leading().filter(|(primary, _)| primary.node != id)?;
        let (service, node) = self.service().zip(self.copies.ledger.nodes.get(&id))?;
        let is_meant =
            fulfils(&service.spec.placement.require, node) && !self.is_unfit_for_service(primary.node);
        let why = self.lack_for_service(id).filter(|_| is_meant)?;
        Some(volumes::CANNOT_TAKE_OVER.with(&[&self.service_name, &node.profile.name, &why]))
    }

    fn why_unprotected(&self) -> Option<Text> {
        let (primary, _) = self.copies.leading()?;
        let template = match self.copies.roles.confirming {
            Confirming::Standby(node) if self.copies.streams(node) => return None,
            Confirming::Nobody if !self.spec.strict => volumes::UNPROTECTED,
            _ => volumes::WRITES_WAIT,
        };
        Some(template.with(&[&self.service_name, &self.copies.ledger.node_name(primary.node)]))
    }

    /// `None` if the volume is mounted, or given back.
    #[must_use]
    pub fn why_unavailable(&self) -> Option<Text> {
        let (name, path) = (self.service_name, &self.spec.path);
        let names = |nodes: &[NodeId]| {
            Text::names(&nodes.iter().map(|node| self.copies.ledger.node_name(*node)).collect::<Vec<_>>())
        };
        if self.copies.roles.volume.search().is_some() {
            let decision = self.open_search().map(|_| Question::of_volume(self).decide());
            let obstacle = decision.and_then(|decision| decision.obstacle(name, path));
            return Some(obstacle.unwrap_or_else(|| volumes::EXAMINING.with(&[&name, path])));
        }
        if let Some(primary) = self.copies.primary() {
            if self.report_of_primary().is_some_and(|report| report.undoes_to.is_some()) {
                return Some(volumes::ROLLING_BACK.with(&[&name, &names(&[primary.node])]));
            }
            let mount = self.report_of_primary().map(|report| report.mount).unwrap_or_default();
            let template = if self.is_adopting() { volumes::ADOPTING } else { volumes::MOUNTING };
            return (mount == MountState::Unmounted)
                .then(|| template.with(&[&name, &names(&[primary.node])]))
                .or_else(|| self.why_directories_are_awaited(primary.node));
        }
        if self.copies.is_down_for_maintenance() {
            return Some(self.copies.ledger.maintenance.describe_outage(name));
        }
        if let Some((next, _)) = self.copies.successors().first() {
            return Some(volumes::MOUNTING.with(&[&name, &names(&[next.server.node])]));
        }
        if let Some(choice) = self.choice_between_damage_and_loss() {
            return Some(choice);
        }
        let complete = self.copies.nodes_with_every_commit();
        Some(match self.origin() {
            None if complete.iter().any(|node| self.copies.is_getting_ready(*node)) => {
                volumes::AWAITS_SOURCE.with(&[&name, &names(&complete)])
            }
            None if self.has_only_unusable_copies() => volumes::NO_USABLE_COPY.with(&[&name]),
            None if !complete.is_empty() => volumes::AWAITS_COMPLETE_COPY.with(&[&name, &names(&complete)]),
            None | Some(FirstData::UnknownImages) => volumes::NEWEST_UNKNOWN.with(&[&name]),
            Some(FirstData::Directory(node) | FirstData::Image(node)) => {
                volumes::AWAITS_SOURCE.with(&[&name, &names(&[node])])
            }
            Some(FirstData::Unreported) => volumes::EXAMINING.with(&[&name, path]),
            Some(FirstData::Ambiguous(nodes)) => volumes::AMBIGUOUS.with(&[&name, &names(&nodes), path]),
        })
    }

    /// Whether the servers that run have reported their images, and none can be promoted even with a loss.
    fn has_only_unusable_copies(&self) -> bool {
        let copies = &self.copies;
        !copies.held().is_empty()
            && self.best_copy().is_none()
            && !copies.nodes().any(|node| copies.is_getting_ready(node))
    }

    /// Why an adoption, a give-back or a change of `data.also` can't finish. The change is rolled back then, so that the
    /// service can run.
    #[must_use]
    pub fn why_transfer_fails(&self) -> Option<Text> {
        let service = self.service()?;
        let primary = self.copies.primary().map(|primary| primary.node);
        if let Some(node) = primary.filter(|_| self.changes_directories()) {
            return Some(self.trouble_of_copy(node)?.1);
        }
        let node = match self.is_adopted() {
            true => primary.filter(|_| !self.is_wanted())?,
            false => super::last_node_of(service).or(primary)?,
        };
        if primary.is_some_and(|primary| primary != node) {
            return Some(volumes::MOVED_DURING_ADOPTION.with(&[&self.service_name]));
        }
        let can_switch =
            self.is_adopted() && self.copies.nodes().any(|other| !self.is_unfit_for_service(other));
        if self.is_unfit_for_service(node) && !can_switch {
            return Some(volumes::NO_COPY_FITS.with(&[&self.service_name]));
        }
        // Without snapshots, the service could only start empty on another host.
        let has_snapshots = self.service_slot().is_some_and(|slot| slot.data.is_some());
        let is_lost = self.copies.ledger.nodes.get(&node).is_none_or(|node| node.state != NodeState::Alive);
        if has_snapshots && is_lost {
            return self.why_unavailable();
        }
        self.trouble_of_copy(node).map(|(_, why)| why)
    }

    /// Whether the primary copies its host's directory into the volume.
    #[must_use]
    pub fn is_adopting(&self) -> bool {
        self.copies.primary().is_some() && self.copies.roles.adopts && !self.is_adopted()
    }
}
