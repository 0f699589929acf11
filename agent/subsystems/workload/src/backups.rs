//! Writes snapshots of the data of the instances on this node: regularly, and when an operator orders one. Each
//! instance has a task, which ends with it. The work is done by child processes (`holdfast data …`).

use crate::child;
use cluster_core::{ids::InstanceId, ledger::Snapshot, text::Text, time::WallTime};
use holdfast_backup::{DataState, KnownSnapshot, Settings, without_credentials};
use holdfast_common::{clock, user::DEFAULT_PATH};
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until, timeout},
};
use tokio_util::task::AbortOnDropHandle;

/// A service gets this long to start before the first snapshot.
const FIRST_AFTER: Duration = Duration::from_secs(30);
/// The same if the instance has no snapshot at all: until then, only its host has the data.
const VERY_FIRST_AFTER: Duration = Duration::from_secs(2);
/// The longest pause until another attempt at that first snapshot. The pauses double up to it.
const VERY_FIRST_AGAIN: Duration = Duration::from_secs(30);
/// How long reading the record of a data directory may take, and a look at a store that has just failed.
const STATE_WITHIN: Duration = Duration::from_secs(10);
/// The longest pause after a failed snapshot.
const RETRY_MAX: Duration = Duration::from_secs(300);

/// The data of an instance, and when its snapshots are due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    pub settings: Settings,
    pub every: Duration,
    /// The data was just restored, so that the newest snapshot isn't of it.
    pub restored: bool,
    /// Whether to report from which snapshot the instance starts. The server of a database doesn't.
    pub reports_start: bool,
}

/// What a node finds out about the data of an instance.
#[derive(Debug)]
pub struct DataNews {
    pub instance: InstanceId,
    pub event: DataEvent,
}

#[derive(Debug)]
pub enum DataEvent {
    /// A new snapshot, or why there is none, and when it was ordered, if it was.
    BackedUp(Result<Option<Snapshot>, Text>, Option<WallTime>),
    /// The newest snapshot that is in the store already.
    Found(Snapshot),
    /// The instance has started from the snapshot of this time.
    StartedFrom(WallTime),
    /// It has never written anything.
    StartedEmpty,
}

pub struct Backups {
    exe: PathBuf,
    results: mpsc::Sender<DataNews>,
    watched: BTreeMap<InstanceId, Watched>,
}

struct Watched {
    data: Data,
    latest: watch::Sender<Settings>,
    orders: watch::Sender<Option<WallTime>>,
    _task: AbortOnDropHandle<()>,
}

impl Backups {
    #[must_use]
    pub const fn new(exe: PathBuf, results: mpsc::Sender<DataNews>) -> Self {
        Self { exe, results, watched: BTreeMap::new() }
    }

    /// Backs up exactly these instances from now on. The time is that of an operator's order.
    pub fn set(&mut self, wanted: BTreeMap<InstanceId, (Data, Option<WallTime>)>) {
        self.watched.retain(|instance, watched| {
            wanted.get(instance).is_some_and(|(data, _)| data.without_news() == watched.data)
        });
        for (instance, (data, order)) in wanted {
            if let Some(watched) = self.watched.get(&instance) {
                watched.latest.send_if_modified(|known| {
                    let is_new = *known != data.settings;
                    known.clone_from(&data.settings);
                    is_new
                });
                watched.orders.send_if_modified(|known| core::mem::replace(known, order) != order);
                continue;
            }
            let (orders, receiver) = watch::channel(order);
            let (latest, settings) = watch::channel(data.settings.clone());
            let data = data.without_news();
            let follower = Follower {
                exe: self.exe.clone(),
                instance,
                data: data.clone(),
                settings,
                results: self.results.clone(),
            };
            let task = AbortOnDropHandle::new(tokio::spawn(follower.run(receiver)));
            self.watched.insert(instance, Watched { data, latest, orders, _task: task });
        }
    }
}

impl Data {
    /// Without what changes often in the ledger. A snapshot that is being written isn't interrupted for that.
    fn without_news(&self) -> Self {
        let settings = Settings {
            former_clusters: Vec::new(),
            former_stores: Vec::new(),
            lost_hosts: Vec::new(),
            left: Vec::new(),
            discarded: Vec::new(),
            known: None,
            ..self.settings.clone()
        };
        Self { settings, ..self.clone() }
    }
}

/// Writes the snapshots of one instance.
struct Follower {
    exe: PathBuf,
    instance: InstanceId,
    data: Data,
    /// As the ledger has them now.
    settings: watch::Receiver<Settings>,
    results: mpsc::Sender<DataNews>,
}

