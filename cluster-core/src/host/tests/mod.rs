//! A host on n1 with a real ledger. Each test plays the guards, and decides when reports arrive.

mod addresses;
mod adoption;
mod servers;
mod starts;

use super::*;
use crate::{
    database::duty::{Duty, Orders},
    instance::{Cause, Exit, Outcome},
    ledger::{
        Body, Report, WorkloadSpec,
        tests::{Script, id, node_up, replicas, singleton},
    },
};

struct Rig {
    script: Script,
    host: Host,
    now_ms: u64,
    taken_ports: BTreeSet<u16>,
    /// On their way to the ledger.
    reports: Vec<Body>,
    launched: Vec<InstanceId>,
    stopped: Vec<InstanceId>,
    addresses: Vec<AddressOrder>,
    orders: BTreeMap<InstanceId, Orders>,
}

const SPARE_PORT: u16 = 25_555;

impl Rig {
    /// Its first instance is placed on n1. The host doesn't know the ledger yet.
    fn placed(spec: WorkloadSpec) -> Self {
        let mut script = Script::with(&["n1", "n2", "n3"]);
        let workload = spec.name.clone();
        let epoch = if spec.is_exclusive() { script.epoch("n1") } else { LeaseEpoch::NONE };
        let version = script.apply(spec);
        script.ok(Body::Placed { workload, index: 0, version, node: id("n1"), epoch, restore: false });
        Self::after(script, BTreeMap::new(), Stored::default())
    }

    fn after(script: Script, ends: BTreeMap<Key, RecordedEnd>, stored: Stored) -> Self {
        let mut rig = Self {
            script,
            host: Host::new(Setup { node: id("n1"), seed: 1, ends, stored }),
            now_ms: 0,
            taken_ports: BTreeSet::new(),
            reports: Vec::new(),
            launched: Vec::new(),
            stopped: Vec::new(),
            addresses: Vec::new(),
            orders: BTreeMap::new(),
        };
        rig.step(Event::Observed(Observed::Findings(Findings { through: u64::MAX, ..Findings::default() })));
        rig
    }

    fn step(&mut self, event: Event<'_>) {
        let now = Now { raw: Instant::from_millis(self.now_ms), wall: WallTime(self.now_ms) };
        let (mut effects, mut answers) = (Vec::new(), Vec::new());
        self.host.step(now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Examine { instance, ports } => {
                    let taken = ports.into_iter().filter(|(_, port)| self.taken_ports.contains(port));
                    let taken_ports = taken.map(|(name, _)| (name, Some(SPARE_PORT))).collect();
                    answers.push(Event::Examined(
                        instance,
                        StartFacts { is_driver_examined: true, is_volume_mounted: false, taken_ports },
                    ));
                }
                Effect::Install { instance, .. } => {
                    answers.push(Event::Installed(instance, Ok(Installed::default())))
                }
                Effect::Launch(launch) => self.launched.push(launch.instance),
                Effect::Stop { instance, .. } => self.stopped.push(instance),
                Effect::Report(report) | Effect::AwaitReadiness { report, .. } => self.reports.push(*report),
                Effect::Addresses(orders) => self.addresses = orders,
                Effect::Servers(orders) => self.orders = orders,
                _ => {}
            }
        }
        answers.into_iter().for_each(|answer| self.step(answer));
    }

    /// The host sees the ledger, and has its leases.
    fn show_ledger(&mut self) {
        self.step(Event::Ledger(&self.script.ledger.clone()));
        self.step(Event::Leases(self.host.epochs()));
    }

    /// The reports reach the ledger, and the host sees the result.
    fn commit(&mut self) {
        for report in core::mem::take(&mut self.reports) {
            self.script.ok(report);
        }
        self.show_ledger();
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.step(Event::Tick);
    }

    /// The instance is launched, and runs.
    fn start(&mut self) -> InstanceId {
        self.show_ledger();
        let instance = *self.launched.last().expect("nothing holds up the start");
        self.step(Event::Started(
            instance,
            Process { pid: 7, started_at: WallTime(self.now_ms), is_confined: true },
        ));
        self.commit();
        instance
    }

    fn exit(&mut self, instance: InstanceId, cause: Cause) {
        self.step(Event::Exited(
            instance,
            Box::new(Exited::with(Outcome::Ran { exit: Exit::Code(1), cause })),
        ));
    }

    fn take_reports(&mut self) -> Vec<Report> {
        let report_of =
            |body| if let Body::InstanceReported { report, .. } = body { Some(report) } else { None };
        self.reports.drain(..).filter_map(report_of).collect()
    }

    fn stop_workload(&mut self, name: &str) {
        self.script.ok(Body::WorkloadStopped { name: name.to_owned() });
        self.show_ledger();
    }
}
