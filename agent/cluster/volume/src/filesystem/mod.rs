//! The primary's file system, from the mount to the unmount.
//!
//! Any use of it may wait for the network without a limit. So it has threads of its own, and the server's main thread only
//! exchanges `State` with them.

pub mod dynamic_user;
pub mod ext4;
pub mod further;
pub mod handover;
mod loop_setup;
pub mod mount;
pub mod original;
pub mod owners;
mod sqlite;
mod users;

use crate::{
    error::{Context as _, Error},
    host, say,
    settings::RunDirectory,
};
use cluster_core::{
    database::volume::orders::{Task, VolumeOrders},
    ledger::{MountState, SpaceRequest, SyncMode, VolumeUsage},
    volume::role::Start,
};
use holdfast_common::mounts::{self, volume::SpaceRequests};
use mount::LoopDevice;
use rustix::fs::{StatVfsMountFlags, fstatvfs, syncfs};
use sqlite::JournalWatch;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use users::Users;

/// The directory in the file system that the service sees. The root has `lost+found`, which confuses some programs.
pub const DATA: &str = "data";
const CARE_EVERY: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// A synchronous mount doesn't cover writes through `mmap`.
const MAPPED_SYNC_MS: u64 = 1_000;
/// The pause between two searches for the owners of all files, and the same as a multiple of a search's time.
const OWNERS_EVERY: Duration = Duration::from_secs(600);
const OWNERS_PAUSE_PER_TIME: u32 = 1_000;
const ORIGINAL_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub struct Progress {
    pub mount: MountState,
    /// As in `VolumeReport`.
    pub is_copied: bool,
    /// The volume has the service's data.
    pub is_filled: bool,
    /// A service may have used it.
    pub was_mounted: bool,
    pub usage: Option<VolumeUsage>,
    pub is_frozen: bool,
    /// The new name of the adopted directory.
    pub kept: Option<PathBuf>,
    /// As in `VolumeReport`.
    pub users_of_original: Vec<String>,
    pub space_request: Option<SpaceRequest>,
    /// The further directories that are mounted.
    pub further: further::Directories,
    /// A failure that the service can run with.
    pub problem: Option<String>,
}

pub struct State {
    orders: VolumeOrders,
    sync: SyncMode,
    is_cancelled: bool,
    pub progress: Progress,
    pub users: Users,
    /// Why the volume isn't mounted yet, while that is retried.
    pub obstacle: Option<Error>,
    /// The result of a search through all files, until it is recorded.
    all_owners: Option<owners::Numbers>,
    /// The free space for which new directories wait.
    needed_bytes: Option<u64>,
}

/// Whose file system it is, and where its files are.
pub struct Places {
    pub service: String,
    pub run: RunDirectory,
    /// As the workload names it.
    pub path: PathBuf,
    pub image: PathBuf,
}

pub struct Filesystem {
    worker: Arc<Worker>,
    thread: Option<JoinHandle<Result<(), Error>>>,
}

impl Filesystem {
    /// `blocks` is the file that the I/O process serves.
    pub fn start(
        Places { service, run, path, image }: Places,
        blocks: Arc<File>,
        start: Start,
        orders: VolumeOrders,
        sync: SyncMode,
    ) -> Self {
        let progress = Progress { is_filled: matches!(start, Start::Existing), ..Progress::default() };
        let state = State {
            orders,
            sync,
            is_cancelled: false,
            progress,
            users: Users::default(),
            obstacle: None,
            all_owners: None,
            needed_bytes: None,
        };
        let worker = Arc::new(Worker {
            service,
            run,
            named_path: path,
            real_path: OnceLock::new(),
            image,
            state: Mutex::new(state),
            changed: Condvar::new(),
        });
        let own = worker.clone();
        Self { worker, thread: Some(thread::spawn(move || own.run(&blocks, start))) }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.worker.state()
    }

    pub fn order(&self, orders: &VolumeOrders, sync: SyncMode) {
        let mut state = self.state();
        if state.orders.also != orders.also {
            // The problem of the last change must not roll this one back.
            state.progress.problem = None;
        }
        if state.orders != *orders || state.sync != sync {
            state.orders = orders.clone();
            state.sync = sync;
            self.worker.changed.notify_all();
        }
    }

    /// Has it sync and unmount.
    pub fn cancel(&self) {
        self.worker.cancel();
    }

    pub fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Why it has ended, unless it was asked to.
    pub fn take_error(&mut self) -> Option<Error> {
        let ended = self.thread.take_if(|thread| thread.is_finished())?.join();
        ended
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .err()
            .filter(|error| !matches!(error, Error::Cancelled))
    }
}

struct Worker {
    service: String,
    run: RunDirectory,
    named_path: PathBuf,
    real_path: OnceLock<PathBuf>,
    /// No mount may cover it.
    image: PathBuf,
    /// Never held during a use of the file system.
    state: Mutex<State>,
    changed: Condvar,
}

