//! gRPC errors: a canonical status code, a reason code for programs in `google.rpc.ErrorInfo`, and a message for
//! people.

use cluster_core::{
    ids::FailureId,
    ledger::{Cause, Rejection, RejectionReason},
    limits::{SENTENCE_BYTES, clip},
    text::{
        Text, ToText,
        catalogue::{rejections, requests},
    },
};
use holdfast_node::raft::ProposeError;
use holdfast_proto::ErrorReason;
use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use holdfast_peer::status::status_with_fields;
pub use holdfast_peer::status::{DOMAIN, status, text};

/// Metadata key: the address of the leader, if the leader couldn't answer.
pub const LEADER_METADATA: &str = "holdfast-leader";

#[must_use]
pub fn invalid(reason: &str, message: impl Into<Text>) -> Status {
    status(Code::InvalidArgument, reason, message)
}

/// A problem in a line of the client's file. The fields let the client add the file's name.
#[must_use]
pub fn invalid_line(reason: &str, line: u32, problem: &str) -> Status {
    let fields =
        [("line".to_owned(), line.to_string()), ("problem".to_owned(), clip(problem, SENTENCE_BYTES))];
    status_with_fields(Code::InvalidArgument, reason, format!("line {line}: {problem}").into(), fields.into())
}

/// The reason of an error that Holdfast has made.
#[must_use]
pub fn reason(status: &Status) -> Option<String> {
    status.get_details_error_info().map(|info| info.reason)
}

#[must_use]
pub fn channel_not_found(name: &str) -> Status {
    let text = requests::NO_CHANNEL.with(&[&name]);
    status(Code::NotFound, "CHANNEL_NOT_FOUND", text)
}

#[must_use]
pub fn node_not_found(name: &str) -> Status {
    let text = requests::NO_NODE.with(&[&name]);
    status(Code::NotFound, "NODE_NOT_FOUND", text)
}

/// The node that an operator confirms to be off isn't dead since the time that the operator saw.
#[must_use]
pub fn returned_meanwhile(name: &str) -> Status {
    let text = requests::NODE_RETURNED.with(&[&name]);
    status(Code::FailedPrecondition, "STALE", text)
}

#[must_use]
pub fn failure_not_found(id: FailureId) -> Status {
    let text = requests::NO_FAILURE.with(&[&id]);
    status(Code::NotFound, "FAILURE_NOT_FOUND", text)
}

#[must_use]
pub fn unknown_cause(word: &str) -> Status {
    let words = Cause::ALL.map(Cause::word).join(", ");
    invalid("UNKNOWN_CAUSE", format!("\"{}\" isn't a cause; there are {words}", word.escape_debug()))
}

#[must_use]
pub fn workload_not_found(name: &str) -> Status {
    let text = requests::NO_WORKLOAD.with(&[&name]);
    status(Code::NotFound, "WORKLOAD_NOT_FOUND", text)
}

/// The leader is known, but it didn't answer.
#[must_use]
pub fn leader_unreachable(name: &str, address: &str, cause: &Text) -> Status {
    let text = requests::LEADER_UNREACHABLE.with(&[&name, &address, &cause]);
    with_leader(Code::Unavailable, ErrorReason::LeaderUnreachable.as_str(), text, address)
}

/// The request's id belongs to an earlier request of another kind.
#[must_use]
pub fn reused_request_id() -> Status {
    invalid("REUSED_REQUEST_ID", rejections::REUSED_REQUEST_ID.text())
}

/// This agent can't reach the leader, and an earlier answer of it was newer than its ledger.
#[must_use]
pub fn behind() -> Status {
    let text = requests::BEHIND.text();
    status(Code::Unavailable, "BEHIND", text)
}

#[must_use]
pub fn no_leader() -> Status {
    status(Code::Unavailable, ErrorReason::NoLeader.as_str(), requests::NO_LEADER.text())
}

/// Whether the request met no leader, so that nothing was done.
#[must_use]
pub fn met_no_leader(status: &Status) -> bool {
    known_reason(status) == Some(ErrorReason::NoLeader) && text(status) == requests::NO_LEADER.text()
}

/// Whether the leader couldn't be reached, or has lost the lead. It may have carried out the request.
#[must_use]
pub fn is_without_leader(status: &Status) -> bool {
    known_reason(status).is_some_and(ErrorReason::is_without_leader)
}

fn known_reason(status: &Status) -> Option<ErrorReason> {
    ErrorReason::from_word(&reason(status)?)
}

#[must_use]
pub fn rejection(rejection: &Rejection) -> Status {
    status(rejection_code(&rejection.reason), rejection.reason.as_str(), rejection.message.clone())
}

