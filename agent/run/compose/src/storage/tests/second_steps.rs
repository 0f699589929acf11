//! Tests that a rollback, a give-back or another adoption gives no service older files than it has written.

use super::*;

fn with_notes(host: &Host, text: &str, id: &str) -> Plan {
    host.write("shop/notes", text);
    let mut plan = host.plan(&bind("./notes", "/notes"));
    plan.version.project.id = id.to_owned();
    plan.version.project.applied_on = Some("n1".to_owned());
    plan
}

#[test]
fn a_rollback_keeps_a_file_that_was_written_during_the_adoption() {
    let host = Host::new();
    let adoption = with_notes(&host, "at the apply", "first");
    let update = with_notes(&host, "at the stop", "first");
    host.open().copy_in(Pass::Last, "project/notes", &host.path("shop/notes")).unwrap();
    host.start(&adoption).unwrap();
    host.write("data/project/notes", "of the service");
    for plan in [&update, &adoption, &update] {
        host.start(plan).unwrap();
        assert_eq!(host.read("data/project/notes"), "of the service");
    }
}

#[test]
fn a_file_is_that_of_the_host_after_a_give_back() {
    let host = Host::new();
    let first = with_notes(&host, "packaged", "first");
    host.start(&first).unwrap();
    host.write("data/project/notes", "given back");
    let destinations = [("project/notes".to_owned(), host.path("shop/notes"))];
    host.open().note_given_back(&first.version.project, "n1", &destinations).unwrap();
    let second = with_notes(&host, "written under Compose", "second");
    let mut storage = host.open();
    assert_eq!(storage.pending_imports(&second.version.project, "shop", "n1").unwrap(), []);
    storage.provide_mounts(&second, &web()).unwrap();
    assert_eq!(host.read("data/project/notes"), "written under Compose");
}

#[test]
fn a_version_with_the_live_content_is_no_edit_and_neither_is_its_rollback() {
    let host = Host::new();
    let first = with_notes(&host, "packaged", "first");
    host.start(&first).unwrap();
    host.write("data/project/notes", "of the service");
    host.start(&with_notes(&host, "of the service", "first")).unwrap();
    host.write("data/project/notes", "later");
    host.start(&first).unwrap();
    assert_eq!(host.read("data/project/notes"), "later");
}

#[test]
fn after_a_deletion_another_checkout_replaces_only_a_file_that_no_service_has_written() {
    for (live, expected) in [("of the service", "of the service"), ("packaged", "other")] {
        let host = Host::new();
        host.start(&with_notes(&host, "packaged", "first")).unwrap();
        host.write("data/project/notes", live);
        host.start(&with_notes(&host, "other", "second")).unwrap();
        assert_eq!(host.read("data/project/notes"), expected);
    }
}

#[test]
fn keep_data_also_keeps_a_file() {
    let host = Host::new();
    host.start(&with_notes(&host, "packaged", "first")).unwrap();
    host.write("data/project/notes", "of the service");
    let mut second = with_notes(&host, "of a stray container", "second");
    second.version.project.decision = Some(decision(Choice::Workload));
    for _again in 0..2 {
        host.start(&second).unwrap();
        assert_eq!(host.read("data/project/notes"), "of the service");
    }
}

#[test]
fn data_that_was_not_given_back_is_not_replaced_by_its_original() {
    let host = Host::new();
    let plan = host.adoption();
    host.start(&plan).unwrap();
    host.write("data/volumes/db/table", "newest");
    host.open().note_given_back(&plan.version.project, "n1", &[]).unwrap();
    let again = Project { id: "second".to_owned(), original: None, ..plan.version.project };
    assert_eq!(host.pending(&again, "n1").unwrap(), 0);
}

#[test]
fn a_loan_is_refused_once_its_lender_keeps_the_source_elsewhere() {
    let host = Host::new();
    let (mut plan, source) = (host.plan(&volume("db", "/db")), Source::Volume("shared".to_owned()));
    plan.version.project.sources = [("volumes/db".to_owned(), source.clone())].into();
    host.start(&plan).unwrap();
    let (data, root) = (host.path("data"), host.path("data/volumes/db"));
    let loan = crate::project::Loan {
        lender: "shop".to_owned(),
        source: source.clone(),
        data,
        path: root.clone(),
        root,
    };
    loans::provide(&loan).unwrap();

    let mut renamed = host.plan(&volume("files", "/db"));
    let project = &mut renamed.version.project;
    project.id = "second".to_owned();
    project.sources = [("volumes/files".to_owned(), source)].into();
    project.decision = Some(decision(Choice::Host));
    host.start(&renamed).unwrap();
    assert!(matches!(loans::provide(&loan), Err(Error::LoanMoved { .. })));
}

/// The adoption of `Host::adoption`, as `apply` plans it when it can't see the data.
fn announced(host: &Host, id: &str) -> Plan {
    let mut plan = host.adoption();
    let stored =
        json!({ "node": "n1", "source": { "volume": "shop_db" }, "replaces": null, "announced": "0a1b" });
    plan.version.project.imports.insert("volumes/db".to_owned(), serde_json::from_value(stored).unwrap());
    plan.version.project.id = id.to_owned();
    plan
}

#[test]
fn an_announced_import_is_carried_out_once_or_fails() {
    let host = Host::new();
    let mut first = host.plan(&volume("db", "/db"));
    first.version.project.id = "first".to_owned();
    host.start(&first).unwrap();
    let (update, successor) = (announced(&host, "first"), announced(&host, "second"));
    let pending = |plan: &Plan| host.pending(&plan.version.project, "n1");
    host.write("data/volumes/db/table", "of a snapshot");
    assert!(matches!(pending(&update), Err(Error::ImportHasRival { is_update: true, .. })));
    assert!(matches!(pending(&successor), Err(Error::ImportHasRival { is_update: false, .. })));

    fs::remove_file(host.path("data/volumes/db/table")).unwrap();
    host.write("old/table", "of the host");
    let mut storage = host.open();
    assert_eq!(storage.pending_imports(&update.version.project, "shop", "n1").unwrap().len(), 1);
    storage.copy_in(Pass::Last, "volumes/db", &host.path("old")).unwrap();
    assert_eq!(pending(&update).unwrap(), 1);
    host.start(&update).unwrap();
    assert_eq!(pending(&update).unwrap(), 0);
    assert_eq!(host.read("data/volumes/db/table"), "of the host");
}

#[test]
fn an_outdated_original_fills_new_data_only_by_choice() {
    let host = Host::new();
    let mut project = host.adoption().version.project;
    project.as_compose = true;
    let check =
        |project: &Project| host.open().check_outdated_import(project, &Source::Volume("shop_db".to_owned()));
    assert!(matches!(check(&project), Err(Error::NewerDataMissing(_))));
    assert!(check(&Project { decision: Some(decision(Choice::Workload)), ..project.clone() }).is_ok());
    // As after the restore of a snapshot that lacks this source.
    host.start(&host.adoption()).unwrap();
    assert!(check(&project).is_ok());
}
