use super::*;
use std::collections::BTreeMap;

fn files_in(directory: &Path) -> BTreeMap<String, String> {
    let files = fs::read_dir(directory).unwrap().flatten().filter(|entry| entry.path().is_file());
    files
        .map(|file| (file.file_name().display().to_string(), fs::read_to_string(file.path()).unwrap()))
        .collect()
}

fn filled(directory: PathBuf, names: &[&str], text: &str) -> PathBuf {
    fs::create_dir(&directory).unwrap();
    names.iter().for_each(|name| fs::write(directory.join(name), text).unwrap());
    directory
}

#[test]
fn renames_are_undone_from_each_point_and_again() {
    for done in 0..=4 {
        let place = tempfile::tempdir().unwrap();
        let data = filled(place.path().join("data"), &["both", "gone"], "old");
        let new = filled(place.path().join("new"), &["both", "added"], "new");
        let kept = filled(place.path().join("kept"), &[], "");
        let before = [&data, &new, &kept].map(|directory| files_in(directory));
        let mut renames = Renames::default();
        for (from, to, name) in
            [(&data, &kept, "both"), (&data, &kept, "gone"), (&new, &data, "both"), (&new, &data, "added")]
        {
            renames.push(from.join(name), to.join(name));
        }
        Renames(renames.0[..done].to_vec()).run().unwrap();
        for _ in 0..2 {
            Renames::from_bytes(&renames.to_bytes(&data), &data).undo().unwrap();
            assert_eq!([&data, &new, &kept].map(|directory| files_in(directory)), before, "after {done}");
        }
    }
}

#[test]
fn a_failed_rename_undoes_the_earlier_ones() {
    let place = tempfile::tempdir().unwrap();
    let data = filled(place.path().join("data"), &["a", "b"], "old");
    let mut renames = Renames::default();
    renames.push(data.join("a"), place.path().join("a"));
    renames.push(data.join("b"), place.path().join("missing/b"));
    assert!(renames.run().unwrap_err().to_string().contains("data/b"));
    assert_eq!(files_in(&data).len(), 2);
}

#[test]
fn stored_renames_are_read() {
    let odd = PathBuf::from(OsStr::from_bytes(b"/a/\xff\n"));
    let renames = Renames(vec![(odd, "/b".into()), ("/c".into(), "/d".into())]);
    assert_eq!(Renames::from_bytes(b"\xff\n\0/b\0/c\0/d\0", Path::new("/a")), renames);
    assert_eq!(Renames::from_bytes(b"", Path::new("/a")), Renames::default());
}

#[test]
fn the_content_of_a_mount_point_is_exchanged_and_kept() {
    let place = tempfile::tempdir().unwrap();
    let disk = filled(place.path().join("disk"), &["table"], "1");
    for (number, text) in [(1, "2"), (2, "3")] {
        let staged = filled(disk.join(".holdfast-copy"), &["table"], text);
        let kept =
            exchange_content(&disk, &staged, name_for_kept(&disk.join(IN_MOUNT_POINT))).unwrap().unwrap();
        assert_eq!(kept, disk.join(format!(".holdfast.kept-{number}")));
        assert_eq!([&files_in(&disk)["table"], &files_in(&kept)["table"]], [text, &number.to_string()]);
        assert_eq!(fs::read_dir(&disk).unwrap().count(), number + 1);
    }
}

#[test]
fn the_directory_gets_the_attributes_and_the_replaced_data_of_its_copy() {
    let place = tempfile::tempdir().unwrap();
    let disk = filled(place.path().join("disk"), &[".holdfast.kept-1"], "of the disk");
    let staged = filled(disk.join(".holdfast-copy"), &[".holdfast.kept-1", ".holdfast-replaced-1"], "copied");
    for (path, name) in [(&disk, "user.former"), (&staged, "user.present")] {
        rustix::fs::setxattr(path, name, b"1", rustix::fs::XattrFlags::empty()).unwrap();
    }
    assert_eq!(exchange_content(&disk, &staged, disk.join(".holdfast.kept-2")).unwrap(), None);
    assert_eq!(Vec::from_iter(files_in(&disk).into_values()), ["copied", "of the disk"]);
    let has = |name| rustix::fs::getxattr(&disk, name, &mut [0_u8; 8][..]).is_ok();
    assert_eq!(["user.former", "user.present"].map(has), [false, true]);
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn locked_files_are_exchanged_and_removed() {
    let place = tempfile::tempdir().unwrap();
    let data = filled(place.path().join("data"), &["settings", "log"], "old");
    let inner = filled(data.join("inner"), &["key"], "old");
    for (path, lock) in [
        (data.join("settings"), IFlags::IMMUTABLE),
        (data.join("log"), IFlags::APPEND),
        (inner.join("key"), IFlags::IMMUTABLE),
        (inner, IFlags::IMMUTABLE),
    ] {
        let file = File::open(path).unwrap();
        ioctl_setflags(&file, ioctl_getflags(&file).unwrap() | lock).unwrap();
    }
    let staged = filled(place.path().join("new"), &["settings"], "new");
    let kept = exchange_content(&data, &staged, place.path().join("kept")).unwrap().unwrap();
    assert_eq!(files_in(&data), [("settings".to_owned(), "new".to_owned())].into());
    assert!(fs::remove_file(kept.join("settings")).is_err(), "it has its lock again");
    remove_tree(&kept).unwrap();
}
