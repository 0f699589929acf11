//! The messages between servers, version 1. Servers of different releases talk to each other, so this format is stable.
//!
//! A frame is its length in four bytes, one byte for its kind, and its fields. Numbers are big-endian.

use crate::buffer::{Blocks, Buffer};
use bytes::{Buf as _, BufMut as _, TryGetError};
use cluster_core::{
    ids::{Generation, NodeId},
    volume::{CatchUpMode, Content, Digest, Layout, Stamp, ToPrimary, ToStandby},
};

/// The longest frame is the inventory of the largest volume.
pub const FRAME_MAX: usize = 3 << 20;
const VERSION: u64 = 1;
/// The most items in a list, which is the number of regions of the largest volume.
const ITEMS_MAX: usize = 1 << 17;

const GREETING: u8 = 1;
const HEARTBEAT: u8 = 2;
const VERIFY: u8 = 3;
const VERIFIED: u8 = 4;
const HELLO: u8 = 10;
const BEGIN_MARKED: u8 = 11;
const BEGIN_UNMARKED: u8 = 12;
const WRITE: u8 = 13;
const FLUSH: u8 = 14;
const COMPARE: u8 = 15;
const STAMP: u8 = 16;
const CAUGHT_UP: u8 = 17;
const INVENTORY: u8 = 20;
const WRITTEN: u8 = 21;
const SYNCED: u8 = 22;
const DIGESTS: u8 = 23;

#[derive(Clone, Debug)]
pub enum Frame {
    /// The primary's first frame.
    Greeting(Greeting),
    Heartbeat,
    /// Asks for the digests of a chunk at this point of the stream, for `holdfast data verify`.
    Verify {
        first_block: u64,
    },
    Verified(Vec<Digest>),
    ToStandby(ToStandby<Blocks>),
    ToPrimary(ToPrimary),
}

