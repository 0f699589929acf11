//! Checks that the packaged build fits small hosts. Serf runs on the same hosts at the same time, which shows how fast
//! the machine is.

use super::{SETTLES, in_lab, of, start_stampers};
use crate::lab::{
    Lab, LabError,
    cost::{self, Cost, Meter},
    network::Traffic,
    process,
    report::{Report, Run},
    serf::Serf,
};
use std::{thread::sleep, time::Duration};

const HOSTS: usize = 10;
/// The cost of founding the cluster isn't part of the cost of an idle agent.
const CALMS_DOWN: Duration = Duration::from_secs(15);
const WATCHED: Duration = Duration::from_secs(60);

const RESIDENT_MB_MAX: f64 = 25.0;
const CPU_PERCENT_MAX: f64 = 0.7;
const LOCKED_MB_MAX: f64 = 8.0;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(of(HOSTS), |lab| {
        let serf = Serf::start(lab.net(), HOSTS)?;
        serf.until_whole(lab.net(), SETTLES)?;
        sleep(CALMS_DOWN);
        for _ in 0..count {
            measure_idle(lab, &serf, report)?;
        }
        start_stampers(lab, 1)?;
        for command in ["keeper", "guard"] {
            report.add(row(&format!("{command}, MB locked"), locked_mb(lab, command)?, Some(LOCKED_MB_MAX)));
        }
        Ok(())
    })
}

/// The meters of each host.
#[derive(Default)]
struct Meters {
    agents: Vec<Meter>,
    keepers: Vec<Meter>,
    serfs: Vec<Meter>,
}

impl Meters {
    fn read(lab: &mut Lab, serf: &Serf) -> Result<Self, LabError> {
        let read = |pids: &[u32]| Meter::read(pids, Traffic::default());
        let mut meters = Self::default();
        for host in 0..HOSTS {
            meters.agents.push(read(&[lab.agent_pid(host)?.cast_unsigned()])?);
            meters.keepers.push(read(&cost::keepers(&lab.net().namespace(host)))?);
            meters.serfs.push(read(&[serf.pid(host)])?);
        }
        Ok(meters)
    }
}

fn measure_idle(lab: &mut Lab, serf: &Serf, report: &mut Report) -> Result<(), LabError> {
    let before = Meters::read(lab, serf)?;
    sleep(report.ask.watch(WATCHED, WATCHED));
    let after = Meters::read(lab, serf)?;
    let agents = costs(&before.agents, &after.agents);
    let keepers = costs(&before.keepers, &after.keepers);
    let serfs = costs(&before.serfs, &after.serfs);
    let resident = |costs: &[Cost]| costs.iter().map(|cost| cost.resident_mb).collect();
    let cpu = |costs: &[Cost]| costs.iter().map(|cost| cost.cpu).collect();
    report.add(row("agent, MB resident", resident(&agents), Some(RESIDENT_MB_MAX)));
    report.add(row("serf, MB resident", resident(&serfs), None));
    report.add(row("agent, % of a core", cpu(&agents), Some(CPU_PERCENT_MAX)));
    report.add(row("keeper, % of a core", cpu(&keepers), None));
    report.add(row("serf, % of a core", cpu(&serfs), None));
    Ok(())
}

fn costs(before: &[Meter], after: &[Meter]) -> Vec<Cost> {
    before.iter().zip(after).map(|(was, is)| was.until(is)).collect()
}

/// The locked memory of each process with this command. Companions that lock nothing are left out.
fn locked_mb(lab: &mut Lab, command: &str) -> Result<Vec<f64>, LabError> {
    let mut sizes = Vec::new();
    for host in 0..HOSTS {
        for pid in process::running(&lab.net().namespace(host), command) {
            let locked_kb = cost::memory_kb(pid.cast_unsigned(), "VmLck:")?;
            sizes.extend(locked_kb.filter(|kb| *kb > 0).map(|kb| kb as f64 / 1024.0));
        }
    }
    Ok(sizes)
}

/// The limit applies to each value. A row without values fails.
fn row(what: &str, values: Vec<f64>, limit: Option<f64>) -> Run {
    let highest = values.iter().copied().fold(f64::NAN, f64::max);
    let mut run = Run::new(format!("{what}: median {:.2}, maximum {highest:.2}", cost::median(values)));
    if let Some(limit) = limit {
        run.check(highest <= limit, || {
            format!("the limit for the packaged build is {limit}; HOLDFAST_BIN chooses the build")
        });
    }
    run
}
