//! `holdfast workload apply --wait`: follows changes until all instances are healthy, or the change is rolled back. A
//! `once` workload must have completed; if it fails, the command ends with its exit code.

use super::{arrival, progress::Progress, state};
use crate::{
    client::{CliClient, ClientError},
    error::{CliError, Reason, failure},
    error_json,
    text::or_dash,
};
use cluster_core::text::catalogue::instances;
use holdfast_language::facts;
use holdfast_proto::v1::{
    CheckState, Instance, InstanceState, PlanAction, PlannedChange, ProjectService, ProjectServiceState,
    VersionState, Workload, WorkloadKind,
};
use std::time::{Duration, Instant};

pub(super) const POLL: Duration = Duration::from_millis(500);
/// A change takes at most `healthy_within` for each instance, and this time.
const GRACE: Duration = Duration::from_secs(60);
/// The same if an instance keeps failing, or has no node. The leader needs this long to take the change back.
const GRACE_AFTER_FAILURE: Duration = Duration::from_secs(5);
const HEALTHY: &str = "is healthy";

/// Waits for each change, and says how it has ended. A stopped workload doesn't end the wait for the others.
///
/// # Errors
/// The first change that was rolled back, failed, or isn't finished in time. Otherwise the workloads that are stopped.
pub async fn wait(client: &CliClient, changes: &[PlannedChange]) -> Result<(), CliError> {
    let mut stopped = Vec::new();
    for change in changes {
        if let End::Stopped(what) = follow(client, change, false).await? {
            stopped.push(what);
        }
    }
    if stopped.is_empty() { Ok(()) } else { Err(CliError::Failed(Reason::NotHealthy, stopped.join("\n"))) }
}

enum End {
    Done,
    /// The change can't take effect before an operator starts the workload, or ends its maintenance.
    Stopped(String),
}

/// `was_started`: the workload is known not to have been stopped when the wait began.
async fn follow(client: &CliClient, change: &PlannedChange, mut was_started: bool) -> Result<End, CliError> {
    let name = or_dash(&change.workload);
    crate::interruption::announce(format!("The change continues; see `holdfast workload show {name}`."));
    // An earlier change may still be under way.
    let mut waited = change.action() != PlanAction::Unchanged;
    let mut progress = Progress::new(&change.workload);
    let mut limit_from = Instant::now();
    let mut transfer_host = None;
    let mut failing_before = None;
    loop {
        let workload = client.follow_workload(&change.workload).await.map_err(|error| lost(&name, error))?;
        if let Some(error) = failed_job(&workload, change.version) {
            return Err(progress.explain(client, error).await);
        }
        if workload.cluster_stopped {
            return Err(CliError::Failed(Reason::WrongState, state::stopped(&workload)));
        }
        if let Some(what) = state::interruption(&workload).filter(|_| was_started || workload.deleted) {
            return Err(failure!(Superseded, "{name} {what}"));
        }
        if let Some(what) = why_stopped(&workload, change.version, waited) {
            return Ok(End::Stopped(what));
        }
        was_started = true;
        let failing_before =
            failing_before.get_or_insert_with(|| Vec::from_iter(exiting_services(&workload).cloned()));
        if let Some(note) = held_rollback(&workload) {
            return Err(progress.explain(client, CliError::Failed(Reason::NotHealthy, or_dash(note))).await);
        }
        if workload.volume.as_ref().is_some_and(|volume| volume.transferring) {
            transfer_host = transfer_host.or_else(|| host_of(&workload).map(str::to_owned));
        }
        let just_started = progress.observe(&workload);
        match outcome(&workload, change.version) {
            Some(Ok(HEALTHY)) if just_started.is_some() => {}
            Some(Ok(state)) => {
                if workload.database.is_some() && !workload.stopped {
                    super::database::await_settings(client, &workload.name, change.version).await?;
                }
                if let Some(mut why) =
                    arrival::wait(client, &workload.name).await.map_err(|error| lost(&name, error))?
                {
                    if workload.versions.len() > 1 {
                        why.push_str(&format!(" `holdfast workload rollback {name}` undoes the change."));
                    }
                    return Err(CliError::Failed(Reason::NotHealthy, why));
                }
                if change.action() == PlanAction::Update {
                    check_services(&workload, failing_before)?;
                }
                check_host_of_directory(&workload, transfer_host.as_deref())?;
                super::confirmation::wait(client, workload.clone()).await?;
                // The wait leaves out what can't run now, such as a daemon on a node that is away.
                let missing = state::missing(&workload, &state::nodes(client).await);
                let state = if missing.is_some() && state == HEALTHY { "is applied" } else { state };
                let done = waited.then(|| format!("{name} {state} in version {}", change.version));
                for sentence in done.into_iter().chain(missing).chain(failing_services(&workload)) {
                    eprintln!("{sentence}");
                }
                return Ok(End::Done);
            }
            // The last change was rolled back, and the specification before it is unchanged.
            Some(Err(_)) if !waited => return Ok(End::Done),
            Some(Err(why)) => {
                return Err(progress.explain(client, failure!(NotDone, "{name}: {why}")).await);
            }
            None => {}
        }
        if workload.maintenance_until.is_some()
            && change.action() != PlanAction::Unchanged
            && is_updating(&workload)
        {
            return Ok(End::Stopped(format!(
                "{name} is in maintenance; version {} takes effect when that ends ({})",
                change.version,
                crate::maintenance::how_to_end(&workload.name)
            )));
        }
        waited = true;
        let status = just_started
            .filter(|_| !is_updating(&workload))
            .unwrap_or_else(|| status(&workload, change.version));
        if is_transferring(&workload) || is_in_start_period(&workload) {
            limit_from = Instant::now();
        }
        if limit_from.elapsed() > limit(&workload) && !runs_once(&workload) {
            return Err(progress.give_up(client, &workload, status).await);
        }
        progress.report(client, &workload, &status).await;
        tokio::time::sleep(POLL).await;
    }
}

