//! Tests which absolute paths and external volumes are replicated.

use super::*;
use crate::{
    differences,
    project::{Foreign, MountKind},
    testing::{bind, config, read_only, volume},
};
use serde_json::json;
use std::path::Path;

fn options() -> Options {
    Options { as_compose: true, data_path: "/var/lib/holdfast-compose/shop".to_owned(), ..Options::default() }
}

fn after(earlier: &Project) -> Options {
    let data_paths = earlier.data_paths().into_iter().map(str::to_owned).collect();
    Options { sources: earlier.sources.clone(), data_paths, ..options() }
}

fn with_mounts(mounts: &[Value], options: &Options) -> Translation {
    let volumes = json!({ "old": { "external": true, "name": "v" } });
    let written = json!({ "services": { "web": { "volumes": mounts } }, "volumes": volumes });
    translate(&config(Path::new("/srv/shop"), written), options)
}

fn places(translation: &Translation) -> Vec<(&str, &str)> {
    let mounts = translation.project.services["web"].mounts.iter();
    mounts.map(|(target, mount)| (target.as_str(), mount.path.as_str())).collect()
}

#[test]
fn only_writable_data_on_the_hosts_disks_is_replicated() {
    let mounts = [
        bind("/srv/data/", "/0"),
        read_only("/srv/data/../data/pictures", "/1"),
        volume("old", "/2"),
        read_only("/srv/films", "/3"),
        bind("/etc/hosts", "/4"),
        bind("/var/log/app", "/5"),
        bind("/mnt/nas", "/6"),
        bind("/srv/cache", "/7"),
        bind("/srv/thumbnails", "/ignored/8"),
        bind("/srv/db.sock", "/9"),
    ];
    let mut options = Options { ignored_paths: vec!["/srv/cache".into(), "/ignored".into()], ..options() };
    options.natures.insert("/mnt/nas".into(), Nature::Foreign(Foreign::NetworkPath));
    options
        .natures
        .extend(["/var/log/app", "/srv/cache", "/srv/films"].map(|path| (path.into(), Nature::Directory)));
    options.natures.insert("/srv/thumbnails".into(), Nature::File);
    let result = with_mounts(&mounts, &options);
    assert_eq!(result.refusals, [""; 0]);
    assert_eq!(
        places(&result),
        [("/0", "host/srv/data"), ("/1", "host/srv/data/pictures"), ("/2", "volumes/old")]
    );
    assert_eq!(result.project.services["web"].definition["volumes"], json!(mounts[3..]));
    assert_eq!(Vec::from_iter(&result.project.created_paths), ["/srv/cache", "/var/log/app"]);
    assert_eq!(Vec::from_iter(result.project.foreign.keys()), ["/mnt/nas"]);
    assert_eq!(Vec::from_iter(&result.shared), ["/srv/cache", "/srv/thumbnails", "/var/log/app"]);
}

#[test]
fn a_path_that_one_service_ignores_is_still_replicated_for_another() {
    let options = Options { ignored_paths: vec!["/cache".into()], ..options() };
    let result = with_mounts(&[bind("/srv/data", "/cache"), bind("/srv/data", "/data")], &options);
    assert_eq!(places(&result), [("/cache", "host/srv/data"), ("/data", "host/srv/data")]);
}

#[test]
fn a_replicated_path_never_returns_to_the_host_unnoticed() {
    let first = with_mounts(&[bind("/srv/data", "/data")], &options()).project;
    let read = with_mounts(&[read_only("/srv/data", "/data")], &after(&first));
    assert_eq!(places(&read), [("/data", "host/srv/data")]);
    let ignoring = Options { ignored_paths: vec!["/data".into()], ..after(&first) };
    let ignored = with_mounts(&[bind("/srv/data", "/data")], &ignoring).project;
    assert_eq!(Vec::from_iter(differences::outdated_sources(&first, &ignored)), ["/srv/data"]);
    let parent = with_mounts(&[bind("/srv", "/all"), bind("/srv/data", "/data")], &after(&first));
    assert!(parent.refusals[0].contains("only the original of /srv/data"), "{:?}", parent.refusals);
}

