//! Tests that the edits of an original reach the data, and never replace what a service has written.

use super::*;
use crate::{
    project::EditedOriginal,
    storage::originals::{Edits, Original},
};
use holdfast_mirror::mirror;
use std::time::SystemTime;

const LIVE: &str = "data/project/conf";

/// `./conf` has been copied in. Only root can set the real mark, so the files are older than any mark.
fn adopted() -> (Host, Plan) {
    let host = Host::new();
    for name in ["a.conf", "b.conf"] {
        let path = format!("shop/conf/{name}");
        host.write(&path, "old");
        File::open(host.path(&path)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    let plan = host.plan(&bind("./conf", "/conf"));
    host.start(&plan).unwrap();
    mirror(&host.path("shop/conf"), &host.path(LIVE), &|| false).unwrap();
    (host, plan)
}

fn with_order(host: &Host, plan: &Plan, id: &str) -> Plan {
    let path = host.path("shop/conf").display().to_string();
    let mut plan = plan.clone();
    let order = EditedOriginal { id: id.to_owned(), node: "n1".to_owned(), path };
    plan.version.project.edited.insert("project/conf".to_owned(), order);
    plan
}

/// Returns how many originals were left out.
fn carry(host: &Host, plan: &Plan, node: &str) -> usize {
    host.open().carry_edits(&plan.version.project, "shop", node).unwrap().len()
}

fn original(host: &Host) -> Original {
    Original::open(&host.path("shop/conf"), "shop").unwrap().unwrap()
}

fn edits(host: &Host) -> Edits {
    original(host).edits(Some(&host.path(LIVE))).unwrap()
}

#[test]
fn a_file_with_variables_is_an_edit_but_a_compose_file_is_none() {
    let (host, _) = adopted();
    for name in [".env", "composer.yaml", "docker-compose.prod.yml"] {
        host.write(&format!("shop/conf/{name}"), "new");
    }
    assert_eq!(edits(&host).changed, [".env", "composer.yaml"].map(PathBuf::from));
}

#[test]
fn an_edit_that_keeps_the_size_and_the_time_is_found() {
    let (host, _) = adopted();
    host.write("shop/conf/a.conf", "new");
    File::open(host.path("shop/conf/a.conf")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(edits(&host).changed, [PathBuf::from("a.conf")]);
}

#[test]
fn edits_are_carried_over_once_and_a_rollback_undoes_them() {
    let (host, earlier) = adopted();
    assert_eq!(edits(&host), Edits::default());
    host.write("shop/conf/a.conf", "new");
    host.write("shop/conf/sites/c.conf", "added");
    let edited = with_order(&host, &earlier, "1");
    assert_eq!(carry(&host, &edited, "n1"), 0);
    assert_eq!(edits(&host), Edits::default());
    assert_eq!(host.read("data/edited/project/conf.kept-1/a.conf"), "old");

    host.write("data/project/conf/sites/c.conf", "of the service");
    carry(&host, &earlier, "n2");
    assert_eq!(host.read("data/project/conf/a.conf"), "old");
    assert!(!host.path("data/project/conf/sites/c.conf").exists());
    assert_eq!(host.read("data/edited/project/conf.kept-2/sites/c.conf"), "of the service");

    carry(&host, &edited, "n1");
    host.open().confirm(&edited).unwrap();
    host.write("shop/conf/a.conf", "not applied");
    for plan in [&edited, &earlier] {
        assert_eq!(carry(&host, plan, "n1"), 0);
        assert_eq!(host.read("data/project/conf/a.conf"), "new");
    }
}

#[test]
fn an_interrupted_copy_is_repeated() {
    let (host, earlier) = adopted();
    host.write("shop/conf/a.conf", "new");
    let edited = with_order(&host, &earlier, "1");
    carry(&host, &edited, "n1");
    fs::remove_file(host.path("data/project/conf/a.conf")).unwrap();
    let record = host.read("data/holdfast.json").replace("\"is_complete\": true", "\"is_complete\": false");
    host.write("data/holdfast.json", &record);
    carry(&host, &edited, "n1");
    assert_eq!(host.read("data/project/conf/a.conf"), "new");
    carry(&host, &earlier, "n1");
    assert_eq!(host.read("data/project/conf/a.conf"), "old");
}

#[test]
fn what_a_service_has_written_is_never_replaced() {
    let (host, earlier) = adopted();
    host.write("shop/conf/a.conf", "new");
    assert_eq!(carry(&host, &with_order(&host, &earlier, "1"), "n2"), 1, "the project has moved");
    assert!(!original(&host).is_superseded_by(&host.path(LIVE)).unwrap());
    host.write("shop/conf/repeated.conf", "by hand");
    host.write("data/project/conf/repeated.conf", "by hand");
    assert!(!original(&host).is_superseded_by(&host.path(LIVE)).unwrap());
    host.write("data/project/conf/table", "1");
    assert!(original(&host).is_superseded_by(&host.path(LIVE)).unwrap());
    host.write("data/project/conf/a.conf", "of the service");
    assert_eq!(carry(&host, &with_order(&host, &earlier, "2"), "n1"), 1);
    assert_eq!(host.read("data/project/conf/a.conf"), "of the service");
}

#[test]
fn an_edit_never_follows_a_link_of_a_service() {
    let (host, earlier) = adopted();
    host.write("elsewhere/other", "");
    std::os::unix::fs::symlink(host.path("elsewhere"), host.path("data/project/conf/sites")).unwrap();
    host.write("shop/conf/sites/c.conf", "added");
    assert_eq!(carry(&host, &with_order(&host, &earlier, "1"), "n1"), 1);
    assert!(!host.path("elsewhere/c.conf").exists());
}

#[test]
fn a_deletion_is_named_unless_the_original_was_cleared_away() {
    let (host, _) = adopted();
    fs::remove_file(host.path("shop/conf/a.conf")).unwrap();
    assert_eq!(edits(&host), Edits { removed: vec!["a.conf".into()], ..Edits::default() });
    fs::remove_file(host.path("shop/conf/b.conf")).unwrap();
    assert_eq!(edits(&host), Edits::default());
}
