//! Holdfast's wire types, generated from the .proto files, and the conversion of their times.
#![allow(clippy::all, missing_docs)]

mod condition;
mod error_reason;
pub mod unary;

pub use condition::Tone;
pub use error_reason::ErrorReason;

/// The public API: stable names, versioned package.
pub mod v1 {
    include!("generated/holdfast.v1.rs");
}

/// The protocol between agents. Not an API: it may change with the feature level.
pub mod internal {
    include!("generated/holdfast.internal.v1.rs");
}

/// The encoded `FileDescriptorSet` of every file: for server reflection and for printing messages as JSON.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// Metadata key in an answer that may be old: the name of the agent, which answered with what it knows by itself.
pub const STALE_METADATA: &str = "holdfast-stale";
/// Metadata key in the answer to a change that has lowered the protection of workloads. Each value is a sentence in UTF-8.
pub const WARNING_METADATA: &str = "holdfast-warning-bin";

/// A time in milliseconds since 1970, as a message has it.
#[must_use]
pub fn timestamp(milliseconds: u64) -> prost_types::Timestamp {
    let seconds = i64::try_from(milliseconds / 1_000).unwrap_or(i64::MAX);
    let nanos = i32::try_from(milliseconds % 1_000).expect("below 1000") * 1_000_000;
    prost_types::Timestamp { seconds, nanos }
}

/// The milliseconds since 1970 of a message's time; earlier times count as 1970.
#[must_use]
pub fn milliseconds(timestamp: &prost_types::Timestamp) -> u64 {
    let seconds = u64::try_from(timestamp.seconds).unwrap_or(0);
    let millis = u64::try_from(timestamp.nanos).unwrap_or(0) / 1_000_000;
    seconds.saturating_mul(1_000).saturating_add(millis)
}
