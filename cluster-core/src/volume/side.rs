//! A side file keeps the old content of an image's pieces, so that one state of the image outlasts later writes
//! (`docs/internals/adr/0028-views.md`). This is the contract with the code that reads and writes such a file.

use super::Extent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Another process reads the state while the image changes. It ends with the server's role, so it needs no sync.
    View,
    /// The last consistent state of a copy that catches up. It survives a power failure.
    Undo,
}

/// Results in `Output::Abandoned` if the side file has failed. Nobody takes that file for valid afterwards, not even after a
/// power failure, so the writes that follow may proceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SideOperation {
    BeginView,
    /// Durably empties the undo log, and gives it this id.
    BeginUndo {
        id: u64,
    },
    /// Syncs the undo log of an earlier process.
    ResumeUndo,
    /// See [`save`]. No operation has written to these pieces since the side file began.
    Save(Side, Extent),
    /// Writes the marked pieces of the undo log to the image. If that fails, the disk has failed.
    RollBack,
    /// The reader of a view learns of this before the operation is done. The space may be freed later.
    End(Side),
}

/// The steps of [`save`]. Each extent consists of whole pieces.
pub trait SideFile {
    type Error;

    /// From the image to the side file.
    fn copy(&mut self, extents: &[Extent]) -> Result<(), Self::Error>;

    /// Readers take a marked piece from the side file, and any other one from the image.
    fn mark(&mut self, extents: &[Extent]) -> Result<(), Self::Error>;

    fn sync(&mut self) -> Result<(), Self::Error>;

    /// Tells the reader of a view, or empties an undo log.
    fn invalidate(&mut self, cause: Self::Error) -> Result<(), Self::Error>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    Valid,
    Abandoned,
}

/// Carries out any number of `SideOperation::Save` at once. An error means that the side file lacks the pieces and may still
/// look valid, so they must not be overwritten.
pub fn save<F: SideFile>(side: Side, file: &mut F, extents: &[Extent]) -> Result<Kept, F::Error> {
    let result = match side {
        Side::View => file.copy(extents).and_then(|()| file.mark(extents)),
        Side::Undo => save_durably(file, extents),
    };
    abandon_after_error(side, file, result)
}

/// A mark must not reach the disk before its piece, nor after the write that replaces the piece in the image.
fn save_durably<F: SideFile>(file: &mut F, extents: &[Extent]) -> Result<(), F::Error> {
    file.copy(extents)?;
    file.sync()?;
    file.mark(extents)?;
    file.sync()
}

/// Ends any operation on a side file.
pub fn abandon_after_error<F: SideFile>(
    side: Side,
    file: &mut F,
    result: Result<(), F::Error>,
) -> Result<Kept, F::Error> {
    let Err(cause) = result else { return Ok(Kept::Valid) };
    file.invalidate(cause)?;
    if side == Side::Undo {
        file.sync()?;
    }
    Ok(Kept::Abandoned)
}

/// A set of pieces, with one bit for each. Piece 0 is the lowest bit of the first byte.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pieces(Vec<u8>);

impl Pieces {
    #[must_use]
    pub const fn from_bits(bits: Vec<u8>) -> Self {
        Self(bits)
    }

    #[must_use]
    pub fn bits(&self) -> &[u8] {
        &self.0
    }

    #[must_use]
    pub fn contains(&self, piece: u64) -> bool {
        self.0.get((piece / 8) as usize).is_some_and(|byte| byte & (1 << (piece % 8)) != 0)
    }

    pub fn insert(&mut self, piece: u64) {
        let position = (piece / 8) as usize;
        if self.0.len() <= position {
            self.0.resize(position + 1, 0);
        }
        self.0[position] |= 1 << (piece % 8);
    }

    pub fn iter(&self) -> impl Iterator<Item = u64> {
        let used = (0..).zip(&self.0).filter(|(_, byte)| **byte != 0);
        used.flat_map(|(position, _)| position * 8..position * 8 + 8).filter(|piece| self.contains(*piece))
    }
}

/// An undo log, as a server finds it at its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoLog {
    pub id: u64,
    pub marked: Pieces,
}
