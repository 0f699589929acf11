//! Makes the triggers of a service follow it: the socket, path and timer units that can start it.
//!
//! Where the service may not start, a socket would accept connections that nobody answers, and each trigger would retry
//! until systemd marks it as failed. So triggers are suspended there, and resumed with the service. Their files aren't
//! changed. The list of suspended triggers is in /run, because a boot starts the enabled ones again.

use crate::{
    manager::{Manager, SystemdError},
    permission, report, unit_name,
};
use holdfast_common::{StorageError, files};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const DIRECTORY: &str = "/run/holdfast/triggers";
/// After this time a process continues without the lock: a frozen agent must not block a start or a stop.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);
const LOCK_RETRY_EVERY: Duration = Duration::from_millis(10);

/// Which triggers are resumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// A service inherits its sockets, so they start before it.
    Sockets,
    /// These start once the service is active. Earlier, they could run a job a second time.
    PathsAndTimers,
    /// Those that run again when the service is given back to systemd.
    Released,
}

impl Selection {
    fn includes(self, trigger: &str, suspended: Suspended) -> bool {
        match self {
            Self::Sockets => trigger.ends_with(".socket"),
            Self::PathsAndTimers => !trigger.ends_with(".socket"),
            Self::Released => !suspended.needs_lease,
        }
    }
}

/// Stops the socket, path and timer units of `unit`, unless the unit may start on this host.
pub async fn suspend_triggers(unit: &str) -> Result<(), SystemdError> {
    unit_name::check(unit)?;
    suspend(&Manager::connect(None).await?, unit).await
}

pub(crate) async fn suspend(manager: &Manager, unit: &str) -> Result<(), SystemdError> {
    let mut list = SuspendedList::lock(unit).await?;
    // Checked under the lock, so a client that gets its permission later finds the complete list.
    if permission::is_start_permitted(unit) {
        return Ok(());
    }
    for trigger in Trigger::all_of(manager, unit).await? {
        match trigger.activity {
            Activity::Stopped => {}
            Activity::Failed => {
                list.insert(&trigger)?;
                manager.reset_failed(&trigger.name).await?;
            }
            Activity::Started => {
                list.insert(&trigger)?;
                // Without dependencies, because other services that require the socket must keep running.
                manager.stop_at_once(&trigger.name).await?;
            }
        }
    }
    Ok(())
}

/// Starts the triggers that were suspended, or that have failed because the service was refused too often.
pub(crate) async fn resume(manager: &Manager, unit: &str, selection: Selection) -> Result<(), SystemdError> {
    let mut list = SuspendedList::lock(unit).await?;
    for trigger in Trigger::all_of(manager, unit).await? {
        if trigger.activity == Activity::Failed {
            list.insert(&trigger)?;
        }
    }
    for (name, suspended) in list.triggers.clone() {
        if !selection.includes(&name, suspended) {
            continue;
        }
        let was_disabled_since = suspended.was_enabled && !Trigger::read(manager, &name).await?.is_enabled;
        if !was_disabled_since {
            start(manager, &name).await?;
        }
        list.remove(&name)?;
    }
    Ok(())
}

/// Leaves the suspended triggers stopped when `unit` is given back to systemd. They still resume if Holdfast runs the
/// unit here again.
pub(crate) async fn keep_stopped(unit: &str) -> Result<(), StorageError> {
    let mut list = SuspendedList::lock(unit).await?;
    for suspended in list.triggers.values_mut() {
        suspended.needs_lease = true;
    }
    list.save()
}

async fn start(manager: &Manager, trigger: &str) -> Result<(), SystemdError> {
    // Otherwise a few quick restarts of the service would exceed the trigger's start limit.
    let _not_loaded = manager.reset_failed(trigger).await;
    match manager.start(trigger).await {
        // The trigger was masked or removed. The service may work without it.
        Err(error @ SystemdError::Refused { .. }) => {
            report::line(format_args!("can't start {trigger}: {error}"));
            Ok(())
        }
        started => started.map(drop),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    Started,
    Stopped,
    Failed,
}

struct Trigger {
    name: String,
    activity: Activity,
    is_enabled: bool,
}

impl Trigger {
    /// The triggers that systemd has loaded. It unloads a stopped one that isn't enabled.
    async fn all_of(manager: &Manager, unit: &str) -> Result<Vec<Self>, SystemdError> {
        let service = manager.load(unit).await?;
        let names: Vec<String> = manager.unit_property(&service, "TriggeredBy").await?;
        let mut triggers = Vec::new();
        for name in names {
            triggers.push(Self::read(manager, &name).await?);
        }
        Ok(triggers)
    }

    async fn read(manager: &Manager, name: &str) -> Result<Self, SystemdError> {
        let loaded = manager.load(name).await?;
        let mut properties = manager.unit_properties(&loaded).await?;
        let activity = match properties.get::<String>("ActiveState")?.as_str() {
            "inactive" | "deactivating" => Activity::Stopped,
            "failed" => Activity::Failed,
            _ => Activity::Started,
        };
        let file_state: String = properties.get("UnitFileState")?;
        let is_enabled = matches!(file_state.as_str(), "enabled" | "enabled-runtime");
        Ok(Self { name: name.to_owned(), activity, is_enabled })
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Suspended {
    was_enabled: bool,
    /// The host has left its cluster, so the data of the service may be old.
    needs_lease: bool,
}

/// The suspended triggers of one service. The agent and the client process both change it, under a lock.
struct SuspendedList {
    path: PathBuf,
    triggers: BTreeMap<String, Suspended>,
    _lock: File,
}

impl SuspendedList {
    async fn lock(unit: &str) -> Result<Self, StorageError> {
        let directory = Path::new(DIRECTORY).join(unit);
        fs::create_dir_all(&directory)
            .map_err(|e| StorageError::io("create the directory", &directory, e))?;
        let lock_path = directory.join("lock");
        let lock = File::options().create(true).append(true).mode(0o600).open(&lock_path);
        let lock = lock.map_err(|e| StorageError::io("open", &lock_path, e))?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        while matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) && Instant::now() < deadline {
            sleep(LOCK_RETRY_EVERY).await;
        }
        let path = directory.join("suspended.json");
        let triggers = match files::read_if_there(&path)? {
            Some(text) => serde_json::from_slice(&text)
                .map_err(|e| StorageError::io("read", &path, std::io::Error::from(e)))?,
            None => BTreeMap::new(),
        };
        Ok(Self { path, triggers, _lock: lock })
    }

    fn insert(&mut self, trigger: &Trigger) -> Result<(), StorageError> {
        self.triggers
            .insert(trigger.name.clone(), Suspended { was_enabled: trigger.is_enabled, needs_lease: false });
        self.save()
    }

    fn remove(&mut self, name: &str) -> Result<(), StorageError> {
        self.triggers.remove(name);
        self.save()
    }

    fn save(&self) -> Result<(), StorageError> {
        let text = serde_json::to_vec(&self.triggers).expect("the list has only names and flags");
        files::replace(&self.path, &[&text])
    }
}
