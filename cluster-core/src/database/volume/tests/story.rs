//! A cluster whose volume servers are played.

use super::*;

/// The simulated time between two steps of the hosts.
const STEP_MS: u64 = 20;
/// The same in an idle cluster.
const IDLE_STEP_MS: u64 = 100;
/// A cluster is idle if nothing was committed for this long.
const IDLE_AFTER_MS: u64 = 300;

/// The work that a server doesn't finish.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stuck {
    Starting,
    FirstPass,
    LastPass,
    Mounting,
    CatchingUp,
    Growing,
}

#[derive(Default)]
pub struct Host {
    pub directory: DirectorySummary,
    pub image: Option<DataMark>,
    /// The last generation whose primary it was.
    pub led: Generation,
    pub capacity_bytes: u64,
    pub usage: Option<VolumeUsage>,
    pub stuck: Option<Stuck>,
    /// How often its image was replaced.
    pub rebuilds: u64,
    pub is_corrupt: bool,
    pub is_frozen: bool,
    pub capacity_limit_bytes: u64,
    pub space_request: Option<SpaceRequest>,
    pub verification: Option<Verification>,
    pub is_of_earlier_release: bool,
    pub behind_since: Option<WallTime>,
    /// What an undo log makes of its inconsistent image.
    pub undoes_to: Option<DataMark>,
    /// The further directories that it has mounted.
    also: Vec<String>,
    /// The volumes that it has seen.
    records: BTreeMap<u64, Lineage>,
    /// Its directory when it saw the newest one first.
    baseline: DirectorySummary,
}

impl Host {
    fn inventory(&mut self, brief: &Brief) -> Inventory {
        for (system, lineage) in &brief.lineages {
            if self.records.insert(*system, lineage.clone()).is_none() {
                self.baseline = self.directory;
            }
        }
        let image = self.image.map(|image| {
            let content = ImageContent {
                generation: Some(image.generation),
                rank: self.rank(),
                bytes: GIB,
                modified_s: 0,
            };
            let content = brief.served.is_empty().then_some(content);
            FoundImage {
                file: "db.img".to_owned(),
                service: SERVICE.to_owned(),
                is_kept: false,
                system: image.system,
                content,
            }
        });
        let directory = FoundDirectory {
            path: PATH.to_owned(),
            summary: self.directory,
            new_files: u64::from(self.directory != self.baseline),
            ..FoundDirectory::default()
        };
        Inventory {
            searches: brief.searches.iter().map(|(service, search)| (service.clone(), search.id)).collect(),
            baselines: self.records.keys().copied().collect(),
            lineages: self
                .records
                .values()
                .filter(|own| !brief.lineages.contains_key(&own.system))
                .cloned()
                .collect(),
            images: Vec::from_iter(image),
            directories: Vec::from_iter((self.directory.entries > 0).then_some(directory)),
            problem: None,
        }
    }

    fn rank(&self) -> ImageRank {
        if self.image.is_some_and(|image| image.generation == self.led) {
            ImageRank::Led
        } else {
            ImageRank::Followed
        }
    }

    /// Carries out the duty of its server. `None`: there is nothing new to report.
    fn step(&mut self, volume: &Volume<'_>, node: NodeId, duty: Duty) -> Option<ServerReport> {
        let orders = volume.orders(node);
        if matches!(duty, Duty::Lead(Lead { may_lack_commits: true, .. })) {
            self.image = self.undoes_to.take().or(self.image);
        }
        let mut report = VolumeReport {
            behind_since: self.behind_since,
            undoes_to: self.undoes_to.map(|data| data.generation),
            usage: self.usage,
            is_corrupt: self.is_corrupt,
            is_frozen: self.is_frozen,
            capacity_limit_bytes: self.capacity_limit_bytes,
            space_request: self.space_request,
            verification: self.verification.clone(),
            ..VolumeReport::default()
        };
        let state = match duty {
            _ if self.stuck == Some(Stuck::Starting) => ServerState::Starting,
            Duty::Wait => ServerState::Waits,
            Duty::Hold { after } => ServerState::Holds { after, position: self.rank().to_position() },
            Duty::Follow(_) if self.stuck == Some(Stuck::CatchingUp) => ServerState::Copies { percent: 50 },
            Duty::Follow(source) => {
                self.image = Some(DataMark { system: source.system, generation: source.generation });
                ServerState::Follows { generation: source.generation, streams: true }
            }
            Duty::Lead(lead) => self.lead(volume, &lead, &orders, &mut report),
            Duty::StepDown { .. } if !orders.service_is_stopped => return None,
            Duty::StepDown { generation } => ServerState::SteppedDown { generation, stopped_at: None },
        };
        if self.image.is_some() && self.stuck != Some(Stuck::Growing) {
            // An image never shrinks.
            self.capacity_bytes = self.capacity_bytes.max(orders.allocate_bytes).max(GIB);
        }
        report.capacity_bytes = self.capacity_bytes;
        report.also = (!self.is_of_earlier_release && volume.copies.ledger.has(Feature::Groups))
            .then(|| self.also.clone());
        report.directory = orders.system.is_none().then_some(self.directory);
        Some(ServerReport {
            state,
            data: self.image,
            copy: self.image.map(|_| CopyId(node.0 + 10 * self.rebuilds)),
            version: volume.copies.workload.version,
            volume: Some(report),
            ..ServerReport::default()
        })
    }

