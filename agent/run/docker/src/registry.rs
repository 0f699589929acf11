//! Credentials for registries, from the file that `docker login` writes.
//!
//! Credential helpers, which are programs that keep passwords elsewhere, aren't used.

use base64::{Engine, prelude::BASE64_STANDARD};
use bollard::auth::DockerCredentials;
use serde::Deserialize;
use std::{collections::BTreeMap, env, fs, path::Path};

/// The registry of images whose name has none, as Docker's file calls it.
const DOCKER_HUB: &str = "index.docker.io";

#[derive(Deserialize)]
struct Config {
    #[serde(default)]
    auths: BTreeMap<String, Login>,
}

#[derive(Deserialize)]
struct Login {
    /// `USER:PASSWORD` in Base64.
    #[serde(default)]
    auth: String,
    identitytoken: Option<String>,
}

/// The credentials for the registry of `image`, if the file has any.
pub fn credentials(file: Option<&Path>, image: &str) -> Option<DockerCredentials> {
    let text = match file {
        Some(file) => fs::read(file),
        None => fs::read(env::home_dir()?.join(".docker/config.json")),
    };
    find(serde_json::from_slice(&text.ok()?).ok()?, registry(image))
}

/// The registry's host name, with its port if there is one.
fn registry(image: &str) -> &str {
    match image.split_once('/') {
        Some(("docker.io", _)) => DOCKER_HUB,
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => DOCKER_HUB,
    }
}

fn find(config: Config, registry: &str) -> Option<DockerCredentials> {
    // Old entries are URLs, such as https://index.docker.io/v1/.
    let host = |key: &str| {
        let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
        rest.split('/').next() == Some(registry)
    };
    let (key, login) = config.auths.into_iter().find(|(key, _)| host(key))?;
    let decoded = String::from_utf8(BASE64_STANDARD.decode(login.auth).ok()?).ok()?;
    let (username, password) = decoded.split_once(':')?;
    Some(DockerCredentials {
        username: Some(username.to_owned()),
        password: Some(password.to_owned()),
        identitytoken: login.identitytoken,
        serveraddress: Some(key),
        ..DockerCredentials::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_the_registry_of_an_image() {
        assert_eq!(registry("shop"), DOCKER_HUB);
        assert_eq!(registry("team/shop:3"), DOCKER_HUB);
        assert_eq!(registry("docker.io/library/shop"), DOCKER_HUB);
        assert_eq!(registry("localhost/shop"), "localhost");
        assert_eq!(registry("registry.example:5000/team/shop@sha256:00"), "registry.example:5000");
    }

    #[test]
    fn finds_the_login_of_a_registry() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("config.json");
        // "user:pass:word"
        let login = r#"{ "auth": "dXNlcjpwYXNzOndvcmQ=" }"#;
        let text =
            format!(r#"{{ "auths": {{ "https://index.docker.io/v1/": {login}, "other.example": {{}} }} }}"#);
        fs::write(&file, text).unwrap();
        let found = credentials(Some(&file), "team/shop").unwrap();
        assert_eq!(found.username.as_deref(), Some("user"));
        assert_eq!(found.password.as_deref(), Some("pass:word"));
        assert!(credentials(Some(&file), "other.example/shop").is_none());
        assert!(credentials(Some(&dir.path().join("none")), "shop").is_none());
    }
}
