//! Puts the files of workloads on this host. A [`Transaction`] stages them beside their places, lets a command check them,
//! renames them into place, and can undo that. The [`Store`] remembers what was there before.

mod digest;
mod download;
mod inspection;
mod location;
mod preview;
mod store;
#[cfg(test)]
mod tests;
mod transaction;
mod wanted;

pub use download::DownloadError;
pub use inspection::{Condition, Inspection};
pub use preview::Preview;
pub use store::Store;
pub use transaction::{FileError, Transaction};
pub use wanted::{Content, Inheritance, WantedFile};
