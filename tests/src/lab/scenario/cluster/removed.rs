//! An operator removes a dead node, and then one whose agent runs. Old gossip must not bring them back, not even from a
//! node that was away in the meantime. Nor may the removed node's own agent, until it is started again.

use super::replaced::raft_status;
use crate::lab::{
    Lab, LabError,
    report::{Report, Run},
    scenario::{FIVE, SETTLES, in_lab},
    wait::{stays_true, wait_until},
};
use std::time::{Duration, Instant};

/// Long enough for several full exchanges of gossip.
const WATCHED: Duration = Duration::from_secs(20);
const WATCHED_SHORT: Duration = Duration::from_secs(8);
const LOOK_EVERY: Duration = Duration::from_millis(500);

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let watched = report.ask.watch(WATCHED_SHORT, WATCHED);
    for _ in 0..count {
        in_lab(FIVE, |lab| {
            let done = remove(lab, watched)?;
            report.add(done);
            let done = remove_living(lab, watched)?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

fn remove(lab: &mut Lab, watched: Duration) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    let leader = lab.leader(0)?;
    // Neither is the leader, because elections have a scenario of their own.
    let [victim, away] = [(leader + 1) % 5, (leader + 2) % 5];
    let knowing: Vec<usize> = (0..5).filter(|h| *h != victim).collect();
    let name = lab.hosts[victim].name.clone();
    let mut run =
        Run::new(format!("{name} removed while {} was away, {} s", lab.hosts[away].name, watched.as_secs()));
    lab.power_off(victim)?;
    lab.until(leader, "it to be dead", SETTLES, |s| s.node(&name).is_some_and(|n| n.state == "dead"))?;
    // This node learns that the victim is dead, but not that it is removed.
    lab.net().silence(away)?;
    lab.until(leader, "the other to be dead", SETTLES, |s| s.in_state("dead") == 2)?;
    lab.ask(leader, &["node", "remove", &name])?;
    lab.net().heal()?;
    let healed = Instant::now();
    // Metrics show what each agent itself knows. Through the leader, all would answer the same.
    wait_until("all others to list four nodes", SETTLES, || lists(lab, &knowing, 4))?;
    run.took("heard", Some(healed.elapsed()));
    check_four_listed(lab, &knowing, watched, &mut run);
    // Only its own agent, started again, may bring it back: as a new member.
    let started = Instant::now();
    lab.power_on(victim)?;
    check_rejoin(lab, leader, started, &mut run);
    Ok(run)
}

fn remove_living(lab: &mut Lab, watched: Duration) -> Result<Run, LabError> {
    lab.until_healthy(SETTLES)?;
    let leader = lab.leader(0)?;
    let victim = (leader + 1) % 5;
    let others: Vec<usize> = (0..5).filter(|h| *h != victim).collect();
    let name = lab.hosts[victim].name.clone();
    let mut run = Run::new(format!("{name} removed while its agent runs, {} s", watched.as_secs()));
    let removed = Instant::now();
    lab.ask(leader, &["node", "remove", &name])?;
    wait_until("all others to list four nodes", SETTLES, || lists(lab, &others, 4))?;
    run.took("unlisted", Some(removed.elapsed()));
    check_four_listed(lab, &others, watched, &mut run);
    let expected = format!("{name} was removed from the cluster while its agent ran");
    let output = lab.cli(victim, &["status"])?.stdout;
    run.check(output.contains(&expected), || {
        format!("its own status doesn't say that it was removed: {output}")
    });
    lab.hosts[victim].terminate()?;
    let started = Instant::now();
    lab.start(victim)?;
    check_rejoin(lab, leader, started, &mut run);
    Ok(run)
}

fn check_four_listed(lab: &Lab, hosts: &[usize], watched: Duration, run: &mut Run) {
    stays_true("four listed nodes", watched, || {
        std::thread::sleep(LOOK_EVERY);
        lists(lab, hosts, 4)
    })
    .unwrap_or_else(|e| run.problems.push(e.to_string()));
}

fn check_rejoin(lab: &Lab, leader: usize, started: Instant, run: &mut Run) {
    let joined = lab.until(leader, "it to join anew", SETTLES, |s| s.in_state("alive") == 5);
    joined.err().into_iter().for_each(|e| run.problems.push(e.to_string()));
    run.took("joined anew", Some(started.elapsed()));
    // Its log gives it a vote, and doesn't say that it was removed. It must follow the others all the same.
    let votes = wait_until("it to vote again", SETTLES, || match raft_status(lab, leader)?.voters.len() {
        5 => Ok(()),
        count => Err(format!("{count} voters")),
    });
    votes.err().into_iter().for_each(|e| run.problems.push(e.to_string()));
}

/// Checks that each host lists this number of nodes, in any state.
fn lists(lab: &Lab, hosts: &[usize], count: usize) -> Result<(), String> {
    let metrics = lab.metrics(hosts).map_err(|e| e.to_string())?;
    for (host, metrics) in hosts.iter().zip(metrics) {
        let name = &lab.hosts[*host].name;
        let metrics = metrics.ok_or_else(|| format!("{name} doesn't answer"))?;
        let listed: usize = ["alive", "suspect", "dead", "left"].iter().map(|s| metrics.nodes(s)).sum();
        if listed != count {
            return Err(format!("{name} lists {listed}"));
        }
    }
    Ok(())
}
