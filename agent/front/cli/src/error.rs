//! Errors of commands, and their exit codes. Each error is one sentence that says what to do.

use crate::client::ClientError;
use cluster_core::any_error::AnyError;
use holdfast_config::{ConfigError, FileError};
use serde::Serialize;

pub const EXIT_FAILED: u8 = 1;
pub const EXIT_NO_AGENT: u8 = 3;
pub const EXIT_USAGE: u8 = 64;
/// The agent's settings are wrong. `holdfast.service` doesn't start it again then.
pub const EXIT_SETTINGS: u8 = 78;

#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// An argument is wrong.
    #[error("{0}")]
    Usage(String),
    /// A question can't be asked, so the command needs `--yes`.
    #[error("{0}")]
    NobodyToAsk(String),
    /// A configuration file or a variable is wrong.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// The same for an agent that is started.
    #[error("{0}")]
    Settings(ConfigError),
    #[error("{0}")]
    File(#[from] FileError),
    /// The request to the agent failed.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// The same, and a token that the user may have forgotten about is the probable cause.
    #[error("{0}; the token is from the variable HOLDFAST_TOKEN: `unset HOLDFAST_TOKEN` to do without it")]
    TokenVariable(Box<Self>),
    /// The mistakes in the files of a command.
    #[error("{0}")]
    InvalidFiles(String),
    /// The command itself has found that its object doesn't exist.
    #[error("{0}")]
    NotFound(String),
    /// The answer to a question was no.
    #[error("{0}")]
    Declined(String),
    /// The command itself has refused, or has found that its change didn't succeed.
    #[error("{1}")]
    Failed(Reason, String),
    /// A failure on whose cause nobody acts, such as a file that can't be written.
    #[error(transparent)]
    Other(#[from] AnyError),
    /// A job that the command has waited for has failed, with this exit code if it had one.
    #[error("{message}")]
    JobFailed { message: String, exit_code: Option<i32> },
    /// Standard output can't be written, for example because its reader has ended.
    #[error("the output can't be written: {0}")]
    Output(#[from] std::io::Error),
}

/// Why a command has [failed](CliError::Failed). The words are a public interface, and docs/reference/api.md explains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Reason {
    Exists,
    BadInput,
    NotSetUp,
    WrongHost,
    WrongState,
    ConfirmationNeeded,
    NoBackup,
    CannotStart,
    DataAtRisk,
    Superseded,
    Unfinished,
    ContactLost,
    NotDone,
    PartlyDone,
    NotHealthy,
    Unconfirmed,
    Killed,
}

/// A [`CliError::Failed`] with this reason, and a message as for `format!`.
macro_rules! failure {
    ($reason:ident, $($message:tt)+) => {
        $crate::CliError::Failed($crate::Reason::$reason, format!($($message)+))
    };
}
pub(crate) use failure;

impl CliError {
    pub fn other(error: impl Into<AnyError>) -> Self {
        Self::Other(error.into())
    }

    /// For an error of a file that the command creates.
    #[must_use]
    pub fn of_new_file(error: &std::io::Error, message: String) -> Self {
        match error.kind() {
            std::io::ErrorKind::AlreadyExists => Self::Failed(Reason::Exists, message),
            _ => Self::Other(AnyError::msg(message)),
        }
    }

    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::NobodyToAsk(_) => EXIT_USAGE,
            Self::JobFailed { exit_code, .. } => exit_code
                .and_then(|code| u8::try_from(code).ok())
                .filter(|code| *code != 0)
                .unwrap_or(EXIT_FAILED),
            Self::TokenVariable(cause) => cause.exit_code(),
            Self::Config(e) | Self::Settings(e) if e.is_usage() => EXIT_USAGE,
            Self::Settings(e) if e.may_pass() => EXIT_FAILED,
            Self::Settings(_) => EXIT_SETTINGS,
            Self::Client(ClientError::NoAnswer { .. } | ClientError::Waits(_) | ClientError::Tls { .. }) => {
                EXIT_NO_AGENT
            }
            Self::Client(ClientError::Unclear { cause, .. })
                if matches!(**cause, ClientError::NoAnswer { .. }) =>
            {
                EXIT_NO_AGENT
            }
            Self::Client(ClientError::BadAddress(_)) => EXIT_USAGE,
            _ => EXIT_FAILED,
        }
    }

    /// Whether to print no message: the reader of standard output has ended, as in `holdfast events | head`.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        matches!(self, Self::Output(e) if e.kind() == std::io::ErrorKind::BrokenPipe)
    }
}
