use super::*;
use cluster_core::ids::Generation;

fn record_of(generation: u64) -> Record {
    Record { generation: Generation(generation), ..Record::default() }
}

/// A mount point with the file `table`.
fn mount_in(place: &Path) -> Directory {
    fs::write(place.join("table"), "old").unwrap();
    Directory { path: place.to_owned(), is_mount: true, inner: Vec::new() }
}

fn download(directory: &Directory) -> PathBuf {
    let new = Work::path_of(directory).join("new");
    fs::create_dir_all(&new).unwrap();
    ["table", "added"].iter().for_each(|name| fs::write(new.join(name), "new").unwrap());
    new
}

#[track_caller]
fn assert_unchanged(directory: &Directory, record: Option<&Record>) {
    assert_eq!(directory.entries(&directory.path).unwrap(), ["table"]);
    assert_eq!(fs::read_to_string(directory.path.join("table")).unwrap(), "old");
    assert_eq!((directory.record().as_ref(), directory.copy_paths()), (record, Vec::new()));
}

#[test]
fn a_killed_replacement_is_undone_by_the_next_lock() {
    for (before, has_moved) in [(Some(record_of(3)), true), (Some(record_of(3)), false), (None, true)] {
        let place = tempfile::tempdir().unwrap();
        let directory = mount_in(place.path());
        before.iter().for_each(|before| directory.write_record(before).unwrap());
        let (new, kept) = (download(&directory), directory.name_for_kept());
        fs::create_dir(&kept).unwrap();
        let mut plan = Plan::default();
        directory.plan(&directory.path, &new, &kept, &mut plan).unwrap();
        directory.begin_replacement(&plan.renames, &record_of(4)).unwrap();
        if has_moved {
            plan.renames.run().unwrap();
        }
        drop(directory.lock().unwrap());
        assert_unchanged(&directory, before.as_ref());
        assert!(!Work::path_of(&directory).exists());
    }
}

#[test]
fn a_complete_replacement_is_never_undone() {
    let place = tempfile::tempdir().unwrap();
    let directory = mount_in(place.path());
    let kept = directory.replace(&download(&directory), &[], &record_of(4)).unwrap().unwrap();
    assert!(directory.undo_file().exists(), "as after a kill");
    drop(directory.lock().unwrap());
    let tables = [&directory.path, &kept].map(|path| fs::read_to_string(path.join("table")).unwrap());
    assert_eq!((tables, directory.record()), (["new", "old"].map(String::from), Some(record_of(4))));
}

#[test]
fn the_stored_undo_file_is_read() {
    let place = tempfile::tempdir().unwrap();
    let directory = mount_in(place.path());
    let kept = place.path().join(".holdfast-replaced-20270110T080000Z");
    fs::create_dir(&kept).and_then(|()| fs::rename(place.path().join("table"), kept.join("table"))).unwrap();
    download(&directory);
    let stored = "{\"cluster\":0,\"generation\":3}\ntable\0.holdfast-replaced-20270110T080000Z/table\0\
                  .holdfast-work/new/table\0table\0";
    fs::write(place.path().join(".holdfast-work/undo-1"), stored).unwrap();
    directory.write_record(&record_of(4).during_restore()).unwrap();
    drop(directory.lock().unwrap());
    assert_unchanged(&directory, Some(&record_of(3)));
}
