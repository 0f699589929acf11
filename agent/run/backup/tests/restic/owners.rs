//! Who owns restored files and replaced copies.

use crate::site::{Site, text};
use cluster_core::ids::Generation;
use holdfast_backup::{Known, Restored, Settings, VARIABLE, backup, restore, restore_if_needed, save_left};
use rustix::fs::{XattrFlags, getxattr, setxattr};
use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::Path,
    process::Command,
};

const ACL: &str = "system.posix_acl_access";

fn access(path: &Path) -> String {
    let metadata = fs::metadata(path).unwrap();
    format!("{}:{}:{:o}", metadata.uid(), metadata.gid(), metadata.mode() & 0o7777)
}

fn set_access(path: &Path, number: u32, mode: u32) {
    chown(path, Some(number), Some(number)).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Runs `holdfast data COMMAND` on a host whose users and groups of these names have the numbers 881 and 882.
fn run_with_users(site: &Site, [first, second]: [&str; 2], command: &str, settings: &Settings) {
    let passwd = format!("{first}:x:881:881::/:/bin/sh\n{second}:x:882:882::/:/bin/sh\n");
    fs::write(site.dir.path().join("passwd"), passwd).unwrap();
    fs::write(site.dir.path().join("group"), format!("{first}:x:881:\n{second}:x:882:\n")).unwrap();
    let script = r#"mount --bind passwd /etc/passwd && mount --bind group /etc/group && exec "$0" data "$1""#;
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-c", script]).arg(std::env::current_exe().unwrap()).arg(command);
    shell.current_dir(site.dir.path()).env(VARIABLE, serde_json::to_string(settings).unwrap());
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
}

/// An access control list that lets everyone read, and names this user.
fn acl_with(uid: u32) -> Vec<u8> {
    let rules = [(1, u32::MAX), (2, uid), (4, u32::MAX), (16, u32::MAX), (32, u32::MAX)];
    let rules = rules.into_iter().flat_map(|(tag, id)| [[tag, 0, 4, 0], id.to_le_bytes()]);
    [[2, 0, 0, 0]].into_iter().chain(rules).flatten().collect()
}

pub fn owners_are_restored_by_name() {
    let site = Site::new();
    let data = site.data("a");
    site.write("a", "program", "");
    site.write("a", "nameless", "");
    set_access(&data, 881, 0o2750);
    set_access(&data.join("program"), 882, 0o6755);
    set_access(&data.join("nameless"), 883, 0o444);
    setxattr(data.join("nameless"), ACL, &acl_with(881), XattrFlags::empty()).unwrap();
    fs::hard_link(data.join("program"), data.join("link")).unwrap();
    run_with_users(&site, ["shop", "web"], "last-backup", &site.settings("a", 1));

    let restored = |settings: Settings| {
        run_with_users(&site, ["web", "shop"], "restore-if-needed", &settings);
        ["", "program", "nameless"].map(|name| access(&site.data(&settings.node).join(name)))
    };
    assert_eq!(restored(site.settings("b", 2)), ["882:882:2750", "881:881:6755", "883:883:444"]);
    let mut acl = acl_with(0);
    getxattr(site.data("b").join("nameless"), ACL, &mut acl[..]).unwrap();
    assert_eq!(acl, acl_with(882));
    let of_container = Settings { numeric_owners: true, ..site.settings("c", 2) };
    assert_eq!(restored(of_container)[0], "881:881:2750");
    let by_number = Settings { user: Some("881".into()), ..site.settings("d", 2) };
    assert_eq!(restored(by_number)[0], "881:882:2750");

    // The stored format, and a snapshot of a release before it.
    for (node, tags, expected) in
        [("e", "index=0,owners=1,user=881:shop", "882:881:2750"), ("f", "index=0", "882:882:2750")]
    {
        assert!(site.restic(&["tag", "--set", tags]).status.success());
        assert_eq!(restored(site.settings(node, 2))[0], expected);
    }
}

pub fn only_root_enters_a_replaced_copy() {
    let site = Site::new();
    site.write("a", "file", "saved");
    backup(&site.settings("a", 1)).unwrap();
    site.write("a", "file", "newest");
    set_access(&site.data("a"), 881, 0o2755);
    let Restored::Snapshot { replaced: Some(copy), .. } = restore(&site.settings("a", 2), None).unwrap()
    else {
        panic!("nothing was replaced");
    };
    assert_eq!(access(&copy), "0:881:700");
    let mut stored = [0; 12];
    getxattr(&copy, "user.holdfast.access-1", &mut stored).unwrap();
    assert_eq!(&stored, b"881:881:2755");

    // The service gets its directory back as it was: by a snapshot of the copy, and by the copy itself.
    let left = save_left(&site.settings("a", 1)).unwrap();
    restore(&site.settings("b", 3), Some(&left.id)).unwrap();
    let known = Some(Known { here: Some(Generation(1)), ..Known::default() });
    restore_if_needed(&Settings { known, ..site.settings("a", 3) }).unwrap();
    for node in ["a", "b"] {
        assert_eq!(site.read(node, "file"), "newest");
        assert_eq!(access(&site.data(node)), "881:881:2755");
    }
}
