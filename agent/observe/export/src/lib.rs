//! Sends records to other systems: events, failures and alerts of the cluster, and the output of workloads.
//!
//! | module | what it does |
//! | --- | --- |
//! | [`record`] | what is sent, with the field names of the Elastic Common Schema |
//! | [`receiver`] | one file for each type of receiver, and the list of all |
//! | [`export`] | one `[export.NAME]` of the agent's file |
//! | [`sender`] | sends what a source has: batches, time limits, pauses |
//! | [`counters`] | what was sent and lost, for metrics and `holdfast status` |
//!
//! A source keeps its records until they were sent, on disk. So there is no second buffer here.

pub mod counters;
pub mod export;
mod http;
pub mod receiver;
pub mod record;
pub mod sender;
mod stream;

pub use counters::{Counters, Numbers, Reason};
pub use export::{Export, ExportType, Records, Settings};
pub use receiver::TYPES;
pub use record::Record;
pub use sender::{Batch, Source};

use cluster_core::text::Text;
use futures::future::BoxFuture;
use std::time::Duration;

/// A connection to a receiver, or the means to make one.
pub trait Receiver: Send {
    /// Sends records, and returns once the receiver has them, as far as its protocol can tell. After an error the
    /// connection isn't used again, and all records are sent again.
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>>;
}

/// The receiver has taken the records, except for some that it will never take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    pub refused: usize,
    /// Why, for one of them.
    pub reason: Text,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct SendError {
    pub reason: Text,
    /// The receiver answered, and found fault with the request itself. So fewer records may succeed.
    pub is_refusal: bool,
    /// How long the receiver asks to wait.
    pub after: Option<Duration>,
}

impl SendError {
    /// The records can be sent later.
    fn unavailable(reason: impl Into<Text>) -> Self {
        Self { reason: reason.into(), is_refusal: false, after: None }
    }

    fn refusal(reason: impl Into<Text>) -> Self {
        Self { is_refusal: true, ..Self::unavailable(reason) }
    }
}

impl From<holdfast_notify::SendError> for SendError {
    fn from(error: holdfast_notify::SendError) -> Self {
        Self { after: error.after, ..Self::unavailable(error.reason) }
    }
}
