//! The file system of a host's data directory stops: it is frozen, as for a snapshot, or its device doesn't answer. The
//! singleton on this host must keep printing, must never run twice, and must be the same process afterwards.
//!
//! The data directory is an ext4 file system in a file on a second one. If it is frozen itself, every writer waits. If
//! the second one is frozen, the device of the first takes no writes, and a process that waits for one can't be killed.

use crate::lab::{
    Lab, LabError, command,
    report::{Report, Run},
    scenario::{SETTLES, agents::agent::check_unchanged, check_at_most_once, in_empty_lab, names, of},
    stamp::{Stamps, boot_time_ns},
    wait::wait_until,
};
use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

const HOSTS: usize = 3;
const FROZEN: Duration = Duration::from_secs(10);
const HANGING: Duration = Duration::from_secs(30);
/// The duration of a stop in `cargo test`. It is still several leases long.
const SHORT: Duration = Duration::from_secs(8);
/// The maximum delay of stamps. A workload that is blocked by its disk is delayed for longer, one on a busy machine
/// isn't.
const STAMPS_WITHIN: Duration = Duration::from_secs(5);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(of(HOSTS).on_disk(), |lab| {
        let disks: Vec<Disk> =
            lab.hosts.iter().map(|host| Disk::new(&host.directory)).collect::<Result<_, _>>()?;
        lab.found()?;
        lab.route_alerts(0)?;
        let workloads = printers(lab)?;
        let short = report.ask.short;
        for round in 0..count {
            for (stop, how, time) in [(Stop::Frozen, "frozen", FROZEN), (Stop::Hangs, "hangs", HANGING)] {
                let time = if short { SHORT } else { time };
                report.add(stopped(lab, &disks, round, (stop, how, time), &workloads)?);
            }
        }
        lab.hosts.iter_mut().for_each(crate::lab::Host::kill);
        lab.end_helpers();
        Ok(())
    })
}

/// Applies one singleton per host. They write stamps, and print a line every 10 ms.
fn printers(lab: &Lab) -> Result<Vec<String>, LabError> {
    let stamper = std::env::current_exe().map_err(LabError::io("find this program"))?;
    let workloads = names("printer", HOSTS);
    let text: String = workloads
        .iter()
        .map(|name| {
            let file = lab.stamps(name);
            format!("[workload.{name}]\nkind = \"singleton\"\nexec.command = [{stamper:?}, \"stamp\", {file:?}, \"print\"]\n")
        })
        .collect();
    lab.apply(0, "printers.toml", &text)?;
    lab.until(0, "all singletons to run", SETTLES, |s| workloads.iter().all(|w| s.running(w).is_some()))?;
    for workload in &workloads {
        wait_until("the first stamp", SETTLES, || {
            Stamps::read(&lab.stamps(workload)).map_err(|e| e.to_string())
        })?;
    }
    Ok(workloads)
}

fn stopped(
    lab: &Lab,
    disks: &[Disk],
    round: usize,
    (stop, how, time): (Stop, &str, Duration),
    workloads: &[String],
) -> Result<Run, LabError> {
    let before = lab.until_healthy(SETTLES)?;
    let runs_on = |host: &usize| {
        let name = lab.hosts[*host].name.as_str();
        workloads.iter().any(|w| before.running(w).is_some_and(|i| i.node.as_deref() == Some(name)))
    };
    let host = (0..HOSTS).map(|at| (at + round) % HOSTS).find(runs_on);
    let host = host.ok_or_else(|| LabError::Failed(format!("nothing runs: {}", before.brief())))?;
    let name = lab.hosts[host].name.clone();
    let leads = if before.leader.as_deref() == Some(&name) { " (leader)" } else { "" };
    let mut run = Run::new(format!("the disk of {name}{leads} {how} for {} s", time.as_secs()));
    lab.receiver.forget();
    let stopped = disks[host].stop(stop, time)?;
    // The check is shortly before the end of the stop, so that it shows the effect of the stop.
    std::thread::sleep(time.saturating_sub(Duration::from_millis(500)));
    let (mut here, mut elsewhere) = (Duration::ZERO, Duration::ZERO);
    for workload in workloads {
        let last = Stamps::read(&lab.stamps(workload))?.newest().map_or(0, |(_, span)| span.last_ns);
        let silent = Duration::from_nanos(boot_time_ns().saturating_sub(last));
        let is_here = before.running(workload).is_some_and(|i| i.node.as_deref() == Some(&name));
        let longest = if is_here { &mut here } else { &mut elsewhere };
        *longest = silent.max(*longest);
    }
    // Stamps are on this machine's own disk, which other processes use, too. A delay on all hosts isn't caused by the
    // stop.
    run.check(here < elsewhere + STAMPS_WITHIN, || {
        format!("its workloads have written no stamp for {here:?}")
    });
    stopped.wait_for_end()?;
    let after = lab.until_healthy(SETTLES)?;
    check_unchanged(&before, &after, workloads).unwrap_or_else(|e| run.problems.push(e));
    check_at_most_once(lab, &mut run, workloads)?;
    let pages: Vec<String> = lab.receiver.all().iter().map(|a| a.text("alert").to_owned()).collect();
    // An alert about the disk is right. One about a lost host or workload would be wrong.
    run.check(pages.iter().all(|alert| alert == "NodeSick"), || format!("alerts: {pages:?}"));
    Ok(run)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    Frozen,
    Hangs,
}