impl Follower {
    /// Returns false if the agent is stopping.
    async fn report(&self, event: DataEvent) -> bool {
        self.results.send(DataNews { instance: self.instance, event }).await.is_ok()
    }

    /// Reports from which snapshot the instance has started, if its data was replaced.
    async fn report_start(&self) -> bool {
        let Self { exe, data, .. } = self;
        let state = state(exe, &data.settings).await.unwrap_or_default();
        let is_own = state.generation == Some(data.settings.generation) && data.reports_start;
        let event = match &state.from {
            Some(from) => Some(DataEvent::StartedFrom(from.taken_at)),
            None => state.began_empty.then_some(DataEvent::StartedEmpty),
        };
        match event.filter(|_| is_own) {
            Some(event) => self.report(event).await,
            None => true,
        }
    }

    /// The snapshot of a backup that failed only afterwards, such as in its `after` hook.
    async fn find_unreported(&self, settings: &Settings) -> Option<Snapshot> {
        let known = settings.known.as_ref()?.newest.as_ref().map(|newest| newest.taken_at);
        let all = timeout(STATE_WITHIN, list(&self.exe, settings)).await.ok()?.ok()?;
        all.into_iter().next().filter(|newest| newest.verified && Some(newest.taken_at) > known)
    }

    /// Runs until the instance is stopped.
    async fn run(self, mut orders: watch::Receiver<Option<WallTime>>) {
        if !self.report_start().await {
            return;
        }
        let Self { exe, data, .. } = &self;
        let first = Instant::now() + FIRST_AFTER.min(data.every);
        let settings = self.settings.borrow().clone();
        if let Err(why) = finish_interrupted(exe, &settings).await {
            tracing::warn!(instance = %self.instance, why = why.as_str(), "an interrupted backup can't be finished");
        }
        let newest = list(exe, &settings).await.map(|all| {
            // An older snapshot must not replace the known one. The next backup says what is wrong with the store.
            let is_complete = settings.missing_snapshot(all.iter().map(|found| found.taken_at)).is_none();
            all.into_iter().next().filter(|_| is_complete)
        });
        let mut early_pause = VERY_FIRST_AFTER;
        let mut failure_is_known =
            newest.is_err() || settings.known.as_ref().is_some_and(|known| known.last_failed);
        let mut has_one = !matches!(newest, Ok(None));
        let mut due = match &newest {
            Ok(None) => Instant::now() + VERY_FIRST_AFTER.min(data.every),
            Ok(Some(newest)) if !data.restored && !failure_is_known => {
                let age = Duration::from_millis(clock::wall().since_ms(newest.taken_at));
                first.max(Instant::now() + data.every.saturating_sub(age))
            }
            _ => first,
        };
        let failed = |why| DataEvent::BackedUp(Err(why), None);
        if let Some(result) = newest.transpose()
            && !self.report(result.map_or_else(failed, DataEvent::Found)).await
        {
            return;
        }
        loop {
            if orders.borrow().is_none() {
                tokio::select! {
                    () = sleep_until(due) => {}
                    Ok(()) = orders.changed() => continue,
                }
            }
            let order = *orders.borrow_and_update();
            let settings = self.settings.borrow().clone();
            let began = Instant::now();
            let result = save(exe, "backup", &settings).await;
            has_one |= matches!(result, Ok(Some(_)));
            due = match result {
                _ if !has_one => {
                    early_pause = (early_pause * 2).min(VERY_FIRST_AGAIN);
                    Instant::now() + early_pause.min(data.every)
                }
                // So early, the service may still have been setting up its files.
                Ok(_) if order.is_none() && began < first => {
                    first.max(began + data.every.min(FIRST_AFTER) / 2)
                }
                // Snapshots are `every` apart, unless they take more than half of that.
                Ok(_) => (began + data.every).max(Instant::now() + data.every / 2),
                Err(_) => Instant::now() + data.every.min(RETRY_MAX),
            };
            let has_failed = result.is_err();
            // The service may not be ready for its hooks yet, or may not have written anything.
            let is_news = if has_failed { began >= first } else { failure_is_known };
            if !has_one && order.is_none() && !is_news {
                continue;
            }
            failure_is_known = has_failed;
            if !self.report(DataEvent::BackedUp(result, order)).await {
                return;
            }
            if has_failed && let Some(written) = self.find_unreported(&settings).await {
                self.report(DataEvent::Found(written)).await;
            }
            // The ledger confirms that the order was carried out. Until then it isn't carried out again.
            while order.is_some() && *orders.borrow() == order {
                tokio::select! {
                    () = sleep_until(due) => break,
                    changed = orders.changed() => if changed.is_err() { return },
                }
            }
        }
    }
}

