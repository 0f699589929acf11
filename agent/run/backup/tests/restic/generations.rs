//! Which data an instance gets on which node.

use crate::site::{Site, is_empty};
use cluster_core::ids::{ClusterId, Generation};
use holdfast_backup::{DataError, Restored, backup, last_backup, list, restore, restore_if_needed};
use std::{fs, thread};

fn is_restored(restored: &Restored) -> bool {
    matches!(restored, Restored::Snapshot { .. })
}

pub fn the_newest_generation_is_restored() {
    let site = Site::new();
    // The first start of all.
    assert_eq!(restore_if_needed(&site.settings("a", 1)).unwrap(), Restored::Empty);
    assert!(is_empty(&site.data("a")));
    site.write("a", "file", "1");
    backup(&site.settings("a", 1)).unwrap();
    site.write("a", "file", "1, later");
    assert_eq!(restore_if_needed(&site.settings("a", 1)).unwrap(), Restored::Current);
    // A later placement on the same node has newer data than the snapshot.
    assert_eq!(restore_if_needed(&site.settings("a", 2)).unwrap(), Restored::Current);
    assert_eq!(site.read("a", "file"), "1, later");
    // A stale start doesn't make the data look older.
    assert_eq!(restore_if_needed(&site.settings("a", 1)).unwrap(), Restored::Current);
    backup(&site.settings("a", 2)).unwrap();
    site.write("a", "file", "2, later");
    assert_eq!(restore_if_needed(&site.settings("a", 2)).unwrap(), Restored::Current);
    assert_eq!(site.read("a", "file"), "2, later");

    for round in 0..4 {
        let generation = 3 + 2 * round;
        for (node, generation) in [("b", generation), ("a", generation + 1)] {
            let restored = restore_if_needed(&site.settings(node, generation)).unwrap();
            assert!(is_restored(&restored), "{node} {generation}: {restored:?}");
            site.write(node, "file", &generation.to_string());
            last_backup(&site.settings(node, generation)).unwrap();
        }
    }
    assert_eq!(site.read("a", "file"), "10");
    // Those whose data is in no snapshot, and the last 2 others.
    let kept = site.beside("a");
    assert_eq!(kept.len(), 3, "{kept:?}");
    let file = |kept: &str| fs::read_to_string(site.dir.path().join("a").join(kept).join("file")).unwrap();
    assert_eq!([file(&kept[0]), file(&kept[1]), file(&kept[2])], ["2, later", "6", "8"]);

    // By hand, an older snapshot, whatever the record says.
    let all = list(&site.settings("a", 10)).unwrap();
    restore(&site.settings("a", 10), Some(all[1].short_id())).unwrap();
    assert_eq!(site.read("a", "file"), "9");
    restore(&site.settings("a", 10), None).unwrap();
    assert_eq!(site.read("a", "file"), "10");
}

pub fn data_without_a_record() {
    let site = Site::new();
    site.write("a", "file", "prepared");
    assert_eq!(restore_if_needed(&site.settings("a", 1)).unwrap(), Restored::Current);
    backup(&site.settings("a", 1)).unwrap();
    // The service itself created its directory anew.
    fs::remove_dir_all(site.data("a")).unwrap();
    site.write("a", "file", "anew");
    assert_eq!(restore_if_needed(&site.settings("a", 1)).unwrap(), Restored::Current);
    assert_eq!(site.read("a", "file"), "anew");
    // Another node has a copy of unknown age.
    site.write("b", "file", "unknown");
    assert!(is_restored(&restore_if_needed(&site.settings("b", 2)).unwrap()));
    assert_eq!((site.read("b", "file").as_str(), site.beside("b").len()), ("prepared", 1));
    // An emptied directory is one without data.
    fs::remove_file(site.data("b").join("file")).unwrap();
    assert!(is_restored(&restore_if_needed(&site.settings("b", 2)).unwrap()));
    assert_eq!(site.beside("b").len(), 1);
}

pub fn another_clusters_snapshots() {
    let site = Site::new();
    site.write("a", "file", "old cluster");
    backup(&site.settings("a", 90)).unwrap();
    let mut settings = site.settings("b", 1);
    (settings.cluster, settings.keep) = (ClusterId(2), 1);
    let refuses = |result: Result<_, DataError>| {
        let text = result.err().unwrap().to_string();
        assert!(text.contains("another cluster (0000000000000001)"), "{text}");
        assert!(text.contains("`holdfast backup take-over 0000000000000001`"), "{text}");
    };
    refuses(restore_if_needed(&settings).map(drop));
    refuses(list(&settings).map(drop));
    refuses(restore(&settings, Some(&list(&site.settings("a", 90)).unwrap()[0].id)).map(drop));
    assert!(!site.data("b").exists());
    site.write("b", "file", "new cluster");
    refuses(backup(&settings).map(drop));

    settings.former_clusters = vec![ClusterId(1)];
    fs::remove_file(site.data("b").join("file")).unwrap();
    assert!(is_restored(&restore_if_needed(&settings).unwrap()));
    assert_eq!(site.read("b", "file"), "old cluster");
    site.write("b", "file", "new cluster");
    settings.generation = Generation(2);
    backup(&settings).unwrap();
    let left = list(&settings).unwrap();
    assert_eq!((left.len(), left[0].generation), (1, Generation(2)));
    // The old cluster can't read the snapshots of the new one.
    assert!(matches!(list(&site.settings("a", 91)), Err(DataError::Foreign { cluster: ClusterId(2), .. })));
}

pub fn only_own_snapshots_are_removed() {
    let site = Site::new();
    let (mut first, mut second) = (site.settings("a", 1), site.settings("a", 1));
    (first.keep, second.index) = (2, 1);
    site.write("a", "file", "0");
    let other = backup(&second).unwrap().unwrap();
    for round in 1..4 {
        site.write("a", "file", &round.to_string());
        backup(&first).unwrap();
    }
    assert_eq!(list(&first).unwrap().len(), 2);
    assert_eq!(list(&second).unwrap(), [other]);
}

pub fn two_nodes_at_once() {
    let site = Site::without_repository();
    let back_up = |node: &str, index| {
        let mut settings = site.settings(node, 1);
        settings.index = index;
        site.write(node, "file", node);
        backup(&settings).map(|_| list(&settings).unwrap().len())
    };
    thread::scope(|scope| {
        let both = [("a", 0), ("b", 1)].map(|(node, index)| scope.spawn(move || back_up(node, index)));
        for result in both {
            assert_eq!(result.join().unwrap().unwrap(), 1);
        }
    });
    let check = site.restic(&["check"]);
    assert!(check.status.success(), "{}", crate::site::text(&check));
    assert_eq!(fs::read_dir(site.dir.path().join("backup")).unwrap().count(), 1);
}
