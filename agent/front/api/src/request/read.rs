//! Answers reads from this agent's ledger, once that is known to be current. The leader confirms it.

use super::{
    call::Call,
    leader::{ASK_AGAIN, Api, too_slow},
};
use crate::{errors, view::ApiView};
use cluster_core::ledger::Ledger;
use holdfast_common::limits::LEADER_WAIT;
use holdfast_node::{
    raft::{ConfirmedRead, ReadError},
    snapshot::ClusterSnapshot,
};
use holdfast_peer::read_index::LeaderReport;
use holdfast_proto::{STALE_METADATA, v1};
use prost::{Message as _, bytes::Bytes};
use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time;
use tonic::{Code, Request, Response, Status};

/// How long the dashboard waits for a change that another agent has written.
const SHOWN_APPLIED_WITHIN: Duration = Duration::from_secs(1);

/// What the answers of one agent share.
#[derive(Default)]
pub struct Answers {
    /// The newest entry that an answer of the leader contained, which this agent has passed on. An answer that may be old
    /// must not be older.
    shown: AtomicU64,
    /// The view of the cluster with the leader's report, and both of which it was made.
    merged: Mutex<Option<Merged>>,
    status: Mutex<Option<KnownStatus>>,
}

type Merged = (Arc<ClusterSnapshot>, Arc<LeaderReport>, Arc<ClusterSnapshot>);

/// A status, and the state of which it was made.
struct KnownStatus {
    applied: u64,
    live: Arc<ClusterSnapshot>,
    status: Bytes,
}

impl Answers {
    pub fn note_shown(&self, entry: u64) {
        self.shown.fetch_max(entry, Ordering::Relaxed);
    }
}

/// The state from which a request is answered.
#[derive(Clone)]
pub struct Reading<'a> {
    api: &'a Api,
    pub live: Arc<ClusterSnapshot>,
    /// The remaining time of a drill, if the leader says so.
    pub drill: Option<Duration>,
    /// The leader hasn't confirmed that the state is current.
    pub stale: bool,
}

impl Reading<'_> {
    /// Reads the state. The closure must not block.
    pub fn view<R>(&self, f: impl FnOnce(&ApiView<'_>) -> R) -> R {
        self.api.with_view_of(&self.live, f)
    }

    /// Whether an answer of this agent has shown a newer state already.
    pub fn is_behind(&self) -> bool {
        let applied = self.api.backend.read(|ledger| ledger.applied.index);
        self.stale && applied < self.api.backend.answers.shown.load(Ordering::Relaxed)
    }

    /// The encoded status. It is made once for each state, because it costs much in a large cluster.
    pub fn status(&self, finish: impl Fn(&mut v1::GetStatusResponse)) -> Bytes {
        let make = || {
            let mut status = if self.is_behind() {
                let ledger = Ledger::new();
                let mut status = self.view(|view| ApiView { ledger: &ledger, ..*view }.status(false));
                status.nodes.clear();
                status
            } else {
                self.view(|view| view.status(!self.stale))
            };
            status.nodes.iter_mut().for_each(|node| node.stale = self.stale);
            finish(&mut status);
            Bytes::from(status.encode_to_vec())
        };
        if self.stale || self.drill.is_some() {
            return make();
        }
        // The others wait meanwhile, instead of doing the same work.
        let mut known = self.api.backend.answers.status.lock().unwrap_or_else(PoisonError::into_inner);
        let applied = self.api.backend.read(|ledger| ledger.applied.index);
        if let Some(known) = &*known
            && known.applied == applied
            && Arc::ptr_eq(&known.live, &self.live)
        {
            return known.status.clone();
        }
        let status = make();
        *known = Some(KnownStatus { applied, live: self.live.clone(), status: status.clone() });
        status
    }
}

