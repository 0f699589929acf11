//! The system calls for mounts.

use crate::kernel::checked;
use std::{ffi::CString, io, os::unix::ffi::OsStrExt as _, path::Path};

pub fn attach(
    source: &Path,
    target: &Path,
    kind: &str,
    flags: libc::c_ulong,
    options: &str,
) -> io::Result<()> {
    let (source, target) = (c_path(source)?, c_path(target)?);
    let (kind, options) = (CString::new(kind)?, CString::new(options)?);
    // SAFETY: the strings live through the call.
    checked(unsafe {
        libc::mount(source.as_ptr(), target.as_ptr(), kind.as_ptr(), flags, options.as_ptr().cast())
    })
    .map(drop)
}

pub fn bind(source: &Path, target: &Path) -> io::Result<()> {
    attach(source, target, "", libc::MS_BIND, "")
}

pub fn change(target: &Path, flags: libc::c_ulong) -> io::Result<()> {
    attach(Path::new("none"), target, "", flags, "")
}

/// The file system lives on until its last file is closed.
pub fn detach(target: &Path) -> io::Result<()> {
    let target = c_path(target)?;
    // SAFETY: the string lives through the call.
    checked(unsafe { libc::umount2(target.as_ptr(), libc::MNT_DETACH) }).map(drop)
}

fn c_path(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}
