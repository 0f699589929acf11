//! What the image file stores beside its blocks, and the contract with the code that reads and writes that file.

use super::{Extent, SideOperation};
use crate::ids::Generation;
use serde::{Deserialize, Serialize};

/// The collision-resistant hash of one block.
pub type Digest = [u8; 32];

/// Names the content of a region: wherever that region has this stamp, it has the same blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    pub generation: Generation,
    pub number: u64,
}

impl Stamp {
    /// The stamp of a region that has never been written. No primary has its generation.
    pub const ZEROS: Self = Self { generation: Generation(0), number: 0 };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// The image is new or is catching up, and must not be mounted.
    Inconsistent,
    /// The image is in a state in which a power failure could have left the primary of this generation.
    Consistent(Generation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub content: Content,
    /// The server neither follows nor leads a lower generation.
    pub oldest_accepted: Generation,
    /// Any block may be damaged, so the stamps are invalid.
    pub had_io_error: bool,
    /// Set only while the image is inconsistent.
    pub undo: Option<Undo>,
}

impl Header {
    /// That of a new image.
    #[must_use]
    pub const fn new(content: Content) -> Self {
        Self { content, oldest_accepted: Generation(0), had_io_error: false, undo: None }
    }
}

/// The undo log with this id turns the image back into a consistent one of this generation. Any other log is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    pub id: u64,
    pub generation: Generation,
}

/// Operations may run concurrently, except where [`Operation::must_follow`] forbids it. Their results are reported in the
/// order of their effects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation<D> {
    Write(Extent, D),
    Read(Extent),
    Hash(Extent),
    /// `None` marks the region dirty. A torn stamp must be read as `None`.
    SetStamp {
        region: usize,
        stamp: Option<Stamp>,
    },
    /// After a torn write, the previous header must be read.
    SetHeader(Header),
    /// Makes all earlier operations durable, also those of an earlier process.
    Sync,
    Side(SideOperation),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<D> {
    Done,
    Data(D),
    Digests(Vec<Digest>),
    /// See [`SideOperation`].
    Abandoned,
}

impl<D> Operation<D> {
    /// Whether this operation may begin only after `earlier` has succeeded.
    pub fn must_follow(&self, earlier: &Self) -> bool {
        let overlap = |one: &Extent, other: &Extent| one.start < other.end && other.start < one.end;
        match (self, earlier) {
            // So the pieces of many writes are saved together.
            (Self::Side(SideOperation::Save(..)), _) => matches!(earlier, Self::Side(_)),
            (Self::Write(written, _), Self::Side(SideOperation::Save(_, saved))) => overlap(written, saved),
            (Self::Read(_) | Self::Hash(_), Self::Side(SideOperation::Save(..))) => false,
            (Self::Side(_), _) | (_, Self::Side(_)) => true,
            (Self::Sync, _) | (_, Self::Sync) | (Self::SetHeader(_), Self::SetHeader(_)) => true,
            (Self::SetStamp { region, .. }, Self::SetStamp { region: other, .. }) => region == other,
            (Self::Write(written, _), Self::Write(other, _) | Self::Read(other) | Self::Hash(other))
            | (Self::Read(other) | Self::Hash(other), Self::Write(written, _)) => overlap(written, other),
            _ => false,
        }
    }
}