/// The codes are part of the API: the code of a released reason must not change.
const fn rejection_code(reason: &RejectionReason) -> Code {
    use RejectionReason::*;
    match reason {
        NotFound | NotFounded | UnknownToken => Code::NotFound,
        AlreadyFounded | Exists | NameTaken | PortTaken => Code::AlreadyExists,
        Invalid | InvalidVoters => Code::InvalidArgument,
        TooLarge | TooManyAlerts | TooManyCertificates | TooManyGrants | TooManyInstances
        | TooManyMessages | TooManyNodes | TooManyRecoveries | TooManyRestores | TooManyRevocations
        | TooManySilences | TooManyTokens | TooManyWorkloads | WorkloadsTooLarge => Code::ResourceExhausted,
        AlreadyPlaced | AlreadyTold | AttemptsUsedUp | DataElsewhere | Duplicate | Ended | EpochMismatch
        | GoesOn | Held | KindChange | NeverTold | NoFreePort | NodeIsWitness | NodeNotAlive
        | NodeNotEligible | NotAlive | NotConfirmed | NotDead | NotDrained | NotEmpty | NotFailed
        | NotFenced | NotHeldBack | NotRevoked | NotSafe | NotSaved | NotWanted | Outdated | OutdatedEnd
        | Over | Removed | RestoreUnfinished | ReusedRequestId | Stale | TokenExpired | TokenUsedUp
        | TooEarly | Unchanged | UpgradeUnfinished | VersionMismatch | WrongToken | Other(_) => {
            Code::FailedPrecondition
        }
    }
}

#[must_use]
pub fn propose(error: &ProposeError) -> Status {
    let text = error.to_text();
    match error {
        ProposeError::NoLeader { .. } => status(Code::Unavailable, ErrorReason::NoLeader.as_str(), text),
        ProposeError::Unreachable { address, .. } => {
            with_leader(Code::Unavailable, ErrorReason::LeaderUnreachable.as_str(), text, address)
        }
        ProposeError::Unwritable { .. } => status(Code::FailedPrecondition, "UPGRADE_UNFINISHED", text),
        ProposeError::Overloaded { .. } => status(Code::ResourceExhausted, "OVERLOADED", text),
        ProposeError::TooLarge { .. } => status(Code::ResourceExhausted, "CHANGE_TOO_LARGE", text),
        ProposeError::Refused { .. } => status(Code::FailedPrecondition, "REFUSED", text),
        ProposeError::Timeout(_) => status(Code::DeadlineExceeded, ErrorReason::Timeout.as_str(), text),
        ProposeError::Stopping => status(Code::Unavailable, ErrorReason::Stopping.as_str(), text),
    }
}

fn with_leader(code: Code, reason: &str, text: Text, address: &str) -> Status {
    let fields = HashMap::from([("leader".to_owned(), address.to_owned())]);
    let mut status = status_with_fields(code, reason, text, fields);
    if let Ok(value) = address.parse() {
        status.metadata_mut().insert(LEADER_METADATA, value);
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::NodeId;
    use std::time::Duration;

    fn reason(status: &Status) -> String {
        let info = status.get_details_error_info().expect("every error has one");
        assert_eq!(info.domain, DOMAIN);
        info.reason
    }

    #[test]
    fn rejection_keeps_reason_and_message() {
        let cases = [
            (RejectionReason::NotFound, "NOT_FOUND", Code::NotFound),
            (RejectionReason::NameTaken, "NAME_TAKEN", Code::AlreadyExists),
            (RejectionReason::Invalid, "INVALID", Code::InvalidArgument),
            (RejectionReason::TooManyNodes, "TOO_MANY_NODES", Code::ResourceExhausted),
            (RejectionReason::NotDrained, "NOT_DRAINED", Code::FailedPrecondition),
            (RejectionReason::VersionMismatch, "VERSION_MISMATCH", Code::FailedPrecondition),
            (RejectionReason::Other("LATER".into()), "LATER", Code::FailedPrecondition),
        ];
        for (why, word, code) in cases {
            let status = rejection(&Rejection { reason: why, message: "a sentence".into() });
            assert_eq!((status.code(), status.message()), (code, "a sentence"), "{word}");
            assert_eq!(reason(&status), word);
        }
    }

    #[test]
    fn only_a_request_that_met_no_leader_is_known_to_be_without_effect() {
        let released = "there is no leader now; try again in a moment, and see `holdfast status`";
        assert!(met_no_leader(&status(Code::Unavailable, "NO_LEADER", released)));
        let uncommitted = propose(&ProposeError::NoLeader { detail: "an election".into() });
        assert!(!met_no_leader(&uncommitted) && is_without_leader(&uncommitted));
    }

    #[test]
    fn unreachable_leader_is_named() {
        let unreachable = ProposeError::Unreachable {
            leader: NodeId(1),
            address: "10.0.0.1:7400".into(),
            detail: "connection refused".into(),
        };
        let status = propose(&unreachable);
        assert_eq!((status.code(), reason(&status).as_str()), (Code::Unavailable, "LEADER_UNREACHABLE"));
        assert_eq!(status.metadata().get(LEADER_METADATA).expect("it is known"), "10.0.0.1:7400");
        let cases = [
            (ProposeError::NoLeader { detail: "an election".into() }, Code::Unavailable, "NO_LEADER"),
            (ProposeError::Overloaded { limit: 3 }, Code::ResourceExhausted, "OVERLOADED"),
            (ProposeError::Timeout(Duration::from_secs(1)), Code::DeadlineExceeded, "TIMEOUT"),
            (ProposeError::Stopping, Code::Unavailable, "STOPPING"),
            (
                ProposeError::TooLarge { size_bytes: 2, limit_bytes: 1 },
                Code::ResourceExhausted,
                "CHANGE_TOO_LARGE",
            ),
            (ProposeError::Refused { detail: "no".into() }, Code::FailedPrecondition, "REFUSED"),
        ];
        for (error, code, word) in cases {
            let status = propose(&error);
            assert_eq!((status.code(), reason(&status).as_str()), (code, word));
            assert!(status.metadata().get(LEADER_METADATA).is_none());
        }
    }
}
