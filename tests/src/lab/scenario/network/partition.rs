//! Partitions that leave the hosts running: a minority is cut off, or a node is cut off from all or most voters.

use crate::lab::{
    Lab, LabError,
    metrics::Metrics,
    receiver::Received,
    report::{Report, Run},
    scenario::{FIVE, SETTLES, THREE_OF_FIVE, check_at_most_once, gap, in_lab, start_stampers},
    state::{Node, Status, since},
    wait::wait_until,
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant, SystemTime},
};

/// The time limit for a host to report that it is cut off. One without workloads does so after half a minute without a
/// leader.
const REPORTS_WITHIN: Duration = Duration::from_secs(45);
/// The time limit for a node to learn of a new view, if others can tell it that its own is old. Otherwise it
/// takes 5.5 s or more, until the kernel closes the connection to its voter.
const CATCHES_UP_WITHIN: Duration = Duration::from_millis(5_400);
/// How long the cluster runs before it is cut. If a node was heard only for a moment, its silence isn't noticed, and a
/// node that can't tell when it stopped receiving counts as half connected.
const STANDS_FOR: Duration = Duration::from_secs(2);

pub fn minority(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(FIVE, |lab| {
        lab.route_alerts(0)?;
        let workloads = start_stampers(lab, FIVE.hosts)?;
        for round in 0..count {
            std::thread::sleep(STANDS_FOR);
            let status = lab.until_healthy(SETTLES)?;
            // The leader is in the minority in every other round.
            let first = if round.is_multiple_of(2) { lab.leader(0)? } else { (lab.leader(0)? + 1) % 5 };
            let minority_hosts = [first, (first + 1) % 5];
            let done = cut_off(lab, minority_hosts, &status, &workloads)?;
            report.add(done);
        }
        Ok(())
    })
}

