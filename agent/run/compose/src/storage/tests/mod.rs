//! Tests that nothing which a service has written is replaced or deleted.

mod carry;
mod outdated;
mod second_steps;
mod succession;

use super::*;
use crate::{
    project::{Choice, Decision, Import, Original, Source},
    testing::{bind, plan, read_only, site, version, volume},
};
use holdfast_mirror::Pass;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A project's directory, and its data beside it.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(path)
    }

    fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    /// As a new instance finds it.
    fn open(&self) -> Storage {
        Storage::open(&self.path("data")).unwrap()
    }

    fn plan(&self, mount: &Value) -> Plan {
        plan(version(&self.path("shop"), json!({ "web": { "volumes": [mount] } })), &site(&self.path("data")))
    }

    /// Returns whether the service starts without data.
    fn start(&self, plan: &Plan) -> Result<bool, Error> {
        let mut storage = self.open();
        storage.continue_last_use(plan)?;
        let fresh = storage.provide_mounts(plan, &web())?;
        storage.commit(plan).map(|()| !fresh.is_empty())
    }

    /// The volume `db`, which the original containers on n1 have in `old`.
    fn adoption(&self) -> Plan {
        let mut plan = self.plan(&volume("db", "/db"));
        let (node, project) = ("n1".to_owned(), &mut plan.version.project);
        let source = Source::Volume("shop_db".to_owned());
        project.imports.insert("volumes/db".to_owned(), Import::new(node.clone(), source));
        project.original = Some(Original { node, runs: true, hostnames: BTreeMap::new() });
        plan
    }

    fn pending(&self, project: &Project, node: &str) -> Result<usize, Error> {
        self.open().pending_imports(project, "shop", node).map(|pending| pending.len())
    }
}

fn decision(choice: Choice) -> Decision {
    Decision { id: format!("{choice:?}"), choice }
}

fn web() -> BTreeSet<String> {
    ["web".to_owned()].into()
}

#[test]
fn an_interrupted_adoption_is_repeated_and_a_finished_one_never() {
    let host = Host::new();
    let plan = host.adoption();
    let project = &plan.version.project;
    assert!(matches!(host.pending(project, "n2"), Err(Error::DataElsewhere { .. })));
    host.write("data/volumes/db/earlier", "kept");
    host.write("old/table", "one");
    host.open().copy_in(Pass::Early, "volumes/db", &host.path("old")).unwrap();

    host.write("old/table", "two");
    assert_eq!(host.pending(project, "n1").unwrap(), 1);
    host.open().copy_in(Pass::Last, "volumes/db", &host.path("old")).unwrap();
    assert!(host.open().awaits_start(project), "only a start completes the copy");
    assert!(!host.start(&plan).unwrap());
    assert!(!host.open().awaits_start(project));
    assert_eq!(
        [host.read("data/volumes/db/table"), host.read("data/volumes/db.kept-1/earlier")],
        ["two", "kept"]
    );
    assert_eq!(host.pending(project, "n2").unwrap(), 0);
    assert!(!host.open().awaits_adoption(project));
    assert!(matches!(
        host.open().copy_in(Pass::Last, "volumes", &host.path("old")),
        Err(Error::TargetFilled { .. })
    ));
}

#[test]
fn a_missing_source_is_no_empty_one() {
    let host = Host::new();
    assert!(matches!(
        host.open().copy_in(Pass::Last, "volumes/db", &host.path("old")),
        Err(Error::SourceMissing(_))
    ));
}

#[test]
fn a_failed_adoption_stops_the_originals_only_once_for_each_version() {
    let host = Host::new();
    let mut project = host.adoption().version.project;
    host.open().note_failed_adoption(&project, "no room").unwrap();
    assert!(matches!(host.pending(&project, "n1"), Err(Error::AdoptionFailed(_))));
    project.limits.restart_attempts += 1;
    assert_eq!(host.pending(&project, "n1").unwrap(), 1);
}

#[test]
fn data_that_was_given_back_is_used_only_after_a_new_adoption() {
    let host = Host::new();
    let plan = host.adoption();
    host.start(&plan).unwrap();
    let mut project = plan.version.project;
    host.open().note_given_back(&project, "n1", &[]).unwrap();
    assert!(matches!(host.pending(&project, "n1"), Err(Error::GivenBack { .. })));
    project.id = "another".to_owned();
    assert_eq!(host.pending(&project, "n1").unwrap(), 1);
    project.imports.values_mut().for_each(|import| import.node = "n2".to_owned());
    assert!(matches!(host.pending(&project, "n2"), Err(Error::GivenBack { .. })), "n2 has older files");
    let kept = Project { decision: Some(decision(Choice::Workload)), original: None, ..project.clone() };
    assert_eq!(host.pending(&kept, "n2").unwrap(), 0);
    project.imports.clear();
    assert!(matches!(host.pending(&project, "n2"), Err(Error::GivenBack { .. })));
}

