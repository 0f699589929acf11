//! Three agents are killed at once while clients write. Acknowledged writes must survive.

use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{SETTLES, THREE_HERE, in_lab},
};
use std::{
    collections::BTreeSet,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

/// How many writes are acknowledged before the agents are killed. Further ones are in progress then.
const WRITES: usize = 8;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        let mut acknowledged = BTreeSet::new();
        for round in 0..count {
            let done = kill_during_writes(lab, round, &mut acknowledged)?;
            report.add(done);
        }
        Ok(())
    })
}

fn kill_during_writes(
    lab: &mut Lab,
    round: usize,
    acknowledged: &mut BTreeSet<String>,
) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    let new_writes = Mutex::new(BTreeSet::new());
    let stop = AtomicBool::new(false);
    let seen: &Lab = lab;
    let before = acknowledged.len();
    std::thread::scope(|scope| {
        for writer in 0..seen.hosts.len() {
            let (new_writes, stop) = (&new_writes, &stop);
            scope.spawn(move || write(seen, round, writer, new_writes, stop));
        }
        let enough = crate::lab::wait::wait_until("enough acknowledged writes", SETTLES, || {
            let count = new_writes.lock().expect("no holder panics").len();
            if count >= WRITES { Ok(()) } else { Err(format!("{count}")) }
        });
        for host in &seen.hosts {
            host.signal(libc::SIGKILL);
        }
        stop.store(true, Ordering::Relaxed);
        enough
    })?;
    acknowledged.append(&mut new_writes.into_inner().expect("no holder panics"));
    let mut run = Run::new(format!("SIGKILL to all, {} new writes", acknowledged.len() - before));
    for host in &mut lab.hosts {
        host.wait_for_end()?;
    }
    let began = Instant::now();
    for host in 0..lab.hosts.len() {
        lab.start(host)?;
    }
    let status = lab.until_healthy(SETTLES)?;
    run.took("healthy", Some(began.elapsed()));
    let there: BTreeSet<&str> = status.workloads.iter().map(|w| w.name.as_str()).collect();
    let lost: Vec<&String> = acknowledged.iter().filter(|w| !there.contains(w.as_str())).collect();
    if !lost.is_empty() {
        return Err(LabError::Failed(format!("acknowledged and lost: {lost:?}")));
    }
    Ok(run)
}

/// Applies one workload after the other until `stop` is set. Records the acknowledged ones in `new_writes`.
fn write(lab: &Lab, round: usize, writer: usize, new_writes: &Mutex<BTreeSet<String>>, stop: &AtomicBool) {
    for number in 0.. {
        let name = format!("w{round}-{writer}-{number}");
        let text = format!("[workload.{name}]\nexec.command = [\"/bin/sleep\", \"1000000\"]\n");
        if stop.load(Ordering::Relaxed) {
            return;
        }
        if lab.apply(writer, &format!("{name}.toml"), &text).is_ok() {
            new_writes.lock().expect("no holder panics").insert(name);
        }
    }
}
