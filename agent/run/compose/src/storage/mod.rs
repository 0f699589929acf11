//! The data directory of a project: what is copied in, what the containers mount, and the record of both.
//!
//! Everything here blocks. Nothing that a service has written is ever deleted.

mod carry;
mod edits;
mod files;
mod imports;
mod last_use;
mod loans;
mod migrate;
pub mod originals;
mod outdated;
mod replacement;
mod restored;
mod succession;
#[cfg(test)]
mod tests;

pub use edits::Edit;
pub use imports::{keep_aside, space_for};
pub use outdated::given_back_on;

use crate::{
    Error,
    plan::Plan,
    project::{Import, MountKind, Project, Source, decode_versioned, is_within},
};
use holdfast_mirror::{Context as _, Mirror, if_exists};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

pub const RECORD: &str = "holdfast.json";
const VERSION: u32 = 1;

/// It moves with the data. Every later release must read this format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    version: u32,
    /// The paths that a service has had. Nothing is copied into them any more.
    used: BTreeSet<String>,
    /// The values of `Import::ids`, `Decision::id` and `EditedOriginal::id` that were carried out.
    replaced: BTreeSet<String>,
    /// The paths that have an incomplete copy.
    copying: BTreeSet<String>,
    /// The data that an import replaces, by its paths, until a service gets the copy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    replacing: BTreeMap<String, replacement::Replacement>,
    /// For each volume that is still empty, the ids of the images that had no files for it.
    empty: BTreeMap<String, BTreeSet<String>>,
    files: BTreeMap<String, files::Written>,
    /// The paths of hosts that the project has mounted. One that is missing isn't created again.
    host_paths: BTreeSet<String>,
    /// The digest that a name without a recorded image had at its first start.
    digests: BTreeMap<String, String>,
    adoption: Adoption,
    /// Release 0.3 has recorded none.
    #[serde(skip_serializing_if = "last_use::LastUse::is_unknown")]
    last_use: last_use::LastUse,
    /// The use by a version that has started, and that replaces `last_use` once it is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    on_trial: Option<last_use::LastUse>,
    /// Where a give-back has put the anonymous volumes. `docker compose down` leaves them behind without any other reference.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    returned: BTreeMap<String, Import>,
    /// The paths in `used` for which a give-back had no destination. Their sources are still outdated.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    not_given_back: BTreeSet<String>,
    /// The paths that still have the files from before a give-back, although the project was adopted again.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    outdated: BTreeSet<String>,
    /// A checksum of the imports and the choice of the last version whose services were up.
    #[serde(skip_serializing_if = "Option::is_none")]
    carried_out: Option<String>,
    /// The read-only mounts that were written to the data, by their places in it. Release 0.3 has recorded none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    read_only: BTreeMap<PathBuf, edits::Tree>,
    /// The edits of originals that can still be undone, by their paths in the data. Release 0.3 has carried none over.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    carried: BTreeMap<String, carry::Carried>,
    /// The sources that the last version has borrowed, each with its lender. Release 0.3 has borrowed none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    borrowed: Vec<(Source, String)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Adoption {
    #[default]
    None,
    /// Each attempt stops the original, so the version with this checksum isn't tried again.
    Failed {
        version: String,
        why: String,
    },
    /// By the workload with this `Project::id`.
    Done {
        id: String,
    },
    GivenBack {
        id: String,
        node: String,
    },
}

/// A volume that gets the files of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    pub path: String,
    pub directory: PathBuf,
    pub image_id: String,
    /// In the image.
    pub target: String,
}

#[derive(Clone, Debug)]
pub struct Storage {
    root: PathBuf,
    record: Record,
    saved: Record,
    /// The copy of each edited read-only file. Further edits of the file replace that copy, so that copies don't pile up.
    edit_copies: BTreeMap<PathBuf, PathBuf>,
    /// Knows the early passes of the incomplete copies.
    mirror: Mirror,
}

fn read_record(root: &Path) -> Result<Record, Error> {
    let path = root.join(RECORD);
    match if_exists(fs::read(&path)).at("read", &path)? {
        Some(bytes) => decode_versioned(&path.display().to_string(), &bytes, VERSION),
        None => Ok(Record { version: VERSION, ..Record::default() }),
    }
}

