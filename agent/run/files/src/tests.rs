use super::*;
use cluster_core::{host::VolumeFiles, ids::Generation};
use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::PathBuf,
    sync::Arc,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

struct Host(tempfile::TempDir);

impl Host {
    /// `etc/old` exists, and `etc/link` points to it.
    fn new() -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        fs::create_dir(host.at("")).unwrap();
        fs::write(host.at("old"), "original").unwrap();
        fs::set_permissions(host.at("old"), fs::Permissions::from_mode(0o640)).unwrap();
        symlink("old", host.at("link")).unwrap();
        host
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join("etc").join(name)
    }

    fn file(&self, name: &str, content: Content) -> WantedFile {
        WantedFile {
            path: self.at(name).display().to_string(),
            content,
            owner: None,
            group: None,
            mode: None,
            inheritance: Inheritance::Local,
            volume: None,
            is_rotated: false,
        }
    }

    fn plain<const N: usize>(&self, names: [&str; N], content: &[u8]) -> [WantedFile; N] {
        names.map(|name| self.file(name, Content::Plain(content.to_vec())))
    }

    /// Each call stands for a new agent.
    fn store(&self) -> Arc<Store> {
        Arc::new(Store::open(self.0.path()))
    }

    fn install(&self, workload: &str, files: &[WantedFile]) -> bool {
        let mut transaction = Transaction::stage(self.store(), workload, files).unwrap();
        let changes = transaction.changes_files();
        transaction.apply().unwrap();
        transaction.commit();
        changes
    }

    fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.at(name)).unwrap().permissions().mode() & 0o777
    }

    fn assert_untouched(&self) {
        assert_eq!((fs::read(self.at("old")).unwrap(), self.mode("old")), (b"original".to_vec(), 0o640));
        assert!(self.at("link").is_symlink());
        assert_eq!(fs::read_dir(self.at("")).unwrap().count(), 2);
        assert!(self.store().paths_of("web").is_empty());
    }
}

#[test]
fn files_arrive_byte_for_byte_and_the_originals_return_with_the_last_workload() {
    let host = Host::new();
    let content = b"\xef\xbb\xbfa\r\n\0\xff";
    let files = host.plain(["old", "link", "new"], content);
    assert!(host.install("web", &files) && !host.install("php", &files) && !host.install("web", &[]));
    assert!(files.iter().all(|file| fs::read(&file.path).unwrap() == content));
    assert_eq!(["old", "link", "new"].map(|name| host.mode(name)), [0o640, 0o640, 0o644]);
    host.install("php", &[]);
    host.assert_untouched();
}

#[test]
fn a_transaction_is_undone_at_each_stage() {
    let host = Host::new();
    let files = host.plain(["old", "link", "new"], b"new");
    for applies in [false, true] {
        let mut transaction = Transaction::stage(host.store(), "web", &files).unwrap();
        transaction.preview().unwrap();
        if applies {
            transaction.apply().unwrap();
        }
        drop(transaction);
        host.assert_untouched();
    }
    assert!(Transaction::stage(host.store(), "web", &host.plain(["new", "old/inside"], b"new")).is_err());
    host.assert_untouched();
}

#[test]
fn a_killed_agent_does_not_lose_the_original() {
    let host = Host::new();
    let mut transaction =
        Transaction::stage(host.store(), "web", &host.plain(["old", "new"], b"new")).unwrap();
    transaction.apply().unwrap();
    std::mem::forget(transaction);
    host.install("web", &[]);
    host.assert_untouched();
}

#[test]
fn an_edit_during_a_transaction_is_kept() {
    let host = Host::new();
    let files = host.plain(["old", "new"], b"new");
    let copy = host.store().edited_copy(&files[0].path);
    let mut transaction = Transaction::stage(host.store(), "web", &files).unwrap();
    transaction.preview().unwrap();
    fs::write(host.at("old"), "during the check").unwrap();
    transaction.apply().unwrap();
    assert_eq!(fs::read(&copy).unwrap(), b"during the check");
    fs::write(host.at("old"), "during the reload").unwrap();
    transaction.undo().unwrap();
    assert_eq!(fs::read(&copy).unwrap(), b"during the reload");
    assert!(!host.store().edited_copy(&files[1].path).exists());
}

#[test]
fn an_edit_is_kept_and_a_secret_is_not() {
    let host = Host::new();
    let files = [
        host.file("a/b", Content::Plain(b"new".to_vec())),
        host.file("old", Content::Secret(b"original".to_vec())),
    ];
    host.install("web", &files);
    fs::write(host.at("a/b"), "by hand").unwrap();
    host.install("web", &files);
    assert_eq!(fs::read(host.store().path_in(store::EDITED, &files[0].path)).unwrap(), b"by hand");
    assert!(!host.store().path_in(store::ORIGINALS, &files[1].path).exists());
    assert_eq!(["a", "old"].map(|name| host.mode(name)), [0o755, 0o600]);
}

