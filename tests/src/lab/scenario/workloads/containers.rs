//! A container under the lease: it is adopted by a new agent, moves, and survives a network outage. It is paused or dead at
//! the lease's end, also if the engine or the guard doesn't run at that moment, or a start is still queued in the engine.
//! Never two run at once.

use crate::lab::{
    Lab, LabError,
    engine::{Engine, IMAGE},
    process, random,
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, ending::restart_agents, gap, in_empty_lab, of},
    stamp::{Stamps, boot_time_ns},
    wait::{stays_true, wait_until},
};
use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
const NAME: &str = "box";
/// A host that returns is watched for this long: nothing that was queued may start.
const WATCHED: Duration = Duration::from_secs(3);
/// A start takes less, so that the engine is stopped in its midst.
const START_MS: u64 = 250;
/// Long enough for an old container that still runs to write several stamps.
const SEVERAL_STAMPS: Duration = Duration::from_millis(200);

/// Longer than a lease.
const OUTAGE: Duration = Duration::from_secs(3);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    (0..count).try_for_each(|_| life(report))
}

fn life(report: &mut Report) -> Result<(), LabError> {
    in_empty_lab(of(HOSTS).without_tls(), |lab| {
        let mut engines = Vec::new();
        for host in 0..HOSTS {
            let namespace = lab.network.as_ref().expect("the scenario uses namespaces").namespace(host);
            let engine = Engine::start(&lab.hosts[host].directory, &namespace)?;
            lab.hosts[host].set_variable("DOCKER_HOST", &format!("unix://{}", engine.socket().display()));
            engines.push(engine);
        }
        lab.found()?;
        // Shell commands without a process, so that there are many stamps. /proc/uptime has hundredths of a second.
        let script = "trap exit TERM; while read up rest < /proc/uptime; do echo $HOLDFAST_GENERATION ${up%.*}${up#*.}0000000 >> \
                      /stamps/box.stamps; sleep 0.02; done";
        let text = format!(
            "[workload.{NAME}]\ndriver = \"docker\"\nrecovery.stop_timeout = \"1s\"\nrecovery.freeze_for = \"10s\"\n[workload.{NAME}.docker]\nimage = \"{IMAGE}\"\npull = \"never\"\n\
             command = [\"sh\", \"-c\", \"{script}\"]\nvolumes = [\"{}:/stamps\"]\n",
            lab.directory().display()
        );
        lab.apply(0, "box.toml", &text)?;
        wait_until("the first stamp", SETTLES, || {
            Stamps::read(&lab.stamps(NAME)).map_err(|e| e.to_string())
        })?;
        report.add(adopted(lab)?);
        report.add(moved(lab)?);
        for fault in ["the engine stopped", "the guard stopped", "a start queued in the engine"] {
            report.add(cut_off(lab, &engines, fault)?);
        }
        // It comes last. A host that is partitioned right after an outage counts as half connected, and returns 30 s later.
        report.add(paused(lab, &engines)?);
        restart_agents(lab)
    })
}

/// The host with the container, and the container's generation.
fn running(lab: &Lab, asked: usize) -> Result<(usize, u64), LabError> {
    let status = lab.until(asked, "the container to run", SETTLES, |s| s.running(NAME).is_some())?;
    let instance = status.running(NAME).expect("it runs");
    Ok((lab.number(instance.node.as_deref().unwrap_or_default())?, instance.generation))
}

fn finish(lab: &Lab, mut run: Run) -> Result<Run, LabError> {
    check_at_most_once(lab, &mut run, &[NAME.to_owned()])?;
    Ok(run)
}

fn adopted(lab: &mut Lab) -> Result<Run, LabError> {
    let before = running(lab, 0)?;
    lab.hosts[before.0].kill();
    lab.start(before.0)?;
    lab.until_healthy(SETTLES)?;
    let after = running(lab, 0)?;
    let mut run = Run::new("its agent is killed and started");
    run.check(before == after, || format!("it ran as {before:?}, and now as {after:?}"));
    finish(lab, run)
}

fn moved(lab: &mut Lab) -> Result<Run, LabError> {
    let (from, _) = running(lab, 0)?;
    let to = lab.hosts[(from + 1) % HOSTS].name.clone();
    let began = Instant::now();
    lab.ask(0, &["workload", "migrate", NAME, "--to", &to])?;
    let there = |s: &crate::lab::state::Status| s.running(NAME).is_some_and(|i| i.node.as_ref() == Some(&to));
    lab.until(0, "the container to run on the other host", SETTLES, there)?;
    let mut run = Run::new("moved by an operator");
    run.took("moved", Some(began.elapsed()));
    finish(lab, run)
}

