//! Programs such as `rsync -X` remove the record of a data directory, or replace it. That must never cause a restore.

use crate::site::{Site, is_empty};
use cluster_core::ids::Generation;
use holdfast_backup::{
    DataError, Known, Restored, Settings, backup, keep_volume, last_backup, list, restore_if_needed,
    restore_once,
};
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

/// Leaves what a start of release 0.4 has left in the state directory.
fn start_as_release_0_4(settings: &Settings) {
    let dir = settings.state_dir.as_ref().unwrap();
    fs::create_dir_all(dir).unwrap();
    let json = serde_json::json!({ "path": settings.path, "mount_point": "/" });
    fs::write(dir.join("web.0.mount"), json.to_string()).unwrap();
}

/// Makes the newest snapshot one of release 0.4.
fn remove_source_tag(site: &Site) {
    let all: serde_json::Value =
        serde_json::from_slice(&site.restic(&["snapshots", "--json"]).stdout).unwrap();
    let mut tags = all[0]["tags"].as_array().unwrap().iter().map(|tag| tag.as_str().unwrap());
    let tag = tags.find(|tag| tag.starts_with("source=")).expect("/etc/machine-id has an id");
    assert!(site.restic(&["tag", "--remove", tag]).status.success());
}

fn with_a_new_agent(site: &Site, generation: u64) -> Settings {
    let settings = settings(site, "a", generation, None);
    let _missing = fs::remove_dir_all(settings.state_dir.as_ref().unwrap());
    settings
}

pub fn after_a_start_by_release_0_4() {
    let site = site_with_snapshot();
    remove_source_tag(&site);
    site.write("a", "file", "newest");
    // The second has no knowledge of the cluster, as a restart in the first placement of a workload.
    for (generation, here) in [(2, Some(1)), (3, None)] {
        let next = settings(&site, "a", generation, here);
        start_as_release_0_4(&next);
        copy_record(&site, "a", None);
        let restored = restore_if_needed(&next).unwrap();
        assert_eq!((restored, site.read("a", "file").as_str()), (Restored::Current, "newest"));
    }
    // On a new host, it may be the directory of a package.
    copy_record(&site, "a", None);
    restore_if_needed(&with_a_new_agent(&site, 4)).unwrap();
    assert_eq!(site.read("a", "file"), "saved");

    fs::rename(site.data("a"), site.dir.path().join("removed")).unwrap();
    site.write("a", "file", "as the package made it");
    let next = settings(&site, "a", 5, Some(4));
    start_as_release_0_4(&next);
    restore_if_needed(&next).unwrap();
    assert_eq!(site.read("a", "file"), "saved");
}

pub fn with_a_new_data_dir() {
    let site = site_with_snapshot();
    site.write("a", "file", "newest");
    for generation in [2, 3] {
        copy_record(&site, "a", None);
        let restored = restore_if_needed(&with_a_new_agent(&site, generation)).unwrap();
        assert_eq!((restored, site.read("a", "file").as_str()), (Restored::Current, "newest"));
    }
    fs::rename(site.data("a"), site.dir.path().join("removed")).unwrap();
    site.write("a", "file", "as the package made it");
    restore_if_needed(&with_a_new_agent(&site, 4)).unwrap();
    assert_eq!(site.read("a", "file"), "saved");
}

pub fn a_refused_directory_is_not_saved() {
    let site = site_with_snapshot();
    restore_if_needed(&settings(&site, "a", 2, Some(1))).unwrap();
    let failed = Settings { after_crash: true, ..settings(&site, "a", 2, Some(2)) };
    copy_record(&site, "a", None);
    assert!(last_backup(&failed).unwrap().is_some());

    fs::rename(site.data("a"), site.dir.path().join("removed")).unwrap();
    site.write("a", "file", "as the package made it");
    for _again in 0..2 {
        assert!(matches!(last_backup(&failed), Err(DataError::NoGeneration { .. })));
    }
    assert_eq!(list(&failed).unwrap().len(), 2);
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
