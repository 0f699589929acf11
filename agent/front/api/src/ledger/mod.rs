//! `LedgerService`: the ledger as a file, and its regular backups. restore.rs restores such a file.

mod restore;
mod schedule;
mod store;

use crate::{
    backend::Backend,
    errors,
    request::{
        action::replacing,
        call::Call,
        change::identify,
        leader::{Api, client},
    },
    view::backup,
};
use cluster_core::{
    ledger::{BackupSpec, Body},
    text::catalogue::requests,
};
use futures::stream::{BoxStream, Stream, StreamExt as _, unfold};
use holdfast_access::credential::Credential;
use holdfast_common::clock;
use holdfast_config::convert::FromWire as _;
use holdfast_proto::v1::{
    self, ledger_service_client::LedgerServiceClient, ledger_service_server::LedgerService,
};
use holdfast_transport::unread::Buffered;
use holdfast_workload::{
    backups,
    data::{self, Here},
};
use std::sync::Arc;
use store::Store;
use tokio::time;
use tonic::{Code, Request, Response, Status, Streaming, transport::Channel};

/// The most bytes of the file in one message.
const PIECE_BYTES: usize = 256 * 1024;

pub struct LedgerApi(pub Api);

type Pieces = BoxStream<'static, Result<v1::SaveLedgerResponse, Status>>;
type StoredPieces = BoxStream<'static, Result<v1::ReadStoredLedgerResponse, Status>>;

#[tonic::async_trait]
impl LedgerService for LedgerApi {
    type SaveLedgerStream = Pieces;
    type ReadStoredLedgerStream = StoredPieces;

    async fn save_ledger(&self, request: Request<v1::SaveLedgerRequest>) -> Result<Response<Pieces>, Status> {
        if request.get_ref().local {
            let (pieces, size) = self.save_for(&Call::of(&request, &self.0.backend)).await?;
            return Ok(buffered(Response::new(pieces), size));
        }
        let handle = async |call: Call, _: v1::SaveLedgerRequest| {
            self.0.confirm(&call).await?;
            self.save_for(&call).await
        };
        let forward = |channel, request| async move {
            let answer = at(channel).save_ledger(request).await?;
            Ok(answer.map(|pieces| (pieces.boxed(), Buffered(0))))
        };
        let response = self.0.through_leader(request, forward, handle).await?;
        let &(_, size) = response.get_ref();
        Ok(buffered(response.map(|(pieces, _)| pieces), size))
    }

    /// Any agent does this: it writes the entries through the leader.
    async fn restore_ledger(
        &self,
        request: Request<Streaming<v1::RestoreLedgerRequest>>,
    ) -> Result<Response<v1::RestoreLedgerResponse>, Status> {
        let call = Call::of(&request, &self.0.backend);
        let credential = request.extensions().get::<Credential>().cloned();
        restore::restore(&self.0, &call, credential, request.into_inner()).await.map(Response::new)
    }

    async fn cancel_ledger_restore(
        &self,
        request: Request<v1::CancelLedgerRestoreRequest>,
    ) -> Result<Response<v1::CancelLedgerRestoreResponse>, Status> {
        let mut call = Call::of(&request, &self.0.backend);
        identify(&mut call, &mut request.into_inner())?;
        self.0.write(&call, || Ok(Body::LedgerRestoreCancelled { restore: None })).await?;
        Ok(Response::new(v1::CancelLedgerRestoreResponse {}))
    }

    async fn set_ledger_backup(
        &self,
        request: Request<v1::SetLedgerBackupRequest>,
    ) -> Result<Response<v1::SetLedgerBackupResponse>, Status> {
        let mut call = Call::of(&request, &self.0.backend);
        let mut message = request.into_inner();
        identify(&mut call, &mut message)?;
        let wrong = |why: String| errors::invalid("INVALID_BACKUP", format!("the ledger's backup: {why}"));
        let backup = message
            .backup
            .as_ref()
            .map(BackupSpec::from_wire)
            .transpose()
            .map_err(|why| wrong(why.to_string()))?;
        if backup.as_ref().is_some_and(|backup| backup.before.is_some() || backup.after.is_some()) {
            return Err(wrong("it can't have hooks".to_owned()));
        }
        // Any agent handles this request, and its ledger may lack the last change.
        let respond = self.0.catch_up(&call).await;
        let backup = self
            .0
            .backend
            .read(|ledger| backup.map(|asked| schedule::complete(ledger, asked)).transpose())?;
        let action = self.0.action(&call, |ledger| {
            replacing(ledger.backup.as_ref().map(|known| &known.spec), backup.as_ref())
        });
        self.0.write(&call, || Ok(Body::LedgerBackupSet { backup: backup.clone() })).await?;
        Ok(respond(v1::SetLedgerBackupResponse { action }))
    }

