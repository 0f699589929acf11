//! Takes over the systemd units that workloads name, on every node: from then on systemd starts them only under a
//! lease. A unit that no workload names any more is given back.

use cluster_core::{
    database::volume::Volume,
    driver::systemd::{is_timer, service_of},
    ids::NodeId,
    ledger::{Kind, Ledger, Storage, Workload, WorkloadSpec},
};
use holdfast_systemd::SystemdError;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long the examination of this host waits for a unit to stop.
const STOP_WITHIN: Duration = Duration::from_secs(60);
/// How long units that run may do so without a lease after their workloads were placed on this node. Less than the
/// shortest lease: if a guard can't start, the instance may soon start on another node.
pub const ADOPTED_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// How long the instances of replicas and daemons may take to be placed, one after the other.
const PLACED_WITHIN: Duration = Duration::from_secs(30);

/// Where the workload of a unit runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Undecided,
    /// On this node, and a unit that runs already needn't be restarted.
    Adopted,
    /// Elsewhere, or on this node after a restart of the unit.
    Decided,
}

/// The systemd units that workloads name, with the time at which this agent saw them first.
#[derive(Debug, Default)]
pub struct Named(BTreeMap<String, Instant>);

impl Named {
    /// `me` is `None` until this node is in the ledger.
    pub fn update(&mut self, now: Instant, ledger: &Ledger, me: Option<NodeId>) -> BTreeMap<String, Place> {
        let units = ledger.workloads.values().flat_map(|workload| {
            placed_units(workload).chain(workload.spec.driver.unit()).map(move |unit| (unit, workload))
        });
        let units: BTreeMap<&str, &Workload> = units.collect();
        self.0.retain(|unit, _| units.contains_key(unit.as_str()));
        let place = |(unit, workload): (&str, &Workload)| {
            let seen = *self.0.entry(unit.to_owned()).or_insert(now);
            // The last pass of an adoption needs a stopped unit, and nothing else may run it once the volume has the data.
            let volume = Volume::of_service(ledger, &workload.spec.name);
            if volume.is_some_and(|volume| volume.is_copied() || volume.is_adopted()) {
                return (unit.to_owned(), Place::Decided);
            }
            (unit.to_owned(), place(workload, unit, me, now.duration_since(seen) < PLACED_WITHIN))
        };
        units.into_iter().map(place).collect()
    }
}

/// The units of the workload's instances. An instance runs on by its earlier version until it is replaced.
pub fn placed_units(workload: &Workload) -> impl Iterator<Item = &str> {
    let placed = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    placed.filter_map(|placement| workload.spec_of(placement).driver.unit())
}

fn place(workload: &Workload, unit: &str, me: Option<NodeId>, is_new: bool) -> Place {
    let placements = workload.slots.values().filter_map(|slot| slot.placement.as_ref());
    let mut here = placements.filter(|placement| Some(placement.node) == me).map(|p| workload.spec_of(p));
    if let Some(spec) = here.find(|spec| spec.driver.unit() == Some(unit)) {
        return if may_adopt(spec) { Place::Adopted } else { Place::Decided };
    }
    // A change may name a unit that already runs without Holdfast.
    let before = workload.update.filter(|_| workload.good_version != 0);
    let before = before.map_or(&workload.spec, |_| workload.spec_at(workload.good_version));
    let has_run = workload.slots.values().any(|slot| match &slot.placement {
        Some(placement) => workload.spec_of(placement).driver.unit() == Some(unit),
        None => slot.home.is_some() && before.driver.unit() == Some(unit),
    });
    // Another instance of it may still be placed here.
    let runs_on_several = matches!(workload.spec.kind, Kind::Replicas | Kind::Daemon);
    if !has_run || (runs_on_several && is_new) { Place::Undecided } else { Place::Decided }
}

/// Whether a unit that runs already can go on under a lease. Data may be restored before a start, and a hook may need
/// a stopped service.
#[must_use]
pub const fn may_adopt(spec: &WorkloadSpec) -> bool {
    matches!(spec.storage, Storage::None) && spec.hooks.pre_start.is_none()
}