fn paused(lab: &mut Lab, engines: &[Engine]) -> Result<Run, LabError> {
    let (host, generation) = running(lab, 0)?;
    let stamps = lab.stamps(NAME);
    let await_stamp = || {
        let now = boot_time_ns();
        wait_until("a new stamp", SETTLES, || {
            let newest = Stamps::read(&stamps).map_err(|error| error.to_string())?.newest();
            newest
                .filter(|(of, span)| *of == generation && span.last_ns > now)
                .ok_or_else(|| format!("{newest:?}"))
        })
    };
    await_stamp()?;
    // A container begins to write before its engine lists it as running.
    let before = wait_until("the engine to list the container", SETTLES, || {
        let listed = engines[host].docker(&["ps", "--quiet"]).map_err(|error| error.to_string())?;
        if listed.is_empty() { Err("it lists none".to_owned()) } else { Ok(listed) }
    })?;
    (0..HOSTS).try_for_each(|host| lab.net().plug(host, false))?;
    std::thread::sleep(OUTAGE);
    (0..HOSTS).try_for_each(|host| lab.net().plug(host, true))?;
    await_stamp()?;
    lab.until_healthy(SETTLES)?;
    let after = engines[host].docker(&["ps", "--quiet"])?;
    let mut run = Run::new("all hosts lose the network");
    run.check(before == after, || format!("the container was {before:?}, and is {after:?}"));
    finish(lab, run)
}

/// The guards without their reapers, which have the same command line. One of the two must run to end a container.
fn guards(namespace: &Path) -> Vec<i32> {
    let is_reaper = |pid: &i32| {
        fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim_end() == "holdfast-reaper")
    };
    process::running(namespace, "guard").into_iter().filter(|pid| !is_reaper(pid)).collect()
}

fn cut_off(lab: &mut Lab, engines: &[Engine], fault: &str) -> Result<Run, LabError> {
    let (host, _) = running(lab, 0)?;
    let namespace = lab.net().namespace(host);
    let stopped = match fault {
        "the engine stopped" => {
            engines[host].signal(libc::SIGSTOP);
            Vec::new()
        }
        "the guard stopped" => guards(&namespace),
        _ => {
            lab.ask(host, &["workload", "restart", NAME])?;
            std::thread::sleep(Duration::from_millis(random::in_range(0..START_MS)));
            engines[host].signal(libc::SIGSTOP);
            Vec::new()
        }
    };
    stopped.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
    let began = Instant::now();
    lab.net().silence(host)?;
    let asked = (host + 1) % HOSTS;
    let name = lab.hosts[host].name.clone();
    lab.until(asked, "the container to run elsewhere", SETTLES, |status| {
        status.running(NAME).is_some_and(|instance| instance.node.as_ref() != Some(&name))
    })?;
    let mut run = Run::new(fault);
    run.took("runs elsewhere", Some(began.elapsed()));
    // Send SIGCONT only after the new container has written stamps. A guard or engine that resumed earlier could kill
    // an old container that has outlived its lease, and so hide the overlap.
    let (_, successor) = running(lab, asked)?;
    wait_until("the first stamp of the new container", SETTLES, || {
        let newest = Stamps::read(&lab.stamps(NAME)).map_err(|error| error.to_string())?.newest();
        newest.filter(|(generation, _)| *generation == successor).ok_or_else(|| format!("{newest:?}"))
    })?;
    std::thread::sleep(SEVERAL_STAMPS);
    engines[host].signal(libc::SIGCONT);
    stopped.iter().for_each(|pid| process::signal(*pid, libc::SIGCONT));
    let none_left = || {
        let left = engines[host].running().map_err(|error| error.to_string())?;
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    };
    // The engine may list a dead container for a moment. The stamps show when it really ran.
    wait_until("the engine to list no container", SETTLES, none_left)
        .and_then(|()| stays_true("no container on the lost host", WATCHED, none_left))
        .unwrap_or_else(|error| run.problems.push(error.to_string()));
    run.took("gap", gap(lab, &[&NAME.to_owned()])?);
    lab.net().heal()?;
    lab.wait_until_back(asked, &name, SETTLES)?;
    lab.until_healthy(SETTLES)?;
    finish(lab, run)
}