/// The note that a failing update stays, because it may have changed the data.
fn held_rollback(workload: &Workload) -> Option<&String> {
    let protection = workload.protection.as_ref().filter(|_| is_updating(workload))?;
    let mut notes = protection.notes.iter().zip(&protection.notes_facts);
    notes
        .find(|(note, fact)| facts::text(note, Some(fact)).has(instances::UPDATE_CHANGED_DATA))
        .map(|(note, _)| note)
}

fn host_of(workload: &Workload) -> Option<&str> {
    workload.instances.first()?.node.as_deref()
}

/// Fails if the files of a former volume were meant for `transfer_host`, and another host has got them instead.
fn check_host_of_directory(workload: &Workload, transfer_host: Option<&str>) -> Result<(), CliError> {
    let has_copies =
        workload.spec.as_ref().and_then(|spec| spec.data.as_ref()).is_some_and(|data| data.copies.is_some());
    match transfer_host.zip(host_of(workload)) {
        Some((wanted, host)) if wanted != host && !has_copies => Err(failure!(
            PartlyDone,
            "{} runs with all its files on {}, because they couldn't be copied into a directory on {}. The directory there \
             is outdated, so don't start the service on it",
            or_dash(&workload.name),
            or_dash(host),
            or_dash(wanted)
        )),
        _ => Ok(()),
    }
}

fn is_updating(workload: &Workload) -> bool {
    workload.versions.last().is_some_and(|version| version.state() == VersionState::Updating)
}

/// The error if the workload can't be asked for.
fn lost(name: &str, error: ClientError) -> CliError {
    let error = CliError::from(error);
    if error_json::code(&error) == "not_found" {
        return failure!(Superseded, "{name} was deleted meanwhile");
    }
    let what = format!("{name} was applied, but this command can't follow it any more: {error}");
    CliError::Failed(Reason::ContactLost, what)
}