impl Storage {
    pub fn open(root: &Path) -> Result<Self, Error> {
        // As below the engine's own directory, users of the host get at no file.
        fs::create_dir_all(root).at("create", root)?;
        fs::set_permissions(root, Permissions::from_mode(0o700)).at("protect", root)?;
        let root = root.canonicalize().at("read", root)?;
        let record = read_record(&root)?;
        Ok(Self {
            root,
            saved: record.clone(),
            record,
            edit_copies: BTreeMap::new(),
            mirror: Mirror::default(),
        })
    }

    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn record_path(&self) -> PathBuf {
        self.root.join(RECORD)
    }

    fn save(&mut self) -> Result<(), Error> {
        if self.record == self.saved {
            return Ok(());
        }
        let (path, bytes) =
            (self.record_path(), serde_json::to_vec_pretty(&self.record).expect("all keys are strings"));
        holdfast_common::files::replace(&path, &[&bytes]).map_err(io::Error::other).at("write", &path)?;
        self.saved = self.record.clone();
        Ok(())
    }

    #[must_use]
    pub fn digest_of(&self, image: &str) -> Option<String> {
        self.record.digests.get(image).cloned()
    }

    pub fn note_digest(&mut self, image: &str, digest: String) {
        self.record.digests.entry(image.to_owned()).or_insert(digest);
    }

    /// Creates a missing path of the host as the engine would, unless the project has had it on any host before.
    pub fn provide_host_paths(&mut self, project: &Project) -> Result<(), Error> {
        // A parent that the host lacks mustn't come into being with a mount point in it.
        for path in project.host_paths.difference(&project.created_paths) {
            let is_new = self.record.host_paths.insert(path.clone());
            match Path::new(path).exists() {
                true => {}
                false if is_new => fs::create_dir_all(path).at("create", Path::new(path))?,
                false => return Err(Error::HostPathMissing(path.clone())),
            }
        }
        for path in project.created_paths.iter().map(Path::new).filter(|path| !path.exists()) {
            fs::create_dir_all(path).at("create", path)?;
        }
        project
            .loans
            .values()
            .try_for_each(|loan| loans::check_mounted(loan).and_then(|()| loans::provide(loan)))
    }

    /// Provides what these services mount. Returns those that start with an empty volume or directory.
    pub fn provide_mounts(
        &mut self,
        plan: &Plan,
        services: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        self.clear_outdated_places(plan)?;
        let mut fresh = BTreeSet::new();
        for (name, service) in plan.services.iter().filter(|(name, _)| services.contains(*name)) {
            for placed in service.mounts.values() {
                let path = &placed.mount.path;
                match placed.mount.kind {
                    MountKind::ReadOnlyFiles => {
                        files::write_tree(&plan.version, path, &placed.source)?;
                        self.record_tree(&plan.version, path, &placed.source);
                    }
                    MountKind::WritableFile => self.provide_writable_file(&plan.version, path)?,
                    MountKind::Data | MountKind::Volume => {
                        self.check_inside(&placed.source)?;
                        if !placed.source.exists() {
                            self.create_directory(&placed.source, &plan.version.project)?;
                        }
                        if !self.was_used(path) && is_empty(&placed.source)? {
                            fresh.insert(name.clone());
                        }
                    }
                }
            }
        }
        Ok(fresh)
    }

    /// A service that doesn't run as root can write only if the directory has the owner of its source.
    fn create_directory(&self, directory: &Path, project: &Project) -> Result<(), Error> {
        let mut sources = project.empty_sources.iter().map(|(path, access)| (self.root.join(path), access));
        let new = sources.find(|(place, _)| directory.starts_with(place) && !place.exists());
        fs::create_dir_all(directory).at("create", directory)?;
        if let Some((place, access)) = new {
            files::set_access(&place, *access).at("set the owner and mode of", &place)?;
        }
        Ok(())
    }

