//! Keeps users and groups the owners of their files on a host where they have other numbers.
//!
//! `record` stores the names and the numbers that are in use, and `table` decides which numbers change.

mod record;
mod table;
#[cfg(test)]
mod tests;

use super::{DATA, further::store};
use crate::{
    error::{Context as _, Error},
    say,
};
use holdfast_common::user::{self, User};
use holdfast_mirror::Entry;
use record::Record;
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::{MetadataExt as _, chown},
    path::Path,
};
use table::Changes;

/// Between two searches through all files, only this many entries of the top directory are looked at.
const SEARCHED_MAX: usize = 64;
/// The directories in the root that have the service's files.
const TREES: [&str; 2] = [DATA, store::DIRECTORY];

/// The owners of some files.
#[derive(Default)]
pub struct Numbers {
    users: BTreeSet<u32>,
    groups: BTreeSet<u32>,
}

impl Numbers {
    pub fn of_all_files(root: &Path, is_cancelled: &dyn Fn() -> bool) -> Result<Self, Error> {
        Self::of(root, &TREES, is_cancelled)
    }

    fn of(root: &Path, trees: &[&str], is_cancelled: &dyn Fn() -> bool) -> Result<Self, Error> {
        let mut numbers = Self::default();
        visit(root, trees, &mut |entry| {
            numbers.users.insert(entry.metadata.uid());
            numbers.groups.insert(entry.metadata.gid());
            if is_cancelled() { Err(Error::Cancelled) } else { Ok(()) }
        })?;
        Ok(numbers)
    }
}

/// The user database of a host.
struct Accounts {
    user_named: fn(&str) -> Option<u32>,
    group_named: fn(&str) -> Option<u32>,
}

/// Records the owners of the directory and of its first entries, and those in `all`.
pub fn remember(root: &Path, all: Option<Numbers>) -> Result<(), Error> {
    let is_complete = all.is_some();
    record_owners(root, all.unwrap_or_default(), is_complete)
}

/// Records the owners of all files in the further directories.
pub fn remember_further(root: &Path) -> Result<(), Error> {
    record_owners(root, Numbers::of(root, &[store::DIRECTORY], &|| false)?, false)
}

/// `is_complete`: no file has an owner that `all` lacks.
fn record_owners(root: &Path, all: Numbers, is_complete: bool) -> Result<(), Error> {
    let data = root.join(DATA);
    let entries = fs::read_dir(&data).to("list the volume")?.take(SEARCHED_MAX);
    let entries = entries.filter_map(|entry| entry.ok()?.metadata().ok());
    let top: Vec<fs::Metadata> = fs::metadata(&data).into_iter().chain(entries).collect();
    let users: Vec<u32> = top.iter().map(fs::Metadata::uid).chain(all.users).collect();
    let groups: Vec<u32> = top.iter().map(fs::Metadata::gid).chain(all.groups).collect();
    let known = Record::read(root)?;
    let mut record = known.clone();
    if is_complete {
        record.users.forget_others(&users);
        record.groups.forget_others(&groups);
    }
    record.users.learn(&users, |uid| Some(User::of(uid)?.name));
    record.groups.learn(&groups, user::group_name);
    if record == known { Ok(()) } else { record.write(root) }
}

/// Gives the files this host's numbers. If that is interrupted, any host can continue it.
pub fn adapt(root: &Path) -> Result<(), Error> {
    adapt_to(
        root,
        &Accounts { user_named: |name| Some(User::find(name)?.uid), group_named: user::find_group },
    )
}

fn adapt_to(root: &Path, accounts: &Accounts) -> Result<(), Error> {
    let mut record = Record::read(root)?;
    let mut users = record.users.targets(accounts.user_named);
    let mut groups = record.groups.targets(accounts.group_named);
    if users.is_empty() && groups.is_empty() {
        return Ok(());
    }
    say("users or groups have other numbers on this host: changing the owners of their files");
    let in_use = Numbers::of_all_files(root, &|| false)?;
    // Otherwise two owners would share a number for a while, and could never be told apart again.
    let users_aside = record.users.make_room(&users, &in_use.users);
    let groups_aside = record.groups.make_room(&groups, &in_use.groups);
    carry_out(root, &mut record, &users_aside, &groups_aside)?;
    users = record.users.targets(accounts.user_named);
    groups = record.groups.targets(accounts.group_named);
    carry_out(root, &mut record, &users, &groups)
}

fn carry_out(root: &Path, record: &mut Record, users: &Changes, groups: &Changes) -> Result<(), Error> {
    if users.is_empty() && groups.is_empty() {
        return Ok(());
    }
    let (new_uids, new_gids) = (record.users.begin(users), record.groups.begin(groups));
    record.write(root)?;
    visit(root, &TREES, &mut |entry| {
        let (uid, gid) = (new_uids.get(&entry.metadata.uid()), new_gids.get(&entry.metadata.gid()));
        change_owner(entry, uid.copied(), gid.copied()).at("change the owner of", &entry.shown)
    })?;
    record.users.finish(users);
    record.groups.finish(groups);
    record.write(root)
}

fn visit(
    root: &Path,
    trees: &[&str],
    visitor: &mut impl FnMut(&Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    for tree in trees {
        if let Some(top) = Entry::open(&root.join(tree))? {
            visitor(&top)?;
            top.visit(visitor)?;
        }
    }
    Ok(())
}

fn change_owner(entry: &Entry, uid: Option<u32>, gid: Option<u32>) -> io::Result<()> {
    if uid.is_none() && gid.is_none() {
        return Ok(());
    }
    chown(entry.path(), uid, gid)?;
    if entry.metadata.mode() & (libc::S_ISUID | libc::S_ISGID) != 0 {
        fs::set_permissions(entry.path(), entry.metadata.permissions())?;
    }
    Ok(())
}
