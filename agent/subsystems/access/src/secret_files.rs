//! Finds files with secrets that every user of this host can read.

use holdfast_certificates::token::PREFIX;
use holdfast_common::text_file;
use holdfast_config::AgentConfig;
use std::{
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// The files that an agent's settings name, with what each may hold. They are looked at anew each time, as people correct
/// them while it runs.
#[derive(Clone, Debug, Default)]
pub struct SecretFiles(Vec<(PathBuf, &'static str)>);

/// What is wrong with one file, and what to do.
#[derive(Debug, PartialEq, Eq)]
pub struct Exposed {
    pub found: String,
    pub advice: String,
}

const TOKEN: &str = "a token";
const KEY: &str = "a private key";

impl SecretFiles {
    #[must_use]
    pub fn of(config: &AgentConfig) -> Self {
        let named = [
            (config.file.as_ref(), TOKEN),
            (config.token_file.as_ref(), TOKEN),
            (config.passphrase_file.as_ref(), "the authority's passphrase"),
            (config.tls.as_ref().map(|files| &files.key), KEY),
            (config.web.certificate.as_ref().map(|(_, key)| key), KEY),
        ];
        Self(named.into_iter().filter_map(|(path, holds)| Some((path?.clone(), holds))).collect())
    }

    /// Blocks on the disk.
    #[must_use]
    pub fn exposed(&self) -> Vec<Exposed> {
        let secret = self.0.iter().filter(|(path, holds)| *holds != TOKEN || has_token(path));
        secret.filter_map(|(path, holds)| exposed(path, holds)).collect()
    }
}

fn has_token(path: &Path) -> bool {
    let text = std::fs::read(path).ok().and_then(|bytes| text_file::decode(bytes).ok()).unwrap_or_default();
    // Examples show only the beginning of one.
    text.split(PREFIX).skip(1).any(|rest| rest.starts_with(|next: char| next.is_ascii_graphic()))
}

fn exposed(path: &Path, holds: &'static str) -> Option<Exposed> {
    let mode = std::fs::metadata(path).ok()?.permissions().mode() & 0o777;
    let (path, more) = match holds {
        TOKEN => {
            (path.display(), ", and delete the token if it can still be used: `holdfast token delete ID`")
        }
        _ => (path.display(), ""),
    };
    (mode & 0o004 != 0).then(|| Exposed {
        found: format!("{path} has {holds}, and every user of this host can read it (mode {mode:04o})."),
        advice: format!("Run `chmod 600 {path}`{more}."),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{Permissions, set_permissions, write};

    #[test]
    fn a_file_is_reported_while_it_has_a_secret_and_others_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let (settings, key) = (dir.path().join("agent.toml"), dir.path().join("key.pem"));
        let files = SecretFiles(vec![(settings.clone(), TOKEN), (key.clone(), KEY)]);
        let put = |path: &Path, text: &str, mode| {
            write(path, text).unwrap();
            set_permissions(path, Permissions::from_mode(mode)).unwrap();
        };
        put(&settings, "# token = \"hf1_…\"", 0o644);
        assert_eq!(files.exposed(), []);
        put(&settings, "# token = \"hf1_AAAA\"", 0o644);
        put(&key, "", 0o640);
        let [exposed] = &files.exposed()[..] else { panic!("{:?}", files.exposed()) };
        assert!(exposed.found.contains("agent.toml has a token") && exposed.found.contains("0644"));
        put(&settings, "token = \"hf1_AAAA\"", 0o600);
        put(&key, "", 0o604);
        assert!(matches!(&files.exposed()[..], [one] if one.found.contains("key.pem has a private key")));
    }
}
