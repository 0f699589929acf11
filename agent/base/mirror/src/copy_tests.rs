//! Tests what a pass preserves, and which changes a second pass finds.

use super::*;
use crate::{
    contents::{PIECE_BYTES, SHARE_BYTES_MIN},
    unchanged::keeps_change_times,
};
use rustix::mm::{MapFlags, ProtFlags, mmap};
use std::{
    ffi::OsStr,
    fs::Permissions,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{FileExt as _, PermissionsExt as _, symlink},
    },
    time::{Duration, UNIX_EPOCH},
};

struct Trees {
    source: PathBuf,
    target: PathBuf,
    /// A directory that belongs to neither tree.
    outside: PathBuf,
    _directory: tempfile::TempDir,
}

impl Trees {
    fn new() -> Self {
        // /tmp may be a tmpfs without extended attributes.
        let directory = tempfile::tempdir_in("/var/tmp").unwrap();
        let [source, target, outside] =
            ["source", "target", "outside"].map(|name| directory.path().join(name));
        fs::create_dir(&source).unwrap();
        fs::create_dir(&outside).unwrap();
        Self { source, target, outside, _directory: directory }
    }

    /// Writes a file of the source.
    fn write(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) -> File {
        let path = self.source.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        File::options().write(true).open(path).unwrap()
    }

    fn copy_of(&self, name: &str) -> Metadata {
        fs::symlink_metadata(self.target.join(name)).unwrap()
    }

    fn mirror_and_compare(&self) {
        mirror(&self.source, &self.target, &|| false).unwrap();
        assert_equal(&self.source, &self.target);
    }
}

fn names(directory: &Path) -> std::collections::BTreeSet<std::ffi::OsString> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name()).collect()
}

fn assert_equal(source: &Path, target: &Path) {
    let [wanted, found] = [source, target].map(|path| fs::symlink_metadata(path).unwrap());
    let attributes = |of: &Metadata| (of.mode(), of.uid(), of.gid(), of.nlink(), of.modified().unwrap());
    assert_eq!(attributes(&found), attributes(&wanted), "{target:?}");
    if wanted.is_dir() {
        assert_eq!(names(target), names(source));
        names(source).iter().for_each(|name| assert_equal(&source.join(name), &target.join(name)));
    } else if wanted.is_symlink() {
        assert_eq!(fs::read_link(target).unwrap(), fs::read_link(source).unwrap());
    } else if wanted.is_file() {
        assert!(fs::read(target).unwrap() == fs::read(source).unwrap(), "{target:?} has other content");
    }
}

