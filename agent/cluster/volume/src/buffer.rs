//! Memory for direct I/O, which must begin at a multiple of the block size.

use crate::image::BLOCK_BYTES;
use std::{
    ops::{Deref, DerefMut},
    rc::Rc,
    sync::atomic::{AtomicUsize, Ordering},
};

const ALIGNMENT: usize = BLOCK_BYTES as usize;

static ALLOCATED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The memory of all buffers of this process.
pub fn allocated_bytes() -> usize {
    ALLOCATED_BYTES.load(Ordering::Relaxed)
}

/// Its bytes stay at their address when it is moved.
#[derive(Debug)]
pub struct Buffer {
    memory: Vec<u8>,
    start: usize,
}

impl Buffer {
    fn new(memory: Vec<u8>, start: usize) -> Self {
        ALLOCATED_BYTES.fetch_add(memory.capacity(), Ordering::Relaxed);
        Self { memory, start }
    }

    fn with_capacity(length: usize) -> Self {
        let mut memory: Vec<u8> = Vec::with_capacity(length + ALIGNMENT);
        let start = memory.as_ptr().align_offset(ALIGNMENT);
        memory.resize(start, 0);
        Self::new(memory, start)
    }

    pub fn zeroed(length: usize) -> Self {
        let mut memory = vec![0; length + ALIGNMENT];
        let start = memory.as_ptr().align_offset(ALIGNMENT);
        memory.truncate(start + length);
        Self::new(memory, start)
    }

    pub fn copy_of(bytes: &[u8]) -> Self {
        let mut buffer = Self::with_capacity(bytes.len());
        buffer.memory.extend_from_slice(bytes);
        buffer
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        ALLOCATED_BYTES.fetch_sub(self.memory.capacity(), Ordering::Relaxed);
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.start..]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..]
    }
}

/// The data of one write, shared by the disk and the connections.
#[derive(Clone, Debug)]
pub struct Blocks(Rc<Buffer>);

impl From<Buffer> for Blocks {
    fn from(buffer: Buffer) -> Self {
        Self(Rc::new(buffer))
    }
}

impl AsRef<[u8]> for Blocks {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
