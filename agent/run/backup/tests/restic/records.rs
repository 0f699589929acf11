//! Programs such as `rsync -X` remove the record of a data directory, or replace it. That must never cause a restore.

use crate::site::{Site, is_empty};
use cluster_core::ids::Generation;
use holdfast_backup::{Known, Restored, Settings, backup, keep_volume, restore_if_needed, restore_once};
use rustix::fs::{XattrFlags, removexattr, setxattr};
use std::fs;

const ATTRIBUTE: &str = "user.holdfast";
/// None, that of an old copy of the directory, and those of other workloads.
const COPIED_RECORDS: [Option<&str>; 4] = [
    None,
    Some(r#"{"cluster":1,"generation":1}"#),
    Some(r#"{"cluster":1,"generation":900,"from":{"id":"ab","taken_at":1}}"#),
    Some(r#"{"cluster":7,"generation":3}"#),
];

fn copy_record(site: &Site, node: &str, record: Option<&str>) {
    match record {
        None => removexattr(site.data(node), ATTRIBUTE).unwrap(),
        Some(json) => setxattr(site.data(node), ATTRIBUTE, json.as_bytes(), XattrFlags::empty()).unwrap(),
    }
}

/// A repository with one snapshot of node `a`, whose file says `saved`.
fn site_with_snapshot() -> Site {
    let site = Site::new();
    site.write("a", "file", "saved");
    backup(&site.settings("a", 1)).unwrap().unwrap();
    site
}

/// Any loss is allowed, so only the record keeps the snapshot out.
fn settings(site: &Site, node: &str, generation: u64, here: Option<u64>) -> Settings {
    let known = Known { here: here.map(Generation), may_lose_ms: u64::MAX, ..Known::default() };
    let state_dir = Some(site.dir.path().join(format!("state-{node}")));
    Settings { known: Some(known), state_dir, ..site.settings(node, generation) }
}

pub fn a_directory_keeps_its_data() {
    let site = site_with_snapshot();
    restore_if_needed(&settings(&site, "a", 2, Some(1))).unwrap();
    site.write("a", "file", "newest");
    for (last, record) in (2..).zip(COPIED_RECORDS) {
        // A restart, and a new placement.
        for generation in [last, last + 1] {
            copy_record(&site, "a", record);
            let restored = restore_if_needed(&settings(&site, "a", generation, Some(last))).unwrap();
            assert_eq!((restored, site.read("a", "file").as_str()), (Restored::Current, "newest"));
        }
    }
    // Another directory in its place has none of the data.
    fs::rename(site.data("a"), site.dir.path().join("removed")).unwrap();
    site.write("a", "file", "as the package made it");
    restore_if_needed(&settings(&site, "a", 9, Some(6))).unwrap();
    assert_eq!(site.read("a", "file"), "saved");
}

pub fn an_ordered_restore_is_not_repeated() {
    let site = site_with_snapshot();
    let ordered = settings(&site, "b", 2, None);
    assert!(matches!(restore_once(&ordered, None).unwrap(), Restored::Snapshot { .. }));
    site.write("b", "file", "newest");
    for record in COPIED_RECORDS {
        copy_record(&site, "b", record);
        let restored = restore_once(&ordered, None).unwrap();
        assert_eq!((restored, site.read("b", "file").as_str()), (Restored::Current, "newest"));
    }
}

pub fn only_a_volume_that_never_served_gets_a_snapshot() {
    let site = site_with_snapshot();
    // Each is on a host that has never seen the volume, as after a failover.
    let start = |node: &str, has_served| {
        keep_volume(&Settings { is_unproven: true, has_served, ..settings(&site, node, 2, None) }).unwrap();
    };
    site.write("served", "file", "newest");
    start("served", true);
    assert_eq!(site.read("served", "file"), "newest");

    fs::create_dir_all(site.data("emptied")).unwrap();
    start("emptied", true);
    assert!(is_empty(&site.data("emptied")));

    site.write("new", "file", "as the package made it");
    start("new", false);
    assert_eq!(site.read("new", "file"), "saved");
}
