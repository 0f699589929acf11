//! What happens to files.

use crate::site::{Site, command, noise, text};
use holdfast_backup::{Restored, Settings, VARIABLE, backup, list, restore_if_needed};
use std::{
    fs::{self, File},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, chown, symlink},
        net::UnixListener,
    },
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

const SPARSE_BYTES: u64 = 20 << 20;

pub fn everything_about_files_survives() {
    files_survive(None);
}

/// As root only, because the files are given to another user.
pub fn files_of_another_user_survive() {
    files_survive(Some(Owner { uid: 1234, gid: 2345 }));
}

#[derive(Clone, Copy)]
struct Owner {
    uid: u32,
    gid: u32,
}

/// `other_owner` gets the data directory and one of the files.
fn files_survive(other_owner: Option<Owner>) {
    let site = Site::new();
    let data = site.data("a");
    let odd = "two\nlines, a 'quote' and *";
    site.write("a", odd, "odd");
    site.write("a", "-r", "dash");
    fs::set_permissions(data.join("-r"), fs::Permissions::from_mode(0o4751)).unwrap();
    fs::hard_link(data.join("-r"), data.join("hard")).unwrap();
    symlink("/nowhere/at all", data.join("soft")).unwrap();
    let _socket = UnixListener::bind(data.join("socket")).unwrap();
    fs::create_dir_all(data.join("deep/empty")).unwrap();
    let sparse = File::create(data.join("sparse")).unwrap();
    sparse.set_len(SPARSE_BYTES).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&sparse, b"middle", SPARSE_BYTES / 2).unwrap();
    let old = std::time::SystemTime::UNIX_EPOCH + Duration::from_millis(1_000_000_000_123);
    sparse.set_modified(old).unwrap();
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(data.join(odd), "user.colour", b"blue", flags).unwrap();
    if let Some(Owner { uid, gid }) = other_owner {
        chown(data.join(odd), Some(uid), Some(gid)).unwrap();
        chown(&data, Some(uid), Some(gid)).unwrap();
    }
    fs::set_permissions(&data, fs::Permissions::from_mode(0o700)).unwrap();

    let snapshot = backup(&site.settings("a", 1)).unwrap().unwrap();
    assert!(snapshot.verified && snapshot.node == "a" && snapshot.size > Some(SPARSE_BYTES), "{snapshot:?}");
    assert_eq!(list(&site.settings("b", 2)).unwrap(), std::slice::from_ref(&snapshot));
    let restored = restore_if_needed(&site.settings("b", 2)).unwrap();
    assert_eq!(restored, Restored::Snapshot { snapshot, replaced: None });

    let there = site.data("b");
    let about = |name: &str| {
        let (a, b) = (data.join(name), there.join(name));
        let all = |path| {
            let about = fs::symlink_metadata(path).unwrap();
            (about.mode(), about.uid(), about.gid(), about.mtime_nsec(), about.nlink())
        };
        assert_eq!(all(a), all(b), "{name:?}");
    };
    [odd, "-r", "hard", "soft", "deep", "deep/empty", "sparse"].into_iter().for_each(about);
    let itself = fs::metadata(&there).unwrap();
    assert_eq!(itself.mode() & 0o7777, 0o700);
    assert_eq!(itself.uid(), fs::metadata(&data).unwrap().uid());
    let inode = |name: &str| fs::metadata(there.join(name)).unwrap().ino();
    assert_eq!(inode("-r"), inode("hard"));
    assert_eq!(fs::read_link(there.join("soft")).unwrap().to_str(), Some("/nowhere/at all"));
    assert_eq!(fs::read(data.join("sparse")).unwrap(), fs::read(there.join("sparse")).unwrap());
    let allocated = fs::metadata(there.join("sparse")).unwrap().blocks() * 512;
    assert!(allocated < SPARSE_BYTES / 10, "{allocated} bytes are allocated");
    let mut value = [0; 16];
    let length = rustix::fs::getxattr(there.join(odd), "user.colour", &mut value).unwrap();
    assert_eq!(&value[..length], b"blue");
    assert!(site.beside("b").is_empty(), "{:?}", site.beside("b"));

    let by_hand = text(&site.restic(&["snapshots", "--tag", "index=0,generation=1"]));
    assert!(by_hand.contains("1 snapshots") && by_hand.contains("verified"), "{by_hand}");
}

pub fn a_live_directory_can_change() {
    let site = Site::new();
    site.write("a", "stays", "here");
    let (data, done) = (site.data("a"), AtomicBool::new(false));
    for number in 0..2_000 {
        site.write("a", &format!("old{number}"), "x");
    }
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0.. {
                let name = data.join(format!("file{}", number % 300));
                fs::write(&name, noise(50_000)).unwrap();
                let _missing = fs::remove_file(data.join(format!("old{number}")));
                let _missing = fs::remove_file(data.join(format!("file{}", (number + 150) % 300)));
                if done.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        let result = backup(&site.settings("a", 1));
        done.store(true, Ordering::Relaxed);
        result.unwrap();
    });
    restore_if_needed(&site.settings("b", 2)).unwrap();
    assert_eq!(site.read("b", "stays"), "here");
}

