//! Whether other users of this host can read the agent's tokens and keys.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use futures::FutureExt as _;
use std::{sync::Arc, time::Duration};

const NAME: &str = "secret files";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(2),
    hangs: "The disk with the agent's settings or keys doesn't answer: look at the kernel's log.",
    run: |context| run(context).boxed(),
};

async fn run(context: Arc<ProbeContext>) -> Vec<Finding> {
    match thread::run(move || context.secret_files.exposed()).await {
        Ok(exposed) if exposed.is_empty() => {
            vec![Finding::ok(NAME, "Other users can't read the tokens and keys in the agent's settings.")]
        }
        Ok(exposed) => {
            exposed.into_iter().map(|file| Finding::warning(NAME, file.found, file.advice)).collect()
        }
        Err(why) => vec![Finding::warning(NAME, format!("They can't be checked: {why}."), PROBE.hangs)],
    }
}
