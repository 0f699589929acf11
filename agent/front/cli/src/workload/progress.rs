//! What commands print while they wait for a workload: each reason once, and the output of an instance that has failed.

use super::{steady::Steadiness, transfers::Reporter};
use crate::{
    client::CliClient,
    error::{CliError, Reason},
    text::{clean, or_dash, span},
};
use cluster_core::text::repeats::{fold_output, likeness};
use holdfast_common::clock;
use holdfast_proto::v1::{Failure, Instance, InstanceState, ListFailuresRequest, Workload};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// After this time, a person should know what the command waits for.
const OBSTACLE_AFTER: Duration = Duration::from_secs(5);
/// The same while nothing is wrong. An ordinary change takes more than 5 s.
const PROGRESS_AFTER: Duration = Duration::from_secs(10);
/// The longest time without a line.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The most nodes that are named when an instance can't be placed.
const NODES_NAMED: usize = 5;
/// How many of a workload's newest open failures are searched for output.
const FAILURES_SEARCHED: u32 = 5;

/// Why a workload isn't healthy yet.
struct Obstacle {
    text: String,
    /// The index of the instance that the text is about.
    index: Option<u32>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    /// All phases of a crash loop: the exit, the countdown and the next start.
    Failure,
    /// The [`likeness`] of a text.
    Text(String),
}

/// The state of one wait.
pub struct Progress {
    workload: String,
    began: Instant,
    /// When the last line was printed, counted from `began`.
    printed_after: Duration,
    printed: BTreeSet<Topic>,
    /// The indexes of the instances that were seen failing.
    failed: BTreeSet<u32>,
    /// An instance in a crash loop shows its reason only at times.
    last_obstacle: Option<Obstacle>,
    steadiness: Steadiness,
    transfers: Reporter,
}

impl Progress {
    pub fn new(workload: &str) -> Self {
        Self {
            workload: workload.to_owned(),
            began: Instant::now(),
            printed_after: Duration::ZERO,
            printed: BTreeSet::new(),
            failed: BTreeSet::new(),
            last_obstacle: None,
            steadiness: Steadiness::default(),
            transfers: Reporter::start(),
        }
    }

    /// Must get each answer of the wait before the other methods do. Says which instance is too young to be called healthy.
    pub fn observe(&mut self, workload: &Workload) -> Option<String> {
        self.failed.extend(workload.instances.iter().filter(|i| has_failed(i)).map(|i| i.index));
        self.last_obstacle = obstacle(workload).or(self.last_obstacle.take());
        self.steadiness.observe(workload, self.began.elapsed(), clock::wall())
    }

    /// Prints what is new. `status` says how far the change is, in case that nothing is wrong.
    pub async fn report(&mut self, client: &CliClient, workload: &Workload, status: &str) {
        if self.transfers.report(client, workload).await {
            self.printed_after = self.began.elapsed();
        }
        let knew_failure = self.printed.contains(&Topic::Failure);
        let Some(line) = self.next_line(workload, status, self.began.elapsed()) else { return };
        eprintln!("{line}");
        if !knew_failure
            && self.printed.contains(&Topic::Failure)
            && let Some(output) = self.fetch_output(client, &line).await
        {
            eprintln!("{output}");
        }
    }

    fn next_line(&mut self, workload: &Workload, status: &str, elapsed: Duration) -> Option<String> {
        let obstacle = obstacle(workload);
        let quiet_for = if obstacle.is_some() { OBSTACLE_AFTER } else { PROGRESS_AFTER };
        if elapsed < quiet_for {
            return None;
        }
        let Obstacle { text, index } =
            obstacle.unwrap_or_else(|| Obstacle { text: status.to_owned(), index: None });
        let is_failure = index.is_some_and(|index| self.failed.contains(&index));
        let is_new =
            self.printed.insert(if is_failure { Topic::Failure } else { Topic::Text(likeness(&text)) });
        if !is_new && elapsed < self.printed_after + SILENCE_MAX {
            return None;
        }
        self.printed_after = elapsed;
        let waiting = format!("Still waiting after {}", span(elapsed.as_secs() * 1_000));
        Some(if is_new { format!("{waiting}: {text}") } else { waiting })
    }

