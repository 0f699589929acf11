//! Finds the file systems of this host that can be measured, in `/proc/self/mountinfo`; see proc(5).
//!
//! A query to a file system on the network may never return. The same holds for paths that lead through one.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
};

/// File systems in memory or on top of others. They neither hang nor fill a disk of their own.
const HARMLESS: [&[u8]; 14] = [
    b"overlay",
    b"tmpfs",
    b"devtmpfs",
    b"ramfs",
    b"rootfs",
    b"proc",
    b"sysfs",
    b"cgroup",
    b"cgroup2",
    b"devpts",
    b"mqueue",
    b"debugfs",
    b"tracefs",
    b"securityfs",
];

/// The mount of a local file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    pub at: PathBuf,
    /// Whether the whole file system is read-only, be it since an error.
    pub read_only: bool,
}

struct Line<'a> {
    at: PathBuf,
    source: &'a [u8],
    kind: &'a [u8],
    /// Options of this mount alone, and of the file system.
    options: [&'a [u8]; 2],
}

impl<'a> Line<'a> {
    fn parse(line: &'a [u8]) -> Option<Self> {
        let mut fields = line.split(|b| *b == b' ');
        let at = unescape(fields.nth(4)?);
        let own = fields.next()?;
        // Optional fields end with a dash.
        fields.find(|field| *field == b"-")?;
        let (kind, source, options) = (fields.next()?, fields.next()?, [own, fields.next()?]);
        Some(Self { at: OsString::from_vec(at).into(), source, kind, options })
    }

    /// Whether it is on a device of this host, and served by the kernel alone.
    fn is_local(&self) -> bool {
        (self.source.starts_with(b"/dev/") && !self.kind.starts_with(b"fuse")) || self.kind == b"zfs"
    }

    fn may_hang(&self) -> bool {
        !self.is_local() && !HARMLESS.contains(&self.kind)
    }

    fn has_option(&self, which: usize, wanted: &[&[u8]]) -> bool {
        self.options[which].split(|b| *b == b',').any(|option| wanted.contains(&option))
    }
}

/// One mount of each local file system, the oldest first. Mounts that can only be read are left out, but not file
/// systems that are read-only as a whole.
#[must_use]
pub fn local_mounts(mountinfo: &[u8]) -> Vec<Mount> {
    let lines: Vec<Line<'_>> = mountinfo.split(|b| *b == b'\n').filter_map(Line::parse).collect();
    // Only local mounts are compared with others: there are few, and a host of containers has thousands of mounts.
    let hanging: Vec<&Path> = lines.iter().filter(|line| line.may_hang()).map(|line| &*line.at).collect();
    let mut seen = BTreeSet::new();
    let mut mounts = Vec::new();
    for (i, line) in lines.iter().enumerate() {
        if !line.is_local() || line.has_option(0, &[b"ro"]) || seen.contains(line.source) {
            continue;
        }
        let is_hidden = || lines[i + 1..].iter().any(|later| line.at.starts_with(&later.at));
        let is_behind = || hanging.iter().any(|other| line.at.starts_with(other));
        if !is_hidden() && !is_behind() {
            seen.insert(line.source);
            // After an error, ext4 shows the second or third one.
            let read_only = line.has_option(1, &[b"ro", b"emergency_ro", b"shutdown"]);
            mounts.push(Mount { at: line.at.clone(), read_only });
        }
    }
    mounts
}

/// Decodes a path: spaces and similar characters are written as a backslash and three octal digits.
fn unescape(field: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(field.len());
    let mut rest = field;
    while let Some((first, tail)) = rest.split_first() {
        let digits = tail.get(..3).filter(|_| *first == b'\\');
        let code = digits.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok());
        bytes.push(code.unwrap_or(*first));
        rest = if code.is_some() { &tail[3..] } else { tail };
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn each_local_file_system_is_found_once() {
        let text = b"22 27 0:21 / /proc rw,relatime - proc proc rw
27 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw
28 27 254:0 /srv /mnt/bind rw - ext4 /dev/vda rw
29 27 254:1 / /mnt/my\\040disk rw,nosuid master:2 propagate_from:1 - xfs /dev/vdb rw
30 27 7:1 / /snap/core ro,nodev - squashfs /dev/loop1 ro
31 27 0:50 / /mnt/nfs rw - nfs4 store:/export rw
32 27 0:51 / /mnt/fuse rw - fuse.sshfs /dev/fuse rw
33 27 0:52 / /tank rw - zfs tank rw
35 27 7:2 / /opt/app rw - squashfs /dev/loop2 ro
36 31 254:2 / /mnt/nfs/scratch rw - ext4 /dev/vdc rw
37 27 254:3 / /hidden rw - ext4 /dev/vdd rw
38 37 0:54 / /hidden rw - nfs4 store:/other rw
39 27 254:4 / /ntfs rw - fuseblk /dev/vde rw
40 27 254:5 / /failed rw - ext4 /dev/vdf ro,errors=remount-ro
41 27 254:6 / /failed/newer rw - ext4 /dev/vdg rw,emergency_ro
34 27 0:53 / /run rw - tmpfs tmpfs rw
broken - line
";
        let mounts = local_mounts(text);
        let found: Vec<_> =
            mounts.iter().map(|mount| (mount.at.to_str().unwrap(), mount.read_only)).collect();
        let expected = [
            ("/", false),
            ("/mnt/my disk", false),
            ("/tank", false),
            ("/opt/app", true),
            ("/failed", true),
            ("/failed/newer", true),
        ];
        assert_eq!(found, expected);
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "([0-9/ :\\\\a-]{0,40} - ext4 /dev/[a-c] (rw|ro)\n|.{0,20}\n){0,9}") {
            let _mounts = local_mounts(text.as_bytes());
        }
    }
}
