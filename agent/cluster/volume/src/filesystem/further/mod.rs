//! The further directories of a volume, `data.also`. Each is mounted over the host's own directory, which stays as it is.
//!
//! The volume itself says which directories it has, and all of them are mounted with it. The orders only say which ones to
//! add or to give back. So a change that was interrupted continues on any host, and never uncovers older files.

pub mod store;

use super::{
    Worker,
    handover::{Return, space_in_volume},
    mount,
    original::check_no_writer,
    owners,
};
use crate::{
    error::{Context as _, Error},
    host, say,
};
use cluster_core::{
    database::volume::orders::{Task, VolumeOrders},
    ledger::{MountState, VolumeSpec, VolumeUsage},
};
use holdfast_common::mounts;
use holdfast_mirror::{Mirror, Pass, summarize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
};
use store::Store;

/// A new directory leaves this part of the volume free, because the service continues to write.
const FREE_PART: u64 = 10;

/// For each path that the workload names, the same without symbolic links.
pub type Directories = BTreeMap<String, PathBuf>;

impl Worker {
    /// Mounts the directories that the volume has, and that aren't mounted yet. Its root must be mounted.
    pub(super) fn mount_further(&self) -> Result<(), Error> {
        let store = Store::in_root(&self.run.root());
        for path in store.list()? {
            let mounted = self.state().progress.further.clone();
            if mounted.contains_key(&path) {
                continue;
            }
            let point = self.locate(&path, &mounted)?;
            fs::create_dir_all(&point).at("create", &point)?;
            mount::attach(&store.complete(&path), &point, "", libc::MS_BIND, "")
                .at("mount the volume at", &point)?;
            say(format_args!("the volume is also mounted at {}", point.display()));
            self.state().progress.further.insert(path, point);
        }
        Ok(())
    }

    /// Symbolic links differ between hosts, so each host checks where a path leads.
    fn locate(&self, path: &str, others: &Directories) -> Result<PathBuf, Error> {
        let point = mounts::resolve(Path::new(path));
        if !point.to_str().is_some_and(VolumeSpec::is_further_path) {
            return Err(Error::LeadsToSystem { path: path.into(), target: point });
        }
        let image = mounts::resolve(&self.image);
        let mut taken = others.values().map(PathBuf::as_path).chain([self.path(), &image]);
        if let Some(other) = taken.find(|other| other.starts_with(&point) || point.starts_with(other)) {
            return Err(Error::Overlaps { path: path.into(), other: other.to_owned() });
        }
        let above = mounts::point_of(&point);
        if mounts::sources_at(&above).last().is_some_and(|source| mounts::volume::is_device(source)) {
            return Err(Error::Overlaps { path: path.into(), other: above });
        }
        Ok(point)
    }

    /// The directories that are wanted and not in the volume.
    pub(super) fn new_directories(&self, wanted: &[String]) -> Result<Directories, Error> {
        let mut all = self.state().progress.further.clone();
        let mut new = Directories::new();
        for path in wanted {
            if !all.contains_key(path) {
                let point = self.locate(path, &all)?;
                all.insert(path.clone(), point.clone());
                new.insert(path.clone(), point);
            }
        }
        Ok(new)
    }

    /// One pass. Only `finish_further` makes the copies valid.
    pub(super) fn copy_further(
        &self,
        mirror: &mut Mirror,
        pass: Pass,
        root: &File,
        new: &Directories,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        let store = Store::in_root(&host::path_of(root));
        new.iter().try_for_each(|(path, point)| {
            self.copy_or_create(mirror, pass, point, &store.unfinished(path)?, is_cancelled)
        })?;
        holdfast_common::kernel::sync_tree(root).to("sync the volume")
    }

    pub(super) fn finish_further(&self, root: &File, new: &Directories) -> Result<(), Error> {
        let root = host::path_of(root);
        // The next host must know the owners as soon as it finds the directories.
        if !new.is_empty() && !self.state().orders.has_numeric_owners {
            owners::remember_further(&root)?;
        }
        new.keys().try_for_each(|path| Store::in_root(&root).finish(path))
    }

    /// Does nothing if the volume has the directories that the orders name. A failure leaves the others as they are.
    pub(super) fn change_further(
        &self,
        root: &File,
        orders: &VolumeOrders,
        usage: VolumeUsage,
    ) -> Result<(), Error> {
        self.state().needed_bytes = None;
        Store::in_root(&host::path_of(root)).clean_up()?;
        let mut surplus = self.state().progress.further.clone();
        surplus.retain(|path, _| !orders.also.contains(path));
        // Removals come first, because a new directory may be above or below an old one.
        if !surplus.is_empty() {
            return self.remove_further(root, orders, &surplus);
        }
        let new = self.new_directories(&orders.also)?;
        let Some(first) = new.keys().next() else { return Ok(()) };
        if !orders.has_newest_directories {
            return Err(Error::DirectoryElsewhere(first.into()));
        }
        if self.has_room(root, orders, &new, usage)? { self.add_further(root, orders, &new) } else { Ok(()) }
    }

