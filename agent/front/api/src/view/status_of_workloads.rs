//! Reasons in the status that no count of instances shows: maintenance, checks that only alert, failing services, failed
//! reloads, broken placement rules, and hosts that couldn't take a workload over.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    database::volume::Volume,
    group::Group,
    ids::NodeId,
    ledger::{Mark, Node, Workload},
    protection::Protections,
    recovery::{
        obstacles,
        placement::{is_candidate, needs},
        places::fulfils,
        relations::why_misplaced,
        reservations::start_problem,
    },
    text::{
        Text,
        catalogue::{compose, files, general, maintenance, relations, secrets, status},
    },
};
use holdfast_proto::v1::Health;
use std::collections::{BTreeMap, BTreeSet};

/// The most workloads for which unequipped hosts are named. Each costs a look at all nodes.
const WORKLOADS_EXAMINED: usize = 64;

impl ApiView<'_> {
    /// An operator has planned it, so it doesn't lower the health.
    pub(super) fn check_maintenance(&self, verdict: &mut Verdict) {
        for (workload, period) in self.ledger.maintenance.all() {
            let left = Text::duration(period.until.since_ms(self.now).next_multiple_of(1_000));
            verdict.reasons.push(match workload {
                Some(name) => maintenance::OF_WORKLOAD.with(&[&name, &left, &period.actor]),
                None => maintenance::OF_CLUSTER.with(&[&left, &period.actor]),
            });
        }
    }

    fn outside_maintenance(&self, mark: Mark) -> impl Iterator<Item = (&str, &Workload)> {
        self.ledger.workloads.marked(mark).filter(|(name, _)| !self.ledger.maintenance.covers(name))
    }

    /// The members of groups that name no other workload.
    fn neighbours_outside_maintenance(&self) -> impl Iterator<Item = (&str, &Workload)> {
        let members = Group::all(self.ledger).flat_map(|group| group.members());
        members
            .filter(|member| {
                !member.spec.has_relations() && !self.ledger.maintenance.covers(&member.spec.name)
            })
            .map(|member| (member.spec.name.as_str(), member))
    }

    pub(super) fn check_running_instances(&self, verdict: &mut Verdict) {
        for (name, workload) in self.outside_maintenance(Mark::FailingCheck) {
            let Some(failing) = workload.failing_checks().next() else { continue };
            let fails_everywhere = workload.failing_checks().count() == workload.placed().count();
            let text = general::FULL_STOP.with(&[&failing.describe(self.ledger, name)]);
            verdict.add(if fails_everywhere { Health::Critical } else { Health::Degraded }, text);
        }
        for (name, workload) in self.outside_maintenance(Mark::FailingService) {
            for (placement, service) in workload.failing_services() {
                let text = compose::SERVICE_FAILS.with(&[
                    &name,
                    &self.name(placement.node),
                    &service.describe_problem(),
                ]);
                verdict.add(Health::Degraded, general::FULL_STOP.with(&[&text]));
            }
        }
        for (_, workload) in self.outside_maintenance(Mark::Rotating) {
            if let Some(refusal) = workload.describe_refusal().filter(|_| workload.desired() > 0) {
                verdict.add(Health::Degraded, secrets::REFUSED_ADVICE.with(&[&refusal]));
            }
        }
        for (name, workload) in self.outside_maintenance(Mark::Unsettled) {
            if let Some((node, why)) =
                workload.placed().find_map(|placed| Some((placed.node, placed.reload_error()?)))
                && workload.refusal().is_none()
            {
                let failed = files::RELOAD_FAILED.with(&[&name, &self.name(node), why]);
                verdict.add(Health::Degraded, files::RELOAD_ADVICE.with(&[&failed, &name]).capitalized());
            }
        }
        let related = self.outside_maintenance(Mark::Related).chain(self.neighbours_outside_maintenance());
        for (name, workload) in related.filter(|(_, workload)| workload.spec.is_service()) {
            let mut staying = workload.placed().filter(|placed| placed.evicted.is_none());
            if let Some((node, why)) =
                staying.find_map(|placed| Some((placed.node, why_misplaced(self.ledger, workload, placed)?)))
            {
                verdict.add(Health::Degraded, relations::MISPLACED.with(&[&name, &self.name(node), &why]));
            }
        }
    }

    /// Says which hosts couldn't take over which workload, unless its protection, a note or its volume says that.
    pub(super) fn check_equipment(&self, protections: &Protections, verdict: &mut Verdict) {
        let ledger = self.ledger;
        let hosts: Vec<(&NodeId, &Node)> =
            ledger.nodes.iter().filter(|(_, node)| is_candidate(node)).collect();
        let lacked: BTreeSet<&String> =
            hosts.iter().flat_map(|(_, node)| node.profile.lacks.keys()).collect();
        let blocked: BTreeSet<&String> = hosts
            .iter()
            .flat_map(|(_, node)| &node.examination)
            .flat_map(|found| found.obstacles.keys())
            .collect();
        let is_concerned = |workload: &Workload| {
            let spec = &workload.spec;
            let lacks_key =
                |name| ledger.secrets.key_of(name).is_none_or(|key| key.holders.len() < hosts.len());
            blocked.contains(&spec.name)
                || needs(spec).iter().any(|need| lacked.contains(need))
                || spec.secret_names().any(lacks_key)
        };
        let concerned = ledger
            .listed_workloads()
            .filter(|(name, _)| protections.get(*name).is_none_or(|found| !found.needs_attention()))
            .filter(|(_, workload)| workload.desired() > 0 && is_concerned(workload));
        // The workloads that the same hosts couldn't start for the same cause.
        let mut groups: BTreeMap<(Vec<&String>, Text), Vec<&String>> = BTreeMap::new();
        for (name, workload) in concerned.take(WORKLOADS_EXAMINED) {
            let volume = Volume::of_service(ledger, name);
            let is_reported = |id: NodeId, node: &Node| {
                start_problem(node, name).is_some()
                    || volume.as_ref().is_some_and(|volume| {
                        volume.copies.workload.has_copy_on(id) && volume.why_standby_is_useless(id).is_some()
                    })
            };
            let mut by_cause: BTreeMap<Text, Vec<&String>> = BTreeMap::new();
            for (id, node) in hosts.iter().filter(|(id, node)| !is_reported(**id, node)) {
                if let Some(why) = self
                    .what_it_lacks(workload, **id, node)
                    .filter(|_| fulfils(&workload.spec.placement.require, node))
                {
                    by_cause.entry(why).or_default().push(&node.profile.name);
                }
            }
            for (why, mut names) in by_cause {
                names.sort();
                groups.entry((names, why)).or_default().push(name);
            }
        }
        for ((names, why), workloads) in groups {
            verdict.reasons.push(status::CANNOT_TAKE_OVER.with(&[
                &listed(&names),
                &listed(&workloads),
                &why,
            ]));
        }
    }

    fn what_it_lacks(&self, workload: &Workload, id: NodeId, node: &Node) -> Option<Text> {
        let ability = needs(&workload.spec).iter().find_map(|need| node.profile.lacks.get(need)).cloned();
        ability
            .or_else(|| obstacles::missing(self.ledger, workload, id))
            .or_else(|| Some(obstacles::obstacle(workload, node)?.text.clone()))
    }
}
