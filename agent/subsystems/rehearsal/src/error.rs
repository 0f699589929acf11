//! Errors of the sandbox itself. They say nothing about the service, so they never count against a standby.

use cluster_core::text::{Text, ToText, catalogue::rehearsals};
use std::fmt::Display;

#[derive(Debug)]
pub struct NotTried(pub Text);

pub trait Context<T> {
    /// `action` completes the words "can't …".
    fn to(self, action: impl Display) -> Result<T, NotTried>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn to(self, action: impl Display) -> Result<T, NotTried> {
        self.map_err(|error| {
            NotTried(rehearsals::SANDBOX_FAILED.with(&[&format!("can't {action}: {error}").to_text()]))
        })
    }
}