/// A unit that is installed here.
pub struct Unit {
    pub control_group: String,
    /// It runs without a lease.
    pub runs: bool,
}

/// Takes the unit over. A unit that runs without a lease goes on until its workload is placed, because its node may be
/// the right one. Then it is stopped, unless it gets a lease until `adopted_by`.
///
/// # Errors
/// The unit can't run here.
pub async fn take_over(unit: &str, place: Place, adopted_by: Instant) -> Result<Unit, SystemdError> {
    holdfast_systemd::available(Some(unit)).await?;
    let service = service_of(unit);
    holdfast_systemd::take_over(&service).await?;
    let wait_until = if place == Place::Adopted { adopted_by } else { Instant::now() };
    let runs = runs_without_lease(&service, wait_until).await?;
    if runs && place != Place::Undecided && holdfast_systemd::stop_unpermitted(unit, STOP_WITHIN).await? {
        tracing::warn!(unit, "stopped a unit that ran without a lease");
    }
    let runs = runs && place == Place::Undecided;
    // A timer that a workload names stays active on all hosts.
    if !runs && !is_timer(unit) {
        suspend_triggers(unit).await;
    }
    Ok(Unit { control_group: holdfast_systemd::cgroup(&service).await?, runs })
}

/// The units that were permitted to start on this host at the last check.
#[derive(Debug, Default)]
pub struct Permitted(BTreeSet<String>);

impl Permitted {
    /// Stops the triggers of units that have lost their permission. When a lease expires, the client process is killed
    /// and can't do that.
    pub async fn update(&mut self, named: &BTreeMap<String, Place>) {
        for unit in named.keys() {
            if holdfast_systemd::is_start_permitted(unit) {
                self.0.insert(unit.clone());
            } else if self.0.remove(unit) {
                suspend_triggers(unit).await;
            }
        }
        self.0.retain(|unit| named.contains_key(unit));
    }
}

async fn suspend_triggers(unit: &str) {
    if let Err(error) = holdfast_systemd::suspend_triggers(unit).await {
        tracing::warn!(unit, %error, "can't stop the socket, path and timer units of a unit that may not run here");
    }
}

/// Whether the unit still runs without a lease at this time. The guard that gives it one may just be starting.
async fn runs_without_lease(unit: &str, at: Instant) -> Result<bool, holdfast_systemd::SystemdError> {
    while holdfast_systemd::runs_unpermitted(unit).await? {
        if Instant::now() >= at {
            return Ok(true);
        }
        sleep(CHECK_EVERY).await;
    }
    Ok(false)
}

/// Makes a shutdown of the host end this agent before the units. Returns whether it does.
pub async fn stop_agent_first() -> bool {
    let ordered = holdfast_systemd::stop_agent_first().await;
    if let Err(error) = &ordered {
        tracing::warn!(%error, "a shutdown of this host may stop units before the last snapshots of their data");
    }
    ordered.is_ok()
}

/// Keeps the units that were taken over from starting at a boot, because this host has left its cluster or was removed.
/// Otherwise customers could write to old data. Returns those that would have started, with what undoes it.
pub async fn disable_all() -> Vec<String> {
    let mut disabled = Vec::new();
    for unit in holdfast_systemd::taken_over() {
        match holdfast_systemd::disable(&unit).await {
            Ok(Some(how)) => {
                let undo = how.undone_by();
                tracing::warn!(
                    unit,
                    undo,
                    "this unit doesn't start with the host any more, as its data gets old"
                );
                disabled.push(format!("{undo} {unit}"));
            }
            Ok(None) => {}
            Err(error) => tracing::error!(unit, %error, "can't disable this unit: disable it by hand"),
        }
    }
    disabled
}

