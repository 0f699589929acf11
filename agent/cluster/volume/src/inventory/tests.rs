//! Tests the inventory with real files.

use super::*;
use crate::{
    filesystem::mount,
    image::{Image, REGION_BYTES},
    settings::RunDirectory,
};
use cluster_core::{
    ids::{Generation, NodeId},
    ledger::{Lineage, VolumeEnd},
    volume::Content,
};
use std::{fs, path::Path, thread::sleep, time::Duration};
use tempfile::TempDir;

const SYSTEM: u64 = 7;

struct Host {
    root: TempDir,
    brief: Brief,
}

impl Host {
    /// Has a directory with one file, which a volume has just adopted.
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("app");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("rows"), "1").unwrap();
        let lineage = Lineage {
            system: SYSTEM,
            service: "app".to_owned(),
            path: path.display().to_string(),
            generation: Generation(3),
            primary: Some("n1".to_owned()),
            hosts: ["n1".to_owned()].into(),
            end: None,
            program: None,
            also: Vec::new(),
        };
        let brief =
            Brief { lineages: [(SYSTEM, lineage)].into(), relevant: [SYSTEM].into(), ..Brief::default() };
        Self { root, brief }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    /// Each survey is that of a new agent.
    fn survey(&self) -> Inventory {
        Surveyor::new(self.at("volumes")).survey(&self.brief)
    }

    fn new_files(&self) -> Vec<(u64, String)> {
        self.survey().directories.into_iter().map(|found| (found.new_files, found.newest_file)).collect()
    }

    fn write_later(&self, path: &str) {
        // File times advance with the kernel's ticks.
        sleep(Duration::from_millis(20));
        fs::write(self.at(path), "later").unwrap();
    }

    fn end(&mut self, end: VolumeEnd) {
        self.brief.lineages.get_mut(&SYSTEM).unwrap().end = Some(end);
    }
}

#[test]
fn only_files_written_after_the_adoption_are_new_wherever_the_directory_is_moved() {
    let host = Host::new();
    assert_eq!(host.new_files(), [(0, String::new())]);
    fs::rename(host.at("app"), host.at("app.kept-2")).unwrap();
    assert_eq!(host.new_files(), [(0, String::new())]);
    host.write_later("app.kept-2/import");
    assert_eq!(host.survey().directories[0].location(), host.at("app.kept-2").to_str().unwrap());
    assert_eq!(host.new_files(), [(1, "import".to_owned())]);
    fs::rename(host.at("app.kept-2"), host.at("app")).unwrap();
    host.write_later("app/rows");
    assert_eq!(host.new_files(), [(2, "rows".to_owned())]);
}

#[test]
fn all_files_are_new_if_the_host_first_sees_the_volume_after_its_end() {
    let mut host = Host::new();
    host.end(VolumeEnd::Deleted);
    assert_eq!(host.new_files(), [(1, "rows".to_owned())]);
}

#[test]
fn a_record_outlives_the_ledger_until_nothing_is_left_of_its_volume() {
    let mut host = Host::new();
    host.end(VolumeEnd::GivenBack { host: "n1".to_owned() });
    assert_eq!(host.survey().lineages, [], "the ledger has it");
    let lineage = std::mem::take(&mut host.brief).lineages.remove(&SYSTEM).unwrap();
    assert_eq!(host.survey().lineages, [lineage]);
    fs::remove_dir_all(host.at("app")).unwrap();
    assert_eq!(host.survey(), Inventory::default());
}

#[test]
fn damaged_records_are_a_problem_and_are_not_overwritten() {
    let host = Host::new();
    let file = host.at("volumes").join(records::FILE);
    fs::create_dir(host.at("volumes")).unwrap();
    fs::write(&file, "{").unwrap();
    assert!(host.survey().problem.is_some_and(|problem| problem.contains(records::FILE)));
    assert_eq!(fs::read_to_string(file).unwrap(), "{");
}

#[test]
fn records_of_format_1_are_read() {
    let host = Host::new();
    fs::create_dir(host.at("volumes")).unwrap();
    fs::write(host.at("volumes").join(records::FILE), include_str!("lineage-1.json")).unwrap();
    let records = Records::read(&host.at("volumes")).unwrap();
    let ends: Vec<_> = records.lineages.values().map(|lineage| lineage.end.clone()).collect();
    let given_back = VolumeEnd::GivenBack { host: "n2".to_owned() };
    assert_eq!(ends, [Some(VolumeEnd::Replaced), Some(given_back), Some(VolumeEnd::Deleted), None]);
    assert_eq!(records.lineages[&u64::MAX].generation, Generation(40));
    assert_eq!(records.baselines_ns["/srv/shop"], 1_798_761_600_000_000_001);
}

#[test]
fn a_link_that_leads_nowhere_is_not_an_empty_directory() {
    let host = Host::new();
    fs::remove_dir_all(host.at("app")).unwrap();
    std::os::unix::fs::symlink("unmounted/app", host.at("app")).unwrap();
    assert!(host.survey().directories[0].problem.is_some());
}

#[test]
fn locked_kept_and_damaged_images_are_listed() {
    let mut host = Host::new();
    fs::create_dir(host.at("volumes")).unwrap();
    let content = Content::Consistent(Generation(3));
    let _locked = Image::create(&host.at("volumes/app.img"), SYSTEM, content, REGION_BYTES).unwrap();
    fs::write(host.at("volumes/app.img.kept-1"), "truncated").unwrap();
    let list = |host: &Host| -> Vec<_> {
        let images = host.survey().images.into_iter();
        images
            .map(|image| (image.is_kept, image.system, image.content.map(|content| content.generation)))
            .collect()
    };
    assert_eq!(list(&host), [(false, SYSTEM, Some(Some(Generation(3)))), (true, 0, Some(None))]);
    host.brief.served.insert("app".to_owned());
    assert_eq!(list(&host)[0], (false, SYSTEM, None));
}

#[test]
#[ignore = "needs root"]
fn files_below_the_mount_are_found_and_those_in_the_volume_are_not() {
    let host = Host::new();
    host.survey();
    host.write_later("app/hidden");
    let (path, disk) = (host.at("app"), RunDirectory::of(NodeId(1), "app").disk());
    mount::attach(&disk, &path, "tmpfs", 0, "").unwrap();
    host.write_later("app/replicated");
    let found = host.new_files();
    mount::detach(Path::new(&path)).unwrap();
    assert_eq!(found, [(1, "hidden".to_owned())]);
}

#[test]
#[ignore = "needs root"]
fn later_writes_to_the_original_of_a_project_are_found_until_it_is_given_back() {
    let host = Host::new();
    let source = host.at("source");
    fs::rename(host.at("app"), &source).unwrap();
    host.survey();
    holdfast_mirror::marks::set_copied(&source, "app");
    fs::write(host.at("volumes/app.originals-1.json"), format!("[{source:?}]")).unwrap();
    host.write_later("source/compose.yaml");
    assert_eq!(host.new_files(), [(0, String::new())]);
    host.write_later("source/rows");
    assert_eq!(host.new_files(), [(1, "rows".to_owned())]);
    holdfast_mirror::marks::set_given_back(&source, "app");
    assert_eq!(host.new_files(), []);
}
