//! The command `holdfast doctor`. If this host's agent doesn't answer, the command examines what it can by itself.

use super::{
    error::{CliError, EXIT_FAILED, EXIT_NO_AGENT},
    session::Session,
    text::{RenderContext, Tone, clean},
};
use crate::client::ClientError;
use clap::Args;
use cluster_core::any_error::Context as _;
use holdfast_proto::v1::{ExamineNodeRequest, ExamineNodeResponse, NodeProbe, ProbeResult};
use rustix::fs::{FlockOperation, flock};
use std::{fs::File, io, path::Path, process::Command};

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct DoctorArgs {
    /// The node to examine (default: that of the agent that is asked)
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
}

pub async fn run(session: &Session, args: DoctorArgs) -> Result<u8, CliError> {
    let asked = async {
        let request =
            ExamineNodeRequest { node: args.node.clone().unwrap_or_default(), ..Default::default() };
        session.connect().await?.examine_node(request).await.map_err(CliError::from)
    };
    let (answer, silent) = match asked.await {
        Ok(answer) => (answer, false),
        // What is here says nothing about the agent of another host.
        Err(CliError::Client(error @ ClientError::NoAnswer { .. }))
            if session.asks_local_agent() && args.node.is_none() =>
        {
            eprintln!("holdfast: {error}");
            let examined = tokio::task::spawn_blocking(examine_host).await;
            (examined.context("this host can't be examined")?, true)
        }
        Err(error) => return Err(error),
    };
    session.answer(&answer, |answer| findings(answer, session.view))?;
    let failed = answer.probes.iter().any(|probe| probe.result() == ProbeResult::Failed);
    Ok(if silent { EXIT_NO_AGENT } else { u8::from(failed) * EXIT_FAILED })
}

fn findings(answer: &ExamineNodeResponse, view: RenderContext) -> String {
    let mut out = format!("{}\n\n", clean(&answer.summary));
    for probe in &answer.probes {
        let (word, tone) = match probe.result() {
            ProbeResult::Ok => ("ok     ", Tone::Good),
            ProbeResult::Warning => ("warning", Tone::Warn),
            ProbeResult::Failed | ProbeResult::Unspecified => ("failed ", Tone::Bad),
        };
        out.push_str(&format!(
            "{}  {}: {}\n",
            tone.paint(word, view.color),
            clean(&probe.name),
            clean(&probe.found)
        ));
        if let Some(advice) = &probe.advice {
            out.push_str(&format!("         → {}\n", clean(advice)));
        }
    }
    out
}

/// Examines this host without its agent.
fn examine_host() -> ExamineNodeResponse {
    let (node, probes) = match holdfast_config::load(None, false, Vec::new()) {
        Ok(config) => {
            let mut probes: Vec<NodeProbe> = check_start().into_iter().collect();
            probes.extend(examine_files(&config.data_dir));
            probes.sort_by_key(|probe| probe.result() == ProbeResult::Ok);
            (config.name, probes)
        }
        Err(error) => {
            let advice = "Correct the configuration, and start the agent again.";
            (String::new(), vec![probe("configuration", ProbeResult::Failed, error.to_string(), advice)])
        }
    };
    let summary = "The agent of this host doesn't answer. This is what can be seen without it:".to_owned();
    ExamineNodeResponse { node, summary, probes, missing_packages: None }
}

/// Runs `holdfast agent --check`. `None` if that can't be run.
fn check_start() -> Option<NodeProbe> {
    const NAME: &str = "next start";
    let checked = Command::new(std::env::current_exe().ok()?).args(["agent", "--check"]).output().ok()?;
    if checked.status.success() {
        return Some(probe(
            NAME,
            ProbeResult::Ok,
            String::from_utf8_lossy(&checked.stdout).trim().to_owned(),
            "",
        ));
    }
    let errors = String::from_utf8_lossy(&checked.stderr);
    let found = format!("The agent can't start: {}.", errors.trim().trim_start_matches("holdfast: "));
    let advice = "Correct this. `holdfast agent --check`, as the agent's user or as root, repeats the check.";
    Some(probe(NAME, ProbeResult::Failed, found, advice))
}

fn probe(name: &str, result: ProbeResult, found: String, advice: &str) -> NodeProbe {
    let advice = (!advice.is_empty()).then(|| advice.to_owned());
    NodeProbe { name: name.to_owned(), result: result.into(), found, advice }
}

fn examine_files(data_dir: &Path) -> Vec<NodeProbe> {
    let shown = data_dir.display();
    let start = "Start the agent: `systemctl start holdfast`, or `holdfast agent`.";
    let mut probes = Vec::new();
    match is_held(&data_dir.join("lock")) {
        Ok(true) => probes.push(probe(
            "agent",
            ProbeResult::Failed,
            format!("An agent process uses {shown}, but doesn't answer."),
            "Look at its log (`journalctl -u holdfast`). If it hangs, restart it: workloads keep running.",
        )),
        Ok(false) => {
            probes.push(probe(
                "agent",
                ProbeResult::Failed,
                format!("No agent process uses {shown}."),
                start,
            ));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let found = format!("No agent has run with {shown} yet: there are no files of one.");
            probes.push(probe("agent", ProbeResult::Failed, found, start));
            return probes;
        }
        Err(error) => {
            let found = format!("{shown} can't be examined: {error}.");
            probes.push(probe(
                "agent",
                ProbeResult::Failed,
                found,
                "Run this command as the agent's user, or as root.",
            ));
            return probes;
        }
    }
    match is_held(&data_dir.join("guards/keeper.lock")) {
        Ok(true) => probes.push(probe(
            "keeper",
            ProbeResult::Ok,
            "The keeper runs, so workloads here may keep their lease until agent_timeout.".to_owned(),
            "",
        )),
        _ => probes.push(probe(
            "keeper",
            ProbeResult::Failed,
            "No keeper runs, so nothing renews the lease, and no workload runs here.".to_owned(),
            start,
        )),
    }
    probes
}

/// Whether a process holds the lock of this file.
fn is_held(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    match flock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(false),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_common::lock::DirLock;

    #[test]
    fn findings_have_their_advice_below() {
        let answer = ExamineNodeResponse {
            missing_packages: None,
            node: "n1".into(),
            summary: "n1 has a problem.".into(),
            probes: vec![
                probe("disk write", ProbeResult::Failed, "It's full.\x1b[2J".into(), "Make room."),
                probe("lease", ProbeResult::Ok, "It lasts.".into(), ""),
            ],
        };
        let text = findings(&answer, RenderContext { now_ms: 0, color: false });
        assert_eq!(
            text,
            "n1 has a problem.\n\nfailed   disk write: It's full.\u{fffd}[2J\n         → Make room.\n\
             ok       lease: It lasts.\n"
        );
    }

    #[test]
    fn without_an_agent_its_lock_shows_whether_it_runs() {
        let directory = tempfile::tempdir().unwrap();
        let found = |directory: &Path| examine_files(directory)[0].found.clone();
        assert!(found(directory.path()).contains("has run with"));
        let lock = DirLock::take(directory.path()).unwrap();
        assert!(found(directory.path()).contains("doesn't answer"));
        drop(lock);
        assert!(found(directory.path()).starts_with("No agent process uses"));
    }
}