/// Undoes `disable_all` for the units of `disabled` that are named again, because this host has joined again.
pub async fn enable_again(disabled: &mut Vec<String>, named: &BTreeMap<String, Place>) {
    for unit in disabled.extract_if(.., |unit| is_named(unit, named)) {
        if let Err(error) = holdfast_systemd::enable_again(&unit).await {
            tracing::warn!(unit, %error, "can't enable this unit, as it was before this host left its cluster");
        }
    }
}

fn is_named(service: &str, named: &BTreeMap<String, Place>) -> bool {
    named.keys().any(|unit| service_of(unit) == service)
}

/// Gives back the units that aren't in `named`.
pub async fn release_others(named: &BTreeMap<String, Place>) {
    let taken_over: BTreeSet<String> = holdfast_systemd::taken_over().into_iter().collect();
    for unit in taken_over.into_iter().filter(|unit| !is_named(unit, named)) {
        match holdfast_systemd::release(&unit).await {
            Ok(()) => tracing::info!(unit, "systemd decides about this unit again"),
            Err(error) => tracing::warn!(unit, %error, "can't give a unit back to systemd"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Body, Driver, Hook, VolumeSpec};
    use holdfast_node::testing::TestCluster;

    #[test]
    fn a_unit_that_runs_without_its_volume_is_not_adopted() {
        let mut spec = WorkloadSpec::new("db", Kind::Singleton, &[]);
        assert!(may_adopt(&spec));
        spec.storage = Storage::of_volume(VolumeSpec::new("/srv/db", 2));
        assert!(!may_adopt(&spec));
    }

    #[test]
    fn a_unit_that_runs_is_stopped_once_its_workload_runs_elsewhere() {
        use Place::{Adopted, Decided, Undecided};
        let mut stage = TestCluster::founded();
        let spec = |name: &str, kind| WorkloadSpec {
            driver: Driver::of_unit(format!("{name}.service")),
            ..WorkloadSpec::new(name, kind, &[])
        };
        let mut hooked = spec("hooked", Kind::Singleton);
        hooked.hooks.pre_start = Some(Hook { command: vec!["true".into()], timeout_ms: 1_000 });
        let specs = vec![spec("db", Kind::Singleton), spec("web", Kind::Replicas), hooked];
        stage.play(Body::WorkloadsApplied { specs, if_version: None });
        let (began, mut agents) = (Instant::now(), [Named::default(), Named::default()]);
        let mut places = |stage: &TestCluster, me: usize, after_s: u64| {
            let now = began + Duration::from_secs(after_s);
            let named = agents[me - 1].update(now, &stage.ledger, Some(NodeId(me as u64)));
            ["db", "web", "hooked"].map(|name| named[&format!("{name}.service")])
        };
        assert_eq!(places(&stage, 1, 0), [Undecided; 3]);
        ["db", "web", "hooked"].into_iter().for_each(|name| stage.place(name, 2));
        assert_eq!(places(&stage, 2, 0), [Adopted, Adopted, Decided]);
        assert_eq!(places(&stage, 1, 20), [Decided, Undecided, Decided], "another replica may come to n1");
        assert_eq!(places(&stage, 1, 60), [Decided; 3]);
    }

    #[test]
    fn a_change_to_a_unit_that_runs_already_stops_it_only_once_an_instance_has_it() {
        let mut stage = TestCluster::founded();
        let apply = |stage: &mut TestCluster, unit: &str| {
            let driver = Driver::of_unit(unit.to_owned());
            let spec = WorkloadSpec { driver, ..WorkloadSpec::new("proxy", Kind::Singleton, &[]) };
            stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
        };
        let places = |stage: &TestCluster| {
            let named = Named::default().update(Instant::now(), &stage.ledger, Some(NodeId(1)));
            [named.get("nginx.service").copied(), named.get("haproxy.service").copied()]
        };
        apply(&mut stage, "nginx.service");
        stage.place("proxy", 2);
        stage.play(Body::UpdateFinished {
            name: "proxy".to_owned(),
            version: stage.ledger.workloads["proxy"].version,
        });
        apply(&mut stage, "haproxy.service");
        assert_eq!(places(&stage), [Some(Place::Decided), Some(Place::Undecided)]);
    }
}