fn cut_off(
    lab: &mut Lab,
    minority_hosts: [usize; 2],
    before: &Status,
    workloads: &[String],
) -> Result<Run, LabError> {
    let majority: Vec<usize> = (0..5).filter(|h| !minority_hosts.contains(h)).collect();
    let mut run = Run::new(format!(
        "cut off {} and {}",
        lab.hosts[minority_hosts[0]].name, lab.hosts[minority_hosts[1]].name
    ));
    let moved: Vec<&String> = workloads
        .iter()
        .filter(|w| minority_hosts.iter().any(|h| runs_on(before, w, &lab.hosts[*h].name)))
        .collect();
    lab.receiver.forget();
    remove_reports(lab)?;
    let (at, cut) = (SystemTime::now(), Instant::now());
    lab.net().drop_between(&minority_hosts, &majority)?;
    lab.net().drop_between(&majority, &minority_hosts)?;
    let after = lab.until(majority[0], "the majority to take over", SETTLES, |s| {
        s.consistent
            && s.in_state("dead") == 2
            && moved.iter().all(|w| majority.iter().any(|h| runs_on(s, w, &lab.hosts[*h].name)))
    })?;
    run.took("moved", Some(cut.elapsed()));
    for host in minority_hosts {
        let seen = lab.status(host).map_err(LabError::Failed)?;
        run.check(!seen.consistent, || {
            format!("{} calls its answer consistent: {}", lab.hosts[host].name, seen.brief())
        });
    }
    let attempt = lab.apply(
        minority_hosts[0],
        "minority.toml",
        "[workload.minority]\nexec.command = [\"/bin/sleep\", \"1\"]\n",
    );
    run.check(attempt.is_err(), || "a minority accepted a write".into());
    run.check(after.in_state("alive") == 3, || format!("not three alive: {}", after.brief()));
    wait_for_alerts(lab, minority_hosts, "firing")?;
    // Every host can reach the receiver. The minority sends no alerts because none of its nodes may lead.
    let by = |a: &Received| a.text("leader").to_owned();
    let from_minority: Vec<String> = lab
        .receiver
        .all()
        .iter()
        .map(by)
        .filter(|n| minority_hosts.iter().any(|h| lab.hosts[*h].name == *n))
        .collect();
    run.check(from_minority.is_empty(), || format!("alerts by those cut off: {from_minority:?}"));
    let reported_at = check_reports(lab, minority_hosts, before, workloads)?;
    run.took("spoke", since(at, reported_at.as_ref()));
    lab.net().heal()?;
    let healed = Instant::now();
    let end = lab.until_healthy(SETTLES)?;
    run.took("healed", Some(healed.elapsed()));
    wait_for_alerts(lab, minority_hosts, "resolved")?;
    check_end_reports(lab, minority_hosts)?;
    let all = lab.receiver.all();
    let with = |status: &str| -> BTreeSet<String> {
        all.iter().filter(|a| a.text("status") == status).map(|a| a.text("dedup_key").to_owned()).collect()
    };
    let ids: BTreeSet<&str> = all.iter().map(|a| a.webhook_id.as_str()).collect();
    run.check(with("firing") == with("resolved") && ids.len() == 2 * with("firing").len(), || {
        format!("fired {:?}, over {:?}, {} ids", with("firing"), with("resolved"), ids.len())
    });
    run.check(!end.workloads.iter().any(|w| w.name == "minority"), || "a refused write is there".into());
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

/// Checks that each host of the minority reports once that it is cut off and what it stopped, and that no other host
/// does. Returns the time of the last report.
fn check_reports(
    lab: &Lab,
    minority_hosts: [usize; 2],
    before: &Status,
    workloads: &[String],
) -> Result<Option<String>, LabError> {
    let mut last = None;
    for host in minority_hosts {
        let name = &lab.hosts[host].name;
        let stopped: Vec<&String> = workloads.iter().filter(|w| runs_on(before, w, name)).collect();
        let reports = wait_for_reports(lab, host, 1)?;
        let expected = serde_json::json!({
            "alert": "CutOff", "status": "firing", "node": name, "cluster": "lab", "stopped": stopped,
        });
        let differs =
            expected.as_object().is_some_and(|all| all.iter().any(|(key, value)| reports[0][key] != *value));
        if differs {
            return Err(LabError::Failed(format!("{name} should report {expected}, not {}", reports[0])));
        }
        last = last.max(reports[0]["at"].as_str().map(str::to_owned));
    }
    check_no_other_reports(lab, minority_hosts).map(|()| last)
}

fn check_end_reports(lab: &Lab, minority_hosts: [usize; 2]) -> Result<(), LabError> {
    for host in minority_hosts {
        let reports = wait_for_reports(lab, host, 2)?;
        if reports[1]["status"] != "resolved" || reports[1]["since"] != reports[0]["since"] {
            return Err(LabError::Failed(format!(
                "{} should report the end: {reports:?}",
                lab.hosts[host].name
            )));
        }
    }
    check_no_other_reports(lab, minority_hosts)
}

fn check_no_other_reports(lab: &Lab, minority_hosts: [usize; 2]) -> Result<(), LabError> {
    for host in (0..lab.hosts.len()).filter(|host| !minority_hosts.contains(host)) {
        let reports = read_reports(lab, host)?;
        if reports.iter().any(|reports| !reports.is_empty()) {
            return Err(LabError::Failed(format!("{} isn't cut off: {reports:?}", lab.hosts[host].name)));
        }
    }
    Ok(())
}

/// Waits until a host has reported exactly `count` times, both in its file and through its command.
fn wait_for_reports(lab: &Lab, host: usize, count: usize) -> Result<Vec<Value>, LabError> {
    let what = format!("{count} reports of {}", lab.hosts[host].name);
    wait_until(&what, REPORTS_WITHIN, || {
        let [reports, from_command] = read_reports(lab, host).map_err(|e| e.to_string())?;
        if reports.len() == count && reports == from_command {
            Ok(reports)
        } else {
            Err(format!("{reports:?} in the file, {from_command:?} from the command"))
        }
    })
}

fn read_reports(lab: &Lab, host: usize) -> Result<[Vec<Value>; 2], LabError> {
    let [reports, from_command] = lab.hosts[host].cut_off_reports().map(|path| {
        // The file doesn't exist before the first report.
        let text = fs::read_to_string(&path).unwrap_or_default();
        let lines: Result<Vec<Value>, _> = text.lines().map(serde_json::from_str).collect();
        lines.map_err(|e| LabError::Failed(format!("{path:?}: {e} in {text}")))
    });
    Ok([reports?, from_command?])
}

fn remove_reports(lab: &Lab) -> Result<(), LabError> {
    for path in lab.hosts.iter().flat_map(|host| host.cut_off_reports()) {
        if path.exists() {
            fs::remove_file(&path).map_err(LabError::io(format!("remove {path:?}")))?;
        }
    }
    Ok(())
}

/// Waits for a `NodeDead` alert about each host.
fn wait_for_alerts(lab: &Lab, hosts: [usize; 2], status: &str) -> Result<(), LabError> {
    wait_until(&format!("a {status} alert about each that is cut off"), SETTLES, || {
        let all = lab.receiver.all();
        let is_told = |host: &usize| {
            let name = &lab.hosts[*host].name;
            let about = |a: &Received| a.text("alert") == "NodeDead" && a.label("node") == name;
            all.iter().any(|a| about(a) && a.text("status") == status)
        };
        if hosts.iter().all(is_told) { Ok(()) } else { Err(format!("{} alerts", all.len())) }
    })
}

pub fn voters_cut(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        // A new cluster each time, because a node that returns has no workloads that could move again.
        in_lab(THREE_OF_FIVE, |lab| {
            start_stampers(lab, 5)?;
            // A node that got no workload while the cluster was founded gets some of the next ones.
            lab.until_healthy(SETTLES)?;
            let workloads = start_stampers(lab, 8)?;
            let done = cut_from_voters(lab, &workloads)?;
            report.add(done);
            Ok(())
        })?;
    }
    Ok(())
}

