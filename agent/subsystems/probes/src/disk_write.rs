//! Writes a small file in `data_dir`, with fsync.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::time::span_of;
use futures::FutureExt as _;
use holdfast_common::files;
use std::{
    io::{self, Write as _},
    path::Path,
    time::{Duration, Instant},
};

const NAME: &str = "disk write";
/// A slower disk delays every change of the ledger.
const SLOW: Duration = Duration::from_millis(200);
const FILE: &str = "probe";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(5),
    hangs: "The disk of data_dir hangs. Check its controller, its mount and `dmesg`.",
    run: |context| async move { vec![probe(&context).await] }.boxed(),
};

async fn probe(context: &ProbeContext) -> Finding {
    let dir = context.identity.data_dir.clone();
    let shown = dir.display().to_string();
    match thread::run(move || write(&dir)).await {
        Ok(Ok(took)) if took < SLOW => {
            Finding::ok(NAME, format!("{shown} took {} to write a line and sync it.", span_of(took)))
        }
        Ok(Ok(took)) => Finding::warning(
            NAME,
            format!("{shown} took {} to write a line and sync it.", span_of(took)),
            "Find out what keeps the disk busy (`iostat -x 1`), or move data_dir to a faster one.",
        ),
        Ok(Err(error)) => Finding::failed(
            NAME,
            format!("{shown} can't be written to: {error}."),
            "Check that the directory exists, that its disk has room, and that it isn't mounted read-only.",
        ),
        Err(why) => Finding::failed(NAME, format!("{shown} wasn't tried: {why}."), PROBE.hangs),
    }
}

fn write(dir: &Path) -> io::Result<Duration> {
    let (path, began) = (dir.join(FILE), Instant::now());
    let mut file = files::create(&path)?;
    let written = file.write_all(b"holdfast doctor\n").and_then(|()| file.sync_all());
    let took = began.elapsed();
    std::fs::remove_file(&path)?;
    written.map(|()| took)
}
