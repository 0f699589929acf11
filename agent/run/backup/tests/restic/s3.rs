//! An S3-compatible server on loopback: that of moto, a Python package.

use crate::site::{Site, command, noise, text};
use std::{
    fs::{self, File},
    net::TcpStream,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

const STARTS_WITHIN: Duration = Duration::from_secs(60);
const SECRET: &str = "not-so-secret-key";

/// The interpreter of the environment that `.ci/install` creates, or the machine's own.
pub fn python() -> Result<PathBuf, String> {
    let made = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/peers-venv/bin/python");
    let has_moto = |python: &PathBuf| {
        let mut import = Command::new(python);
        import.args(["-c", "import moto.server"]).stdout(Stdio::null()).stderr(Stdio::null());
        import.status().is_ok_and(|status| status.success())
    };
    let missing = || "no S3 server here: `.ci/install` installs it, from the Python package moto".to_owned();
    [made.into(), "python3".into()].into_iter().find(has_moto).ok_or_else(missing)
}

const CREDENTIALS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "someone"),
    ("AWS_SECRET_ACCESS_KEY", SECRET),
    ("AWS_DEFAULT_REGION", "us-east-1"),
];

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// A site whose repository is on an S3 server.
struct Bucket {
    site: Site,
    port: u16,
}

impl Bucket {
    fn start() -> (Self, Server) {
        let site = Site::new();
        let port = holdfast_common::ports::free_ports(1).unwrap().start;
        let log = File::create(site.dir.path().join("log")).unwrap();
        let server = Command::new(python().unwrap())
            .args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &port.to_string()])
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let server = Server(server);
        let started = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(started.elapsed() < STARTS_WITHIN, "the S3 server doesn't listen");
            thread::sleep(Duration::from_millis(100));
        }
        (Self { site, port }, server)
    }

    /// The repository, with the server's address.
    fn url(&self) -> String {
        format!("http://127.0.0.1:{}/bucket/some/prefix", self.port)
    }

    /// Runs `holdfast data WHAT`. Returns whether it succeeded, and its output.
    fn run(&self, what: &str, node: &str, generation: u64, repository: &str) -> (bool, String) {
        let mut settings = self.site.settings(node, generation);
        settings.repository = repository.into();
        settings.lost_hosts = vec!["dead-host".into()];
        let mut process = command(what, &settings);
        process
            .envs(CREDENTIALS)
            .env("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", self.port))
            .env("XDG_CACHE_HOME", self.site.dir.path().join("cache"));
        let output = process.output().unwrap();
        let text = text(&output);
        assert!(!text.contains(SECRET), "{text}");
        (output.status.success(), text)
    }

    /// Creates the repository with a snapshot of node a.
    fn make_first_snapshot(&self) {
        let (done, text) = self.run("restore-if-needed", "a", 1, &self.url());
        assert!(done && text.contains("begins empty"), "{text}");
        self.site.write("a", "file", "in a bucket");
        let (done, text) = self.run("backup", "a", 1, &self.url());
        assert!(done, "{text}");
    }
}

pub fn an_s3_store_works() {
    let (bucket, server) = Bucket::start();
    bucket.make_first_snapshot();
    // The same place, with the server's address in the environment.
    let (done, text) = bucket.run("restore-if-needed", "b", 2, "s3://bucket/some/prefix/");
    assert!(done, "{text}");
    assert_eq!(bucket.site.read("b", "file"), "in a bucket");
    let (done, text) = bucket.run("list", "b", 2, &bucket.url());
    assert!(done && text.contains("yes"), "{text}");

    drop(server);
    let (done, text) = bucket.run("restore-if-needed", "c", 3, &bucket.url());
    assert!(!done && text.contains("can't reach") && text.contains("connection refused"), "{text}");
    assert!(!bucket.site.data("c").exists());
}

/// A host died while it wrote to the bucket. As root only, because the lock must be that of another host.
pub fn a_dead_hosts_lock_in_s3_is_removed() {
    let (bucket, _server) = Bucket::start();
    bucket.make_first_snapshot();
    let (done, text) = bucket.run("restore-if-needed", "b", 2, &bucket.url());
    assert!(done, "{text}");

    let data = bucket.site.data("b");
    let repository = format!("s3:{}/web", bucket.url());
    let script = r#"hostname dead-host && exec restic --no-cache backup --limit-upload 10 "$DATA""#;
    fs::write(data.join("large"), noise(9 << 20)).unwrap();
    let mut restic = Command::new("unshare");
    restic.args(["--uts", "sh", "-c", script]).env("DATA", data).env("RESTIC_PASSWORD", "holdfast");
    restic.env("RESTIC_REPOSITORY", &repository).envs(CREDENTIALS);
    let mut restic = restic.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let is_locked = || {
        let mut list = Command::new("restic");
        list.args(["--no-cache", "--no-lock", "list", "locks"]).env("RESTIC_PASSWORD", "holdfast");
        list.env("RESTIC_REPOSITORY", &repository).envs(CREDENTIALS);
        !list.output().unwrap().stdout.is_empty()
    };
    while !is_locked() {
        assert!(restic.try_wait().unwrap().is_none(), "it ended without a lock");
    }
    restic.kill().unwrap();
    restic.wait().unwrap();
    assert!(is_locked());
    let (done, text) = bucket.run("backup", "b", 2, &bucket.url());
    assert!(done && text.contains("snapshot ") && !is_locked(), "{text}");
}
