//! Snapshots after the end of an instance.

use crate::{
    files::with_mounts,
    site::{Site, command, text},
};
use cluster_core::{
    ids::Generation,
    ledger::{Hook, Secret},
};
use holdfast_backup::{
    DataError, DataState, Settings, backup, last_backup, list, restore, restore_if_needed, save_left, state,
};
use std::{
    fs,
    net::TcpListener,
    os::fd::AsRawFd as _,
    time::{Duration, Instant},
};

pub fn the_last_snapshot_is_recorded() {
    let site = Site::new();
    let mut settings = Settings { keep: 1, ..site.settings("a", 1) };
    // The service has written nothing yet.
    restore_if_needed(&settings).unwrap();
    assert_eq!((backup(&settings).unwrap(), last_backup(&settings).unwrap()), (None, None));
    site.write("a", "file", "1");
    backup(&settings).unwrap();
    // The directory is empty, as after a lost disk.
    fs::remove_file(site.data("a").join("file")).unwrap();
    assert!(matches!(last_backup(&settings), Err(DataError::NoData { .. })));
    site.write("a", "file", "1");
    settings.before = Some(Hook { command: vec!["false".into()], timeout_ms: 1_000 });
    settings.after_crash = true;
    let saved = last_backup(&settings).unwrap().unwrap();
    // The repository is checked after the next one.
    assert!(saved.after_crash && !saved.verified, "{saved:?}");
    let all = list(&settings).unwrap();
    assert_eq!((all.len(), all[0].short_id(), all[0].time), (2, saved.short_id(), saved.time));
    assert_eq!((all[0].size, saved.size), (Some(1), Some(1)));
    let mut there = state(&settings).unwrap();
    there.saved.as_mut().unwrap().time = saved.time;
    assert_eq!(there.saved.unwrap().id, saved.id);

    // The same placement goes on.
    restore_if_needed(&settings).unwrap();
    assert_eq!(
        state(&settings).unwrap(),
        DataState { generation: Some(Generation(1)), ..DataState::default() }
    );
    settings.password = Some(Secret::Env("HOLDFAST_NO_SUCH_VARIABLE".into()));
    last_backup(&settings).unwrap_err();
    let printed = text(&command("state", &settings).output().unwrap());
    let there: DataState = serde_json::from_str(&printed).unwrap();
    assert!(
        there.saved.is_none() && there.failed.unwrap().contains("HOLDFAST_NO_SUCH_VARIABLE"),
        "{printed}"
    );

    settings.stop_file = Some(site.dir.path().join("stop"));
    fs::write(site.dir.path().join("stop"), []).unwrap();
    assert_eq!(last_backup(&settings).unwrap(), None);
    // By hand, the newest snapshot is the one from before the failure.
    site.write("a", "file", "2");
    settings.password = None;
    let all = list(&settings).unwrap();
    restore(&settings, None).unwrap();
    assert_eq!(state(&settings).unwrap().from.unwrap().id, all[1].id);
}

pub fn data_left_behind_is_saved_and_kept() {
    let site = Site::new();
    site.write("a", "file", "left");
    restore_if_needed(&site.settings("a", 1)).unwrap();
    site.write("b", "file", "new");
    backup(&site.settings("b", 2)).unwrap();
    restore_if_needed(&site.settings("a", 3)).unwrap();
    assert_eq!((site.read("a", "file").as_str(), site.beside("a").len()), ("new", 1));

    let left = save_left(&site.settings("a", 1)).unwrap();
    assert!(save_left(&site.settings("b", 1)).is_err());
    assert_eq!(list(&site.settings("a", 3)).unwrap().len(), 1);
    let keep = Settings { left: vec![Generation(1)], ..site.settings("a", 3) };
    backup(&keep).unwrap();
    restore(&keep, Some(&left.id)).unwrap();
    assert_eq!(site.read("a", "file"), "left");
    backup(&Settings { discarded: vec![Generation(1)], ..site.settings("a", 3) }).unwrap();
    assert!(restore(&keep, Some(&left.id)).is_err());
}