    async fn list_stored_ledgers(
        &self,
        request: Request<v1::ListStoredLedgersRequest>,
    ) -> Result<Response<v1::ListStoredLedgersResponse>, Status> {
        let store = Store::of(&self.0.backend, request.into_inner().store)?;
        let backups = store.list().await?.iter().map(|found| backup("", 0, found)).collect();
        Ok(Response::new(v1::ListStoredLedgersResponse { backups }))
    }

    async fn read_stored_ledger(
        &self,
        request: Request<v1::ReadStoredLedgerRequest>,
    ) -> Result<Response<StoredPieces>, Status> {
        let call = Call::of(&request, &self.0.backend);
        let v1::ReadStoredLedgerRequest { store, id } = request.into_inner();
        let file = Store::of(&self.0.backend, store)?.read(id.as_deref()).await?;
        self.0.record(&call, "ledger", requests::LEDGER_BACKUP_READ.text()).await;
        let size = Buffered(file.len());
        let pieces = pieces(file).map(|piece| Ok(v1::ReadStoredLedgerResponse { piece }));
        Ok(buffered(Response::new(pieces.boxed()), size))
    }

    /// Read by the leader, which must be able to use the store in any case.
    async fn list_ledger_backups(
        &self,
        request: Request<v1::ListLedgerBackupsRequest>,
    ) -> Result<Response<v1::ListLedgerBackupsResponse>, Status> {
        let handle = async |call: Call, _: v1::ListLedgerBackupsRequest| {
            self.0.confirm(&call).await?;
            list(&self.0, &call).await
        };
        let forward = |channel, request| async move { at(channel).list_ledger_backups(request).await };
        self.0.through_leader(request, forward, handle).await
    }
}

impl LedgerApi {
    /// The copy has the secrets of workloads and channels, so the audit trail names the caller.
    async fn save_for(&self, call: &Call) -> Result<(Pieces, Buffered), Status> {
        let pieces = save(&self.0.backend).await?;
        self.0.record(call, "ledger", requests::LEDGER_SAVED.text()).await;
        Ok(pieces)
    }
}

fn at(channel: Channel) -> LedgerServiceClient<Channel> {
    client!(LedgerServiceClient<Channel>, channel)
}

/// The file with this agent's ledger, in pieces.
async fn save(backend: &Arc<Backend>) -> Result<(Pieces, Buffered), Status> {
    let backend = Arc::clone(backend);
    let encode = move || {
        backend.read(|ledger| {
            ledger
                .cluster
                .as_ref()
                .map(|_| holdfast_ledger_file::encode(&ledger.without_own_passwords(), clock::wall()))
        })
    };
    // It may take a while, and the agent's runtime has one thread.
    let file = tokio::task::spawn_blocking(encode).await;
    let file = file.map_err(|error| errors::status(Code::Internal, "NOT_SAVED", error.to_string()))?;
    let file = file.ok_or_else(|| {
        let text = "this agent hasn't founded or joined a cluster yet, so it has no ledger to save";
        errors::status(Code::FailedPrecondition, "NOT_FOUNDED", text)
    })?;
    let size = Buffered(file.len());
    Ok((pieces(file).map(|piece| Ok(v1::SaveLedgerResponse { piece })).boxed(), size))
}

/// Counts the file behind a stream towards the limit of unread answers.
fn buffered<T>(mut response: Response<T>, size: Buffered) -> Response<T> {
    response.extensions_mut().insert(size);
    response
}

fn pieces(file: Vec<u8>) -> impl Stream<Item = Vec<u8>> + Send {
    unfold((file, 0), |(file, from)| async move {
        let to = file.len().min(from + PIECE_BYTES);
        let piece = file[from..to].to_vec();
        (!piece.is_empty()).then_some((piece, (file, to)))
    })
}

async fn list(api: &Api, call: &Call) -> Result<v1::ListLedgerBackupsResponse, Status> {
    let here = Here::from(&api.backend.identity);
    let found = api
        .backend
        .read(|ledger| ledger.backup.clone().zip(data::of_ledger(ledger, "/ledger".to_owned(), here)));
    let Some((set, settings)) = found else { return Ok(v1::ListLedgerBackupsResponse::default()) };
    let BackupSpec { to, every_ms, keep, .. } = &set.spec;
    let unreadable = |why: &str| {
        let text = format!("{} can't read the ledger's backups: {why}", api.backend.identity.name);
        errors::status(Code::Unavailable, "BACKUPS_UNREADABLE", text)
    };
    let read = time::timeout(call.remaining(), backups::list(&api.backend.exe, &settings)).await;
    let all = read
        .map_err(|_| unreadable("the store takes too long to answer"))?
        .map_err(|why| unreadable(&why))?;
    Ok(v1::ListLedgerBackupsResponse {
        to: to.clone(),
        every_ms: *every_ms,
        keep: *keep,
        error: set.status.error.map(String::from),
        backups: all.iter().map(|found| backup("", 0, found)).collect(),
    })
}
