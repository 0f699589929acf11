//! The image, the file system and the directory of this copy, as its role acts on them.

use super::{
    affected_files::AffectedFiles,
    capacity_limit::CapacityLimit,
    catch_up_progress::CatchUpProgress,
    contacts::Peers,
    io_process::IoProcess,
    job::{Job, Setback},
    store::Store,
};
use crate::{
    error::Error,
    filesystem::{Filesystem, Places, handover, mount},
    host, say,
};
use cluster_core::{
    database::volume::orders::Task,
    ledger::{DirectorySummary, ServerReport, ServerState, VolumeReport},
    volume::role::{Action, Assignment, Found, Mishap, Mount, OpenImage, Platform, Role, Start},
};
use holdfast_common::mounts;
use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// After a failed mount, other copies are preferred for this long.
const IMPAIRED_FOR: Duration = Duration::from_secs(60);
/// A person may change the directories while the ledger can't choose between them.
const EXAMINE_EVERY: Duration = Duration::from_secs(10);

/// A dead mount can't be removed while another one covers it.
const CLEAN_UP_EVERY: Duration = Duration::from_secs(5);

pub struct LocalCopy {
    store: Store,
    /// That of the last role stays until it is unmounted.
    filesystem: Option<Filesystem>,
    mount_setback: Setback,
    /// Finds the size for an adoption.
    measurement: Job<u64>,
    examination: Job<DirectorySummary>,
    directory: Option<(DirectorySummary, Instant)>,
    cleaned_up_at: Option<Instant>,
    affected_files: AffectedFiles,
    capacity_limit: CapacityLimit,
    catch_up: CatchUpProgress,
}

impl LocalCopy {
    pub fn new(store: Store) -> Self {
        Self {
            store,
            filesystem: None,
            mount_setback: Setback::default(),
            measurement: Job::default(),
            examination: Job::default(),
            directory: None,
            cleaned_up_at: None,
            affected_files: AffectedFiles::default(),
            capacity_limit: CapacityLimit::default(),
            catch_up: CatchUpProgress::default(),
        }
    }

    fn examine_directory(&mut self, orders: &Assignment) {
        if self.directory.is_some_and(|(_, at)| at.elapsed() < EXAMINE_EVERY) {
            return;
        }
        let path = PathBuf::from(&orders.spec.path);
        if let Some(found) =
            self.examination.poll(move || Ok(holdfast_mirror::summarize(&host::check_directory(&path)?)?))
        {
            self.directory = Some((found, Instant::now()));
        }
    }

    fn start_filesystem(&mut self, start: Start, orders: &Assignment) {
        let Some(process) = self.store.process.as_ref().filter(|_| self.mount_setback.may_retry()) else {
            return;
        };
        let places = Places {
            service: self.store.service().to_owned(),
            run: self.store.run.clone(),
            path: orders.spec.path.clone().into(),
            image: self.store.path(),
        };
        self.filesystem = Some(Filesystem::start(
            places,
            process.blocks.clone(),
            start,
            orders.volume.clone(),
            orders.spec.sync,
        ));
    }

    fn tend_filesystem(&mut self, orders: &Assignment) {
        let Some(filesystem) = &self.filesystem else { return };
        filesystem.order(&orders.volume, orders.spec.sync);
        let mut state = filesystem.state();
        if let Some(error) = state.obstacle.take() {
            self.mount_setback.note(error);
        }
        if state.progress.was_mounted {
            self.mount_setback.clear();
        }
    }

    pub fn report(&mut self, role: &Role, orders: &Assignment, state: ServerState) -> ServerReport {
        let filesystem = self.filesystem.as_ref().filter(|_| role.is_primary());
        let progress = filesystem.map(|filesystem| filesystem.state().progress.clone()).unwrap_or_default();
        self.store.kept = progress.kept.or(self.store.kept.take());
        let process = self.store.process.as_ref();
        self.catch_up.follow(self.store.service(), process.map(|process| &process.report));
        let is_new = orders.volume.system.is_none();
        let is_impaired = self.mount_setback.is_younger_than(IMPAIRED_FOR);
        let deletion = self.store.is_deleted().then(|| Error::DeletedImage(self.store.path()));
        let errors = [
            deletion.as_ref(),
            self.store.setback.error(),
            self.mount_setback.error().filter(|_| is_impaired),
            self.measurement.setback.error().filter(|_| role.is_primary()),
            self.examination.setback.error().filter(|_| is_new && !role.is_primary()),
            process.and_then(|process| process.growth.setback.error()),
        ];
        let problems: Vec<String> =
            errors.into_iter().flatten().map(Error::to_string).chain(progress.problem).collect();
        let own_image = process.filter(|process| orders.volume.system == Some(process.label.system));
        ServerReport {
            state,
            data: self.image().and_then(|image| image.data()),
            copy: process.map(|process| process.label.copy),
            rebuilt: role.rebuilt(),
            // The leader switches to another copy before it restarts a primary.
            needs_restart: deletion.is_some() && role.is_primary(),
            trouble: problems.join("; "),
            version: orders.general.version,
            kept: self.store.kept.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
            is_stalled: process.is_some_and(IoProcess::is_stalled),
            is_impaired,
            volume: Some(VolumeReport {
                mount: progress.mount,
                is_copied: progress.is_copied,
                capacity_bytes: own_image.map_or(0, |process| process.report.capacity_bytes),
                usage: progress.usage,
                is_frozen: progress.is_frozen,
                also: Some(progress.further.into_keys().collect()),
                directory: self.directory.map(|(found, _)| found).filter(|_| is_new),
                verification: process
                    .and_then(|process| self.affected_files.complete(&process.report, self.store.run.disk())),
                is_corrupt: is_impaired
                    && matches!(self.mount_setback.error(), Some(Error::CorruptFilesystem)),
                users_of_original: progress.users_of_original,
                space_request: progress.space_request,
                capacity_limit_bytes: own_image
                    .filter(|_| orders.spec.size_bytes.is_none())
                    .map_or(0, |_| self.capacity_limit.of(self.store.path())),
                behind_since: own_image.and_then(|process| process.report.behind_since),
                undoes_to: own_image.and_then(|process| process.image().undoes_to()),
                cannot_grow: process.is_some_and(|process| process.growth.setback.error().is_some()),
            }),
            ..ServerReport::default()
        }
    }
}

