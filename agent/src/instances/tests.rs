//! Tests of instances whose state file can't be read. A held lock stands for a live guard. Tests with real processes
//! are in `tests/guard`.

use super::*;
use cluster_core::ledger::Report as LedgerReport;
use holdfast_guard::{
    spec::GuardEvent,
    state::{self, Lock},
};
use holdfast_node::testing::{TestCluster, identity};
use holdfast_workload::addresses::Setup;
use std::{path::Path, time::Duration};

const PLACED: InstanceId = InstanceId(9); // the instance that `TestCluster::place` places

struct Rig {
    dir: tempfile::TempDir,
    stage: TestCluster,
    instances: Instances,
    events: mpsc::Receiver<GuardEvent>,
    reports: mpsc::Receiver<Body>,
    guard: Option<Lock>,
}

impl Rig {
    /// `counter` is placed on this node, n2, and the state file of `instance` is damaged while its guard is alive.
    async fn new(instance: InstanceId) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (event_sender, events) = mpsc::channel(16);
        let exe = Path::new("/bin/false").to_owned();
        let supervisor = Arc::new(Supervisor::new(dir.path(), BootId(1), exe, event_sender).unwrap());
        std::fs::write(state::path(dir.path(), instance), b"{\"version\":").unwrap();
        let guard = Lock::take(dir.path(), instance).unwrap();
        let adopted = supervisor.adopt().await.unwrap();
        assert!(matches!(&adopted[..], [Adopted::Damaged { guarded: true, .. }]), "{adopted:?}");
        let (reporter, reports) = mpsc::channel(16);
        let ended = EndedGenerations::open(dir.path()).unwrap();
        let parts = Parts {
            certificate: None,
            identity: identity(2),
            boot: BootId(1),
            supervisor,
            ended,
            stored: StoredPlacements::open(dir.path()),
            dev: false,
            reports: reporter,
            databases: holdfast_workload::databases::Databases::new(
                "/bin/false".into(),
                mpsc::channel(1).0,
                watch::channel(Default::default()).1,
            ),
            checks: HealthChecks::new(mpsc::channel(1).0, Default::default()),
            addresses: Addresses::new(Setup {
                exe: "/bin/false".into(),
                guards: dir.path().into(),
                node: "n2".into(),
            })
            .0,
            backups: Backups::new("/bin/false".into(), mpsc::channel(1).0),
            preparations: Preparations::new("/bin/false".into(), mpsc::channel(1).0),
            unsaved: UnsavedData::new("/bin/false".into(), mpsc::channel(1).0),
            exe: "/bin/false".into(),
            abilities: tokio::sync::watch::channel(Default::default()).1,
            rules: Arc::new(holdfast_logs::Rules::built_in()),
            observed: tokio::sync::watch::channel(Default::default()).1,
            followed: tokio::sync::watch::channel(Default::default()).0,
            scrapes: Scrapes::default(),
            suspects: mpsc::channel(1).0,
            files: files::Files::new(
                Arc::new(holdfast_files::Store::open(dir.path())),
                watch::channel(Arc::default()).1,
            ),
            findings: watch::channel(examination::Findings { through: u64::MAX, ..Default::default() }).1,
        };
        let instances = Instances::new(parts, Instant::ZERO, adopted);
        Self { dir, stage: TestCluster::healthy(), instances, events, reports, guard }
    }

    /// Applies the ledger's desired state, and gives the node its lease.
    fn apply_ledger(&mut self) {
        let epoch = self.stage.ledger.nodes[&self.stage_node()].epoch;
        self.instances.apply_desired(Instant::ZERO, &self.stage.ledger);
        self.instances.lease(Instant::ZERO, &mut |asked| asked == epoch || !asked.is_short());
    }

    fn stage_node(&self) -> cluster_core::ids::NodeId {
        self.instances.identity.node
    }

    fn take_reports(&mut self) -> Vec<LedgerReport> {
        let reports = std::iter::from_fn(|| self.reports.try_recv().ok());
        let report_of = |body| match body {
            Body::InstanceReported { report, .. } => report,
            other => panic!("{other:?}"),
        };
        reports.map(report_of).collect()
    }

    /// Ends the guard and all processes of its instance, and waits until that is confirmed.
    async fn end_guard(&mut self) {
        self.guard = None;
        loop {
            let event = tokio::time::timeout(Duration::from_secs(30), self.events.recv()).await;
            let event = event.expect("the end is confirmed in time").unwrap();
            let confirmed = matches!(event, GuardEvent::Ended { confirmed: true, .. });
            self.instances.guard(Instant::ZERO, event);
            if confirmed {
                return;
            }
        }
    }
}

