//! Makes the allocator of glibc hold free memory that is present and locked, and later release it.

use crate::blocks::fuse::TRANSFER_MAX;
use std::sync::OnceLock;

/// A reserve consists of pieces, so that it fills the gaps of the heap, as the buffers will.
const PIECE_BYTES: usize = TRANSFER_MAX as usize;

/// The address of the first page that is managed here.
static HEAP_START: OnceLock<usize> = OnceLock::new();

/// From now on, all threads allocate in one heap, which never shrinks by itself.
pub fn keep_freed_memory() {
    // SAFETY: numbers only.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_MMAP_MAX, 0);
        libc::mallopt(libc::M_TRIM_THRESHOLD, libc::c_int::MAX);
    }
    // SAFETY: a number only.
    let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    HEAP_START.get_or_init(|| heap_end().next_multiple_of(page_bytes));
}

pub fn reserve(bytes: usize) {
    use_once(allocate(bytes));
}

/// With huge pages, a buffer is one piece of physical memory, which a disk transfers with less work.
pub fn reserve_in_huge_pages(bytes: usize) {
    let pieces = allocate(bytes);
    advise(libc::MADV_HUGEPAGE);
    use_once(pieces);
}

pub fn release_all_but(bytes: usize) {
    // Otherwise the kernel would fill the gaps again, in order to form huge pages.
    advise(libc::MADV_NOHUGEPAGE);
    // SAFETY: locks change no content, and the allocator releases only pages that are free.
    unsafe {
        // The kernel doesn't discard locked pages.
        let (start, length) = heap_range();
        libc::munlock(start, length);
        libc::malloc_trim(0);
        let (start, length) = heap_range();
        libc::syscall(libc::SYS_mlock2, start, length, libc::MLOCK_ONFAULT);
    }
    reserve(bytes);
}

fn allocate(bytes: usize) -> Vec<Vec<u8>> {
    (0..bytes.div_ceil(PIECE_BYTES)).map(|_| Vec::with_capacity(PIECE_BYTES)).collect()
}

/// The kernel provides a page when it is first written.
fn use_once(mut pieces: Vec<Vec<u8>>) {
    for piece in &mut pieces {
        piece.resize(PIECE_BYTES, 1);
    }
    std::hint::black_box(pieces);
}

fn advise(advice: libc::c_int) {
    let (start, length) = heap_range();
    // SAFETY: advice about huge pages changes no content.
    unsafe { libc::madvise(start, length, advice) };
}

fn heap_range() -> (*mut libc::c_void, usize) {
    let start = *HEAP_START.get().expect("the process is isolated first");
    (std::ptr::without_provenance_mut(start), heap_end().saturating_sub(start))
}

fn heap_end() -> usize {
    // SAFETY: without an increment, it only returns the present end.
    unsafe { libc::sbrk(0) }.addr()
}
