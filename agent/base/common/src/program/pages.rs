//! Keeps the code that the agent uses in memory, so that heartbeats and votes don't wait for a disk on a host that is
//! short of memory.

use rustix::mm::{Advice, MlockFlags, madvise, mlock_with};
use std::{
    ffi::{c_int, c_void},
    io,
    ops::Range,
};

/// The kernel limits each request to the read-ahead size of the device. This is its default.
const READ_AHEAD_BYTES: usize = 128 << 10;

/// Locks each page of this program from its first use on, and reads the others into the page cache. Blocks on the disk.
///
/// # Errors
/// Locking isn't permitted.
pub fn keep_used() -> io::Result<()> {
    let segments = read_only_segments();
    // The first segment has megabytes of relocations, which only the loader reads. They must not be locked.
    if let Some(first) = segments.first() {
        // SAFETY: these pages were never written, so the next access maps the same content from the page cache.
        let _stays_mapped =
            unsafe { madvise(first.start as *mut c_void, first.len(), Advice::LinuxDontNeed) };
    }
    segments.iter().for_each(read_ahead);
    for segment in segments {
        // SAFETY: the range is mapped and readable for the life of the process.
        unsafe { mlock_with(segment.start as *mut c_void, segment.len(), MlockFlags::ONFAULT) }?;
    }
    Ok(())
}

fn read_ahead(segment: &Range<usize>) {
    for start in segment.clone().step_by(READ_AHEAD_BYTES) {
        let bytes = READ_AHEAD_BYTES.min(segment.end - start);
        // SAFETY: a hint that changes no content.
        let _read_later = unsafe { madvise(start as *mut c_void, bytes, Advice::WillNeed) };
    }
}

/// The addresses of this program's code and constants, in whole pages. `/proc/self/maps` won't do: it also shows data
/// as read-only that the loader has written.
fn read_only_segments() -> Vec<Range<usize>> {
    let mut segments: Vec<Range<usize>> = Vec::new();
    // SAFETY: the pointer has the type that `add_segments` expects, and is used only during this call.
    unsafe { libc::dl_iterate_phdr(Some(add_segments), (&raw mut segments).cast()) };
    // SAFETY: sysconf only reads.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let whole_pages = |segment: Range<usize>| segment.start.next_multiple_of(page)..segment.end / page * page;
    segments.into_iter().map(whole_pages).filter(|pages| !pages.is_empty()).collect()
}

/// The callback of dl_iterate_phdr(3). It stops after the first object, which is the program.
unsafe extern "C" fn add_segments(
    object: *mut libc::dl_phdr_info,
    _size: usize,
    segments: *mut c_void,
) -> c_int {
    // SAFETY: the C library passes a valid object, and the pointer from `read_only_segments`.
    let (object, segments) = unsafe { (&*object, &mut *segments.cast::<Vec<Range<usize>>>()) };
    // SAFETY: the object has this many headers.
    let headers = unsafe { std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into()) };
    for header in headers {
        if header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_W == 0 {
            let start = (object.dlpi_addr + header.p_vaddr) as usize;
            segments.push(start..start + header.p_filesz as usize);
        }
    }
    1
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hint::black_box;

    #[test]
    fn data_that_the_loader_wrote_is_left_alone() {
        static RELOCATED: [&str; 2] = ["one", "two"];
        let segments = read_only_segments();
        assert!(!segments.is_empty());
        assert!(!segments.iter().any(|segment| segment.contains(&RELOCATED.as_ptr().addr())));
        let _not_permitted = keep_used();
        assert_eq!(black_box(&RELOCATED).concat(), "onetwo");
    }
}