/// `to` was changed while the instance ran.
pub fn the_last_snapshot_goes_to_the_present_store() {
    let site = Site::new();
    site.write("a", "file", "text");
    let (file, other) = (site.dir.path().join("stop"), site.dir.path().join("other"));
    fs::create_dir(&other).unwrap();
    let at_start = Settings { stop_file: Some(file.clone()), ..site.settings("a", 1) };
    let at_stop = Settings { repository: other.to_str().unwrap().into(), ..site.settings("a", 1) };
    fs::write(file, serde_json::to_vec(&at_stop).unwrap()).unwrap();
    last_backup(&at_start).unwrap();
    assert_eq!((list(&at_start).unwrap().len(), list(&at_stop).unwrap().len()), (0, 1));
}

/// A start may prefer a dump to the service's own files. So none must be left of a backup that the stop has killed.
pub fn an_interrupted_backup_is_finished_first() {
    let site = Site::new();
    site.write("a", "file", "newest");
    let hook = |script: &str| {
        let command = ["sh", "-c", script, site.data("a").to_str().unwrap()].map(Into::into).into();
        Some(Hook { command, timeout_ms: 60_000 })
    };
    let (before, after) = (
        hook(
            r#"echo old >"$0/dump"; (sleep 1; echo late >"$0/late") >/dev/null 2>&1 & sleep 0.3; kill -9 $PPID"#,
        ),
        hook(r#"rm "$0/dump""#),
    );
    let settings = Settings { before, after, ..site.settings("a", 1) };
    for next in ["finish", "restore-if-needed", "last-backup"] {
        assert!(!command("backup", &settings).output().unwrap().status.success());
        assert_eq!(site.read("a", "dump"), "old\n");
        assert!(command(next, &settings).output().unwrap().status.success());
        assert!(!site.data("a").join("dump").exists(), "{next}");
        // The cleaner of the killed backup may start only now. Its lock is a directory beside the data.
        holdfast_wait::until("nothing is left beside the data", || site.beside("a").is_empty());
    }
    std::thread::sleep(Duration::from_secs(1));
    assert!(!site.data("a").join("late").exists(), "a process of the hook went on");
    restore_if_needed(&site.settings("b", 2)).unwrap();
    assert_eq!((site.read("b", "file").as_str(), site.data("b").join("dump").exists()), ("newest", false));
}

/// What is written during a long dump isn't in it.
pub fn a_snapshot_is_as_old_as_its_dump() {
    let site = Site::new();
    site.write("a", "file", "text");
    let script = r#"date +%s%3N >"$0/began"; sleep 1"#;
    let hook = ["sh", "-c", script, site.data("a").to_str().unwrap()].map(Into::into).into();
    let settings =
        Settings { before: Some(Hook { command: hook, timeout_ms: 60_000 }), ..site.settings("a", 1) };
    let output = command("backup", &settings).env("TZ", "Asia/Shanghai").output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let began: u64 = site.read("a", "began").trim().parse().unwrap();
    let time = list(&settings).unwrap()[0].time.0;
    assert!((began - 60_000..=began).contains(&time), "{time} for a dump at {began}");
}

/// The store accepts connections and never answers.
pub fn a_hanging_store() {
    let site = Site::new();
    site.write("a", "file", "text");
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let repository = format!("rest:http://{}/", server.local_addr().unwrap());
    let settings = Settings { repository, ..site.settings("a", 1) };
    let started = Instant::now();
    let error = last_backup(&settings).unwrap_err().to_string();
    assert!(error.contains("can't reach") && started.elapsed() < Duration::from_secs(40), "{error}");
    assert!(state(&settings).unwrap().failed.is_some());
    assert!(fs::exists(site.data("a")).unwrap());
}

/// As root only, in a mount namespace of its own: a file system whose server never answers.
pub fn a_hanging_file_system() {
    let site = Site::new();
    site.write("b", "file", "text");
    let script = r#"exec 5<>/dev/fuse
        mount -i -t fuse -o fd=5,rootmode=40000,user_id=0,group_id=0 none "$STORE" && "$EXE" data last-backup 5<&-"#;
    let started = Instant::now();
    let output = with_mounts(&site, script).env("STORE", site.dir.path().join("backup")).output().unwrap();
    let text = text(&output);
    assert!(
        text.contains("doesn't answer within 20 s") && started.elapsed() < Duration::from_secs(60),
        "{text}"
    );
}

/// As root only, in a mount namespace of its own.
pub fn a_store_that_cant_be_written() {
    let site = Site::new();
    site.write("b", "file", "good");
    backup(&site.settings("b", 2)).unwrap();
    let script = r#"good=$(cat "$DATA/file"); cp -r "$STORE/web" "$STORE/../copy"
        mount -t tmpfs -o size=5M none "$STORE"; cp -r "$STORE/../copy" "$STORE/web"
        head -c 9M /dev/urandom >"$STORE/video" 2>/dev/null; echo new >"$DATA/file"
        "$EXE" data last-backup; rm -r "$DATA"; "$EXE" data restore-if-needed; cat "$DATA/file"; echo
        mount -o remount,ro "$STORE"; "$EXE" data backup; rm -r "$DATA"
        "$EXE" data restore-if-needed; cat "$DATA/file""#;
    let started = Instant::now();
    let output = with_mounts(&site, script).env("STORE", site.dir.path().join("backup")).output().unwrap();
    let text = text(&output);
    assert!(text.contains("no space left while") && text.contains("free some space"), "{text}");
    assert!(text.contains("read-only file system: mount it writable"), "{text}");
    assert!(text.matches("\ngood").count() == 2 && started.elapsed() < Duration::from_secs(120), "{text}");
}

/// A write to a mapped page that is dirty already changes no time of the file. restic would take it for unchanged.
pub fn the_last_snapshot_has_writes_to_mapped_files() {
    let site = Site::new();
    site.write("a", "file", "0");
    let file = fs::File::options().read(true).write(true).open(site.data("a").join("file")).unwrap();
    let settings = site.settings("a", 1);
    // SAFETY: the file has this byte, and nothing else uses the mapping.
    unsafe {
        let byte =
            libc::mmap(std::ptr::null_mut(), 1, libc::PROT_WRITE, libc::MAP_SHARED, file.as_raw_fd(), 0);
        assert_ne!(byte, libc::MAP_FAILED);
        byte.cast::<u8>().write_volatile(b'1');
        backup(&settings).unwrap();
        byte.cast::<u8>().write_volatile(b'2');
        libc::munmap(byte, 1);
    }
    last_backup(&settings).unwrap();
    restore_if_needed(&site.settings("b", 2)).unwrap();
    assert_eq!(site.read("b", "file"), "2");
}

/// The directory has nothing but the dump, and `to` has changed since.
pub fn a_dump_is_saved_and_found_in_a_former_store() {
    let site = Site::new();
    let command =
        ["sh", "-c", r#"echo rows >"$0/dump""#, site.data("a").to_str().unwrap()].map(Into::into).into();
    let settings = Settings { before: Some(Hook { command, timeout_ms: 60_000 }), ..site.settings("a", 1) };
    restore_if_needed(&settings).unwrap();
    let snapshot = backup(&settings).unwrap().unwrap();
    let (repository, former_stores) = (site.dir.path().to_str().unwrap().into(), vec![settings.repository]);
    restore(&Settings { repository, former_stores, ..site.settings("b", 2) }, Some(snapshot.short_id()))
        .unwrap();
    assert_eq!(site.read("b", "dump"), "rows\n");
}
