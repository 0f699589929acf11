//! Why a request to an agent failed, and what to do.

use super::request_ids;
use holdfast_proto::ErrorReason;
use holdfast_transport::{connect_error::ConnectError, connector::BadAddress};
use std::collections::BTreeMap;

const START_HINT: &str =
    "; start it with `systemctl start holdfast` or `holdfast agent`, or name another with --addr";

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    BadAddress(#[from] BadAddress),
    /// Nothing listens at the address, or no answer came in time.
    #[error("no agent answers at {address} ({cause}){}", if *.advises_start { START_HINT } else { "" })]
    NoAnswer { address: String, cause: String, advises_start: bool },
    /// The agent of this host runs, and opens its port only once something has changed.
    #[error("the agent runs, but {0}")]
    Waits(String),
    /// An agent listens at the address, but its TLS settings and those of this command don't match.
    #[error("can't connect to the agent at {address}: {cause}{}", tls_hint(.cause))]
    Tls { address: String, cause: ConnectError },
    /// The agent refused the request. `word` is the text of its reason, also of one on which no command acts.
    #[error("{message}{hint}")]
    Refused {
        code: tonic::Code,
        reason: Option<ErrorReason>,
        word: Option<String>,
        message: String,
        hint: String,
        /// The metadata of the `ErrorInfo`.
        fields: BTreeMap<String, String>,
    },
    /// The answer to a change didn't arrive, or no agent knows yet whether it was made.
    #[error(
        "{cause}. Repeat this command with --request-id {id}, at any agent: it takes effect once, even if it was carried out already"
    )]
    Unclear { cause: Box<Self>, id: String },
}

impl ClientError {
    /// The agent may be stopped.
    pub(crate) fn no_answer(address: &str, cause: impl Into<String>) -> Self {
        Self::NoAnswer { address: address.to_owned(), cause: cause.into(), advises_start: true }
    }

    pub(crate) fn of_connection(address: &str, cause: ConnectError) -> Self {
        let address = address.to_owned();
        if cause.is_tls() {
            return Self::Tls { address, cause };
        }
        Self::NoAnswer { address, cause: cause.to_string(), advises_start: cause.may_be_stopped_agent() }
    }

    /// The reason of a refusal, if commands act on it.
    #[must_use]
    pub fn reason(&self) -> Option<ErrorReason> {
        match self {
            Self::Refused { reason, .. } => *reason,
            Self::Unclear { cause, .. } => cause.reason(),
            _ => None,
        }
    }

    /// Whether no agent answered, or only one that had lost its leader. What was asked may be done nevertheless.
    pub(crate) fn is_without_answer(&self) -> bool {
        let is_unclear = |reason: ErrorReason| reason == ErrorReason::Timeout || reason.is_without_leader();
        matches!(self, Self::NoAnswer { .. } | Self::Waits(_)) || self.reason().is_some_and(is_unclear)
    }

    /// The error of a change. It says how to repeat one that may have been made.
    pub(crate) fn of_change(self) -> Self {
        if !self.is_without_answer() {
            return self;
        }
        Self::Unclear { cause: Box::new(self), id: request_ids::first() }
    }
}

/// What to change on the command line.
const fn tls_hint(cause: &ConnectError) -> &'static str {
    match cause {
        ConnectError::TlsExpected | ConnectError::NoCertificate | ConnectError::Closed => {
            "; pass a certificate of the cluster's CA with --ca, --cert and --key (or HOLDFAST_CA, HOLDFAST_CERT, \
             HOLDFAST_KEY)"
        }
        ConnectError::OwnCertificate(_) => {
            ". A person or program gets a new certificate from an admin: `holdfast cert issue`"
        }
        ConnectError::PlainText => "; leave out --ca, --cert and --key, and [tls] of the local agent's file",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_to_be_started_only_if_it_may_be_stopped() {
        let advises = |cause: ConnectError| {
            let error = ClientError::of_connection("n1:7400", cause);
            error.to_string().contains("systemctl start")
        };
        assert!(advises(ConnectError::Refused));
        for cause in [
            ConnectError::NoDns { name: "n1".to_owned(), servers: "10.0.0.1".to_owned() },
            ConnectError::NoZone,
            ConnectError::NoHandshake(std::time::Duration::ZERO),
            ConnectError::LargePackets(1_300),
        ] {
            assert!(!advises(cause.clone()), "{cause}");
        }
    }

    #[test]
    fn only_a_change_that_may_have_been_made_names_its_id() {
        let refused = |reason: &str| ClientError::Refused {
            code: tonic::Code::Unknown,
            reason: ErrorReason::from_word(reason),
            word: None,
            message: "no".to_owned(),
            hint: String::new(),
            fields: BTreeMap::new(),
        };
        let lost = ClientError::no_answer("n1:7400", "broken pipe");
        for unclear in [lost, refused("TIMEOUT"), refused("STOPPING")] {
            let error = unclear.of_change().to_string();
            assert!(error.contains(&format!("--request-id {}", request_ids::first())), "{error}");
        }
        assert_eq!(refused("INVALID").of_change(), refused("INVALID"));
    }
}
