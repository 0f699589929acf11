//! Locks that other restics left in the repository, or still have.

use crate::site::{Site, command, noise};
use holdfast_backup::{Restored, Settings, backup, list, restore_if_needed};
use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

/// A restic on another host that has the repository for itself alone.
struct Other(Child);

impl Other {
    /// It waits for a new password, which never comes.
    fn start(site: &Site, host: &str) -> Self {
        let script = r#"hostname "$HOST" && mkfifo "$NEW_PASSWORD" &&
            exec restic --no-cache -r "$REPOSITORY" key passwd --new-password-file "$NEW_PASSWORD""#;
        let mut restic = Command::new("unshare");
        restic.args(["--uts", "sh", "-c", script]).env("REPOSITORY", site.dir.path().join("backup/web"));
        restic.env("NEW_PASSWORD", site.dir.path().join(format!("password of {host}"))).env("HOST", host);
        restic.env("RESTIC_PASSWORD", "holdfast").stdout(Stdio::null()).stderr(Stdio::null());
        let mut other = Self(restic.spawn().unwrap());
        while locks(site).is_empty() {
            assert!(other.0.try_wait().unwrap().is_none(), "it ended without a lock");
            thread::sleep(Duration::from_millis(5));
        }
        other
    }

    /// Its lock stays.
    fn kill(mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// restic writes a lock under a longer name, and renames it.
pub fn locks(site: &Site) -> Vec<PathBuf> {
    let files = fs::read_dir(site.dir.path().join("backup/web/locks")).unwrap();
    let files = files.map(|lock| lock.unwrap().path());
    files.filter(|path| path.file_name().unwrap().len() == 64).collect()
}

fn took(run: impl FnOnce()) -> Duration {
    let started = Instant::now();
    run();
    started.elapsed()
}

/// As root only, because the lock must be that of another host.
pub fn a_dead_hosts_lock_is_removed() {
    let site = Site::new();
    site.write("a", "file", "text");
    backup(&site.settings("a", 1)).unwrap();
    Other::start(&site, "dead-host").kill();
    assert!(matches!(restore_if_needed(&site.settings("b", 2)).unwrap(), Restored::Snapshot { .. }));
    assert_eq!(locks(&site).len(), 1);
    let settings = Settings { lost_hosts: vec!["dead-host".into()], ..site.settings("b", 2) };
    let time = took(|| drop(backup(&settings).unwrap()));
    assert!(locks(&site).is_empty() && time < Duration::from_secs(60), "{time:?}");
    assert!(list(&settings).unwrap()[0].verified);
}

/// As root only, because the lock must be that of another host.
pub fn a_living_lock_stays() {
    let site = Site::new();
    site.write("a", "file", "text");
    backup(&site.settings("a", 1)).unwrap();
    let mut other = Other::start(&site, "desk-of-anna");
    let mut process = command("backup", &site.settings("a", 1)).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
    let waiting = lines.find(|line| line.starts_with("waiting for the backup repository")).unwrap();
    assert!(waiting.contains("the restic of root on desk-of-anna with the process id"), "{waiting}");
    assert_eq!(locks(&site).len(), 1);
    // With its new password, which is the old one, that restic goes on and ends.
    fs::write(site.dir.path().join("password of desk-of-anna"), "holdfast\n").unwrap();
    other.0.wait().unwrap();
    assert!(lines.any(|line| line.starts_with("snapshot ")) && process.wait().unwrap().success());
}

/// As root only, because restic's host name tells that the lock is this node's.
pub fn a_killed_backups_lock_is_removed() {
    let site = Site::new();
    site.write("a", "file", "text");
    backup(&site.settings("a", 1)).unwrap();
    fs::write(site.data("a").join("large"), noise(300 << 20)).unwrap();
    let mut process = command("backup", &site.settings("a", 1)).spawn().unwrap();
    while locks(&site).is_empty() {
        assert!(process.try_wait().unwrap().is_none(), "it ended too soon");
        thread::sleep(Duration::from_millis(1));
    }
    let id = locks(&site)[0].file_name().unwrap().to_str().unwrap().to_owned();
    let lock = site.restic(&["cat", "lock", &id, "--no-lock"]).stdout;
    let lock: serde_json::Value = serde_json::from_slice(&lock).unwrap();
    assert!(lock["hostname"].as_str().unwrap().starts_with("a.holdfast-"), "{lock}");
    let pid = rustix::process::Pid::from_raw(lock["pid"].as_i64().unwrap().try_into().unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
    assert!(!process.wait().unwrap().success() && locks(&site).len() == 1);
    fs::remove_file(site.data("a").join("large")).unwrap();
    let time = took(|| drop(backup(&site.settings("a", 1)).unwrap()));
    assert!(locks(&site).is_empty() && time < Duration::from_secs(60), "{time:?}");
}