#[test]
fn a_changed_secret_is_noticed_and_kept_privately_but_a_rotated_one_is_not() {
    let host = Host::new();
    let secret = |value: &[u8]| [host.file("key", Content::Secret(value.to_vec()))];
    let condition = |value: &[u8]| host.store().inspect(&secret(value)[0]).unwrap().condition;
    let copy = host.store().edited_copy(&secret(b"")[0].path);
    host.install("web", &secret(b"first"));
    assert_eq!(condition(b"second"), Condition::Unchanged);
    host.install("web", &secret(b"second"));
    assert!(!copy.exists());

    fs::set_permissions(host.at("key"), fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(condition(b"second"), Condition::AccessChanged);
    fs::write(host.at("key"), "renewed").unwrap();
    assert_eq!(condition(b"second"), Condition::Changed);
    host.install("web", &secret(b"second"));
    assert_eq!(fs::read(&copy).unwrap(), b"renewed");
    assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o600);

    fs::remove_file(host.at("key")).unwrap();
    assert_eq!(condition(b"second"), Condition::Removed);
    symlink("old", host.at("key")).unwrap();
    assert_eq!(condition(b"second"), Condition::Changed);
    host.install("web", &[]);
    assert!(copy.is_symlink());
    assert_eq!(fs::read(copy.with_added_extension("earlier")).unwrap(), b"renewed");
}

#[test]
fn an_edit_that_was_stored_as_the_secret_outlasts_the_next_value() {
    let host = Host::new();
    let secret = |value: &[u8]| host.file("key", Content::Secret(value.to_vec()));
    host.install("web", &[secret(b"first")]);
    fs::write(host.at("key"), "edited").unwrap();
    let stored = secret(b"edited");
    assert_eq!(host.store().inspect(&stored).unwrap().condition, Condition::Unchanged);
    host.install("web", &[secret(b"mistyped")]);
    assert_eq!(fs::read(host.store().edited_copy(&stored.path)).unwrap(), b"edited");
}

#[test]
fn failed_attempts_push_no_saved_change_out() {
    let host = Host::new();
    let files = host.plain(["new"], b"new");
    for edit in ["first", "second", "third"] {
        host.install("web", &files);
        fs::write(host.at("new"), edit).unwrap();
    }
    for _ in 0..=store::EARLIER_COPIES_MAX {
        drop(Transaction::stage(host.store(), "web", &files).unwrap());
    }
    let oldest = host.store().edited_copy(&files[0].path).with_added_extension("earlier-2");
    assert_eq!(fs::read(oldest).unwrap(), b"first");
}

#[test]
fn a_host_without_the_original_gets_the_mode_of_the_first_host() {
    let host = Host::new();
    let mut files = host.plain(["old", "new"], b"new");
    host.install("web", &files);
    let first = host.store().inspect(&files[0]).unwrap();
    assert!(first.has_inherited);
    files[1].inheritance = Inheritance::Shared(first.original);
    host.store().align_access(&files[1]).unwrap();
    assert_eq!(host.mode("new"), 0o640);
    assert_eq!(host.store().inspect(&files[1]).unwrap().condition, Condition::Unchanged);
    assert!(!host.install("web", &files));
}

#[test]
fn a_record_of_format_1_is_read() {
    let host = Host::new();
    let record = r#"{"format":1,"path":"/a","workloads":["web"],"original":{"file":{"uid":0,"gid":0,"mode":420}},"installed":null}"#;
    let since_0_4 = r#"{"format":1,"path":"/a","workloads":["web"],"original":"absent","installed":null,"fingerprint":"00","attributes":{"uid":0,"gid":0,"mode":384}}"#;
    for record in [record, since_0_4] {
        fs::write(host.store().prepare("records", "a.json").unwrap(), record).unwrap();
        assert_eq!(serde_json::to_string(&host.store().record("/a")).unwrap(), record);
    }
}

#[test]
fn an_older_secret_of_an_earlier_release_is_kept_but_is_no_local_change() {
    let host = Host::new();
    let files = [host.file("old", Content::Secret(b"new".to_vec()))];
    let path = &files[0].path;
    host.store().set_record(path, Some(&store::Record::new(path, store::Original::Absent))).unwrap();
    assert_eq!(host.store().inspect(&files[0]).unwrap().condition, Condition::Unknown);
    host.install("web", &files);
    assert!(!host.store().edited_copy(path).exists());
    assert_eq!(fs::read(host.store().path_in(store::UNVERIFIED, path)).unwrap(), b"original");
}