#[test]
fn data_of_a_deleted_workload_is_replaced_only_by_a_newer_source() {
    let host = Host::new();
    let mut plan = host.adoption();
    host.start(&plan).unwrap();
    host.write("data/volumes/db/table", "of the deleted workload");
    let project = &mut plan.version.project;
    project.id = "another".to_owned();
    project.original.as_mut().unwrap().runs = false;
    assert_eq!(host.pending(project, "n2").unwrap(), 0);

    project.original.as_mut().unwrap().runs = true;
    project.imports.get_mut("volumes/db").unwrap().replaces = Some("1".to_owned());
    assert!(matches!(host.pending(project, "n2"), Err(Error::DataElsewhere { .. })));
    let mut storage = host.open();
    assert!(
        storage.awaits_adoption(project)
            && storage.pending_imports(project, "shop", "n1").unwrap().len() == 1
    );
    host.write("old/table", "newer");
    storage.copy_in(Pass::Last, "volumes/db", &host.path("old")).unwrap();
    storage.commit(&plan).unwrap();
    assert_eq!(host.read("data/volumes/db/table"), "newer");
    assert_eq!(host.read("data/volumes/db.kept-1/table"), "of the deleted workload");
    assert_eq!(host.pending(&plan.version.project, "n2").unwrap(), 0);
}

#[test]
fn a_writable_file_keeps_its_changes_until_it_is_edited() {
    let host = Host::new();
    let start_with = |text: &str| {
        host.write("shop/app.ini", text);
        host.start(&host.plan(&bind("./app.ini", "/app.ini"))).unwrap();
        host.read("data/project/app.ini")
    };
    assert_eq!([start_with("one"), start_with("two")], ["one", "two"]);
    assert!(!host.path("data/project/app.ini.kept-1").exists(), "the service had changed nothing");
    host.write("data/project/app.ini", "of the service");
    assert_eq!([start_with("two"), start_with("three")], ["of the service", "three"]);
    assert_eq!(host.read("data/project/app.ini.kept-1"), "of the service");
    assert_eq!(start_with("two"), "of the service", "after a rollback");
}

#[test]
fn only_an_empty_volume_gets_the_files_of_its_image_and_never_a_part_of_them() {
    let host = Host::new();
    let (plan, mut storage) = (host.plan(&volume("site", "/site")), host.open());
    assert_eq!(storage.provide_mounts(&plan, &web()).unwrap(), web());
    let seed = storage.seeds(&plan, &web()).remove(0);
    fs::write(storage.begin_seed(&seed).unwrap().unwrap().join("before-a-crash"), "").unwrap();
    let filled = storage.begin_seed(&seed).unwrap().unwrap();
    fs::write(filled.join("index.php"), "").unwrap();
    storage.finish_seed(&seed, &filled).unwrap();
    let names: Vec<_> =
        fs::read_dir(&seed.directory).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["index.php"]);
    assert_eq!(storage.begin_seed(&seed).unwrap(), None);
}

#[test]
fn a_link_of_a_service_never_mounts_files_of_the_host() {
    let host = Host::new();
    host.write("data/project/other", "");
    std::os::unix::fs::symlink("/etc", host.path("data/project/files")).unwrap();
    let error = host.start(&host.plan(&bind("./files/ssl", "/ssl"))).unwrap_err();
    assert!(error.to_string().contains("leads out of the project's data"), "{error}");
}

#[test]
fn a_path_of_the_host_is_created_only_at_its_first_use() {
    let host = Host::new();
    let plan = host.plan(&bind(host.path("photos").to_str().unwrap(), "/photos"));
    let mut storage = host.open();
    storage.provide_host_paths(&plan.version.project).unwrap();
    storage.commit(&plan).unwrap();
    fs::remove_dir(host.path("photos")).unwrap();
    assert!(matches!(host.open().provide_host_paths(&plan.version.project), Err(Error::HostPathMissing(_))));
}

#[test]
fn a_path_whose_content_need_not_move_is_created_on_each_host() {
    let host = Host::new();
    let mut plan = host.plan(&bind(host.path("cache").to_str().unwrap(), "/cache"));
    plan.version.project.created_paths.clone_from(&plan.version.project.host_paths);
    for _each_host in 0..2 {
        let mut storage = host.open();
        storage.provide_host_paths(&plan.version.project).unwrap();
        storage.commit(&plan).unwrap();
        fs::remove_dir(host.path("cache")).unwrap();
    }
}

