//! Mixed faults under a service with a volume. After each one, no confirmed row is missing and all copies are equal.

use super::{NAME, Roles, Service, await_volume, await_whole, delete_and_check};
use crate::lab::{
    Lab, LabError,
    command::tool,
    process, random,
    report::{Report, Run},
    scenario::{SETTLES, ending::restart_agents, in_empty_lab, of},
};
use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

const HOSTS: usize = 3;
const DATA: &str = "copies = 3, size = \"128MiB\"";
/// Then a new cluster begins, with a loss during its adoption.
const FAULTS_PER_CLUSTER: usize = 2 * FAULTS.len();
const OUTAGE: Duration = Duration::from_secs(5);

type Fault = fn(&mut Trial<'_>) -> Result<(), LabError>;

/// The short form has the first ones.
const FAULTS: [(&str, Fault); 17] = [
    ("the primary's host is off", |trial| trial.power_off(trial.roles.primary)),
    ("all hosts lose the network", |trial| trial.outage()),
    ("the primary is partitioned", |trial| trial.partition(trial.roles.primary)),
    ("the I/O process is killed", |trial| trial.kill_under_service("volume-io")),
    ("the confirming host is off", |trial| trial.power_off(trial.roles.confirming)),
    ("the primary's disk fails", |trial| trial.fail_disk(trial.roles.primary)),
    ("the confirming disk fails", |trial| trial.fail_disk(trial.roles.confirming)),
    ("the primary's host is frozen", |trial| trial.freeze()),
    ("the server is killed", |trial| trial.kill_under_service("volume-server")),
    ("the guards are killed", |trial| trial.kill("guard")),
    ("the agent is killed", |trial| trial.kill_agent()),
    ("the confirming host is partitioned", |trial| trial.partition(trial.roles.confirming)),
    ("two hosts are off", |trial| trial.lose_two(Duration::ZERO)),
    ("a loss during the promotion", |trial| {
        trial.lose_two(Duration::from_millis(random::in_range(1_500..3_000)))
    }),
    ("a loss during a catch-up", |trial| trial.lose_during_catch_up()),
    ("the volume is full", |trial| trial.fill_volume()),
    ("the primary's host is drained", |trial| trial.drain()),
];

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let is_short = report.ask.short;
    let service = Service {
        kinds: if is_short {
            &["rows", "sqlite", "journal", "mariadb"]
        } else {
            &["rows", "sqlite", "journal", "git", "mariadb"]
        },
    };
    let chosen = FAULTS.into_iter().filter(|(label, _)| label.contains(&report.ask.only));
    let mut faults: Vec<_> = chosen.cycle().take(count).collect();
    if !is_short {
        random::shuffle(&mut faults);
    }
    for faults in faults.chunks(FAULTS_PER_CLUSTER) {
        in_empty_lab(of(HOSTS).on_disk(), |lab| {
            lab.give_disks()?;
            lab.found()?;
            if is_short {
                service.apply(lab, DATA)?;
                service.await_writes(lab)?;
            } else {
                report.add(lose_during_adoption(lab, &service)?);
            }
            for (label, fault) in faults {
                let mut trial =
                    Trial { roles: await_whole(lab, HOSTS)?, lab, service: &service, run: Run::new(*label) };
                let ended = fault(&mut trial).and_then(|()| trial.finish());
                report.add(ended.map_err(|error| LabError::Failed(format!("{label}: {error}")))?);
            }
            restart_agents(lab)?;
            report.add(service.check(lab, Run::new("all agents restart"))?);
            delete_and_check(lab, await_whole(lab, HOSTS)?.primary)
        })?;
    }
    Ok(())
}

fn lose_during_adoption(lab: &mut Lab, service: &Service) -> Result<Run, LabError> {
    service.apply(lab, "")?;
    service.await_writes(lab)?;
    let status = lab.until(0, "the service", SETTLES, |status| status.running(NAME).is_some())?;
    let host =
        lab.number(status.running(NAME).and_then(|instance| instance.node.as_deref()).unwrap_or_default())?;
    service.apply(lab, DATA)?;
    sleep(Duration::from_millis(random::in_range(0..2_500)));
    lab.power_off(host)?;
    sleep(OUTAGE);
    lab.power_on(host)?;
    await_whole(lab, HOSTS)?;
    service.check(lab, Run::new("a loss during the adoption"))
}

struct Trial<'a> {
    lab: &'a mut Lab,
    service: &'a Service,
    /// Before the fault.
    roles: Roles,
    run: Run,
}

