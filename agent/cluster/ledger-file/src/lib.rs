//! The file that holds a saved ledger, as `holdfast raft snapshot save` writes it. Every later release must read it.
//!
//! The file is a line of text and the content. The line is `holdfast-ledger FORMAT LENGTH CHECKSUM`: the format of the
//! file, the length of the content in bytes, and its CRC-32C in hexadecimal digits. The content is MessagePack with
//! field names. The ledger in it has a format and a feature level of its own.

pub mod codec;
pub mod migrate;

use cluster_core::{
    ledger::{FEATURE_LEVEL, LEDGER_FORMAT, Ledger, SavedContent},
    text,
    time::WallTime,
};
use holdfast_common::message_pack;
use serde::{Deserialize, Serialize};

/// The format that this build writes. It reads this one and all older ones.
pub const FORMAT: u32 = 1;
/// What each saved ledger begins with.
const MAGIC: &str = "holdfast-ledger ";
/// A header is shorter.
const HEADER_BYTES_MAX: usize = 80;

/// Why a file can't be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerFileError {
    #[error("it is no saved ledger: `holdfast raft snapshot save` writes such files")]
    Foreign,
    #[error("it is damaged: {0}; use another copy")]
    Damaged(String),
    #[error(
        "it has format {found}, and this program reads up to {FORMAT}: install a newer version of holdfast"
    )]
    NewerFormat { found: u32 },
    #[error(
        "its ledger was written by holdfast {version} and has feature level {level}, and this program supports up to \
         {FEATURE_LEVEL}: install a newer version of holdfast"
    )]
    NewerLedger { version: String, level: u16 },
}

/// A saved ledger.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct SavedLedger {
    pub saved_at: WallTime,
    /// The version of holdfast that saved it.
    pub version: String,
    pub ledger: Ledger,
}

/// As `SavedLedger`, for writing.
#[derive(Serialize)]
struct Content<'a> {
    saved_at: WallTime,
    version: &'a str,
    ledger: &'a Ledger,
}

/// What must be readable of every future ledger.
#[derive(Deserialize)]
struct Head {
    version: String,
    ledger: LedgerHead,
}

#[derive(Deserialize)]
struct LedgerHead {
    format: u16,
    #[serde(default)]
    level: u16,
}

/// Whether a file that begins with these bytes is a saved ledger.
#[must_use]
pub fn is_saved_ledger(start: &[u8]) -> bool {
    start.starts_with(MAGIC.as_bytes())
}

/// The content of the file for this ledger.
#[must_use]
pub fn encode(ledger: &Ledger, saved_at: WallTime) -> Vec<u8> {
    let content = Content { saved_at, version: env!("CARGO_PKG_VERSION"), ledger };
    let content = text::for_level(ledger.level, || encode_named(&content));
    let mut file = header(FORMAT, &content).into_bytes();
    file.extend_from_slice(&content);
    file
}

/// Reads the content of a file.
///
/// # Errors
/// The file is foreign, damaged, or too new for this build.
pub fn decode(file: &[u8]) -> Result<SavedLedger, LedgerFileError> {
    if !is_saved_ledger(file) {
        return Err(LedgerFileError::Foreign);
    }
    let damaged = |what: &str| LedgerFileError::Damaged(what.to_owned());
    let end = file.iter().take(HEADER_BYTES_MAX).position(|byte| *byte == b'\n');
    let (line, content) = file.split_at(end.ok_or_else(|| damaged("its first line has no end"))? + 1);
    let line = str::from_utf8(line).map_err(|_| damaged("its first line isn't text"))?;
    let format = line[MAGIC.len()..].split(' ').next().and_then(|word| word.parse().ok());
    let format = format.filter(|format: &u32| *format > 0);
    let format = format.ok_or_else(|| damaged("its first line has no format"))?;
    if format > FORMAT {
        return Err(LedgerFileError::NewerFormat { found: format });
    }
    if line != header(format, content) {
        return Err(damaged("its checksum or its length is wrong"));
    }
    let unreadable = |error: rmp_serde::decode::Error| LedgerFileError::Damaged(error.to_string());
    let Head { version, ledger } = message_pack::decode(content).map_err(unreadable)?;
    if ledger.format > LEDGER_FORMAT || ledger.level > FEATURE_LEVEL {
        return Err(LedgerFileError::NewerLedger { version, level: ledger.level });
    }
    message_pack::decode(content).map_err(unreadable)
}

/// Divides the content into parts of at most `most` encoded bytes each. A single object may be larger.
#[must_use]
pub fn divide(content: SavedContent, most: usize) -> Vec<SavedContent> {
    let mut parts = Vec::new();
    let mut bytes = most;
    for item in content.into_items() {
        let size = encode_named(&item).len();
        bytes += size;
        match parts.last_mut() {
            Some(part) if bytes <= most => SavedContent::add(part, item),
            _ => {
                parts.push(item);
                bytes = size;
            }
        }
    }
    parts
}

fn header(format: u32, content: &[u8]) -> String {
    format!("{MAGIC}{format} {} {:08x}\n", content.len(), crc32c::crc32c(content))
}

fn encode_named(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
    value.serialize(&mut serializer).expect("these types can be encoded, and writing to memory doesn't fail");
    bytes
}
