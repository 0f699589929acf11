//! Why an agent refuses the request of another one.

use tonic::Status;

/// Why a request was refused. The text is for the peer's log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The request is wrong, such as one for another cluster. Retrying doesn't help.
    #[error("{0}")]
    No(String),
    /// Another running process uses the id of the sender's node.
    #[error("{0}")]
    Taken(String),
    /// Too many requests are in progress. The sender may retry in a moment.
    #[error("{0}")]
    Busy(String),
    /// The request can't be served now, or not by this agent.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::No(why) => Self::failed_precondition(why),
            Refused::Taken(why) => Self::already_exists(why),
            Refused::Busy(why) => Self::aborted(why),
            Refused::Unavailable(why) => Self::unavailable(why),
        }
    }
}
