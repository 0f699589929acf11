//! Checks what workloads say of each other: `after`, `placement.with`, `placement.apart` and the lenders of projects.
//! `recovery::relations` keeps these rules.

use super::{
    Feature, Kind, Ledger, Mark, Rejection, RejectionReason, Workload, WorkloadSpec,
    apply::reject,
    validate::{Checked, ensure},
};
use crate::{
    database::volume::Volume,
    limits::RELATIONS_MAX,
    text::{Text, catalogue::relations},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

impl WorkloadSpec {
    #[must_use]
    pub fn has_relations(&self) -> bool {
        !self.after.is_empty() || self.placement.with.is_some() || !self.placement.apart.is_empty()
    }

    /// The workloads that its first start waits for.
    pub fn predecessors(&self) -> impl Iterator<Item = &str> {
        self.after.iter().chain(&self.placement.with).map(String::as_str)
    }
}

/// The specifications as they would be after a change.
struct Planned<'l> {
    ledger: &'l Ledger,
    changed: BTreeMap<&'l str, &'l WorkloadSpec>,
}

impl Ledger {
    pub(super) fn check_relations(&self, specs: &[WorkloadSpec]) -> Checked {
        let planned =
            Planned { ledger: self, changed: specs.iter().map(|spec| (spec.name.as_str(), spec)).collect() };
        for spec in specs {
            planned.check_loans(spec)?;
        }
        let mut acyclic = BTreeSet::new();
        for spec in specs.iter().filter(|spec| spec.has_relations()) {
            planned.check(spec)?;
            planned.check_no_cycle(spec, &mut acyclic)?;
        }
        Ok(())
    }

    /// Refuses the deletion of a workload whose directories others use, because they would go on with the host's older
    /// files. A volume that release 0.3 could have had may be deleted as before.
    pub(super) fn check_no_user_of_volume(&self, name: &str) -> Checked {
        let is_shared = |workload: &Workload| {
            workload.spec.storage.has_volume()
                && !(workload.spec.further_directories().is_empty()
                    && self.groups.members_with(name).is_empty())
        };
        if self.workloads.get(name).is_some_and(is_shared) {
            let related = self.workloads.marked(Mark::Related).map(|(_, other)| other);
            let users = related.filter(|other| {
                !(other.deleted || other.stopped)
                    && other.spec.predecessors().any(|named| named == name)
                    && self.keeps_together(other, name)
            });
            let users: Vec<&String> = users.map(|user| &user.spec.name).collect();
            ensure(users.is_empty(), || relations::HAS_FOLLOWERS.with(&[&Text::names(&users), &name]))?;
        }
        Planned { ledger: self, changed: BTreeMap::new() }.check_no_borrower(name)
    }
}

impl<'l> Planned<'l> {
    fn check_loans(&self, spec: &WorkloadSpec) -> Checked {
        for lender in spec.lenders() {
            let has_volume = self.get(lender).is_some_and(|lender| lender.storage.has_volume());
            ensure(has_volume && spec.storage.has_volume() && *lender != spec.name, || {
                relations::CANNOT_BORROW.with(&[&spec.name, lender])
            })?;
            // A give-back, and a new start after a deletion, need the lender before its borrower.
            ensure(!self.borrows_from(lender, &spec.name), || {
                relations::MUTUAL_LOAN.with(&[&spec.name, lender])
            })?;
        }
        self.check_lent_directories(spec)?;
        let gives_back = !spec.storage.has_volume() && Volume::of_service(self.ledger, &spec.name).is_some();
        if gives_back { self.check_no_borrower(&spec.name) } else { Ok(()) }
    }

    /// Directly, or through other projects.
    fn borrows_from(&self, borrower: &str, lender: &str) -> bool {
        let (mut open, mut seen) = (Vec::from_iter(self.get(borrower)), BTreeSet::new());
        while let Some(spec) = open.pop() {
            let new = spec.lenders().iter().map(String::as_str).filter(|name| seen.insert(*name));
            open.extend(new.filter_map(|name| self.get(name)));
        }
        seen.contains(lender)
    }

