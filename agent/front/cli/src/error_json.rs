//! What a command with `--json` prints when it fails. The codes are a public interface: docs/reference/api.md lists them.

use super::{
    client::ClientError,
    error::{CliError, EXIT_NO_AGENT, EXIT_USAGE, Reason},
    session,
};
use serde::Serialize;
use tonic::Code;

const SERIALIZES: &str = "strings can always be serialized";

#[derive(Serialize)]
struct Answer<'a> {
    error: Failure<'a>,
}

#[derive(Serialize)]
struct Failure<'a> {
    code: &'static str,
    reason: Option<AnyReason<'a>>,
    message: String,
    /// For `--request-id`, if the change may have been made.
    request_id: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum AnyReason<'a> {
    /// As in the gRPC API.
    OfAgent(&'a str),
    OfCommand(Reason),
}

/// Prints the error on standard error. With `json`, its object goes to standard output. If that has an answer already, the
/// object of a reason is the last line of standard error.
pub fn report(error: &CliError, json: bool) {
    if error.is_silent() {
        return;
    }
    eprintln!("holdfast: {}", message(error));
    if !json || !is_answer(error) {
        return;
    }
    let answer = answer(error);
    if !session::has_printed() {
        // It is no further error if the reader has ended.
        let _ = session::print(&format!("{}\n", serde_json::to_string_pretty(&answer).expect(SERIALIZES)));
    } else if answer.error.reason.is_some() {
        eprintln!("{}", serde_json::to_string(&answer).expect(SERIALIZES));
    }
}

/// The text of an error. A line that repeats a very long input is shortened.
fn message(error: &CliError) -> String {
    const LINE_BYTES: usize = 4_000;
    let text = error.to_string();
    let lines = text.split('\n');
    let lines =
        lines.map(|line| if line.len() > LINE_BYTES { holdfast_config::shorten(line) } else { line.into() });
    lines.collect::<Vec<_>>().join("\n")
}

/// Whether the error tells something about the request. Otherwise standard output stays empty: programs that wait for an
/// agent or a leader take any object there for the answer.
fn is_answer(error: &CliError) -> bool {
    matches!(client_error(error), Some(ClientError::Unclear { .. }))
        || !matches!(code(error), "no_agent" | "unavailable")
}

fn answer(error: &CliError) -> Answer<'_> {
    let (cause, request_id) = match client_error(error) {
        Some(ClientError::Unclear { cause, id }) => (Some(&**cause), Some(id.as_str())),
        cause => (cause, None),
    };
    let reason = match (error, cause) {
        (_, Some(ClientError::Refused { word, .. })) => word.as_deref().map(AnyReason::OfAgent),
        (CliError::Failed(reason, _), _) => Some(AnyReason::OfCommand(*reason)),
        (CliError::NobodyToAsk(_), _) => Some(AnyReason::OfCommand(Reason::ConfirmationNeeded)),
        _ => None,
    };
    Answer { error: Failure { code: code(error), reason, message: message(error), request_id } }
}

fn client_error(error: &CliError) -> Option<&ClientError> {
    match error {
        CliError::Client(error) => Some(error),
        CliError::TokenVariable(cause) => client_error(cause),
        _ => None,
    }
}

pub fn code(error: &CliError) -> &'static str {
    match error {
        _ if error.exit_code() == EXIT_USAGE && !matches!(error, CliError::JobFailed { .. }) => "usage",
        CliError::TokenVariable(cause) => code(cause),
        CliError::Client(_) if error.exit_code() == EXIT_NO_AGENT => "no_agent",
        CliError::Client(error) => refusal_code(error),
        CliError::Config(_) | CliError::Settings(_) | CliError::File(_) | CliError::InvalidFiles(_) => {
            "invalid_file"
        }
        CliError::NotFound(_) => "not_found",
        CliError::Declined(_) => "declined",
        _ => "failed",
    }
}

