//! `holdfast backup restore`: says what a snapshot replaces, and waits until the instance runs with it.

use super::{
    archive, beside,
    in_place::{self, Source},
    point,
};
use crate::{
    client::CliClient,
    confirm,
    error::{CliError, Reason, failure},
    session::Session,
    text::{absolute, or_dash},
    workload::{progress, state, transfers::Reporter},
};
use clap::Args;
use holdfast_proto::v1::{
    ArchivePoint, Backup, Instance, InstanceState, ListBackupsRequest, RestoreWorkloadRequest, Workload,
};
use prost_types::Timestamp;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(500);
/// A failure that is older than the order is over after this time, at the latest.
const BEGINS_WITHIN: Duration = Duration::from_secs(10);
/// A restore that takes longer may be waiting for a process that only the operator can stop.
const ADVICE_AFTER: Duration = Duration::from_secs(20);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct RestoreArgs {
    pub workload: String,
    /// The id of a snapshot, from `backup list` or `backup left`; the newest snapshot if it's left out
    #[arg(long, value_name = "ID")]
    pub snapshot: Option<String>,
    /// For a database with an archive: a time with its zone, like "2026-03-14 09:26:53 +08:00", "10m ago", or "latest"
    #[arg(long, value_name = "TIME", conflicts_with = "snapshot")]
    pub at: Option<String>,
    /// Restore the archive into a new database of this name, beside the running one
    #[arg(long = "as", value_name = "NAME", conflicts_with = "snapshot")]
    pub beside: Option<String>,
    /// With --at latest: restore only the archive, up to its first gap, and accept the loss of later commits
    #[arg(long, conflicts_with_all = ["snapshot", "beside"])]
    pub accept_loss: bool,
    /// The index of the instance
    #[arg(long, default_value_t = 0)]
    pub index: u32,
    /// Don't ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Don't wait until the instance runs with the restored data
    #[arg(long)]
    pub no_wait: bool,
}

pub async fn restore(session: &Session, client: &CliClient, args: RestoreArgs) -> Result<u8, CliError> {
    let found = archive::once_read(client, args.workload.clone()).await?;
    let is_down =
        !found.stopped && found.database.as_ref().is_some_and(|database| database.primary.is_none());
    let needs_archive = archive::of(&found).is_some() && (is_down || !archive::has_snapshots(&found));
    if args.at.is_some() || args.beside.is_some() || (needs_archive && args.snapshot.is_none()) {
        return restore_archive(session, client, &found, args).await.map(|()| 0);
    }
    let RestoreArgs { workload: name, snapshot, index, yes, no_wait, .. } = args;
    if !yes {
        if confirm::has_terminal()
            && let Some(instance) = found.instances.iter().find(|instance| instance.index == index)
        {
            let chosen = chosen(client, &found.name, instance, snapshot.as_deref()).await?;
            // All servers of a database get it.
            let instance = if found.database.is_some() { &Instance::default() } else { instance };
            eprintln!("{}", replaced(&found.name, instance, chosen.as_ref()));
        }
        // A script that gives no answer needs no `--yes`.
        if confirm::yes_or_no("Restore it?").await? == Some(false) {
            return Err(CliError::Declined(format!("{} was not restored", or_dash(&name))));
        }
    }
    let request = RestoreWorkloadRequest { name, index, snapshot: snapshot.clone(), point: None };
    let mut workload = in_place::begin(client, &found, request).await?;
    let name = or_dash(&workload.name);
    let which = snapshot.map_or("the newest snapshot".to_owned(), |id| format!("snapshot {}", or_dash(&id)));
    if no_wait || workload.stopped {
        let when = if workload.stopped { "at its next start" } else { "as soon as it has stopped" };
        session.answer(&workload, |_| {
            format!(
                "The data of {name} is replaced by {which} {when}; holdfast workload logs {name} shows the progress, and \
                 holdfast backup cancel {name} ends the restore.\n"
            )
        })?;
        return Ok(0);
    }
    if workload.database.is_some() {
        return in_place::finish(session, client, &workload, &which, Source::Snapshot).await.map(|()| 0);
    }
    let (before, ordered_at) = (generation(&workload, index), Instant::now());
    let (mut has_begun, mut advice_at) = (false, Some(ordered_at + ADVICE_AFTER));
    let mut transfers = Reporter::start();
    let place = loop {
        has_begun |= generation(&workload, index) > before || ordered_at.elapsed() > BEGINS_WITHIN;
        match outcome(&workload, index, before, has_begun) {
            Some(Ok(place)) => break place,
            Some(Err(why)) => {
                let reason = state::interruption(&workload).map_or(Reason::NotDone, |_| Reason::Superseded);
                return Err(progress::failed(client, &workload.name, reason, why).await);
            }
            None => tokio::time::sleep(POLL).await,
        }
        if advice_at.take_if(|at| *at <= Instant::now()).is_some() {
            eprintln!(
                "{name} is down during the restore. `holdfast workload logs {name}` shows whether it waits for another \
                 process, and `holdfast backup cancel {name}` ends it."
            );
        }
        transfers.report(client, &workload).await;
        workload = client.follow_workload(&workload.name).await?;
    };
    session.answer(&workload, |_| format!("{name} runs on {place} with the data of {which}.\n"))?;
    Ok(0)
}