impl Trial<'_> {
    fn finish(self) -> Result<Run, LabError> {
        let Self { lab, service, run, .. } = self;
        for host in &lab.hosts {
            lab.wait_until_back(0, &host.name, SETTLES)?;
        }
        let run = service.check(lab, run)?;
        await_whole(lab, HOSTS)?;
        lab.ask(0, &["data", "verify", NAME])?;
        Ok(run)
    }

    fn await_writes(&mut self) -> Result<(), LabError> {
        let began = Instant::now();
        self.service.await_writes(self.lab)?;
        self.run.took("writes again", Some(began.elapsed()));
        Ok(())
    }

    /// Waits until the host has lost its role, and the service writes.
    fn await_replacement(&mut self, host: usize) -> Result<(), LabError> {
        self.await_writes()?;
        let name = Some(self.lab.hosts[host].name.clone());
        await_volume(self.lab, self.roles.third(), "new roles", |volume| {
            volume.copies.confirming.is_some()
                && volume.copies.primary != name
                && volume.copies.confirming != name
        })
        .map(drop)
    }

    fn power_off(&mut self, host: usize) -> Result<(), LabError> {
        self.lab.power_off(host)?;
        self.await_replacement(host)?;
        self.lab.power_on(host)
    }

    fn partition(&mut self, host: usize) -> Result<(), LabError> {
        self.lab.net().silence(host)?;
        self.await_replacement(host)?;
        self.lab.net().heal()
    }

    fn freeze(&mut self) -> Result<(), LabError> {
        let namespace = self.lab.net().namespace(self.roles.primary);
        let processes = process::in_namespace(&namespace);
        processes.iter().for_each(|pid| process::signal(*pid, libc::SIGSTOP));
        let replaced = self.await_replacement(self.roles.primary);
        processes.iter().for_each(|pid| process::signal(*pid, libc::SIGCONT));
        replaced
    }

    fn kill(&mut self, command: &str) -> Result<(), LabError> {
        let namespace = self.lab.net().namespace(self.roles.primary);
        let victims = process::running(&namespace, command);
        self.run.check(!victims.is_empty(), || format!("no {command} runs"));
        victims.iter().for_each(|pid| process::signal(*pid, libc::SIGKILL));
        self.await_writes()
    }

    /// The service must be killed before its I/O fails, because ext4 hides some errors from it.
    fn kill_under_service(&mut self, command: &str) -> Result<(), LabError> {
        let path = self.lab.directory().join("error");
        let _of_an_earlier_fault = fs::remove_file(&path);
        self.kill(command)?;
        let error = fs::read_to_string(&path).ok();
        self.run.check(error.is_none(), || format!("the service has seen an error: {error:?}"));
        Ok(())
    }

    /// The service must keep its process.
    fn harmless(&mut self, fault: impl FnOnce(&mut Self) -> Result<(), LabError>) -> Result<(), LabError> {
        let pid = |lab: &Lab| {
            let status = lab.until(0, "the service", SETTLES, |status| status.running(NAME).is_some())?;
            Ok::<_, LabError>(status.running(NAME).and_then(|instance| instance.pid))
        };
        let before = pid(self.lab)?;
        fault(self)?;
        self.await_writes()?;
        await_whole(self.lab, HOSTS)?;
        let after = pid(self.lab)?;
        self.run.check(before == after, || format!("the service was process {before:?}, and is {after:?}"));
        Ok(())
    }

    fn outage(&mut self) -> Result<(), LabError> {
        self.harmless(|trial| {
            (0..HOSTS).try_for_each(|host| trial.lab.net().plug(host, false))?;
            sleep(OUTAGE);
            (0..HOSTS).try_for_each(|host| trial.lab.net().plug(host, true))
        })
    }

    fn kill_agent(&mut self) -> Result<(), LabError> {
        self.harmless(|trial| {
            trial.lab.hosts[trial.roles.primary].kill();
            trial.service.await_writes(trial.lab)?;
            trial.lab.start(trial.roles.primary)
        })
    }

    fn lose_two(&mut self, apart: Duration) -> Result<(), LabError> {
        let mut hosts = [self.roles.primary, self.roles.confirming];
        self.lab.power_off(hosts[0])?;
        sleep(apart);
        self.lab.power_off(hosts[1])?;
        random::shuffle(&mut hosts);
        self.lab.power_on(hosts[0])?;
        sleep(Duration::from_millis(random::in_range(0..5_000)));
        self.lab.power_on(hosts[1])
    }

    fn lose_during_catch_up(&mut self) -> Result<(), LabError> {
        self.lab
            .ask(0, &["workload", "rebuild", "--no-wait", NAME, &self.lab.hosts[self.roles.third()].name])?;
        sleep(Duration::from_millis(random::in_range(0..800)));
        self.power_off(self.roles.primary)
    }

    /// A limit on the size of files fails each write of the I/O process.
    fn fail_disk(&mut self, host: usize) -> Result<(), LabError> {
        let namespace = self.lab.net().namespace(host);
        for pid in process::running(&namespace, "volume-io") {
            tool(&["prlimit", "--fsize=0", &format!("--pid={pid}")], None)?;
        }
        self.await_replacement(host)
    }

    fn fill_volume(&mut self) -> Result<(), LabError> {
        let agent = self.lab.agent_pid(self.roles.primary)?;
        let filler = format!("/proc/{agent}/root{}/{NAME}/filler", self.lab.disk().display());
        let said =
            tool(&["sh", "-c", r#"LC_ALL=C cp /dev/zero "$0" 2>&1; sleep 0.5; rm "$0""#, &filler], None)?;
        self.run.check(said.contains("No space left"), || said.clone());
        self.await_writes()
    }

    fn drain(&mut self) -> Result<(), LabError> {
        let name = self.lab.hosts[self.roles.primary].name.clone();
        self.lab.ask(0, &["node", "drain", &name])?;
        self.await_replacement(self.roles.primary)?;
        self.lab.ask(0, &["node", "undrain", &name]).map(drop)
    }
}