/// Says that the workload is stopped, if this version would have to run first. `is_new`: as for [`is_stopped_job`].
fn why_stopped(workload: &Workload, version: u64, is_new: bool) -> Option<String> {
    if is_stopped_job(workload, is_new) {
        let name = or_dash(&workload.name);
        return Some(format!(
            "{name} is stopped, and hasn't completed; holdfast workload start --wait {name} runs it"
        ));
    }
    (workload.stopped && outcome(workload, version).is_none())
        .then(|| format!("{}; version {version} is applied, and runs from then on", state::stopped(workload)))
}

/// Whether its directory is being copied into a volume or out of it, without a problem. That may take as long as it needs.
fn is_transferring(workload: &Workload) -> bool {
    let copies = workload
        .volume
        .as_ref()
        .filter(|volume| volume.transferring)
        .and_then(|volume| volume.copies.as_ref());
    copies.is_some_and(|copies| !copies.servers.iter().any(|server| server.has_trouble))
}

/// Whether a service of a project is starting, and its own health check still allows that.
fn is_in_start_period(workload: &Workload) -> bool {
    let project = workload.spec.as_ref().and_then(|spec| spec.compose.as_ref());
    let mut services = workload.instances.iter().flat_map(|instance| &instance.services);
    project.is_some_and(|project| project.as_compose)
        && services.any(|service| service.state() == ProjectServiceState::Starting)
}

fn exiting_services(workload: &Workload) -> impl Iterator<Item = &ProjectService> {
    let services = workload.instances.iter().flat_map(|instance| &instance.services);
    services.filter(|service| service.problem.is_some() && service.last_failure.is_some())
}

/// Fails if an update that stays has broken a service of a project.
fn check_services(workload: &Workload, failing_before: &[ProjectService]) -> Result<(), CliError> {
    let is_new = |service: &&ProjectService| failing_before.iter().all(|known| known.name != service.name);
    let Some(service) = exiting_services(workload).find(is_new) else { return Ok(()) };
    let name = or_dash(&workload.name);
    Err(failure!(
        NotHealthy,
        "{name} runs in the new version, but {}. If the earlier version can use the data as it is now, run `holdfast \
         workload rollback {name}`",
        or_dash(service.problem.as_deref().unwrap_or_default())
    ))
}

/// A project is ready although single services fail.
fn failing_services(workload: &Workload) -> impl Iterator<Item = String> {
    let services = workload.instances.iter().flat_map(|instance| &instance.services);
    services.filter_map(|service| Some(format!("warning: {}", or_dash(service.problem.as_ref()?))))
}

/// Whether it is a job whose run has begun. It may take as long as it needs.
fn runs_once(workload: &Workload) -> bool {
    let has_begun = |instance: &Instance| instance.state() == InstanceState::Running || instance.attempts > 0;
    workload.kind() == WorkloadKind::Once && workload.instances.iter().any(has_begun)
}

/// The error for a `once` job whose run in this version has failed for good, also if the file was unchanged.
fn failed_job(workload: &Workload, version: u64) -> Option<CliError> {
    let is_current = workload.versions.last().is_some_and(|last| last.version == version);
    let is_job = workload.kind() == WorkloadKind::Once && !workload.stopped && is_current;
    let failed = workload.instances.iter().find(|instance| is_job && instance.run_failed)?;
    let why = or_dash(failed.detail.as_deref().unwrap_or_default());
    Some(CliError::JobFailed {
        message: format!("{} has failed: {why}", or_dash(&workload.name)),
        exit_code: failed.exit_code,
    })
}

/// Whether it is a `once` job that is stopped instead of being done. `is_new`: an earlier completion doesn't count.
fn is_stopped_job(workload: &Workload, is_new: bool) -> bool {
    let has_completed = !is_new && workload.instances.iter().any(|instance| instance.completed_at.is_some());
    workload.kind() == WorkloadKind::Once && workload.stopped && !has_completed
}

