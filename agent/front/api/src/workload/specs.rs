//! Reads the workload specifications of a request. The ledger checks everything else.

use crate::errors::invalid;
use cluster_core::{
    alerting::Condition,
    any_error::{AnyError, Context as _},
    driver::systemd::{service_of, why_needed_everywhere},
    ledger::{Ledger, WorkloadSpec},
};
use holdfast_common::limits::SPECS_PER_APPLY;
use holdfast_config::{check_schedule, convert::ToWire as _, workload::message::from_wire};
use holdfast_proto::v1;
use holdfast_workload::units::placed_units;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// Fills in the defaults that depend on the cluster. Returns the specifications that can be read.
pub fn complete(ledger: &Ledger, messages: &mut [v1::WorkloadSpec]) -> Vec<WorkloadSpec> {
    let complete = |message: &mut v1::WorkloadSpec| {
        let mut spec = from_wire(message).ok()?;
        super::repositories::complete(ledger, &mut spec);
        if let Some((data, snapshots)) = message.data.as_mut().zip(spec.storage.snapshots()) {
            data.backup = snapshots.backup.to_wire();
        }
        if let Some(database) = spec.storage.postgresql() {
            message.postgresql = database.to_wire();
        }
        Some(spec)
    };
    messages.iter_mut().filter_map(complete).collect()
}

pub fn workloads(specs: Vec<v1::WorkloadSpec>) -> Result<Vec<WorkloadSpec>, Status> {
    if specs.is_empty() {
        return Err(invalid("NO_SPECS", "nothing to apply: give at least one workload"));
    }
    if specs.len() > SPECS_PER_APPLY {
        let text = format!("{} workloads at once; apply at most {SPECS_PER_APPLY}", specs.len());
        return Err(invalid("TOO_MANY_SPECS", text));
    }
    let mut names = BTreeSet::new();
    if let Some(twice) = specs.iter().find(|spec| !names.insert(&spec.name)) {
        return Err(invalid("DUPLICATE_WORKLOAD", format!("workload {} is given twice", twice.name)));
    }
    specs.into_iter().map(workload).collect()
}

fn workload(spec: v1::WorkloadSpec) -> Result<WorkloadSpec, Status> {
    let name = &spec.name;
    let wrong = |why: String| invalid("INVALID_SPEC", format!("workload {name}: {why}"));
    if let Some((path, _)) = spec.files.iter().find(|(_, file)| file.hidden) {
        return Err(wrong(format!(
            "file {path} is from an answer, which hides its content; give the content"
        )));
    }
    let spec = from_wire(&spec).map_err(|why| wrong(why.to_string()))?;
    check_texts(&spec).map_err(|why| wrong(why.to_string()))?;
    Ok(spec)
}

/// Two workloads can't run one unit of systemd: each would stop that of the other.
pub fn check_units(ledger: &Ledger, specs: &[WorkloadSpec]) -> Result<(), Status> {
    // The usual case. Only the others are worth a look at all workloads.
    if specs.iter().all(|spec| spec.driver.unit().is_none()) {
        return Ok(());
    }
    let mut owners: BTreeMap<String, &str> = BTreeMap::new();
    for (name, workload) in &ledger.workloads {
        let stays = !workload.deleted && specs.iter().all(|spec| spec.name != *name);
        let named = workload.spec.driver.unit().filter(|_| stays);
        // A change that fails is taken back.
        let before = workload.update.filter(|_| stays && workload.good_version != 0);
        let before = before.and_then(|_| workload.spec_at(workload.good_version).driver.unit());
        let units = placed_units(workload).chain(named).chain(before);
        owners.extend(units.map(|unit| (service_of(unit), name.as_str())));
    }
    for spec in specs {
        let Some(unit) = spec.driver.unit() else { continue };
        let name = spec.name.as_str();
        let is_new = ledger.workloads.get(name).is_none_or(|known| known.spec.driver.unit() != Some(unit));
        if let Some(why) = why_needed_everywhere(unit).filter(|_| is_new) {
            return Err(invalid("INVALID_SPEC", why));
        }
        if let Some(owner) = owners.insert(service_of(unit), name).filter(|owner| *owner != name) {
            let text = format!(
                "workload {name}: workload {owner} has the unit {unit} already; delete that one first and wait until it has \
                 ended, or name another unit"
            );
            return Err(invalid("INVALID_SPEC", text));
        }
    }
    Ok(())
}

