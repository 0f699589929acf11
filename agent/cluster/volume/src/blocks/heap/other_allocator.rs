//! Only the allocator of glibc can be told to keep freed memory. With any other, there is no reserve.

pub const fn keep_freed_memory() {}

pub const fn reserve(_bytes: usize) {}

pub const fn reserve_in_huge_pages(_bytes: usize) {}

pub const fn release_all_but(_bytes: usize) {}