/// As [`wait`], for a workload that was just started.
///
/// # Errors
/// It has failed, or isn't healthy in time.
pub async fn wait_for_start(client: &CliClient, workload: &Workload) -> Result<(), CliError> {
    match follow(client, &latest_change(workload), true).await? {
        End::Done => Ok(()),
        // The leader doesn't finish an update during maintenance, so only the instances can tell.
        End::Stopped(_) => super::refresh::wait(client, &workload.name).await,
    }
}

/// The change that made the workload's newest version.
pub fn latest_change(workload: &Workload) -> PlannedChange {
    let version = workload.versions.last().map_or(workload.version, |last| last.version);
    let action = PlanAction::Update.into();
    PlannedChange { workload: workload.name.clone(), version, action, ..PlannedChange::default() }
}

/// How far it is, while nothing is wrong.
fn status(workload: &Workload, version: u64) -> String {
    let name = or_dash(&workload.name);
    if let Some(job) = workload.instances.first().filter(|_| workload.kind() == WorkloadKind::Once) {
        return match &job.node {
            Some(node) => format!("{name} runs on {}, attempt {}", or_dash(node), job.attempts.max(1)),
            None => format!("{name} hasn't started yet"),
        };
    }
    let is_new = |i: &&Instance| i.version == Some(version) && i.state() == InstanceState::Running;
    let (new, all) = (workload.instances.iter().filter(is_new).count(), workload.desired);
    let mut text = format!(
        "{name} has {new} of {all} instances in version {version}, and {} are healthy",
        workload.healthy
    );
    let not_passing = workload.checks.iter().filter(|check| check.state() != CheckState::Passing);
    if let Some((index, output)) =
        not_passing.filter_map(|check| Some((check.index, check.output.as_ref()?))).next()
    {
        text = format!("{text}; the check of instance {index} says: {}", or_dash(output));
    }
    text
}

pub(super) fn limit(workload: &Workload) -> Duration {
    let update = workload.spec.as_ref().and_then(|spec| spec.update);
    let has_failed = !workload.placement.is_empty() || workload.instances.iter().any(|i| i.keeps_failing);
    let grace = if has_failed && update.is_some() { GRACE_AFTER_FAILURE } else { GRACE };
    grace
        + Duration::from_millis(update.map_or(0, |update| update.healthy_within_ms)) * workload.desired.max(1)
}

/// What became of a version, once that is known.
fn outcome(workload: &Workload, version: u64) -> Option<Result<&'static str, String>> {
    let Some(known) = workload.versions.iter().find(|known| known.version == version) else {
        return Some(
            Err("the version is no longer known; holdfast workload history shows the others".into()),
        );
    };
    match known.state() {
        VersionState::Updating => None,
        VersionState::RolledBack => {
            let why = or_dash(known.note.as_deref().unwrap_or_default());
            Some(Err(format!("version {version} was rolled back: {why}")))
        }
        VersionState::Earlier => Some(Err("it was changed again".into())),
        VersionState::Current | VersionState::Unspecified => in_force(workload).map(Ok),
    }
}

