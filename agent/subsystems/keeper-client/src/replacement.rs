//! Finds a moment at which a keeper that executes replaced files can be restarted without endangering a lease.
//! `docs/internals/adr/0023-handover.md` has the design.

use cluster_core::lease::Grant;
use holdfast_common::{clock, files};
use holdfast_guard::{
    guard::handover,
    keeper::protocol::{AgentInfo, Issued},
    page::PageReader,
    program::outdated_files,
};
use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

/// The pause before the first attempt, in which the agent connects to the voters. It doubles after each attempt.
const FIRST_PAUSE: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The new keeper syncs a file before it renews a lease.
const SYNCS_WITHIN: Duration = Duration::from_millis(100);
/// How long an attempt waits for a renewal.
const RENEWED_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// The leases that the keeper must renew. `None` while the agent couldn't tell a new keeper.
pub fn leases_in_use(info: &AgentInfo) -> Option<Vec<Grant>> {
    let is_wanted = info.wanted?;
    let mut leases = Vec::new();
    for issued in [&info.issued, &info.long] {
        match issued {
            Issued::Unknown => return None,
            Issued::Granted(grant) if is_wanted => leases.push(grant.clone()),
            Issued::Granted(_) | Issued::Nothing => {}
        }
    }
    Some(leases)
}

/// Returns when the keeper should be restarted. `program` is the agent's. Never returns for an up-to-date keeper.
pub async fn until_due(
    keeper: u32,
    program: PathBuf,
    dir: PathBuf,
    leases: watch::Receiver<Option<Vec<Grant>>>,
) {
    let agent_program = program.clone();
    let replaced = spawn_blocking(move || outdated_files(keeper, &agent_program)).await;
    if !matches!(replaced, Ok(Ok(files)) if !files.is_empty()) {
        return std::future::pending().await;
    }
    let mut pause = FIRST_PAUSE;
    loop {
        sleep(pause).await;
        let (program, dir, leases) = (program.clone(), dir.clone(), leases.clone());
        match spawn_blocking(move || check(&program, &dir, &leases)).await {
            Ok(Ok(())) => return,
            Ok(Err(obstacle)) => tracing::info!(%obstacle, "the keeper keeps its outdated program for now"),
            Err(_shutdown) => {}
        }
        pause = PAUSE_MAX.min(2 * pause);
    }
}

#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("the installed program doesn't start")]
    Program,
    #[error("the disk of data_dir is slow or full")]
    Disk,
    #[error("a lease is unknown, or wasn't renewed recently")]
    Lease,
}

fn check(program: &Path, dir: &Path, leases: &watch::Receiver<Option<Vec<Grant>>>) -> Result<(), Obstacle> {
    if !handover::starts(&holdfast_guard::program::for_guards(program)) {
        return Err(Obstacle::Program);
    }
    if !syncs_quickly(dir) {
        return Err(Obstacle::Disk);
    }
    let give_up = Instant::now() + RENEWED_WITHIN;
    while Instant::now() < give_up {
        let leases = leases.borrow().clone();
        if leases.is_some_and(|leases| leases.iter().all(|grant| is_fresh(dir, grant))) {
            return Ok(());
        }
        std::thread::sleep(CHECK_EVERY);
    }
    Err(Obstacle::Lease)
}

fn syncs_quickly(dir: &Path) -> bool {
    let (file, began) = (dir.join("keeper.trial"), Instant::now());
    let is_quick = files::replace(&file, &[b"trial"]).is_ok() && began.elapsed() <= SYNCS_WITHIN;
    let _absent = std::fs::remove_file(file);
    is_quick
}

fn is_fresh(dir: &Path, grant: &Grant) -> bool {
    let page = PageReader::open(dir, grant.epoch).ok().and_then(|page| page.read().ok());
    page.is_some_and(|page| page.deadline.boot.since(clock::now().boot) >= grant.lease * 3 / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_lease_is_not_taken_for_none() {
        let mut info = AgentInfo { wanted: Some(true), issued: Issued::Nothing, ..AgentInfo::default() };
        assert_eq!(leases_in_use(&info), None);
        info.long = Issued::Nothing;
        assert_eq!(leases_in_use(&info), Some(Vec::new()));
    }
}