#[test]
fn a_reader_of_the_parent_sees_the_live_files() {
    let result = with_mounts(
        &[read_only("/srv", "/backup"), bind("/srv/data", "/data"), read_only("/", "/host")],
        &options(),
    );
    assert_eq!(places(&result), [("/backup/data", "host/srv/data"), ("/data", "host/srv/data")]);
    let mount = &result.project.services["web"].mounts["/backup/data"];
    assert!(
        mount.read_only
            && mount.kind == MountKind::Data
            && result.project.created_paths.contains("/srv/data")
    );
}

#[test]
fn a_source_that_cannot_be_copied_whole_is_refused() {
    for nature in [Nature::NotMounted("/disk".into()), Nature::ContainsNetworkMount("/disk/db/nas".into())] {
        let options = Options { natures: [("/disk/db".into(), nature)].into(), ..options() };
        assert_eq!(with_mounts(&[bind("/disk/db", "/db")], &options).refusals.len(), 1);
    }
}

#[test]
fn an_external_volume_on_the_network_is_created_on_each_host() {
    let driver_options = BTreeMap::from([("type".to_owned(), "nfs".to_owned())]);
    let nature = Nature::Foreign(Foreign::NetworkVolume(driver_options.clone()));
    let result = with_mounts(
        &[volume("old", "/old")],
        &Options { natures: [("v".into(), nature)].into(), ..options() },
    );
    assert!(places(&result).is_empty() && result.project.volumes["old"]["external"] == true);
    assert_eq!(result.project.created_volumes["v"], driver_options);
}

#[test]
fn a_large_project_is_described_in_a_few_lines() {
    let mounts = |kind: fn(&str, &str) -> Value, parent: &'static str| {
        (0..40).map(move |number| kind(&format!("{parent}/{number}"), &format!("{parent}/{number}")))
    };
    let mounts = Vec::from_iter(mounts(bind, "/srv/data").chain(mounts(read_only, "/srv/films")));
    let mut config = config(Path::new("/srv/shop"), json!({ "services": { "web": { "volumes": mounts } } }));
    let unset = |number| format!("The \"V{number}\" variable is not set. Defaulting to a blank string.");
    config.warnings = (0..40).map(unset).collect();
    let Translation { overview, notes, .. } = translate(&config, &options());
    assert!(overview.len() == 1 && overview[0].ends_with("and 36 more are replicated"), "{overview:?}");
    assert!(notes.len() == 2 && notes[0].contains("V39") && notes[1].contains("/srv/films/39"), "{notes:?}");
}

#[test]
fn what_another_workload_replicates_is_mounted_from_its_data() {
    let offer = |source, root: &str| Offer {
        lender: "wiki".into(),
        source,
        data: "/data/wiki".into(),
        root: root.into(),
    };
    let offers = vec![
        offer(Source::Path("/srv/files".into()), "/data/wiki/host/srv/files"),
        offer(Source::Volume("v".into()), "/data/wiki/volumes/media"),
    ];
    let mounts = [read_only("/srv/files/public", "/0"), volume("old", "/1"), bind("/srv/files-2", "/2")];
    let first = with_mounts(&mounts, &Options { offers: offers.clone(), ..options() }).project;
    assert_eq!(first.data_paths(), ["host/srv/files-2"].into());
    assert!(first.host_paths.is_empty());
    let passed = first.services["web"].list("volumes");
    assert_eq!(
        Vec::from_iter(passed.map(|mount| (text(&mount["source"]), mount["read_only"] == true))),
        [("/data/wiki/host/srv/files/public", true), ("/data/wiki/volumes/media", false)]
    );

    let originals = Vec::from_iter(first.loans.values().filter_map(Loan::original));
    assert_eq!(originals, Vec::from_iter(offers.iter().map(|offer| offer.source.clone())));

    let without_lender = Options { loans: first.loans.clone(), ..after(&first) };
    assert_eq!(with_mounts(&mounts, &without_lender).project.services, first.services);
    let own = with_mounts(&mounts[1..], &options()).project;
    assert!(with_mounts(&mounts[1..], &Options { offers, ..after(&own) }).project.loans.is_empty());
}
