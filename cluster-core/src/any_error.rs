//! The general error, for failures on whose cause no code matches.

use core::fmt::Display;

pub use anyhow::{Error as AnyError, bail, format_err};

/// Says what was being done. Unlike with anyhow's trait, `{}` shows the cause, too, as for all our errors.
pub trait Context<T>: Sized {
    /// # Errors
    /// `WHAT: CAUSE`. For an `Option`, only `WHAT`.
    fn with_context<D: Display>(self, what: impl FnOnce() -> D) -> Result<T, AnyError>;

    /// # Errors
    /// As `with_context`.
    fn context(self, what: impl Display) -> Result<T, AnyError> {
        self.with_context(|| what)
    }
}

impl<T, E: Into<AnyError>> Context<T> for Result<T, E> {
    fn with_context<D: Display>(self, what: impl FnOnce() -> D) -> Result<T, AnyError> {
        self.map_err(|cause| explain(&what(), cause.into()))
    }
}

impl<T> Context<T> for Option<T> {
    fn with_context<D: Display>(self, what: impl FnOnce() -> D) -> Result<T, AnyError> {
        self.ok_or_else(|| format_err!("{}", what()))
    }
}

fn explain(what: &dyn Display, cause: AnyError) -> AnyError {
    let sentence = format!("{what}: {cause}");
    cause.context(sentence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_has_each_context_and_the_cause() {
        let error = "x".parse::<u8>().context("port").context("line 3").unwrap_err();
        assert_eq!(error.to_string(), "line 3: port: invalid digit found in string");
        assert_eq!(None::<u8>.context("it has no port").unwrap_err().to_string(), "it has no port");
    }
}
