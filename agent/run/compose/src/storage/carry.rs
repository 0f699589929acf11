//! Carries the edits of an original over into the data, and undoes that if the version that brings them is rolled back.
//!
//! The services that mount the data must be stopped. Each file that is replaced is kept.

use super::{
    Storage,
    edits::EDITED,
    files::set_access,
    originals::{Edits, Original},
    sync,
};
use crate::{
    Error,
    plan::Plan,
    project::{Access, EditedOriginal, Project},
};
use holdfast_common::mounts::volume::{BYTES_PER_INODE, SpaceRequests};
use holdfast_mirror::{Context as _, marks, mirror};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// It is saved before the first file is touched, so that a crash can be undone, too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Carried {
    order: EditedOriginal,
    workload: String,
    /// Later edits may be missing.
    examined_at_ns: i64,
    /// The directory in the data with the former versions of `replaced`.
    kept_in: PathBuf,
    replaced: BTreeSet<PathBuf>,
    added: BTreeSet<PathBuf>,
    is_complete: bool,
}

impl Storage {
    /// Returns the originals whose edits were left out, because the project has moved or a service has written the same files.
    pub fn carry_edits(
        &mut self,
        project: &Project,
        workload: &str,
        node: &str,
    ) -> Result<Vec<String>, Error> {
        for (path, carried) in self.record.carried.clone() {
            if !carried.is_complete || project.edited.get(&path) != Some(&carried.order) {
                self.undo(&path, &carried)?;
            }
        }
        let mut left_out = Vec::new();
        for (path, order) in self.pending_edits(project) {
            let examined_at_ns = marks::now_ns();
            match self.find_edits(path, order, workload, node)? {
                Some((original, edits)) => {
                    let carried = self.plan_carrying(path, order, workload, examined_at_ns, edits);
                    self.carry(path, original.path(), carried)?;
                }
                None => {
                    self.record.replaced.insert(order.id.clone());
                    left_out.push(order.path.clone());
                }
            }
        }
        Ok(left_out)
    }

    /// Has a volume without `size` grow for the edits. `carry_edits` reports what can't be read.
    pub fn make_room_for_edits(&self, project: &Project, workload: &str, node: &str) {
        let pending = self.pending_edits(project).into_iter();
        let found = pending.filter_map(|(path, order)| self.find_edits(path, order, workload, node).ok()?);
        let bytes: u64 =
            found.map(|(_, edits)| edits.bytes + edits.changed.len() as u64 * BYTES_PER_INODE).sum();
        if let Some(volume) = SpaceRequests::of_mount(&self.root).filter(|_| bytes > 0) {
            volume.make_room(&self.root, bytes);
        }
    }

    /// The services are up with the edits, so these stay, and no longer count as edits of their originals.
    pub(super) fn confirm_carried(&mut self, plan: &Plan) {
        for Carried { order, workload, examined_at_ns, .. } in
            std::mem::take(&mut self.record.carried).into_values()
        {
            if order.node == plan.node {
                marks::set_copied_at(Path::new(&order.path), &workload, examined_at_ns);
            }
            self.record.replaced.insert(order.id);
        }
    }

    pub(super) fn pending_edits<'p>(&self, project: &'p Project) -> Vec<(&'p String, &'p EditedOriginal)> {
        let is_pending = |(path, order): &(&String, &EditedOriginal)| {
            !self.record.replaced.contains(&order.id)
                && self.record.carried.get(*path).is_none_or(|carried| carried.order != **order)
        };
        project.edited.iter().filter(is_pending).collect()
    }

    /// `None` if the edits can't be carried over any more.
    fn find_edits(
        &self,
        path: &str,
        order: &EditedOriginal,
        workload: &str,
        node: &str,
    ) -> Result<Option<(Original, Edits)>, Error> {
        if order.node != node {
            return Ok(None);
        }
        let Some(original) = Original::open(Path::new(&order.path), workload)? else { return Ok(None) };
        let live = self.root.join(path);
        self.check_inside(&live)?;
        let edits = original.edits(Some(&live))?;
        Ok((!edits.has_conflict).then_some((original, edits)))
    }

    fn plan_carrying(
        &self,
        path: &str,
        order: &EditedOriginal,
        workload: &str,
        examined_at_ns: i64,
        edits: Edits,
    ) -> Carried {
        let live = self.root.join(path);
        let (replaced, added) = edits.changed.into_iter().partition(|file| exists(&below(&live, file)));
        Carried {
            order: order.clone(),
            workload: workload.to_owned(),
            examined_at_ns,
            kept_in: self.free_place_for(path),
            replaced,
            added,
            is_complete: false,
        }
    }

    fn carry(&mut self, path: &str, original: &Path, carried: Carried) -> Result<(), Error> {
        self.record.carried.insert(path.to_owned(), carried.clone());
        self.save()?;
        let (live, kept, staged) =
            (self.root.join(path), self.root.join(&carried.kept_in), self.root.join("staged"));
        for file in carried.replaced.union(&carried.added) {
            mirror(&below(original, file), &staged, &|| false)?;
            create_parents(original, &live, file)?;
            if carried.replaced.contains(file) {
                move_file(&below(&live, file), &below(&kept, file))?;
            }
            move_file(&staged, &below(&live, file))?;
        }
        sync(&self.root)?;
        self.record.carried.insert(path.to_owned(), Carried { is_complete: true, ..carried });
        self.save()
    }

    /// A service may have written the carried files meanwhile, so they are kept, too. It can be repeated after a crash.
    fn undo(&mut self, path: &str, carried: &Carried) -> Result<(), Error> {
        let (live, kept) = (self.root.join(path), self.root.join(&carried.kept_in));
        let undone = self.root.join(self.free_place_for(path));
        let restorable = carried.replaced.iter().filter(|file| exists(&below(&kept, file)));
        for file in Vec::from_iter(restorable.chain(&carried.added)) {
            let target = below(&live, file);
            self.check_inside(target.parent().unwrap_or(&target))?;
            if exists(&target) {
                move_file(&target, &below(&undone, file))?;
            }
            if carried.replaced.contains(file) {
                move_file(&below(&kept, file), &target)?;
            }
        }
        sync(&self.root)?;
        self.record.carried.remove(path);
        self.save()
    }

    /// The first `edited/PATH.kept-N` that neither exists nor is reserved.
    fn free_place_for(&self, path: &str) -> PathBuf {
        let is_free = |place: &PathBuf| {
            !exists(&self.root.join(place))
                && self.record.carried.values().all(|carried| carried.kept_in != *place)
        };
        let mut candidates = (1_u64..).map(|number| PathBuf::from(format!("{EDITED}/{path}.kept-{number}")));
        candidates.find(is_free).expect("some name is free")
    }
}

/// Unlike `join`, it adds no slash for the empty path.
fn below(top: &Path, path: &Path) -> PathBuf {
    top.iter().chain(path).collect()
}

fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

fn move_file(from: &Path, to: &Path) -> Result<(), Error> {
    Ok(to
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::rename(from, to))
        .at("rename", from)?)
}

/// New directories get the owners and modes that they have in the original.
fn create_parents(original: &Path, live: &Path, file: &Path) -> Result<(), Error> {
    for directory in Vec::from_iter(file.ancestors().skip(1)).into_iter().rev() {
        let (source, target) = (below(original, directory), below(live, directory));
        if !exists(&target) {
            let about = fs::metadata(&source).at("read", &source)?;
            let access = Access { mode: about.mode(), user: about.uid(), group: about.gid() };
            fs::create_dir_all(&target).and_then(|()| set_access(&target, access)).at("create", &target)?;
        }
    }
    Ok(())
}