impl Worker {
    /// Where the service finds its files, without symbolic links.
    fn path(&self) -> &Path {
        self.real_path.get_or_init(|| mounts::resolve(&self.named_path))
    }

    fn run(&self, blocks: &File, start: Start) -> Result<(), Error> {
        let unit = self.state().orders.unit.clone();
        if let Some(unit) = unit {
            dynamic_user::provide_directory(&unit, &self.named_path)?;
        }
        let device = LoopDevice::attach(&self.run, blocks)?;
        let usable_bytes = self.state().orders.usable_bytes;
        if matches!(start, Start::Adoption { .. }) {
            ext4::format(&device.path)?;
        }
        // The device stays meanwhile, so that a person can repair the file system on it.
        let root = self
            .retry(|| ext4::prepare(&device, usable_bytes).and_then(|()| ext4::mount(&device, &self.run)))?;
        let result = watching_journals(&root, || {
            self.offer(&root, start).and_then(|()| self.serve(&device, &root, start))
        });
        // Without the mount, the service would write to the directory below it.
        self.state().users.kill();
        self.state().progress.mount = MountState::Unmounted;
        let _aborted = syncfs(&root);
        if let Some(point) =
            [self.path(), &self.run.root()].into_iter().find(|point| mount::is_own(&self.run, point))
        {
            // This leaves the file system clean even if another mount namespace has a copy of the mount.
            let _busy = mount::change(point, libc::MS_REMOUNT | libc::MS_RDONLY);
        }
        result.and(mount::detach_own(&self.run, self.path()))
    }

    /// Mounts the data at the service's path.
    fn offer(&self, root: &File, start: Start) -> Result<(), Error> {
        let (staging, path) = (self.run.root(), self.path());
        let has_numeric_owners = self.state().orders.has_numeric_owners;
        match start {
            Start::Adoption { system } => self.adopt(root, system)?,
            Start::Existing if has_numeric_owners => {}
            Start::Existing => owners::adapt(&staging)?,
        }
        self.wait_until(|orders| orders.service_is_stopped)?;
        let sync = self.state().sync;
        mount::change(&staging, libc::MS_REMOUNT | ext4::mount_flags(sync))
            .at("mount the volume at", path)?;
        fs::create_dir_all(path).at("create", path)?;
        mount::attach(&staging.join(DATA), path, "", libc::MS_BIND, "").at("mount the volume at", path)?;
        self.mount_further()?;
        mount::detach(&staging).at("unmount", &staging)?;
        self.note_space_request();
        let mut state = self.state();
        state.users.admit(&self.run.users())?;
        state.progress.mount = MountState::Mounted;
        state.progress.was_mounted = true;
        say(format_args!("the volume is mounted at {}", path.display()));
        Ok(())
    }

    fn serve(&self, device: &LoopDevice, root: &File, start: Start) -> Result<(), Error> {
        thread::scope(|scope| {
            scope.spawn(|| self.sync_regularly(root));
            scope.spawn(|| self.search_owners_regularly(root, start));
            scope.spawn(|| self.watch_original());
            let result = self.care(device, root);
            self.cancel();
            result
        })
    }

    fn sync_regularly(&self, root: &File) {
        loop {
            let every_ms = match self.state().sync {
                SyncMode::EveryMs(ms) => ms,
                SyncMode::Always => MAPPED_SYNC_MS,
            };
            if self.sleep(Duration::from_millis(every_ms)).is_err() {
                return;
            }
            // Other errors are those of single files.
            if syncfs(root) == Err(rustix::io::Errno::ROFS) {
                return self.cancel();
            }
        }
    }

    /// After a failover, the search would compete with the start of the service, so it waits.
    fn search_owners_regularly(&self, root: &File, start: Start) {
        let mut pause = if matches!(start, Start::Adoption { .. }) { Duration::ZERO } else { OWNERS_EVERY };
        while self.sleep(pause).is_ok() {
            let began = Instant::now();
            if !self.state().orders.has_numeric_owners {
                let found = owners::Numbers::of_all_files(&host::path_of(root), &|| self.is_cancelled());
                self.state().all_owners = found.ok();
            }
            pause = OWNERS_EVERY.max(began.elapsed() * OWNERS_PAUSE_PER_TIME);
        }
    }

    /// Programs that had the adopted directory open continue to use it under its new name.
    fn watch_original(&self) {
        let Some(kept) = self.state().progress.kept.clone() else { return };
        loop {
            let users = original::users_of(&kept);
            let are_gone = users.is_empty();
            self.state().progress.users_of_original = users;
            if are_gone || self.sleep(ORIGINAL_EVERY).is_err() {
                return;
            }
        }
    }