/// The same for a version that no change replaces any more.
fn in_force(workload: &Workload) -> Option<&'static str> {
    if workload.stopped {
        return Some("stays stopped");
    }
    match workload.kind() {
        WorkloadKind::Cron => Some("runs at its next time"),
        WorkloadKind::Once => {
            let has_completed = |instance: &Instance| instance.state() == InstanceState::Completed;
            (!workload.instances.is_empty() && workload.instances.iter().all(has_completed))
                .then_some("has completed")
        }
        _ => (workload.healthy >= workload.desired).then_some(HEALTHY),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::WorkloadVersion;

    #[test]
    fn a_version_ends_healthy_or_rolled_back() {
        let workload = |state: VersionState| {
            let note = Some("it exits".to_owned());
            let version =
                WorkloadVersion { version: 7, state: state.into(), note, ..WorkloadVersion::default() };
            Workload { versions: vec![version], desired: 2, healthy: 2, ..Workload::default() }
        };
        assert_eq!(outcome(&workload(VersionState::Updating), 7), None);
        assert_eq!(outcome(&workload(VersionState::Current), 7), Some(Ok("is healthy")));
        let missing = Workload { healthy: 1, ..workload(VersionState::Current) };
        assert_eq!(outcome(&missing, 7), None, "one instance isn't healthy");
        let rolled_back = outcome(&workload(VersionState::RolledBack), 7);
        assert_eq!(rolled_back, Some(Err("version 7 was rolled back: it exits".to_owned())));
        assert!(outcome(&workload(VersionState::Current), 8).is_some_and(|outcome| outcome.is_err()));
    }

    #[test]
    fn a_job_that_has_failed_gives_its_exit_code() {
        let exit_code_of = |run_failed: bool, exit_code: Option<i32>| {
            let instance = Instance { attempts: 1, run_failed, exit_code, ..Instance::default() };
            let versions = vec![WorkloadVersion { version: 7, ..WorkloadVersion::default() }];
            let kind = WorkloadKind::Once.into();
            let job = Workload { kind, instances: vec![instance], versions, ..Workload::default() };
            failed_job(&job, 7).map(|error| error.exit_code())
        };
        assert_eq!(exit_code_of(false, Some(42)), None, "it has another attempt");
        assert_eq!(exit_code_of(true, Some(42)), Some(42));
        assert_eq!(exit_code_of(true, None), Some(1), "its deadline has passed");
        assert_eq!(exit_code_of(true, Some(0)), Some(1), "a hook has failed");
    }

    #[test]
    fn a_stopped_workload_isnt_waited_for() {
        let workload = |state: VersionState| {
            let versions =
                vec![WorkloadVersion { version: 7, state: state.into(), ..WorkloadVersion::default() }];
            Workload { name: "web".into(), stopped: true, versions, ..Workload::default() }
        };
        let why = why_stopped(&workload(VersionState::Updating), 7, true).unwrap();
        assert!(
            why.starts_with("web is stopped, and stays stopped until `holdfast workload start web`"),
            "{why}"
        );
        assert_eq!(why_stopped(&workload(VersionState::Current), 7, false), None, "this version has run");
    }

    #[test]
    fn a_stopped_job_isnt_done() {
        let job = |completed_at| {
            let instances = vec![Instance { completed_at, ..Instance::default() }];
            Workload { kind: WorkloadKind::Once.into(), stopped: true, instances, ..Workload::default() }
        };
        let earlier = Some(holdfast_proto::timestamp(1));
        assert!(is_stopped_job(&job(None), false) && is_stopped_job(&job(earlier), true));
        assert!(!is_stopped_job(&job(earlier), false), "its file is unchanged since it completed");
    }

    #[test]
    fn a_directory_on_another_host_than_intended_is_a_failure() {
        let instances = vec![Instance { node: Some("n2".into()), ..Instance::default() }];
        let workload = Workload { instances, ..Workload::default() };
        let is_right = |intended| check_host_of_directory(&workload, intended).is_ok();
        assert_eq!([None, Some("n2"), Some("n1")].map(is_right), [true, true, false]);
    }

    #[test]
    fn a_job_must_have_completed() {
        let job = |state: InstanceState| {
            let instance = Instance { state: state.into(), ..Instance::default() };
            let kind = WorkloadKind::Once.into();
            Workload { name: "migrate".into(), kind, instances: vec![instance], ..Workload::default() }
        };
        assert_eq!(in_force(&job(InstanceState::Starting)), None);
        assert_eq!(in_force(&job(InstanceState::Running)), None);
        assert_eq!(in_force(&job(InstanceState::Completed)), Some("has completed"));
        assert_eq!(in_force(&job(InstanceState::Failed)), None, "it is started again");
    }
}