#[derive(Clone, Debug)]
pub struct Greeting {
    pub system: u64,
    pub from: NodeId,
    pub to: NodeId,
    pub secret: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer sent an invalid message, or one of a newer release")]
pub struct InvalidFrame;

impl From<TryGetError> for InvalidFrame {
    fn from(_: TryGetError) -> Self {
        Self
    }
}

pub fn encode(frame: &Frame, out: &mut Vec<u8>) {
    let start = out.len();
    out.put_u32(0);
    match frame {
        Frame::Greeting(Greeting { system, from, to, secret }) => {
            put(out, GREETING, &[VERSION, *system, from.0, to.0]);
            out.put_slice(secret);
        }
        Frame::Heartbeat => out.put_u8(HEARTBEAT),
        Frame::Verify { first_block } => put(out, VERIFY, &[*first_block]),
        Frame::Verified(digests) => {
            out.put_u8(VERIFIED);
            out.put_slice(digests.as_flattened());
        }
        Frame::ToStandby(message) => encode_for_standby(message, out),
        Frame::ToPrimary(message) => encode_for_primary(message, out),
    }
    let length = (out.len() - start - 4) as u32;
    out[start..][..4].copy_from_slice(&length.to_be_bytes());
}

fn encode_for_standby(message: &ToStandby<Blocks>, out: &mut Vec<u8>) {
    match message {
        ToStandby::Hello { generation, layout } => {
            put(
                out,
                HELLO,
                &[generation.0, layout.block_bytes, layout.chunk_blocks, layout.region_blocks, layout.blocks],
            );
        }
        ToStandby::Begin(CatchUpMode::Marked) => out.put_u8(BEGIN_MARKED),
        ToStandby::Begin(CatchUpMode::WhileFlushesWait) => out.put_u8(BEGIN_UNMARKED),
        ToStandby::Write { first_block, data } => {
            put(out, WRITE, &[*first_block]);
            out.put_slice(data.as_ref());
        }
        ToStandby::Flush { number } => put(out, FLUSH, &[*number]),
        ToStandby::Compare { first_block } => put(out, COMPARE, &[*first_block]),
        ToStandby::Stamp { regions, stamp } => {
            put(out, STAMP, &[stamp.generation.0, stamp.number]);
            regions.iter().for_each(|region| out.put_u32(*region as u32));
        }
        ToStandby::CaughtUp => out.put_u8(CAUGHT_UP),
    }
}

fn encode_for_primary(message: &ToPrimary, out: &mut Vec<u8>) {
    match message {
        ToPrimary::Inventory { content, stamps } => {
            out.put_u8(INVENTORY);
            match content {
                Content::Inconsistent => out.put_u8(0),
                Content::Consistent(generation) => put(out, 1, &[generation.0]),
            }
            for stamp in stamps {
                match stamp {
                    None => out.put_u8(0),
                    Some(stamp) => put(out, 1, &[stamp.generation.0, stamp.number]),
                }
            }
        }
        ToPrimary::Written { blocks } => put(out, WRITTEN, &[*blocks]),
        ToPrimary::Synced { number } => put(out, SYNCED, &[*number]),
        ToPrimary::Digests(digests) => {
            out.put_u8(DIGESTS);
            out.put_slice(digests.as_flattened());
        }
    }
}

fn put(out: &mut Vec<u8>, tag: u8, numbers: &[u64]) {
    out.put_u8(tag);
    numbers.iter().for_each(|number| out.put_u64(*number));
}

/// Takes the first frame from the input. `None`: it isn't complete yet.
///
/// # Errors
/// The frame is invalid, or longer than `limit`.
pub fn decode(input: &mut &[u8], limit: usize) -> Result<Option<Frame>, InvalidFrame> {
    let Some((length, rest)) = input.split_first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > limit {
        return Err(InvalidFrame);
    }
    let Some((mut body, rest)) = rest.split_at_checked(length) else { return Ok(None) };
    *input = rest;
    let frame = decode_body(&mut body)?;
    if body.is_empty() { Ok(Some(frame)) } else { Err(InvalidFrame) }
}

fn decode_body(body: &mut &[u8]) -> Result<Frame, InvalidFrame> {
    Ok(match body.try_get_u8()? {
        GREETING if body.try_get_u64()? == VERSION => Frame::Greeting(Greeting {
            system: body.try_get_u64()?,
            from: NodeId(body.try_get_u64()?),
            to: NodeId(body.try_get_u64()?),
            secret: std::mem::take(body).to_vec(),
        }),
        HEARTBEAT => Frame::Heartbeat,
        VERIFY => Frame::Verify { first_block: body.try_get_u64()? },
        VERIFIED => Frame::Verified(list(body, digest)?),
        HELLO => Frame::ToStandby(ToStandby::Hello {
            generation: generation(body)?,
            layout: Layout {
                block_bytes: body.try_get_u64()?,
                chunk_blocks: body.try_get_u64()?,
                region_blocks: body.try_get_u64()?,
                blocks: body.try_get_u64()?,
            },
        }),
        BEGIN_MARKED => Frame::ToStandby(ToStandby::Begin(CatchUpMode::Marked)),
        BEGIN_UNMARKED => Frame::ToStandby(ToStandby::Begin(CatchUpMode::WhileFlushesWait)),
        WRITE => Frame::ToStandby(ToStandby::Write {
            first_block: body.try_get_u64()?,
            data: Buffer::copy_of(std::mem::take(body)).into(),
        }),
        FLUSH => Frame::ToStandby(ToStandby::Flush { number: body.try_get_u64()? }),
        COMPARE => Frame::ToStandby(ToStandby::Compare { first_block: body.try_get_u64()? }),
        STAMP => Frame::ToStandby(ToStandby::Stamp {
            stamp: stamp(body)?,
            regions: list(body, |body| Ok(body.try_get_u32()? as usize))?,
        }),
        CAUGHT_UP => Frame::ToStandby(ToStandby::CaughtUp),
        INVENTORY => Frame::ToPrimary(ToPrimary::Inventory {
            content: optional(body, generation)?.map_or(Content::Inconsistent, Content::Consistent),
            stamps: list(body, |body| optional(body, stamp))?,
        }),
        WRITTEN => Frame::ToPrimary(ToPrimary::Written { blocks: body.try_get_u64()? }),
        SYNCED => Frame::ToPrimary(ToPrimary::Synced { number: body.try_get_u64()? }),
        DIGESTS => Frame::ToPrimary(ToPrimary::Digests(list(body, digest)?)),
        _ => return Err(InvalidFrame),
    })
}

type Reader<T> = fn(&mut &[u8]) -> Result<T, InvalidFrame>;

/// Reads items until the end of the frame.
fn list<T>(body: &mut &[u8], item: Reader<T>) -> Result<Vec<T>, InvalidFrame> {
    let mut items = Vec::new();
    while !body.is_empty() && items.len() < ITEMS_MAX {
        items.push(item(body)?);
    }
    Ok(items)
}

fn optional<T>(body: &mut &[u8], value: Reader<T>) -> Result<Option<T>, InvalidFrame> {
    match body.try_get_u8()? {
        0 => Ok(None),
        1 => value(body).map(Some),
        _ => Err(InvalidFrame),
    }
}

fn generation(body: &mut &[u8]) -> Result<Generation, InvalidFrame> {
    Ok(Generation(body.try_get_u64()?))
}

fn stamp(body: &mut &[u8]) -> Result<Stamp, InvalidFrame> {
    Ok(Stamp { generation: generation(body)?, number: body.try_get_u64()? })
}

fn digest(body: &mut &[u8]) -> Result<Digest, InvalidFrame> {
    let mut digest = Digest::default();
    body.try_copy_to_slice(&mut digest)?;
    Ok(digest)
}