async fn restore_archive(
    session: &Session,
    client: &CliClient,
    workload: &Workload,
    args: RestoreArgs,
) -> Result<(), CliError> {
    let name = or_dash(&workload.name);
    if archive::of(workload).is_none() {
        return Err(failure!(
            NotSetUp,
            "{name} has no continuous backup: its file has no section postgresql.archive"
        ));
    }
    let now = jiff::Timestamp::from_millisecond(session.view.now_ms).unwrap_or_default();
    let text = args.at.as_deref().unwrap_or("latest");
    let at = point::parse(text, now)
        .map_err(|why| CliError::Usage(format!("--at \"{}\": {why}", or_dash(text))))?;
    let at =
        at.map(|time| Timestamp { seconds: time.as_second(), nanos: time.subsec_millisecond() * 1_000_000 });
    if let Some(copy) = &args.beside {
        return beside::restore(session, client, workload, (copy, at), args.no_wait).await;
    }
    let last_write = archive::of(workload).and_then(|archive| archive.spans.last()?.to);
    let archive = last_write.map_or("its archive".to_owned(), |time| {
        format!("its archive (last written at {})", absolute(&time))
    });
    let end = match args.accept_loss {
        true => format!("the last commit that {archive} reaches without a gap"),
        false => format!("the last commit in {archive} or on its servers"),
    };
    let which = at.as_ref().map_or(end, absolute);
    if !args.yes {
        if confirm::has_terminal() {
            eprintln!("All databases of {name} will return to {which}. Any later commit will be missing.");
        }
        match confirm::yes_or_no("Restore it?").await? {
            Some(true) => {}
            Some(false) => return Err(CliError::Declined(format!("{name} was not restored"))),
            None => {
                return Err(CliError::NobodyToAsk(format!(
                    "this replaces the data of {name}, and nobody can be asked here; add --yes, or --as NAME for a copy"
                )));
            }
        }
    }
    let request = RestoreWorkloadRequest {
        name: workload.name.clone(),
        point: Some(ArchivePoint { at, accept_loss: args.accept_loss }),
        ..Default::default()
    };
    let ordered = in_place::begin(client, workload, request).await?;
    if args.no_wait {
        return session
            .answer(&ordered, |_| format!("{name} serves on until one server has restored {which}.\n"));
    }
    in_place::finish(session, client, &ordered, &which, Source::Archive).await
}

/// The snapshot that will be restored, with its time.
async fn chosen(
    client: &CliClient,
    name: &str,
    instance: &Instance,
    id: Option<&str>,
) -> Result<Option<Backup>, CliError> {
    let Some(id) = id else { return Ok(instance.backup.clone()) };
    if let Some(left) = instance.left.iter().find(|left| left.id == id) {
        return Ok(left.backup.clone());
    }
    let request = ListBackupsRequest { name: name.to_owned(), index: instance.index };
    let backups = client.list_backups(request).await?.backups;
    Ok(backups.into_iter().find(|backup| backup.id.starts_with(id) || id.starts_with(&backup.id)))
}

/// What the snapshot replaces, for the question.
fn replaced(name: &str, instance: &Instance, chosen: Option<&Backup>) -> String {
    let (name, node) = (or_dash(name), instance.newest_data.as_ref().map(|newest| newest.node.as_str()));
    let place =
        instance.node.as_deref().or(node).map_or(String::new(), |node| format!(" on {}", or_dash(node)));
    let Some(backup) = chosen else {
        return format!("The data of {name}{place} will be replaced by a snapshot.");
    };
    let taken = backup.taken_at.as_ref().map_or("an unknown time".to_owned(), absolute);
    format!(
        "The data of {name}{place} will be replaced by the snapshot {} of {taken}. What was written since then will be \
         missing.",
        or_dash(&backup.id)
    )
}

