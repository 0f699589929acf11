//! Words the protection of workloads. Workloads or hosts with the same cause are named together.

use super::{Protection, Protections, Reporting, State, Survey, ZoneLoss};
use crate::{
    database::{Database, volume::Volume},
    ledger::{Concern, HostObservation, Ledger, NodeState, Workload},
    recovery::may_hold_rollback,
    rehearsal,
    text::{
        Text,
        catalogue::{general, protection, rehearsals, standbys},
    },
};
use std::collections::BTreeMap;

/// Further names are only counted.
const NAMES_MAX: usize = 5;
/// The most texts that hosts contribute about one workload.
const CAUSES_MAX: usize = 8;

fn first_names(mut names: Vec<String>) -> Text {
    names.sort();
    Text::first_names(&names, NAMES_MAX)
}

/// Takes hosts with what each says, and returns each text once, after the names of its hosts.
pub(super) fn by_hosts(said: impl IntoIterator<Item = (String, Text)>) -> impl Iterator<Item = (Text, Text)> {
    let mut groups: Vec<(Vec<String>, Text)> = Vec::new();
    for (host, text) in said {
        if let Some((hosts, _)) = groups.iter_mut().find(|(_, known)| *known == text) {
            hosts.push(host);
        } else if groups.len() < CAUSES_MAX {
            groups.push((vec![host], text));
        }
    }
    groups.into_iter().map(|(hosts, text)| (first_names(hosts), text))
}

/// Workloads that lack protection for the same reasons.
#[derive(Debug)]
pub struct Gap {
    pub state: State,
    pub workloads: Vec<String>,
    pub cause: Text,
}

impl Gap {
    #[must_use]
    pub fn describe(&self) -> Text {
        let template = match self.state {
            State::AtRisk => protection::AT_RISK,
            State::Suspended => protection::SUSPENDED,
            State::None | State::Protected => protection::UNPROTECTED,
        };
        template.with(&[&first_names(self.workloads.clone()), &self.cause])
    }
}

/// Risks come first. Protected workloads are left out.
pub fn gaps<'a>(workloads: impl IntoIterator<Item = (&'a str, &'a Protection)>) -> Vec<Gap> {
    let mut gaps: BTreeMap<(State, String), Gap> = BTreeMap::new();
    for (name, found) in workloads.into_iter().filter(|(_, found)| found.state != State::Protected) {
        let cause = general::STATEMENTS.join(&found.reasons);
        let gap = gaps.entry((found.state, cause.to_string()));
        gap.or_insert(Gap { state: found.state, workloads: Vec::new(), cause })
            .workloads
            .push(name.to_owned());
    }
    gaps.into_values().collect()
}

/// What people should know about workloads, although it doesn't lower their protection.
#[derive(Debug)]
pub struct Notes<'l> {
    ledger: &'l Ledger,
    /// What the living hosts have observed, by workload, with the name of each host.
    observed: BTreeMap<&'l str, Vec<(&'l str, &'l HostObservation)>>,
}

impl<'l> Notes<'l> {
    #[must_use]
    pub fn of(ledger: &'l Ledger) -> Self {
        let mut notes = Self { ledger, observed: BTreeMap::new() };
        for node in ledger.nodes.values().filter(|node| node.state == NodeState::Alive) {
            let host = node.profile.name.as_str();
            for (workload, all) in node.examination.iter().flat_map(|found| &found.observations) {
                notes.observed.entry(workload).or_default().extend(all.iter().map(|one| (host, one)));
            }
        }
        notes
    }

