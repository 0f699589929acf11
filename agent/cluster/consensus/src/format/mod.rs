//! Encodes what consensus stores and sends: a version byte, then MessagePack. On disk, fields have names. In messages
//! to peers they don't, which makes the messages a third as long. No other program uses this format.
//!
//! The types in `records` and `messages` define it, and openraft is built without serde. So an update of openraft can't
//! change what agents of different releases exchange. `released.txt` has the bytes that must stay.

pub(crate) mod messages;
mod records;
#[cfg(test)]
mod tests;

use holdfast_common::message_pack;
use serde::{Serialize, de::DeserializeOwned};
use std::io;

/// Increased when an older program couldn't read the new encoding.
const VERSION: u8 = 1;

#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("the {what} is empty")]
    Empty { what: &'static str },

    #[error(
        "the {what} has version {found}, this program reads version {VERSION}; run the same version of holdfast on \
         all voters"
    )]
    Version { what: &'static str, found: u8 },

    #[error("the {what} can't be read: {reason}")]
    Malformed { what: &'static str, reason: String },
}

impl From<CodecError> for io::Error {
    fn from(error: CodecError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// A value that is stored or sent.
pub(crate) trait Encodable {
    /// The type that defines its bytes.
    type Format: Serialize + DeserializeOwned;

    fn to_format(&self) -> Self::Format;
    fn from_format(format: Self::Format) -> Self;
}

impl<T: Encodable> Encodable for Option<T> {
    type Format = Option<T::Format>;

    fn to_format(&self) -> Self::Format {
        self.as_ref().map(T::to_format)
    }

    fn from_format(format: Self::Format) -> Self {
        format.map(T::from_format)
    }
}

/// Encodes a value for the disk.
pub(crate) fn encode(value: &impl Encodable) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write_named(&mut bytes, &value.to_format())
        .expect("our own types always become MessagePack");
    bytes
}

/// Encodes a value for a peer, with fields by their order. [`decode`] reads both forms.
pub(crate) fn encode_brief(value: &impl Encodable) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write(&mut bytes, &value.to_format())
        .expect("our own types always become MessagePack");
    bytes
}

pub(crate) fn decode<T: Encodable>(what: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    match bytes.split_first() {
        None => Err(CodecError::Empty { what }),
        Some((&VERSION, body)) => message_pack::decode(body)
            .map(T::from_format)
            .map_err(|error| CodecError::Malformed { what, reason: error.to_string() }),
        Some((&found, _)) => Err(CodecError::Version { what, found }),
    }
}
