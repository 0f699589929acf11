//! What the role of a copy needs of its host.

use super::Assignment;
use crate::{
    ids::{CopyId, Generation},
    ledger::{DataMark, ImageRank},
    volume::{Content, Header, Order, Status},
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// An open image, as the `Server` that has it has last reported.
#[derive(Clone, Debug)]
pub struct OpenImage {
    pub system: u64,
    pub copy: CopyId,
    pub header: Header,
    pub rank: ImageRank,
    pub status: Status,
    pub stream: Stream,
    /// For how long the file system has been waiting for an answer.
    pub waits_for: Duration,
}

impl OpenImage {
    /// `None` while the image is inconsistent.
    #[must_use]
    pub const fn data(&self) -> Option<DataMark> {
        match self.header.content {
            Content::Consistent(generation) => Some(DataMark { system: self.system, generation }),
            Content::Inconsistent => None,
        }
    }

    /// The generation to which an inconsistent image can be rolled back.
    #[must_use]
    pub fn undoes_to(&self) -> Option<Generation> {
        self.header.undo.map(|undo| undo.generation)
    }
}

#[derive(Debug)]
pub enum Found {
    Open(OpenImage),
    Missing,
    /// It can't be opened now. That doesn't mean that this host has no data.
    Unknown,
}

/// What has happened to the image's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    /// Or replaced. Its data lasts only until it is closed.
    Deleted,
    Damaged,
}

/// How far a standby is with its primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stream {
    Absent,
    CatchingUp { percent: u32 },
    CaughtUp,
}

/// What the file system begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Existing,
    /// The image with this id is new, and gets the content of the directory.
    Adoption {
        system: u64,
    },
}

/// The file system on the image, from the order to mount it until it is forgotten.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mount {
    /// It has the service's data.
    pub is_filled: bool,
    pub was_mounted: bool,
    /// An instance of the service uses it.
    pub has_users: bool,
    pub has_ended: bool,
}

/// What can't fail at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Order(Order),
    /// All further I/O of the volume fails.
    CloseImage,
    /// Find out what the host has at the service's path.
    ExamineDirectory,
    /// Compare the copies, as far as the orders ask for that.
    Verify,
    /// Does nothing for a while after a failure.
    Mount(Start),
    /// Pass the orders to the file system, and note what hinders it.
    TendMount,
    RefuseNewUsers,
    /// Returns when they are gone, or can't exit.
    KillUsers,
    Unmount,
    /// The file system has ended by itself.
    NoteFailureOfMount,
    ForgetMount,
}

pub trait Platform {
    type Error;

    /// Adds a line to the output of the instance.
    fn say(&self, text: &str);

    /// What every role does first: it reads the image's status, and carries out the orders about its name and size.
    fn maintain(&mut self, orders: &Assignment, is_idle: bool) -> Result<(), Self::Error>;

    fn act(&mut self, action: Action, orders: &Assignment);

    /// Opens the image, unless it is open. `system` is the id that the ledger has recorded.
    fn find(&mut self, system: Option<u64>) -> Found;

    fn image(&self) -> Option<OpenImage>;

    fn mishap(&self) -> Option<Mishap>;

    fn mount(&self) -> Option<Mount>;

    /// Forgets the work of an earlier primary. Returns a new random password for the copies.
    fn begin_tenure(&mut self) -> String;

    /// Opens a new image for the service's directory. Returns its id, once that is done.
    fn create_for_adoption(&mut self, orders: &Assignment) -> Option<u64>;

    fn create_for_standby(&mut self, system: u64, bytes: u64) -> Result<(), Self::Error>;

    /// Closes the image, and keeps it under another name.
    fn keep_aside(&mut self) -> Result<(), Self::Error>;

    fn discard(&mut self) -> Result<(), Self::Error>;

    /// Closes the image, and leaves it alone for a while. So another copy is promoted if one can be.
    fn fail(&mut self, error: Self::Error);
}