    fn lead(
        &mut self,
        volume: &Volume<'_>,
        lead: &Lead,
        orders: &VolumeOrders,
        report: &mut VolumeReport,
    ) -> ServerState {
        let generation = lead.generation;
        let adopts = orders.adopts && orders.system.is_none();
        report.is_copied = (adopts || orders.task == Task::GiveBack) && self.stuck != Some(Stuck::FirstPass);
        let is_last_pass_done =
            report.is_copied && orders.service_is_stopped && self.stuck != Some(Stuck::LastPass);
        if adopts && !is_last_pass_done {
            return ServerState::Starting;
        }
        let system = if adopts { generation.0 } else { self.image.expect("a primary has an image").system };
        self.image = Some(DataMark { system, generation });
        self.led = generation;
        if adopts {
            self.directory = DirectorySummary::default();
        } else if is_last_pass_done {
            self.directory = FILES;
            report.mount = MountState::GivenBack;
        } else if self.stuck != Some(Stuck::Mounting) {
            report.mount = MountState::Mounted;
            self.change_directories(orders, report);
        }
        let follows =
            |report: &ServerReport| report.state == ServerState::Follows { generation, streams: true };
        let standbys = volume.copies.servers().filter(|server| server.report().is_some_and(follows));
        let leading = Leading {
            round: lead.round,
            is_prepared: true,
            standbys: standbys
                .map(|server| (server.node, Standby { streams: true, ..Standby::default() }))
                .collect(),
            ..Leading::default()
        };
        ServerState::Leads { generation, leading }
    }

    fn change_directories(&mut self, orders: &VolumeOrders, report: &mut VolumeReport) {
        if self.also == orders.also || self.stuck == Some(Stuck::FirstPass) {
            return;
        }
        report.is_copied = true;
        if orders.service_is_stopped && self.stuck != Some(Stuck::LastPass) {
            self.also.clone_from(&orders.also);
        }
    }
}

/// A cluster of three nodes.
pub struct Story {
    pub play: Play,
    pub hosts: BTreeMap<NodeId, Host>,
    /// The same for the volumes of other services, by their names.
    pub others: BTreeMap<String, BTreeMap<NodeId, Host>>,
}

impl Story {
    pub fn new() -> Self {
        Self::of(Play::new(&[""; 3]))
    }

    pub fn of(play: Play) -> Self {
        Self { play, hosts: BTreeMap::new(), others: BTreeMap::new() }
    }

    /// The servers decide about the first start, as long as a host of release 0.3 is in the cluster.
    pub fn of_level_4() -> Self {
        Self::of(Play::of_level(4, &[""; 3]))
    }

    /// The service runs on n2 with a plain directory.
    pub fn plain() -> Self {
        let mut story = Self::new();
        story.order(without_copies());
        if story.service_node() != Some(N2) {
            story.order(moved(Some(N2)));
        }
        assert_eq!(story.service_node(), Some(N2));
        story
    }

    /// The service runs on n2 with its volume, and n3 confirms.
    pub fn replicated() -> Self {
        Self::new().with_volume()
    }