/// Writes a snapshot. `command`: `backup`, which removes old ones, `last-backup` or `save-left`. `None`: the instance has
/// never written anything.
///
/// # Errors
/// A sentence: why there is no new snapshot.
pub async fn save(exe: &Path, command: &str, settings: &Settings) -> Result<Option<Snapshot>, Text> {
    let written: Option<holdfast_backup::Snapshot> = run(exe, command, settings).await?;
    Ok(written.map(of_ledger))
}

/// Runs the `after` hook of a backup that was killed, if there was one.
async fn finish_interrupted(exe: &Path, settings: &Settings) -> Result<(), Text> {
    if settings.after.is_none() {
        return Ok(());
    }
    child::output(data_command(exe, "finish", settings, None)?).await.map(drop)
}

/// What the data directory itself says. Needs no store.
///
/// # Errors
/// A sentence: why the directory can't be read.
pub async fn state(exe: &Path, settings: &Settings) -> Result<DataState, Text> {
    let state = run(exe, "state", settings);
    timeout(STATE_WITHIN, state).await.map_err(|_| "the data directory doesn't answer".to_owned())?
}

/// The snapshots of an instance, the newest first.
///
/// # Errors
/// A sentence: why they can't be read.
pub async fn list(exe: &Path, settings: &Settings) -> Result<Vec<Snapshot>, Text> {
    Ok(list_in_detail(exe, settings).await?.into_iter().map(of_ledger).collect())
}

/// As `list`, with what the ledger doesn't record.
pub async fn list_in_detail(exe: &Path, settings: &Settings) -> Result<Vec<holdfast_backup::Snapshot>, Text> {
    run(exe, "list", settings).await
}

/// A sentence: the store, as this node sees it, doesn't have the newest snapshot.
#[must_use]
pub fn lacks(settings: &Settings, newest: &KnownSnapshot) -> String {
    let (store, id) = (without_credentials(&settings.repository), &newest.id);
    format!(
        "{store} has no snapshot {id} here, which is the newest one: check that the same store is mounted"
    )
}

/// Restores the snapshot with this id, or the newest one, into the directory that the settings name.
///
/// # Errors
/// A sentence: why it can't be restored.
pub async fn restore(exe: &Path, settings: &holdfast_backup::Settings, id: Option<&str>) -> Result<(), Text> {
    child::output(data_command(exe, "restore", settings, id)?).await.map(drop)
}

/// Gives the repository the password of the settings. `values` are further variables, which the settings may name.
/// Returns whether a former password was removed.
///
/// # Errors
/// A sentence: why the password can't be changed.
pub async fn change_password(
    exe: &Path,
    settings: &Settings,
    values: Vec<(&str, String)>,
) -> Result<bool, Text> {
    let mut command = data_command(exe, "change-password", settings, None)?;
    command.envs(values);
    result_of(command).await
}

#[must_use]
pub fn of_ledger(snapshot: holdfast_backup::Snapshot) -> Snapshot {
    Snapshot {
        id: snapshot.short_id().to_owned(),
        taken_at: snapshot.time,
        bytes: snapshot.size.unwrap_or(0),
        verified: snapshot.verified,
        node: snapshot.node,
    }
}

/// Runs a command on the data, and reads its result. The child process is killed when this future is dropped.
async fn run<T: DeserializeOwned>(exe: &Path, command: &str, settings: &Settings) -> Result<T, Text> {
    result_of(data_command(exe, command, settings, None)?).await
}

async fn result_of<T: DeserializeOwned>(command: Command) -> Result<T, Text> {
    let said = child::output(command).await?;
    serde_json::from_str(said.lines().last().unwrap_or_default()).map_err(|error| error.to_string().into())
}

fn data_command(
    exe: &Path,
    command: &str,
    settings: &Settings,
    snapshot: Option<&str>,
) -> Result<Command, Text> {
    let mut request = serde_json::to_value(settings).map_err(|error| error.to_string())?;
    request["json"] = true.into();
    request["snapshot"] = snapshot.into();
    let inherited =
        settings.variables().into_iter().filter_map(|name| Some((name.clone(), std::env::var_os(name)?)));
    let mut data = Command::new(exe);
    data.args(["data", command]).env_clear().env("PATH", DEFAULT_PATH).envs(inherited);
    data.env(holdfast_backup::VARIABLE, request.to_string());
    Ok(data)
}
