//! Whether processes of this node still run files that an upgrade has replaced. The ledger gets each change.

pub(crate) mod scan;

use crate::{Finding, NodeProbe, ProbeContext, start_problems, thread};
use cluster_core::{
    ids::{InstanceId, RequestId},
    ledger::{Body, InstanceState, Ledger, Outdated, OutdatedPart},
};
use futures::FutureExt as _;
use holdfast_node::LocalNode;
use rustix::time::{ClockId, clock_gettime};
use scan::Scan;
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

const NAME: &str = "outdated processes";
/// A new agent first replaces its keeper and its guards.
const FIRST_SCAN_AFTER: Duration = Duration::from_secs(5);
const PAUSE_MIN: Duration = Duration::from_secs(20);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The pause is this multiple of a scan's CPU time, so that scans take 0.05 % of a core.
const PAUSE_PER_CPU_TIME: u32 = 2_000;
/// `doctor` must also work without a leader.
const PROBE_REPORTS_WITHIN: Duration = Duration::from_secs(1);

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(5),
    hangs: "A process or a file system hangs. Look for processes in state D (`ps ax`), and check `dmesg`.",
    run: |context| run(context).boxed(),
};

struct Survey {
    found: Vec<Outdated>,
    /// Such as `web 0`.
    names: BTreeMap<InstanceId, String>,
    unreadable: usize,
    cpu_time: Duration,
}

/// Keeps the ledger informed until the agent exits. At most one of its scans runs, even if that hangs.
pub async fn watch(local: LocalNode) {
    let mut pause = FIRST_SCAN_AFTER;
    loop {
        tokio::time::sleep(pause).await;
        pause = match survey_and_report(&local).await {
            Ok(survey) => (survey.cpu_time * PAUSE_PER_CPU_TIME).clamp(PAUSE_MIN, PAUSE_MAX),
            Err(error) => {
                tracing::debug!(%error, "can't report outdated processes");
                pause.max(PAUSE_MIN)
            }
        };
    }
}

/// Updates the ledger now. Returns what no restart of an instance would fix. A failed finding forbids restarts.
pub async fn refresh(local: &LocalNode) -> io::Result<Vec<Finding>> {
    let survey = survey_and_report(local).await?;
    let of_agent = survey.found.iter().filter(|one| one.part == OutdatedPart::Agent && !one.can_wait);
    let notes = of_agent.map(|one| survey.describe(one)).chain(survey.describe_unreadable());
    let mut findings: Vec<Finding> = notes.collect();
    findings.extend(unable_to_start(local, &survey.found).await?);
    Ok(findings)
}

/// The outdated workloads that wouldn't start again, for example because the upgrade has removed their program.
async fn unable_to_start(local: &LocalNode, found: &[Outdated]) -> io::Result<Vec<Finding>> {
    let is_due = |instance| found.iter().any(|one| !one.can_wait && one.part.instance() == Some(instance));
    let specs = local.read(|ledger| {
        ledger
            .placements_on(local.identity.node)
            .filter(|(name, _, placement)| is_due(placement.instance) && !ledger.maintenance.covers(name))
            .filter_map(|(name, ..)| Some(ledger.workloads.get(name)?.spec.clone()))
            .collect()
    });
    let problems = start_problems::obstacles(specs).await.map_err(io::Error::other)?;
    let findings = problems.into_iter().map(|problem| {
        let found = format!("{} wouldn't start again: {}.", problem.workload, problem.text);
        Finding::failed(NAME, found, "Fix this, or put the workload into maintenance to skip it.")
    });
    Ok(findings.collect())
}

async fn run(context: Arc<ProbeContext>) -> Vec<Finding> {
    match Survey::take(&context).await {
        Ok(survey) => {
            let _repeated_by_watch =
                tokio::time::timeout(PROBE_REPORTS_WITHIN, survey.report(&context)).await;
            survey.findings()
        }
        Err(error) => {
            let found = format!("The processes can't be examined: {error}.");
            vec![Finding::warning(NAME, found, "Check that /proc and data_dir are readable.")]
        }
    }
}

