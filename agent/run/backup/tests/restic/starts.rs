//! Which data an instance starts with if the cluster knows about it.

use crate::{
    failures::damage_newest,
    files::with_mounts,
    site::{Site, is_empty, text},
};
use cluster_core::{ids::Generation, time::WallTime};
use holdfast_backup::{
    Known, KnownSnapshot, Restored, Settings, Snapshot, StartSnapshot, backup, last_backup,
    restore_if_needed, state,
};
use std::fs;

const MINUTE_MS: u64 = 60_000;

fn with(mut settings: Settings, known: Known) -> Settings {
    settings.known = Some(known);
    settings
}

fn here(generation: u64) -> Known {
    Known { here: Some(Generation(generation)), ..Known::default() }
}

fn known(snapshot: &Snapshot, settings: &Settings) -> Option<KnownSnapshot> {
    let (id, store) = (snapshot.short_id().to_owned(), settings.repository.clone());
    Some(KnownSnapshot { id, taken_at: snapshot.time, store })
}

fn error(settings: &Settings) -> String {
    restore_if_needed(settings).unwrap_err().to_string()
}

pub fn known_data_is_kept_or_put_back() {
    let site = Site::new();
    let first = with(site.settings("a", 1), Known::default());
    assert_eq!(restore_if_needed(&first).unwrap(), Restored::Empty);
    // Nothing below needs the store.
    fs::rename(site.dir.path().join("backup"), site.dir.path().join("gone")).unwrap();
    assert_eq!(restore_if_needed(&first).unwrap(), Restored::Current);
    site.write("a", "file", "1");
    assert_eq!(restore_if_needed(&with(site.settings("a", 2), here(1))).unwrap(), Restored::Current);
    assert_eq!(state(&first).unwrap().generation, Some(Generation(2)));
    site.write("a", "file", "2");
    // The cluster didn't notice that placement 2 ran.
    assert_eq!(restore_if_needed(&with(site.settings("a", 3), here(1))).unwrap(), Restored::Current);
    assert_eq!(site.read("a", "file"), "2");

    let copy = site.data("a").with_file_name("-my data.replaced-20260102T030405Z");
    fs::rename(site.data("a"), &copy).unwrap();
    site.write("a", "file", "unknown");
    assert_eq!(restore_if_needed(&with(site.settings("a", 4), here(3))).unwrap(), Restored::Current);
    assert_eq!((site.read("a", "file").as_str(), copy.exists(), site.beside("a").len()), ("2", false, 1));
}

pub fn a_replaced_disk_is_noticed() {
    let site = Site::new();
    site.write("a", "file", "1");
    let snapshot = backup(&site.settings("a", 1)).unwrap().unwrap();
    fs::remove_dir_all(site.data("a")).unwrap();
    let mut settings = with(site.settings("a", 2), here(1));
    let change =
        |settings: &mut Settings, change: &dyn Fn(&mut Known)| change(settings.known.as_mut().unwrap());
    let newest = known(&snapshot, &settings);
    change(&mut settings, &|known| {
        known.newest = newest.clone();
        known.last_sign = Some(cluster_core::time::WallTime(snapshot.time.0 + 10 * MINUTE_MS));
        known.may_lose_ms = 9 * MINUTE_MS;
    });
    let text = error(&settings);
    assert!(
        text.contains("would lose the last 10 min of writes") && text.contains("--accept-loss"),
        "{text}"
    );
    assert!(!site.data("a").exists());
    change(&mut settings, &|known| known.may_lose_ms = 10 * MINUTE_MS);
    assert!(matches!(restore_if_needed(&settings).unwrap(), Restored::Snapshot { .. }));
    let from = StartSnapshot { id: snapshot.id, taken_at: snapshot.time };
    assert_eq!(state(&settings).unwrap().from, Some(from));

    // Without any snapshot, only a person can decide.
    let mut lost = with(site.settings("b", 2), here(1));
    lost.workload = "other".into();
    let text = error(&lost);
    assert!(text.contains("is gone") && text.contains("start other --accept-loss"), "{text}");
    change(&mut lost, &|known| known.accept_loss = true);
    assert_eq!(restore_if_needed(&lost).unwrap(), Restored::Empty);
    assert_eq!(state(&lost).unwrap().from, Some(StartSnapshot::default()));
    assert_eq!(restore_if_needed(&lost).unwrap(), Restored::Current);
}

pub fn a_new_host_with_the_name_of_the_last_one_restores() {
    let site = Site::new();
    site.write("a", "file", "orders");
    let snapshot = backup(&site.settings("a", 1)).unwrap().unwrap();
    let newest = known(&snapshot, &site.settings("a", 1));
    for (generation, newest) in [(2, newest), (3, None)] {
        fs::remove_dir_all(site.data("a")).unwrap();
        site.write("a", "file", "as the package made it");
        let settings = with(site.settings("a", generation), Known { newest, ..Known::default() });
        assert!(matches!(
            restore_if_needed(&settings).unwrap(),
            Restored::Snapshot { replaced: Some(_), .. }
        ));
        assert_eq!(site.read("a", "file"), "orders");
    }
}

