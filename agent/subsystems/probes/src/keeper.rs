//! Whether the keeper and the guards of this node run.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::{any_error::AnyError, ledger::InstanceState};
use futures::FutureExt as _;
use holdfast_guard::{
    keeper::state::State as KeeperState,
    state::{self, Phase, State},
    sys::ProcessId,
};
use std::{collections::BTreeSet, path::Path, time::Duration};

const NAME: &str = "keeper and guards";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(3),
    hangs: "The disk of data_dir hangs. Check its mount and `dmesg`.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

struct Processes {
    keeper: Option<ProcessId>,
    /// The instances whose guard runs.
    guarded: BTreeSet<(String, u32)>,
}

async fn probe(context: &ProbeContext) -> Finding {
    let guards = context.identity.data_dir.join("guards");
    let found = match thread::run(move || find(&guards)).await {
        Ok(Ok(found)) => found,
        Ok(Err(why)) | Err(why) => {
            let advice = "Check the disk and the owner of data_dir.";
            return Finding::failed(NAME, format!("They can't be examined: {why}."), advice);
        }
    };
    let Some(keeper) = found.keeper else {
        return Finding::failed(
            NAME,
            "The keeper doesn't run, so the lease isn't renewed while the agent is busy.",
            "The agent starts it again by itself. If it doesn't, its log says why.",
        );
    };
    let running: Vec<(String, u32)> = context.read(|ledger| {
        let placed = ledger.placements_on(context.identity.node);
        let running = placed.filter(|(.., placement)| placement.state == InstanceState::Running);
        running.map(|(name, index, _)| (name.to_owned(), index)).collect()
    });
    let missing: Vec<String> = running
        .iter()
        .filter(|instance| !found.guarded.contains(instance))
        .map(|(name, index)| format!("{name} {index}"))
        .collect();
    if missing.is_empty() {
        let guards = match found.guarded.len() {
            0 => "no instance runs here".to_owned(),
            1 => "so does the guard of one instance".to_owned(),
            count => format!("so do the guards of {count} instances"),
        };
        return Finding::ok(NAME, format!("The keeper runs (process {}), and {guards}.", keeper.pid));
    }
    Finding::failed(
        NAME,
        format!("These instances run without a guard, as far as the ledger knows: {}.", missing.join(", ")),
        "Try again in a few seconds: one of them may have just ended. Otherwise restart the agent.",
    )
}

/// Blocks on the disk.
fn find(guards: &Path) -> Result<Processes, AnyError> {
    let keeper = KeeperState::read(guards)?;
    let alive = |process: &ProcessId| process.is_alive().unwrap_or(false);
    let mut guarded = BTreeSet::new();
    for instance in state::list(guards)? {
        // A file that can't be read is reported by the agent itself.
        let Ok(state) = State::read(guards, instance) else { continue };
        if !matches!(state.phase, Phase::Ended { .. }) && state.guard.as_ref().is_some_and(alive) {
            guarded.insert((state.spec.workload, state.spec.index));
        }
    }
    Ok(Processes { keeper: keeper.map(|keeper| keeper.process).filter(alive), guarded })
}
