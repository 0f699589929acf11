//! The command line's gRPC client: a time limit for each call. `error` has its errors.

pub(super) mod error;
pub(super) mod request_ids;
pub(super) mod silent_agent;

use super::text::clean;
use cluster_core::time::span_of;
pub use error::ClientError;
use futures::{Stream, StreamExt as _, future::BoxFuture, stream::BoxStream};
use holdfast_proto::{
    ErrorReason, STALE_METADATA, WARNING_METADATA,
    internal::{LeaveRequest, LeaveResponse, peer_service_client::PeerServiceClient},
    v1::{
        self, access_service_client::AccessServiceClient, alert_service_client::AlertServiceClient,
        cluster_service_client::ClusterServiceClient, diagnostics_service_client::DiagnosticsServiceClient,
        failure_service_client::FailureServiceClient, ledger_service_client::LedgerServiceClient,
        raft_service_client::RaftServiceClient, secret_service_client::SecretServiceClient,
        workload_service_client::WorkloadServiceClient,
    },
};
use holdfast_transport::{
    client::endpoint,
    connect_error::ConnectError,
    connector::Connector,
    path_mtu::{self, Measured},
    reachability::Reachability,
    tls::Tls,
};
use hyper_util::rt::TokioIo;
use rustls_pki_types::CertificateDer;
use std::{
    future::Future,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::net::UnixStream;
use tonic::{
    Code, Request, Response, Status,
    metadata::{Ascii, MetadataMap, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint, Uri},
};
use tonic_types::StatusExt as _;

/// Time limit for connecting. A healthy agent takes milliseconds.
pub const CONNECT_LIMIT: Duration = Duration::from_millis(1_500);
/// How long a connection with small packets is tried after one has hung.
const MEASURE_LIMIT: Duration = Duration::from_millis(1_000);
/// Time limit for a status request. Without an answer from the leader, an agent answers from its own state within a
/// second.
pub const STATUS_LIMIT: Duration = Duration::from_millis(3_000);
/// Time limit for other requests. Longer than the agents' own limit of 10 s, so that their error message arrives.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(12);
/// How long a command that follows a change goes on without an answer, and the pause before it asks again.
const FOLLOWED_FOR: Duration = Duration::from_secs(15);
const ASK_AGAIN: Duration = Duration::from_millis(250);
/// Time limit for simulations. In a large cluster they take a while.
pub const SIMULATION_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for leaving, which waits until the node's workloads run elsewhere.
pub const LEAVE_LIMIT: Duration = Duration::from_secs(120);
/// Time limit for listing the backups in a store. Longer than the agents' own.
pub const STORE_LIMIT: Duration = Duration::from_secs(65);
/// Time limit for restoring a ledger, whose entries are written one after the other.
pub const RESTORE_LIMIT: Duration = Duration::from_secs(600);
/// For a change of a repository's password, which may wait for a running backup.
const PASSWORD_LIMIT: Duration = Duration::from_secs(120);
/// The most bytes of a saved ledger in one message.
const PIECE_BYTES: usize = 256 * 1024;
/// Larger responses are refused. The same limit applies between agents.
const MESSAGE_BYTES: usize = holdfast_common::limits::MESSAGE_BYTES;

type Line = InterceptedService<Channel, Headers>;

/// Metadata that each request gets.
#[derive(Clone)]
struct Headers {
    authorization: Option<MetadataValue<Ascii>>,
    request_id: Option<MetadataValue<Ascii>>,
}

impl Headers {
    fn new(token: Option<&str>) -> Self {
        let authorization =
            token.and_then(|token| format!("Bearer {}", token.trim()).as_bytes().try_into().ok());
        Self { authorization, request_id: None }
    }
}

impl Interceptor for Headers {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let headers = [("authorization", &self.authorization), ("holdfast-request-id", &self.request_id)];
        for (key, value) in headers {
            if let Some(value) = value {
                request.metadata_mut().insert(key, value.clone());
            }
        }
        Ok(request)
    }
}

