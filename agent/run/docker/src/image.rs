//! Provides the image of a container, by the pull policy.

pub use holdfast_compose::image_reference as reference;

use crate::{
    error::{Error, has_status, reason},
    output::say,
    registry,
    settings::Settings,
};
use bollard::{
    BollardRequest, Docker,
    errors::Error as EngineError,
    query_parameters::{CreateImageOptions, InspectImageOptions},
};
use cluster_core::{
    ledger::Pull,
    text::{Text, ToText, catalogue::starts},
};
use futures::{StreamExt, pin_mut};
use holdfast_guard::client_files::UNLIMITED_MS;
use serde_json::Value;
use std::{io, path::Path, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
    time::timeout,
};

/// How long a download may make no progress.
const PROGRESS_WITHIN: Duration = Duration::from_secs(180);
const DESCRIBED_WITHIN: Duration = Duration::from_secs(120);
const DESCRIPTION_BYTES_MAX: u64 = 4 << 20;

/// Settings of an image that engines don't give to its containers by themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    pub user: Option<String>,
    pub stop_timeout_ms: Option<u64>,
}

/// Reads the defaults of an image that is on this node. Bollard's type for an image lacks `StopTimeout`, so this request
/// doesn't use it.
pub async fn defaults(socket: &Path, settings: &Settings) -> Result<Defaults, Error> {
    let ask = async {
        let mut stream = UnixStream::connect(socket).await?;
        // With HTTP/1.0 the answer has no chunks, and ends with the connection.
        let request = format!("GET /images/{}/json HTTP/1.0\r\nHost: engine\r\n\r\n", settings.image);
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.take(DESCRIPTION_BYTES_MAX).read_to_string(&mut answer).await?;
        io::Result::Ok(answer)
    };
    let answer = timeout(DESCRIBED_WITHIN, ask).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let answer = answer.map_err(|error| Error::Container {
        action: "read the image of",
        name: settings.name.clone(),
        why: error.to_text(),
    })?;
    Ok(Defaults::from_answer(&answer))
}

impl Defaults {
    /// If the engine doesn't have the image, creating the container fails with its reason.
    fn from_answer(answer: &str) -> Self {
        let body = answer.split_once("\r\n\r\n").map(|(_, body)| body).unwrap_or_default();
        let image: Value = serde_json::from_str(body).unwrap_or_default();
        let config = &image["Config"];
        // A negative time means no limit.
        let millis = |seconds: i64| u64::try_from(seconds).map_or(UNLIMITED_MS, |s| s.saturating_mul(1_000));
        Self {
            user: config["User"].as_str().filter(|user| !user.is_empty()).map(str::to_owned),
            stop_timeout_ms: config["StopTimeout"]
                .as_i64()
                .filter(|s| *s != 0)
                .map(|s| millis(s).min(UNLIMITED_MS)),
        }
    }
}

pub async fn provide(docker: &Docker, settings: &Settings) -> Result<(), Error> {
    let image = &settings.image;
    if settings.pull != Pull::Always {
        match docker.inspect_image(image, None::<InspectImageOptions>).await {
            Ok(_) => return Ok(()),
            Err(e) if has_status(&e, 404) => {}
            Err(e) => return Err(failed(image, reason(&e))),
        }
    }
    if settings.pull == Pull::Never {
        return Err(Error::ImageMissing(image.clone()));
    }
    pull(docker, settings, image, None).await
}

