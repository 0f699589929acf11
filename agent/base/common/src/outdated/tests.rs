//! Which deleted files count as outdated.

use super::*;

#[test]
fn only_deleted_code_from_files_is_found() {
    let maps = "1-2 r-xp 0 fe:00 7    /usr/lib/libc.so.6 (deleted)\n\
                    1-2 r-xp 0 fe:00 7    /usr/lib/libc.so.6.dpkg-new (deleted)\n\
                    1-2 r-xp 0 fe:00 8    /opt/my shop/app;65a1b2c3 (deleted)\n\
                    1-2 r-xp 0 fe:00 9    /usr/lib/libm.so.6\n\
                    1-2 r--p 0 fe:00 10   /usr/lib/locale/locale-archive (deleted)\n\
                    1-2 r-xp 0 00:01 11   /memfd:jit (deleted)\n\
                    1-2 rwxp 0 00:01 12   /dev/zero (deleted)\n\
                    1-2 r-xs 0 fe:00 13   /home/shop/ffiAbc (deleted)\n\
                    1-2 rwxp 0 00:00 0\n";
    let expected = ["/opt/my shop/app", "/usr/lib/libc.so.6"].map(PathBuf::from);
    assert_eq!(deleted_code(maps.as_bytes()).unwrap(), expected.into());
}

#[test]
fn unpacked_code_is_not_taken_for_installed() {
    let is_installed = |file: &str| was_installed(Path::new(file), Path::new("/srv/v1/app"));
    for file in ["/srv/v1/app", "/usr/lib64/libc-2.28.so", "/opt/lib/libz.so.1.2", "/opt/lib/libv-1.0.so"] {
        assert!(is_installed(file), "{file}");
    }
    for file in [
        "/tmp/libnetty123.so",
        "/srv/work/jna77.tmp",
        "/srv/work/libjni-4711.so",
        "/opt/tomcat/temp/libz.so.1",
    ] {
        assert!(!is_installed(file), "{file}");
    }
}

#[test]
fn a_successor_has_the_same_name_or_another_version() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["app", "libz.so.1.3", "libv-1.1.so"] {
        fs::write(directory.path().join(name), "").unwrap();
    }
    let found = ["app", "libz.so.1.2", "libzip.so.1", "libv-1.0.so"]
        .map(|name| has_successor(&directory.path().join(name)));
    assert_eq!(found, [true, true, false, true]);
}

#[test]
fn a_library_in_a_chroot_has_the_path_that_its_process_sees() {
    for (root, file, expected) in [
        ("/tmp/host", "/tmp/host/usr/lib/libc.so.6", "/usr/lib/libc.so.6"),
        ("/", "/usr/lib/libc.so.6", "/usr/lib/libc.so.6"),
        ("/var/empty", "/usr/lib/libc.so.6", "/usr/lib/libc.so.6"),
        ("/srv/a", "/srv/app/libz.so.1", "/srv/app/libz.so.1"),
    ] {
        assert_eq!(seen_from(Path::new(root), Path::new(file)), Path::new(expected));
    }
}

#[test]
fn a_missing_process_is_an_error() {
    assert_eq!(replaced_files(u32::MAX).unwrap_err().kind(), io::ErrorKind::NotFound);
}
