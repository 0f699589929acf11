//! Hosts of dead nodes are switched off. One host is paused as a whole, and its singleton waits until it is off, also
//! while the device doesn't answer. Another one loses power while the leader tests its device, and the device proves that.

use crate::lab::{
    Lab, LabError, process,
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, gap, in_empty_lab, of_founders, start_stampers},
    state::Status,
    wait::{stays_true, wait_until},
};
use cluster_core::text::catalogue::evidence;

use std::{
    fs::{self, OpenOptions, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    time::{Duration, Instant},
};

const HOSTS: usize = 4;
const VOTERS: usize = 3;
/// Longer than a lease.
const WATCHED: Duration = Duration::from_secs(6);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for round in 0..count {
        in_empty_lab(of_founders(HOSTS, VOTERS), |lab| {
            let is_paused = round % 2 == 0;
            let device = Device::install(lab, is_paused)?;
            if !is_paused {
                device.set("held", true)?;
            }
            lab.found()?;
            report.add(if is_paused { paused(lab, &device) } else { without_power(lab, &device) }?);
            Ok(())
        })?;
    }
    Ok(())
}

/// A program of the fence-agents kind. It asks for a power cut with a file, and the test carries it out. While
/// the file `held` exists, it delays its answers about the power state.
struct Device(PathBuf);

impl Device {
    fn install(lab: &Lab, required: bool) -> Result<Self, LabError> {
        let directory = lab.directory().join("power");
        fs::create_dir_all(&directory).map_err(LabError::io("make the device's directory"))?;
        let program = directory.join("fence_lab");
        let text = format!(
            "#!/bin/sh\nwhile IFS='=' read -r key value; do case $key in action) action=$value;; plug) plug=$value;; \
             esac; done\ncd {directory:?}\n[ -e broken ] && {{ echo 'ERROR: the device is silent' >&2; exit 1; }}\n\
             case $action in\nstatus) [ -e held ] && : > asked; while [ -e held ]; do sleep 0.02; done\n\
             [ -e $plug.off ] && exit 2; exit 0;;\n\
             off) : > $plug.wanted; until [ -e $plug.off ]; do sleep 0.02; done;;\n\
             on) mv $plug.off $plug.on;;\n*) exit 1;;\nesac\n"
        );
        fs::write(&program, text)
            .and_then(|()| fs::set_permissions(&program, Permissions::from_mode(0o755)))
            .map_err(LabError::io("write the device"))?;
        for host in &lab.hosts {
            let table = format!("[fencing]\nrequired = {required}\nagent = {program:?}\n");
            OpenOptions::new()
                .append(true)
                .open(host.config())
                .and_then(|mut file| file.write_all(table.as_bytes()))
                .map_err(LabError::io("configure the device"))?;
        }
        Ok(Self(directory))
    }

    fn set(&self, file: &str, exists: bool) -> Result<(), LabError> {
        let path = self.0.join(file);
        let done = if exists { fs::write(&path, "") } else { fs::remove_file(&path) };
        done.map_err(LabError::io(format!("change {path:?}")))
    }

    fn wait_for(&self, file: &str) -> Result<(), LabError> {
        let path = self.0.join(file);
        wait_until("the device", SETTLES, || if path.exists() { Ok(()) } else { Err(format!("no {path:?}")) })
    }
}

/// A host without a vote, or another follower, that runs one of the singletons; and that singleton.
fn victim(lab: &Lab, status: &Status, workloads: &[String]) -> Result<(usize, String), LabError> {
    let leader = status.leader.clone().unwrap_or_default();
    let place = |workload: &String| {
        let node = status.running(workload)?.node.clone().filter(|node| *node != leader)?;
        Some((node, workload.clone()))
    };
    let (node, workload) = workloads
        .iter()
        .find_map(place)
        .ok_or_else(|| LabError::Failed("all singletons run on the leader".to_owned()))?;
    Ok((lab.number(&node)?, workload))
}