    /// The volumes of these services that may get the files of their images, in the order of the services' starts.
    #[must_use]
    pub fn seeds(&self, plan: &Plan, services: &BTreeSet<String>) -> Vec<Seed> {
        let names =
            plan.version.project.start_order().into_iter().flatten().filter(|name| services.contains(*name));
        let mut seeds = Vec::new();
        for service in names.map(|name| &plan.services[name]) {
            for (target, placed) in &service.mounts {
                let (path, image_id) = (placed.mount.path.clone(), service.image_id.clone());
                let was_tried = self.record.empty.get(&path).is_some_and(|images| images.contains(&image_id));
                if placed.mount.kind == MountKind::Volume && placed.mount.subpath.is_none() && !was_tried {
                    seeds.push(Seed {
                        path,
                        directory: placed.source.clone(),
                        image_id,
                        target: target.clone(),
                    });
                }
            }
        }
        seeds
    }

    /// Returns the directory that the engine should fill, unless the volume has files by now. A volume that no service has
    /// had yet is filled beside its place, so that a crash leaves no part of the files there.
    pub fn begin_seed(&self, seed: &Seed) -> Result<Option<PathBuf>, Error> {
        if !is_empty(&seed.directory)? {
            return Ok(None);
        }
        if self.was_used(&seed.path) {
            return Ok(Some(seed.directory.clone()));
        }
        let staging = self.root.join("seed");
        if_exists(fs::remove_dir_all(&staging)).at("remove", &staging)?;
        fs::create_dir(&staging).at("create", &staging)?;
        Ok(Some(staging))
    }

    pub fn finish_seed(&mut self, seed: &Seed, filled: &Path) -> Result<(), Error> {
        if filled != seed.directory {
            sync(filled)?;
            fs::rename(filled, &seed.directory).at("rename", filled)?;
        }
        if is_empty(&seed.directory)? {
            self.record.empty.entry(seed.path.clone()).or_default().insert(seed.image_id.clone());
        } else {
            self.record.empty.remove(&seed.path);
        }
        Ok(())
    }

    /// Records that the containers of the plan may write from now on. Must come before any of them starts.
    pub fn commit(&mut self, plan: &Plan) -> Result<(), Error> {
        self.record.used.extend(plan.data_paths().cloned());
        let project = &plan.version.project;
        self.record.used.extend(project.imports.keys().cloned());
        self.record.replaced.extend(project.imports.values().flat_map(Import::ids));
        self.finish_copies()?;
        self.record.returned.clear();
        self.record.replacing.clear();
        self.forget_begun_give_back()?;
        self.mirror = Mirror::default();
        self.begin_use(plan);
        self.note_loans(project);
        if project.original.is_some() {
            self.record.adoption = Adoption::Done { id: project.id.clone() };
        }
        self.save()
    }

    fn was_used(&self, path: &str) -> bool {
        self.record.used.iter().any(|used| is_within(path, used))
    }

    fn check_inside(&self, path: &Path) -> Result<(), Error> {
        check_below(&self.root, path)
    }
}

/// A service may have replaced a directory by a link to the host's files. `root` has no symbolic links.
fn check_below(root: &Path, path: &Path) -> Result<(), Error> {
    let existing = path.ancestors().find(|ancestor| fs::symlink_metadata(ancestor).is_ok()).unwrap_or(path);
    let is_inside = existing.canonicalize().is_ok_and(|real| real.starts_with(root))
        && path.components().all(|part| part != std::path::Component::ParentDir);
    if is_inside {
        return Ok(());
    }
    Ok(Err(io::Error::other("it leads out of the project's data")).at("mount", path)?)
}

/// Makes a file or a tree durable.
pub fn sync(path: &Path) -> Result<(), Error> {
    let synced = match path.is_dir() {
        true => File::open(path).and_then(|directory| holdfast_common::kernel::sync_tree(&directory)),
        false if path.is_file() => File::open(path).and_then(|file| file.sync_all()),
        false => Ok(()),
    };
    Ok(synced.at("sync", path)?)
}

/// A file isn't empty, and a missing directory is.
pub fn is_empty(path: &Path) -> Result<bool, Error> {
    if path.exists() && !path.is_dir() {
        return Ok(false);
    }
    Ok(if_exists(fs::read_dir(path)).at("list", path)?.is_none_or(|mut entries| entries.next().is_none()))
}
