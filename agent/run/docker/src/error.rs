//! Why a container can't run. Each message is a sentence for the workload's log.

use crate::{engine::EngineError, text::clean};
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("HOLDFAST_DRIVER has no valid settings for a container: {0}; only the agent starts this process")]
    Settings(String),
    #[error("cannot start: {0}")]
    Process(#[from] std::io::Error),
    #[error(transparent)]
    Engine(EngineError),
    #[error(
        "image {0} isn't on this node, and pull = \"never\" forbids to download it: load it on this node, or \
         change `pull`"
    )]
    ImageMissing(String),
    #[error("cannot pull image {image}: {why}; {advice}")]
    Pull { image: String, why: String, advice: &'static str },
    #[error("volume \"{0}\" isn't of the form /HOST:/CONTAINER or /HOST:/CONTAINER:ro: correct it")]
    Volume(String),
    #[error(
        "volume \"{volume}\": {} doesn't exist on this node: create it, or mount what belongs there", .host.display()
    )]
    VolumeMissing { volume: String, host: PathBuf },
    #[error(
        "the value of the environment variable {0} isn't valid UTF-8, which engines don't accept: change it"
    )]
    Variable(String),
    #[error(
        "a container named {0} exists that Holdfast didn't create: remove or rename it, or give the workload another \
         name"
    )]
    NameTaken(String),
    #[error("cannot {action} container {name}: {why}")]
    Container { action: &'static str, name: String, why: String },
}

/// Why a container is still in the engine.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the engine doesn't answer")]
    TimedOut,
    /// A request has failed. The text is from `reason`.
    #[error("{0}")]
    Request(String),
}

impl Error {
    pub fn container(action: &'static str, name: &str, error: &bollard::errors::Error) -> Self {
        Self::Container { action, name: name.to_owned(), why: reason(error) }
    }
}

/// The engine's own words, if it answered.
pub fn reason(error: &bollard::errors::Error) -> String {
    use bollard::errors::Error as E;
    match error {
        E::DockerResponseServerError { message, .. } => clean(message),
        E::DockerStreamError { error } => clean(error),
        E::RequestTimeoutError => "the engine doesn't answer".into(),
        other => {
            // The text of the outermost error is only "client error (Connect)".
            let mut cause: &dyn std::error::Error = other;
            while let Some(next) = cause.source() {
                cause = next;
            }
            format!("the connection to the engine failed: {}", clean(&cause.to_string()))
        }
    }
}

/// Whether the engine answered with this HTTP status.
pub fn has_status(error: &bollard::errors::Error, status: u16) -> bool {
    matches!(error, bollard::errors::Error::DockerResponseServerError { status_code, .. } if *status_code == status)
}