    pub fn with_volume(self) -> Self {
        let mut story = self;
        story.host(N2).directory = FILES;
        story.host(N1).stuck = Some(Stuck::CatchingUp);
        story.order(with_copies());
        story.finish_work(N1);
        story.assert_serves_on(N2);
        assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N3));
        story
    }

    pub fn host(&mut self, node: NodeId) -> &mut Host {
        self.hosts.entry(node).or_default()
    }

    /// The server of this service's volume.
    pub fn host_for(&mut self, service: &str, node: NodeId) -> &mut Host {
        let hosts = if service == SERVICE {
            &mut self.hosts
        } else {
            self.others.entry(service.to_owned()).or_default()
        };
        hosts.entry(node).or_default()
    }

    pub fn volume(&self) -> Volume<'_> {
        Volume::of_service(&self.play.ledger, SERVICE).unwrap()
    }

    pub fn has_servers(&self) -> bool {
        self.play.ledger.workloads.contains_key(SERVERS)
    }

    pub fn system(&self) -> Option<u64> {
        self.volume().copies.roles.system
    }

    pub fn service_node(&self) -> Option<NodeId> {
        self.play.node_of(SERVICE, 0)
    }

    /// Changes whenever the service is placed again.
    pub fn service_generation(&self) -> Option<Generation> {
        Some(self.play.ledger.slot(SERVICE, 0)?.placement.as_ref()?.generation)
    }

    pub fn step_servers(&mut self) {
        let services: Vec<String> =
            Volume::all(&self.play.ledger).map(|volume| volume.service_name.to_owned()).collect();
        services.iter().for_each(|service| self.step_servers_of(service));
    }

    fn step_servers_of(&mut self, service: &str) {
        let Some(volume) = Volume::of_service(&self.play.ledger, service) else { return };
        let hosts = if service == SERVICE {
            &mut self.hosts
        } else {
            self.others.entry(service.to_owned()).or_default()
        };
        let mut reports = Vec::new();
        for server in volume.copies.servers() {
            if server.placement.started_at.is_some() && self.play.live.heard[&server.node] == Heard::Alive {
                let duty = volume.copies.duty(server.node, server.placement.instance);
                let report = hosts.entry(server.node).or_default().step(&volume, server.node, duty);
                let changed = report.filter(|report| server.placement.server.as_deref() != Some(report));
                reports.extend(changed.map(|report| (server.index, report)));
            }
        }
        for (index, report) in reports {
            self.play.report(&volume_name(service), index, Report::Server(Box::new(report)));
        }
    }

    fn step_inventories(&mut self) {
        for node in Vec::from_iter(self.play.ledger.nodes.keys().copied()) {
            let (ledger, host) = (&self.play.ledger, self.hosts.entry(node).or_default());
            let answers =
                self.play.live.heard.get(&node) == Some(&Heard::Alive) && host.stuck != Some(Stuck::Starting);
            if !answers || !ledger.has(Feature::Lineage) {
                continue;
            }
            let brief = Brief::of(ledger, node);
            let inventory = Box::new(host.inventory(&brief));
            if brief.novelty(&inventory, ledger.nodes[&node].inventory.as_deref()) != Novelty::None {
                self.play.commit(Body::DataFound { node, inventory });
            }
        }
    }

    /// The problems of the volume, as one text.
    pub fn problems(&self) -> String {
        self.volume()
            .copies
            .troubles()
            .iter()
            .map(|trouble| trouble.text.to_string())
            .collect::<Vec<_>>()
            .join("; ")
    }

    /// Lets three simulated seconds pass. While nothing is committed, the hosts and the leader step less often.
    pub fn settle(&mut self) {
        let (end, tick) = (self.play.now + 3_000, self.play.tick);
        let mut committed_at = self.play.now;
        while self.play.now < end {
            let applied = self.play.ledger.applied;
            self.step_inventories();
            self.step_servers();
            let is_idle =
                self.play.ledger.applied == applied && self.play.now - committed_at >= IDLE_AFTER_MS;
            if is_idle && self.play.now + IDLE_STEP_MS < end {
                self.play.tick = IDLE_STEP_MS;
                self.play.run(IDLE_STEP_MS);
                self.play.tick = tick;
            } else {
                self.play.run(STEP_MS);
            }
            if self.play.ledger.applied != applied {
                committed_at = self.play.now;
            }
        }
    }

    pub fn finish_work(&mut self, node: NodeId) {
        self.host(node).stuck = None;
        self.settle();
    }

    #[track_caller]
    pub fn order(&mut self, body: Body) {
        let reply = self.play.commit(body);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        self.settle();
    }

    #[track_caller]
    pub fn refusal(&mut self, body: Body) -> Text {
        let Reply::Rejected(rejection) = self.play.commit(body) else { panic!("the entry was accepted") };
        rejection.message
    }

    /// What a leader would propose that ignores the volume.
    pub fn placed_on(&self, node: NodeId) -> Body {
        let version = self.play.ledger.workloads[SERVICE].version;
        let epoch = self.play.ledger.nodes[&node].epoch;
        Body::Placed { workload: SERVICE.to_owned(), index: 0, version, node, epoch, restore: false }
    }

    #[track_caller]
    pub fn assert_serves_on(&self, node: NodeId) {
        let primary = self.volume().copies.primary().map(|primary| primary.node);
        assert_eq!((self.service_node(), primary), (Some(node), Some(node)), "{:#?}", self.play.trace);
        assert!(self.service_generation() > Some(self.volume().copies.generation()), "it uses an old mount");
    }

    #[track_caller]
    pub fn assert_waits_with(&self, origin: FirstData) {
        assert_eq!((self.volume().origin(), self.service_node()), (Some(origin), None));
        assert_eq!(self.volume().copies.primary(), None);
    }
}
