//! The agent's side of the guards: starts them, adopts those of an earlier agent, passes orders on to them, and reports
//! events.
//!
//! A guard works without its supervisor. A task follows each instance from its start or adoption to its proven end.
//! Dropping the supervisor ends these tasks, but no guard.
//!
//! `cluster_core::instance` decides what runs, and `page` holds the deadlines.

mod exit_watch;
mod follow_instance;
mod lease_length;
mod prove_tree_empty;
mod release_container;
mod remains;
mod replace_guards;
mod search;

use cluster_core::{
    ids::{BootId, InstanceId},
    text::{Text, ToText, catalogue::starts},
    time::WallTime,
};
use holdfast_common::clock;
use holdfast_guard::{
    logs, page,
    spec::{GuardEvent, GuardSpec, StopMethod},
    state::{self, Phase, State, StateError},
};
use holdfast_node::data_dir::since_disk_trial;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

/// The most instances on one node, including ended ones that weren't removed by `forget`. More are refused.
pub const MAX_INSTANCES: usize = 1_024;

#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum SupervisorError {
    Directory {
        path: PathBuf,
        source: io::Error,
    },
    TooMany,
    SlotTaken {
        instance: InstanceId,
        workload: String,
        index: u32,
    },
    #[error("instance {0} isn't known here")]
    Unknown(InstanceId),
    #[error("instance {0} hasn't ended: stop it first")]
    NotEnded(InstanceId),
    Logs {
        workload: String,
        index: u32,
        source: io::Error,
    },
    #[error(transparent)]
    State(#[from] StateError),
}

impl ToText for SupervisorError {
    fn to_text(&self) -> Text {
        match self {
            Self::Directory { path, source } => starts::GUARD_DIRECTORY.with(&[&path.display(), source]),
            Self::TooMany => starts::TOO_MANY_INSTANCES.with(&[&MAX_INSTANCES]),
            Self::SlotTaken { instance, workload, index } => {
                starts::SLOT_TAKEN.with(&[instance, workload, index])
            }
            Self::Logs { workload, index, source } => {
                starts::OUTPUT_UNREADABLE.with(&[workload, index, source])
            }
            Self::Unknown(_) | Self::NotEnded(_) | Self::State(_) => self.to_string().into(),
        }
    }
}

/// An instance that an earlier agent left.
#[derive(Debug)]
pub enum Adopted {
    /// It is followed from now on. `Started` is reported if it runs, and `Ended` once it has ended.
    Instance(Box<GuardSpec>),
    /// The state file can't be read, so the slot isn't known, and the process tree may still run. The instance is
    /// followed to its proven end. No other instance can start until this one has ended, or `Supervisor::identify`
    /// names its slot. `guarded`: a guard holds the lock now.
    Damaged { instance: InstanceId, guarded: bool, error: StateError },
    /// A second running instance of a slot. It is followed, and the caller must stop it.
    Surplus(Box<GuardSpec>),
}

/// What the tasks of all instances share.
struct Shared {
    dir: PathBuf,
    boot: BootId,
    /// When an agent last tried the disk, every ten seconds. After a power cut nothing else tells when it came.
    last_tried: Option<WallTime>,
    exe: PathBuf,
    events: mpsc::Sender<GuardEvent>,
}

struct Instance {
    /// `None` while the state file can't be read and the slot isn't known. It then counts as any slot.
    slot: Option<(String, u32)>,
    orders: watch::Sender<Orders>,
    ended: Arc<AtomicBool>,
    /// The state of its guard, once the workload runs.
    started: Arc<OnceLock<Arc<State>>>,
    _follower: AbortOnDropHandle<()>,
}

/// The orders to a guard to stop. A later order can only make it stop sooner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Orders {
    /// How every later stop asks the workload to end, if that isn't as at its start.
    method: Option<StopMethod>,
    /// The same for the time-out of a stop that doesn't name one.
    default_timeout: Option<Duration>,
    /// Stop, with the default time-out.
    stop: bool,
    /// Stop, with this time-out.
    stop_within: Option<Duration>,
}

pub struct Supervisor {
    shared: Arc<Shared>,
    instances: Mutex<BTreeMap<InstanceId, Instance>>,
}