    /// A give-back would leave out a directory that its lender no longer mounts.
    fn check_lent_directories(&self, spec: &WorkloadSpec) -> Checked {
        if !spec.runs_as_compose() {
            return Ok(());
        }
        let Some(present) = self.ledger.workloads.get(&spec.name) else { return Ok(()) };
        let mounts = |lender: &WorkloadSpec, path: &str| {
            let places = lender.driver.shares().directories.values();
            let data = Path::new(lender.data_directory().unwrap_or_default());
            places
                .map(|place| data.join(place))
                .any(|live| live.starts_with(data) && Path::new(path).starts_with(live))
        };
        for borrower in Volume::all(self.ledger).filter_map(|volume| self.get(volume.service_name)) {
            let directories = borrower.driver.shares().directories.iter();
            for (source, path) in directories.filter(|_| borrower.lenders().contains(&spec.name)) {
                ensure(mounts(spec, path) || !mounts(&present.spec, path), || {
                    relations::LOAN_DROPPED.with(&[&borrower.name, source, &spec.name])
                })?;
            }
        }
        Ok(())
    }

    fn check_no_borrower(&self, lender: &str) -> Checked {
        let services = Volume::all(self.ledger).filter_map(|volume| volume.service());
        let mut specs =
            services.filter(|service| !service.stopped).filter_map(|service| self.get(&service.spec.name));
        match specs.find(|spec| spec.lenders().iter().any(|name| name == lender)) {
            Some(borrower) => Err(reject(
                RejectionReason::Invalid,
                relations::HAS_BORROWER.with(&[&borrower.name, &lender]),
            )),
            None => Ok(()),
        }
    }

    fn get(&self, name: &str) -> Option<&'l WorkloadSpec> {
        let known =
            || self.ledger.workloads.get(name).filter(|known| !known.deleted && !known.spec.is_volume());
        self.changed.get(name).copied().or_else(|| Some(&known()?.spec))
    }

    fn named(&self, by: &WorkloadSpec, key: &str, name: &str) -> Result<&'l WorkloadSpec, Rejection> {
        self.get(name).ok_or_else(|| {
            reject(RejectionReason::Invalid, relations::UNKNOWN.with(&[&by.name, &key, &name]))
        })
    }

    fn check(&self, spec: &WorkloadSpec) -> Checked {
        let (name, placement) = (&spec.name, &spec.placement);
        ensure(spec.after.len().max(placement.apart.len()) <= RELATIONS_MAX, || {
            relations::TOO_MANY.with(&[name, &RELATIONS_MAX])
        })?;
        for other in &spec.after {
            ensure(self.named(spec, "after", other)?.kind != Kind::Cron, || {
                relations::AFTER_CRON.with(&[name, other])
            })?;
        }
        for other in &placement.apart {
            let other = self.named(spec, "placement.apart", other)?;
            ensure(spec.kind != Kind::Daemon && other.kind != Kind::Daemon, || {
                relations::APART_FROM_DAEMON.with(&[name])
            })?;
            ensure(other.placement.with.as_ref() != Some(name), || {
                relations::WITH_AND_APART.with(&[name, &other.name])
            })?;
        }
        let Some(other) = &placement.with else { return Ok(()) };
        let partner = self.named(spec, "placement.with", other)?;
        let data_can_follow = spec.data_directory().is_none()
            || (spec.storage.has_volume() && self.ledger.has(Feature::Groups));
        ensure(spec.runs_once() && data_can_follow, || relations::CANNOT_FOLLOW.with(&[name]))?;
        ensure(partner.kind == Kind::Singleton || partner.storage.has_servers(), || {
            relations::CANNOT_LEAD.with(&[name, other])
        })?;
        ensure(!placement.apart.contains(other) && !partner.placement.apart.contains(name), || {
            relations::WITH_AND_APART.with(&[name, other])
        })
    }

    /// A depth-first search without recursion, because a chain may have thousands of workloads. `acyclic` has the
    /// workloads from which no cycle can be reached.
    fn check_no_cycle(&self, start: &'l WorkloadSpec, acyclic: &mut BTreeSet<&'l str>) -> Checked {
        let mut path = vec![start];
        let mut entered = BTreeSet::from([start.name.as_str()]);
        while let Some(&last) = path.last() {
            let mut open = last.predecessors().filter(|name| !acyclic.contains(name));
            match open.find_map(|name| self.get(name)) {
                None => {
                    acyclic.insert(&last.name);
                    path.pop();
                }
                Some(next) if entered.insert(&next.name) => path.push(next),
                Some(next) => {
                    let cycle: Vec<&String> =
                        path.iter().map(|spec| &spec.name).skip_while(|name| **name != next.name).collect();
                    return Err(reject(
                        RejectionReason::Invalid,
                        relations::CYCLE.with(&[&Text::names(&cycle)]),
                    ));
                }
            }
        }
        Ok(())
    }
}
