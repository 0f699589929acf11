//! Patroni and Holdfast after the same faults, under the same client.

use super::{postmasters, repair, switch_off, with_database};
use crate::lab::{
    Lab, LabError,
    database::{
        WHOLE_WITHIN,
        client::Client,
        patroni::{self, Patroni, Timing},
        server,
    },
    process,
    report::{Report, Run},
    scenario::{in_empty_lab, of},
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const OUTAGE: Duration = Duration::from_secs(15);

/// What the comparison needs of a system.
trait System {
    /// Ends all faults. Returns the hosts of the primary and of the standby that confirms, once all servers follow.
    fn repair(
        &mut self,
        lab: &mut Lab,
        client: &Client,
        off: Option<usize>,
    ) -> Result<(usize, usize), LabError>;

    fn switch(&self, lab: &Lab, to: usize) -> Result<(), LabError>;
}

struct Holdfast;

impl System for Holdfast {
    fn repair(
        &mut self,
        lab: &mut Lab,
        client: &Client,
        _: Option<usize>,
    ) -> Result<(usize, usize), LabError> {
        repair(lab, client).map(|roles| (roles.primary, roles.confirming))
    }

    fn switch(&self, lab: &Lab, to: usize) -> Result<(), LabError> {
        lab.ask(to, &["workload", "switch", "db", "--to", &lab.hosts[to].name]).map(drop)
    }
}

impl System for Patroni {
    fn repair(
        &mut self,
        lab: &mut Lab,
        client: &Client,
        off: Option<usize>,
    ) -> Result<(usize, usize), LabError> {
        lab.net().heal()?;
        if let Some(host) = off {
            lab.net().plug(host, true)?;
            // Nobody has reaped the server that was killed, as a real start of the host would.
            let _absent = std::fs::remove_file(lab.data_of(host).join("postmaster.pid"));
            self.start_on(lab, host)?;
        }
        client.until_it_writes(None, WHOLE_WITHIN)?;
        self.until_whole(lab)
    }

    fn switch(&self, lab: &Lab, to: usize) -> Result<(), LabError> {
        Self::switch(self, lab, to)
    }
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    with_database(of(3), "", |lab, client| compare(lab, client, &mut Holdfast, ("Holdfast", count), report))?;
    with_patroni(report, ("Patroni", count), patroni::DEFAULT)?;
    with_patroni(report, ("Patroni at its quickest", count), patroni::QUICKEST)
}

fn with_patroni(report: &mut Report, runs: (&str, usize), timing: Timing) -> Result<(), LabError> {
    in_empty_lab(of(3), |lab| {
        lab.install_postgresql()?;
        let compared = Patroni::start(lab, timing).and_then(|mut patroni| {
            let client = Client::start(&lab.hub(), &[0, 1, 2].map(server));
            compare(lab, &client, &mut patroni, runs, report)
        });
        (0..lab.hosts.len()).for_each(|host| process::kill_all(|| lab.processes(host, "")));
        compared
    })
}

fn compare(
    lab: &mut Lab,
    client: &Client,
    system: &mut impl System,
    (name, count): (&str, usize),
    report: &mut Report,
) -> Result<(), LabError> {
    for _ in 0..count {
        let mut run = Run::new(name);
        let mut note = |what, began, at: usize| {
            client
                .until_it_writes(Some(server(at)), WHOLE_WITHIN)
                .map(|_| run.took(what, client.longest_pause(began, None)))
        };
        let ((_, standby), began) = (system.repair(lab, client, None)?, Instant::now());
        system.switch(lab, standby)?;
        note("switch", began, standby)?;

        let ((primary, standby), began) = (system.repair(lab, client, None)?, Instant::now());
        lab.power_off(primary)?;
        note("primary off", began, standby)?;

        let ((primary, standby), began) = (system.repair(lab, client, Some(primary))?, Instant::now());
        lab.power_off(standby)?;
        note("standby off", began, primary)?;

        system.repair(lab, client, Some(standby))?;
        let (before, began) = (postmasters(lab), Instant::now());
        switch_off(lab)?;
        sleep(OUTAGE);
        let (primary, _) = system.repair(lab, client, None)?;
        note("15 s without network", began, primary)?;
        let restarted = postmasters(lab).iter().zip(before).filter(|(now, before)| *now != before).count();
        lab.check_rows(client, primary)?;
        report.add(run);
        report.note(format!("{name}: {restarted} servers were restarted for the outage of the network"));
    }
    Ok(())
}
