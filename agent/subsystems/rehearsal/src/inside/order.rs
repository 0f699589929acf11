//! Starts the workloads of a sandbox together. One that exits is started again, as after a real failover, as long as it may
//! only have come before another one.

use super::attempt::{Failure, Instance, Stage};
use crate::plan::Member;
use futures::future::join_all;
use std::{collections::BTreeSet, time::Duration};
use tokio::{sync::watch, time::Instant};

/// How long all workloads must stay healthy. That is also the time after which a recovery counts.
const STAYS_HEALTHY_FOR: Duration = Duration::from_secs(5);

pub struct Times {
    pub own_ms: u64,
    pub since_first_start_ms: u64,
}

#[derive(Default)]
struct Progress {
    healthy: BTreeSet<String>,
    /// The workloads that try nothing until another one is healthy.
    waiting: BTreeSet<String>,
}

/// A workload that waited in vain for its `after` has no result.
pub async fn run_all<'s>(
    stage: &'s Stage<'s>,
    members: &'s [Member],
) -> Vec<(String, Result<Times, Failure>)> {
    let (began, progress) = (Instant::now(), watch::Sender::new(Progress::default()));
    let begin = async |member: &'s Member| {
        let mut may_restart = member.spec.recovery.restart_attempts > 0;
        let result = start(stage, members, member, &progress, &mut may_restart).await?;
        Some((member, result, may_restart))
    };
    let started = join_all(members.iter().map(begin)).await;
    let finish = async |(member, result, may_restart): (&'s Member, Result<Instance<'s>, Failure>, bool)| {
        let stay_healthy = async {
            let mut instance = result?;
            match instance.stay_healthy(STAYS_HEALTHY_FOR).await {
                // A workload without checks is healthy before it has really started.
                Err(failure) if failure.has_exited && may_restart => {
                    instance = stage.start(member).await?;
                    instance.stay_healthy(STAYS_HEALTHY_FOR).await?;
                }
                other => other?,
            }
            let ms_since =
                |at: Instant| u64::try_from((instance.healthy_at - at).as_millis()).unwrap_or_default();
            Ok(Times { own_ms: ms_since(instance.began), since_first_start_ms: ms_since(began) })
        };
        (member.spec.name.clone(), stay_healthy.await)
    };
    join_all(started.into_iter().flatten().map(finish)).await
}

async fn start<'s>(
    stage: &'s Stage<'s>,
    members: &[Member],
    member: &'s Member,
    progress: &watch::Sender<Progress>,
    may_restart: &mut bool,
) -> Option<Result<Instance<'s>, Failure>> {
    let name = &member.spec.name;
    let is_member = |name: &&String| members.iter().any(|other| other.spec.name == **name);
    let may_start =
        || member.spec.after.iter().filter(is_member).all(|one| progress.borrow().healthy.contains(one));
    let mut result = None;
    loop {
        let healthy_before = progress.borrow().healthy.len();
        if may_start() {
            match stage.start(member).await {
                Ok(instance) => {
                    progress.send_modify(|progress| {
                        progress.healthy.insert(name.clone());
                        progress.waiting.clear();
                    });
                    return Some(Ok(instance));
                }
                Err(failure) if failure.has_exited && std::mem::take(may_restart) => continue,
                Err(failure) => result = Some(Err(failure)),
            }
        }
        let is_final =
            result.as_ref().is_some_and(|result| result.as_ref().is_err_and(|one| !one.has_exited));
        if !await_other(name, members.len(), healthy_before, is_final, progress).await {
            return result;
        }
    }
}

/// Returns whether another workload has become healthy. Otherwise none will any more. With `is_final`, waits for the latter.
async fn await_other(
    name: &str,
    members: usize,
    healthy_before: usize,
    is_final: bool,
    progress: &watch::Sender<Progress>,
) -> bool {
    let mut changes = progress.subscribe();
    loop {
        if !is_final && progress.borrow().healthy.len() > healthy_before {
            return true;
        }
        progress.send_if_modified(|progress| progress.waiting.insert(name.to_owned()));
        let is_stuck = {
            let progress = changes.borrow_and_update();
            progress.healthy.len() + progress.waiting.len() == members
        };
        if is_stuck || changes.changed().await.is_err() {
            return false;
        }
    }
}