#[tokio::test]
async fn an_unreadable_instance_keeps_the_slot_that_the_ledger_names() {
    let mut rig = Rig::new(PLACED).await;
    assert!(rig.instances.need_lease(), "its guard needs the lease until the ledger is known");
    assert!(rig.instances.notes()[0].contains("0000000000000009.json"), "{:?}", rig.instances.notes());
    rig.apply_ledger();
    assert_eq!(rig.take_reports(), [], "nothing is started beside it");

    // The instance is moved to another node. Its end is reported only once nothing of it is left.
    let generation = rig.stage.ledger.slot("counter", 0).unwrap().placement.as_ref().unwrap().generation;
    let (workload, reason) = ("counter".to_owned(), "n2 is drained".to_owned());
    rig.stage.play(Body::Evicted { workload, index: 0, generation, reason: reason.into(), stays: false });
    rig.apply_ledger();
    assert_eq!(rig.take_reports(), []);
    rig.end_guard().await;
    assert_eq!(rig.take_reports(), [LedgerReport::Ended { exit: None }]);
    assert_eq!(rig.instances.notes(), [""; 0]);
    drop(rig.dir);
}

#[tokio::test]
async fn an_instance_that_the_ledger_does_not_name_holds_up_starts_and_reported_ends() {
    // The ledger names an earlier instance of the slot: the report about this one was lost with its agent.
    let mut rig = Rig::new(InstanceId(10)).await;
    rig.apply_ledger();
    assert_eq!(rig.take_reports(), [], "it may be what is placed here");
    rig.end_guard().await;
    rig.apply_ledger();
    assert!(
        matches!(rig.take_reports()[..], [LedgerReport::Starting, ..]),
        "the slot goes on once it is free"
    );

    let mut rig = Rig::new(InstanceId(10)).await;
    rig.stage.play(Body::WorkloadStopped { name: "counter".into() });
    rig.apply_ledger();
    assert_eq!(rig.take_reports(), [], "it may be what is to be stopped");
    rig.end_guard().await;
    assert_eq!(rig.take_reports(), [LedgerReport::Ended { exit: None }]);
}

#[tokio::test]
async fn a_start_with_a_port_that_has_become_free_corrects_the_proposal_of_another_port() {
    let mut rig = Rig::new(InstanceId(10)).await;
    rig.end_guard().await;
    let other_program = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let assigned = BTreeMap::from([("http".to_owned(), other_program.local_addr().unwrap().port())]);
    let workload = rig.stage.ledger.workloads.get_mut("counter").unwrap();
    workload.spec.ports.insert("http".to_owned(), 0);
    workload.slots.get_mut(&0).unwrap().placement.as_mut().unwrap().ports = assigned.clone();
    let chosen_ports = |rig: &mut Rig| {
        rig.take_reports().into_iter().find_map(|report| match report {
            LedgerReport::PortsChosen { ports } => Some(ports),
            _ => None,
        })
    };
    rig.apply_ledger();
    assert_ne!(chosen_ports(&mut rig).unwrap(), assigned);

    drop(other_program);
    rig.instances.start_deferred(Instant::ZERO + Duration::from_secs(10));
    assert_eq!(chosen_ports(&mut rig), Some(assigned));
}
