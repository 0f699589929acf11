//! Puts the data of the version that is to run into its `path`, as root, before a server starts. Each step is one rename,
//! and a repetition after a crash continues with the next one.

use super::{Fault, NEEDS_STATISTICS};
use crate::{
    postgresql::{
        copy_file::CopyFile,
        error::{Error, Result},
        files::{GENERATION, KEPT, UNFINISHED, refuse_other_server},
        host::{USER, create_for},
    },
    say,
};
use cluster_core::{
    database::upgrade::UpgradeOrders,
    ledger::{UpgradeStage, VersionPlace},
};
use holdfast_common::{clock, files, user::User};
use std::{
    fs,
    path::{Path, PathBuf},
};

fn aside(place: &VersionPlace) -> PathBuf {
    format!("{}.holdfast", place.path).into()
}

/// Where the converted data is made.
pub fn staging(orders: &UpgradeOrders) -> PathBuf {
    aside(&orders.from).join(format!("upgrade-{}", orders.order))
}

/// What an upgrade that has ended leaves to remove.
pub fn needless(orders: &UpgradeOrders) -> PathBuf {
    if orders.stage == UpgradeStage::Finished { orders.from.way_back().into() } else { staging(orders) }
}

fn has_its_version(place: &VersionPlace) -> bool {
    let version = fs::read_to_string(Path::new(&place.path).join("PG_VERSION"));
    version.is_ok_and(|version| version.trim() == place.version.to_string())
}

/// Another database may have got the old path after the upgrade.
fn has_data_of(workload: &str, place: &VersionPlace) -> Result<bool> {
    Ok(has_its_version(place)
        && CopyFile::read(Path::new(&place.path))?.is_some_and(|file| file.workload == workload))
}

pub fn is_empty(dir: &Path) -> bool {
    !dir.exists() || dir.read_dir().is_ok_and(|mut entries| entries.next().is_none())
}

/// The target doesn't exist, or is empty.
fn rename(from: &Path, to: &Path) -> Result<()> {
    refuse_other_server(from)?;
    fs::rename(from, to).map_err(Error::file(to))?;
    files::sync_parent(from)?;
    Ok(files::sync_parent(to)?)
}

fn keep_for_good(dir: &Path, orders: &UpgradeOrders) -> Result<()> {
    if is_empty(dir) {
        return Ok(());
    }
    let kept = aside(&orders.from).join(format!("{KEPT}{}", clock::wall().0));
    say(&format!("the data of {} is kept in {}", dir.display(), kept.display()));
    rename(dir, &kept)
}

pub fn arrange(workload: &str, orders: &UpgradeOrders) -> Result<()> {
    let create = |dir: &Path| {
        create_for(&User::find(USER).ok_or(Error::NoUser)?, dir, 0o700).map_err(Error::file(dir))
    };
    match orders.stage {
        UpgradeStage::Checking | UpgradeStage::Converting => Ok(()),
        UpgradeStage::Converted | UpgradeStage::Returning | UpgradeStage::Finished => {
            go_forward(workload, orders, create)
        }
        UpgradeStage::Abandoned => go_back(workload, orders),
    }
}

fn go_forward(workload: &str, orders: &UpgradeOrders, create: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let (old, new, way_back) =
        (Path::new(&orders.from.path), Path::new(&orders.to.path), PathBuf::from(orders.from.way_back()));
    if has_data_of(workload, &orders.from)? || (old == new && has_its_version(&orders.from)) {
        keep_for_good(&way_back, orders)?;
        rename(old, &way_back)?;
    }
    let converted = staging(orders);
    if orders.is_converter && converted.join(GENERATION).exists() && is_empty(new) {
        create(new)?;
        create(&aside(&orders.to))?;
        files::replace(&aside(&orders.to).join(NEEDS_STATISTICS), &[])?;
        rename(&converted, new)?;
    }
    Ok(())
}

fn go_back(workload: &str, orders: &UpgradeOrders) -> Result<()> {
    let (old, way_back) = (Path::new(&orders.from.path), PathBuf::from(orders.from.way_back()));
    if !way_back.exists() || has_data_of(workload, &orders.from)? {
        return Ok(());
    }
    if orders.from.path != orders.to.path && !is_empty(old) {
        return Err(Fault::OldPathInUse(old.to_owned()).into());
    }
    keep_for_good(Path::new(&orders.to.path), orders)?;
    let _absent = fs::remove_dir_all(aside(&orders.to).join("copy"));
    files::remove(&aside(&orders.to).join(UNFINISHED))?;
    rename(&way_back, old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgresql::wal::names_in;

    fn create(dir: &Path) -> Result<()> {
        fs::create_dir_all(dir).map_err(Error::file(dir))
    }

    fn converted(root: &Path, new_path: &str, is_converter: bool) -> UpgradeOrders {
        let place =
            |version, path: &str| VersionPlace { version, path: root.join(path).display().to_string() };
        let (from, to) = (place(15, "15/db"), place(18, new_path));
        let orders = UpgradeOrders { order: 9, from, to, stage: UpgradeStage::Converted, is_converter };
        write_data(Path::new(&orders.from.path), 15, "db");
        write_data(&staging(&orders), 18, "db");
        orders
    }

    fn write_data(dir: &Path, version: u32, workload: &str) {
        create(dir).unwrap();
        CopyFile::new(workload).write(dir).unwrap();
        fs::write(dir.join("PG_VERSION"), format!("{version}\n")).unwrap();
        fs::write(dir.join(GENERATION), "7\n").unwrap();
    }

    #[test]
    fn both_directions_keep_both_versions_and_can_be_repeated() {
        for (new_path, is_converter) in [("15/db", true), ("18/db", true), ("15/db", false), ("18/db", false)]
        {
            let root = tempfile::tempdir().unwrap();
            let orders = converted(root.path(), new_path, is_converter);
            for _ in 0..2 {
                go_forward("db", &orders, create).unwrap();
                assert_eq!(
                    (has_its_version(&orders.from), has_its_version(&orders.to)),
                    (false, is_converter)
                );
            }
            for _ in 0..2 {
                go_back("db", &orders).unwrap();
                assert_eq!((has_its_version(&orders.from), has_its_version(&orders.to)), (true, false));
            }
            let kept =
                names_in(&aside(&orders.from)).unwrap().into_iter().filter(|name| name.starts_with(KEPT));
            assert_eq!(kept.count(), usize::from(is_converter));
        }
    }

    #[test]
    fn another_database_at_the_old_path_is_neither_moved_nor_replaced() {
        let root = tempfile::tempdir().unwrap();
        let orders = converted(root.path(), "18/db", true);
        go_forward("db", &orders, create).unwrap();
        write_data(Path::new(&orders.from.path), 15, "other");
        go_forward("db", &orders, create).unwrap();
        assert!(go_back("db", &orders).unwrap_err().to_string().contains("has other data"));
        assert!(has_data_of("other", &orders.from).unwrap() && has_data_of("db", &orders.to).unwrap());
        assert!(Path::new(&orders.from.way_back()).join("PG_VERSION").exists());
    }
}
