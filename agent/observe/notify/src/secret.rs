//! Secrets of channels. The sending host reads them for each message, and they are never shown.

use super::SendError;
use cluster_core::{
    ledger::SecretRef,
    text::catalogue::{delivery, secrets},
};
use holdfast_common::{private::secret_directory, text_file};
use std::fmt;
use tokio::io::AsyncReadExt as _;

/// The maximum length of a secret's file. The rest isn't read.
const SECRET_BYTES: u64 = 64 * 1024;

/// A secret that isn't shown by `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretValue(String);

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

impl SecretValue {
    /// # Errors
    /// The secret can't be read on this host.
    pub async fn read(from: &SecretRef) -> Result<Self, SendError> {
        let text = match from {
            SecretRef::File(path) => read_file(path).await?,
            SecretRef::Env(name) => std::env::var(name).map_err(|cause| {
                let text = delivery::SECRET_VARIABLE.with(&[&name, &cause.to_string()]);
                SendError::permanent(text)
            })?,
            SecretRef::Cluster(name) => read_file(&secret_directory::file_of(name))
                .await
                .map_err(|_| SendError::temporary(secrets::NOT_ON_HOST.with(&[name])))?,
            SecretRef::Inline(text) => text.clone(),
        };
        Ok(Self::new(&text))
    }

    /// Removes white space around the secret, such as a file's line end.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.trim().to_owned())
    }

    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

/// Errors are temporary: the file may be added, and another leader has its own.
async fn read_file(path: &str) -> Result<String, SendError> {
    let read = async {
        let mut bytes = Vec::new();
        tokio::fs::File::open(path).await?.take(SECRET_BYTES).read_to_end(&mut bytes).await?;
        text_file::decode(bytes).map_err(std::io::Error::other)
    };
    read.await.map_err(|cause| SendError::temporary(delivery::SECRET_FILE.with(&[&path, &cause])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn secret_is_read_from_its_file_and_never_shown() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("hook");
        std::fs::write(&path, "whsec_c2VjcmV0\n").unwrap();
        let secret = SecretValue::read(&SecretRef::File(path.display().to_string())).await.unwrap();
        assert_eq!(secret.expose(), "whsec_c2VjcmV0");
        assert_eq!(format!("{secret:?}"), "Secret(hidden)");
        std::fs::write(&path, "\u{feff}whsec_c2VjcmV0\r\n").unwrap();
        let marked = SecretValue::read(&SecretRef::File(path.display().to_string())).await.unwrap();
        assert_eq!(marked.expose(), "whsec_c2VjcmV0", "a byte-order mark is no part of it");
        let inline = SecretRef::Inline("whsec_c2VjcmV0".into());
        assert!(!format!("{inline:?}").contains("c2VjcmV0"));
    }

    #[tokio::test]
    async fn error_names_the_place_of_a_missing_secret() {
        let missing = SecretValue::read(&SecretRef::File("/no/such/secret".into())).await.unwrap_err();
        assert!(missing.retry && missing.reason.contains("/no/such/secret"));
        let unset = SecretValue::read(&SecretRef::Env("HOLDFAST_NO_SUCH".into())).await.unwrap_err();
        assert!(unset.reason.contains("HOLDFAST_NO_SUCH"));
    }
}