/// The file that fills a disk.
const FILLING: &str = "filling";

/// The two nested file systems with a host's data directory.
pub(crate) struct Disk {
    device: PathBuf,
    data: PathBuf,
}

impl Disk {
    pub(crate) fn new(host: &Path) -> Result<Self, LabError> {
        let disk = Self { device: host.join("device"), data: host.join("data") };
        mount(&host.join("device.img"), "384M", &disk.device)?;
        mount(&disk.device.join("data.img"), "256M", &disk.data)?;
        Ok(disk)
    }

    /// Stops the file system for `time`. A separate process ends the stop, even if the lab has ended.
    pub(crate) fn stop(&self, stop: Stop, time: Duration) -> Result<Stopped, LabError> {
        let at = if stop == Stop::Frozen { &self.data } else { &self.device };
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg("fsfreeze -f \"$0\" && sleep \"$1\"; fsfreeze -u \"$0\"").arg(at);
        shell.arg(time.as_secs().to_string()).stdin(Stdio::null());
        Ok(Stopped(shell.spawn().map_err(LabError::io("freeze a file system"))?))
    }
}

impl Disk {
    /// Fills the file system of the data directory.
    pub(crate) fn fill(&self) -> Result<(), LabError> {
        let filling = self.data.join(FILLING);
        let mut file = std::fs::File::create(&filling).map_err(LabError::io(format!("make {filling:?}")))?;
        let megabyte = vec![1; 1 << 20];
        while file.write_all(&megabyte).is_ok() {}
        Ok(())
    }

    pub(crate) fn empty(&self) -> Result<(), LabError> {
        let filling = self.data.join(FILLING);
        std::fs::remove_file(&filling).map_err(LabError::io(format!("remove {filling:?}")))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        for at in [&self.device, &self.data] {
            // If it isn't frozen, this fails, which doesn't matter.
            let _thawed = command::tool(&["fsfreeze", "-u", &at.to_string_lossy()], None);
        }
        for at in [&self.data, &self.device] {
            // The loop device is detached when the last process that uses it has ended.
            if let Err(error) = command::tool(&["umount", "-l", &at.to_string_lossy()], None) {
                eprintln!("lab: {error}");
            }
        }
    }
}

pub(crate) struct Stopped(std::process::Child);

impl Stopped {
    fn wait_for_end(mut self) -> Result<(), LabError> {
        let done = self.0.wait().map_err(LabError::io("wait for a thaw"))?;
        if done.success() { Ok(()) } else { Err(LabError::Failed(format!("fsfreeze: {done}"))) }
    }
}

fn mount(image: &Path, size: &str, at: &Path) -> Result<(), LabError> {
    std::fs::create_dir_all(at).map_err(LabError::io(format!("make {at:?}")))?;
    let (image, at) = (image.to_string_lossy(), at.to_string_lossy());
    command::tool(&["truncate", "-s", size, &image], None)?;
    command::tool(&["mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=0", &image], None)?;
    command::tool(&["mount", "-o", "loop", &image, &at], None).map(drop)
}
