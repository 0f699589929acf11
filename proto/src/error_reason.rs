//! The reasons of errors on which agents and the command line act.

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $word:literal,)*) => {
        /// A `reason` in `google.rpc.ErrorInfo` that decides what a client does next. Other reasons are only shown.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorReason {
            $($(#[$doc])* $variant,)*
        }

        impl ErrorReason {
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)*
                }
            }

            /// `None` for a reason on which no client acts.
            #[must_use]
            pub fn from_word(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

reasons! {
    NoLeader = "NO_LEADER",
    LeaderUnreachable = "LEADER_UNREACHABLE",
    Stopping = "STOPPING",
    Timeout = "TIMEOUT",
    BadToken = "BAD_TOKEN",
    UnknownToken = "UNKNOWN_TOKEN",
    TokenExpired = "TOKEN_EXPIRED",
    WrongToken = "WRONG_TOKEN",
    RoleNeeded = "ROLE_NEEDED",
    /// The leader can't sign certificates yet.
    NoKey = "NO_KEY",
}

impl ErrorReason {
    /// Whether the leader couldn't be reached, or has lost the lead. It may have carried out the request.
    #[must_use]
    pub const fn is_without_leader(self) -> bool {
        matches!(self, Self::NoLeader | Self::LeaderUnreachable | Self::Stopping)
    }

    /// Whether the request's token may be the cause.
    #[must_use]
    pub const fn may_be_of_token(self) -> bool {
        matches!(
            self,
            Self::BadToken | Self::UnknownToken | Self::TokenExpired | Self::WrongToken | Self::RoleNeeded
        )
    }
}
