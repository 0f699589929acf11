//! The orderly end of an agent: for a restart, with its host, or for good.

mod agent_stop;
pub mod host_stop;
pub mod leave;
mod shutdown_turn;

use crate::{base::Base, input::Input};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
    task::JoinSet,
};

/// Lifts the drain of the last stop, and waits for the next one.
pub fn start(tasks: &mut JoinSet<()>, base: &Base, dev: bool, stop: watch::Sender<bool>) {
    handle_signals(tasks, base, dev, stop);
    let me = &base.local.identity;
    let id = (me.node, me.session, me.name.clone());
    let undrained = host_stop::undrain(base.proposer.clone(), base.replica.clone(), id, me.data_dir.clone());
    tasks.spawn(async move {
        if let Err(error) = undrained.await {
            tracing::error!(%error, "the drain of the last stop may return; lift it with `holdfast node undrain`");
        }
    });
}

/// Ends the agent at SIGTERM or SIGINT. Guards and workloads go on. If they can't outlive the agent, they are stopped
/// gracefully first; a second signal doesn't wait for that.
fn handle_signals(tasks: &mut JoinSet<()>, base: &Base, dev: bool, stop: watch::Sender<bool>) {
    let (inputs, proposer, identity) =
        (base.inputs.clone(), base.proposer.clone(), base.local.identity.clone());
    // Not in the task: a signal may come before it has run.
    let (Ok(mut term), Ok(mut int)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        tracing::error!("can't handle signals; only SIGKILL ends the agent");
        return;
    };
    tasks.spawn(async move {
        tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
        if host_stop::must_stop_workloads(dev).await {
            tracing::info!("stopping; what runs on this node is moved or stopped first");
            let _stopping = inputs.send(Input::HostStops { is_patient: !dev }).await;
            tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
        } else {
            agent_stop::announce(&proposer, &identity).await;
        }
        tracing::info!("stopping; what runs on this node goes on under its guards");
        stop.send_replace(true);
    });
}
