//! Keeps everyone but root out of a replaced copy. The copy stays beside the data directory, where a web server may serve it.
//!
//! Its original owner and mode are in an extended attribute, for the day on which the copy is the data directory again.

use rustix::{
    fs::{Mode, OFlags, XattrFlags, fgetxattr, fremovexattr, fsetxattr, open},
    io::Errno,
    process::geteuid,
};
use std::{
    fmt,
    fs::{File, Metadata, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::Path,
};

/// The number is the version of the format.
const ATTRIBUTE: &str = "user.holdfast.access-1";
const ATTRIBUTE_BYTES: usize = 32;
const RESTRICTED_MODE: u32 = 0o700;

/// The owner and the mode of a directory. Stored as `UID:GID:MODE`, with an octal mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub uid: u32,
    pub gid: u32,
    mode: u32,
}

impl Access {
    pub fn of(metadata: &Metadata) -> Self {
        Self { uid: metadata.uid(), gid: metadata.gid(), mode: metadata.mode() & 0o7777 }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (uid, rest) = text.split_once(':')?;
        let (gid, mode) = rest.split_once(':')?;
        Some(Self {
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
            mode: u32::from_str_radix(mode, 8).ok()?,
        })
    }

    /// What a directory had before `restrict`. `None` if it isn't restricted: then its owner could have written the attribute.
    pub fn original(path: &Path) -> Option<Self> {
        let dir = open_directory(path).ok()?;
        if !Self::of(&dir.metadata().ok()?).is_restricted() {
            return None;
        }
        let mut buffer = [0; ATTRIBUTE_BYTES];
        let length = fgetxattr(&dir, ATTRIBUTE, &mut buffer).ok()?;
        Self::parse(str::from_utf8(&buffer[..length]).ok()?)
    }

    /// Gives a directory this owner and mode.
    pub fn apply(self, path: &Path) -> io::Result<()> {
        let dir = open_directory(path)?;
        if geteuid().is_root() {
            fchown(&dir, Some(self.uid), Some(self.gid))?;
        }
        dir.set_permissions(Permissions::from_mode(self.mode))?;
        let _absent = fremovexattr(&dir, ATTRIBUTE);
        Ok(())
    }

    /// Stores this as the original access of a copy.
    pub fn remember(self, copy: &File) -> io::Result<()> {
        match fsetxattr(copy, ATTRIBUTE, self.to_string().as_bytes(), XattrFlags::empty()) {
            // Without extended attributes a copy has no record either, so Holdfast never uses it again.
            Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    fn is_restricted(self) -> bool {
        self.uid == geteuid().as_raw() && self.mode & 0o777 == RESTRICTED_MODE
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{:o}", self.uid, self.gid, self.mode)
    }
}

/// Gives a copy to the agent's user alone. Returns what the copy had, unless it was restricted already.
pub(crate) fn restrict(copy: &Path) -> io::Result<Option<Access>> {
    let dir = open_directory(copy)?;
    let original = Access::of(&dir.metadata()?);
    if original.is_restricted() {
        return Ok(None);
    }
    original.remember(&dir)?;
    // The mode first: after a crash between these steps, the owner is still known.
    dir.set_permissions(Permissions::from_mode(RESTRICTED_MODE))?;
    fchown(&dir, Some(geteuid().as_raw()), None)?;
    Ok(Some(original))
}

/// Undoes `restrict`. Other directories stay as they are.
pub(crate) fn release(path: &Path) -> io::Result<()> {
    Access::original(path).map_or(Ok(()), |original| original.apply(path))
}

/// The service may own the parent directory, so a symbolic link isn't followed.
fn open_directory(path: &Path) -> io::Result<File> {
    Ok(open(path, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}