/// Checks the texts that the ledger doesn't read: builds may differ in what they accept.
fn check_texts(spec: &WorkloadSpec) -> Result<(), AnyError> {
    for (key, condition) in [("require", &spec.placement.require), ("reserve", &spec.placement.reserve)] {
        if !condition.is_empty() {
            Condition::of_place(condition).with_context(|| format!("placement.{key}"))?;
        }
    }
    spec.schedule.as_ref().map_or(Ok(()), check_schedule)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Body, Driver, Kind};
    use holdfast_node::testing::TestCluster;

    fn spec(name: &str) -> v1::WorkloadSpec {
        v1::WorkloadSpec {
            name: name.to_owned(),
            kind: v1::WorkloadKind::Singleton.into(),
            exec: Some(v1::ExecSpec { command: vec!["/bin/true".into()], ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn a_short_specification_gets_the_documented_defaults() {
        let read = workloads(vec![spec("counter")]).unwrap().remove(0);
        assert_eq!((read.kind, read.replicas), (Kind::Singleton, 1));
        assert!(!read.recovery.keep_on_isolation && read.recovery.migrate);
        assert_eq!(read.recovery.stop_timeout_ms, 10_000);
    }

    #[test]
    fn a_unit_belongs_to_one_workload() {
        let spec = |name: &str, unit: &str| WorkloadSpec {
            driver: Driver::of_unit(unit.to_owned()),
            ..WorkloadSpec::new(name, Kind::Singleton, &[])
        };
        let mut stage = TestCluster::founded();
        stage.play(Body::WorkloadsApplied { specs: vec![spec("web", "nginx.service")], if_version: None });
        let refused = |specs: &[WorkloadSpec]| check_units(&stage.ledger, specs).is_err();
        assert!(refused(&[spec("web2", "nginx.service")]));
        assert!(refused(&[spec("sftp", "ssh.service")]) && refused(&[spec("console", "getty@tty1.service")]));
        assert!(!refused(&[spec("sftp", "sshd-partners.service")]));
        assert!(refused(&[spec("a", "x.service"), spec("b", "x.service")]));
        assert!(refused(&[spec("a", "nginx.timer")]), "it would start the same service");
        assert!(!refused(&[spec("web", "nginx.service"), spec("a", "x.service")]), "the same again");
        let changes_hands = [spec("web", "x.service"), spec("web2", "nginx.service")];
        assert!(!refused(&changes_hands));
        stage.place("web", 2);
        assert!(check_units(&stage.ledger, &changes_hands).is_err(), "it still runs");
        let version = stage.ledger.workloads["web"].version;
        stage.play(Body::UpdateFinished { name: "web".to_owned(), version });
        let specs = vec![spec("web", "x.service")];
        stage.play(Body::WorkloadsApplied { specs, if_version: None });
        stage.ledger.workloads.get_mut("web").unwrap().slots.clear();
        let other = [spec("web2", "nginx.service")];
        assert!(check_units(&stage.ledger, &other).is_err(), "the change may be taken back");
    }

    #[test]
    fn invalid_wire_values_are_refused() {
        let refused = |change: fn(&mut v1::WorkloadSpec)| {
            let mut spec = spec("counter");
            change(&mut spec);
            workloads(vec![spec]).unwrap_err().message().to_owned()
        };
        assert!(refused(|s| s.kind = 0).contains("kind"));
        assert!(refused(|s| s.kind = 77).contains("kind"));
        assert!(refused(|s| s.exec = None).contains("exec"));
        assert!(refused(|s| s.priority = 300).contains("priority"));
        assert!(refused(|s| s.ports = [("http".to_owned(), 65_536)].into()).contains("port http"));
        assert!(refused(|s| s.checks = vec![v1::CheckSpec::default()]).contains("check"));
        let never = |spec: &mut v1::WorkloadSpec| {
            spec.schedule = Some(v1::ScheduleSpec { cron: "0 0 30 2 *".into(), ..Default::default() });
        };
        assert!(refused(never).contains("never comes"));
        assert!(workloads(vec![spec("a"), spec("a")]).is_err());
        assert!(workloads(Vec::new()).is_err());
    }
}
