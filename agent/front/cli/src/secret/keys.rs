//! `holdfast secret export-key` and `import-key`.

use crate::{
    client::CliClient,
    error::{CliError, failure},
    input_files::is_standard_input,
    session::{Session, print},
    text::or_dash,
};
use holdfast_common::files;
use holdfast_proto::v1::{ExportSecretKeysRequest, ImportSecretKeysRequest};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

/// No file is replaced, because it may have the keys of another cluster.
pub async fn export(session: &Session, path: &Path) -> Result<(), CliError> {
    let client = session.connect().await?;
    let fetch =
        async || client.export_secret_keys(ExportSecretKeysRequest {}).await.map(|answer| answer.keys);
    if is_standard_input(path) {
        return print(&fetch().await?);
    }
    let failed = |error: io::Error| {
        CliError::of_new_file(&error, format!("{}: {error}; name a new file", path.display()))
    };
    // First, so that the cluster doesn't note an export that has no file.
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
    let written = async {
        file.write_all(fetch().await?.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
        files::sync_parent(path).map_err(CliError::other)
    };
    written.await.inspect_err(|_| drop(fs::remove_file(path)))?;
    session.done(&format!(
        "The keys are in {}. Keep the file outside the cluster, and apart from the ledger's backups.",
        path.display()
    ))
}

/// Fails if the text has no keys.
pub async fn check(client: &CliClient, keys: String) -> Result<(), CliError> {
    client.import_secret_keys(ImportSecretKeysRequest { keys, dry_run: true }).await?;
    Ok(())
}

/// Fails if a secret stays unreadable.
pub async fn import(client: &CliClient, keys: String) -> Result<(), CliError> {
    let unreadable =
        client.import_secret_keys(ImportSecretKeysRequest { keys, dry_run: false }).await?.unreadable;
    if unreadable.is_empty() {
        Ok(())
    } else {
        Err(failure!(BadInput, "the file is of another cluster or too old: {}", without_keys(&unreadable)))
    }
}

/// Warns after a restore without keys.
pub async fn warn_of_unreadable(client: &CliClient) {
    let secrets = super::all(client).await.unwrap_or_default().into_iter();
    let unreadable: Vec<String> =
        secrets.filter(|secret| secret.key_holders == 0).map(|secret| secret.name).collect();
    if !unreadable.is_empty() {
        eprintln!("Warning: {}.", without_keys(&unreadable));
    }
}

fn without_keys(names: &[String]) -> String {
    format!(
        "no host has the key of these secrets: {}. Their workloads wait for `holdfast secret import-key FILE`, or for new values",
        or_dash(&names.join(", "))
    )
}
