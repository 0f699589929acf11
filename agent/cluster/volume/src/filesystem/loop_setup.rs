//! Connects a free loop device to its file.

use crate::image::BLOCK_BYTES;
use holdfast_common::kernel::checked;
use std::{fs::File, io, os::fd::AsRawFd as _, thread, time::Duration};

const LOOP_SET_FD: libc::Ioctl = 0x4c00;
const LOOP_CLR_FD: libc::Ioctl = 0x4c01;
const LOOP_SET_STATUS64: libc::Ioctl = 0x4c04;
const LOOP_SET_DIRECT_IO: libc::Ioctl = 0x4c08;
const LOOP_SET_BLOCK_SIZE: libc::Ioctl = 0x4c09;
const LOOP_CONFIGURE: libc::Ioctl = 0x4c0a;
const AUTOCLEAR: u32 = 4;
const DIRECT_IO: u32 = 16;
/// The kernel refuses a change while udev reads the new device.
const CHANGE_RETRIES: u32 = 250;
const CHANGE_RETRY_AFTER: Duration = Duration::from_millis(20);

/// `struct loop_info64`.
#[repr(C, align(8))]
struct Status {
    before_flags: [u8; 52],
    flags: u32,
    after_flags: [u8; 176],
}

impl Status {
    const fn with(flags: u32) -> Self {
        Self { before_flags: [0; _], flags, after_flags: [0; _] }
    }
}

/// `struct loop_config`.
#[repr(C)]
struct Config {
    file: u32,
    block_bytes: u32,
    status: Status,
    reserved: [u64; 8],
}

/// The kernel frees the device when it is neither open nor mounted. Fails with `EBUSY` if the device isn't free.
pub fn connect(device: &File, backing: &File) -> io::Result<()> {
    let config = Config {
        file: backing.as_raw_fd().cast_unsigned(),
        block_bytes: BLOCK_BYTES as u32,
        status: Status::with(AUTOCLEAR | DIRECT_IO),
        reserved: [0; _],
    };
    // SAFETY: the configuration has the kernel's layout, and lives through the call.
    match checked(unsafe { libc::ioctl(device.as_raw_fd(), LOOP_CONFIGURE, &raw const config) }) {
        Err(error) if error.kind() != io::ErrorKind::ResourceBusy => connect_in_steps(device, backing),
        other => other.map(drop),
    }
}

/// For Linux before 5.8.
fn connect_in_steps(device: &File, backing: &File) -> io::Result<()> {
    let device = device.as_raw_fd();
    let status = Status::with(AUTOCLEAR);
    // SAFETY: numbers, and a status that has the kernel's layout and lives through the call.
    unsafe {
        checked(libc::ioctl(device, LOOP_SET_FD, libc::c_long::from(backing.as_raw_fd())))?;
        // The status is first, so that a kill from then on frees the device.
        let result = change(|| libc::ioctl(device, LOOP_SET_STATUS64, &raw const status))
            .and_then(|()| change(|| libc::ioctl(device, LOOP_SET_BLOCK_SIZE, BLOCK_BYTES)));
        if result.is_ok() {
            // Optional, as with `LOOP_CONFIGURE`: it allows larger requests. The file has no cache in any case.
            libc::ioctl(device, LOOP_SET_DIRECT_IO, 1_usize);
        } else {
            libc::ioctl(device, LOOP_CLR_FD, 0_usize);
        }
        result
    }
}

fn change(ioctl: impl Fn() -> libc::c_int) -> io::Result<()> {
    for _ in 0..CHANGE_RETRIES {
        match checked(ioctl()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(CHANGE_RETRY_AFTER),
            other => return other.map(drop),
        }
    }
    checked(ioctl()).map(drop)
}

#[cfg(test)]
mod tests {
    use super::{super::mount::connect_free_device, *};
    use holdfast_old_kernel::Refusal;
    use std::{fs, path::Path};

    fn settings_of_new_device() -> [String; 4] {
        let backing = tempfile::tempfile().unwrap();
        backing.set_len(1 << 20).unwrap();
        let (path, device) = connect_free_device(&backing).unwrap();
        assert_eq!(connect(&device, &backing).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        let about = Path::new("/sys/block").join(path.file_name().unwrap());
        ["size", "queue/logical_block_size", "loop/autoclear", "loop/dio"]
            .map(|name| fs::read_to_string(about.join(name)).unwrap())
    }

    #[test]
    #[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
    fn a_device_has_the_same_settings_without_loop_configure() {
        let in_steps = Refusal::of_ioctl(LOOP_CONFIGURE as u32, libc::EINVAL).run(settings_of_new_device);
        assert_eq!(in_steps[..3], ["2048\n", "4096\n", "1\n"]);
        assert_eq!(in_steps, settings_of_new_device());
    }
}
