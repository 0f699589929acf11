//! What the log file holds, the writes that change it, and the errors of redb.

use holdfast_common::StorageError;
use redb::TableDefinition;
use std::{
    any::Any,
    path::{Path, PathBuf},
};

pub(crate) const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

pub(crate) const MARKS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("marks");

pub(crate) const VOTE: &str = "vote";

pub(crate) const COMMITTED: &str = "committed";

pub(crate) const PURGED: &str = "purged";

/// One change of the file. Changes become durable in the order in which they are submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Append {
        first: u64,
        entries: Vec<Vec<u8>>,
    },
    Vote(Vec<u8>),
    /// Removes the entries from this index on.
    TruncateFrom(u64),
    /// Removes the entries up to and including this index, and keeps `mark` in their place.
    Purge {
        upto: u64,
        mark: Vec<u8>,
    },
}

/// Called on the writer thread after the sync; must not block.
pub type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

pub(crate) enum Job {
    Write(Write, Done),
    Close,
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("its pages don't fit together").to_owned()
}

pub(crate) fn translate(path: &Path, error: redb::Error) -> StorageError {
    let path = PathBuf::from(path);
    match error {
        redb::Error::Io(source) if source.kind() == std::io::ErrorKind::InvalidData => {
            StorageError::damaged(path, source.to_string())
        }
        redb::Error::Io(source) if source.kind() == std::io::ErrorKind::UnexpectedEof => {
            StorageError::damaged(path, "it was cut short")
        }
        redb::Error::Io(source) => StorageError::io("read or write", path, source),
        redb::Error::DatabaseAlreadyOpen => StorageError::InUse { path },
        redb::Error::UpgradeRequired(found) => StorageError::damaged(
            path,
            format!("its inner format is {found}, which this program never wrote"),
        ),
        other => StorageError::damaged(path, other.to_string()),
    }
}
