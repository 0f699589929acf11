//! Tests that a service continues with the data that it has last written.

use super::*;

const TARGET: &str = "/var/lib/db";

/// The image has a `VOLUME` at `TARGET`.
fn database(host: &Host, service: &str, mounts: &[Value]) -> Plan {
    let services = json!({ service: { "image": "db", "volumes": mounts } });
    plan(version(&host.path("shop"), services), &site(&host.path("data")))
}

fn with_volume(host: &Host, name: &str) -> Plan {
    database(host, "web", &[volume(name, TARGET)])
}

fn chosen(mut plan: Plan, choice: Choice) -> Plan {
    plan.version.project.decision = Some(decision(choice));
    plan
}

fn after_deletion(mut plan: Plan) -> Plan {
    plan.version.project.id = "another".to_owned();
    plan
}

/// Starts the service, which appends a row. Returns all rows that it has then.
fn append(host: &Host, plan: &Plan, row: &str) -> String {
    host.start(plan).unwrap();
    let table = plan.services.values().next().unwrap().mounts[TARGET].source.join("table");
    let rows = fs::read_to_string(&table).unwrap_or_default() + row;
    host.write(table.to_str().unwrap(), &rows);
    rows
}

fn is_refused(host: &Host, plan: &Plan) -> bool {
    matches!(host.open().check_succession(plan), Err(Error::MountExchanged { .. }))
}

#[test]
fn a_second_replica_does_not_drop_a_volume_of_the_image() {
    let host = Host::new();
    append(&host, &database(&host, "web", &[]), "1");
    let mut scaled = database(&host, "web", &[]).version;
    scaled.project.services.get_mut("web").unwrap().replicas = 2;
    let scaled = plan(scaled, &site(&host.path("data")));
    assert!(is_refused(&host, &scaled) && !is_refused(&host, &chosen(scaled, Choice::Host)));
}

#[test]
fn a_deleted_project_finds_its_data_under_another_source_and_service() {
    let host = Host::new();
    host.start(&with_volume(&host, "older")).unwrap();
    append(&host, &with_volume(&host, "db"), "1");
    for mount in [volume("older", TARGET), bind("/srv/db", TARGET)] {
        assert!(is_refused(&host, &after_deletion(database(&host, "web", &[mount]))));
    }
    let record = host.read("data/holdfast.json");
    let renamed = after_deletion(database(&host, "store", &[volume("store", TARGET)]));
    assert_eq!(append(&host, &renamed, "2"), "12");
    host.write("data/holdfast.json", &record);
    assert_eq!(append(&host, &renamed, "3"), "123", "after a crash during the move");
}

#[test]
fn the_volume_of_an_image_keeps_its_data_through_new_names_and_rollbacks() {
    let host = Host::new();
    let (anonymous, named) = (database(&host, "web", &[]), with_volume(&host, "db"));
    let renamed = database(&host, "store", &[]);
    for (earlier_rows, plan) in [&anonymous, &named, &anonymous, &renamed, &named].into_iter().enumerate() {
        assert_eq!(append(&host, plan, "x").len(), earlier_rows + 1);
    }
}

#[test]
fn the_volume_of_an_image_also_follows_if_another_change_needs_replace_data() {
    for next in [|host: &Host| with_volume(host, "db"), |host: &Host| database(host, "store", &[])] {
        let host = Host::new();
        let anonymous = database(&host, "web", &[]);
        append(&host, &anonymous, "1");
        assert_eq!(append(&host, &chosen(next(&host), Choice::Host), "2"), "12");
        assert_eq!(append(&host, &anonymous, "3"), "123", "the update has failed");
    }
}

#[test]
fn a_version_with_other_services_mounts_or_imports_awaits_a_start() {
    let host = Host::new();
    let awaits = |plan: &Plan| host.open().awaits_start(&plan.version.project);
    let mut imported = with_volume(&host, "db");
    let import = Import {
        replaces: Some("0a1b".to_owned()),
        ..Import::new("n1".to_owned(), Source::Volume("db".to_owned()))
    };
    imported.version.project.imports.insert("volumes/db".to_owned(), import);
    append(&host, &database(&host, "web", &[]), "1");
    // No start is confirmed, so the last version stays on trial.
    let exchanged = chosen(with_volume(&host, "other"), Choice::Host);
    for plan in [
        database(&host, "store", &[]),
        database(&host, "web", &[]),
        with_volume(&host, "db"),
        imported,
        exchanged,
    ] {
        assert!(awaits(&plan));
        host.start(&plan).unwrap();
        assert!(!awaits(&plan));
    }
}

