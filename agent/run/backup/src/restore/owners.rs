//! The owners of restored files. restic restores their numbers, but packages number their users differently on each host.
//!
//! So a snapshot has the names in its tags: `owners=1` (the version of this format), `user=NUMBER:NAME` and
//! `group=NUMBER:NAME`. A restore changes each number to the one that the name has on this host.

use super::acl::{Acl, read_attribute};
use crate::{
    DataError, Settings, Snapshot,
    directory::{
        access::Access,
        walk::{Entry, walk},
    },
    output,
    restic::{Restic, process::Job},
};
use cluster_core::text::ToText;
use holdfast_common::user::{User, find_group, group_name};
use rustix::fs::{XattrFlags, lsetxattr};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::{MetadataExt as _, lchown},
    path::Path,
};

const VERSION_TAG: &str = "owners=1";
/// The most users and groups that a snapshot names. Those of packages have the lowest numbers, and come first.
const NAMES_MAX: usize = 256;
const CAPABILITIES: &str = "security.capability";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    User,
    Group,
}

impl Kind {
    const ALL: [Self; 2] = [Self::User, Self::Group];

    const fn word(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
        }
    }

    fn number_of(self, name: &str) -> Option<u32> {
        match self {
            Self::User => User::find(name).map(|user| user.uid),
            Self::Group => find_group(name),
        }
    }

    /// The user or the group in the workload's file.
    fn of_workload(self, settings: &Settings) -> Option<&str> {
        match self {
            Self::User => settings.user.as_deref(),
            Self::Group => settings.group.as_deref(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    pub number: u32,
    pub kind: Kind,
}

impl Id {
    const fn pair(uid: u32, gid: u32) -> [Self; 2] {
        [Self { number: uid, kind: Kind::User }, Self { number: gid, kind: Kind::Group }]
    }

    fn name(self) -> Option<String> {
        match self.kind {
            Kind::User => User::of(self.number).map(|user| user.name),
            Kind::Group => group_name(self.number),
        }
    }
}

/// The names that the owners of a snapshot's files have on the host that wrote it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Names(BTreeMap<Id, String>);

impl Names {
    /// `original` is what a replaced copy had before it was given to root.
    pub fn in_directory(settings: &Settings, directory: &Path, original: Option<Access>) -> Self {
        if settings.numeric_owners {
            return Self::default();
        }
        let mut ids: BTreeSet<Id> =
            original.iter().flat_map(|access| Id::pair(access.uid, access.gid)).collect();
        // Files vanish in a live directory, and restic reports those that can't be read.
        for entry in walk(directory).flatten() {
            ids.extend(Id::pair(entry.metadata.uid(), entry.metadata.gid()));
            for acl in Acl::all_of(&entry) {
                ids.extend(acl.ids());
            }
        }
        let others = ids.into_iter().filter(|id| id.number != 0).take(NAMES_MAX);
        let mut names: BTreeMap<Id, String> = others.filter_map(|id| Some((id, id.name()?))).collect();
        // A number may have several names, and the service runs under this one.
        for kind in Kind::ALL {
            if let Some(name) = kind.of_workload(settings)
                && let Some(number) = kind.number_of(name)
            {
                names.insert(Id { number, kind }, name.to_owned());
            }
        }
        Self(names)
    }

    pub fn tags(&self) -> Vec<String> {
        let storable = self.0.iter().filter(|(_, name)| !name.contains(','));
        let tags = storable.map(|(id, name)| format!("{}={}:{name}", id.kind.word(), id.number));
        [VERSION_TAG.to_owned()].into_iter().chain(tags).collect()
    }

    /// `None` for a snapshot that a person or an older release wrote.
    pub fn from_tags(tags: &[String]) -> Option<Self> {
        let parse = |tag: &String| {
            let (word, value) = tag.split_once('=')?;
            let kind = Kind::ALL.into_iter().find(|kind| kind.word() == word)?;
            let (number, name) = value.split_once(':')?;
            Some((Id { number: number.parse().ok()?, kind }, name.to_owned()))
        };
        tags.iter().any(|tag| tag == VERSION_TAG).then(|| Self(tags.iter().filter_map(parse).collect()))
    }

    /// For a snapshot without the tags. restic has the names of all owners, but needs a call for each directory. So only
    /// those of the top directory are read.
    fn of_top_directory(restic: &Restic<'_>, snapshot: &Snapshot) -> Result<Self, DataError> {
        #[derive(Deserialize)]
        struct Tree {
            nodes: Vec<Node>,
        }
        #[derive(Deserialize)]
        struct Node {
            uid: u32,
            gid: u32,
            user: Option<String>,
            group: Option<String>,
        }
        let action = "restoring a snapshot of";
        let args = ["cat", "blob", "--no-lock", &snapshot.content.tree].map(Into::into).into();
        let json = restic.run(Job { action, args, ..Job::default() })?;
        let tree: Tree = serde_json::from_slice(&json).map_err(|error| DataError::Failed {
            action,
            repository: restic.repository.to_text(),
            cause: error.to_string(),
        })?;
        let owners = tree
            .nodes
            .into_iter()
            .flat_map(|node| Id::pair(node.uid, node.gid).into_iter().zip([node.user, node.group]));
        Ok(Self(owners.filter_map(|(id, name)| Some((id, name?))).collect()))
    }

    /// The numbers on this host, where they differ.
    fn changed_numbers(&self, settings: &Settings) -> BTreeMap<Id, u32> {
        let mut changed = BTreeMap::new();
        for (id, name) in &self.0 {
            let (word, old) = (id.kind.word(), id.number);
            let is_configured_by_number =
                id.kind.of_workload(settings).is_some_and(|own| own.parse() == Ok(old));
            if old == 0 || is_configured_by_number {
                continue;
            }
            match id.kind.number_of(name) {
                None => output::print(&format!(
                    "this host has no {word} {name}, so its files keep the number {old}"
                )),
                Some(new) if new == old => {}
                Some(new) => {
                    output::print(&format!(
                        "the files of the {word} {name} change from the number {old} to {new}"
                    ));
                    changed.insert(*id, new);
                }
            }
        }
        changed
    }
}

/// Gives the files below `roots`, which were restored from the snapshot, to the users and groups of the same names.
pub(crate) fn match_names(
    restic: &Restic<'_>,
    snapshot: &Snapshot,
    roots: &[&Path],
) -> Result<(), DataError> {
    // Without root, all restored files belong to the agent's user.
    if restic.settings.numeric_owners || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let changed = match &snapshot.content.owners {
        Some(names) => names.changed_numbers(restic.settings),
        None => Names::of_top_directory(restic, snapshot)?.changed_numbers(restic.settings),
    };
    if changed.is_empty() {
        return Ok(());
    }
    let new_number = |id: Id| changed.get(&id).copied().unwrap_or(id.number);
    for root in roots {
        renumber(root, new_number).map_err(DataError::io("change the owner of", root))?;
    }
    Ok(())
}

fn renumber(root: &Path, new_number: impl Fn(Id) -> u32 + Copy) -> io::Result<()> {
    let mut linked_inodes = BTreeSet::new();
    for entry in walk(root) {
        let entry = entry?;
        let metadata = &entry.metadata;
        // Two users may have swapped their numbers, so a file with several names must change only once.
        if !metadata.is_dir() && metadata.nlink() > 1 && !linked_inodes.insert(metadata.ino()) {
            continue;
        }
        let [uid, gid] = Id::pair(metadata.uid(), metadata.gid()).map(new_number);
        change_owner(&entry, uid, gid)?;
        Acl::all_of(&entry).try_for_each(|acl| acl.renumber(&entry.path, new_number))?;
    }
    Ok(())
}

/// Keeps the set-user-id and set-group-id bits and the capabilities, which the kernel clears at a change of the owner.
pub(crate) fn change_owner(Entry { path, metadata }: &Entry, uid: u32, gid: u32) -> io::Result<()> {
    if metadata.uid() == uid && metadata.gid() == gid {
        return Ok(());
    }
    let capabilities = read_attribute(path, CAPABILITIES);
    lchown(path, Some(uid), Some(gid))?;
    if metadata.is_file() {
        fs::set_permissions(path, metadata.permissions())?;
    }
    if let Some(capabilities) = capabilities {
        lsetxattr(path, CAPABILITIES, &capabilities, XattrFlags::empty())?;
    }
    Ok(())
}