    /// The error for a workload that hasn't become healthy. `status`: as for [`Progress::report`].
    pub async fn give_up(self, client: &CliClient, workload: &Workload, status: String) -> CliError {
        let why = self.cause(workload).unwrap_or(status);
        let elapsed = span(self.began.elapsed().as_secs() * 1_000);
        let name = or_dash(&self.workload);
        let mut message = format!("{name} isn't healthy after {elapsed}: {why}");
        // An exit during maintenance leaves no failure record.
        if workload.maintenance_until.is_some() {
            message += &format!("\n`holdfast workload logs {name}` shows its output.");
        }
        self.explain(client, CliError::Failed(Reason::NotHealthy, message)).await
    }

    /// Why the wait has failed, if more is known than its status.
    fn cause(&self, workload: &Workload) -> Option<String> {
        // A normal exit is no failure, so the instance only shows the phases of its next start.
        let has_other_cause = !self.failed.is_empty() || !workload.placement.is_empty();
        let early_end = self.steadiness.early_end(&self.workload).filter(|_| !has_other_cause);
        early_end.or_else(|| self.last_obstacle.as_ref().map(|obstacle| obstacle.text.clone()))
    }

    /// Appends the output of the failed instance to the error, unless it was printed before.
    pub async fn explain(mut self, client: &CliClient, mut error: CliError) -> CliError {
        if let CliError::Failed(_, message) | CliError::JobFailed { message, .. } = &mut error
            && let Some(output) = self.fetch_output(client, message).await
        {
            *message = format!("{message}\n{output}");
        }
        error
    }

    /// The failure record is used instead of the log: its secrets are masked, and it has no lines of a later start.
    async fn fetch_output(&mut self, client: &CliClient, message: &str) -> Option<String> {
        let request = ListFailuresRequest {
            workload: self.workload.clone(),
            open: true,
            page_size: FAILURES_SEARCHED,
            ..ListFailuresRequest::default()
        };
        // An error of this request must not replace the result of the wait.
        let failures = client.list_failures(request).await.ok()?.failures;
        self.new_output(failures.iter().find(|failure| !failure.last_lines.is_empty())?, message)
    }

    /// `None` if every line was printed before, or is quoted in `message`.
    fn new_output(&mut self, failure: &Failure, message: &str) -> Option<String> {
        let known = self.printed.len();
        let unquoted = failure.last_lines.iter().filter(|line| !message.contains(*line));
        self.printed.extend(unquoted.map(|line| Topic::Text(likeness(line))));
        if self.printed.len() == known {
            return None;
        }
        let mut lines = vec![format!(
            "Output of instance {} before it last failed (`holdfast failure show {}`):",
            failure.index(),
            failure.id
        )];
        lines.extend(fold_output(&failure.last_lines).iter().map(|line| format!("  {}", clean(line))));
        Some(lines.join("\n"))
    }
}

/// The error of a wait that prints no progress, with the output of the instance that has failed.
pub async fn failed(client: &CliClient, workload: &str, reason: Reason, message: String) -> CliError {
    Progress::new(workload).explain(client, CliError::Failed(reason, message)).await
}

fn has_failed(instance: &Instance) -> bool {
    instance.keeps_failing || matches!(instance.state(), InstanceState::Failed | InstanceState::Unhealthy)
}

/// `None` if nothing is known to be wrong.
fn obstacle(workload: &Workload) -> Option<Obstacle> {
    if let Some(problem) = super::database::roles(workload).and_then(|database| database.problems.last()) {
        return Some(Obstacle { text: or_dash(problem), index: None });
    }
    if !workload.placement.is_empty() {
        return Some(Obstacle { text: no_node(workload), index: None });
    }
    let waits = |i: &Instance| {
        matches!(i.state(), InstanceState::Starting | InstanceState::Lost | InstanceState::Pending)
    };
    let explain = |instance: &Instance| {
        let detail = instance.detail.as_deref().filter(|detail| !detail.is_empty())?;
        let text = format!("instance {} of {}: {}", instance.index, or_dash(&workload.name), or_dash(detail));
        Some(Obstacle { text, index: Some(instance.index) })
    };
    let instances = workload.instances.iter();
    instances.clone().filter(|i| has_failed(i)).chain(instances.filter(|i| waits(i))).find_map(explain)
}