fn paused(lab: &mut Lab, device: &Device) -> Result<Run, LabError> {
    let mut run = Run::new("a paused host must be off first");
    lab.route_alerts(0)?;
    let workloads = start_stampers(lab, HOSTS)?;
    let status = lab.until_healthy(SETTLES)?;
    let (host, workload) = victim(lab, &status, &workloads)?;
    let (name, asked) = (lab.hosts[host].name.clone(), lab.leader(host)?);
    device.set("broken", true)?;
    // The kernel of a paused machine doesn't answer either.
    lab.net().plug(host, false)?;
    let namespace = lab.net().namespace(host);
    for pid in process::in_namespace(&namespace) {
        process::signal(pid, libc::SIGSTOP);
    }
    lab.until(asked, "the node to be dead", SETTLES, |s| s.node(&name).is_some_and(|n| n.state == "dead"))?;
    lab.until(asked, "the reason", SETTLES, |s| {
        s.reasons
            .iter()
            .any(|reason| reason.contains("can't be switched off") && reason.contains("confirm-off"))
    })?;
    stays_true("the singleton waits", WATCHED, || {
        let status = lab.status(asked)?;
        let elsewhere = status.running(&workload).and_then(|i| i.node.clone()).filter(|node| *node != name);
        elsewhere.map_or(Ok(()), |node| Err(format!("it runs on {node}")))
    })
    .unwrap_or_else(|e| run.problems.push(e.to_string()));
    wait_until("the alert", SETTLES, || lab.receiver.about("FenceFailed", &name, "firing"))?;

    device.set("broken", false)?;
    let repaired = Instant::now();
    device.wait_for(&format!("{name}.wanted"))?;
    lab.power_off(host)?;
    device.set(&format!("{name}.off"), true)?;
    lab.until(asked, "the singleton", SETTLES, |s| {
        s.running(&workload).is_some_and(|i| i.node.as_ref() != Some(&name))
    })?;
    run.took("started", Some(repaired.elapsed()));
    finish(lab, &mut run, device, host, asked, &workloads)?;
    wait_until("the alert's end", SETTLES, || lab.receiver.about("FenceFailed", &name, "resolved"))?;
    Ok(run)
}

fn without_power(lab: &mut Lab, device: &Device) -> Result<Run, LabError> {
    let mut run = Run::new("a host without power is proven off");
    let workloads = start_stampers(lab, HOSTS)?;
    let status = lab.until_healthy(SETTLES)?;
    let (host, workload) = victim(lab, &status, &workloads)?;
    let (name, asked) = (lab.hosts[host].name.clone(), lab.leader(host)?);
    // The leader's test finds two hosts off that were alive when it began. The device is wrong about one of them.
    device.wait_for("asked")?;
    lab.power_off(host)?;
    device.set(&format!("{name}.off"), true)?;
    let leader = lab.hosts[asked].name.clone();
    let mut others = lab.hosts.iter().map(|other| other.name.clone());
    let living = others.find(|other| ![&name, &leader].contains(&other)).unwrap_or(leader);
    device.set(&format!("{living}.off"), true)?;
    device.set("held", false)?;
    lab.until(asked, "the singleton", SETTLES, |s| {
        s.running(&workload).is_some_and(|i| i.node.as_ref() != Some(&name))
    })?;
    run.took("away", gap(lab, &[&workload])?);
    let expected = format!(
        "the host of {living} couldn't be switched off if it died: {}",
        evidence::WRONG_FENCE_DEVICE.text()
    );
    wait_for_event(lab, asked, &expected)?;
    // It was off already, so it isn't switched on.
    device.set(&format!("{name}.on"), true)?;
    finish(lab, &mut run, device, host, asked, &workloads)?;
    Ok(run)
}

/// The host comes back. Nothing ran twice, and the events name the device that proved that it was off.
fn finish(
    lab: &mut Lab,
    run: &mut Run,
    device: &Device,
    host: usize,
    asked: usize,
    workloads: &[String],
) -> Result<(), LabError> {
    let name = lab.hosts[host].name.clone();
    device.wait_for(&format!("{name}.on"))?;
    wait_for_event(lab, asked, &format!("the host of {name} is off, confirmed by fence_lab on "))?;
    lab.power_on(host)?;
    lab.wait_until_back(asked, &name, SETTLES)?;
    check_at_most_once(lab, run, workloads)
}

fn wait_for_event(lab: &Lab, asked: usize, expected: &str) -> Result<(), LabError> {
    wait_until(&format!("the event {expected:?}"), SETTLES, || {
        let events = lab.ask(asked, &["events"]).map_err(|error| error.to_string())?;
        if events.contains(expected) { Ok(()) } else { Err(events) }
    })
}
