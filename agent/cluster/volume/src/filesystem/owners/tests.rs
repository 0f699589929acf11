//! Tests that files keep their owners on hosts with other numbers.

use super::*;
use tempfile::TempDir;

const SHOP: u32 = 7_100;
const UPLOAD: u32 = 7_101;

fn host(user_named: fn(&str) -> Option<u32>) -> Accounts {
    Accounts { user_named, group_named: |_| None }
}

fn first_host() -> Accounts {
    host(|name| {
        [("shop", SHOP), ("upload", UPLOAD)].into_iter().find(|(known, _)| *known == name).map(|(_, uid)| uid)
    })
}

fn swapped_host() -> Accounts {
    host(|name| {
        [("shop", UPLOAD), ("upload", SHOP)].into_iter().find(|(known, _)| *known == name).map(|(_, uid)| uid)
    })
}

/// Has a directory for each name. The empty name is the service's directory itself.
fn volume(owners: &[(&str, u32)], record: &str) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, uid) in owners {
        let path = root.path().join(DATA).join(name);
        fs::create_dir(&path).unwrap();
        chown(&path, Some(*uid), None).unwrap();
    }
    fs::write(root.path().join(record::FILE), record).unwrap();
    root
}

fn owners<const N: usize>(root: &TempDir, names: [&str; N]) -> [u32; N] {
    names.map(|name| fs::symlink_metadata(root.path().join(DATA).join(name)).unwrap().uid())
}

#[test]
#[ignore = "needs root"]
fn an_interrupted_change_of_owners_is_finished_and_spares_other_users() {
    let record = r#"{"user":{"name":"nobody","numbers":[7001,7002]},"group":null}"#;
    let root = volume(&[("", 7_001), ("changed", 7_002), ("other", 7_003)], record);
    let link = root.path().join(DATA).join("link");
    std::os::unix::fs::symlink("other", &link).unwrap();
    std::os::unix::fs::lchown(&link, Some(7_001), None).unwrap();

    adapt(root.path()).unwrap();
    let nobody = User::find("nobody").unwrap().uid;
    assert_eq!(owners(&root, ["", "changed", "link", "other"]), [nobody, nobody, nobody, 7_003]);
    assert_eq!(Record::read(root.path()).unwrap().users.0[0].numbers, [nobody].into());
}

#[test]
#[ignore = "needs root"]
fn swapped_numbers_are_exchanged() {
    let record =
        r#"{"user":{"name":"shop","numbers":[7100]},"other_users":[{"name":"upload","numbers":[7101]}]}"#;
    let root = volume(&[("", SHOP), ("incoming", UPLOAD)], record);
    for (host, expected) in [(swapped_host(), [UPLOAD, SHOP]), (first_host(), [SHOP, UPLOAD])] {
        adapt_to(root.path(), &host).unwrap();
        assert_eq!(owners(&root, ["", "incoming"]), expected);
    }
}

#[test]
#[ignore = "needs root"]
fn an_unrecorded_owner_makes_room_and_gets_its_number_back() {
    let root = volume(&[("", SHOP), ("incoming", UPLOAD)], r#"{"user":{"name":"shop","numbers":[7100]}}"#);
    adapt_to(root.path(), &swapped_host()).unwrap();
    let [shop, other] = owners(&root, ["", "incoming"]);
    assert!(shop == UPLOAD && other != UPLOAD, "{shop} and {other}");
    adapt_to(root.path(), &first_host()).unwrap();
    assert_eq!(owners(&root, ["", "incoming"]), [SHOP, UPLOAD]);
}

#[test]
#[ignore = "needs root"]
fn an_owner_deep_in_the_directory_is_recorded() {
    let nobody = User::find("nobody").unwrap().uid;
    let root = volume(&[("", 0), ("a", 0), ("a/b", nobody)], "{}");
    remember(root.path(), Some(Numbers::of_all_files(root.path(), &|| false).unwrap())).unwrap();
    remember(root.path(), None).unwrap();
    assert_eq!(Record::read(root.path()).unwrap().users.0[0].name, "nobody");
}

#[test]
fn the_record_changes_although_no_file_can_be_created() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join(record::FILE);
    fs::write(&path, r#"{"user":{"name":"shop","numbers":[7100]},"group":null}"#).unwrap();
    fs::create_dir(holdfast_common::files::beside(&path)).unwrap();
    let mut record = Record::read(root.path()).unwrap();
    for numbers in [vec![SHOP, UPLOAD], vec![UPLOAD]] {
        record.users.0[0].numbers = numbers.into_iter().collect();
        record.write(root.path()).unwrap();
        assert_eq!(Record::read(root.path()).unwrap(), record);
    }
}
