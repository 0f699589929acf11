//! A cluster of an older build is upgraded while it has MariaDB on a volume, a Compose project and PostgreSQL. No confirmed
//! row and no secret is lost, and each service fails over afterwards. Host by host, no process ends either.

use super::{
    upgrade::{alive, older_build, order},
    upgrade_stopped::restart_all_hosts,
};
use crate::lab::{
    Lab, LabError,
    database::{WHOLE_WITHIN, client::Client, service},
    report::{Report, Run},
    scenario::{
        SETTLES,
        ending::restart_agents,
        in_empty_lab, of,
        volumes::{self, Service},
        workloads::compose::{self, Site},
    },
    wait::wait_until,
};
use std::{fs, time::Instant};

const HOSTS: usize = 3;
const STORE: Service = Service { kinds: &["rows", "mariadb"] };
const DATABASE: &str = "db";
/// A singleton that notes the value of a secret at each start.
const READER: &str = "reader";

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    run_with(report, count, |cluster, report, round| {
        for host in order(cluster.site.lab, round)? {
            report.add(cluster.upgrade(host)?);
        }
        // Operators may forget this step of the guide. Then servers of both versions meet in the failovers.
        if round % 3 == 0 {
            report.add(cluster.upgrade_volume_servers()?);
        }
        Ok(())
    })
}

pub fn run_stopped(report: &mut Report, count: usize) -> Result<(), LabError> {
    run_with(report, count, |cluster, report, _round| {
        let lab = &mut *cluster.site.lab;
        // The engines of the lab keep running.
        lab.ask(0, &["workload", "stop", compose::NAME])?;
        restart_all_hosts(lab)?;
        lab.until(0, "a leader", SETTLES, |status| status.consistent)?;
        lab.ask(0, &["workload", "start", compose::NAME])?;
        report.add(cluster.check(Run::new("all hosts are stopped and upgraded"))?);
        Ok(())
    })
}

fn run_with(
    report: &mut Report,
    count: usize,
    upgrade: fn(&mut Cluster<'_>, &mut Report, usize) -> Result<(), LabError>,
) -> Result<(), LabError> {
    let older = older_build(report)?;
    for round in 0..count {
        let plan = if round % 2 == 0 { of(HOSTS) } else { of(HOSTS).without_tls() };
        in_empty_lab(plan.on_disk(), |lab| {
            let newer = lab.replace_binary(older.clone());
            let mut cluster = Cluster::start(lab)?;
            cluster.site.lab.replace_binary(newer);
            upgrade(&mut cluster, report, round)?;
            for workload in [volumes::NAME, compose::NAME, DATABASE, READER] {
                report.add(cluster.fail_over(workload)?);
            }
            restart_agents(cluster.site.lab)?;
            report.add(cluster.check(Run::new("all agents restart"))?);
            report.note(format!("PostgreSQL confirmed {} rows", cluster.client.confirmed().len()));
            Ok(())
        })?;
    }
    Ok(())
}

struct Cluster<'l> {
    client: Client,
    site: Site<'l>,
    secret: String,
}

impl<'l> Cluster<'l> {
    fn start(lab: &'l mut Lab) -> Result<Self, LabError> {
        lab.install_postgresql()?;
        let site = Site::new(lab)?;
        let lab = &*site.lab;
        lab.ask(0, &["secret", "set", "key", "--generate"])?;
        let secret = lab.ask(0, &["secret", "get", "key"])?;
        let script =
            format!("printf %s \"$KEY\" >{:?}/read-$HOLDFAST_GENERATION; exec sleep 1d", lab.directory());
        let reader = format!(
            "[workload.{READER}]\nexec.command = ['/bin/sh', '-c', {script:?}]\nexec.env.KEY.secret = 'key'\n"
        );
        lab.apply(0, "reader.toml", &reader)?;
        STORE.apply(lab, "copies = 3, size = \"128MiB\"")?;
        site.write_variables("sleep 1d")?;
        site.apply()?;
        lab.apply_database("")?;
        let cluster = Self { client: lab.open_database()?, site, secret };
        cluster.await_copies()?;
        STORE.await_writes(cluster.site.lab)?;
        Ok(cluster)
    }

    fn await_copies(&self) -> Result<(), LabError> {
        alive(self.site.lab)?;
        volumes::await_whole(self.site.lab, HOSTS)?;
        self.site.await_whole(0)?;
        self.site.lab.until_whole().map(drop)
    }

    /// Checks that each service writes, and has all that it has confirmed.
    fn check(&self, run: Run) -> Result<Run, LabError> {
        let lab = &*self.site.lab;
        self.await_copies()?;
        let run = self.site.finish(STORE.check(lab, run)?)?;
        self.client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
        lab.check_rows(&self.client, lab.until_whole()?.primary)?;
        wait_until("the reader to have the secret", SETTLES, || {
            let generation = lab.status(0)?.running(READER).ok_or("it doesn't run")?.generation;
            match fs::read_to_string(lab.directory().join(format!("read-{generation}"))) {
                Ok(value) if value == self.secret => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })?;
        Ok(run)
    }

    fn upgrade(&mut self, host: usize) -> Result<Run, LabError> {
        let lab = &mut *self.site.lab;
        let run = Run::new(format!("{} is upgraded", lab.hosts[host].name));
        let before = alive(lab)?.processes();
        lab.hosts[host].terminate()?;
        lab.start(host)?;
        lab.until_healthy(WHOLE_WITHIN)?;
        let mut run = self.check(run)?;
        let after = alive(self.site.lab)?.processes();
        run.check(after == before, || format!("the processes were {before:?}, and are {after:?}"));
        Ok(run)
    }

    fn upgrade_volume_servers(&self) -> Result<Run, LabError> {
        for workload in [volumes::NAME, compose::NAME] {
            self.site.lab.ask(0, &["workload", "restart", "--wait", &format!("{workload}.data")])?;
        }
        self.check(Run::new("the volume servers are upgraded"))
    }

    /// The name of the host that serves the workload's clients.
    fn node_of(&self, workload: &str, asked: usize) -> Result<String, String> {
        let lab = &*self.site.lab;
        let node = match workload {
            DATABASE => lab.database(asked)?.primary,
            _ => lab.status(asked)?.running(workload).and_then(|instance| instance.node.clone()),
        };
        node.ok_or_else(|| format!("{workload} doesn't run"))
    }

    fn fail_over(&mut self, workload: &str) -> Result<Run, LabError> {
        let node = self.node_of(workload, 0).map_err(LabError::Failed)?;
        let host = self.site.lab.number(&node)?;
        let asked = (host + 1) % HOSTS;
        let mut run = Run::new(format!("{workload} loses {node}"));
        let began = Instant::now();
        self.site.lab.net().silence(host)?;
        wait_until(&format!("{workload} to run elsewhere"), WHOLE_WITHIN, || {
            if self.node_of(workload, asked)? == node { Err(format!("it is on {node}")) } else { Ok(()) }
        })?;
        self.client.until_it_writes(Some(service()), WHOLE_WITHIN)?;
        STORE.await_writes(self.site.lab)?;
        self.site.await_writes()?;
        run.took("all write", Some(began.elapsed()));
        self.site.lab.net().heal()?;
        self.site.lab.wait_until_back(asked, &node, SETTLES)?;
        self.check(run)
    }
}