#[test]
fn names_modes_owners_and_times_are_preserved() {
    let trees = Trees::new();
    trees.write(OsStr::from_bytes(b"caf\xe9/\xff\n"), "not UTF-8");
    trees.write("old", "").set_modified(UNIX_EPOCH + Duration::new(1_000, 123)).unwrap();
    trees.write("bin/tool", "program");
    if rustix::process::geteuid().is_root() {
        lchown(trees.source.join("bin/tool"), Some(1_234), Some(5_678)).unwrap();
    }
    for (name, mode) in [("bin/tool", 0o4750), ("bin", 0o1770), ("old", 0o400), (".", 0o710)] {
        fs::set_permissions(trees.source.join(name), Permissions::from_mode(mode)).unwrap();
    }
    rustix::fs::mknodat(CWD, trees.source.join("fifo"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    trees.mirror_and_compare();
}

#[test]
fn holes_take_no_space() {
    let trees = Trees::new();
    let file = trees.write("sparse", "start");
    file.write_all_at(b"middle", 8 << 20).unwrap();
    file.set_len(16 << 20).unwrap();
    trees.mirror_and_compare();
    assert!(trees.copy_of("sparse").blocks() * 512 < 1 << 20);
}

/// The size of a new volume is computed from the space that the source takes.
#[test]
fn small_holes_take_no_space() {
    let trees = Trees::new();
    let file = trees.write("sparse", "");
    for page in 0..64 {
        file.write_all_at(b"compressed", page * (64 << 10)).unwrap();
    }
    trees.mirror_and_compare();
    let (original, copy) = (file.metadata().unwrap().blocks(), trees.copy_of("sparse").blocks());
    assert!(copy < 2 * original, "{original} sectors have become {copy}");
}

#[test]
fn hard_links_are_preserved_and_separated_again() {
    let trees = Trees::new();
    trees.write("a/first", "shared");
    fs::hard_link(trees.source.join("a/first"), trees.source.join("second")).unwrap();
    for _pass in 0..2 {
        trees.mirror_and_compare();
        assert_eq!(trees.copy_of("a/first").ino(), trees.copy_of("second").ino());
    }
    fs::remove_file(trees.source.join("second")).unwrap();
    trees.write("second", "its own");
    trees.mirror_and_compare();
}

#[test]
fn symbolic_links_are_followed_in_neither_tree() {
    let trees = Trees::new();
    let foreign = trees.outside.join("foreign");
    fs::write(&foreign, "untouched").unwrap();
    let mode = fs::metadata(&foreign).unwrap().mode();
    symlink(&trees.outside, trees.source.join("directory")).unwrap();
    symlink(&foreign, trees.source.join("file")).unwrap();
    symlink("missing", trees.source.join("dangling")).unwrap();
    trees.mirror_and_compare();

    for (link, file) in [("directory", "directory/foreign"), ("file", "file")] {
        fs::remove_file(trees.source.join(link)).unwrap();
        trees.write(file, "new");
    }
    trees.mirror_and_compare();
    assert_eq!(fs::read_to_string(&foreign).unwrap(), "untouched");
    assert_eq!(fs::metadata(&foreign).unwrap().mode(), mode);
}

#[test]
fn extended_attributes_are_copied_and_removed() {
    let trees = Trees::new();
    trees.write("directory/file", "");
    for name in ["directory", "directory/file"] {
        let copied = || {
            trees.mirror_and_compare();
            let mut value = [0_u8; 3];
            rustix::fs::getxattr(trees.target.join(name), "user.tag", &mut value[..]).map(|_| value)
        };
        rustix::fs::setxattr(trees.source.join(name), "user.tag", b"a\0b", XattrFlags::empty()).unwrap();
        assert_eq!(copied(), Ok(*b"a\0b"));
        rustix::fs::removexattr(trees.source.join(name), "user.tag").unwrap();
        assert_eq!(copied(), Err(Errno::NODATA));
    }
}

#[test]
fn an_acl_is_copied_only_by_its_portable_name() {
    let names =
        ["system.posix_acl_access", "trusted.other", "trusted.SGI_ACL_FILE", "trusted.SGI_ACL_DEFAULT"];
    assert_eq!(names.map(|name| is_portable(name.as_bytes())), [true, true, false, false]);
}

#[test]
fn a_second_pass_finds_a_change_with_the_same_size_and_time() {
    let trees = Trees::new();
    let file = trees.write("table", vec![1; 2 * PIECE_BYTES + 1]);
    trees.mirror_and_compare();
    file.write_all_at(&[2], 2 * PIECE_BYTES as u64).unwrap();
    file.set_modified(trees.copy_of("table").modified().unwrap()).unwrap();
    trees.mirror_and_compare();
}

#[test]
fn a_second_pass_finds_truncations_and_new_holes() {
    let trees = Trees::new();
    let file = trees.write("log", vec![1; 3 * PIECE_BYTES]);
    trees.mirror_and_compare();
    file.set_len(0).unwrap();
    file.set_len(2 * PIECE_BYTES as u64).unwrap();
    trees.mirror_and_compare();
}

#[test]
fn a_second_pass_finds_deletions_and_changes_of_type() {
    let trees = Trees::new();
    for name in ["deleted", "deleted-tree/inner/file", "was-file", "was-directory/file", "becomes-link"] {
        trees.write(name, "old");
    }
    trees.mirror_and_compare();
    fs::remove_dir_all(&trees.source).unwrap();
    trees.write("was-file/file", "new");
    trees.write("was-directory", "new");
    symlink("was-file", trees.source.join("becomes-link")).unwrap();
    trees.mirror_and_compare();
}

#[test]
fn a_pass_is_cancelled_within_a_file() {
    let trees = Trees::new();
    trees.write("table", "data");
    mirror(&trees.source, &trees.target, &|| trees.target.join("table").exists()).unwrap_err();
}

#[test]
fn the_shares_of_a_large_file_cover_all_of_it() {
    let trees = Trees::new();
    let (file, length) = (trees.write("table", ""), 2 * SHARE_BYTES_MIN + 5_000);
    file.set_len(length).unwrap();
    trees.mirror_and_compare();
    // The last byte of each piece and the first of the next, wherever a share ends.
    for offset in (PIECE_BYTES as u64..length).step_by(PIECE_BYTES).chain([1, length - 1]) {
        file.write_all_at(b"ab", offset - 1).unwrap();
    }
    trees.mirror_and_compare();
}

#[test]
fn the_last_pass_compares_all_files_of_several_batches() {
    let trees = Trees::new();
    for content in ["old", "new"] {
        for number in 0..2 * BATCH_FILES + 3 {
            trees.write(format!("{}/{number}", number % 3), format!("{content} {number}"));
        }
        trees.mirror_and_compare();
    }
}

#[test]
fn each_pass_counts_all_bytes_of_the_source() {
    let trees = Trees::new();
    trees.write("a", [1; 3_000]);
    trees.write("b/c", [1; 500]);
    let mut mirror = Mirror::default();
    for pass in [Pass::Early, Pass::Last] {
        let transfer = mirror.show_progress("mirror-test", pass, std::slice::from_ref(&trees.source));
        mirror.copy(pass, &trees.source, &trees.target, &|| false).unwrap();
        assert_eq!((transfer.done.get(), mirror.total_bytes), (3_500, 3_500));
    }
}

#[test]
fn a_source_that_is_a_single_file_counts_for_the_total() {
    let trees = Trees::new();
    trees.write("a", [1; 3_000]);
    trees.write("b/c", [1; 500]);
    let mut mirror = Mirror::default();
    let sources = ["a", "b"].map(|name| trees.source.join(name));
    let _transfer = mirror.show_progress("mirror-file-test", Pass::Early, &sources);
    assert_eq!(mirror.total_bytes, 3_500);
}

/// A pass relies only on the change times of older files, and compares them in whole seconds.
fn let_files_settle() {
    std::thread::sleep(TIME_RESOLUTION + Duration::from_millis(1_100));
}

#[test]
fn a_copy_that_still_has_a_former_name_is_compared_again() {
    let trees = Trees::new();
    let state = trees.source.join("state");
    trees.write("backup", "first");
    fs::hard_link(trees.source.join("backup"), &state).unwrap();
    trees.mirror_and_compare();
    fs::remove_file(&state).unwrap();
    trees.write("state", "second");
    let_files_settle();
    // The first question comes before the directory is listed, and the second before `state` is opened.
    let questions = std::cell::Cell::new(0);
    let remove_state = || {
        questions.update(|count| count + 1);
        questions.get() == 2 && fs::remove_file(&state).is_err()
    };
    let mut mirror = Mirror::default();
    mirror.walk(Pass::Early, &trees.source, &trees.target, &remove_state).unwrap();
    assert_eq!(trees.copy_of("backup").nlink(), 2);
    trees.write("state", "third");
    mirror.copy(Pass::Last, &trees.source, &trees.target, &|| false).unwrap();
    assert_equal(&trees.source, &trees.target);
}

/// Maps the first byte of a file until the process exits, and returns a function that writes it. No descriptor stays open.
fn map(path: &Path) -> impl Fn(u8) + use<> {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: a new mapping, which nothing else uses.
    let byte = unsafe { mmap(std::ptr::null_mut(), 1, access, MapFlags::SHARED, file, 0) }.unwrap();
    // SAFETY: the mapping is never removed, and the file isn't truncated.
    move |value| unsafe { byte.cast::<u8>().write_volatile(value) }
}

#[test]
fn the_last_pass_reads_only_what_may_have_changed() {
    let trees = Trees::new();
    let (source, target) = (|name| trees.source.join(name), |name| trees.target.join(name));
    let time = UNIX_EPOCH + Duration::from_secs(1_000);
    let untouched = ["untouched", "deep/down/untouched"];
    let changed =
        ["open", "mapped", "mapped-later", "rewritten", "mode", "copy", "a/same", "b/same", "linked"];
    for name in untouched.iter().chain(&changed) {
        trees.write(name, name).set_modified(time).unwrap();
    }
    let _open = File::options().write(true).open(source("open")).unwrap();
    let write_mapped = map(&source("mapped"));
    write_mapped(b'1');
    let_files_settle();
    let mut mirror = Mirror::default();
    mirror.copy(Pass::Early, &trees.source, &trees.target, &|| false).unwrap();

    write_mapped(b'2');
    map(&source("mapped-later"))(b'2');
    trees.write("rewritten", "REWRITTEN").set_modified(time).unwrap();
    fs::set_permissions(source("mode"), Permissions::from_mode(0o604)).unwrap();
    fs::remove_file(target("copy")).unwrap();
    for (from, to) in [("a", "c"), ("b", "a"), ("c", "b")] {
        fs::rename(source(from), source(to)).unwrap();
    }
    fs::hard_link(source("linked"), source("second-name")).unwrap();
    let read = mirror.walk(Pass::Last, &trees.source, &trees.target, &|| false).unwrap();
    assert_equal(&trees.source, &trees.target);
    let skipped = if keeps_change_times(&File::open(&trees.source).unwrap()) { untouched.len() } else { 0 };
    assert_eq!(read as usize, changed.len() + untouched.len() - skipped);
}
