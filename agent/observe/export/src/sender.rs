//! Sends what a source has to one receiver, in order, for as long as the agent runs.
//!
//! Nothing else waits for a sender. Its source keeps the records until they were sent.

use crate::{Answer, Counters, Export, Reason, Receiver, Record, SendError};
use cluster_core::text::{Text, catalogue::delivery};
use holdfast_common::clock;
use std::{future::Future, time::Duration};
use tokio::time::{sleep, timeout};

/// The most records in one batch.
pub const BATCH_RECORDS: usize = 500;
/// A batch isn't made longer once its messages have so many bytes.
pub const BATCH_BYTES: usize = 1024 * 1024;
/// The time limit of a batch, whatever the receiver does. Each step has the export's own limit.
const BATCH_WITHIN: Duration = Duration::from_secs(300);
/// How many records in a row are given up before it must be shown again that the receiver takes others.
const GIVEN_UP_MAX: usize = 20;
/// How far behind a refused record another one is tried, in turns: often several records in a row have the same fault.
const TRIED_AFTER: [usize; 3] = [50, BATCH_RECORDS, 2];
/// After so many failures in a row, fewer records are sent at once: together they may be too long for the receiver, or one
/// of them may make it fail.
const DIVIDED_AFTER: u32 = 4;
/// The pause after the first failure. It doubles with each further one.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The longest pause that a receiver can ask for.
const AFTER_MAX: Duration = Duration::from_secs(300);

/// Records in their order, and what `Source::done` needs to know of them.
pub struct Batch<M> {
    pub records: Vec<Record>,
    pub mark: M,
}

pub trait Source: Send {
    type Mark: Send;

    /// Waits until there are records, and returns the oldest, `most` at most. Returns the same ones again until `done`.
    fn next(&mut self, most: usize) -> impl Future<Output = Batch<Self::Mark>> + Send;

    /// The records of this batch aren't needed any more.
    fn done(&mut self, mark: Self::Mark);
}

pub async fn run(export: &Export, source: impl Source, counters: &Counters) {
    tokio::select! {
        () = run_with(PAUSE, export, source, counters) => {}
        () = counters.log_losses(&export.name) => {}
    }
}

/// `first_pause`: that after the first failure.
async fn run_with(first_pause: Duration, export: &Export, mut source: impl Source, counters: &Counters) {
    let mut receiver = None;
    let (mut most, mut pause) = (BATCH_RECORDS, first_pause);
    let mut failures = 0;
    // Whether the receiver has taken another record since the first one failed.
    let mut others_pass = false;
    // How many refused records may still be given up. If the receiver takes nothing, the fault isn't in the records.
    let mut may_give_up = 0;
    let mut tried_after = TRIED_AFTER.into_iter().cycle();
    loop {
        let batch = source.next(most).await;
        let count = batch.records.len();
        let attempt = attempt(export, &mut receiver, &batch.records);
        let result = timeout(BATCH_WITHIN, attempt)
            .await
            .unwrap_or_else(|_| Err(SendError::unavailable(delivery::RECORDS_TIMEOUT.text())));
        let error = match result {
            Ok(Answer { refused, reason }) if refused < count => {
                may_give_up = GIVEN_UP_MAX;
                (most, pause) = ((most * 2).min(BATCH_RECORDS), first_pause);
                (failures, others_pass) = (0, false);
                note_success(export, counters, count.saturating_sub(refused), refused, &reason);
                source.done(batch.mark);
                continue;
            }
            Ok(Answer { reason, .. }) => SendError::refusal(reason),
            Err(error) => error,
        };
        let error = match error {
            error if error.is_refusal && count > 1 => {
                tracing::debug!(export = export.name, %error, count, "refused; fewer records are sent at once");
                (most, receiver) = (count / 2, None);
                continue;
            }
            error
                if error.is_refusal
                    && (may_give_up > 0
                        || takes_another(export, &mut source, tried_after.next().unwrap_or(2)).await) =>
            {
                may_give_up = if may_give_up > 0 { may_give_up - 1 } else { GIVEN_UP_MAX };
                counters.add_loss(clock::wall(), Reason::Refused, 1, error.reason);
                source.done(batch.mark);
                receiver = None;
                continue;
            }
            error => error,
        };
        receiver = None;
        failures += 1;
        if failures >= DIVIDED_AFTER && count > 1 {
            most = count / 2;
        } else if failures >= DIVIDED_AFTER && others_pass {
            others_pass = false;
            counters.add_loss(clock::wall(), Reason::Refused, 1, error.reason);
            source.done(batch.mark);
            continue;
        } else if failures >= DIVIDED_AFTER {
            others_pass = takes_another(export, &mut source, tried_after.next().unwrap_or(2)).await;
            if others_pass {
                // Once more: the receiver may have come back only now.
                continue;
            }
        }
        note_trouble(export, counters, &error);
        let asked = error.after.unwrap_or_default().min(AFTER_MAX);
        // Many agents that lost the same receiver don't come back at the same moment.
        let jitter = rand::random_range(0.5..1.0);
        sleep(pause.mul_f64(jitter).max(asked)).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Whether the receiver takes a later record, although it refuses the first one. Then the fault isn't in the settings.
/// The later record is sent again in its turn, with the same id.
async fn takes_another(export: &Export, source: &mut impl Source, after: usize) -> bool {
    // There may be no other one for a long time.
    let Ok(batch) = timeout(PAUSE, source.next(after)).await else { return false };
    let Some(later) = batch.records.get(1..).and_then(<[Record]>::last) else { return false };
    let answer = timeout(BATCH_WITHIN, attempt(export, &mut None, core::slice::from_ref(later))).await;
    matches!(answer, Ok(Ok(Answer { refused: 0, .. })))
}

async fn attempt(
    export: &Export,
    receiver: &mut Option<Box<dyn Receiver>>,
    records: &[Record],
) -> Result<Answer, SendError> {
    let receiver = match receiver {
        Some(receiver) => receiver,
        None => receiver.insert(export.receiver().await?),
    };
    receiver.send(records).await
}

/// Sends one record, for `holdfast export test`.
///
/// # Errors
/// The receiver didn't take it.
pub async fn send_once(export: &Export, record: Record) -> Result<(), SendError> {
    let answer = attempt(export, &mut None, &[record]).await?;
    if answer.refused > 0 { Err(SendError::refusal(answer.reason)) } else { Ok(()) }
}

fn note_success(export: &Export, counters: &Counters, sent: usize, refused: usize, reason: &Text) {
    let now = clock::wall();
    let trouble = counters.change(|numbers| {
        numbers.sent += sent as u64;
        numbers.last_success = Some(now);
        numbers.trouble.take()
    });
    if trouble.is_some() {
        tracing::info!(export = export.name, "records are sent again");
    }
    if refused > 0 {
        counters.add_loss(now, Reason::Refused, refused as u64, reason.to_owned());
    }
}

fn note_trouble(export: &Export, counters: &Counters, error: &SendError) {
    let began = counters.change(|numbers| {
        let since = numbers.trouble.take().map(|(since, _)| since);
        numbers.trouble = Some((since.unwrap_or_else(clock::wall), error.reason.clone()));
        since.is_none()
    });
    if began {
        tracing::warn!(export = export.name, %error, "nothing can be sent now; the records wait");
    } else {
        tracing::debug!(export = export.name, %error, "nothing can be sent yet");
    }
}

#[cfg(test)]
#[path = "sender_tests.rs"]
mod tests;
