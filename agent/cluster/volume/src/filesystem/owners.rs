//! Keeps the service the owner of its files on a host where its user or group has another number.
//!
//! The volume has a record, outside of the service's directory, of the names and the numbers that are in use.

use super::DATA;
use crate::{
    error::{Context as _, Error, if_exists},
    say,
};
use holdfast_common::{
    files,
    user::{self, User},
};
use holdfast_mirror::Entry;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::{MetadataExt as _, chown},
    path::Path,
};

/// The number is the version of the format.
const RECORD: &str = "owners-1.json";
/// If root owns the directory, this many of its entries are searched for another owner.
const SEARCHED_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    user: Option<Owner>,
    group: Option<Owner>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Owner {
    name: String,
    /// More than one while the files are being changed.
    numbers: BTreeSet<u32>,
}

/// Records who owns the directory, or else the first of its entries that root doesn't own.
pub fn remember(root: &Path) -> Result<(), Error> {
    let data = root.join(DATA);
    let entries = fs::read_dir(&data)
        .to("list the volume")?
        .take(SEARCHED_MAX)
        .filter_map(|entry| entry.ok()?.metadata().ok());
    let found: Vec<fs::Metadata> = fs::metadata(&data).into_iter().chain(entries).collect();
    let known = read(root)?;
    let record = Record {
        user: identify(&known.user, found.iter().map(fs::Metadata::uid), |uid| Some(User::of(uid)?.name)),
        group: identify(&known.group, found.iter().map(fs::Metadata::gid), user::group_name),
    };
    if record == known { Ok(()) } else { write(root, &record) }
}

/// A known number keeps its name: on a host that lacks the user, it may belong to somebody else.
fn identify(
    known: &Option<Owner>,
    mut numbers: impl Iterator<Item = u32>,
    name_of: fn(u32) -> Option<String>,
) -> Option<Owner> {
    let number = numbers.find(|number| *number != 0)?;
    let same = known.clone().filter(|known| known.numbers.contains(&number));
    same.or_else(|| Some(Owner { name: name_of(number)?, numbers: [number].into() }))
}

/// Gives the files this host's numbers. If that is interrupted, any host can continue it.
pub fn adapt(root: &Path) -> Result<(), Error> {
    let mut record = read(root)?;
    let uid = add_own_number(&mut record.user, |name| Some(User::find(name)?.uid));
    let gid = add_own_number(&mut record.group, user::find_group);
    if uid.is_none() && gid.is_none() {
        return Ok(());
    }
    say("the service's user or group has another number on this host: changing the owner of its files");
    write(root, &record)?;
    let has =
        |owner: &Option<Owner>, number| owner.as_ref().is_some_and(|owner| owner.numbers.contains(&number));
    let mut change = |entry: &Entry| {
        let about = &entry.metadata;
        let (uid, gid) =
            (uid.filter(|_| has(&record.user, about.uid())), gid.filter(|_| has(&record.group, about.gid())));
        change_owner(entry, uid, gid).at("change the owner of", &entry.shown)
    };
    let top = Entry::existing(&root.join(DATA))?;
    change(&top)?;
    top.visit(&mut change)?;
    for (owner, number) in record.user.as_mut().zip(uid).into_iter().chain(record.group.as_mut().zip(gid)) {
        owner.numbers = [number].into();
    }
    // The journal keeps this change behind those of the files.
    write(root, &record)
}

/// Returns this host's number, if some files may have another one.
fn add_own_number(owner: &mut Option<Owner>, number_of: fn(&str) -> Option<u32>) -> Option<u32> {
    let owner = owner.as_mut()?;
    let own = number_of(&owner.name).filter(|own| *own != 0)?;
    owner.numbers.insert(own);
    (owner.numbers.len() > 1).then_some(own)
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

fn read(root: &Path) -> Result<Record, Error> {
    let text = if_exists(fs::read(root.join(RECORD))).to("read the owners of the volume")?;
    text.map_or(Ok(Record::default()), |text| {
        serde_json::from_slice(&text).to("read the owners of the volume")
    })
}

fn write(root: &Path, record: &Record) -> Result<(), Error> {
    let text = serde_json::to_vec(record).expect("texts and numbers become JSON");
    files::replace(&root.join(RECORD), &[&text])
        .map_err(io::Error::other)
        .to("record the owners of the volume")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn an_interrupted_change_of_owners_is_finished_and_spares_other_users() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join(DATA);
        for (name, uid) in [("", 7_001), ("changed", 7_002), ("other", 7_003)] {
            fs::create_dir(data.join(name)).unwrap();
            chown(data.join(name), Some(uid), None).unwrap();
        }
        std::os::unix::fs::symlink("other", data.join("link")).unwrap();
        std::os::unix::fs::lchown(data.join("link"), Some(7_001), None).unwrap();
        fs::write(
            root.path().join(RECORD),
            r#"{"user":{"name":"nobody","numbers":[7001,7002]},"group":null}"#,
        )
        .unwrap();

        adapt(root.path()).unwrap();
        let nobody = User::find("nobody").unwrap().uid;
        let owners =
            ["", "changed", "link", "other"].map(|name| fs::symlink_metadata(data.join(name)).unwrap().uid());
        assert_eq!(owners, [nobody, nobody, nobody, 7_003]);
        assert_eq!(read(root.path()).unwrap().user.unwrap().numbers, [nobody].into());
    }
}
