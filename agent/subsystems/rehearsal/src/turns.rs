//! The agent's part: rehearses when the ledger gives this host its turn, one workload at a time, and reports the result.

use crate::{
    COMMAND,
    error::{Context as _, NotTried},
    plan::{self, Outcome, Plan},
    refusals,
};
use cluster_core::{
    database::volume::Volume,
    ids::RequestId,
    ledger::{Body, Ledger, Mark, RehearsalChange, RehearsalReport, Workload},
    rehearsal,
    text::{Text, catalogue::rehearsals},
};
use holdfast_guard::sys::OWN_PROGRAM;
use holdfast_node::LocalNode;
use holdfast_process::Kill;
use holdfast_secrets::Values;
use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    sync::watch,
    time::{sleep, timeout},
};

const REPORT_AGAIN: Duration = Duration::from_secs(2);
const OUTCOME_BYTES: u64 = 1 << 20;

struct Turn {
    workload: String,
    order: u64,
    /// The newest version among the workloads of the sandbox, when the turn began.
    version: u64,
}

/// Runs until the agent exits.
pub async fn take_turns(local: LocalNode, secrets: watch::Receiver<Arc<Values>>) {
    let mut applied = local.applied.clone();
    loop {
        if let Some(turn) = local.read(|ledger| Turn::next(ledger, &local)) {
            let values = secrets.borrow().clone();
            // The sandbox is killed when this future is dropped. Nothing waits for that.
            let report = tokio::select! {
                report = turn.rehearse(&local, &values) => report,
                why = turn.await_obstacle(&local) => RehearsalReport::NotTried(why),
            };
            turn.report(&local, report).await;
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}

impl Turn {
    /// The oldest order. `None` while this copy of the ledger may be older than the agent.
    fn next(ledger: &Ledger, local: &LocalNode) -> Option<Self> {
        let identity = &local.identity;
        ledger.nodes.get(&identity.node).filter(|node| node.session == identity.session)?;
        let turns = ledger.workloads.marked(Mark::Rehearsed).filter_map(|(name, workload)| {
            let order = rehearsal::turn_of(workload, identity.node)?.id;
            Some(Self { workload: name.to_owned(), order, version: newest_version(ledger, workload) })
        });
        turns.min_by_key(|turn| turn.order)
    }

    /// `None` once the turn is over.
    fn workload<'l>(&self, ledger: &'l Ledger, local: &LocalNode) -> Option<&'l Workload> {
        let workload = ledger.workloads.get(&self.workload)?;
        rehearsal::turn_of(workload, local.identity.node)
            .filter(|order| order.id == self.order)
            .map(|_| workload)
    }

    fn obstacle(&self, ledger: &Ledger, local: &LocalNode) -> Option<Text> {
        match self.workload(ledger, local) {
            Some(workload) if newest_version(ledger, workload) != self.version => {
                Some(rehearsals::CHANGED.with(&[&self.workload]))
            }
            Some(workload) => {
                rehearsal::conflict(ledger, &rehearsal::members(ledger, workload), local.identity.node)
            }
            None => Some(rehearsals::NOT_ITS_TURN.with(&[&self.workload])),
        }
    }

    async fn await_obstacle(&self, local: &LocalNode) -> Text {
        let mut applied = local.applied.clone();
        loop {
            if let Some(why) = local.read(|ledger| self.obstacle(ledger, local)) {
                return why;
            }
            if applied.changed().await.is_err() {
                return rehearsals::HOST_AWAY.text();
            }
        }
    }

    fn plan(&self, ledger: &Ledger, local: &LocalNode, secrets: &Values) -> Result<Plan, Text> {
        if let Some(why) = self.obstacle(ledger, local) {
            return Err(why);
        }
        let (me, workload) = (local.identity.node, &ledger.workloads[&self.workload]);
        let snapshot = rehearsal::turn_of(workload, me).and_then(|order| order.snapshot.as_deref());
        let plan = Plan::of(ledger, workload, snapshot, &local.identity, secrets);
        for name in plan.members.iter().filter(|member| member.needs_view()).map(|member| &member.spec.name) {
            if !Volume::of_service(ledger, name).is_some_and(|volume| volume.copies.is_current(me)) {
                return Err(rehearsals::COPY_BEHIND.with(&[name]));
            }
        }
        Ok(plan)
    }

    async fn rehearse(&self, local: &LocalNode, secrets: &Values) -> RehearsalReport {
        let plan = match local.read(|ledger| self.plan(ledger, local, secrets)) {
            Ok(plan) => plan,
            Err(why) => return RehearsalReport::NotTried(why),
        };
        if let Some(why) = plan.specs().find_map(|spec| refusals::find(spec, secrets)) {
            return RehearsalReport::Refused(why);
        }
        tracing::info!(workload = self.workload, "a rehearsal begins");
        let outcome = run(&plan).await.unwrap_or_else(Outcome::from);
        outcome.into_report(|said| secrets.mask(plan.specs().flat_map(|spec| spec.secret_names()), said))
    }

    /// Returns once this copy of the ledger shows that the turn is over.
    async fn report(&self, local: &LocalNode, report: RehearsalReport) {
        let (identity, mut applied) = (&local.identity, local.applied.clone());
        let change = RehearsalChange::Reported { order: self.order, node: identity.node, report };
        let body = Body::RehearsalChanged { name: self.workload.clone(), change };
        let is_open = || local.read(|ledger| self.workload(ledger, local).is_some());
        while is_open() {
            let actor = format!("node:{}", identity.name);
            if local.raft.propose(actor.into(), RequestId(0), body.clone()).await.is_err() {
                sleep(REPORT_AGAIN).await;
            }
            let until_applied = async { while is_open() && applied.changed().await.is_ok() {} };
            let _reported_again = timeout(REPORT_AGAIN, until_applied).await;
        }
        tracing::info!(workload = self.workload, "a rehearsal is over");
    }
}

fn newest_version(ledger: &Ledger, workload: &Workload) -> u64 {
    rehearsal::members(ledger, workload).iter().map(|member| member.version).max().unwrap_or_default()
}

async fn run(plan: &Plan) -> Result<Outcome, NotTried> {
    let mut command = Command::new(OWN_PROGRAM);
    command.arg0("holdfast").arg(COMMAND).current_dir("/").process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut process = holdfast_process::start(command, Kill::Nothing).await.to("start a process")?;
    let (Some(mut input), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
        unreachable!("both are pipes")
    };
    input.write_all(&plan::line_of(plan)).await.to("write to a pipe")?;
    let line = last_line(output).await.to("read from a pipe")?;
    let status = process.wait().await.to("wait for a process")?;
    Ok(plan::receive(line.as_slice()).unwrap_or_else(|_| Outcome::missing(&status.to_string())))
}

/// The lines before the outcome are the progress of a restore.
async fn last_line(output: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let (mut output, mut last) = (BufReader::new(output), Vec::new());
    loop {
        let mut line = Vec::new();
        if (&mut output).take(OUTCOME_BYTES).read_until(b'\n', &mut line).await? == 0 {
            return Ok(last);
        }
        last = line;
    }
}