    fn care(&self, device: &LoopDevice, root: &File) -> Result<(), Error> {
        let mut retry_at = Instant::now();
        loop {
            // Damage also makes the mount read-only, and is the more exact error.
            let ext4::Condition { usage, is_frozen } = ext4::examine(device, root)?;
            self.check_mount(root)?;
            self.state().progress.is_frozen = is_frozen;
            self.note_usage(usage);
            self.note_space_request();
            if Instant::now() >= retry_at || self.state().progress.problem.is_none() {
                let result = self.carry_out_orders(device, root, usage);
                let mount = self.state().progress.mount;
                match mount {
                    MountState::Mounted => {}
                    MountState::Unmounted => return result,
                    MountState::GivenBack => return self.wait_until(|orders| orders.task == Task::Serve),
                }
                let problem = result.err().filter(|error| !matches!(error, Error::Cancelled));
                if problem.is_some() {
                    retry_at = Instant::now() + RETRY_AFTER;
                }
                let mut state = self.state();
                state.progress.is_copied = false;
                state.progress.problem = problem.map(|error| error.to_string());
            }
            self.sleep(CARE_EVERY)?;
        }
    }

    /// Also applies a change of `data.sync`.
    fn check_mount(&self, root: &File) -> Result<(), Error> {
        let flags = fstatvfs(root).to("examine the volume")?.f_flag;
        if flags.contains(StatVfsMountFlags::RDONLY) || !mount::is_at(root, self.path()) {
            return Err(Error::MountLost(self.path().to_owned()));
        }
        let further = self.state().progress.further.clone();
        if let Some(point) = further.into_values().find(|point| !mount::is_at(root, point)) {
            return Err(Error::MountLost(point));
        }
        let sync = self.state().sync;
        if flags.contains(StatVfsMountFlags::SYNCHRONOUS) != (sync == SyncMode::Always) {
            mount::change(self.path(), libc::MS_REMOUNT | ext4::mount_flags(sync))
                .at("remount", self.path())?;
        }
        Ok(())
    }

    /// Each report is an entry of the ledger, so a usage that falls by one percent isn't reported.
    fn note_usage(&self, usage: VolumeUsage) {
        let known = &mut self.state().progress.usage;
        if *known != Some(VolumeUsage { used_percent: usage.used_percent + 1, ..usage }) {
            *known = Some(usage);
        }
    }

    fn note_space_request(&self) {
        let requests = SpaceRequests::of_device(&self.run.disk());
        let free_bytes = if self.state().orders.grows_on_request {
            requests.receive().max(self.state().needed_bytes)
        } else {
            requests.refuse();
            None
        };
        self.state().progress.space_request =
            free_bytes.map(|free_bytes| SpaceRequest { free_bytes, needs_remount: !ext4::can_grow_online() });
    }

    fn carry_out_orders(&self, device: &LoopDevice, root: &File, usage: VolumeUsage) -> Result<(), Error> {
        let orders = self.state().orders.clone();
        if orders.task == Task::GiveBack {
            return self.give_back(root);
        }
        if orders.usable_bytes > usage.size_bytes && ext4::can_grow_online() {
            ext4::grow_online(device, root, orders.usable_bytes)?;
        }
        let all_owners = self.state().all_owners.take();
        let remembered = if orders.has_numeric_owners {
            Ok(())
        } else {
            owners::remember(&host::path_of(root), all_owners)
        };
        if orders.task == Task::Serve {
            self.change_further(root, &orders, usage)?;
        }
        remembered
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cancel(&self) {
        self.state().is_cancelled = true;
        self.changed.notify_all();
    }

    fn is_cancelled(&self) -> bool {
        self.state().is_cancelled
    }

    fn retry<T>(&self, attempt: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
        loop {
            match attempt() {
                Ok(done) => return Ok(done),
                Err(error) => self.state().obstacle = Some(error),
            }
            self.sleep(RETRY_AFTER)?;
        }
    }

    fn wait_until(&self, holds: impl Fn(&VolumeOrders) -> bool) -> Result<(), Error> {
        drop(self.changed.wait_while(self.state(), |state| !state.is_cancelled && !holds(&state.orders)));
        if self.is_cancelled() { Err(Error::Cancelled) } else { Ok(()) }
    }

    fn sleep(&self, time: Duration) -> Result<(), Error> {
        drop(self.changed.wait_timeout_while(self.state(), time, |state| !state.is_cancelled));
        if self.is_cancelled() { Err(Error::Cancelled) } else { Ok(()) }
    }
}

fn watching_journals(root: &File, work: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
    let (stop, running) = io::pipe().to("create a pipe")?;
    let watch = JournalWatch::begin(root);
    thread::scope(|scope| {
        scope.spawn(|| {
            if let Err(error) = watch.and_then(|watch| watch.run(&stop)) {
                say(format_args!(
                    "a failover may undo the last commit of SQLite with a rollback journal, because new journals can't \
                     be watched (this needs Linux 5.9): {error}; `sync = \"always\"` prevents that"
                ));
            }
        });
        let _stops_the_watch_when_dropped = running;
        work()
    })
}