#[test]
fn files_of_the_host_cover_the_volume_of_an_image_only_if_that_is_accepted() {
    let host = Host::new();
    append(&host, &database(&host, "web", &[]), "1");
    let mut imported = with_volume(&host, "db");
    imported.version.project.imports = host.adoption().version.project.imports;
    for plan in [imported, database(&host, "web", &[bind("/srv/db", TARGET)])] {
        assert!(is_refused(&host, &plan));
        assert!(is_refused(&host, &chosen(plan.clone(), Choice::Workload)));
        assert!(!is_refused(&host, &chosen(plan, Choice::Host)));
    }
}

#[test]
fn an_original_is_not_copied_in_again_after_its_data_has_moved() {
    let host = Host::new();
    let mut plans = [with_volume(&host, "db"), database(&host, "web", &[]), with_volume(&host, "db")];
    for (earlier_rows, plan) in plans.iter_mut().enumerate() {
        plan.version.project.imports = host.adoption().version.project.imports;
        if earlier_rows > 0 {
            host.open().continue_last_use(plan).unwrap();
            assert_eq!(host.pending(&plan.version.project, "n2").unwrap(), 0);
        }
        assert_eq!(append(&host, plan, "x").len(), earlier_rows + 1);
    }
}

#[test]
fn an_exchange_is_rolled_back_only_until_it_has_succeeded_and_a_choice_is_valid_once() {
    let host = Host::new();
    let (old, new) = (with_volume(&host, "old"), chosen(with_volume(&host, "new"), Choice::Host));
    append(&host, &old, "1");
    assert_eq!(append(&host, &new, "a"), "a");
    assert!(!is_refused(&host, &old), "the update has failed");
    host.open().confirm(&new).unwrap();
    assert!(is_refused(&host, &old), "an older ledger was restored");

    let back = chosen(old, Choice::Workload);
    assert_eq!(append(&host, &back, "2"), "12");
    host.open().confirm(&back).unwrap();
    assert!(is_refused(&host, &new));
}

#[test]
fn a_rollback_never_mounts_a_path_of_the_host_that_has_been_replicated_since() {
    let host = Host::new();
    let of_host = database(&host, "web", &[bind(host.path("shop/db").to_str().unwrap(), TARGET)]);
    host.start(&of_host).unwrap();
    append(&host, &database(&host, "web", &[bind("./db", TARGET)]), "1");
    assert!(is_refused(&host, &of_host));
}

#[test]
fn a_path_of_the_host_with_files_is_replaced_only_by_its_own_copy() {
    let host = Host::new();
    let path = host.path("shop/db").display().to_string();
    host.start(&database(&host, "web", &[bind(&path, TARGET)])).unwrap();
    host.write("shop/db/table", "1");
    let mut relative = database(&host, "web", &[bind("./db", TARGET)]);
    for plan in [&relative, &with_volume(&host, "db"), &database(&host, "store", &[])] {
        assert!(is_refused(&host, plan) && is_refused(&host, &chosen(plan.clone(), Choice::Workload)));
    }
    let import = Import::new("n1".to_owned(), Source::Path(path));
    relative.version.project.imports.insert("project/db".to_owned(), import);
    assert!(!is_refused(&host, &relative));
    fs::remove_dir_all(host.path("shop/db")).unwrap();
    assert!(is_refused(&host, &Plan { node: "n2".to_owned(), ..relative }));
}

