//! Examines an instance whose health check fails, while it is still there: its port from this node and from three
//! others, and whether the host can write, start a process, resolve names and tell the time.
//!
//! What it finds becomes signs, which the diagnosis takes into account.

use crate::SignQueue;
use cluster_core::{
    diagnosis::{Sign, SignKind},
    ledger::Cause,
    time::WallTime,
};
use holdfast_common::clock;
use holdfast_probes::{Finding, Outcome, ProbeContext};
use holdfast_workload::known_messages::clause;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Instances that wait to be examined; further ones aren't.
pub const QUEUED: usize = 8;
/// The probes of the host, and what a failed one points to.
const HOST: [(&str, Cause, u8); 4] = [
    ("disk write", Cause::DiskFailing, 80),
    ("new process", Cause::CpuStarved, 60),
    ("name resolution", Cause::NetworkLossy, 55),
    ("clocks", Cause::ClockJump, 60),
];

/// An instance whose check fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspect {
    pub workload: String,
    pub index: u32,
}

pub struct Investigator {
    pub probes: Arc<ProbeContext>,
    pub suspects: mpsc::Receiver<Suspect>,
    pub notes: SignQueue,
}

impl Investigator {
    /// Runs as long as the agent. Examines one instance at a time, each within the time limits of the probes.
    pub async fn run(mut self) {
        while let Some(Suspect { workload, index }) = self.suspects.recv().await {
            let at = clock::wall();
            let ports = holdfast_probes::examine_instance(&self.probes, &workload, index);
            let host = futures::future::join_all(
                HOST.iter().map(|(name, ..)| holdfast_probes::run(&self.probes, name)),
            );
            let (ports, host) = futures::join!(ports, host);
            let subject = format!("{workload}/{index}");
            let mut signs: Vec<Sign> = ports.iter().map(|finding| of_port(at, &subject, finding)).collect();
            for ((_, cause, weight), findings) in HOST.iter().zip(host) {
                let failed =
                    findings.into_iter().flatten().filter(|finding| finding.outcome == Outcome::Failed);
                signs.extend(failed.map(|finding| sign(at, &subject, *cause, *weight, &finding)));
            }
            self.notes.add(signs);
        }
    }
}

/// A port that is open although the check fails shows that the service hangs.
fn of_port(at: WallTime, subject: &str, finding: &Finding) -> Sign {
    match finding.outcome {
        Outcome::Ok => sign(at, subject, Cause::WorkloadHung, 85, finding),
        Outcome::Warning | Outcome::Failed => sign(at, subject, Cause::Unknown, 0, finding),
    }
}

fn sign(at: WallTime, subject: &str, cause: Cause, weight: u8, finding: &Finding) -> Sign {
    Sign {
        kind: SignKind::Note,
        at,
        until: Some(at),
        cause,
        weight,
        subject: subject.to_owned(),
        text: clause(&finding.found).into(),
    }
}