#[tokio::test]
async fn only_a_download_with_the_right_checksum_is_kept() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let _request = client.read(&mut [0; 1_024]).await;
            let _gone = client.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\njar").await;
        }
    });
    let host = Host::new();
    let (right, wrong) = (digest::of_bytes(b"jar"), digest::of_bytes(b"war"));
    assert!(
        matches!(host.store().download(&url, &wrong).await, Err(DownloadError::Checksum(found)) if found == right)
    );
    host.store().download(&url, &right).await.unwrap();
    assert_eq!(host.store().retain_downloads(&[right.clone(), wrong].into()), [right.clone()].into());
    host.install("app", &[host.file("app.jar", Content::Download(right))]);
    assert_eq!(fs::read(host.at("app.jar")).unwrap(), b"jar");
}

impl Host {
    /// Installs files in the directory of `volume`, which stands for a volume that this host has mounted.
    fn install_in<const N: usize>(&self, volume: &Self, state: VolumeFiles, names: [&str; N]) {
        let files = volume.plain(names, b"wanted").map(|file| WantedFile { volume: Some(state), ..file });
        self.store().release_moved_files("web", &files, &volume.at(""), state.generation).unwrap();
        self.install("web", &files);
    }
}

const FIRST_USE: VolumeFiles = VolumeFiles { generation: Generation(1), were_installed: false };

const fn moved(generation: u64) -> VolumeFiles {
    VolumeFiles { generation: Generation(generation), were_installed: true }
}

#[test]
fn originals_return_to_a_volume_that_has_not_moved() {
    let (volume, host) = (Host::new(), Host::new());
    host.install_in(&volume, FIRST_USE, ["old", "new"]);
    host.install_in(&volume, FIRST_USE, []);
    volume.assert_untouched();
}

#[test]
fn a_former_host_leaves_the_files_of_a_volume_that_are_no_longer_listed() {
    let (volume, first, second) = (Host::new(), Host::new(), Host::new());
    let names = ["old", "new"];
    first.install_in(&volume, FIRST_USE, names);
    second.install_in(&volume, moved(2), names);
    second.install_in(&volume, moved(2), []);
    fs::write(volume.at("old"), "newest").unwrap();
    first.install_in(&volume, moved(3), []);
    assert_eq!(names.map(|name| fs::read_to_string(volume.at(name)).unwrap()), ["newest", "wanted"]);
}

#[test]
fn the_next_host_of_a_volume_keeps_an_edit() {
    let (volume, first, second) = (Host::new(), Host::new(), Host::new());
    let names = ["old", "new"];
    first.install_in(&volume, FIRST_USE, names);
    fs::write(volume.at("old"), "edit").unwrap();
    second.install_in(&volume, moved(2), names);
    let copy = |name| fs::read_to_string(second.store().edited_copy(volume.at(name).to_str().unwrap())).ok();
    assert_eq!(names.map(copy), [Some("edit".to_owned()), None]);
}

#[test]
fn a_file_is_not_deleted_after_its_volume_has_returned() {
    for were_installed in [true, false] {
        let (volume, host) = (Host::new(), Host::new());
        host.install_in(&volume, FIRST_USE, ["new"]);
        host.install_in(&volume, VolumeFiles { were_installed, ..moved(3) }, ["new"]);
        host.install_in(&volume, moved(3), []);
        assert!(volume.at("new").exists());
    }
}

#[test]
fn an_outdated_original_does_not_return_to_a_volume() {
    for were_installed in [true, false] {
        let (volume, first, second) = (Host::new(), Host::new(), Host::new());
        first.install_in(&volume, FIRST_USE, ["old"]);
        fs::write(volume.at("old"), "newest").unwrap();
        second.install_in(&volume, VolumeFiles { were_installed: false, ..moved(2) }, ["old"]);
        first.install_in(&volume, VolumeFiles { were_installed, ..moved(3) }, ["old"]);
        first.install_in(&volume, moved(3), []);
        assert_eq!(fs::read_to_string(volume.at("old")).unwrap(), "wanted");
        let original = second.store().path_in(store::ORIGINALS, volume.at("old").to_str().unwrap());
        assert_eq!(fs::read_to_string(original).unwrap(), "newest");
    }
}

#[test]
fn a_deleted_workload_takes_only_its_secrets_along() {
    let host = Host::new();
    let secret = |name| host.file(name, Content::Secret(b"password".to_vec()));
    let [plain] = host.plain(["settings"], b"port 80");
    host.install("web", &[secret("old"), secret("key"), secret("shared"), plain]);
    host.install("mail", &[secret("shared")]);

    let store = host.store();
    let paths = store.secret_paths_of("web", false);
    let mut transaction = Transaction::stage_returns(store, "web", &paths).unwrap();
    transaction.apply().unwrap();
    transaction.commit();
    let contents = ["old", "key", "shared", "settings"].map(|name| fs::read_to_string(host.at(name)).ok());
    assert_eq!(
        contents.each_ref().map(Option::as_deref),
        [Some("original"), None, Some("password"), Some("port 80")]
    );
    assert!(host.store().secret_paths_of("web", true).is_empty());
}
