//! The first steps of an agent, up to its replayed log: files, certificate, ports, keeper and consensus.

use super::{serve, settings};
use crate::{
    base::Base,
    cluster::{
        copied_directory::{CopyCheck, copy_error},
        disaster_recovery::{left_behind, plan},
        duplicate_identity, profile,
        transport::RaftTransport,
        versions,
    },
    error::AgentError,
    input::Input,
};
use cluster_core::{
    ids::{BootId, Incarnation},
    lease::Fact,
    timing::Timing,
};
use holdfast_access::{first_certificate, secret_files::SecretFiles, signer::Signer};
use holdfast_certificates::credentials::tls_files;
use holdfast_common::{TlsFiles, clock, limits::LOOP_QUEUE};
use holdfast_config::AgentConfig;
use holdfast_consensus::Consensus;
use holdfast_guard::{keeper::secret::KeeperSecret, spec::GuardEvent};
use holdfast_keeper_client::handle::{Keeper, KeeperEvent, Setup};
use holdfast_node::{
    Identity, LocalNode,
    data_dir::DataDir,
    host_file::Original,
    membership::ClusterMembership,
    propose::Proposer,
    replica::{BookKeeper, Replica, ReplicaMachine},
    snapshot::ClusterSnapshot,
    threads::Runtimes,
};
use holdfast_peer::process::Process;
use holdfast_peer::raft::RaftStreams;
use holdfast_secrets::Vault;
use holdfast_transport::{client::Peers, tls::Tls};
use holdfast_workload::supervisor::Supervisor;
use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};
use tokio::{
    net::TcpListener,
    runtime::Handle,
    sync::{mpsc, watch},
};

/// What an agent has of its host. The data directory is locked until this is dropped.
pub struct Startup {
    boot: BootId,
    exe: PathBuf,
    pub identity: Identity,
    /// The profile by which this process runs.
    pub timing: Timing,
    supervisor: Arc<Supervisor>,
    peers: Arc<Peers>,
    pub secret_files: SecretFiles,
    pub signer: Arc<Signer>,
    pub tls: Option<Tls>,
    /// The key of this node's keeper.
    pub secret: KeeperSecret,
    pub dir: DataDir,
    /// A member has answered at the start, so the versions in the cluster are checked.
    has_met_members: bool,
}

pub struct Listeners {
    pub grpc: TcpListener,
    pub http: TcpListener,
}

/// The processes that outlive the agent, and their news.
pub struct KeptProcesses {
    pub keeper: Keeper,
    pub keeper_events: mpsc::Receiver<KeeperEvent>,
    pub guard_events: mpsc::Receiver<GuardEvent>,
}

impl Startup {
    /// Completes `config` by the names in the data directory. Waits for a certificate if this node joins with a token.
    pub async fn open(
        config: &mut AgentConfig,
        runtimes: &Runtimes,
    ) -> Result<(Self, Listeners, KeptProcesses), AgentError> {
        let boot = clock::boot_id()?;
        let exe = std::env::current_exe().map_err(AgentError::Executable)?;
        for unused in &config.unused {
            tracing::warn!("{unused}");
        }
        let mut dir = DataDir::open(config)?;
        let timing = profile::at_start(&dir, config.profile);
        let signer = Arc::new(Signer::open(&dir.path, settings::passphrase(config)?)?);
        let tls = first_certificate::load(config, &dir.identity, &signer).await;
        // Only now: the advice is to delete the token, which a new host needs until it has joined.
        let secret_files = SecretFiles::of(config);
        for file in secret_files.exposed() {
            tracing::warn!("{} {}", file.found, file.advice);
        }
        let tls = tls?;
        plan::carry_out(&mut dir, &config.listen.advertise).await?;
        let grpc = serve::bind("listen.grpc", config.listen.grpc, &runtimes.connections).await?;
        let http = serve::bind("listen.http", config.listen.http, &runtimes.requests).await?;

        let (from_guards, guard_events) = mpsc::channel(LOOP_QUEUE);
        let supervisor = Arc::new(Supervisor::new(&dir.path.join("guards"), boot, exe.clone(), from_guards)?);
        let secret = KeeperSecret::load_or_make(supervisor.dir())?;
        let (from_keeper, keeper_events) = mpsc::channel(LOOP_QUEUE);
        let setup = Setup {
            exe: exe.clone(),
            dir: supervisor.dir().to_owned(),
            node: dir.identity.node,
            boot,
            listen: grpc.local_addr().unwrap_or(config.listen.grpc),
            secret: secret.clone(),
        };
        let keeper = Keeper::start(setup, from_keeper).await?;
        let identity = settings::identity_of(
            config,
            &dir.identity,
            &dir.path,
            tls.as_ref().is_some_and(Tls::is_managed),
        );
        let process = Process { node: identity.node, session: identity.session };
        // Served here even if a request of a client opens them.
        let peers =
            Arc::new(Peers::new(tls.clone()).introduced_as(process.user_agent()).on(Handle::current()));
        let startup = Self {
            boot,
            exe,
            identity,
            timing,
            supervisor,
            peers,
            secret_files,
            signer,
            tls,
            secret,
            dir,
            has_met_members: false,
        };
        Ok((startup, Listeners { grpc, http }, KeptProcesses { keeper, keeper_events, guard_events }))
    }