impl Platform for LocalCopy {
    type Error = Error;

    fn say(&self, text: &str) {
        say(text);
    }

    fn maintain(&mut self, orders: &Assignment, is_idle: bool) -> Result<(), Error> {
        if is_idle && self.cleaned_up_at.is_none_or(|at| at.elapsed() >= CLEAN_UP_EVERY) {
            let _absent = std::fs::remove_file(self.store.run.disk());
            mount::detach_own(&self.store.run, &mounts::resolve(Path::new(&orders.spec.path)))?;
            self.cleaned_up_at = Some(Instant::now());
        }
        self.store.confirm_adoption(orders.volume.system)?;
        if orders.volume.task == Task::Retire && orders.volume.system.is_none() {
            self.store.discard_adoption()?;
        }
        let path = self.store.path();
        let Some(process) = &mut self.store.process else { return Ok(()) };
        if process.has_shrunk() {
            return Err(Error::DamagedImage(path));
        }
        process.update()?;
        if orders.volume.system == Some(process.label.system) {
            process.set_reserves(&orders.volume.reserves);
            process.set_keeps_undo_log(orders.volume.keeps_undo_log);
            process.set_peers(Peers {
                addresses: orders.volume.peers.clone(),
                secret: orders.general.secret.clone(),
            });
            process.grow(&path, orders.volume.allocate_bytes);
        }
        Ok(())
    }

    fn act(&mut self, action: Action, orders: &Assignment) {
        match action {
            Action::Order(order) => self.store.process.iter_mut().for_each(|process| process.order(order)),
            Action::CloseImage => self.store.close(),
            Action::ExamineDirectory => self.examine_directory(orders),
            Action::Verify => {
                if let Some(process) = &mut self.store.process {
                    let orders = &orders.volume;
                    process.verify(orders.verification, orders.usable_bytes, orders.verifies_slowly);
                }
            }
            Action::Mount(start) => self.start_filesystem(start, orders),
            Action::TendMount => self.tend_filesystem(orders),
            Action::RefuseNewUsers => {
                self.filesystem.iter().for_each(|filesystem| filesystem.state().users.close())
            }
            Action::KillUsers => {
                self.filesystem.iter().for_each(|filesystem| filesystem.state().users.kill())
            }
            Action::Unmount => self.filesystem.iter().for_each(Filesystem::cancel),
            Action::NoteFailureOfMount => {
                if let Some(error) = self.filesystem.as_mut().and_then(Filesystem::take_error) {
                    self.mount_setback.note(error);
                }
            }
            Action::ForgetMount => self.filesystem = None,
        }
    }

    fn find(&mut self, system: Option<u64>) -> Found {
        self.store.find(system)
    }

    fn image(&self) -> Option<OpenImage> {
        self.store.image()
    }

    fn mishap(&self) -> Option<Mishap> {
        let is_damaged = matches!(self.store.setback.error(), Some(Error::DamagedImage(_)));
        if is_damaged { Some(Mishap::Damaged) } else { self.store.is_deleted().then_some(Mishap::Deleted) }
    }

    fn mount(&self) -> Option<Mount> {
        let filesystem = self.filesystem.as_ref()?;
        // It is read first, so that the progress of a file system that has ended is final.
        let has_ended = filesystem.has_ended();
        let mut state = filesystem.state();
        let has_users = !state.users.are_gone();
        Some(Mount {
            is_filled: state.progress.is_filled,
            was_mounted: state.progress.was_mounted,
            has_users,
            has_ended,
        })
    }

    fn begin_tenure(&mut self) -> String {
        self.measurement = Job::default();
        format!("{:032x}", rand::random::<u128>())
    }

    fn create_for_adoption(&mut self, orders: &Assignment) -> Option<u64> {
        if !self.mount_setback.may_retry() {
            return None;
        }
        let (spec, image) = (orders.spec.clone(), self.store.path());
        let bytes = self.measurement.poll(move || handover::initial_bytes(&spec, &image))?;
        self.store.create_for_adoption(bytes).map_err(|error| self.mount_setback.note(error)).ok()
    }

    fn create_for_standby(&mut self, system: u64, bytes: u64) -> Result<(), Error> {
        self.store.create_for_standby(system, bytes)
    }

    fn keep_aside(&mut self) -> Result<(), Error> {
        self.store.keep_aside()
    }

    fn discard(&mut self) -> Result<(), Error> {
        self.store.discard()
    }

    fn fail(&mut self, error: Error) {
        self.store.fail(error);
    }
}