#[test]
fn a_directory_is_lent_only_once_its_lender_has_filled_it() {
    let host = Host::new();
    let plan = host.plan(&bind("./files", "/files"));
    let mut storage = host.open();
    let place = plan.data_paths().next().unwrap().clone();
    let (data, root) = (storage.root().to_owned(), storage.root().join(&place));
    let source = Source::Path("/srv/files".to_owned());
    let loan = crate::project::Loan { lender: "site".to_owned(), source, data, path: root.join("new"), root };
    fs::create_dir_all(&loan.root).unwrap();
    assert!(matches!(loans::provide(&loan), Err(Error::LoanMissing { .. })));
    storage.commit(&plan).unwrap();
    loans::provide(&loan).unwrap();
    assert!(loan.path.is_dir() && loans::check_mounted(&loan).is_err());
    std::os::unix::fs::symlink("/tmp", loan.root.join("current")).unwrap();
    let linked = crate::project::Loan { path: loan.root.join("current"), ..loan.clone() };
    assert!(loans::provide(&linked).unwrap_err().to_string().contains("leads out"));

    storage.record.copying.insert(place);
    storage.save().unwrap();
    assert!(matches!(loans::provide(&loan), Err(Error::LoanMissing { .. })));
}

#[test]
fn a_former_borrower_does_not_begin_with_an_empty_directory() {
    let host = Host::new();
    let mut plan = host.plan(&volume("db", "/db"));
    let source = Source::Volume("shared".to_owned());
    plan.version.project.sources.insert("volumes/db".to_owned(), source.clone());
    let mut storage = host.open();
    storage.record.borrowed.push((source, "site".to_owned()));
    assert!(matches!(storage.check_succession(&plan), Err(Error::FormerLoan { .. })));
}

#[test]
fn an_empty_directory_keeps_its_mode() {
    let host = Host::new();
    let mut plan = host.plan(&bind("./files", "/files"));
    let access = crate::project::Access { mode: 0o770, user: 0, group: 0 };
    plan.version.project.empty_sources.insert("project/files".to_owned(), access);
    host.start(&plan).unwrap();
    assert_eq!(fs::metadata(host.path("data/project/files")).unwrap().permissions().mode() & 0o777, 0o770);
}

#[test]
fn a_record_of_format_1_is_read_whole_and_a_damaged_one_is_no_new_one() {
    let host = Host::new();
    for stored in [
        include_str!("../../../fixtures/record-1.json"),
        include_str!("../../../fixtures/record-1-with-last-use.json"),
        include_str!("../../../fixtures/record-1-with-read-only.json"),
        include_str!("../../../fixtures/record-1-with-carried.json"),
        include_str!("../../../fixtures/record-1-with-not-given-back.json"),
        include_str!("../../../fixtures/record-1-with-on-trial.json"),
        include_str!("../../../fixtures/record-1-with-outdated.json"),
    ] {
        host.write("data/holdfast.json", stored);
        assert_eq!(serde_json::to_value(&host.open().record).unwrap(), stored.parse::<Value>().unwrap());
        host.write("data/holdfast.json", &stored[..40]);
        assert!(matches!(Storage::open(&host.path("data")), Err(Error::Format { .. })));
    }
}

#[test]
fn an_anonymous_volume_that_was_given_back_is_found_without_its_container() {
    let host = Host::new();
    let mut project = host.adoption().version.project;
    let destinations = [("anonymous/web/files".to_owned(), host.path("detached"))];
    host.open().note_given_back(&project, "n1", &destinations).unwrap();
    project.id = "another".to_owned();
    project.applied_on = Some("n1".to_owned());
    assert_eq!(host.pending(&project, "n1").unwrap(), 1, "it was pruned");
    host.write("detached/upload", "newer");
    assert_eq!(host.open().pending_imports(&project, "shop", "n1").unwrap()[1].0, "anonymous/web/files");
}

#[test]
fn a_restored_ledger_does_not_repeat_the_adoption_from_before_a_give_back() {
    let host = Host::new();
    let adopt = |id: &str| {
        let mut plan = host.adoption();
        plan.version.project.id = id.to_owned();
        plan.version.project.imports.values_mut().for_each(|import| import.replaces = Some(id.to_owned()));
        let mut storage = host.open();
        assert_eq!(storage.pending_imports(&plan.version.project, "shop", "n1").unwrap().len(), 1);
        storage.commit(&plan).unwrap();
        plan.version.project
    };
    let first = adopt("first");
    host.open().note_given_back(&first, "n1", &[]).unwrap();
    adopt("second");
    assert_eq!(host.pending(&first, "n1").unwrap(), 0);
}

