//! The end of an instance can't be proven: a process in its namespace has ended, and its parent, which is elsewhere,
//! doesn't wait for it. Only the slot of this instance waits. Its node keeps its lease and runs everything else.

use crate::lab::{
    Lab, LabError, command, process,
    report::{Report, Run},
    scenario::{SETTLES, in_lab, of},
    wait::{stays_true, wait_until},
};
use std::{
    process::{Child, Command, Stdio},
    time::Duration,
};

/// Longer than the lease, so that everything on the host ends.
const CUT_OFF: Duration = Duration::from_secs(4);
/// A node that doesn't begin an ordered start within 15 s loses its lease.
const WATCHED: Duration = Duration::from_secs(20);

/// Daemons that end with the lease.
const WORKLOADS: &str = r#"
[workload.held]
kind = "daemon"
exec.command = ["/bin/sleep", "1000000"]
recovery.on_isolation = "stop"
[workload.other]
kind = "daemon"
exec.command = ["/bin/sleep", "1000000"]
recovery.on_isolation = "stop"
"#;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(of(3), |lab| {
        lab.apply(0, "daemons.toml", WORKLOADS)?;
        for round in 0..count {
            let run = hold(lab, round % lab.hosts.len())?;
            report.add(run);
            let run = debug(lab, round % lab.hosts.len())?;
            report.add(run);
        }
        Ok(())
    })
}

/// The process id of a workload's instance on this host.
fn pid_of(lab: &Lab, asked: usize, workload: &str, host: &str) -> Result<i64, String> {
    let status = lab.status(asked)?;
    let found = status.workloads.iter().find(|known| known.name == workload);
    let on_host = |instance: &&crate::lab::state::Instance| {
        instance.node.as_deref() == Some(host) && instance.state == "running"
    };
    let instance = found.and_then(|workload| workload.instances.iter().find(on_host));
    instance.and_then(|instance| instance.pid).ok_or_else(|| status.brief())
}

fn lease_of(lab: &Lab, asked: usize, host: &str) -> Result<u64, String> {
    let status = lab.status(asked)?;
    status.node(host).map(|node| node.lease_epoch).filter(|epoch| *epoch > 0).ok_or_else(|| status.brief())
}

fn hold(lab: &mut Lab, host: usize) -> Result<Run, LabError> {
    let (asked, name) = ((host + 1) % lab.hosts.len(), lab.hosts[host].name.clone());
    let mut run = Run::new(name.clone());
    let pid = wait_until("both to run", SETTLES, || {
        pid_of(lab, asked, "other", &name)?;
        pid_of(lab, asked, "held", &name)
    })?;
    let mut holder = Holder::start(pid)?;
    let before = lease_of(lab, asked, &name).map_err(LabError::Failed)?;
    lab.net().silence(host)?;
    std::thread::sleep(CUT_OFF);
    lab.net().heal()?;
    let epoch = wait_until("a new lease, with which the other workload runs", SETTLES, || {
        pid_of(lab, asked, "other", &name)?;
        lease_of(lab, asked, &name)
    })?;
    run.check(epoch != before, || format!("the host kept lease {before} although it was cut off"));
    let other = pid_of(lab, asked, "other", &name).map_err(LabError::Failed)?;
    let same = stays_true("the lease and the other workload", WATCHED, || {
        let now = (lease_of(lab, asked, &name)?, pid_of(lab, asked, "other", &name)?);
        if now == (epoch, other) { Ok(()) } else { Err(format!("{now:?} instead of {:?}", (epoch, other))) }
    });
    run.problems.extend(same.err().map(|error| error.to_string()));
    run.check(pid_of(lab, asked, "held", &name).is_err(), || "it runs beside its last instance".to_owned());
    let named = lab.status(host).map_err(LabError::Failed)?;
    run.check(named.reasons.iter().any(|why| why.contains("held") && why.contains("sleep")), || {
        format!("the status doesn't name what is left: {:?}", named.reasons)
    });
    holder.end();
    let began = std::time::Instant::now();
    lab.ask(asked, &["workload", "start", "held"])?;
    wait_until("the held workload to run again", SETTLES, || pid_of(lab, asked, "held", &name))?;
    run.took("runs again", Some(began.elapsed()));
    Ok(run)
}

/// A debugger is attached to a workload and doesn't react when the workload is killed.
fn debug(lab: &Lab, host: usize) -> Result<Run, LabError> {
    let (asked, name) = ((host + 1) % lab.hosts.len(), lab.hosts[host].name.clone());
    let mut run = Run::new(format!("{name}, with a debugger"));
    let pid = wait_until("it to run", SETTLES, || pid_of(lab, asked, "held", &name))?;
    let (release, released) = std::sync::mpsc::channel::<()>();
    let debugger = std::thread::spawn(move || {
        let pid = i32::try_from(pid).expect("a process id fits");
        // SAFETY: it has no effect on this process. The end of this thread detaches it.
        let attached = unsafe { libc::ptrace(libc::PTRACE_SEIZE, pid, 0, 0) };
        process::signal(pid, libc::SIGKILL);
        let _released = released.recv();
        attached
    });
    let named = wait_until("the status to name what has ended", SETTLES, || {
        let status = lab.status(host)?;
        let is_named = status.reasons.iter().any(|why| why.contains("held") && why.contains("zombie"));
        if is_named { Ok(()) } else { Err(status.brief()) }
    });
    run.problems.extend(named.err().map(|error| error.to_string()));
    drop(release);
    let attached = debugger.join().expect("the debugger doesn't panic");
    run.check(attached == 0, || "no debugger could be attached".to_owned());
    let began = std::time::Instant::now();
    wait_until("the workload to run again", SETTLES, || match pid_of(lab, asked, "held", &name) {
        Ok(now) if now != pid => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    run.took("runs again", Some(began.elapsed()));
    Ok(run)
}

/// A process outside of the instance's namespace, which is stopped, with a child in it.
struct Holder(Child);

impl Holder {
    fn start(instance: i64) -> Result<Self, LabError> {
        let target = instance.to_string();
        let mut enter = Command::new("nsenter");
        enter.args(["--target", &target, "--pid", "sleep", "1000000"]).stdin(Stdio::null());
        let child = enter.spawn().map_err(LabError::io("enter a namespace"))?;
        let pid = child.id().cast_signed();
        wait_until("a process in the namespace", SETTLES, || {
            let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
            let children = children.map_err(|error| error.to_string())?;
            if children.trim().is_empty() { Err("nsenter has no child".to_owned()) } else { Ok(()) }
        })?;
        process::signal(pid, libc::SIGSTOP);
        Ok(Self(child))
    }

    fn end(&mut self) {
        command::end(&mut self.0);
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.end();
    }
}