/// As root only, in a mount namespace of its own.
pub fn a_disk_that_isnt_mounted_is_noticed() {
    let site = Site::new();
    fs::create_dir_all(site.data("b")).unwrap();
    let mut settings = with(site.settings("b", 2), Known::default());
    settings.state_dir = Some(site.dir.path().join("state"));
    let first = serde_json::to_string(&settings).unwrap();
    settings.known = Some(here(2));
    settings.generation = Generation(3);
    let second = serde_json::to_string(&settings).unwrap();
    let script = r#"mount -t tmpfs none "$DATA"; echo "none $DATA tmpfs" | sed 's/-my data/-my\\040data/' >"$DATA/../fstab"
        HOLDFAST_DATA=$FIRST "$EXE" data restore-if-needed; touch "$DATA/file"
        umount "$DATA"; echo; export HOLDFAST_DATA="$SECOND"
        "$EXE" data restore-if-needed; ls -A "$DATA"
        mount --bind "$DATA/../fstab" /etc/fstab; rm -r "$DATA/../../state"; "$EXE" data restore-if-needed; ls -A "$DATA""#;
    let output = with_mounts(&site, script).env("FIRST", first).env("SECOND", second).output().unwrap();
    let text = text(&output);
    let point = format!("belongs on {}, which isn't mounted", site.data("b").display());
    assert!(text.contains("begins empty") && text.matches(&point).count() == 2, "{text}");
    assert!(is_empty(&site.data("b")), "{text}");
}

pub fn the_store_must_have_the_newest_snapshot() {
    let site = Site::new();
    site.write("a", "file", "1");
    let snapshot = last_backup(&site.settings("a", 1)).unwrap().unwrap();
    let newest = known(&snapshot, &site.settings("a", 1));
    let elsewhere = || {
        let mut settings = with(site.settings("b", 2), Known { newest: newest.clone(), ..Known::default() });
        settings.repository = site.dir.path().join("new store").to_str().unwrap().into();
        settings
    };
    fs::create_dir(site.dir.path().join("new store")).unwrap();
    fs::rename(site.dir.path().join("backup"), site.dir.path().join("away")).unwrap();
    let text = error(&elsewhere());
    assert!(text.contains(snapshot.short_id()) && text.contains("/backup"), "{text}");
    assert!(!site.data("b").exists());
    let mut accepted = elsewhere();
    accepted.known.as_mut().unwrap().accept_loss = true;
    accepted.path = site.data("c").to_str().unwrap().into();
    assert_eq!(restore_if_needed(&accepted).unwrap(), Restored::Empty);
    fs::rename(site.dir.path().join("away"), site.dir.path().join("backup")).unwrap();
    assert!(matches!(restore_if_needed(&elsewhere()).unwrap(), Restored::Snapshot { .. }));
    assert_eq!(site.read("b", "file"), "1");
    // The node that wrote the last snapshot still has its data.
    let known = Known { newest, ..Known::default() };
    assert_eq!(restore_if_needed(&with(site.settings("a", 3), known.clone())).unwrap(), Restored::Current);
    // The cluster doesn't know that placement 3 went on here.
    site.write("a", "file", "1, later");
    assert_eq!(restore_if_needed(&with(site.settings("a", 4), known)).unwrap(), Restored::Current);
    assert_eq!(site.read("a", "file"), "1, later");
}

pub fn an_older_snapshot_needs_consent() {
    let site = Site::new();
    site.write("a", "file", "good");
    backup(&site.settings("a", 1)).unwrap();
    let newest = damage_newest(&site);
    let known = Known { newest: known(&newest, &site.settings("a", 1)), ..Known::default() };
    let mut settings = with(site.settings("b", 2), known);
    let text = error(&settings);
    assert!(text.contains("would lose") && text.contains("is damaged"), "{text}");
    assert!(!site.data("b").exists());
    settings.known.as_mut().unwrap().may_lose_ms = 10 * MINUTE_MS;
    assert!(matches!(restore_if_needed(&settings).unwrap(), Restored::Snapshot { .. }));
    assert_eq!(site.read("b", "file"), "good");
}

/// The store isn't mounted, and its mount point is empty or has what was written there by mistake.
pub fn nothing_is_written_to_a_store_without_the_newest_snapshot() {
    let site = Site::new();
    let (plain, repository) = (site.settings("a", 1), site.dir.path().join("backup/web"));
    site.write("a", "file", "1");
    let newest = backup(&plain).unwrap().unwrap();
    let mut later = newest.clone();
    later.time = WallTime(newest.time.0 + 1);
    let knows = |snapshot| with(plain.clone(), Known { newest: known(snapshot, &plain), ..here(1) });
    let refused = last_backup(&knows(&later)).unwrap_err().to_string();
    assert!(refused.contains("`holdfast backup now web --start-over`"), "{refused}");
    fs::remove_dir_all(&repository).unwrap();
    assert!(backup(&knows(&newest)).is_err() && !repository.exists());
    // Another store begins without it.
    let repository = site.dir.path().to_str().unwrap().into();
    backup(&Settings { repository, ..knows(&newest) }).unwrap();
}
