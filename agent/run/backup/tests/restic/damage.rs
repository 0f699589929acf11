//! A cluster that knows nothing of a repository must not take a damaged one for an empty or an older one.

use crate::{failures::damage_newest, site::Site};
use holdfast_backup::{DataError, Known, Restored, Settings, backup, list, restore, restore_if_needed};
use std::{fs, os::unix::fs::symlink};

fn of_new_cluster(site: &Site, accept_loss: bool) -> Settings {
    Settings { known: Some(Known { accept_loss, ..Known::default() }), ..site.settings("b", 2) }
}

fn assert_nothing_is_restored(site: &Site) {
    let settings = of_new_cluster(site, false);
    assert!(matches!(restore_if_needed(&settings), Err(DataError::StartsDamaged { .. })));
    assert!(matches!(restore(&settings, None), Err(DataError::NewestDamaged { .. })));
    assert!(!site.data("b").exists());
}

pub fn damaged_data_is_skipped_only_with_consent() {
    let site = Site::new();
    site.write("a", "file", "good");
    backup(&site.settings("a", 1)).unwrap();
    damage_newest(&site);
    assert_nothing_is_restored(&site);
    restore_if_needed(&of_new_cluster(&site, true)).unwrap();
    assert_eq!(site.read("b", "file"), "good");
}

pub fn an_unreadable_repository_is_not_empty() {
    let site = Site::new();
    let repository = site.dir.path().join("backup/web");
    site.write("a", "file", "text");
    let snapshot = backup(&site.settings("a", 1)).unwrap().unwrap();
    let file = repository.join("snapshots").join(snapshot.id);
    fs::remove_file(&file).unwrap();
    fs::write(&file, [7; 300]).unwrap();
    assert_nothing_is_restored(&site);
    assert_eq!(restore_if_needed(&of_new_cluster(&site, true)).unwrap(), Restored::Empty);

    let is_damaged = || matches!(list(&site.settings("c", 3)), Err(DataError::Damaged { .. }));
    assert!(is_damaged());
    fs::remove_dir_all(repository.join("snapshots")).unwrap();
    assert!(is_damaged());
    fs::remove_file(repository.join("config")).unwrap();
    fs::remove_dir_all(repository.join("keys")).unwrap();
    assert!(is_damaged());
    fs::remove_dir_all(&repository).unwrap();
    symlink("unmounted/web", &repository).unwrap();
    assert!(matches!(list(&site.settings("c", 3)), Err(DataError::Unreachable { .. })));
}
