//! The commands in log-5.bin: a host reports its data, a volume continues with an image, and a restore is cancelled.

use crate::level_3::command;
use cluster_core::{
    ids::{BootId, ClusterId, Generation, Incarnation, InstanceId, LeaseEpoch, NodeId, SessionId},
    ledger::{
        ArchiveOrder, ArchiveReport, Body, Command, DataSource, DirectorySummary, FoundDirectory, FoundImage,
        ImageContent, ImageRank, Inventory, Kind, Leading, Lineage, Loss, NodeProfile, Pace, ProgramId,
        Report, RestorePoint, RestoredState, RoleChange, ServerReport, ServerState, Settings, Standby,
        Storage, Subnet, VolumeEnd, VolumeSpec, WorkloadSpec,
    },
    time::WallTime,
};

const NAME: &str = "files";
const PATH: &str = "/srv/files";
const NODE: NodeId = NodeId(1);
const SYSTEM: u64 = 8;
const GENERATION: Generation = Generation(20);
/// The index of the entry that applies the workload.
const SEARCH: u64 = 3;

pub fn commands() -> Vec<Command> {
    let mut spec = WorkloadSpec::new(NAME, Kind::Singleton, &["/bin/true"]);
    spec.storage = Storage::of_volume(VolumeSpec::new(PATH, 2));
    let inventory = Box::new(inventory(&spec));
    let change = |change| Body::RoleChanged { name: format!("{NAME}.data"), change };
    let source = DataSource::Image { node: NODE, system: SYSTEM, newest: GENERATION, loss: Loss::Nothing };
    let bodies = [
        Body::Founded { cluster: ClusterId(7), name: "shop".to_owned(), settings: Settings::default() },
        Body::NodeUp {
            node: NODE,
            profile: NodeProfile { name: "n1".to_owned(), feature_level: 5, ..Default::default() },
            boot: BootId(1),
            session: SessionId(1),
            incarnation: Incarnation(1),
            replaces: None,
            returning: None,
        },
        Body::WorkloadsApplied { specs: vec![spec], if_version: None },
        Body::DataFound { node: NODE, inventory },
        change(RoleChange::LossAccepted { to: None }),
        change(RoleChange::SourceFound { search: SEARCH, source }),
        change(RoleChange::VerificationDue { last: 0 }),
    ];
    let restore = cancelled_restore(bodies.len() as u64 + 1);
    let next = (bodies.len() + restore.len()) as u64 + 1;
    let at = WallTime(1_700_000_000_000 + next * 10);
    let health = crate::level_5_health::bodies(next, at, GENERATION.next().next());
    let profile = profile_change(next + health.len() as u64);
    let rehearsals = crate::level_5_rehearsals::bodies(next + (health.len() + profile.len()) as u64, NAME);
    (1..)
        .zip(bodies.into_iter().chain(restore).chain(health).chain(profile).chain(rehearsals))
        .map(|(request, body)| command(5, request, request * 10, body))
        .collect()
}

/// A refused change, and one that has reached the restarts. `first` is the index of the first of these entries.
fn profile_change(first: u64) -> [Body; 8] {
    use cluster_core::profile_change::Step;
    let order = || Step::Ordered { profile: "wan".to_owned() };
    [
        order(),
        Step::Refused { round: first, node: NODE, reason: "an old guard".into() },
        order(),
        Step::Completed { round: first + 2, node: NODE },
        Step::Advanced { round: first + 2 },
        Step::Completed { round: first + 4, node: NODE },
        Step::Advanced { round: first + 4 },
        Step::TurnGiven { round: first + 6, nodes: [NODE].into() },
    ]
    .map(Body::ProfileChanged)
}

/// `version` is the index of the first of these entries.
fn cancelled_restore(version: u64) -> [Body; 6] {
    let mut spec = crate::level_4_care::spec(15);
    spec.placement.reserve = "zone == 'far'".to_owned();
    let pace = Pace { round_trip_ms: Some(2), delay_ms: Some(5), is_unsteady: true };
    let standbys = [(NODE, Standby { pace, ..Standby::default() })].into();
    let name = spec.name.clone();
    let change = |change| Body::RoleChanged { name: name.clone(), change };
    let reported = |report| Body::InstanceReported {
        node: NODE,
        workload: name.clone(),
        index: 0,
        generation: GENERATION.next(),
        instance: InstanceId(1),
        report,
    };
    let restored =
        RestoredState { last_transaction_at: Some(WallTime(5)), invalid_databases: "old".to_owned() };
    [
        Body::WorkloadsApplied { specs: vec![spec], if_version: None },
        Body::Placed {
            workload: name.clone(),
            index: 0,
            version,
            node: NODE,
            epoch: LeaseEpoch::NONE,
            restore: false,
        },
        reported(Report::Running { pid: 40, started_at: WallTime(5), unconfined: false }),
        reported(Report::Server(Box::new(ServerReport {
            state: ServerState::Leads {
                generation: GENERATION,
                leading: Leading { standbys, ..Leading::default() },
            },
            subnets: Vec::from_iter(Subnet::around([10, 0, 1, 1].into(), 24)),
            restored: Some(Box::new(restored)),
            archiving: Some(Box::new(ArchiveReport { caught_up: Some(1), ..ArchiveReport::default() })),
            ..ServerReport::default()
        }))),
        change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::Latest))),
        change(RoleChange::RestoreCancelled),
    ]
}

fn inventory(spec: &WorkloadSpec) -> Inventory {
    let lineage = Lineage {
        system: SYSTEM,
        service: NAME.to_owned(),
        path: PATH.to_owned(),
        generation: GENERATION,
        primary: Some("n1".to_owned()),
        hosts: ["n1".to_owned()].into(),
        end: Some(VolumeEnd::Deleted),
        program: ProgramId::of(spec),
        also: Vec::new(),
    };
    let content = ImageContent {
        generation: Some(GENERATION),
        rank: ImageRank::Led,
        bytes: 1 << 30,
        modified_s: 1_700_000_000,
    };
    let image = FoundImage {
        file: "/var/lib/holdfast/volumes/files.img".to_owned(),
        service: NAME.to_owned(),
        is_kept: false,
        system: SYSTEM,
        content: Some(content),
    };
    let original = FoundDirectory {
        path: PATH.to_owned(),
        kept_as: Some(format!("{PATH}.kept-1")),
        summary: DirectorySummary { entries: 3, bytes: 8_192, modified_s: 1_700_000_000 },
        new_files: 1,
        newest_file: "import".to_owned(),
        users: vec!["rsync (process 812)".to_owned()],
        problem: None,
    };
    Inventory {
        searches: [(NAME.to_owned(), SEARCH)].into(),
        baselines: [SYSTEM].into(),
        lineages: vec![lineage],
        images: vec![image],
        directories: vec![original],
        problem: None,
    }
}
