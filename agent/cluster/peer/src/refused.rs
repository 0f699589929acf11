//! Why an agent refuses the request of another one.

use cluster_core::text::Text;
use tonic::{Code, Status};

/// Why a request was refused. The text is for the peer's log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The request is wrong, such as one for another cluster. Retrying doesn't help.
    #[error("{0}")]
    No(Text),
    /// Another running process uses the id of the sender's node.
    #[error("{0}")]
    Taken(Text),
    /// Too many requests are in progress. The sender may retry in a moment.
    #[error("{0}")]
    Busy(Text),
    /// The request can't be served now, or not by this agent.
    #[error("{0}")]
    Unavailable(Text),
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        let (code, why) = match refused {
            Refused::No(why) => (Code::FailedPrecondition, why),
            Refused::Taken(why) => (Code::AlreadyExists, why),
            Refused::Busy(why) => (Code::Aborted, why),
            Refused::Unavailable(why) => (Code::Unavailable, why),
        };
        crate::status::with_fact(code, why, Vec::new())
    }
}