fn refusal_code(error: &ClientError) -> &'static str {
    let (code, word) = match error {
        ClientError::Unclear { cause, .. } => return refusal_code(cause),
        ClientError::Refused { code, word, .. } => (*code, word.as_deref()),
        _ => return "failed",
    };
    match (code, word) {
        // NOT_FOUNDED and UNKNOWN_TOKEN have the gRPC code "not found", but not for the object of the command.
        (_, Some("NOT_FOUNDED" | "OVERLOADED")) | (Code::Unavailable | Code::DeadlineExceeded, _) => {
            "unavailable"
        }
        (_, Some("UNKNOWN_TOKEN")) | (Code::PermissionDenied | Code::Unauthenticated, _) => {
            "permission_denied"
        }
        (Code::NotFound, _) => "not_found",
        (Code::AlreadyExists, _) => "already_exists",
        (Code::InvalidArgument, _) => "invalid_argument",
        (Code::FailedPrecondition, _) => "failed_precondition",
        (Code::ResourceExhausted, _) => "resource_exhausted",
        (Code::Unimplemented, _) => "unimplemented",
        _ => "failed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn render(error: &CliError) -> String {
        serde_json::to_string(&answer(error)).unwrap()
    }

    fn refused(code: Code, word: &str) -> ClientError {
        let reason = holdfast_proto::ErrorReason::from_word(word);
        ClientError::Refused {
            code,
            reason,
            word: Some(word.into()),
            message: "no".into(),
            hint: String::new(),
            fields: [].into(),
        }
    }

    #[test]
    fn gone_differs_from_not_allowed() {
        for (grpc, word, expected) in [
            (Code::NotFound, "WORKLOAD_NOT_FOUND", "not_found"),
            (Code::PermissionDenied, "ROLE_NEEDED", "permission_denied"),
            (Code::Unauthenticated, "REVOKED", "permission_denied"),
            (Code::NotFound, "UNKNOWN_TOKEN", "permission_denied"),
            (Code::NotFound, "NOT_FOUNDED", "unavailable"),
        ] {
            let error = CliError::from(refused(grpc, word));
            let wanted =
                json!({ "error": { "code": expected, "reason": word, "message": "no", "request_id": null } });
            assert_eq!(serde_json::from_str::<Value>(&render(&error)).unwrap(), wanted);
            assert_eq!((error.exit_code(), code(&CliError::TokenVariable(Box::new(error)))), (1, expected));
        }
    }

    #[test]
    fn a_refusal_of_the_command_has_its_reason() {
        let printed =
            |error: CliError| serde_json::from_str::<Value>(&render(&error)).unwrap()["error"].take();
        let refusal = printed(CliError::Failed(Reason::DataAtRisk, "no".to_owned()));
        assert_eq!(
            refusal,
            json!({ "code": "failed", "reason": "DATA_AT_RISK", "message": "no", "request_id": null })
        );
        let unasked = printed(CliError::NobodyToAsk("no".to_owned()));
        assert_eq!([&unasked["code"], &unasked["reason"]], ["usage", "CONFIRMATION_NEEDED"]);
        let other = printed(CliError::other(std::io::Error::other("no")));
        assert_eq!(other, json!({ "code": "failed", "reason": null, "message": "no", "request_id": null }));
    }

    #[test]
    fn nothing_is_printed_while_no_agent_or_leader_answers() {
        let lost = ClientError::no_answer("n1:7400", "broken pipe");
        assert!(!is_answer(&lost.into()) && !is_answer(&refused(Code::Unavailable, "NO_LEADER").into()));
        assert!(is_answer(&refused(Code::NotFound, "WORKLOAD_NOT_FOUND").into()));
    }

    #[test]
    fn a_change_that_may_have_been_made_has_its_id() {
        let lost = ClientError::no_answer("n1:7400", "broken pipe");
        for (cause, expected) in
            [(lost, "no_agent"), (refused(Code::DeadlineExceeded, "TIMEOUT"), "unavailable")]
        {
            let error = CliError::from(cause.of_change());
            assert!(is_answer(&error));
            let printed: Value = serde_json::from_str(&render(&error)).unwrap();
            assert_eq!(printed["error"]["code"], expected);
            assert_eq!(printed["error"]["request_id"], crate::client::request_ids::first());
        }
    }
}
