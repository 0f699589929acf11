//! Puts the data of the version that is to run into its `path`, as root, before a server starts. Each step is one rename,
//! and a repetition after a crash continues with the next one.

use super::{Fault, NEEDS_STATISTICS};
use crate::postgresql::{
    copy_file::CopyFile,
    error::Result,
    files::{GENERATION, UNFINISHED, has_version, keep_directory, move_directory},
    host::create_directory,
};
use cluster_core::{
    database::upgrade::UpgradeOrders,
    ledger::{UpgradeStage, VersionPlace},
};
use holdfast_common::files;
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
    has_version(Path::new(&place.path), place.version)
}

/// Another database may have got the old path after the upgrade.
fn has_data_of(workload: &str, place: &VersionPlace) -> Result<bool> {
    Ok(has_its_version(place)
        && CopyFile::read(Path::new(&place.path))?.is_some_and(|file| file.workload == workload))
}

pub fn is_empty(dir: &Path) -> bool {
    !dir.exists() || dir.read_dir().is_ok_and(|mut entries| entries.next().is_none())
}

fn keep_for_good(dir: &Path, orders: &UpgradeOrders) -> Result<()> {
    if is_empty(dir) { Ok(()) } else { keep_directory(dir, &aside(&orders.from)) }
}

pub fn arrange(workload: &str, orders: &UpgradeOrders) -> Result<()> {
    match orders.stage {
        UpgradeStage::Checking | UpgradeStage::Converting => Ok(()),
        UpgradeStage::Converted | UpgradeStage::Returning | UpgradeStage::Finished => {
            go_forward(workload, orders, create_directory)
        }
        UpgradeStage::Abandoned => go_back(workload, orders),
    }
}

fn go_forward(workload: &str, orders: &UpgradeOrders, create: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let (old, new, way_back) =
        (Path::new(&orders.from.path), Path::new(&orders.to.path), PathBuf::from(orders.from.way_back()));
    // A new host may have a database of its own there, which must not be removed with the way back.
    let is_former_copy = old == new && has_its_version(&orders.from) && aside(&orders.from).exists();
    if has_data_of(workload, &orders.from)? || is_former_copy {
        keep_for_good(&way_back, orders)?;
        move_directory(old, &way_back)?;
    }
    let converted = staging(orders);
    if orders.is_converter && converted.join(GENERATION).exists() && is_empty(new) {
        create(new)?;
        create(&aside(&orders.to))?;
        files::replace(&aside(&orders.to).join(NEEDS_STATISTICS), &[])?;
        move_directory(&converted, new)?;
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
    move_directory(&way_back, old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgresql::{error::Error, files::KEPT, wal::names_in};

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
