//! Whether the agent could start again: runs `holdfast agent --check` with this agent's flags and environment.

use crate::{Finding, NodeProbe, ProbeContext};
use futures::FutureExt as _;
use holdfast_guard::sys;
use holdfast_process::Kill;
use std::{process::Command, sync::Arc, time::Duration};

const NAME: &str = "next start";
/// The exit code for unknown flags. The program may have been replaced by an older version.
const EXIT_USAGE: i32 = 64;

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(5),
    hangs: "Run `holdfast agent --check` on this host. It may wait for a disk, or for the names in join.seeds.",
    run: |context| run(context).boxed(),
};

async fn run(context: Arc<ProbeContext>) -> Vec<Finding> {
    let Some(arguments) = &context.start_arguments else { return Vec::new() };
    let mut command = Command::new(sys::program(&context.exe));
    command.args(arguments).arg("--check");
    vec![match holdfast_process::output(command, Kill::Process).await {
        Ok(output) => judge(output.status.code(), &String::from_utf8_lossy(&output.stderr)),
        Err(error) => judge(None, &error.to_string()),
    }]
}

fn judge(code: Option<i32>, errors: &str) -> Finding {
    let cause = errors.lines().last().unwrap_or("the check was killed").trim_start_matches("holdfast: ");
    match code {
        Some(0) => Finding::ok(NAME, "The agent could start again with its present settings."),
        None | Some(EXIT_USAGE) => Finding::warning(
            NAME,
            format!("It can't be checked: {cause}."),
            "Run `holdfast agent --check` on this host.",
        ),
        Some(_) => Finding::failed(
            NAME,
            format!("The agent couldn't start again: {cause}."),
            "Correct this before the agent or its host restarts. `holdfast agent --check` repeats the check.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    #[test]
    fn a_failed_check_is_reported_with_its_cause() {
        let failed = judge(Some(78), "holdfast: agent.toml:2: grcp isn't known\n");
        assert_eq!(failed.outcome, Outcome::Failed);
        assert_eq!(failed.found, "The agent couldn't start again: agent.toml:2: grcp isn't known.");
        assert_eq!(judge(Some(0), "").outcome, Outcome::Ok);
        assert_eq!(judge(Some(64), "holdfast: unexpected argument '--check'").outcome, Outcome::Warning);
    }
}
