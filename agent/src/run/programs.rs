//! Keeps the agent's program in memory, and reports if guards and the keeper can't use their small one.

use holdfast_common::program::pages;
use holdfast_guard::program::{Unusable, find_small};
use std::path::PathBuf;

const CONSEQUENCE: &str = "guards and the keeper run from the agent's program, which locks more memory";

/// Returns at once, because the start must not wait for the disk.
pub fn prepare(agent_program: PathBuf) {
    tokio::task::spawn_blocking(move || {
        // The keeper reports what isn't permitted.
        if let Err(error) = pages::keep_used() {
            tracing::debug!(%error, "the agent's program isn't locked in memory");
        }
        match find_small(&agent_program) {
            Ok(_) => {}
            Err(reason @ Unusable::Absent) => tracing::info!(%reason, "{CONSEQUENCE}"),
            Err(reason) => tracing::warn!(%reason, "{CONSEQUENCE}"),
        }
    });
}