#[test]
fn a_restored_snapshot_is_not_replaced_by_an_import_that_came_after_it() {
    for former in ["db", "other"] {
        let host = Host::new();
        append(&host, &with_volume(&host, former), "1");
        let record = host.read("data/holdfast.json");
        let mut later = chosen(with_volume(&host, "db"), Choice::Host);
        later.version.project.imports = host.adoption().version.project.imports;
        later.version.project.imports.values_mut().for_each(|import| import.replaces = Some("1".to_owned()));
        append(&host, &later, "2");
        host.open().confirm(&later).unwrap();

        fs::remove_dir_all(host.path("data/volumes")).unwrap();
        host.write(&format!("data/volumes/{former}/table"), "1");
        host.write("data/holdfast.json", &record);
        let mut storage = host.open();
        storage.continue_last_use(&later).unwrap();
        assert_eq!(storage.pending_imports(&later.version.project, "shop", "n2").unwrap(), []);
        assert_eq!(append(&host, &later, "3"), "13");
        assert_eq!(append(&host, &chosen(with_volume(&host, former), Choice::Workload), "4"), "134");
    }
}

#[test]
fn neither_a_new_name_nor_another_user_of_the_volume_hides_an_exchange() {
    let host = Host::new();
    append(&host, &with_volume(&host, "db"), "1");
    assert!(is_refused(&host, &database(&host, "store", &[volume("other", TARGET)])));
    let services = json!({ "web": { "image": "db" }, "backup": { "volumes": [volume("db", "/source")] } });
    assert!(is_refused(&host, &plan(version(&host.path("shop"), services), &site(&host.path("data")))));
}

#[test]
fn a_project_with_only_anonymous_volumes_is_adopted_again_where_it_was_given_back() {
    let host = Host::new();
    let first = database(&host, "web", &[]);
    append(&host, &first, "1");
    let destinations = [(first.data_paths().next().unwrap().clone(), host.path("detached"))];
    host.open().note_given_back(&first.version.project, "n1", &destinations).unwrap();
    let mut project = after_deletion(first).version.project;
    project.applied_on = Some("n1".to_owned());
    assert!(matches!(host.pending(&project, "n1"), Err(Error::GivenBack { .. })), "it was pruned");
    host.write("detached/table", "12");
    assert_eq!(host.pending(&project, "n1").unwrap(), 1);
    project.applied_on = Some("n2".to_owned());
    assert!(matches!(host.pending(&project, "n1"), Err(Error::GivenBack { .. })), "its containers may run");
}

#[test]
fn a_snapshot_with_two_sources_gives_the_service_the_one_that_it_wrote_then() {
    let host = Host::new();
    let new = chosen(with_volume(&host, "new"), Choice::Host);
    let back = chosen(with_volume(&host, "old"), Choice::Workload);
    append(&host, &with_volume(&host, "old"), "1");
    append(&host, &new, "a");
    host.open().confirm(&new).unwrap();
    let record = host.read("data/holdfast.json");
    host.open().confirm(&back).unwrap();
    host.write("data/holdfast.json", &record);
    assert_eq!(append(&host, &back, "b"), "ab");
    assert_eq!(host.read("data/volumes/old.kept-1/table"), "1");
}

#[test]
fn a_stored_decision_is_read() {
    for (name, choice) in [("host", Choice::Host), ("workload", Choice::Workload)] {
        let mut stored: Value = include_str!("../../../fixtures/project-1.json").parse().unwrap();
        stored["decision"] = json!({ "id": "0a1b", "choice": name });
        let project = Project::decode(stored.to_string().as_bytes()).unwrap();
        assert_eq!(project.decision, Some(Decision { id: "0a1b".to_owned(), choice }));
    }
}

#[test]
fn a_path_that_release_0_3_had_from_the_host_never_starts_empty() {
    let host = Host::new();
    host.write("data/holdfast.json", r#"{ "version": 1, "host_paths": ["/srv/db"] }"#);
    let mut version = version(&host.path("shop"), json!({ "web": { "volumes": [bind("./db", TARGET)] } }));
    version.project.services.get_mut("web").unwrap().mounts.get_mut(TARGET).unwrap().path =
        "host/srv/db".to_owned();
    let mut plan = plan(version, &site(&host.path("data")));
    assert!(matches!(host.open().check_succession(&plan), Err(Error::HostPathNotCopied(_))));
    host.open().check_succession(&chosen(plan.clone(), Choice::Workload)).unwrap();
    let import = Import::new("n1".to_owned(), Source::Path("/srv/db".to_owned()));
    plan.version.project.imports.insert("host/srv/db".to_owned(), import);
    host.open().check_succession(&plan).unwrap();
}