async fn survey_and_report(local: &LocalNode) -> io::Result<Survey> {
    let survey = Survey::take(local).await?;
    survey.report(local).await?;
    Ok(survey)
}

/// Jobs are left out, because their next run uses the new files.
fn running_services(local: &LocalNode, ledger: &Ledger) -> BTreeMap<InstanceId, String> {
    let is_service =
        |name: &str| ledger.workloads.get(name).is_some_and(|workload| workload.spec.is_service());
    ledger
        .placements_on(local.identity.node)
        .filter(|(name, _, placement)| placement.state == InstanceState::Running && is_service(name))
        .map(|(name, index, placement)| (placement.instance, format!("{name} {index}")))
        .collect()
}

impl Survey {
    async fn take(local: &LocalNode) -> io::Result<Self> {
        let guards = local.identity.data_dir.join("guards");
        let names = local.read(|ledger| running_services(local, ledger));
        let work = move || {
            let scan = Scan::run(&guards, &names.keys().copied().collect::<Vec<_>>())?;
            // The thread was started for this scan.
            let cpu_time = clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default();
            Ok(Self { found: scan.outdated(), names, unreadable: scan.unreadable, cpu_time })
        };
        thread::run(work).await.map_err(io::Error::other)?
    }

    async fn report(&self, local: &LocalNode) -> io::Result<()> {
        let identity = &local.identity;
        let is_news = local.read(|ledger| {
            // The copy of the ledger may be old until it shows this agent's session.
            let node = ledger.nodes.get(&identity.node).filter(|node| node.session == identity.session);
            node.is_some_and(|node| node.outdated != self.found)
        });
        if is_news {
            let body = Body::OutdatedFound { node: identity.node, found: self.found.clone() };
            let written =
                local.raft.propose(format!("node:{}", identity.name).into(), RequestId(0), body).await;
            written.map_err(|error| io::Error::other(error.to_string()))?;
        }
        Ok(())
    }

    fn findings(&self) -> Vec<Finding> {
        let found: Vec<Finding> =
            self.found.iter().map(|one| self.describe(one)).chain(self.describe_unreadable()).collect();
        if found.is_empty() {
            return vec![Finding::ok(
                NAME,
                "Neither Holdfast nor its workloads run a file that an upgrade has replaced.",
            )];
        }
        found
    }

    fn describe(&self, outdated: &Outdated) -> Finding {
        let (name, subject) = match outdated.part {
            OutdatedPart::Agent => ("agent".to_owned(), "The agent, the keeper or a guard".to_owned()),
            OutdatedPart::Workload(id) => (self.names[&id].clone(), self.names[&id].clone()),
            OutdatedPart::Wrapper(id) => {
                let name = format!("wrapper of {}", self.names[&id]);
                (name.clone(), format!("Holdfast's {name}"))
            }
        };
        let name = format!("outdated {name}");
        if outdated.can_wait {
            return Finding::ok(
                &name,
                format!("{subject} runs an earlier build of Holdfast until its next start."),
            );
        }
        let advice = match outdated.part.instance() {
            Some(_) => "Run `holdfast workload restart --outdated`.",
            None => "Run `systemctl restart holdfast` on its host. Workloads keep running.",
        };
        let files = Vec::from_iter(outdated.files.iter().map(String::as_str)).join(", ");
        Finding::warning(
            &name,
            format!("{subject} still runs replaced programs or libraries: {files}."),
            advice,
        )
    }

    fn describe_unreadable(&self) -> Option<Finding> {
        let count = self.unreadable;
        (count > 0).then(|| Finding::ok(NAME, format!("The agent has no permission to examine {count} of the processes, so these may be outdated.")))
    }
}
