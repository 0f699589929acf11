//! Tests that no service starts with an incomplete copy, or with what was given back.

use super::*;

/// A new workload that mounts this volume, and has found no source of it.
fn without_source(host: &Host, name: &str, choice: Option<Choice>) -> Plan {
    let mut plan = host.plan(&volume(name, &format!("/{name}")));
    plan.version.project.id = "second".to_owned();
    plan.version.project.decision = choice.map(decision);
    plan
}

fn start_on(host: &Host, plan: &Plan, node: &str) -> Result<(), Error> {
    let mut storage = host.open();
    storage.pending_imports(&plan.version.project, "shop", node)?;
    storage.provide_mounts(plan, &web())?;
    storage.commit(plan)
}

#[test]
fn a_volume_that_was_removed_after_a_give_back_does_not_return() {
    let host = Host::new();
    let first = host.adoption();
    host.start(&first).unwrap();
    host.write("data/volumes/db/table", "outdated");
    let destinations = [("volumes/db".to_owned(), host.path("old"))];
    host.open().note_given_back(&first.version.project, "n1", &destinations).unwrap();

    let mut second = without_source(&host, "files", None);
    let nodes = [&first, &second].map(|plan| given_back_on(&host.path("data"), &plan.version.project));
    assert_eq!(nodes, [Some("n1".to_owned()), None]);
    let import = Import::new("n1".to_owned(), Source::Volume("shop_files".to_owned()));
    second.version.project.imports.insert("volumes/files".to_owned(), import);
    start_on(&host, &second, "n1").unwrap();
    let update = without_source(&host, "db", None);
    start_on(&host, &update, "n1").unwrap();
    assert!(!host.path("data/volumes/db/table").exists());
    assert_eq!(host.read("data/volumes/db.kept-1/table"), "outdated");

    host.write("data/volumes/db/table", "new");
    start_on(&host, &update, "n2").unwrap();
    assert_eq!(host.read("data/volumes/db/table"), "new");
    assert!(host.open().record.outdated.is_empty());
}

#[test]
fn an_incomplete_copy_is_used_only_by_choice() {
    for (choice, place) in [(Choice::Workload, "db"), (Choice::Host, "db.kept-1")] {
        let host = Host::new();
        host.write("old/table", "a part");
        host.open().copy_in(Pass::Early, "volumes/db", &host.path("old")).unwrap();
        // A version that doesn't mount the copy doesn't complete it.
        start_on(&host, &without_source(&host, "files", None), "n2").unwrap();
        let refused = start_on(&host, &without_source(&host, "db", None), "n2");
        assert!(matches!(refused, Err(Error::CopyIncomplete(_))));

        for _again in 0..2 {
            start_on(&host, &without_source(&host, "db", Some(choice)), "n2").unwrap();
            assert_eq!(host.read(&format!("data/volumes/{place}/table")), "a part");
        }
    }
}

#[test]
fn the_snapshot_of_a_give_back_starts_on_no_other_host() {
    let host = Host::new();
    let plan = host.adoption();
    host.start(&plan).unwrap();
    host.write("data/giving-back-1", "n1");
    assert!(matches!(start_on(&host, &plan, "n2"), Err(Error::GiveBackBegun(node)) if node == "n1"));
    let kept = without_source(&host, "db", Some(Choice::Workload));
    assert!(host.pending(&kept.version.project, "n2").is_ok());

    // The give-back was interrupted, and the project continues.
    start_on(&host, &plan, "n1").unwrap();
    start_on(&host, &plan, "n2").unwrap();
    host.open().note_begun_give_back("n2").unwrap();
    assert_eq!(host.read("data/giving-back-1"), "n2");
}

#[test]
fn an_interrupted_replacement_is_undone_by_another_version() {
    for has_begun_to_copy in [false, true] {
        let host = Host::new();
        let first = host.adoption();
        host.start(&first).unwrap();
        host.write("data/volumes/db/table", "newest");
        host.write("old/table", "outdated");
        let mut replacing = first.version.project.clone();
        replacing.imports.values_mut().for_each(|import| import.replaces = Some("1".to_owned()));
        for _again in 0..2 {
            let mut storage = host.open();
            assert_eq!(storage.pending_imports(&replacing, "shop", "n1").unwrap().len(), 1);
            let path = if has_begun_to_copy { "volumes/db" } else { "volumes/other" };
            storage.copy_in(Pass::Early, path, &host.path("old")).unwrap();
        }
        assert_eq!(host.path("data/volumes/db.kept-1").exists(), has_begun_to_copy);

        assert_eq!(host.pending(&first.version.project, "n2").unwrap(), 0);
        assert_eq!(host.read("data/volumes/db/table"), "newest");
        assert!(!host.path("data/volumes/db.kept-1").exists() && host.open().record.replacing.is_empty());
    }
}
