//! A new cluster with certificates of another authority, and default settings. Only its founders have rights, until an
//! admin grants more.

use crate::lab::{
    Lab, LabError,
    command::Output,
    host::TRUST_ALL,
    network,
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of_founders},
    wait::wait_until,
};

const FOUNDERS: usize = 3;
/// The host that joins later.
const LATE: usize = FOUNDERS;

pub fn run(report: &mut Report, _count: usize) -> Result<(), LabError> {
    let saved = tempfile::tempdir().map_err(LabError::io("make a directory"))?;
    let ledger = saved.path().join("enforced.ledger").to_string_lossy().into_owned();
    in_empty_lab(of_founders(FOUNDERS + 1, FOUNDERS), |lab| {
        lab.hosts.iter_mut().for_each(|host| host.set_variable(TRUST_ALL, "false"));
        report.add(found(lab)?);
        report.add(add_host(lab)?);
        lab.ask(0, &["raft", "snapshot", "save", &ledger]).map(drop)
    })?;
    in_empty_lab(of_founders(1, 1), |lab| {
        report.add(restore_with_shared_certificate(lab, &ledger)?);
        Ok(())
    })?;
    in_empty_lab(of_founders(1, 1), |lab| {
        let mut run = Run::new("one founder");
        lab.hosts[0].set_variable(TRUST_ALL, "false");
        let stranger = lab.client_files();
        lab.use_certificate(lab.authority.issue(&["n1", &network::address(0)])?);
        lab.start(0)?;
        await_members(lab, 1)?;
        let answer = lab.cli_as(&stranger, 0, &["events"])?;
        run.check(is_refused(&answer), || format!("without a role: {answer:?}"));
        report.add(run);
        Ok(())
    })
}

fn is_refused(answer: &Output) -> bool {
    answer.code != Some(0) && answer.stderr.contains("access grant client")
}

fn await_log(lab: &Lab, host: usize, words: &str) -> Result<(), LabError> {
    wait_until(words, SETTLES, || {
        let log = std::fs::read_to_string(lab.hosts[host].log()).unwrap_or_default();
        if log.contains(words) { Ok(()) } else { Err(log) }
    })
}

fn await_members(lab: &Lab, count: usize) -> Result<(), LabError> {
    (0..count).try_for_each(|host| {
        let what = format!("{count} members");
        lab.until(host, &what, SETTLES, |status| status.consistent && status.in_state("alive") == count)
            .map(drop)
    })
}

fn found(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("founders, and a certificate without a role");
    let address = network::address(0);
    lab.reconfigure_tls(0, &lab.authority.issue(&["any-host", &address])?)?;
    lab.start(0)?;
    await_log(lab, 0, "tls.cert doesn't name node n1")?;
    lab.hosts[0].kill();

    let (stranger, founder) = (lab.client_files(), lab.authority.issue(&["n1", &address])?);
    lab.reconfigure_tls(0, &founder)?;
    lab.use_certificate(founder);
    (0..FOUNDERS).try_for_each(|host| lab.start(host))?;
    await_members(lab, FOUNDERS)?;
    for command in [&["events"][..], &["access", "grant", "client", "admin"]] {
        let answer = lab.cli_as(&stranger, 0, command)?;
        run.check(is_refused(&answer), || format!("{command:?} without a role: {answer:?}"));
    }
    lab.ask(0, &["secret", "set", "db", "--generate"])?;

    (0..FOUNDERS).for_each(|host| lab.hosts[host].kill());
    (0..FOUNDERS).try_for_each(|host| lab.start(host))?;
    await_members(lab, FOUNDERS)?;
    Ok(run)
}

fn add_host(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("a new host");
    lab.start(LATE)?;
    await_log(lab, LATE, "access grant n4 node")?;
    let listed = lab.ask(0, &["node", "list"])?;
    run.check(!listed.contains("n4"), || format!("it has joined without a role: {listed}"));
    lab.ask(0, &["access", "grant", "n4", "node"])?;
    await_members(lab, FOUNDERS + 1)?;
    Ok(run)
}

/// `ledger` is the file of a cluster that enforces roles.
fn restore_with_shared_certificate(lab: &mut Lab, ledger: &str) -> Result<Run, LabError> {
    let mut run = Run::new("enforced roles, restored into a cluster with a shared certificate");
    lab.reconfigure_tls(0, &lab.authority.issue(&["any-host", &network::address(0)])?)?;
    lab.start(0)?;
    await_members(lab, 1)?;
    let answer = lab.cli(0, &["raft", "snapshot", "restore", "--yes", ledger])?;
    let is_refused = answer.code == Some(1) && answer.stderr.contains("don't name their nodes");
    run.check(is_refused, || format!("the restore: {answer:?}"));
    lab.ask(0, &["events"])?;
    Ok(run)
}
