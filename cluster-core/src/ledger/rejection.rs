//! Why the ledger rejects a command.

use crate::text::Text;
use core::fmt;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Why a command was rejected. `reason` is for programs, `message` is a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    pub reason: RejectionReason,
    pub message: Text,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $word:literal,)*) => {
        /// The kind of a rejection. It is stored, sent and shown in the API as its word, which must never change.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum RejectionReason {
            $($(#[$doc])* $variant,)*
            /// A word of a later release. It is encoded again as it was read.
            Other(String),
        }

        impl RejectionReason {
            /// The word, in UPPER_SNAKE_CASE.
            #[must_use]
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)*
                    Self::Other(word) => word,
                }
            }

            #[deny(unreachable_patterns, reason = "two reasons must not have the same word")]
            fn from_word(word: String) -> Self {
                match word.as_str() {
                    $($word => Self::$variant,)*
                    _ => Self::Other(word),
                }
            }
        }
    };
}

reasons! {
    AlreadyFounded = "ALREADY_FOUNDED",
    AlreadyPlaced = "ALREADY_PLACED",
    AlreadyTold = "ALREADY_TOLD",
    AttemptsUsedUp = "ATTEMPTS_USED_UP",
    DataElsewhere = "DATA_ELSEWHERE",
    /// An earlier entry has recorded the same.
    Duplicate = "DUPLICATE",
    /// The silence has ended.
    Ended = "ENDED",
    EpochMismatch = "EPOCH_MISMATCH",
    Exists = "EXISTS",
    /// The alert fires again, so its end isn't sent.
    GoesOn = "GOES_ON",
    /// The leader delays the return of a dead node. The ledger itself never gives this reason.
    Held = "HELD",
    Invalid = "INVALID",
    InvalidVoters = "INVALID_VOTERS",
    KindChange = "KIND_CHANGE",
    NameTaken = "NAME_TAKEN",
    NeverTold = "NEVER_TOLD",
    NoFreePort = "NO_FREE_PORT",
    NodeIsWitness = "NODE_IS_WITNESS",
    NodeNotAlive = "NODE_NOT_ALIVE",
    NodeNotEligible = "NODE_NOT_ELIGIBLE",
    NotAlive = "NOT_ALIVE",
    NotConfirmed = "NOT_CONFIRMED",
    NotDead = "NOT_DEAD",
    NotDrained = "NOT_DRAINED",
    NotEmpty = "NOT_EMPTY",
    NotFailed = "NOT_FAILED",
    NotFenced = "NOT_FENCED",
    NotFound = "NOT_FOUND",
    NotFounded = "NOT_FOUNDED",
    NotHeldBack = "NOT_HELD_BACK",
    NotRevoked = "NOT_REVOKED",
    NotSafe = "NOT_SAFE",
    NotSaved = "NOT_SAVED",
    NotWanted = "NOT_WANTED",
    /// The agent's build doesn't know the feature level in force.
    Outdated = "OUTDATED",
    /// The alert began after the end that was posted.
    OutdatedEnd = "OUTDATED_END",
    /// The alert has ended.
    Over = "OVER",
    PortTaken = "PORT_TAKEN",
    /// The node was removed while its agent ran.
    Removed = "REMOVED",
    RestoreUnfinished = "RESTORE_UNFINISHED",
    ReusedRequestId = "REUSED_REQUEST_ID",
    /// The state that the command refers to has changed.
    Stale = "STALE",
    TokenExpired = "TOKEN_EXPIRED",
    TokenUsedUp = "TOKEN_USED_UP",
    TooEarly = "TOO_EARLY",
    TooLarge = "TOO_LARGE",
    TooManyAlerts = "TOO_MANY_ALERTS",
    TooManyCertificates = "TOO_MANY_CERTIFICATES",
    TooManyGrants = "TOO_MANY_GRANTS",
    TooManyInstances = "TOO_MANY_INSTANCES",
    TooManyMessages = "TOO_MANY_MESSAGES",
    TooManyNodes = "TOO_MANY_NODES",
    TooManyRecoveries = "TOO_MANY_RECOVERIES",
    TooManyRestores = "TOO_MANY_RESTORES",
    TooManyRevocations = "TOO_MANY_REVOCATIONS",
    TooManySilences = "TOO_MANY_SILENCES",
    TooManyTokens = "TOO_MANY_TOKENS",
    TooManyWorkloads = "TOO_MANY_WORKLOADS",
    /// The command would change nothing.
    Unchanged = "UNCHANGED",
    UnknownToken = "UNKNOWN_TOKEN",
    UpgradeUnfinished = "UPGRADE_UNFINISHED",
    VersionMismatch = "VERSION_MISMATCH",
    WorkloadsTooLarge = "WORKLOADS_TOO_LARGE",
    WrongToken = "WRONG_TOKEN",
}

impl fmt::Display for RejectionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for RejectionReason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for RejectionReason {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::from_word)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::value::{Error, StrDeserializer};

    #[test]
    fn a_reason_is_encoded_as_its_word() {
        let later = RejectionReason::Other("OF_A_LATER_RELEASE".to_owned());
        for (word, reason) in [("NAME_TAKEN", RejectionReason::NameTaken), ("OF_A_LATER_RELEASE", later)] {
            // A formatter serialises a string as it is, and a variant as its name.
            assert_eq!(fmt::from_fn(|f| reason.serialize(f)).to_string(), word);
            assert_eq!(RejectionReason::deserialize(StrDeserializer::<Error>::new(word)), Ok(reason));
        }
    }
}