fn print_warnings(metadata: &MetadataMap) {
    for warning in metadata.get_all_bin(WARNING_METADATA).iter().filter_map(|value| value.to_bytes().ok()) {
        eprintln!("warning: {}", clean(&String::from_utf8_lossy(&warning)));
    }
}

/// One connection to one agent.
#[derive(Clone)]
pub struct CliClient {
    channel: Channel,
    headers: Headers,
    address: String,
    reachability: Arc<Reachability>,
    /// `None` for the local socket.
    connector: Option<Connector>,
    /// The certificate that the agent shows.
    certificate: Arc<OnceLock<CertificateDer<'static>>>,
    /// Whether the user was told that answers may be old.
    has_noted_age: Arc<AtomicBool>,
}

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ident) -> $response:ident by $service:ident within $limit:expr;)*) => {
        $($(#[$doc])*
        pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, ClientError> {
            let mut service = $service::new(self.line()).max_decoding_message_size(MESSAGE_BYTES);
            self.call_within($limit, service.$name(request)).await
        })*
    };
}

/// As `calls`, for what changes something. Nothing is sent again automatically: the user repeats a
/// command with `--request-id`.
macro_rules! changes {
    ($($name:ident($request:ident) -> $response:ident by $service:ident within $limit:expr;)*) => {
        $(pub async fn $name(&self, request: v1::$request) -> Result<v1::$response, ClientError> {
            let mut service =
                $service::new(self.identified().line()).max_decoding_message_size(MESSAGE_BYTES);
            self.call_within($limit, service.$name(request)).await.map_err(ClientError::of_change)
        })*
    };
}

impl CliClient {
    /// Connects to the agent at `address`. Fails if no agent answers there.
    pub async fn connect(address: &str, tls: Option<&Tls>, token: Option<&str>) -> Result<Self, ClientError> {
        let (endpoint, reachability) = (endpoint(address, tls)?, Arc::<Reachability>::default());
        let certificate = Arc::<OnceLock<_>>::default();
        let connector = Connector::new(address, tls, reachability.clone())?.noting(certificate.clone());
        let connect = || {
            let connector = connector.clone();
            endpoint.connect_with_connector(tower::service_fn(move |_: Uri| {
                connector.clone().connect_within(CONNECT_LIMIT)
            }))
        };
        let mut connected = connect().await;
        if matches!(reachability.cause(address), Some(ConnectError::NoHandshake(_)))
            && let Measured::Limited(limit) = path_mtu::measure(&connector, MEASURE_LIMIT).await
        {
            eprintln!("holdfast: {}: {}", clean(address), ConnectError::from(limit));
            connected = connect().await;
        }
        let channel = connected.map_err(|error| match reachability.cause(address) {
            Some(cause) => ClientError::of_connection(address, cause),
            None => ClientError::no_answer(address, root_cause(&error)),
        })?;
        let headers = Headers::new(token);
        let (address, has_noted_age) = (address.to_owned(), Arc::default());
        Ok(Self {
            channel,
            headers,
            address,
            reachability,
            connector: Some(connector),
            certificate,
            has_noted_age,
        })
    }

    /// As [`CliClient::connect`], to the agent's socket for users of this host.
    pub async fn connect_locally(path: &Path, token: Option<&str>) -> Result<Self, ClientError> {
        let (address, socket) = (path.display().to_string(), path.to_owned());
        let endpoint = Endpoint::from_static("http://local");
        let connecting = endpoint.connect_with_connector(tower::service_fn(move |_: Uri| {
            let socket = socket.clone();
            async move { UnixStream::connect(socket).await.map(TokioIo::new) }
        }));
        let connected = tokio::time::timeout(CONNECT_LIMIT, connecting).await;
        let cause = match connected {
            Ok(Ok(channel)) => {
                let (reachability, headers) = (Arc::default(), Headers::new(token));
                let (certificate, has_noted_age) = (Arc::default(), Arc::default());
                return Ok(Self {
                    channel,
                    headers,
                    address,
                    reachability,
                    connector: None,
                    certificate,
                    has_noted_age,
                });
            }
            Ok(Err(error)) => root_cause(&error),
            Err(_) => format!("no answer within {}", span_of(CONNECT_LIMIT)),
        };
        Err(ClientError::no_answer(&address, cause))
    }