    /// Otherwise asks for a larger volume.
    fn has_room(
        &self,
        root: &File,
        orders: &VolumeOrders,
        new: &Directories,
        usage: VolumeUsage,
    ) -> Result<bool, Error> {
        let mut needed = usage.size_bytes / FREE_PART;
        for point in new.values() {
            needed += space_in_volume(summarize(&host::check_directory(point)?)?);
        }
        let free = mounts::volume::free_bytes(&host::path_of(root)).to("measure the volume")?;
        if needed <= free {
            return Ok(true);
        }
        if orders.grows_on_request {
            self.state().needed_bytes = Some(needed);
        } else if orders.allocate_bytes <= usage.size_bytes || !super::ext4::can_grow_online() {
            return Err(Error::TooSmall(usage.size_bytes + needed - free));
        }
        Ok(false)
    }

    fn add_further(&self, root: &File, orders: &VolumeOrders, new: &Directories) -> Result<(), Error> {
        let mut mirror = Mirror::default();
        let mut copy = |pass| self.copy_further(&mut mirror, pass, root, new, &|| self.is_withdrawn(orders));
        copy(Pass::Early)?;
        self.while_service_is_stopped(orders, || {
            new.values().try_for_each(|point| check_no_writer(point))?;
            copy(Pass::Last)?;
            let finished = self.finish_further(root, new);
            finished.and(self.complete_mounts())
        })
    }

    fn remove_further(&self, root: &File, orders: &VolumeOrders, surplus: &Directories) -> Result<(), Error> {
        let store = Store::in_root(&host::path_of(root));
        let mut returns = self.begin_returns(root, surplus)?;
        let is_withdrawn = || self.is_withdrawn(orders);
        returns.iter_mut().try_for_each(|one| one.copy(Pass::Early, &is_withdrawn))?;
        self.while_service_is_stopped(orders, || {
            surplus.values().try_for_each(|point| check_no_writer(point))?;
            returns.iter_mut().try_for_each(|one| one.copy(Pass::Last, &is_withdrawn))?;
            for (path, one) in surplus.keys().zip(&returns) {
                // The host has the files before the volume forgets them.
                let returned = one.finish(&self.run).and_then(|()| store.discard(path));
                self.state().progress.further.remove(path);
                if returned.is_err() {
                    return returned.and(self.complete_mounts());
                }
                say(format_args!("{path} is a plain directory again"));
            }
            Ok(())
        })
    }

    /// In the order of `directories`.
    pub(super) fn begin_returns(&self, root: &File, directories: &Directories) -> Result<Vec<Return>, Error> {
        let store = Store::in_root(&host::path_of(root));
        directories
            .iter()
            .map(|(path, point)| Return::begin(&self.run, store.complete(path), point))
            .collect()
    }

    /// Whether newer orders ask for something else.
    fn is_withdrawn(&self, orders: &VolumeOrders) -> bool {
        let state = self.state();
        state.is_cancelled || !asks_the_same(&state.orders, orders)
    }

    /// Has the service stopped. It can't start during `work`, even if the change is withdrawn meanwhile.
    fn while_service_is_stopped(
        &self,
        orders: &VolumeOrders,
        work: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.state().progress.is_copied = true;
        self.wait_until(|newest| newest.service_is_stopped || !asks_the_same(newest, orders))?;
        {
            let mut state = self.state();
            if !asks_the_same(&state.orders, orders) || !state.users.are_gone() {
                return Err(Error::Cancelled);
            }
            state.users.suspend();
        }
        let result = work();
        let mut state = self.state();
        state.progress.is_copied = false;
        result.and(state.users.admit(&self.run.users()))
    }

    /// The service must not run without a directory that the volume has. So a failure ends this role.
    fn complete_mounts(&self) -> Result<(), Error> {
        // Only a mounted directory can be the source of another mount.
        let point = self.run.root();
        let attached =
            mount::attach(&self.run.disk(), &point, "ext4", 0, "").at("mount the volume at", &point);
        let result = attached.and_then(|()| self.mount_further().and(mount::detach_at(&self.run, &point)));
        if result.is_err() {
            let mut state = self.state();
            state.users.close();
            state.progress.mount = MountState::Unmounted;
        }
        result
    }
}

fn asks_the_same(newest: &VolumeOrders, orders: &VolumeOrders) -> bool {
    newest.task == Task::Serve && newest.also == orders.also
}
