//! Lets one command see staged files at their final paths, in a mount namespace of its own. So `nginx -t` checks the new
//! configuration while every other process still reads the old one.

use holdfast_common::kernel::checked;
use std::{
    ffi::{CStr, CString},
    io,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    ptr,
};

#[derive(Default)]
pub struct Preview {
    /// Each staged file, with the path that it covers.
    mounts: Vec<(CString, CString)>,
}

impl Preview {
    pub(crate) fn add(&mut self, staged: &Path, target: &Path) -> io::Result<()> {
        let of = |path: &Path| CString::new(path.as_os_str().as_bytes());
        self.mounts.push((of(staged)?, of(target)?));
        Ok(())
    }

    /// Gives the calling process this view. It makes only system calls, so it may run between fork and exec. Needs root.
    pub fn enter(&self) -> io::Result<()> {
        // SAFETY: the call has no pointers.
        checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
        // Without this, the mounts would reach the host.
        mount(c"none", c"/", libc::MS_REC | libc::MS_SLAVE)?;
        self.mounts.iter().try_for_each(|(staged, target)| mount(staged, target, libc::MS_BIND))
    }
}

fn mount(source: &CStr, target: &CStr, flags: libc::c_ulong) -> io::Result<()> {
    // SAFETY: both strings end with a zero byte, and these flags need neither a type nor data.
    checked(unsafe { libc::mount(source.as_ptr(), target.as_ptr(), ptr::null(), flags, ptr::null()) })
        .map(drop)
}