    /// Leaves out what is a reason of the protection already. The most serious notes come first.
    #[must_use]
    pub fn about(&self, workload: &str, found: &Protection) -> Vec<Text> {
        let names_hosts = found.needs_attention()
            && found.reasons.iter().any(|reason| reason.has(protection::NO_SUCCESSOR));
        let is_reason = |one: &HostObservation| {
            found.reasons.contains(&one.text)
                || matches!(one.concern, Concern::OnlyDatabase | Concern::FailedRun | Concern::UnchangedData)
                || (names_hosts && matches!(one.concern, Concern::StartProblem | Concern::AddressDenied))
        };
        let mut observed = self.observed.get(workload).cloned().unwrap_or_default();
        let known = self.ledger.workloads.get(workload);
        let is_outdated = |one: &HostObservation| {
            one.concern == Concern::ChangedData
                && known.is_none_or(|known| !may_hold_rollback(self.ledger, known))
        };
        observed.retain(|(_, one)| !is_reason(one) && !is_outdated(one));
        observed.sort_by_key(|(_, one)| one.concern);
        let failures =
            known.filter(|_| !names_hosts).into_iter().flat_map(|one| rehearsal::failures(self.ledger, one));
        let failures =
            failures.map(|(node, why)| (self.ledger.node_name(node), rehearsals::FAILED_HERE.with(&[why])));
        let observed = observed.into_iter().map(|(host, HostObservation { concern, text })| {
            let is_problem = *concern == Concern::StartProblem;
            (
                host.to_owned(),
                if is_problem { standbys::START_WOULD_FAIL.with(&[text]) } else { text.clone() },
            )
        });
        let grouped = by_hosts(failures.chain(observed));
        let of_hosts = grouped.map(|(hosts, text)| protection::OBSERVED.with(&[&workload, &hosts, &text]));
        let of_reserve = known.and_then(|one| Self::about_reserve(self.ledger, one));
        of_hosts.chain(of_reserve).collect()
    }

    /// That no host in reserve has a copy, although the workload's file asks for one.
    #[must_use]
    pub fn about_reserve(ledger: &Ledger, workload: &Workload) -> Option<Text> {
        if workload.spec.placement.reserve.is_empty() {
            return None;
        }
        let name = &workload.spec.name;
        let of_volume = || Some(Volume::of_service(ledger, name)?.copies);
        let copies = Database::of(ledger, workload).or_else(of_volume)?;
        copies.lacks_reserve_copy().then(|| protection::NO_RESERVE_COPY.with(&[name]))
    }

    #[must_use]
    pub fn about_all(&self, workloads: &Protections) -> Vec<Text> {
        workloads.iter().flat_map(|(name, found)| self.about(name, found)).collect()
    }
}

/// What a change has taken from the protection of workloads.
#[must_use]
pub fn losses(before: &Protections, after: &Protections) -> Vec<Gap> {
    let awaited_host = |earlier: &Protection| {
        earlier
            .reasons
            .iter()
            .any(|reason| reason.has(protection::NO_SUCCESSOR) || reason.has(protection::NO_MAJORITY))
    };
    let lacks_hosts =
        |found: &Protection| found.reasons.iter().any(|reason| reason.has(protection::HOSTS_MISSING));
    let is_lower = |name: &String, now: &Protection| match before.get(name) {
        _ if now.reporting == Reporting::Needless => false,
        // The removal of a dead or drained host makes a gap permanent, and the status stops reporting it as a risk.
        Some(earlier) if now.state == State::None && awaited_host(earlier) => now.successors.is_empty(),
        Some(earlier) if lacks_hosts(now) => !lacks_hosts(earlier),
        Some(earlier) if earlier.state == State::AtRisk => false,
        Some(earlier) if earlier.state == State::Protected => true,
        Some(earlier) if !earlier.successors.is_empty() => now.successors.is_empty(),
        _ => now.needs_attention(),
    };
    gaps(after.iter().filter(|(name, now)| is_lower(name, now)).map(|(name, now)| (name.as_str(), now)))
}

/// One sentence for each zone and cause, about the workloads that would survive the loss of a host, but not of that zone.
#[must_use]
pub fn zone_risks(survey: &Survey<'_>, all: &Protections) -> Vec<Text> {
    let mut risks: BTreeMap<(String, String), (Text, Vec<String>)> = BTreeMap::new();
    for (name, found) in all.iter().filter(|(_, found)| found.state == State::Protected) {
        let Some(workload) = survey.ledger.workloads.get(name) else { continue };
        for ZoneLoss { zone, problem } in survey.zone_losses(workload, found) {
            let Some(problem) = problem else { continue };
            let (_, names) = risks.entry((zone, problem.to_string())).or_insert((problem, Vec::new()));
            names.push(name.clone());
        }
    }
    let first = risks.into_iter().take(CAUSES_MAX);
    first
        .map(|((zone, _), (why, names))| protection::ZONE_RISK.with(&[&first_names(names), &zone, &why]))
        .collect()
}
