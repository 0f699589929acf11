//! Reports whether units and containers are ready, and how long they may take to stop.

use super::{Instances, Key};
use cluster_core::{
    ids::{Generation, InstanceId},
    ledger::{Feature, READY_CHECK, Report},
    time::Instant,
};
use holdfast_common::clock;
use holdfast_guard::client_files::{ClientFiles, Readiness};
use holdfast_workload::{drivers, health_checks::Checked, readiness::News};
use std::collections::BTreeMap;

impl Instances {
    /// Follows the client processes of the instances that were launched.
    pub(super) fn update_readiness(&mut self) {
        let Self { clients, outside, of_instance, wanted, pids, .. } = self;
        clients.retain(|instance| of_instance.contains_key(&instance));
        for (&instance, key) in &*of_instance {
            // A start that waits for the examination of the host has no files yet.
            if outside.contains_key(&instance) || pids.contains_key(&instance) {
                let stop = wanted.get(key).map(|wanted| (&wanted.spec.recovery).into());
                clients.set(instance, || ClientFiles::of(instance), stop);
            }
        }
    }

    /// Reports that a new instance isn't ready. This must come before the report that it runs, or it would count as
    /// healthy in between.
    pub(super) fn report_not_ready(&self, key: &Key, generation: Generation, instance: InstanceId) {
        let wanted = self
            .wanted
            .get(key)
            .filter(|_| Feature::Readiness.is_in(self.level) && self.of_instance.contains_key(&instance));
        let Some(output) = wanted.and_then(|wanted| wanted.spec.driver.awaited(&wanted.spec)) else { return };
        if ClientFiles::of(instance).count_readiness().is_ok() {
            let check = READY_CHECK.to_owned();
            let report =
                Report::Checked { check, passing: false, output, starting: true, passed_ms_ago: None };
            self.report(&key.0, key.1, generation, instance, report);
        }
    }

    /// Reports what the client processes have found since the last call.
    pub(super) fn report_readiness(&mut self, now: Instant) {
        for (instance, news) in self.clients.read(now, Feature::Readiness.is_in(self.level)) {
            match news {
                News::Started { excused } => self.begin_checks(instance, excused),
                News::StopTimeout(ms) => drop(self.report_of(instance, Report::StopTimeout { ms })),
                News::Services(services) => drop(self.report_of(instance, Report::Services { services })),
                News::Readiness(readiness, output) if self.running.contains_key(&instance) => {
                    let (passing, starting) =
                        (readiness == Readiness::Ready, readiness == Readiness::Starting);
                    let check = READY_CHECK.to_owned();
                    self.checked(
                        now,
                        Checked { instance, check, passing, output, starting, passed_at: None },
                    );
                }
                // It is being stopped, or is reported again with its start.
                News::Readiness(..) => {}
            }
        }
    }

    /// Begins the checks of the workload's file anew, if they may have counted failed probes during a long start.
    fn begin_checks(&mut self, instance: InstanceId, excused: bool) {
        let wanted = self.of_instance.get(&instance).and_then(|key| self.wanted.get(key));
        let Some((wanted, started_at)) = wanted.zip(self.running.get(&instance)) else { return };
        let age_ms = clock::wall().since_ms(*started_at);
        if excused || wanted.spec.checks.iter().any(|check| age_ms >= check.start_period_ms) {
            self.checks.set(&BTreeMap::new());
            self.update_care();
        }
    }
}