/// Runs `holdfast data COMMAND`. Returns how many system calls it and restic have made to read and to write.
fn count_calls(command: &str, settings: &Settings) -> usize {
    // The kernel adds the counters of a process to those of the parent that has waited for it.
    let output = Command::new("sh")
        .args(["-c", r#""$0" data "$1" >&2 && cat /proc/$$/io; exit"#])
        .arg(std::env::current_exe().unwrap())
        .arg(command)
        .env(VARIABLE, serde_json::to_string(settings).unwrap())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let counters = String::from_utf8(output.stdout).unwrap();
    let counter = |name| counters.lines().find_map(|line| line.strip_prefix(name)?.parse::<usize>().ok());
    counter("syscr: ").unwrap() + counter("syscw: ").unwrap()
}

pub fn a_large_tree_costs_few_calls_for_each_file() {
    const FILES: usize = 20_000;
    let site = Site::new();
    for number in 0..FILES {
        let dir = site.data("a").join(format!("{}", number % 200));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join(number.to_string()), number.to_string()).unwrap();
    }
    let (source, target) = (site.settings("a", 1), site.settings("b", 2));
    for (what, command, settings, expected) in [
        ("the first backup", "backup", &source, FILES..10 * FILES),
        ("the second backup", "backup", &source, 0..FILES),
        ("the restore", "restore-if-needed", &target, FILES..10 * FILES),
        ("another start", "restore-if-needed", &target, 0..FILES / 10),
    ] {
        let calls = count_calls(command, settings);
        println!("{what} of {FILES} files made {calls} calls");
        assert!(expected.contains(&calls), "{what} made {calls} calls instead of {expected:?}");
    }
    assert_eq!(restore_if_needed(&target).unwrap(), Restored::Current);
    assert_eq!(site.read("b", "199/19999"), "19999");
}

/// As root only, in a mount namespace of its own.
pub fn a_mount_point_is_restored_in_place() {
    let site = Site::new();
    site.write("a", "file", "from a\n");
    fs::set_permissions(site.data("a"), fs::Permissions::from_mode(0o750)).unwrap();
    backup(&site.settings("a", 1)).unwrap();
    fs::create_dir_all(site.data("b")).unwrap();
    let script = r#"set -e
        mount -t tmpfs -o size=64M none "$DATA"
        mkdir "$DATA/lost+found"; echo old >"$DATA/old"
        "$EXE" data restore-if-needed
        cat "$DATA/file"; cat "$DATA"/.holdfast-replaced-*/old; ls -A "$DATA"; stat -c %a "$DATA"
        "$EXE" data backup"#;
    let output = with_mounts(&site, script).output().unwrap();
    let text = text(&output);
    assert!(output.status.success() && text.contains("from a\nold\n") && text.contains("\n750\n"), "{text}");
    assert_eq!(text.matches("\n.holdfast-").count(), 1, "{text}");
    let listed = crate::site::text(&site.restic(&["ls", "latest"]));
    assert!(!listed.contains("holdfast-") && !listed.contains("lost+found"), "{listed}");
}

/// As root only, in a mount namespace of its own.
pub fn mounts_inside_stay() {
    let site = Site::new();
    site.write("a", "table", "from a\n");
    fs::create_dir_all(site.data("a").join("logs/wal/deep")).unwrap();
    fs::write(site.data("a").join("logs/wal/deep/0001"), noise(3 << 20)).unwrap();
    fs::write(site.data("a").join("logs/text"), "text of a\n").unwrap();
    fs::set_permissions(site.data("a").join("logs/wal"), fs::Permissions::from_mode(0o711)).unwrap();
    backup(&site.settings("a", 1)).unwrap();
    fs::create_dir_all(site.data("b")).unwrap();
    let script = r#"mkdir -p "$DATA/logs/wal"; mount -t tmpfs -o size=2M small "$DATA/logs/wal"
        echo old >"$DATA/logs/old"; echo old wal >"$DATA/logs/wal/0000"; "$EXE" data restore
        mount -o remount,size=9M "$DATA/logs/wal"; "$EXE" data restore || exit
        cat "$DATA/table" "$DATA/logs/text"; cat "$DATA"/logs/wal/.holdfast-replaced-*/0000
        cat "$DATA".replaced-*/logs/old; ls "$DATA/logs" "$DATA/logs/wal/deep"; stat -c %a "$DATA/logs/wal"
        df --output=source "$DATA/logs/wal" | tail -n 1
        "$EXE" data backup"#;
    let output = with_mounts(&site, script).output().unwrap();
    let text = text(&output);
    assert!(
        output.status.success() && text.contains("needs 3.0 MiB and its disk has 1.9 MiB left"),
        "{text}"
    );
    assert!(text.contains("from a\ntext of a\nold wal\nold\n") && text.contains("\n711\nsmall\n"), "{text}");
    assert!(text.contains("\n0001\n"), "{text}");
    let listed = crate::site::text(&site.restic(&["ls", "latest"]));
    assert!(!listed.contains("holdfast-") && listed.contains("logs/wal/deep/0001"), "{listed}");
}

/// As root only: ramfs has no extended attributes.
pub fn extended_attributes_arent_needed() {
    let site = Site::new();
    site.write("a", "file", "from a\n");
    backup(&site.settings("a", 1)).unwrap();
    fs::create_dir_all(site.data("b")).unwrap();
    // The second start doesn't need the repository, because the first one left a record.
    let script = r#"set -e
        mount -t ramfs none "$DATA/.."
        "$EXE" data restore-if-needed
        mv "$REPOSITORY" "$REPOSITORY.gone"
        "$EXE" data restore-if-needed
        cat "$DATA/file"; ls -A "$DATA" "$DATA/..""#;
    let output =
        with_mounts(&site, script).env("REPOSITORY", site.dir.path().join("backup")).output().unwrap();
    let text = text(&output);
    assert!(output.status.success() && text.contains("has the newest data\nfrom a\n"), "{text}");
    assert!(text.contains(".-my data.holdfast-record"), "{text}");
}

/// Runs a shell script for node b in a mount namespace of its own.
pub fn with_mounts(site: &Site, script: &str) -> Command {
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-c", script]).env("DATA", site.data("b"));
    shell.env("EXE", std::env::current_exe().unwrap());
    let settings = command("backup", &site.settings("b", 2));
    shell.envs(settings.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell
}
