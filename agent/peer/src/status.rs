//! The form of every gRPC error of Holdfast: a canonical status code, a reason code for programs in
//! `google.rpc.ErrorInfo`, and a message for people.

use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The domain of all `ErrorInfo` from Holdfast.
pub const DOMAIN: &str = "holdfast";

/// `reason` is in UPPER_SNAKE_CASE. `message` says what to do.
#[must_use]
pub fn status(code: Code, reason: &str, message: impl Into<String>) -> Status {
    let details = ErrorDetails::with_error_info(reason, DOMAIN, HashMap::new());
    Status::with_error_details(code, message, details)
}
