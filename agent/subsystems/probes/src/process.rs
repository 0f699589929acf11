//! Starts a process, as the agent does for each guard.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::time::span_of;
use futures::FutureExt as _;
use holdfast_common::children;
use holdfast_guard::sys;
use std::{
    io,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

const NAME: &str = "new process";
/// A host that takes longer is overloaded.
const SLOW: Duration = Duration::from_millis(500);
const ENDS_WITHIN: Duration = Duration::from_secs(4);
const POLL_EVERY: Duration = Duration::from_millis(2);

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(5),
    hangs: "No program can be started in time. Check the host's load, its memory and the disk of /usr.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

async fn probe(context: &ProbeContext) -> Finding {
    let exe = context.exe.clone();
    match thread::run(move || start(&exe)).await {
        Ok(Ok(took)) if took < SLOW => {
            Finding::ok(NAME, format!("A process was started and ended within {}.", span_of(took)))
        }
        Ok(Ok(took)) => Finding::warning(
            NAME,
            format!("A process took {} to start and end.", span_of(took)),
            "Look for what keeps the host busy (`top`, `vmstat 1`).",
        ),
        Ok(Err(error)) => Finding::failed(
            NAME,
            format!("No process can be started: {error}."),
            "Check the limits of processes (`ulimit -u`, TasksMax of the unit) and the free memory.",
        ),
        Err(why) => Finding::failed(NAME, format!("No process was started: {why}."), PROBE.hangs),
    }
}

fn start(exe: &Path) -> io::Result<Duration> {
    let began = Instant::now();
    let mut command = Command::new(sys::program(exe));
    command.arg("--version").env_clear().stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let (mut child, _awaited) = children::spawn(&mut command)?;
    while child.try_wait()?.is_none() {
        if began.elapsed() > ENDS_WITHIN {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(format!("it didn't end within {}", span_of(ENDS_WITHIN))));
        }
        std::thread::sleep(POLL_EVERY);
    }
    Ok(began.elapsed())
}
