//! Why a request to an agent failed, and what to do.

use super::request_ids;
use holdfast_proto::ErrorReason;
use holdfast_transport::{connect_error::ConnectError, connector::BadAddress};

/// The beginnings of causes that this host knows of its own agent.
pub(crate) const START_FAILED: &str = "its start has failed";
pub(crate) const WRONG_SETTINGS: &str = "correct its settings, and start it";

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    BadAddress(#[from] BadAddress),
    /// Nothing listens at the address, or no answer came in time.
    #[error("no agent answers at {address} ({cause}){}", start_hint(.cause))]
    NoAnswer { address: String, cause: String },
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
    },
    /// The answer to a change didn't arrive, or no agent knows yet whether it was made.
    #[error(
        "{cause}. Repeat this command with --request-id {id}, at any agent: it takes effect once, even if it was carried out already"
    )]
    Unclear { cause: Box<Self>, id: String },
}

impl ClientError {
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

/// Says how to start an agent, unless the cause has other advice: about DNS, the address, or an agent that runs.
fn start_hint(cause: &str) -> &'static str {
    if ["DNS", "zone", "brackets", "TCP connects", "MTU", START_FAILED, WRONG_SETTINGS]
        .iter()
        .any(|word| cause.contains(word))
    {
        return "";
    }
    "; start it with `systemctl start holdfast` or `holdfast agent`, or name another with --addr"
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
            let error = ClientError::NoAnswer { address: "n1:7400".to_owned(), cause: cause.to_string() };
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
        };
        let lost = ClientError::NoAnswer { address: "n1:7400".to_owned(), cause: "broken pipe".to_owned() };
        for unclear in [lost, refused("TIMEOUT"), refused("STOPPING")] {
            let error = unclear.of_change().to_string();
            assert!(error.contains(&format!("--request-id {}", request_ids::first())), "{error}");
        }
        assert_eq!(refused("INVALID").of_change(), refused("INVALID"));
    }
}