    /// The files of this node's certificate.
    pub fn tls_files(&self, config: &AgentConfig) -> Option<TlsFiles> {
        match &self.tls {
            Some(tls) if tls.is_managed() => Some(tls_files(&self.dir.path)),
            _ => config.tls.clone(),
        }
    }

    /// The same, for the servers of volumes. They have another working directory.
    pub fn volume_certificate(&self, config: &AgentConfig) -> Option<holdfast_volume::Certificate> {
        let TlsFiles { ca, cert, key } = self.tls_files(config)?;
        let [ca, cert, key] = [ca, cert, key].map(|path| std::path::absolute(&path).unwrap_or(path));
        Some(holdfast_volume::Certificate { ca, cert, key, is_managed: self.tls.as_ref()?.is_managed() })
    }

    /// Ends what this copy of a data directory runs, and returns why its agent ends.
    pub async fn give_way(&self, original: &Original, processes: &mut KeptProcesses) -> AgentError {
        processes.keeper.retire();
        // They are killed: an orderly stop would save their data as the newest snapshot.
        if original.copy_has_run
            && let Err(error) =
                left_behind::end_instances(&self.supervisor, &mut processes.guard_events).await
        {
            tracing::error!("{error}");
        }
        copy_error(&self.identity.name, &self.dir.path, original)
    }

    /// Asks other members whether this node may take part. Returns true if its cluster was recovered without it: its
    /// work has ended then, and the agent must start anew.
    pub async fn was_left_behind(
        &mut self,
        config: &AgentConfig,
        copy_check: &mut CopyCheck,
        processes: &mut KeptProcesses,
    ) -> Result<bool, AgentError> {
        let Self { identity, dir, .. } = &*self;
        let Some(cluster) = dir.identity.cluster_id else { return Ok(false) };
        let others: Vec<String> = config.join.seeds.iter().chain(&dir.contacts).cloned().collect();
        let (incarnation, within) = (Incarnation(dir.identity.incarnation), self.timing.answer_within);
        let asked =
            duplicate_identity::ensure_unique(identity, incarnation, cluster, &others, &self.peers, within);
        let mut answers = match asked.await {
            Ok(answers) => answers,
            Err(why) => {
                let Some(original) = copy_check.refused().await else { return Err(AgentError::Ended(why)) };
                return Err(self.give_way(&original, processes).await);
            }
        };
        answers.retain(|answer| answer.cluster == Some(cluster) || answer.replaced.is_some());
        versions::check_members(&answers).map_err(|refusal| AgentError::Ended(refusal.into()))?;
        self.has_met_members = answers.iter().any(|answer| answer.sender.node != self.identity.node);
        let Some((new, notice)) = answers.into_iter().find_map(|answer| answer.cluster.zip(answer.replaced))
        else {
            return Ok(false);
        };
        let KeptProcesses { keeper, guard_events, .. } = processes;
        left_behind::follow(
            &self.identity.name,
            &self.dir.path,
            new,
            &notice,
            &self.supervisor,
            keeper,
            guard_events,
        )
        .await?;
        Ok(true)
    }

    /// Starts consensus, and replays the log.
    pub async fn open_ledger(
        &self,
        config: &AgentConfig,
        runtimes: &Runtimes,
        live: watch::Receiver<Arc<ClusterSnapshot>>,
        inputs: mpsc::Sender<Input>,
    ) -> Result<Base, AgentError> {
        let Self { dir, peers, .. } = self;
        let (me, timing, replica) = (self.identity.node, self.timing, Replica::new());
        let membership = ClusterMembership::new(dir.identity.clone(), dir.file.clone());
        let transport = RaftTransport {
            me,
            membership: membership.clone(),
            peers: peers.clone(),
            lines: RaftStreams::new(peers.clone()),
            live: live.clone(),
        };
        let noted = membership.clone();
        let consensus = Consensus::open(
            settings::raft_settings(config, &dir.identity, &dir.path, &timing),
            Box::new(ReplicaMachine(replica.clone())),
            Arc::new(BookKeeper(replica.clone())),
            Arc::new(transport),
            Box::new(move || Box::pin(async move { noted.has_log().await })),
        )
        .await?;
        // The whole log has been replayed, so this voter now knows which epochs it must refuse.
        replica.acknowledgements().step(clock::raw(), Fact::Opened);
        let client_peers = Arc::new(peers.on(runtimes.requests.clone()));
        let proposer = Arc::new(Proposer::new(
            me,
            membership.clone(),
            consensus.clone(),
            client_peers.clone(),
            live.clone(),
            replica.clone(),
            timing,
        ));
        let is_unchecked = dir.identity.cluster_id.is_some() && !self.has_met_members;
        proposer.are_versions_unknown.store(is_unchecked, Ordering::Relaxed);
        let local = LocalNode {
            observations: Default::default(),
            identity: self.identity.clone(),
            timing,
            exe: self.exe.clone(),
            membership,
            ledger: replica.ledger.clone(),
            applied: replica.applied(),
            live,
            raft: proposer.clone(),
            peers: peers.clone(),
            client_peers,
        };
        let (incarnation, supervisor) = (Incarnation(dir.identity.incarnation), self.supervisor.clone());
        Ok(Base {
            setups: Default::default(),
            requests: runtimes.requests.clone(),
            vault: Arc::new(Vault::open(&self.identity.data_dir)?),
            local,
            boot: self.boot,
            incarnation,
            replica,
            consensus,
            proposer,
            supervisor,
            inputs,
        })
    }
}