#[test]
fn only_a_source_that_is_no_longer_mounted_suggests_a_renaming() {
    let host = Host::new();
    host.start(&host.plan(&volume("db", "/db"))).unwrap();
    let has_unused = |name| host.open().has_unused_source(&host.plan(&volume(name, "/db")).version.project);
    assert!(has_unused("store") && !has_unused("db"));
}

#[test]
fn a_writable_file_follows_the_mode_of_the_version_unless_the_service_has_set_one() {
    let host = Host::new();
    let chmod =
        |path: &str, mode: u32| fs::set_permissions(host.path(path), Permissions::from_mode(mode)).unwrap();
    let start_with = |mode: u32| {
        chmod("shop/app.ini", mode);
        host.start(&host.plan(&bind("./app.ini", "/app.ini"))).unwrap();
        fs::metadata(host.path("data/project/app.ini")).unwrap().permissions().mode() & 0o777
    };
    host.write("shop/app.ini", "applied");
    assert_eq!(start_with(0o644), 0o644);
    host.write("data/project/app.ini", "of the service");
    assert_eq!(start_with(0o600), 0o600);
    chmod("data/project/app.ini", 0o660);
    assert_eq!(start_with(0o644), 0o660);
    assert_eq!(host.read("data/project/app.ini"), "of the service");
}

#[test]
fn an_edit_of_a_read_only_file_is_reported_once_and_outlives_the_file() {
    // The second file is kept in memory.
    for applied in ["applied", "PRIVATE KEY"] {
        let host = Host::new();
        host.write("shop/app.ini", applied);
        let (plan, mut storage) = (host.plan(&read_only("./app.ini", "/app.ini")), host.open());
        let mounted = &plan.services["web"].mounts["/app.ini"].source;
        for edits in [["draft", "first"], ["draft", "second"]] {
            storage.provide_mounts(&plan, &web()).unwrap();
            assert!(storage.save_edits(&plan).unwrap().is_empty());
            for edit in edits {
                fs::write(mounted, edit).unwrap();
                assert_eq!(storage.save_edits(&plan).unwrap().len(), 1);
            }
            assert!(host.open().save_edits(&plan).unwrap().is_empty());
            storage.remove_other_files(None, &host.path("data.memory")).unwrap();
        }
        assert_eq!(host.read("data/edited/project/app.ini.kept-1"), "first");
        assert_eq!(host.read("data/edited/project/app.ini.kept-2"), "second");
    }
}

#[test]
fn an_added_file_is_an_edit_but_one_that_a_power_failure_has_emptied_is_not() {
    let host = Host::new();
    host.write("shop/conf/emptied", "applied");
    host.write("shop/conf/unchanged", "applied");
    let plan = host.plan(&read_only("./conf", "/conf"));
    host.start(&plan).unwrap();
    let mounted = &plan.services["web"].mounts["/conf"].source;
    fs::write(mounted.join("emptied"), "").unwrap();
    fs::write(mounted.join("added"), "hotfix").unwrap();
    assert_eq!(host.open().save_edits(&plan).unwrap().len(), 1);
    assert_eq!(host.read("data/edited/project/conf/added.kept-1"), "hotfix");
}

#[test]
fn edits_of_a_stopped_project_are_saved_when_another_version_starts() {
    let host = Host::new();
    host.write("shop/conf/edited", "applied");
    host.write("shop/conf/updated", "applied");
    let earlier = host.plan(&read_only("./conf", "/conf"));
    host.start(&earlier).unwrap();
    let mounted = &earlier.services["web"].mounts["/conf"].source;
    fs::write(mounted.join("edited"), "hotfix").unwrap();
    std::os::unix::fs::symlink("../available/site", mounted.join("link")).unwrap();

    host.write("shop/conf/updated", "applied later");
    let mut storage = host.open();
    assert_eq!(storage.save_edits(&host.plan(&read_only("./conf", "/conf"))).unwrap().len(), 2);
    storage.remove_other_files(None, &host.path("data.memory")).unwrap();
    assert_eq!(host.read("data/edited/project/conf/edited.kept-1"), "hotfix");
    assert_eq!(host.read("data/edited/project/conf/link.kept-1"), "../available/site");
    assert!(storage.record.read_only.is_empty());
}
