//! Why a container can't run. Each message is a sentence for the workload's log.

use crate::{engine::EngineError, text::clean};
use cluster_core::text::{
    Text, ToText,
    catalogue::{compose, starts},
};
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum Error {
    #[error("HOLDFAST_DRIVER has no valid settings for a container: {0}; only the agent starts this process")]
    Settings(String),
    Process(#[from] std::io::Error),
    #[error(transparent)]
    Engine(EngineError),
    ImageMissing(String),
    Pull {
        image: String,
        why: Text,
        advice: Text,
    },
    Volume(String),
    VolumeMissing {
        volume: String,
        host: PathBuf,
    },
    Variable(String),
    NameTaken(String),
    Container {
        action: &'static str,
        name: String,
        why: Text,
    },
    Project(#[from] holdfast_compose::Error),
    /// The text is from `reason`.
    Request(Text),
    ImageNotHere(String),
    ImageNotCopied(String),
    OtherImage {
        name: String,
        id: String,
    },
    /// A Compose project has no other engine.
    NoDocker,
    OriginalRuns(String),
    /// The name of a container, and a path that it writes.
    PathInUse(String, PathBuf),
    NoDestination {
        service: String,
        target: String,
    },
    Network(Text),
    /// The text is from `reason`.
    EngineGone(Text),
}

impl From<bollard::errors::Error> for Error {
    fn from(error: bollard::errors::Error) -> Self {
        Self::Request(reason(&error))
    }
}

impl From<RemoveError> for Error {
    fn from(error: RemoveError) -> Self {
        Self::Request(error.to_text())
    }
}

impl ToText for Error {
    fn to_text(&self) -> Text {
        match self {
            Self::Process(error) => starts::CANNOT_START.with(&[error]),
            Self::Engine(error) => error.to_text(),
            Self::ImageMissing(value) => starts::IMAGE_MISSING.with(&[value]),
            Self::Pull { image, why, advice } => starts::PULL_FAILED.with(&[image, why, advice]),
            Self::Volume(value) => starts::VOLUME_INVALID.with(&[value]),
            Self::VolumeMissing { volume, host } => starts::VOLUME_MISSING.with(&[volume, &host.display()]),
            Self::Variable(value) => starts::VALUE_NOT_UTF_8.with(&[value]),
            Self::NameTaken(value) => starts::CONTAINER_NAME_TAKEN.with(&[value]),
            Self::Container { action, name, why } => starts::CONTAINER_FAILED.with(&[action, name, why]),
            Self::Project(error) => error.to_text(),
            Self::Request(why) => compose::ENGINE_REQUEST_FAILED.with(&[why]),
            Self::ImageNotHere(name) => compose::IMAGE_NOT_HERE.with(&[name]),
            Self::ImageNotCopied(name) => compose::IMAGE_NOT_COPIED.with(&[name]),
            Self::OtherImage { name, id } => compose::OTHER_IMAGE.with(&[name, id]),
            Self::NoDocker => compose::NEEDS_DOCKER.text(),
            Self::OriginalRuns(project) => compose::ORIGINAL_RUNS.with(&[project]),
            Self::NoDestination { service, target } => compose::NO_DESTINATION.with(&[service, target]),
            Self::PathInUse(container, path) => compose::PATH_IN_USE.with(&[container, &path.display()]),
            Self::Network(why) => why.clone(),
            Self::EngineGone(why) => compose::ENGINE_GONE.with(&[why]),
            Self::Settings(_) => self.to_string().into(),
        }
    }
}

/// Why a container is still in the engine.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum RemoveError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    TimedOut,
    /// A request has failed. The text is from `reason`.
    #[error("{0}")]
    Request(Text),
}

impl ToText for RemoveError {
    fn to_text(&self) -> Text {
        match self {
            Self::Engine(error) => error.to_text(),
            Self::TimedOut => starts::ENGINE_TIMEOUT.text(),
            Self::Request(value) => value.to_text(),
        }
    }
}

impl Error {
    pub fn container(action: &'static str, name: &str, error: &bollard::errors::Error) -> Self {
        Self::Container { action, name: name.to_owned(), why: reason(error) }
    }
}

/// The engine's own words, if it answered.
pub fn reason(error: &bollard::errors::Error) -> Text {
    use bollard::errors::Error as E;
    match error {
        E::DockerResponseServerError { message, .. } => clean(message).to_text(),
        E::DockerStreamError { error } => clean(error).to_text(),
        E::RequestTimeoutError => starts::ENGINE_TIMEOUT.text(),
        other => {
            // The text of the outermost error is only "client error (Connect)".
            let mut cause: &dyn std::error::Error = other;
            while let Some(next) = cause.source() {
                cause = next;
            }
            starts::ENGINE_CONNECTION.with(&[&clean(&cause.to_string())])
        }
    }
}

/// Whether the engine answered with this HTTP status.
pub fn has_status(error: &bollard::errors::Error, status: u16) -> bool {
    matches!(error, bollard::errors::Error::DockerResponseServerError { status_code, .. } if *status_code == status)
}
