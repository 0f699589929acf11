//! What a guard must know of the sandbox of a rehearsal. Everything here may be called between `fork` and `exec`.

use std::{ffi::CStr, io, ptr};

/// Exists only in a sandbox.
pub const OWN_DIRECTORY: &str = "/.holdfast-rehearsal";
const OWN_DIRECTORY_FOR_C: &CStr = c"/.holdfast-rehearsal";

/// The parts of /proc that set something for the whole host.
pub const OF_HOST: [&CStr; 7] = [
    c"/proc/sys",
    c"/proc/sysrq-trigger",
    c"/proc/irq",
    c"/proc/bus",
    c"/proc/fs",
    c"/proc/acpi",
    c"/proc/scsi",
];
/// These settings belong to the sandbox's own network.
pub const OF_SANDBOX: &CStr = c"/proc/sys/net";

#[must_use]
pub fn is_inside() -> bool {
    // SAFETY: a constant string.
    unsafe { libc::access(OWN_DIRECTORY_FOR_C.as_ptr(), libc::F_OK) == 0 }
}

/// Makes the host's settings in a new mount of /proc read-only.
pub fn protect_kernel_settings() -> io::Result<()> {
    const READ_ONLY: libc::c_ulong = libc::MS_REMOUNT
        | libc::MS_BIND
        | libc::MS_RDONLY
        | libc::MS_NOSUID
        | libc::MS_NODEV
        | libc::MS_NOEXEC;
    mount_on_itself(OF_SANDBOX, libc::MS_BIND)?;
    for path in OF_HOST {
        match mount_on_itself(path, libc::MS_BIND | libc::MS_REC) {
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => {}
            bound => bound.and_then(|()| mount_on_itself(path, READ_ONLY))?,
        }
    }
    Ok(())
}

fn mount_on_itself(path: &CStr, flags: libc::c_ulong) -> io::Result<()> {
    // SAFETY: the string lives through the call; null where the kernel ignores the argument.
    match unsafe { libc::mount(path.as_ptr(), path.as_ptr(), ptr::null(), flags, ptr::null()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
