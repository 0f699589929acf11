//! How much room the disk of `data_dir` has, for data and for new files.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use futures::FutureExt as _;
use std::time::Duration;

const NAME: &str = "disk space";
/// With less the Raft log can't grow.
const FREE_MIN: u64 = 16 << 20;
/// Less room than this percentage is worth a warning.
const FREE_PERCENT: u64 = 5;

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(3),
    hangs: "The file system of data_dir doesn't answer. Check its mount and `dmesg`.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

async fn probe(context: &ProbeContext) -> Finding {
    let dir = context.identity.data_dir.clone();
    let shown = dir.display().to_string();
    let disk = match thread::run(move || rustix::fs::statvfs(&dir)).await {
        Ok(Ok(disk)) => disk,
        Ok(Err(error)) => {
            let advice = "Check that the directory exists, and that the agent may read it.";
            return Finding::failed(NAME, format!("{shown} can't be examined: {error}."), advice);
        }
        Err(why) => return Finding::failed(NAME, format!("{shown} wasn't examined: {why}."), PROBE.hangs),
    };
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    // File systems without a fixed number of inodes report zero.
    let room = |free: u64, all: u64| free.saturating_mul(100).checked_div(all).unwrap_or(100);
    let (bytes, inodes) = (room(disk.f_bavail, disk.f_blocks), room(disk.f_favail, disk.f_files));
    let found = format!("{shown} has {} MiB free ({bytes} %), and {inodes} % of its inodes.", free >> 20);
    let advice = format!("Make room on the disk of {shown}, or enlarge it.");
    if free < FREE_MIN || inodes == 0 {
        Finding::failed(NAME, found, advice)
    } else if bytes < FREE_PERCENT || inodes < FREE_PERCENT {
        Finding::warning(NAME, found, advice)
    } else {
        Finding::ok(NAME, found)
    }
}
