//! Histories of clients under faults, several clusters side by side. All must be linearizable.

use crate::lab::{
    LabError, histories,
    report::{Report, Run},
    scenario::{in_empty_lab, of},
};
use std::{
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

const LENGTH: Duration = Duration::from_secs(45);
/// In `cargo test`.
const SHORT: Duration = Duration::from_secs(12);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let length = report.ask.watch(SHORT, LENGTH);
    let hosts = report.ask.sizes(&[3], &[3])[0];
    let first = report.ask.seed();
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let (sender, runs) = mpsc::channel();
        for _ in 0..report.ask.parallel.unwrap_or(1).min(count) {
            let (sender, next) = (sender.clone(), &next);
            scope.spawn(move || {
                loop {
                    let seed = first + next.fetch_add(1, Ordering::Relaxed) as u64;
                    if seed >= first + count as u64 || sender.send(one(hosts, seed, length)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        runs.iter().for_each(|run| report.add(run));
    });
    Ok(())
}

fn one(hosts: usize, seed: u64, length: Duration) -> Run {
    let mut run = Run::new(format!("seed {seed}"));
    let done = in_empty_lab(of(hosts), |lab| {
        let observed = histories::run(lab, seed, length)?;
        let faults: Vec<String> = observed.faults.iter().map(|(what, n)| format!("{what} {n}")).collect();
        run.label = format!(
            "seed {seed}: {} requests, {} unanswered; {}",
            observed.requests,
            observed.unanswered,
            faults.join(", ")
        );
        run.check(observed.undecided == 0, || format!("{} objects are undecided", observed.undecided));
        if observed.problems.is_empty() {
            return Ok(());
        }
        Err(LabError::Failed(observed.problems.join("\n")))
    });
    run.problems.extend(done.err().map(|error| error.to_string()));
    run
}