impl Supervisor {
    /// `dir` is `data_dir/guards`, and is created if needed. `exe` is this program, and `boot` the present boot. Blocks
    /// on the disk.
    pub fn new(
        dir: &Path,
        boot: BootId,
        exe: PathBuf,
        events: mpsc::Sender<GuardEvent>,
    ) -> Result<Self, SupervisorError> {
        // Guards have another working directory, so the path must be absolute.
        let made = fs::create_dir_all(dir).and_then(|()| dir.canonicalize());
        let dir = made.map_err(|source| SupervisorError::Directory { path: dir.to_owned(), source })?;
        let ago = dir.parent().and_then(since_disk_trial);
        let ago = ago.map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
        let last_tried = ago.map(|ago| WallTime(clock::host_wall().0.saturating_sub(ago)));
        let shared = Arc::new(Shared { dir, boot, last_tried, exe, events });
        Ok(Self { shared, instances: Mutex::default() })
    }

    /// The directory of state files, pages and output.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.shared.dir
    }

    /// Adopts the instances that an earlier agent left. Must be called once, before the first start.
    pub async fn adopt(&self) -> Result<Vec<Adopted>, SupervisorError> {
        let shared = Arc::clone(&self.shared);
        let found = blocking(move || find_instances(&shared)).await?;
        for adopted in &found {
            match adopted {
                Adopted::Instance(spec) | Adopted::Surplus(spec) => {
                    self.follow_instance(spec.instance, Some((spec.workload.clone(), spec.index)), None);
                }
                Adopted::Damaged { instance, .. } => self.follow_instance(*instance, None, None),
            }
        }
        Ok(found)
    }

    /// Starts a guard for a new instance. Its start, its end and a failure to start are reported as events.
    pub fn start(&self, spec: GuardSpec) -> Result<(), SupervisorError> {
        {
            let instances = self.lock();
            let holds = |known: &Instance| {
                let same =
                    |(workload, index): &(String, u32)| *workload == spec.workload && *index == spec.index;
                known.slot.as_ref().is_none_or(same) && !known.ended.load(Ordering::Acquire)
            };
            if let Some((&instance, _)) =
                instances.iter().find(|(id, known)| **id == spec.instance || holds(known))
            {
                let (workload, index) = (spec.workload, spec.index);
                return Err(SupervisorError::SlotTaken { instance, workload, index });
            }
            if instances.len() >= MAX_INSTANCES {
                return Err(SupervisorError::TooMany);
            }
        }
        self.follow_instance(spec.instance, Some((spec.workload.clone(), spec.index)), Some(spec));
        Ok(())
    }

    /// Names the slot of an instance whose state file can't be read.
    pub fn identify(&self, instance: InstanceId, workload: &str, index: u32) {
        if let Some(known) = self.lock().get_mut(&instance) {
            known.slot = Some((workload.to_owned(), index));
        }
    }

    /// Stops an instance: its stop signal now, and SIGKILL to the whole process tree after `timeout`. The guard does this even
    /// if the agent ends. A later order can only make it sooner.
    pub fn stop(&self, instance: InstanceId, timeout: Duration) -> Result<(), SupervisorError> {
        self.order(instance, |orders| {
            orders.stop_within = Some(orders.stop_within.map_or(timeout, |old| old.min(timeout)));
        })
    }

    /// Changes how a process is stopped from now on, also at the end of its lease. `None` keeps the method. The guard of
    /// a client process ignores it.
    pub fn set_stop(
        &self,
        instance: InstanceId,
        method: Option<StopMethod>,
        timeout: Duration,
    ) -> Result<(), SupervisorError> {
        self.order(instance, |orders| {
            (orders.method, orders.default_timeout) = (method.or(orders.method), Some(timeout))
        })
    }

    /// The state of the instance's guard at the start of the workload. It is known before `GuardEvent::Started` comes.
    #[must_use]
    pub fn started(&self, instance: InstanceId) -> Option<Arc<State>> {
        self.lock().get(&instance)?.started.get().cloned()
    }

    /// As `stop`, with the time-out of the instance's start or of `set_stop`.
    pub fn stop_with_default_timeout(&self, instance: InstanceId) -> Result<(), SupervisorError> {
        self.order(instance, |orders| orders.stop = true)
    }

    fn order(&self, instance: InstanceId, change: impl FnOnce(&mut Orders)) -> Result<(), SupervisorError> {
        let instances = self.lock();
        let known = instances.get(&instance).ok_or(SupervisorError::Unknown(instance))?;
        known.orders.send_if_modified(|orders| {
            let before = *orders;
            change(orders);
            *orders != before
        });
        Ok(())
    }

    /// Sends SIGKILL to the whole process tree at once.
    pub fn kill(&self, instance: InstanceId) -> Result<(), SupervisorError> {
        self.stop(instance, Duration::ZERO)
    }

    /// Removes the files of an instance after its confirmed end. The output of its slot stays.
    pub async fn forget(&self, instance: InstanceId) -> Result<(), SupervisorError> {
        {
            let instances = self.lock();
            let known = instances.get(&instance).ok_or(SupervisorError::Unknown(instance))?;
            if !known.ended.load(Ordering::Acquire) {
                return Err(SupervisorError::NotEnded(instance));
            }
        }
        let shared = Arc::clone(&self.shared);
        // A damaged state file doesn't name the groups. They are gone with the next boot.
        let state = blocking(move || State::read(&shared.dir, instance)).await;
        if let Ok(state) = state.map_err(|error| tracing::debug!(%instance, %error, "no groups are removed"))
        {
            release_container::release(instance, &state.spec.outside).await;
        }
        let shared = Arc::clone(&self.shared);
        blocking(move || state::remove(&shared.dir, instance)).await?;
        self.lock().remove(&instance);
        Ok(())
    }

    /// Reads the output of a slot, at most `logs::MAX_READ_BYTES` at once. With `created_at`, only that of the workload
    /// that was created then.
    pub async fn logs(
        &self,
        workload: &str,
        index: u32,
        created_at: Option<WallTime>,
        from: logs::From,
        max: usize,
    ) -> Result<logs::Chunk, SupervisorError> {
        let dir = logs::slot_dir(&self.shared.dir, workload, index);
        let workload = workload.to_owned();
        let read = blocking(move || logs::read_of(&dir, created_at, from, max)).await;
        read.map_err(|source| SupervisorError::Logs { workload, index, source })
    }

    fn follow_instance(&self, instance: InstanceId, slot: Option<(String, u32)>, new: Option<GuardSpec>) {
        let (orders, receiver) = watch::channel(Orders::default());
        let ended = Arc::new(AtomicBool::new(false));
        let started = Arc::default();
        let follower = follow_instance::follow_instance(
            Arc::clone(&self.shared),
            instance,
            new,
            receiver,
            Arc::clone(&ended),
            Arc::clone(&started),
        );
        let task = AbortOnDropHandle::new(tokio::spawn(follower));
        let known = Instance { slot, orders, ended, started, _follower: task };
        self.lock().insert(instance, known);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, Instance>> {
        self.instances.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads all state files, and removes obsolete files. Blocks on the disk.
fn find_instances(shared: &Shared) -> Result<Vec<Adopted>, SupervisorError> {
    let dir = &shared.dir;
    page::remove_stale(dir, shared.boot)
        .map_err(|source| SupervisorError::Directory { path: dir.clone(), source })?;
    let (mut known, mut damaged) = (Vec::new(), Vec::new());
    for instance in state::list(dir)? {
        match State::read(dir, instance) {
            Ok(state) => known.push(state),
            Err(error) => {
                let guarded = !matches!(state::Lock::take(dir, instance), Ok(Some(_)));
                damaged.push(Adopted::Damaged { instance, guarded, error });
            }
        }
    }
    // Running instances come first, then ended ones by the latest end. The first instance of each slot is the current
    // one.
    known.sort_by_key(|state| match state.phase {
        Phase::Ended { ended_at, .. } => (1, u64::MAX - ended_at.0),
        _ => (0, 0),
    });
    let mut slots: Vec<(String, u32)> = Vec::new();
    let mut found = damaged;
    for state in known {
        let slot = (state.spec.workload.clone(), state.spec.index);
        let first = !slots.contains(&slot);
        slots.push(slot);
        match state.phase {
            _ if first => found.push(Adopted::Instance(Box::new(state.spec))),
            // A slot is started again only once the end of its instance is known, so this file isn't needed.
            Phase::Ended { .. } => state::remove(dir, state.spec.instance)?,
            _ => found.push(Adopted::Surplus(Box::new(state.spec))),
        }
    }
    Ok(found)
}

/// Runs disk and process work outside the async runtime's threads.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work)
        .await
        .expect("the work doesn't panic, and a supervisor ends before its runtime")
}
