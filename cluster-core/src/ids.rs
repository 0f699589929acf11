//! Identifiers: one newtype for each kind, so that the compiler tells a node from a term.
//!
//! Random ids have 64 bits and are shown as 16 hexadecimal digits. Counters are shown as decimal numbers and stay below
//! 2^53.

use core::{fmt, str::FromStr};
use serde::{Deserialize, Serialize};

/// The text isn't 16 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{0}\" isn't an id: 16 hexadecimal digits are expected")]
pub struct ParseIdError(pub String);

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                let digits = text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit());
                match u64::from_str_radix(text, 16) {
                    Ok(id) if digits => Ok(Self(id)),
                    _ => Err(ParseIdError(text.to_owned())),
                }
            }
        }
    };
}

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

random_id!(
    /// A node. The id lasts as long as the node's data directory, whatever its address.
    NodeId
);
random_id!(
    /// One copy of a database's data. Data that is copied or rewound gets a new id.
    CopyId
);
random_id!(
    /// A cluster. Its founder creates the id once, and every message carries it.
    ClusterId
);
random_id!(
    /// One run of an agent process.
    SessionId
);
random_id!(
    /// One boot of a host's kernel: 64 bits of the kernel's own random boot id.
    BootId
);
random_id!(
    /// One run of a workload's process tree: new with each move or restart.
    InstanceId
);
random_id!(
    /// A founding set. Its founder draws the id, which is never used again.
    SetId
);
random_id!(
    /// A client's request. A repeated one is answered but not executed again.
    RequestId
);

counter!(
    /// The permission of one boot of one node to run workloads: the index of the log entry that issued it. Zero means
    /// none. The epoch of a long lease has one more bit set.
    LeaseEpoch
);

impl LeaseEpoch {
    pub const NONE: Self = Self(0);
    /// No log gets this long.
    const LONG: u64 = 1 << 52;

    /// The epoch of the long lease that the entry with this index issues.
    #[must_use]
    pub const fn long(index: u64) -> Self {
        Self(index | Self::LONG)
    }

    #[must_use]
    pub const fn is_long(self) -> bool {
        self.0 & Self::LONG != 0
    }

    #[must_use]
    pub const fn is_short(self) -> bool {
        self.0 != 0 && !self.is_long()
    }

    /// The index of the entry that issued it.
    #[must_use]
    pub const fn index(self) -> u64 {
        self.0 & !Self::LONG
    }
}

counter!(
    /// The fencing token of a placement. It only grows, across the whole cluster.
    Generation
);
counter!(
    /// Counts the changes of the set of living members.
    ViewEpoch
);
counter!(
    /// A node's incarnation number in gossip. The node increases it to refute a suspicion.
    Incarnation
);
counter!(
    /// A failure's id: the index of the log entry that opened it.
    FailureId
);

/// A position in the replicated log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogId {
    pub term: u64,
    pub index: u64,
}

/// Bits of a log index below the count of disaster recoveries; 13 + 40 = 53 bits in all.
const INDEX_BITS: u32 = 40;

impl LogId {
    /// The index at which the log continues after `raft recover`, if `last` is the last index of the surviving log.
    /// Epochs and ids are log indexes, so none that the lost voters have issued since is issued again.
    #[must_use]
    pub const fn index_after_recovery(last: u64) -> u64 {
        ((last >> INDEX_BITS) + 1) << INDEX_BITS
    }
}

/// Bits of a generation below the count of disaster recoveries; 12 + 41 = 53 bits in all.
const GENERATION_BITS: u32 = 41;

impl Generation {
    /// The most disaster recoveries that a generation can count.
    pub const RECOVERIES_MAX: u64 = (1 << 12) - 1;

    /// The first generation handed out after `recoveries` uses of `raft recover`.
    #[must_use]
    pub const fn floor(recoveries: u64) -> Self {
        assert!(recoveries <= Self::RECOVERIES_MAX, "more disaster recoveries than a generation can count");
        Self((recoveries << GENERATION_BITS) + 1)
    }

    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_can_be_parsed_from_their_text() {
        let id = NodeId(0x00ab_cdef_0123_4567);
        assert_eq!(id.to_string(), "00abcdef01234567");
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("abc".parse::<NodeId>().is_err());
        assert!("+0abcdef01234567".parse::<NodeId>().is_err());
    }

    #[test]
    fn log_indexes_after_a_disaster_recovery_are_higher_than_all_before() {
        let first = LogId::index_after_recovery(1_000_000);
        assert_eq!((first, LogId::index_after_recovery(first + 5)), (1 << 40, 2 << 40));
        assert!(LogId::index_after_recovery(4_094 << 40) < 1 << 53);
    }

    #[test]
    fn generations_after_a_disaster_recovery_are_higher_than_all_before() {
        let long_ago = Generation(Generation::floor(0).0 + (1 << 40));
        assert!(Generation::floor(1) > long_ago);
        assert!(Generation::floor(4_095).0 < 1 << 53);
    }
}
