//! A cluster with an authority of its own, made with the commands of the README. Certificates and tokens without the
//! right are refused, with the reason. The authority is replaced while a singleton runs and a client writes.

use crate::lab::{
    Lab, LabError,
    certificates::{Authority, Files},
    command::{self, Output},
    report::{Report, Run},
    scenario::{SETTLES, check_at_most_once, in_empty_lab, of_founders, start_stampers},
    wait::wait_until,
};
use std::{
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// From nothing to three voters, on a busy machine.
const FOUNDED_WITHIN: Duration = Duration::from_secs(60);
/// How long certificates of a replaced authority still count.
const OVERLAP: Duration = Duration::from_secs(12);
/// The same for the connections between agents.
const NODES_RENEW_WITHIN: Duration = Duration::from_secs(30);
const CLIENT_LIMIT: Duration = Duration::from_secs(20);

pub fn run(report: &mut Report, _count: usize) -> Result<(), LabError> {
    // The fourth host only sends requests.
    in_empty_lab(of_founders(4, 1), |lab| {
        let mut run = Run::new("three hosts with certificates from nothing");
        let began = Instant::now();
        let token = found(lab)?;
        run.took("three voters", Some(began.elapsed()));
        run.check_time_limit(began.elapsed() < FOUNDED_WITHIN, || format!("it took {:?}", began.elapsed()));
        report.add(run);
        report.add(check_roles(lab)?);
        report.add(check_tokens(lab, &token)?);
        report.add(check_streams(lab)?);
        report.add(replace_authority(lab)?);
        report.add(remove_node(lab)?);
        Ok(())
    })
}

/// The certificate of a host's node.
fn files_of(lab: &Lab, host: usize) -> Files {
    let directory = lab.hosts[host].directory.join("data/certificate");
    let node = directory.join("node.pem");
    Files { ca: directory.join("ca.pem"), cert: node.clone(), key: node }
}

/// Makes an authority on the first host, and lets two others join with a token. Returns the token.
fn found(lab: &mut Lab) -> Result<String, LabError> {
    let seed = lab.hosts[0].address.clone();
    for (at, host) in lab.hosts.iter().enumerate() {
        host.configure_with_own_authority(if at == 0 { &[] } else { std::slice::from_ref(&seed) })?;
    }
    found_configured(lab, 2)
}

/// As `found`, for hosts that have their settings. The token can be used so many times.
pub(crate) fn found_configured(lab: &mut Lab, uses: usize) -> Result<String, LabError> {
    let config = lab.hosts[0].config();
    let mut init = Command::new(lab.binary());
    init.args(["ca", "init", "--config"]).arg(config);
    let made = command::output(init, None, CLIENT_LIMIT)?;
    if made.code != Some(0) {
        return Err(LabError::Failed(format!("ca init: {made:?}")));
    }
    lab.start(0)?;
    lab.use_certificate(files_of(lab, 0));
    let token = wait_until("a token", SETTLES, || {
        let asked = lab.ask(0, &["token", "create", "--role", "node", "--uses", &uses.to_string()]);
        asked.map_err(|error| error.to_string())
    })?;
    let token = token.trim().to_owned();
    for host in [1, 2] {
        lab.hosts[host].set_variable("HOLDFAST_JOIN_TOKEN", &token);
        lab.start(host)?;
    }
    lab.until(0, "three voters", FOUNDED_WITHIN, |s| s.voters_online == 3 && s.health == "healthy")?;
    Ok(token)
}

/// Makes a certificate for a person.
fn issue(lab: &Lab, name: &str, more: &[&str]) -> Result<Files, LabError> {
    let directory = lab.directory().join(name);
    std::fs::create_dir_all(&directory).map_err(LabError::io("make a directory"))?;
    let at = directory.to_string_lossy().into_owned();
    lab.ask(0, &[&["cert", "issue", name, "--dir", &at], more].concat())?;
    let file = |name: String| directory.join(name);
    Ok(Files {
        ca: file("ca.pem".into()),
        cert: file(format!("{name}.pem")),
        key: file(format!("{name}.key")),
    })
}

/// Whether the command was refused, and the message has all these words.
fn is_refused(answer: &Output, words: &[&str]) -> bool {
    answer.code != Some(0) && words.iter().all(|word| answer.stderr.contains(word))
}

/// Waits until the second agent refuses this certificate, with all these words. It has its own copy of the
/// ledger, and learns of a change a moment after the first one.
fn until_refused(lab: &Lab, files: &Files, words: &[&str]) -> Result<(), LabError> {
    wait_until(&format!("a refusal with {words:?}"), SETTLES, || {
        let answer = lab.cli_as(files, 1, &["status"]).map_err(|error| error.to_string())?;
        if is_refused(&answer, words) { Ok(()) } else { Err(format!("{answer:?}")) }
    })
}

fn check_roles(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("roles of certificates");
    let workload = lab.write("refused.toml", "[workload.x]\nexec.command = [\"/bin/true\"]\n")?;
    let workload = workload.to_string_lossy();
    let alerts =
        lab.write("refused-alerts.toml", "[channel.x]\ntype = \"exec\"\ncommand = [\"/bin/true\"]\n")?;
    let saved = lab.directory().join("refused.ledger");
    let admins: [&[&str]; 3] = [
        &["workload", "apply", &workload],
        &["alert", "apply", &alerts.to_string_lossy()],
        &["raft", "snapshot", "save", &saved.to_string_lossy()],
    ];
    let (viewer, operator) =
        (issue(lab, "vera", &["--role", "viewer"])?, issue(lab, "otto", &["--role", "operator"])?);
    for (files, role) in [(&viewer, "viewer"), (&operator, "operator")] {
        let reads = lab.cli_as(files, 1, &["status"])?;
        run.check(reads.code == Some(0), || format!("a {role} can't read: {reads:?}"));
        for command in admins {
            let answer = lab.cli_as(files, 1, command)?;
            let words = ["needs the role admin", role, "holdfast cert issue --role admin"];
            run.check(is_refused(&answer, &words), || format!("{command:?} as {role}: {answer:?}"));
        }
        let leaves = lab.cli_as(files, 1, &["leave"])?;
        run.check(is_refused(&leaves, &["own host"]), || format!("a {role} made a node leave: {leaves:?}"));
    }
    for (files, allowed) in [(&viewer, false), (&operator, true)] {
        let drains = lab.cli_as(files, 1, &["node", "drain", "n3"])?;
        run.check((drains.code == Some(0)) == allowed, || format!("drain: {drains:?}"));
    }
    lab.ask(0, &["node", "undrain", "n3"])?;

    lab.ask(0, &["cert", "revoke", "vera"])?;
    until_refused(lab, &viewer, &["vera was revoked"])?;
    let ending = issue(lab, "eve", &["--role", "admin", "--for", "1s"])?;
    std::thread::sleep(Duration::from_millis(2_100));
    let expired = lab.cli_as(&ending, 1, &["status"])?;
    run.check(is_refused(&expired, &["expired"]), || format!("expired: {expired:?}"));
    let other = Authority::new(&lab.directory().join("other-authority"))?.issue(&["n1"])?;
    let mixed = Files { ca: viewer.ca.clone(), ..other };
    let foreign = lab.cli_as(&mixed, 1, &["status"])?;
    run.check(is_refused(&foreign, &["rejects the certificate"]), || {
        format!("another authority: {foreign:?}")
    });
    Ok(run)
}

/// Starts the fourth host's agent with this token, and returns how it ended.
fn join(lab: &Lab, token: &str) -> Result<Output, LabError> {
    let host = &lab.hosts[3];
    let mut agent = Command::new(lab.binary());
    agent.env_clear().args(["agent", "--token", token, "--config"]).arg(host.config());
    if let Some(network) = &lab.network {
        command::enter(&mut agent, &network.namespace(3))?;
    }
    command::output(agent, None, CLIENT_LIMIT)
}

fn check_tokens(lab: &Lab, used_up: &str) -> Result<Run, LabError> {
    let mut run = Run::new("tokens");
    let short = lab.ask(0, &["token", "create", "--role", "node", "--for", "1s"])?;
    let reads = lab.ask(0, &["token", "create", "--role", "viewer", "script"])?;
    std::thread::sleep(Duration::from_millis(1_100));
    for (token, why) in [
        (used_up, "was used by 2 nodes"),
        (short.trim(), "expired"),
        (reads.trim(), "isn't for nodes"),
        (&used_up[..used_up.len() - 3], "isn't complete"),
    ] {
        let ended = join(lab, token)?;
        run.check(is_refused(&ended, &[why]), || format!("{why}: {ended:?}"));
    }
    let answer = lab.cli_without_tls(1, &["--token", reads.trim(), "access", "show"])?;
    run.check(answer.stdout.contains("You are script, with the role viewer"), || format!("{answer:?}"));
    Ok(run)
}

/// Each way in which a right ends also ends the streams that it has opened.
fn check_streams(lab: &Lab) -> Result<Run, LabError> {
    const FOLLOW: [&str; 2] = ["events", "--follow"];
    let mut run = Run::new("open streams");
    let token = lab.ask(0, &["token", "create", "--role", "viewer", "--for", "4s"])?;
    let (token, old) = (token.trim(), issuer(&files_of(lab, 0).cert)?);
    let (revoked, replaced) =
        (issue(lab, "rita", &["--role", "viewer"])?, issue(lab, "sam", &["--role", "viewer"])?);
    let (is_listed, ends) = std::thread::scope(|scope| {
        let by_token = scope.spawn(|| lab.cli_without_tls(1, &[&FOLLOW[..], &["--token", token]].concat()));
        let [by_rita, by_sam] =
            [&revoked, &replaced].map(|files| scope.spawn(|| lab.cli_as(files, 1, &FOLLOW)));
        std::thread::sleep(Duration::from_secs(2));
        let is_listed = is_in_process_list(token);
        lab.ask(0, &["cert", "revoke", "rita"])?;
        lab.ask(0, &["ca", "replace", "--overlap", "0s"])?;
        let ends = [by_token, by_rita, by_sam].map(|client| client.join().expect("a client doesn't panic"));
        Ok::<_, LabError>((is_listed, ends))
    })?;
    let issuers = || (0..3).map(|host| issuer(&files_of(lab, host).cert)).collect::<Result<Vec<_>, _>>();
    wait_until("new certificates of all nodes", SETTLES, || match issuers() {
        Ok(issuers) if !issuers.contains(&old) => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    run.check(!is_listed, || "the token is in the process list".to_owned());
    for (end, why) in ends.into_iter().zip(["has expired", "was revoked", "was replaced"]) {
        let end = end?;
        run.check(is_refused(&end, &[why]) && !end.stdout.is_empty(), || format!("{why}: {end:?}"));
    }
    Ok(run)
}

fn is_in_process_list(text: &str) -> bool {
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut lines =
        processes.filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
    lines.any(|line| line.contains(text))
}

fn replace_authority(lab: &Lab) -> Result<Run, LabError> {
    let mut run = Run::new("the authority is replaced during writes");
    let client = issue(lab, "ann", &["--role", "admin"])?;
    let workloads = start_stampers(lab, 1)?;
    let before = lab.status(0).map_err(LabError::Failed)?;
    let done = AtomicBool::new(false);
    let (writes, failed) = std::thread::scope(|scope| {
        let writing = scope.spawn(|| write(lab, &client, &done));
        let replaced = lab.ask(0, &["ca", "replace", "--overlap", &format!("{}s", OVERLAP.as_secs())]);
        // Some writes follow after the connections with old certificates were closed.
        std::thread::sleep(NODES_RENEW_WITHIN + Duration::from_secs(6));
        done.store(true, Ordering::Relaxed);
        let written = writing.join().expect("the writer doesn't panic");
        replaced.map(|_| written)
    })?;
    run.check(writes > 20 && failed.is_empty(), || format!("{writes} writes, failed: {failed:?}"));
    let after =
        lab.until(0, "a healthy cluster", SETTLES, |s| s.health == "healthy" && s.voters_online == 3)?;
    crate::lab::scenario::agents::agent::check_unchanged(&before, &after, &workloads)
        .unwrap_or_else(|e| run.problems.push(e));
    check_at_most_once(lab, &mut run, &workloads)?;
    let issuers: Vec<String> =
        (0..3).map(|host| issuer(&files_of(lab, host).cert)).collect::<Result<_, _>>()?;
    run.check(issuers.iter().all(|one| *one == issuers[0]), || format!("several authorities: {issuers:?}"));
    Ok(run)
}

/// Writes through one host after the other. Returns the number of writes, and the errors.
fn write(lab: &Lab, client: &Files, done: &AtomicBool) -> (usize, Vec<String>) {
    let (mut writes, mut failed) = (0, Vec::new());
    while !done.load(Ordering::Relaxed) {
        let text = format!(
            "[workload.written]\nkind = \"cron\"\nschedule = \"0 0 29 2 *\"\nexec.command = [\"/bin/true\", \"{writes}\"]\n"
        );
        let answer = lab
            .write("written.toml", &text)
            .and_then(|file| lab.cli_as(client, writes % 3, &["workload", "apply", &file.to_string_lossy()]));
        writes += 1;
        match answer {
            Ok(answer) if answer.code == Some(0) => {}
            other => failed.push(format!("{other:?}")),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    (writes, failed)
}

/// The name of the authority that signed a certificate.
fn issuer(certificate: &Path) -> Result<String, LabError> {
    let path = certificate.to_string_lossy();
    command::tool(&["openssl", "x509", "-noout", "-issuer", "-in", &path], None)
}

fn remove_node(lab: &mut Lab) -> Result<Run, LabError> {
    let mut run = Run::new("a removed node");
    let files = files_of(lab, 2);
    lab.hosts[2].terminate()?;
    lab.ask(0, &["node", "remove", "n3"])?;
    until_refused(lab, &files, &["n3 was removed", "token"])?;
    // Its old token doesn't help, and a new one does.
    lab.start(2)?;
    let token = lab.ask(0, &["token", "create", "--role", "node"])?;
    let is_listed =
        |lab: &Lab| lab.status(0).is_ok_and(|status| status.node("n3").is_some_and(|n| n.agent == "up"));
    std::thread::sleep(Duration::from_secs(2));
    run.check(!is_listed(lab), || "it came back with its old certificate".to_owned());
    lab.hosts[2].terminate()?;
    lab.hosts[2].set_variable("HOLDFAST_JOIN_TOKEN", token.trim());
    lab.start(2)?;
    let back =
        lab.until(0, "the node to be back", SETTLES, |s| s.node("n3").is_some_and(|n| n.agent == "up"));
    run.check(back.is_ok(), || format!("{:?}", back.err()));
    Ok(run)
}