    /// The certificate that the agent shows. `None` without TLS.
    #[must_use]
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.certificate.get()
    }

    /// This connection, with an id for the next change. A change that is sent again under the same id takes effect once.
    #[must_use]
    pub fn with_request_id(&self, id: &str) -> Self {
        let headers = Headers { request_id: id.parse().ok(), ..self.headers.clone() };
        Self { headers, ..self.clone() }
    }

    fn identified(&self) -> Self {
        match &self.headers.request_id {
            Some(_) => self.clone(),
            None => self.with_request_id(&request_ids::next()),
        }
    }

    fn line(&self) -> Line {
        InterceptedService::new(self.channel.clone(), self.headers.clone())
    }

    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    calls! {
        list_nodes(ListNodesRequest) -> ListNodesResponse by ClusterServiceClient within REQUEST_LIMIT;
        get_node(GetNodeRequest) -> GetNodeResponse by ClusterServiceClient within REQUEST_LIMIT;
        get_profile(GetProfileRequest) -> GetProfileResponse by ClusterServiceClient within REQUEST_LIMIT;
        get_node_recording(GetNodeRecordingRequest) -> GetNodeRecordingResponse by ClusterServiceClient within REQUEST_LIMIT;
        list_workloads(ListWorkloadsRequest) -> ListWorkloadsResponse by WorkloadServiceClient within REQUEST_LIMIT;
        get_workload(GetWorkloadRequest) -> GetWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        examine_project(ExamineProjectRequest) -> ExamineProjectResponse by WorkloadServiceClient within STORE_LIMIT;
        estimate_stop(EstimateStopRequest) -> EstimateStopResponse by WorkloadServiceClient within REQUEST_LIMIT;
        list_transfers(ListTransfersRequest) -> ListTransfersResponse by WorkloadServiceClient within STATUS_LIMIT;
        list_backups(ListBackupsRequest) -> ListBackupsResponse by WorkloadServiceClient within REQUEST_LIMIT;
        list_failures(ListFailuresRequest) -> ListFailuresResponse by FailureServiceClient within REQUEST_LIMIT;
        get_failure(GetFailureRequest) -> GetFailureResponse by FailureServiceClient within REQUEST_LIMIT;
        list_availability(ListAvailabilityRequest) -> ListAvailabilityResponse by FailureServiceClient within REQUEST_LIMIT;
        list_alerts(ListAlertsRequest) -> ListAlertsResponse by AlertServiceClient within REQUEST_LIMIT;
        plan_alerting(PlanAlertingRequest) -> PlanAlertingResponse by AlertServiceClient within REQUEST_LIMIT;
        examine_rules(ExamineRulesRequest) -> ExamineRulesResponse by AlertServiceClient within REQUEST_LIMIT;
        test_channel(TestChannelRequest) -> TestChannelResponse by AlertServiceClient within REQUEST_LIMIT;
        preview_channel(PreviewChannelRequest) -> PreviewChannelResponse by AlertServiceClient within REQUEST_LIMIT;
        list_silences(ListSilencesRequest) -> ListSilencesResponse by AlertServiceClient within REQUEST_LIMIT;
        examine_node(ExamineNodeRequest) -> ExamineNodeResponse by DiagnosticsServiceClient within REQUEST_LIMIT;
        simulate(SimulateRequest) -> SimulateResponse by DiagnosticsServiceClient within SIMULATION_LIMIT;
        start_drill(StartDrillRequest) -> StartDrillResponse by DiagnosticsServiceClient within SIMULATION_LIMIT;
        get_drill(GetDrillRequest) -> GetDrillResponse by DiagnosticsServiceClient within REQUEST_LIMIT;
        end_drill(EndDrillRequest) -> EndDrillResponse by DiagnosticsServiceClient within REQUEST_LIMIT;
        get_raft_status(GetRaftStatusRequest) -> GetRaftStatusResponse by RaftServiceClient within REQUEST_LIMIT;
        take_snapshot(TakeSnapshotRequest) -> TakeSnapshotResponse by RaftServiceClient within REQUEST_LIMIT;
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse by RaftServiceClient within REQUEST_LIMIT;
        list_ledger_backups(ListLedgerBackupsRequest) -> ListLedgerBackupsResponse by LedgerServiceClient within REQUEST_LIMIT;
        preview_recovery(PreviewRecoveryRequest) -> PreviewRecoveryResponse by RaftServiceClient within SIMULATION_LIMIT;
        get_access(GetAccessRequest) -> GetAccessResponse by AccessServiceClient within REQUEST_LIMIT;
        renew_certificate(RenewCertificateRequest) -> RenewCertificateResponse by AccessServiceClient within REQUEST_LIMIT;
        create_web_login(CreateWebLoginRequest) -> CreateWebLoginResponse by AccessServiceClient within REQUEST_LIMIT;
        recover_cluster(RecoverClusterRequest) -> RecoverClusterResponse by RaftServiceClient within SIMULATION_LIMIT;
        list_secrets(ListSecretsRequest) -> ListSecretsResponse by SecretServiceClient within REQUEST_LIMIT;
        get_secret(GetSecretRequest) -> GetSecretResponse by SecretServiceClient within REQUEST_LIMIT;
        export_secret_keys(ExportSecretKeysRequest) -> ExportSecretKeysResponse by SecretServiceClient within REQUEST_LIMIT;
        import_secret_keys(ImportSecretKeysRequest) -> ImportSecretKeysResponse by SecretServiceClient within REQUEST_LIMIT;
    }

    changes! {
        drain_node(DrainNodeRequest) -> DrainNodeResponse by ClusterServiceClient within REQUEST_LIMIT;
        undrain_node(UndrainNodeRequest) -> UndrainNodeResponse by ClusterServiceClient within REQUEST_LIMIT;
        stop_cluster(StopClusterRequest) -> StopClusterResponse by ClusterServiceClient within REQUEST_LIMIT;
        start_cluster(StartClusterRequest) -> StartClusterResponse by ClusterServiceClient within REQUEST_LIMIT;
        set_profile(SetProfileRequest) -> SetProfileResponse by ClusterServiceClient within REQUEST_LIMIT;
        remove_node(RemoveNodeRequest) -> RemoveNodeResponse by ClusterServiceClient within REQUEST_LIMIT;
        confirm_node_off(ConfirmNodeOffRequest) -> ConfirmNodeOffResponse by ClusterServiceClient within REQUEST_LIMIT;
        apply_workloads(ApplyWorkloadsRequest) -> ApplyWorkloadsResponse by WorkloadServiceClient within REQUEST_LIMIT;
        stop_workload(StopWorkloadRequest) -> StopWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        start_workload(StartWorkloadRequest) -> StartWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        delete_workload(DeleteWorkloadRequest) -> DeleteWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        rollback_workload(RollbackWorkloadRequest) -> RollbackWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        switch_primary(SwitchPrimaryRequest) -> SwitchPrimaryResponse by WorkloadServiceClient within REQUEST_LIMIT;
        rebuild_standby(RebuildStandbyRequest) -> RebuildStandbyResponse by WorkloadServiceClient within REQUEST_LIMIT;
        promote_standby(PromoteStandbyRequest) -> PromoteStandbyResponse by WorkloadServiceClient within REQUEST_LIMIT;
        maintain_database(MaintainDatabaseRequest) -> MaintainDatabaseResponse by WorkloadServiceClient within REQUEST_LIMIT;
        rehearse_workload(RehearseWorkloadRequest) -> RehearseWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        verify_data(VerifyDataRequest) -> VerifyDataResponse by WorkloadServiceClient within REQUEST_LIMIT;
        list_data(ListDataRequest) -> ListDataResponse by WorkloadServiceClient within REQUEST_LIMIT;
        choose_data(ChooseDataRequest) -> ChooseDataResponse by WorkloadServiceClient within REQUEST_LIMIT;
        migrate_workload(MigrateWorkloadRequest) -> MigrateWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        backup_workload(BackupWorkloadRequest) -> BackupWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        restore_workload(RestoreWorkloadRequest) -> RestoreWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        discard_data(DiscardDataRequest) -> DiscardDataResponse by WorkloadServiceClient within REQUEST_LIMIT;
        take_over_snapshots(TakeOverSnapshotsRequest) -> TakeOverSnapshotsResponse by WorkloadServiceClient within REQUEST_LIMIT;
        change_backup_password(ChangeBackupPasswordRequest) -> ChangeBackupPasswordResponse by WorkloadServiceClient within PASSWORD_LIMIT;
        restart_workload(RestartWorkloadRequest) -> RestartWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        acknowledge_failure(AcknowledgeFailureRequest) -> AcknowledgeFailureResponse by FailureServiceClient within REQUEST_LIMIT;
        unacknowledge_failure(UnacknowledgeFailureRequest) -> UnacknowledgeFailureResponse by FailureServiceClient within REQUEST_LIMIT;
        apply_alerting(ApplyAlertingRequest) -> ApplyAlertingResponse by AlertServiceClient within REQUEST_LIMIT;
        add_silence(AddSilenceRequest) -> AddSilenceResponse by AlertServiceClient within REQUEST_LIMIT;
        end_silence(EndSilenceRequest) -> EndSilenceResponse by AlertServiceClient within REQUEST_LIMIT;
        set_voters(SetVotersRequest) -> SetVotersResponse by RaftServiceClient within REQUEST_LIMIT;
        cancel_ledger_restore(CancelLedgerRestoreRequest) -> CancelLedgerRestoreResponse by LedgerServiceClient within REQUEST_LIMIT;
        set_ledger_backup(SetLedgerBackupRequest) -> SetLedgerBackupResponse by LedgerServiceClient within REQUEST_LIMIT;
        create_token(CreateTokenRequest) -> CreateTokenResponse by AccessServiceClient within REQUEST_LIMIT;
        delete_token(DeleteTokenRequest) -> DeleteTokenResponse by AccessServiceClient within REQUEST_LIMIT;
        issue_certificate(IssueCertificateRequest) -> IssueCertificateResponse by AccessServiceClient within REQUEST_LIMIT;
        revoke_certificates(RevokeCertificatesRequest) -> RevokeCertificatesResponse by AccessServiceClient within REQUEST_LIMIT;
        grant_role(GrantRoleRequest) -> GrantRoleResponse by AccessServiceClient within REQUEST_LIMIT;
        enforce_access(EnforceAccessRequest) -> EnforceAccessResponse by AccessServiceClient within REQUEST_LIMIT;
        replace_authority(ReplaceAuthorityRequest) -> ReplaceAuthorityResponse by AccessServiceClient within REQUEST_LIMIT;
        reload_workload(ReloadWorkloadRequest) -> ReloadWorkloadResponse by WorkloadServiceClient within REQUEST_LIMIT;
        set_maintenance(SetMaintenanceRequest) -> SetMaintenanceResponse by WorkloadServiceClient within REQUEST_LIMIT;
        set_secret(SetSecretRequest) -> SetSecretResponse by SecretServiceClient within REQUEST_LIMIT;
        delete_secret(DeleteSecretRequest) -> DeleteSecretResponse by SecretServiceClient within REQUEST_LIMIT;
    }

    /// A workload that a command follows. Asks again for a while if the agent is started again or the leader changes.
    pub async fn follow_workload(&self, name: &str) -> Result<v1::Workload, ClientError> {
        let began = Instant::now();
        loop {
            let answer = self.get_workload(v1::GetWorkloadRequest { name: name.to_owned() }).await;
            let may_pass = answer.as_ref().is_err_and(ClientError::is_without_answer);
            if !may_pass || began.elapsed() >= FOLLOWED_FOR {
                return answer.map(|answer| answer.workload.unwrap_or_default());
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }

    /// A status that may be old says so in its reasons.
    pub async fn get_status(
        &self,
        request: v1::GetStatusRequest,
    ) -> Result<v1::GetStatusResponse, ClientError> {
        let mut service = ClusterServiceClient::new(self.line()).max_decoding_message_size(MESSAGE_BYTES);
        self.respond_within(STATUS_LIMIT, service.get_status(request)).await.map(Response::into_inner)
    }

    /// Asks the connected agent to remove its own node from the cluster.
    pub async fn leave(&self, accept_loss: bool) -> Result<LeaveResponse, ClientError> {
        let mut service = PeerServiceClient::new(self.line());
        self.call_within(LEAVE_LIMIT, service.leave(LeaveRequest { accept_loss })).await
    }

    /// Streams events. With `follow` set, the stream ends only with an error.
    pub async fn watch_events(
        &self,
        request: v1::WatchEventsRequest,
    ) -> Result<impl Stream<Item = Result<v1::WatchEventsResponse, ClientError>> + use<>, ClientError> {
        let mut service = ClusterServiceClient::new(self.line()).max_decoding_message_size(MESSAGE_BYTES);
        let stream = self.call_within(REQUEST_LIMIT, service.watch_events(request)).await?;
        let client = self.clone();
        Ok(stream.map(move |item| item.map_err(|status| client.convert_error(&status))))
    }

    /// The backups of a ledger in a store that the agent reads.
    pub async fn list_stored_ledgers(
        &self,
        store: v1::LedgerStore,
    ) -> Result<v1::ListStoredLedgersResponse, ClientError> {
        let mut service = LedgerServiceClient::new(self.line());
        let request = v1::ListStoredLedgersRequest { store: Some(store) };
        self.call_within(STORE_LIMIT, service.list_stored_ledgers(request)).await
    }

    /// The file in one of these backups.
    pub async fn read_stored_ledger(
        &self,
        store: v1::LedgerStore,
        id: Option<String>,
    ) -> Result<Vec<u8>, ClientError> {
        let mut service = LedgerServiceClient::new(self.line());
        let request = v1::ReadStoredLedgerRequest { store: Some(store), id };
        let mut pieces = self.call_within(RESTORE_LIMIT, service.read_stored_ledger(request)).await?;
        let mut file = Vec::new();
        while let Some(message) =
            self.call_within(REQUEST_LIMIT, async { pieces.message().await.map(Response::new) }).await?
        {
            file.extend_from_slice(&message.piece);
        }
        Ok(file)
    }

    /// The content of the file with the whole ledger. Its checksum isn't checked yet.
    pub async fn save_ledger(&self, local: bool) -> Result<Vec<u8>, ClientError> {
        let mut service = LedgerServiceClient::new(self.line());
        let mut pieces =
            self.call_within(REQUEST_LIMIT, service.save_ledger(v1::SaveLedgerRequest { local })).await?;
        let mut file = Vec::new();
        // Each piece has a time limit of its own, since a large ledger takes a while.
        while let Some(message) =
            self.call_within(REQUEST_LIMIT, async { pieces.message().await.map(Response::new) }).await?
        {
            file.extend_from_slice(&message.piece);
        }
        Ok(file)
    }

    /// Restores the content of such a file, or only checks whether that is possible.
    pub async fn restore_ledger(
        &self,
        file: &[u8],
        dry_run: bool,
    ) -> Result<v1::RestoreLedgerResponse, ClientError> {
        let request = |piece: &[u8]| v1::RestoreLedgerRequest { piece: piece.to_vec(), dry_run };
        let pieces: Vec<v1::RestoreLedgerRequest> = file.chunks(PIECE_BYTES).map(request).collect();
        let mut service = LedgerServiceClient::new(self.line());
        let answer = service.restore_ledger(futures::stream::iter(pieces));
        self.call_within(RESTORE_LIMIT, answer).await
    }

    /// Streams the output of an instance.
    pub async fn stream_logs(
        &self,
        request: v1::StreamLogsRequest,
    ) -> Result<impl Stream<Item = Result<v1::StreamLogsResponse, ClientError>> + use<>, ClientError> {
        let mut service = WorkloadServiceClient::new(self.line()).max_decoding_message_size(MESSAGE_BYTES);
        let stream = self.call_within(REQUEST_LIMIT, service.stream_logs(request)).await?;
        let client = self.clone();
        Ok(stream.map(move |item| item.map_err(|status| client.convert_error(&status))))
    }

    pub async fn exec_command(
        &self,
        requests: BoxStream<'static, v1::ExecCommandRequest>,
    ) -> Result<impl Stream<Item = Result<v1::ExecCommandResponse, ClientError>> + use<>, ClientError> {
        let mut service = WorkloadServiceClient::new(self.line()).max_decoding_message_size(MESSAGE_BYTES);
        let stream = self.call_within(REQUEST_LIMIT, service.exec_command(requests)).await?;
        let client = self.clone();
        Ok(stream.map(move |item| item.map_err(|status| client.convert_error(&status))))
    }

    async fn call_within<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, ClientError> {
        let response = self.respond_within(limit, call).await?;
        if let Some(agent) = response.metadata().get(STALE_METADATA)
            && !self.has_noted_age.swap(true, Ordering::Relaxed)
        {
            let agent = clean(agent.to_str().unwrap_or("the agent"));
            eprintln!(
                "holdfast: {agent} can't reach the leader: this is what it knows by itself, and may be old"
            );
        }
        print_warnings(response.metadata());
        Ok(response.into_inner())
    }

    async fn respond_within<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<Response<T>, ClientError> {
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => Err(self.convert_error(&status)),
            Err(_) => Err(match self.large_packets_lost().await {
                Some(cause) => ClientError::of_connection(&self.address, cause),
                None => {
                    ClientError::no_answer(&self.address, format!("no response within {} s", limit.as_secs()))
                }
            }),
        }
    }

    /// Finds out whether large packets are lost on the way. Without TLS, that shows only once a large answer is missing.
    fn large_packets_lost(&self) -> BoxFuture<'_, Option<ConnectError>> {
        Box::pin(async {
            let is_local = self.address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
            match path_mtu::measure(self.connector.as_ref().filter(|_| !is_local)?, MEASURE_LIMIT).await {
                Measured::Limited(limit) => Some(ConnectError::from(limit)),
                Measured::AllPass | Measured::Unknown => None,
            }
        })
    }

    /// Converts a gRPC status: the agent's refusal, or the loss of the connection.
    fn convert_error(&self, status: &Status) -> ClientError {
        if let Some(cause) = self.reachability.cause(&self.address).filter(ConnectError::is_tls) {
            return ClientError::Tls { address: self.address.clone(), cause };
        }
        let info = status.get_details_error_info();
        let lost =
            matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal)
                && info.is_none()
                && std::error::Error::source(status).is_some();
        if lost {
            let cause = std::error::Error::source(status).map_or_else(String::new, root_cause);
            return ClientError::no_answer(&self.address, cause);
        }
        let reason = info.as_ref().and_then(|info| ErrorReason::from_word(&info.reason));
        let message = match status.message() {
            "" => format!(
                "the agent at {} refused the request without a reason ({:?})",
                self.address,
                status.code()
            ),
            message => message.to_owned(),
        };
        let message = match message.as_str() {
            // These are of the gRPC library.
            "Timeout expired" => "the agent gave no answer in time; see `holdfast status`".to_owned(),
            text if text.contains("message length too large") => {
                format!("the request or its answer has more than {} MiB; divide it", MESSAGE_BYTES >> 20)
            }
            _ => message,
        };
        // The agent's own message comes first. The hint is for errors in which the agent can't give one.
        let hint = match status.code() {
            Code::Unimplemented => {
                "; the agent and this command have different versions: update the older one"
            }
            _ => "",
        };
        let fields = info.iter().flat_map(|info| info.metadata.clone()).collect();
        let word = info.map(|info| info.reason);
        ClientError::Refused { code: status.code(), reason, word, message, hint: hint.into(), fields }
    }
}

/// The innermost cause: the outer ones only say that something failed.
fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    // Bounded, in case the causes form a cycle.
    for _ in 0..16 {
        match cause.source() {
            Some(inner) => cause = inner,
            None => break,
        }
    }
    cause.to_string()
}
