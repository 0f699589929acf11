//! Presents the volume to the kernel as a FUSE file system that is a single file (`linux/fuse.h`, protocol 7.28).

use crate::{
    buffer::{Blocks, Buffer},
    image::BLOCK_BYTES,
};
use bytes::{Buf as _, BufMut as _};
use cluster_core::volume::{Extent, IoId};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, IoSlice, Read as _, Write as _},
    time::Instant,
};

/// The largest read or write. With `REQUESTS_MAX`, it limits the memory for requests.
pub const TRANSFER_MAX: u32 = 512 << 10;
const REQUESTS_MAX: u16 = 16;
/// Enough that the kernel never splits a request inside a block, however its memory is scattered. Linux before 4.20
/// ignores it and splits after 32 pages, but also accepts only memory that is aligned to blocks.
const PAGES_MAX: u16 = 256;

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const BATCH_FORGET: u32 = 42;

const ASYNC_READ: u32 = 1;
const BIG_WRITES: u32 = 1 << 5;
const ASYNC_DIRECT_IO: u32 = 1 << 15;
const HAS_PAGES_MAX: u32 = 1 << 22;
const OPEN_WITHOUT_CACHE: u32 = 1;

const REQUEST_HEADER_BYTES: usize = 40;
const REPLY_HEADER_BYTES: usize = 16;
const WRITE_HEADER_BYTES: usize = 40;

pub enum Request {
    Read(IoId, Extent),
    Write { io: IoId, first_block: u64, data: Blocks },
    Flush(IoId),
}

struct Waiting {
    since: Instant,
    /// `None` for a flush.
    written_bytes: Option<u32>,
}

pub struct Fuse {
    /// Doesn't block. Once the guards have closed it, too, all requests fail, which releases those who wait for them.
    pub device: File,
    input: Vec<u8>,
    waiting: BTreeMap<IoId, Waiting>,
}

impl Fuse {
    pub fn new(device: File) -> Self {
        Self {
            device,
            input: vec![0; (u64::from(TRANSFER_MAX) + BLOCK_BYTES) as usize],
            waiting: BTreeMap::new(),
        }
    }

    pub fn waits_s(&self) -> u64 {
        self.waiting.values().next().map_or(0, |oldest| oldest.since.elapsed().as_secs())
    }

    /// The next request that needs the image. Answers all others.
    pub fn next_request(&mut self, capacity_bytes: u64) -> io::Result<Option<Request>> {
        loop {
            let length = match self.device.read(&mut self.input) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                other => other?,
            };
            let mut header = &self.input[4..];
            let opcode = header.get_u32_ne();
            let io = IoId(header.get_u64_ne());
            let body = &self.input[REQUEST_HEADER_BYTES..length];
            match opcode {
                READ | WRITE => match extent_of(body, capacity_bytes) {
                    None => self.fail(io, libc::EIO),
                    Some(extent) if opcode == READ => return Ok(Some(Request::Read(io, extent))),
                    Some(extent) => {
                        let data = Buffer::copy_of(&body[WRITE_HEADER_BYTES..]);
                        self.waiting.insert(
                            io,
                            Waiting { since: Instant::now(), written_bytes: Some(data.len() as u32) },
                        );
                        return Ok(Some(Request::Write { io, first_block: extent.start, data: data.into() }));
                    }
                },
                FSYNC => {
                    self.waiting.insert(io, Waiting { since: Instant::now(), written_bytes: None });
                    return Ok(Some(Request::Flush(io)));
                }
                INIT => self.reply(io, &connection_settings()),
                GETATTR => self.reply(io, &attributes(capacity_bytes)),
                OPEN => self.reply(io, [0, 0, OPEN_WITHOUT_CACHE, 0].map(u32::to_ne_bytes).as_flattened()),
                RELEASE => self.reply(io, &[]),
                FORGET | BATCH_FORGET | INTERRUPT => {}
                // Without statfs and fallocate, the loop device offers no discards.
                _ => self.fail(io, libc::ENOSYS),
            }
        }
    }

    /// Answers a write or a flush with success.
    pub fn complete(&mut self, io: IoId) {
        match self.waiting.remove(&io).expect("each request is completed once").written_bytes {
            Some(bytes) => self.reply(io, [bytes, 0].map(u32::to_ne_bytes).as_flattened()),
            None => self.reply(io, &[]),
        }
    }

    pub fn fail(&mut self, io: IoId, errno: i32) {
        self.waiting.remove(&io);
        self.send(io, errno, &[]);
    }

    pub fn reply(&self, io: IoId, body: &[u8]) {
        self.send(io, 0, body);
    }

    fn send(&self, io: IoId, errno: i32, body: &[u8]) {
        let mut header = [0; REPLY_HEADER_BYTES];
        let mut fields = &mut header[..];
        fields.put_u32_ne((REPLY_HEADER_BYTES + body.len()) as u32);
        fields.put_i32_ne(-errno);
        fields.put_u64_ne(io.0);
        // Fails only if the connection was aborted, which the next read reports.
        let _aborted = (&self.device).write_vectored(&[IoSlice::new(&header), IoSlice::new(body)]);
    }
}

/// `None` unless the read or write is of whole blocks inside the volume.
fn extent_of(mut body: &[u8], capacity_bytes: u64) -> Option<Extent> {
    let _handle = body.get_u64_ne();
    let start = body.get_u64_ne();
    let end = start.checked_add(body.get_u32_ne().into())?;
    let is_valid =
        start.is_multiple_of(BLOCK_BYTES) && end.is_multiple_of(BLOCK_BYTES) && end <= capacity_bytes;
    is_valid.then_some(start / BLOCK_BYTES..end / BLOCK_BYTES)
}

/// `fuse_init_out`.
fn connection_settings() -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u32_ne(7);
    out.put_u32_ne(28);
    out.put_u32_ne(0); // read-ahead
    out.put_u32_ne(ASYNC_READ | BIG_WRITES | ASYNC_DIRECT_IO | HAS_PAGES_MAX);
    out.put_u16_ne(REQUESTS_MAX);
    out.put_u16_ne(REQUESTS_MAX); // congestion threshold
    out.put_u32_ne(TRANSFER_MAX);
    out.put_u32_ne(1); // granularity of times
    out.put_u16_ne(PAGES_MAX);
    out.resize(64, 0);
    out
}

/// `fuse_attr_out`.
fn attributes(bytes: u64) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_bytes(0, 16); // They aren't cached, because the volume may grow.
    out.put_u64_ne(1); // inode
    out.put_u64_ne(bytes);
    out.put_u64_ne(bytes / 512);
    out.put_bytes(0, 36); // times
    out.put_u32_ne(libc::S_IFREG | 0o600);
    out.put_u32_ne(1); // links
    out.resize(104, 0);
    out
}