impl Api {
    /// Answers a request from this agent's ledger, with everything that was committed before.
    pub async fn read<Q, A>(
        &self,
        request: Request<Q>,
        answer: impl FnOnce(&Reading<'_>, &Call, Q) -> Result<A, Status> + Send,
    ) -> Result<Response<A>, Status> {
        Call::check_origin(&request, &self.backend)?;
        let call = Call::of(&request, &self.backend);
        let read = self.confirm_within(&call, LEADER_WAIT).await?;
        answer(&self.reading(read), &call, request.into_inner()).map(Response::new)
    }

    /// As [`Api::read`]. If the leader doesn't confirm the state in time, the answer may be old, and says so.
    pub async fn read_or_stale<Q, A>(
        &self,
        request: Request<Q>,
        answer: impl FnOnce(&Reading<'_>, Q) -> Result<A, Status> + Send,
    ) -> Result<Response<A>, Status> {
        Call::check_origin(&request, &self.backend)?;
        let mut call = Call::of(&request, &self.backend);
        self.limit_for_stale(&mut call);
        let message = request.into_inner();
        match self.confirm_within(&call, Duration::ZERO).await {
            Ok(read) => answer(&self.reading(read), message).map(Response::new),
            Err(_) => answer(&self.stale_reading(), message).map(|answer| self.mark_stale(answer)),
        }
    }

    /// For answers that rest on this agent's ledger in any case. Waits until the ledger is current, if the leader can be
    /// reached. Returns what makes the response, with a mark if it may be old.
    pub async fn catch_up<A>(&self, call: &Call) -> impl FnOnce(A) -> Response<A> + use<'_, A> {
        let is_forwarded = call.hops > 0;
        let mut call = call.clone();
        self.limit_for_stale(&mut call);
        let stale = !is_forwarded && self.confirm_within(&call, Duration::ZERO).await.is_err();
        move |answer| if stale { self.mark_stale(answer) } else { Response::new(answer) }
    }

    /// A response with the mark that it may be old.
    fn mark_stale<A>(&self, answer: A) -> Response<A> {
        let (mut response, me) = (Response::new(answer), &self.backend.identity);
        // A name that isn't valid in a header is replaced by the id.
        if let Ok(name) = me.name.as_bytes().try_into().or_else(|_| me.node.to_string().parse()) {
            response.metadata_mut().insert(STALE_METADATA, name);
        }
        response
    }

    /// Waits for a while until this agent's ledger contains what its answers have shown.
    pub async fn apply_shown(&self) {
        let shown = self.backend.answers.shown.load(Ordering::Relaxed);
        let mut applied = self.backend.applied.clone();
        let _ = time::timeout(SHOWN_APPLIED_WITHIN, applied.wait_for(|applied| *applied >= shown)).await;
    }

    /// Returns once this agent's ledger has everything that was committed before this call.
    pub async fn confirm(&self, call: &Call) -> Result<(), Status> {
        self.confirm_within(call, LEADER_WAIT).await.map(drop)
    }

    /// `leaderless`: how long to go on without a leader that can be reached.
    async fn confirm_within(&self, call: &Call, leaderless: Duration) -> Result<ConfirmedRead, Status> {
        let remaining = call.remaining();
        let give_up_at = time::Instant::now() + leaderless;
        loop {
            let confirmed = time::timeout_at(call.deadline, self.backend.raft.confirm_read()).await;
            let failed = match confirmed {
                Ok(Ok(read)) => return Ok(read),
                Ok(Err(error)) => self.read_error(&error),
                Err(_) => return Err(too_slow(remaining)),
            };
            // A leader that was elected just now can't lead yet.
            let is_awaited = self.live().leader.is_some() && errors::met_no_leader(&failed);
            let until = if is_awaited { call.deadline } else { give_up_at.min(call.deadline) };
            if time::Instant::now() + ASK_AGAIN >= until {
                return Err(failed);
            }
            let mut live = self.backend.live.clone();
            live.mark_unchanged();
            let _ = time::timeout(ASK_AGAIN, live.changed()).await;
        }
    }

    fn read_error(&self, error: &ReadError) -> Status {
        match error {
            ReadError::NoLeader(_) => errors::no_leader(),
            ReadError::Unreachable { leader, address, why } => {
                errors::leader_unreachable(&self.with_view(|view| view.name(*leader)), address, why)
            }
            ReadError::Refused(_) => errors::status(Code::PermissionDenied, "REFUSED", error.to_string()),
        }
    }

    fn reading(&self, read: ConfirmedRead) -> Reading<'_> {
        let live = self.live();
        let live = match read.report {
            Some(report) => self.merge(live, report),
            None => live,
        };
        Reading { api: self, live, drill: read.drill, stale: false }
    }

    fn stale_reading(&self) -> Reading<'_> {
        Reading { api: self, live: self.live(), drill: None, stale: true }
    }

    /// The view of the cluster with what the leader reports. It is made once for each report.
    fn merge(&self, live: Arc<ClusterSnapshot>, report: Arc<LeaderReport>) -> Arc<ClusterSnapshot> {
        let mut known = self.backend.answers.merged.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((own, leaders, merged)) = &*known
            && Arc::ptr_eq(own, &live)
            && Arc::ptr_eq(leaders, &report)
        {
            return merged.clone();
        }
        let merged = Arc::new(live.with_report(&report));
        *known = Some((live, report, merged.clone()));
        merged
    }

    fn limit_for_stale(&self, call: &mut Call) {
        // Includes the time in which the leader asks a quorum.
        let within = self.backend.timing.answer_within * 3 / 2;
        call.deadline = call.deadline.min(time::Instant::now() + within);
    }
}