pub async fn pull(
    docker: &Docker,
    settings: &Settings,
    image: &str,
    platform: Option<&str>,
) -> Result<(), Error> {
    say(&format!("pulling image {image}"));
    let (name, tag) = reference(image);
    let options = CreateImageOptions {
        from_image: Some(name.to_owned()),
        tag: Some(tag.to_owned()),
        platform: platform.unwrap_or_default().to_owned(),
        ..CreateImageOptions::default()
    };
    let docker = docker.clone().with_request_modifier(encode_for_urls);
    let credentials = registry::credentials(settings.credentials.as_deref(), image);
    let progress = docker.create_image(Some(options), None, credentials);
    pin_mut!(progress);
    loop {
        match timeout(PROGRESS_WITHIN, progress.next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(Ok(_))) => {}
            Ok(Some(Err(e))) => return Err(failed(image, reason(&e))),
            Err(_) => return Err(failed(image, reason(&EngineError::RequestTimeoutError))),
        }
    }
}

/// Engines read credentials only in the alphabet of Base64 for URLs, and ignore others. Bollard uses the standard one.
pub fn encode_for_urls(mut request: BollardRequest) -> BollardRequest {
    if let Some(credentials) = request.headers_mut().get_mut("X-Registry-Auth") {
        let encoded = credentials.to_str().map(|text| text.replace('+', "-").replace('/', "_"));
        if let Some(encoded) = encoded.ok().and_then(|text| text.parse().ok()) {
            *credentials = encoded;
        }
    }
    request
}

fn failed(image: &str, why: Text) -> Error {
    Error::Pull { image: image.to_owned(), advice: advice(&why), why }
}

/// What to do about a registry's error. Registries have no common codes, so this depends on words.
fn advice(why: &str) -> Text {
    let why = why.to_lowercase();
    let says = |words: &[&str]| words.iter().any(|word| why.contains(word));
    if says(&["toomanyrequests", "rate limit"]) {
        starts::PULL_RATE_LIMIT.text()
    } else if says(&["denied", "unauthorized", "authentication", "no basic auth"]) {
        starts::PULL_DENIED.text()
    } else if says(&["manifest unknown", "not found", "no such image"]) {
        starts::PULL_NOT_FOUND.text()
    } else if says(&["no space left"]) {
        starts::PULL_NO_SPACE.text()
    } else if says(&["invalid reference"]) {
        starts::PULL_INVALID_NAME.text()
    } else {
        starts::PULL_UNREACHABLE.text()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_defaults_of_an_image() {
        let read = |config: &str| {
            Defaults::from_answer(&format!("HTTP/1.0 200 OK\r\n\r\n{{\"Config\":{config}}}\n"))
        };
        let named = Defaults { user: Some("app".into()), stop_timeout_ms: Some(42_000) };
        assert_eq!(read(r#"{"User":"app","StopTimeout":42}"#), named);
        assert_eq!(read(r#"{"StopTimeout":-1}"#).stop_timeout_ms, Some(UNLIMITED_MS));
        assert_eq!(read(r#"{"User":"","StopTimeout":0}"#), Defaults::default());
        assert_eq!(read("null"), Defaults::default());
    }

    #[test]
    fn splits_references() {
        assert_eq!(reference("shop"), ("shop", "latest"));
        assert_eq!(reference("team/shop:3"), ("team/shop", "3"));
        assert_eq!(reference("registry.example:5000/shop"), ("registry.example:5000/shop", "latest"));
        assert_eq!(reference("shop:3@sha256:00ff"), ("shop", "sha256:00ff"));
    }

    #[test]
    fn advises_by_the_registrys_words() {
        let denied = EngineError::DockerResponseServerError {
            status_code: 404,
            message: "pull access denied for shop, repository does not exist or may require 'docker login': denied: \
                      requested access to the resource is denied\n"
                .into(),
        };
        let text = failed("shop", reason(&denied)).to_string();
        assert!(text.starts_with("cannot pull image shop: pull access denied for shop,"), "{text}");
        assert!(text.ends_with("(without a credential helper)"), "{text}");
        let lost = advice("Get \"https://r.example/v2/\": dial tcp: lookup r.example: no such host");
        assert_eq!(lost, "check whether this node reaches the registry");
        assert_eq!(
            advice("manifest for shop:9 not found: manifest unknown"),
            "check the image's name and tag"
        );
    }
}
