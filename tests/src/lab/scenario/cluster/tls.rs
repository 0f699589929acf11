//! Agents and clients without a certificate of the cluster's authority are rejected. A certificate that expires soon
//! raises an alert.

use crate::lab::{
    Lab, LabError,
    certificates::Authority,
    command::Output,
    report::{Report, Run},
    scenario::{SETTLES, THREE_HERE, in_lab},
    wait::wait_until,
};
use std::time::Duration;

/// The command line's exit code when no agent answers.
const NO_ANSWER: i32 = 3;
/// Three days, and an hour because days are rounded down.
const ENDS_AFTER: Duration = Duration::from_hours(3 * 24 + 1);

pub fn run(report: &mut Report, _count: usize) -> Result<(), LabError> {
    in_lab(THREE_HERE, |lab| {
        let mut run = Run::new("a client's certificates");
        let ours = lab.authority.issue(&["another-client"])?;
        let known = lab.cli_as(&ours, 0, &["status"])?;
        run.check(known.code == Some(0), || format!("a good certificate is refused: {known:?}"));
        let other = Authority::new(&lab.directory().join("other-authority"))?;
        let theirs = other.issue(&["client"])?;
        // This client trusts the cluster's agents, but its own certificate is from the other authority.
        let mixed = crate::lab::certificates::Files { ca: ours.ca.clone(), ..theirs.clone() };
        for (what, files) in [("of another authority", &mixed), ("and trust of another authority", &theirs)] {
            let answer = lab.cli_as(files, 0, &["status", "--json"])?;
            run.check(answer.code == Some(NO_ANSWER) && answer.stdout.is_empty(), || {
                format!("a certificate {what} got {answer:?}")
            });
        }
        let bare = lab.cli_without_tls(0, &["status", "--json"])?;
        run.check(bare.code == Some(NO_ANSWER) && bare.stdout.is_empty(), || {
            format!("without TLS got {bare:?}")
        });
        report.add(run);

        report.add(grant_roles(lab)?);

        let mut run = Run::new("a certificate that ends in three days");
        lab.route_alerts(0)?;
        let lasting = lab.authority.issue(&["n3", "127.0.0.1"])?;
        let ending = lab.authority.issue_ending(&["n3", "127.0.0.1"], ENDS_AFTER)?;
        for (files, status) in [(&ending, "firing"), (&lasting, "resolved")] {
            lab.hosts[2].terminate()?;
            lab.reconfigure_tls(2, files)?;
            lab.start(2)?;
            let about = || lab.receiver.about("CertificateExpiring", "n3", status);
            wait_until("an alert about n3's certificate", SETTLES, about)?;
        }
        let alerts = lab.receiver.all();
        run.check(alerts.len() == 2, || format!("{} messages", alerts.len()));
        report.add(run);

        let mut run = Run::new("an agent's certificate");
        lab.hosts[2].terminate()?;
        let intruder = other.issue(&["n3", "127.0.0.1"])?;
        lab.reconfigure_tls(2, &crate::lab::certificates::Files { ca: ours.ca, ..intruder })?;
        lab.start(2)?;
        // The host answers, so the node needn't be dead. But no agent of the cluster runs there.
        let status = lab.until(0, "the node's agent to be missing", SETTLES, |s| {
            s.node("n3").is_some_and(|n| n.state == "dead" || n.agent != "up") && s.voters_online == 2
        })?;
        run.check(status.voters_online == 2, || format!("{} voters online", status.voters_online));
        report.add(run);
        Ok(())
    })
}

/// Certificates have only the roles that are granted to them, once that is enforced. Nodes keep theirs.
fn grant_roles(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("roles for another authority's certificates");
    let other = lab.authority.issue(&["another-client"])?;
    let refused = |answer: &Output, words: &str| answer.code != Some(0) && answer.stderr.contains(words);
    let early = lab.cli(0, &["access", "enforce"])?;
    run.check(refused(&early, "access grant client admin"), || format!("it shuts itself out: {early:?}"));
    lab.ask(0, &["access", "grant", "client", "admin"])?;
    lab.ask(0, &["access", "enforce"])?;
    // The second agent has its own copy of the ledger, and learns of each change a moment later.
    let until = |what: &str, is_it: &dyn Fn(&Output) -> bool| {
        wait_until(what, SETTLES, || {
            let answer = lab.cli_as(&other, 1, &["status"]).map_err(|error| error.to_string())?;
            if is_it(&answer) { Ok(()) } else { Err(format!("{answer:?}")) }
        })
    };
    let advice = "access grant another-client viewer";
    until("a certificate without a role to be refused", &|answer| refused(answer, advice))?;
    lab.ask(0, &["access", "grant", "another-client", "viewer"])?;
    until("a viewer to read", &|answer| answer.code == Some(0))?;
    let drains = lab.cli_as(&other, 1, &["node", "drain", "n2"])?;
    run.check(refused(&drains, "needs the role operator"), || format!("a viewer drains: {drains:?}"));
    lab.until(2, "a healthy cluster", SETTLES, |s| s.health == "healthy" && s.voters_online == 3)?;
    Ok(run)
}
