//! Writes this node's reports about instances to the ledger, in their order.
//!
//! The end of a generation is on this node's disk before it is reported. It is recorded at once, however long earlier
//! reports wait for a leader. Otherwise the next agent would start a job again that completed during a cut.

use super::{REPORTS_QUEUED, StoredPlacements, ended::EndedGenerations};
use crate::input::Input;
use cluster_core::{
    ids::{Generation, RequestId},
    ledger::{Body, Reply, Report},
};
use holdfast_common::StorageError;
use holdfast_node::{propose::Proposer, raft::RaftHandle as _};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// Pause between two attempts to write a report while there is no leader.
const REPORT_AGAIN: Duration = Duration::from_millis(100);

/// A report that a generation has ended.
struct End<'a> {
    workload: &'a str,
    index: u32,
    generation: Generation,
    is_completed: bool,
}

impl<'a> End<'a> {
    fn of(body: &'a Body) -> Option<Self> {
        let Body::InstanceReported { workload, index, generation, report, .. } = body else { return None };
        let is_completed = *report == Report::Completed;
        (is_completed || matches!(report, Report::Ended { .. } | Report::GaveUp { .. })).then_some(Self {
            workload,
            index: *index,
            generation: *generation,
            is_completed,
        })
    }
}

pub async fn run(
    proposer: Arc<Proposer>,
    name: String,
    (ended, stored): (EndedGenerations, StoredPlacements),
    inputs: mpsc::Sender<Input>,
    reports: mpsc::Receiver<Body>,
) {
    let (recorded, to_propose) = mpsc::channel(REPORTS_QUEUED);
    let record = async {
        if let Err(error) = record_ends(&ended, &stored, reports, recorded).await {
            let _stopping = inputs.send(Input::Fatal(error.to_string())).await;
        }
    };
    tokio::join!(record, propose_all(&proposer, format!("node:{name}"), &ended, to_propose));
}

/// Makes sure that no later agent starts a generation that has ended, and passes each report on.
async fn record_ends(
    ended: &EndedGenerations,
    stored: &StoredPlacements,
    mut reports: mpsc::Receiver<Body>,
    recorded: mpsc::Sender<Body>,
) -> Result<(), StorageError> {
    while let Some(body) = reports.recv().await {
        if let Some(End { workload, index, generation, is_completed }) = End::of(&body) {
            ended.note(workload, index, generation, is_completed).await?;
            stored.end(workload, index, generation).await?;
        }
        let _stopping = recorded.send(body).await;
    }
    Ok(())
}

/// Proposes each report until it is accepted or rejected.
async fn propose_all(
    proposer: &Proposer,
    actor: String,
    ended: &EndedGenerations,
    mut reports: mpsc::Receiver<Body>,
) {
    while let Some(body) = reports.recv().await {
        let request = RequestId(rand::random());
        loop {
            match proposer.propose(actor.clone().into(), request, body.clone()).await {
                Ok((_, Reply::Rejected(why))) => {
                    tracing::debug!(%why, ?body, "the ledger rejected a report");
                    break;
                }
                Ok(_) => break,
                Err(error) => {
                    tracing::debug!(%error, "a report isn't written yet");
                    tokio::time::sleep(REPORT_AGAIN).await;
                }
            }
        }
        if let Some(end) = End::of(&body) {
            ended.remove(end.workload, end.index, end.generation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::{InstanceId, NodeId};

    #[tokio::test]
    async fn ends_are_recorded_while_earlier_reports_wait_for_a_leader() {
        let dir = tempfile::tempdir().unwrap();
        let (ended, stored) =
            (EndedGenerations::open(dir.path()).unwrap(), StoredPlacements::open(dir.path()));
        let ((reporter, reports), (recorded, _nobody_reads)) = (mpsc::channel(8), mpsc::channel(8));
        let all =
            [("web", Report::Starting), ("db", Report::Ended { exit: None }), ("job", Report::Completed)];
        for (name, report) in all {
            let (node, workload, generation, instance) =
                (NodeId(1), name.to_owned(), Generation(7), InstanceId(1));
            let body = Body::InstanceReported { node, workload, index: 0, generation, instance, report };
            reporter.send(body).await.unwrap();
        }
        drop(reporter);
        record_ends(&ended, &stored, reports, recorded).await.unwrap();
        let next = EndedGenerations::open(dir.path()).unwrap();
        let known = |name: &str| {
            next.all().get(&(name.to_owned(), 0)).map(|end| (end.generation.0, end.is_completed))
        };
        assert_eq!(["web", "db", "job"].map(known), [None, Some((7, false)), Some((7, true))]);
    }
}
