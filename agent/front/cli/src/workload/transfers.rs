//! Says how long copies of data take: the stop that an adoption would need, and the progress of adoptions, catch-ups and
//! restores.

use crate::{
    client::CliClient,
    text::{or_dash, span},
};
use holdfast_common::size::{part, size};
use holdfast_proto::v1::{ListTransfersRequest, StopEstimate, Transfer, TransferKind, Workload};
use std::time::{Duration, Instant};

/// The pause between two reports is a tenth of the wait so far, within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Prints the progress while a command waits.
pub struct Reporter {
    began: Instant,
    next: Instant,
}

impl Reporter {
    pub fn start() -> Self {
        let began = Instant::now();
        Self { began, next: began + PAUSE_MIN }
    }

    /// Returns whether it has printed anything.
    pub async fn report(&mut self, client: &CliClient, workload: &Workload) -> bool {
        if Instant::now() < self.next {
            return false;
        }
        let lines = lines(client, workload).await;
        lines.iter().for_each(|line| eprintln!("{line}"));
        self.next = Instant::now() + (self.began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX);
        !lines.is_empty()
    }
}

/// One line for each transfer. An error must not fail the command.
pub async fn lines(client: &CliClient, workload: &Workload) -> Vec<String> {
    let has_data = workload.spec.as_ref().is_some_and(|spec| spec.data.is_some());
    if !has_data && workload.database.is_none() {
        return Vec::new();
    }
    let request = ListTransfersRequest { name: workload.name.clone(), local: false };
    client.list_transfers(request).await.unwrap_or_default().transfers.iter().map(describe).collect()
}

fn describe(transfer: &Transfer) -> String {
    let activity = match transfer.kind() {
        TransferKind::Adoption => "Copying the data into the volume",
        TransferKind::LastPass => "Copying the last changes into the volume",
        TransferKind::CatchUp => "Catching up the copy",
        TransferKind::Restore => "Downloading the snapshot",
        TransferKind::Unspecified => "Copying data",
    };
    let (done, total) = (transfer.done_bytes, transfer.total_bytes);
    let amount = if total == 0 { format!("{} so far", size(done)) } else { part(done.min(total), total) };
    let rest = match transfer.remaining_ms {
        Some(ms) => format!("about {} left", rough_span(ms)),
        None if total > 0 && done >= total => "finishing".to_owned(),
        None => "remaining time unknown".to_owned(),
    };
    format!("{activity} on {}: {amount}, {rest}", or_dash(&transfer.node))
}

/// The note of a dry run.
pub fn describe_stop(estimate: &StopEstimate) -> String {
    let node = or_dash(&estimate.node);
    let Some(ms) = estimate.last_pass_ms else {
        let why = or_dash(estimate.problem.as_deref().unwrap_or_default());
        return format!(
            "warning: it is unknown how long an adoption on {node} would stop the service: {why}"
        );
    };
    let (time, entries, compared) = (rough_span(ms), estimate.entries, size(estimate.compared_bytes));
    let (bound, files) = match estimate.lower_bound {
        true => ("at least", format!("there was only time to examine {entries} files")),
        false => ("about", format!("files to check: {entries}")),
    };
    format!(
        "the adoption on {node} would stop the service for {bound} {time}, plus the time of a restart ({files}; \
         {compared} to compare)"
    )
}

/// Rounded up to whole seconds, and to whole minutes from two minutes on.
fn rough_span(ms: u64) -> String {
    let step = if ms < 120_000 { 1_000 } else { 60_000 };
    span(ms.div_ceil(step).max(1).saturating_mul(step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_says_what_is_unknown() {
        let line = |done_bytes, total_bytes, remaining_ms| {
            let kind = TransferKind::CatchUp.into();
            describe(&Transfer { node: "n2".into(), kind, done_bytes, total_bytes, remaining_ms })
        };
        assert_eq!(
            line(1 << 30, 4 << 30, Some(130_000)),
            "Catching up the copy on n2: 1.0 of 4.0 GiB, about 3 min left"
        );
        assert!(line(0, 4 << 30, None).ends_with(": 0.0 of 4.0 GiB, remaining time unknown"));
        assert!(line(5 << 30, 4 << 30, None).ends_with(": 4.0 of 4.0 GiB, finishing"));
        assert!(line(1 << 30, 0, None).ends_with(": 1.0 GiB so far, remaining time unknown"));
    }

    #[test]
    fn a_stop_is_an_estimate_or_a_lower_bound_or_unknown() {
        let unknown =
            StopEstimate { node: "n1".into(), problem: Some("no answer".into()), ..Default::default() };
        assert!(describe_stop(&unknown).ends_with("an adoption on n1 would stop the service: no answer"));
        let known = StopEstimate { last_pass_ms: Some(2_300), problem: None, ..unknown };
        assert!(describe_stop(&known).contains("for about 3 s,"));
        assert!(describe_stop(&StopEstimate { lower_bound: true, ..known }).contains("for at least 3 s,"));
    }
}