fn cut_from_voters(lab: &mut Lab, workloads: &[String]) -> Result<Run, LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let (voters, others) = voters_and_others(lab, &status)?;
    let runs_one = |h: &&usize| workloads.iter().any(|w| runs_on(&status, w, &lab.hosts[**h].name));
    let Some(node) = others.iter().find(runs_one).copied() else {
        return Err(LabError::Failed(format!("no work outside the voters: {}", status.brief())));
    };
    let name = lab.hosts[node].name.clone();
    let moved: Vec<&String> = workloads.iter().filter(|w| runs_on(&status, w, &name)).collect();
    let mut run = Run::new(format!("{name} hears no voter, {} moved", moved.len()));
    let (at, cut) = (SystemTime::now(), Instant::now());
    lab.net().drop_between(&[node], &voters)?;
    lab.net().drop_between(&voters, &[node])?;
    let after = lab.until(voters[0], "its work elsewhere", SETTLES, |s| {
        moved.iter().all(|w| s.running(w).is_some_and(|i| i.node.as_deref().is_some_and(|n| n != name)))
    })?;
    run.took("moved", Some(cut.elapsed()));
    run.check(after.node(&name).is_some_and(|n| n.state == "alive" || n.state == "suspect"), || {
        format!("{name} was declared dead: {}", after.brief())
    });
    let failures = wait_until("failures of its workloads", SETTLES, || {
        let failures = lab.failures(voters[0])?;
        let closed =
            failures.iter().filter(|f| f.subject.kind == "workload" && f.recovered_at.is_some()).count();
        if closed >= moved.len() { Ok(failures) } else { Err(format!("{failures:?}")) }
    })?;
    run.took("declared", failures.iter().filter_map(|f| since(at, f.declared_at.as_ref())).max());
    run.took("safe", failures.iter().filter_map(|f| since(at, f.safe_at.as_ref())).max());
    run.took("gap", gap(lab, &moved)?);
    lab.net().heal()?;
    let healed = Instant::now();
    lab.until_healthy(SETTLES)?;
    run.took("healed", Some(healed.elapsed()));
    check_at_most_once(lab, &mut run, workloads)?;
    Ok(run)
}

/// The three hosts that vote, and those that don't.
pub(super) fn voters_and_others(lab: &Lab, status: &Status) -> Result<(Vec<usize>, Vec<usize>), LabError> {
    let (voters, others): (Vec<_>, Vec<_>) = status.nodes.iter().partition(|n| n.voter);
    let number = |n: &&Node| lab.number(&n.name);
    if voters.len() != 3 {
        return Err(LabError::Failed(format!("not three voters: {}", status.brief())));
    }
    Ok((
        voters.iter().map(number).collect::<Result<_, _>>()?,
        others.iter().map(number).collect::<Result<_, _>>()?,
    ))
}

pub fn feed_cut(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_lab(THREE_OF_FIVE, |lab| {
        for round in 0..count {
            let done = cut_from_two(lab, round)?;
            report.add(done);
        }
        Ok(())
    })
}

/// Cuts a node off from two of three voters. The lab doesn't know which voter the node follows. Usually it is one of
/// these two. If not, it is one of them in the next round, because each round leaves another voter.
fn cut_from_two(lab: &mut Lab, round: usize) -> Result<Run, LabError> {
    let status = lab.until_healthy(SETTLES)?;
    let (mut voters, others) = voters_and_others(lab, &status)?;
    let reachable_voter = voters.remove(round % 3);
    let [node, victim] = others[..] else {
        return Err(LabError::Failed(format!("not two without a vote: {}", status.brief())));
    };
    let of = |host: usize| lab.hosts[host].name.clone();
    let (name, victim_s) = (of(node), of(victim));
    let mut run =
        Run::new(format!("{name} reaches one voter of three, {}; {victim_s} dies", of(reachable_voter)));
    lab.net().drop_between(&[node], &voters)?;
    lab.net().drop_between(&voters, &[node])?;
    lab.power_off(victim)?;
    let died = lab.until(reachable_voter, "the other node to be dead", SETTLES, |s| {
        s.node(&victim_s).is_some_and(|n| n.state == "dead")
    })?;
    let declared = Instant::now();
    wait_until("the news to reach it", SETTLES, || {
        let known = lab.metrics(&[node]).map_err(|e| e.to_string())?[0].as_ref().map(Metrics::view);
        if known >= Some(died.view_epoch) { Ok(()) } else { Err(format!("{name} has view {known:?}")) }
    })?;
    let took = declared.elapsed();
    run.took("known", Some(took));
    run.check_time_limit(took < CATCHES_UP_WITHIN, || format!("{name} learnt it after {} s", took.as_secs()));
    lab.net().heal()?;
    lab.power_on(victim)?;
    lab.wait_until_back(reachable_voter, &victim_s, SETTLES)?;
    Ok(run)
}

pub(crate) fn runs_on(status: &Status, workload: &str, node: &str) -> bool {
    status.running(workload).is_some_and(|i| i.node.as_deref() == Some(node))
}
