//! The form of every gRPC error of Holdfast: a canonical status code, a reason code for programs in
//! `google.rpc.ErrorInfo`, and a message for people. A `holdfast.v1.Fact` among the details has its code and values.

use cluster_core::{limits::clip, text::Text};
use holdfast_language::facts;
use holdfast_proto::v1::Fact;
use prost::Message as _;
use prost_types::Any;
use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::{ErrorInfo, pb};

/// The domain of all `ErrorInfo` from Holdfast.
pub const DOMAIN: &str = "holdfast";

/// A message travels in headers, twice. Clients close the stream if these exceed 8 or 16 KB, and then report a lost
/// connection. So a name from the request is repeated only up to the first limit.
const WORD_BYTES: usize = 512;
const MESSAGE_BYTES: usize = 5_000;
/// The most that a message and its fact may have together.
const WITH_FACT_BYTES: usize = 2_000;
const FACT_TYPE_URL: &str = "type.googleapis.com/holdfast.v1.Fact";

/// `reason` is in UPPER_SNAKE_CASE. `message` says what to do.
#[must_use]
pub fn status(code: Code, reason: &str, message: impl Into<Text>) -> Status {
    status_with_fields(code, reason, message.into(), HashMap::new())
}

/// `fields` become the metadata of the `ErrorInfo`.
#[must_use]
pub fn status_with_fields(
    code: Code,
    reason: &str,
    message: Text,
    fields: HashMap<String, String>,
) -> Status {
    let info = pb::ErrorInfo { reason: reason.to_owned(), domain: DOMAIN.to_owned(), metadata: fields };
    with_fact(
        code,
        message,
        vec![Any { type_url: ErrorInfo::TYPE_URL.to_owned(), value: info.encode_to_vec() }],
    )
}

/// An error with these details, and the fact of its message.
pub(crate) fn with_fact(code: Code, message: Text, mut details: Vec<Any>) -> Status {
    let message = message.filtered(shorten);
    if let Some(fact) =
        facts::of(&message).filter(|fact| message.len() + fact.encoded_len() <= WITH_FACT_BYTES)
    {
        details.push(Any { type_url: FACT_TYPE_URL.to_owned(), value: fact.encode_to_vec() });
    }
    let details = pb::Status { code: code as i32, message: message.to_string(), details };
    Status::with_details(code, message, details.encode_to_vec().into())
}

/// The message of an error, with its ids if the agent has sent a fact.
#[must_use]
pub fn text(status: &Status) -> Text {
    let details = pb::Status::decode(status.details()).unwrap_or_default().details;
    let fact = details.iter().find(|detail| detail.type_url == FACT_TYPE_URL);
    facts::text(status.message(), fact.and_then(|fact| Fact::decode(fact.value.as_slice()).ok()).as_ref())
}

fn shorten(message: &str) -> String {
    let words: Vec<String> =
        message.split(' ').take(MESSAGE_BYTES + 1).map(|word| clip(word, WORD_BYTES)).collect();
    clip(&words.join(" "), MESSAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_cut_and_the_advice_stays() {
        let message = |name: &str| {
            let text = format!("there is no workload \"{name}\"; see  `holdfast workload list`\n");
            status(Code::NotFound, "NOT_FOUND", text).message().to_owned()
        };
        assert_eq!(message("web"), "there is no workload \"web\"; see  `holdfast workload list`\n");
        let long = message(&"名".repeat(9_000));
        assert!(long.len() < 600 && long.ends_with("`holdfast workload list`\n"), "{long}");
        assert!(message(&"a ".repeat(9_000)).len() <= MESSAGE_BYTES);
    }
}
