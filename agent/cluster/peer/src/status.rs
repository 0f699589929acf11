//! The form of every gRPC error of Holdfast: a canonical status code, a reason code for programs in
//! `google.rpc.ErrorInfo`, and a message for people.

use cluster_core::limits::clip;
use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The domain of all `ErrorInfo` from Holdfast.
pub const DOMAIN: &str = "holdfast";

/// A message travels in headers, twice. Clients close the stream if these exceed 8 or 16 KB, and then report a lost
/// connection. So a name from the request is repeated only up to the first limit.
const WORD_BYTES: usize = 512;
const MESSAGE_BYTES: usize = 5_000;

/// `reason` is in UPPER_SNAKE_CASE. `message` says what to do.
#[must_use]
pub fn status(code: Code, reason: &str, message: impl Into<String>) -> Status {
    let details = ErrorDetails::with_error_info(reason, DOMAIN, HashMap::new());
    Status::with_error_details(code, shorten(&message.into()), details)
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
