//! Errors of the lab, and of what it runs.

use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum LabError {
    #[error("`{command}` failed: {why}")]
    Command { command: String, why: String },
    #[error("waited {} s for {what}; last seen: {last}", within.as_secs())]
    TimedOut { what: String, within: Duration, last: String },
    #[error("can't {what}: {cause}")]
    Io { what: String, cause: std::io::Error },
    #[error("{0}")]
    Failed(String),
}

impl LabError {
    /// For `map_err`. `what` is the failed action as a verb phrase, such as "open a log".
    pub fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.into();
        move |cause| Self::Io { what, cause }
    }
}
