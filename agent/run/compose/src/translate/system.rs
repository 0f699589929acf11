//! Recognises the paths that belong to a host's operating system. Each host has its own content there.

use std::path::Path;

/// Programs create their directories here as they need them, and expect no earlier content.
const VOLATILE: [&str; 8] =
    ["/dev/shm", "/run", "/tmp", "/var/cache", "/var/lock", "/var/log", "/var/run", "/var/tmp"];
/// These are the system's with everything in them. Other directories of `/etc`, `/usr` and `/var` belong to applications.
const TREES: [&str; 50] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc/apt",
    "/etc/ca-certificates",
    "/etc/cni",
    "/etc/cron.d",
    "/etc/crontab",
    "/etc/docker",
    "/etc/fstab",
    "/etc/group",
    "/etc/holdfast",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/network",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/pki",
    "/etc/resolv.conf",
    "/etc/shadow",
    "/etc/ssh",
    "/etc/ssl/certs",
    "/etc/sudoers",
    "/etc/sudoers.d",
    "/etc/systemd",
    "/etc/timezone",
    "/lib",
    "/lib64",
    "/proc",
    "/root/.docker",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/libexec",
    "/usr/local/bin",
    "/usr/local/lib",
    "/usr/local/share/ca-certificates",
    "/usr/sbin",
    "/usr/share/ca-certificates",
    "/usr/share/fonts",
    "/usr/share/zoneinfo",
    "/var/lib/containerd",
    "/var/lib/dbus",
    "/var/lib/dpkg",
    "/var/lib/holdfast",
    "/var/spool/cron",
];
/// The engine's directory. The files of a single volume in it are an application's.
const ENGINE: &str = "/var/lib/docker";
const VOLUME_FILES: &str = "_data";
/// These contain the directories of all users, or all disks.
const COLLECTIONS: [&str; 3] = ["/home", "/media", "/mnt"];

pub(super) fn is_volatile(path: &Path) -> bool {
    VOLATILE.iter().any(|tree| path.starts_with(tree))
}

/// The same, but not one of these trees as a whole.
pub(super) fn is_in_volatile(path: &Path) -> bool {
    is_volatile(path) && !VOLATILE.iter().any(|tree| path == Path::new(tree))
}

/// A directory above one of the system's, such as `/` or `/var/lib`, is the system's, too. A user's `home` has data, even
/// if it is in a volatile directory.
pub(super) fn owns(path: &Path, home: Option<&Path>) -> bool {
    let is_in_home = home.is_some_and(|home| is_volatile(home) && path.starts_with(home));
    let is_of_engine = path.starts_with(ENGINE) && path.iter().all(|part| part != VOLUME_FILES);
    is_of_engine
        || (is_volatile(path) && !is_in_home)
        || COLLECTIONS.iter().any(|collection| path == Path::new(collection))
        || TREES.iter().map(Path::new).any(|tree| path.starts_with(tree) || tree.starts_with(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applications_have_directories_among_those_of_the_system() {
        for path in
            ["/", "/etc", "/etc/hosts", "/var/lib", "/var/log/nginx", "/var/lib/docker/volumes", "/home"]
        {
            assert!(owns(Path::new(path), Some(Path::new("/"))), "{path}");
        }
        for path in [
            "/data",
            "/etc/letsencrypt",
            "/home/me/app",
            "/library",
            "/tmp/me/app",
            "/usr/local/mysql",
            "/var/lib/mysql",
            "/var/lib/docker/volumes/db/_data",
        ] {
            assert!(!owns(Path::new(path), Some(Path::new("/tmp/me"))), "{path}");
        }
    }
}
