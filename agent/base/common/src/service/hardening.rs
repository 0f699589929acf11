//! Finds the hardening of a host that makes the kernel refuse something. The error number alone doesn't name it.

use crate::{mounts, user::User};
use cluster_core::text::{Text, ToText as _, catalogue::starts};
use rustix::{fs::StatVfsMountFlags, io::Errno};
use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path};

/// An error about `path`, with the mount or the security policy that may have caused it.
#[must_use]
pub fn describe(path: &Path, error: &io::Error) -> Text {
    if Errno::from_io_error(error) == Some(Errno::ROFS) {
        return starts::READ_ONLY_MOUNT.with(&[error, &mounts::point_of(&mounts::resolve(path)).display()]);
    }
    // For other users, the mode of a file is the likely cause.
    let suspect = rustix::process::geteuid().is_root().then(|| policy(error));
    suspect.flatten().unwrap_or_else(|| error.to_text())
}

/// The error with the security policy that may have caused it, if one is active.
#[must_use]
pub fn policy(error: &io::Error) -> Option<Text> {
    policy_of(error, |file| fs::read_to_string(file).ok())
}

fn policy_of(error: &io::Error, read: impl Fn(&str) -> Option<String>) -> Option<Text> {
    match Errno::from_io_error(error)? {
        Errno::PERM => read("/run/fapolicyd.pid").map(|_| starts::DENIED_BY_FAPOLICYD.with(&[error])),
        Errno::ACCESS if read("/sys/fs/selinux/enforce").is_some_and(|mode| mode.trim() == "1") => {
            Some(starts::DENIED_BY_SELINUX.with(&[error]))
        }
        Errno::ACCESS => {
            let label = read("/proc/self/attr/current")?;
            Some(starts::DENIED_BY_APPARMOR.with(&[error, &label.trim().strip_suffix(" (enforce)")?]))
        }
        _ => None,
    }
}

/// The mode that keeps the user from executing or entering `path`, or a directory above it. An ACL may permit it anyway.
#[must_use]
pub fn closed_mode(path: &Path, user: &User) -> Option<Text> {
    if user.uid == 0 {
        return None;
    }
    let target = mounts::resolve(path);
    path.ancestors().chain(target.ancestors()).find_map(|path| {
        let about = fs::metadata(path).ok()?;
        let for_others = if user.groups.contains(&about.gid()) { 0o010 } else { 0o001 };
        let needed = if about.uid() == user.uid { 0o100 } else { for_others };
        let text = if about.is_dir() { starts::DIRECTORY_CLOSED } else { starts::PROGRAM_CLOSED };
        let mode = format!("{:04o}", about.mode() & 0o7777);
        (about.mode() & needed == 0).then(|| text.with(&[&user.name, &path.display(), &mode]))
    })
}

/// Why a setuid program, such as sudo, would start without its owner's rights.
#[must_use]
pub fn ignored_setuid(program: &Path, user: &User) -> Option<Text> {
    let about = fs::metadata(program).ok()?;
    if about.mode() & libc::S_ISUID == 0 || about.uid() == user.uid {
        return None;
    }
    if rustix::thread::no_new_privs() == Ok(true) {
        return Some(starts::SETUID_WITHOUT_PRIVILEGES.with(&[&program.display()]));
    }
    let is_nosuid = rustix::fs::statvfs(program).ok()?.f_flag.contains(StatVfsMountFlags::NOSUID);
    is_nosuid.then(|| starts::SETUID_ON_NOSUID.with(&[&program.display()]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn stranger() -> User {
        User { name: "shop".into(), uid: 54_321, gid: 54_321, groups: Vec::new(), ..User::of(0).unwrap() }
    }

    #[test]
    fn only_an_active_policy_that_returns_this_error_is_named() {
        let of = |errno: Errno, file: &str, text: &str| {
            policy_of(&errno.into(), |asked| asked.ends_with(file).then(|| text.to_owned()))
        };
        assert!(of(Errno::ACCESS, "enforce", "1").unwrap().contains("SELinux"));
        assert!(
            of(Errno::ACCESS, "current", "agent (enforce)\n").unwrap().contains("AppArmor profile agent ")
        );
        assert!(of(Errno::PERM, "fapolicyd.pid", "7").unwrap().contains("fapolicyd"));
        assert_eq!(of(Errno::ACCESS, "enforce", "0"), None);
        assert_eq!(of(Errno::ACCESS, "current", "agent (complain)\n"), None);
        assert_eq!(of(Errno::NOENT, "enforce", "1"), None);
    }

    #[test]
    fn a_read_only_mount_is_named() {
        assert!(
            describe(Path::new("/proc/new"), &Errno::ROFS.into()).contains("; /proc is mounted read-only")
        );
    }

    #[test]
    fn a_closed_directory_is_found_behind_a_link() {
        let dir = tempfile::tempdir_in("/tmp").unwrap();
        for (name, mode) in [("", 0o755), ("home", 0o750), ("home/app", 0o755)] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
            fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink("home/app", dir.path().join("link")).unwrap();
        let text = closed_mode(&dir.path().join("link"), &stranger()).unwrap();
        assert!(text.contains("0750") && text.contains("/home keeps user \"shop\" out"), "{text}");
        assert_eq!(closed_mode(dir.path(), &stranger()), None);
    }

    #[test]
    fn no_new_privileges_is_named_for_a_setuid_program() {
        // The flag belongs to a thread, and can't be cleared.
        let check = || {
            rustix::thread::set_no_new_privs(true).unwrap();
            let file = tempfile::NamedTempFile::new().unwrap();
            assert_eq!(ignored_setuid(file.path(), &stranger()), None);
            fs::set_permissions(&file, fs::Permissions::from_mode(0o4700)).unwrap();
            assert!(ignored_setuid(file.path(), &stranger()).unwrap().contains("NoNewPrivileges"));
        };
        std::thread::spawn(check).join().unwrap();
    }
}