/// Why an instance finds no node.
fn no_node(workload: &Workload) -> String {
    let index = workload.placement.first().map(|unplaced| unplaced.index);
    let reasons =
        workload.placement.iter().filter(|unplaced| Some(unplaced.index) == index).take(NODES_NAMED);
    let reasons: Vec<String> = reasons
        .map(|unplaced| format!("{}: {}", or_dash(&unplaced.node), or_dash(&unplaced.reason)))
        .collect();
    format!("no node can run {} ({})", or_dash(&workload.name), reasons.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Unplaced;

    #[test]
    fn a_wait_for_a_node_is_explained() {
        let unplaced = |index, node: &str| Unplaced {
            index,
            node: node.into(),
            reason: "its port is taken".into(),
            reason_fact: None,
        };
        let placement = vec![unplaced(0, "n1"), unplaced(0, "n2"), unplaced(1, "n1")];
        let workload = Workload { name: "web".into(), placement, ..Workload::default() };
        assert_eq!(no_node(&workload), "no node can run web (n1: its port is taken; n2: its port is taken)");
    }

    #[test]
    fn a_failure_is_named_before_a_wait() {
        let instance = |index, state: InstanceState, detail: &str| Instance {
            index,
            state: state.into(),
            detail: Some(detail.into()),
            ..Instance::default()
        };
        let instances = vec![
            instance(0, InstanceState::Lost, "waits for n2"),
            instance(1, InstanceState::Failed, "code 3"),
        ];
        let mut workload = Workload { name: "web".into(), instances, ..Workload::default() };
        assert_eq!(obstacle(&workload).unwrap().text, "instance 1 of web: code 3");
        workload.instances.pop();
        assert_eq!(obstacle(&workload).unwrap().text, "instance 0 of web: waits for n2");
    }

    #[test]
    fn a_failure_in_the_last_answer_is_the_cause() {
        let cause_after = |state: InstanceState, detail: &str| {
            let started_at = Some(holdfast_proto::timestamp(1_000));
            let running =
                Instance { state: InstanceState::Running.into(), started_at, ..Instance::default() };
            let ended = Instance { state: state.into(), detail: Some(detail.into()), ..Instance::default() };
            let mut progress = Progress::new("web");
            let mut workload = Workload { name: "web".into(), ..Workload::default() };
            for instance in [Instance::default(), running, ended] {
                workload.instances = vec![instance];
                progress.observe(&workload);
            }
            progress.cause(&workload).unwrap()
        };
        assert_eq!(cause_after(InstanceState::Failed, "no licence"), "instance 0 of web: no licence");
        assert_eq!(
            cause_after(InstanceState::Starting, "restarts"),
            "instance 0 of web has exited within 5 s of its start"
        );
    }

    #[test]
    fn a_crash_loop_is_reported_once() {
        let mut progress = Progress::new("web");
        let poll = |second: u64| {
            let (state, detail) = match second % 5 {
                0 => (InstanceState::Failed, "code 1".to_owned()),
                1 => (InstanceState::Starting, "restarted after: code 1".to_owned()),
                node => (InstanceState::Failed, format!("code 1 on n{node}, restarts in {second} s")),
            };
            let instances =
                vec![Instance { state: state.into(), detail: Some(detail), ..Instance::default() }];
            let workload = Workload { name: "web".into(), instances, ..Workload::default() };
            progress.observe(&workload);
            progress.next_line(&workload, "", Duration::from_secs(second))
        };
        let lines: Vec<String> = (0..60).filter_map(poll).collect();
        assert_eq!(lines, ["Still waiting after 5 s: instance 0 of web: code 1", "Still waiting after 35 s"]);
    }

    #[test]
    fn output_is_shown_once_for_each_cause() {
        let mut progress = Progress::new("web");
        let mut output = |cause: &str| {
            let last_lines = vec![cause.to_owned(), "web.service failed".to_owned()];
            progress.new_output(&Failure { last_lines, ..Failure::default() }, "code 1: web.service failed")
        };
        assert!(
            output("10:00:01 no licence").unwrap().ends_with("\n  10:00:01 no licence\n  web.service failed")
        );
        assert_eq!(output("10:00:09 no licence"), None);
        assert!(output("10:00:12 no database").is_some());
    }
}