fn generation(workload: &Workload, index: u32) -> u64 {
    let instance = workload.instances.iter().find(|instance| instance.index == index);
    instance.and_then(|instance| instance.generation).unwrap_or_default()
}

/// Where the instance runs again, or why it doesn't, once that is known. `before` is its generation before the restore.
/// Until `has_begun`, what it shows is older than the order.
fn outcome(workload: &Workload, index: u32, before: u64, has_begun: bool) -> Option<Result<String, String>> {
    let name = or_dash(&workload.name);
    let failed = |why: &str| Some(Err(format!("{name} doesn't run with the restored data: {why}")));
    if let Some(what) = state::interruption(workload) {
        return failed(&format!("it {what}"));
    }
    let Some(instance) = workload.instances.iter().find(|instance| instance.index == index) else {
        return failed("the instance was removed");
    };
    let why = or_dash(instance.detail.as_deref().unwrap_or_default());
    let is_new = instance.generation.is_some_and(|new| new > before);
    match (instance.state(), &instance.node) {
        (InstanceState::Running | InstanceState::Completed, _) if is_new && instance.restore_failed => {
            Some(Err(format!(
                "the restore of {name} has failed or was cancelled; `holdfast workload logs {name}` shows which data it runs with"
            )))
        }
        (InstanceState::Running | InstanceState::Completed, Some(node)) if is_new => Some(Ok(or_dash(node))),
        _ if !has_begun => None,
        (InstanceState::Failed, _) => failed(&why),
        _ if !workload.placement.is_empty() => {
            let reasons = workload.placement.iter().filter(|unplaced| unplaced.index == index);
            let reasons: Vec<String> =
                reasons.map(|u| format!("{}: {}", or_dash(&u.node), or_dash(&u.reason))).collect();
            failed(&format!("no node can run it ({})", reasons.join("; ")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::NewestData;

    fn workload(node: Option<&str>, state: InstanceState, generation: u64) -> Workload {
        let instance = Instance {
            node: node.map(Into::into),
            state: state.into(),
            generation: Some(generation),
            detail: Some("the snapshot can't be read".into()),
            ..Instance::default()
        };
        Workload { name: "shop".into(), instances: vec![instance], ..Workload::default() }
    }

    #[test]
    fn the_instance_must_run_again() {
        let state = |node, state, generation| outcome(&workload(node, state, generation), 0, 5, true);
        assert_eq!(state(Some("n1"), InstanceState::Running, 5), None, "it hasn't stopped yet");
        assert_eq!(state(None, InstanceState::Stopped, 0), None);
        assert_eq!(state(Some("n1"), InstanceState::Starting, 6), None);
        assert_eq!(state(Some("n1"), InstanceState::Running, 6), Some(Ok("n1".into())));
        let why = "shop doesn't run with the restored data: the snapshot can't be read";
        assert_eq!(state(None, InstanceState::Failed, 0), Some(Err(why.into())));
        let before = outcome(&workload(None, InstanceState::Failed, 0), 0, 5, false);
        assert_eq!(before, None, "it had failed before the restore");
        let mut elsewhere = workload(Some("n2"), InstanceState::Running, 7);
        elsewhere.instances[0].restore_failed = true;
        assert!(outcome(&elsewhere, 0, 5, true).is_some_and(|outcome| outcome.is_err()));
        let stopped = Workload { stopped: true, ..workload(None, InstanceState::Stopped, 0) };
        assert!(outcome(&stopped, 0, 5, true).is_some_and(|outcome| outcome.is_err()));
    }

    #[test]
    fn says_what_is_replaced() {
        let taken_at = Some(Timestamp { seconds: 60, nanos: 0 });
        let backup = Backup { id: "ab12".into(), taken_at, ..Backup::default() };
        let newest_data = Some(NewestData { node: "n2".into(), ..NewestData::default() });
        let instance = Instance { newest_data, ..Instance::default() };
        assert_eq!(
            replaced("shop", &instance, Some(&backup)),
            "The data of shop on n2 will be replaced by the snapshot ab12 of 1970-01-01 00:01:00.000 UTC. What was \
             written since then will be missing."
        );
    }
}
