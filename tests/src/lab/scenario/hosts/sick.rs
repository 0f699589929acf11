//! Gray failure: a host answers all others, but its disk is full or hangs. Its node must report this itself, because
//! the others can't notice it. With `drain_when_sick`, workloads leave a full disk. On a disk that hangs they keep
//! running, because their end couldn't be proved.

use crate::lab::{
    Lab, LabError,
    command::tool,
    report::{Report, Run},
    scenario::{
        FIVE, SETTLES, agents::agent::check_unchanged, check_at_most_once, gap, in_empty_lab, start_stampers,
    },
    state::Status,
    wait::wait_until,
};
use std::{
    fs::{File, remove_file},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The time limit for an alert. A disk is tested every ten seconds, and counts as hanging if it doesn't answer for
/// five. The alert follows five seconds later.
const TOLD_WITHIN: Duration = Duration::from_secs(40);
/// The size of the disk.
const DISK_MB: usize = 64;
/// How much is written to fill the disk. Less than 16 MB stay free.
const FILLED_MB: usize = 50;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(FIVE.on_disk(), |lab| {
        lab.hosts.iter().try_for_each(|host| host.set("drain_when_sick = true"))?;
        let disks: Vec<Disk> =
            lab.hosts.iter().map(|h| Disk::small(&h.directory)).collect::<Result<_, _>>()?;
        lab.found()?;
        lab.route_alerts(0)?;
        let workloads = start_stampers(lab, FIVE.hosts)?;
        for _ in 0..count {
            let done = hang(lab, &disks, &workloads)?;
            report.add(done);
            let done = fill(lab, &disks, &workloads)?;
            report.add(done);
        }
        lab.hosts.iter_mut().for_each(crate::lab::Host::kill);
        lab.end_helpers();
        Ok(())
    })
}

/// The status, and a host with workloads and its name.
fn with_work(lab: &Lab, workloads: &[String]) -> Result<(Status, usize, String), LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let name = workloads.iter().find_map(|w| status.running(w)?.node.clone());
    let name = name.ok_or_else(|| LabError::Failed(format!("nothing runs: {}", status.brief())))?;
    let host = lab.number(&name)?;
    Ok((status, host, name))
}

fn hang(lab: &Lab, disks: &[Disk], workloads: &[String]) -> Result<Run, LabError> {
    let (before, host, name) = with_work(lab, workloads)?;
    let asked = (host + 1) % lab.hosts.len();
    let mut run = Run::new(format!("the disk of {name} hangs"));
    lab.receiver.forget();
    disks[host].hangs()?;
    wait_for_alert(lab, &name, "firing", &mut run);
    let sick = lab.status(asked).map_err(LabError::Failed)?;
    run.check(sick.reasons.iter().any(|r| r.contains("doesn't answer")), || {
        format!("status doesn't say why: {:?}", sick.reasons)
    });
    check_unchanged(&before, &sick, workloads).unwrap_or_else(|e| run.problems.push(e));
    disks[host].answers()?;
    wait_for_alert(lab, &name, "resolved", &mut run);
    let after = lab.until_healthy(SETTLES)?;
    check_unchanged(&before, &after, workloads).unwrap_or_else(|e| run.problems.push(e));
    Ok(run)
}

fn fill(lab: &Lab, disks: &[Disk], workloads: &[String]) -> Result<Run, LabError> {
    let (status, host, name) = with_work(lab, workloads)?;
    let asked = (host + 1) % lab.hosts.len();
    let was_here = |w: &&String| status.running(w).is_some_and(|i| i.node.as_deref() == Some(&name));
    let moved: Vec<&String> = workloads.iter().filter(was_here).collect();
    let mut run = Run::new(format!("the disk of {name} fills, {} moved", moved.len()));
    lab.receiver.forget();
    disks[host].fill()?;
    let began = Instant::now();
    let away = lab.until(asked, &format!("the work of {name} elsewhere"), TOLD_WITHIN, |s| {
        let on = |w: &String| s.running(w).and_then(|i| i.node.clone());
        s.node(&name).is_some_and(|n| n.scheduling == "drained")
            && moved.iter().all(|w| on(w).is_some_and(|node| node != name))
    })?;
    run.took("moved", Some(began.elapsed()));
    run.check(away.in_state("alive") == lab.hosts.len(), || format!("not all alive: {}", away.brief()));
    run.took("gap", gap(lab, &moved)?);
    wait_for_alert(lab, &name, "firing", &mut run);
    disks[host].empty()?;
    wait_for_alert(lab, &name, "resolved", &mut run);
    lab.ask(asked, &["node", "undrain", &name])?;
    lab.until_healthy(SETTLES)?;
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

fn wait_for_alert(lab: &Lab, name: &str, status: &'static str, run: &mut Run) {
    let began = Instant::now();
    let arrived = wait_until("NodeSick", TOLD_WITHIN, || lab.receiver.about("NodeSick", name, status));
    run.took(status, arrived.is_ok().then(|| began.elapsed()));
    arrived.map(drop).unwrap_or_else(|e| run.problems.push(e.to_string()));
}

/// A small file system in memory, for an agent's data.
struct Disk(PathBuf);

impl Disk {
    fn small(host: &Path) -> Result<Self, LabError> {
        let data = host.join("data");
        std::fs::create_dir_all(&data).map_err(LabError::io(format!("make {data:?}")))?;
        let size = format!("size={DISK_MB}m,mode=700");
        tool(&["mount", "-t", "tmpfs", "-o", &size, "holdfast-lab", &data.to_string_lossy()], None)?;
        Ok(Self(data))
    }

    /// Makes the disk hang: its test file becomes a pipe, and opening that for writing waits for a reader.
    fn hangs(&self) -> Result<(), LabError> {
        let trial = self.0.join("trial");
        // The file doesn't exist before the first test.
        let _none_yet = remove_file(&trial);
        tool(&["mkfifo", &trial.to_string_lossy()], None).map(drop)
    }

    fn answers(&self) -> Result<(), LabError> {
        let trial = self.0.join("trial");
        let reader = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(&trial);
        let _until_it_wrote = reader.map_err(LabError::io(format!("read {trial:?}")))?;
        std::thread::sleep(Duration::from_millis(200));
        remove_file(&trial).map_err(LabError::io(format!("remove {trial:?}")))
    }

    fn fill(&self) -> Result<(), LabError> {
        let written = std::fs::write(self.0.join("ballast"), vec![0; FILLED_MB << 20]);
        written.map_err(LabError::io("fill a disk"))
    }

    fn empty(&self) -> Result<(), LabError> {
        remove_file(self.0.join("ballast")).map_err(LabError::io("empty a disk"))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = tool(&["umount", "-l", &self.0.to_string_lossy()], None) {
            eprintln!("lab: {error}");
        }
    }
}
