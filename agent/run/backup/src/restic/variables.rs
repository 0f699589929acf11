//! The environment variables that restic reads.

use std::env;

/// Variables that would override what Holdfast passes.
pub(crate) const OVERRIDES: [&str; 8] = [
    "RESTIC_REPOSITORY",
    "RESTIC_REPOSITORY_FILE",
    "RESTIC_PASSWORD",
    "RESTIC_PASSWORD_FILE",
    "RESTIC_PASSWORD_COMMAND",
    "RESTIC_KEY_HINT",
    // Hides the snapshots of other nodes.
    "RESTIC_HOST",
    "HOLDFAST_DATA",
];
/// The first words of the variables for stores.
const STORES: [&str; 8] = ["AWS_", "AZURE_", "B2_", "GOOGLE_", "OS_", "RCLONE_", "RESTIC_", "ST_"];
/// Variables of the system that restic, or a program that it starts, reads.
const OF_THE_SYSTEM: [&str; 7] =
    ["HOME", "TMPDIR", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "SSH_AUTH_SOCK", "SSL_CERT_FILE", "SSL_CERT_DIR"];
/// In capital letters or not.
const PROXIES: [&str; 4] = ["ALL_PROXY", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];
/// Parts of the names of variables whose values are secret.
const SECRETS: [&str; 5] = ["KEY", "PASS", "SAS", "SECRET", "TOKEN"];

/// Whether restic needs this variable of the agent's environment to reach a store.
#[must_use]
pub fn is_store_variable(name: &str) -> bool {
    let is_of_store = STORES.iter().any(|start| name.starts_with(start)) && !OVERRIDES.contains(&name);
    is_of_store || OF_THE_SYSTEM.contains(&name) || PROXIES.contains(&name.to_ascii_uppercase().as_str())
}

/// The values that never appear in messages. Shorter ones could be parts of words.
pub(crate) fn secrets() -> impl Iterator<Item = String> {
    let is_secret = |name: &str| is_store_variable(name) && SECRETS.iter().any(|part| name.contains(part));
    let variables = env::vars_os().filter(move |(name, _)| name.to_str().is_some_and(is_secret));
    variables.filter_map(|(_, value)| value.into_string().ok()).filter(|value| value.len() > 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The chapter "Environment Variables" of restic's manual, without those that Holdfast sets.
    const DOCUMENTED: &str = "RESTIC_CACERT RESTIC_TLS_CLIENT_CERT RESTIC_CACHE_DIR RESTIC_COMPRESSION \
        RESTIC_PROGRESS_FPS RESTIC_PACK_SIZE RESTIC_READ_CONCURRENCY TMPDIR AWS_ACCESS_KEY_ID \
        AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_DEFAULT_REGION AWS_PROFILE AWS_SHARED_CREDENTIALS_FILE \
        RESTIC_AWS_ASSUME_ROLE_ARN RESTIC_AWS_ASSUME_ROLE_SESSION_NAME RESTIC_AWS_ASSUME_ROLE_EXTERNAL_ID \
        RESTIC_AWS_ASSUME_ROLE_REGION RESTIC_AWS_ASSUME_ROLE_STS_ENDPOINT AZURE_ACCOUNT_NAME \
        AZURE_ACCOUNT_KEY AZURE_ACCOUNT_SAS AZURE_ENDPOINT_SUFFIX AZURE_FORCE_CLI_CREDENTIAL B2_ACCOUNT_ID \
        B2_ACCOUNT_KEY GOOGLE_PROJECT_ID GOOGLE_APPLICATION_CREDENTIALS GOOGLE_ACCESS_TOKEN OS_AUTH_URL \
        OS_REGION_NAME OS_USERNAME OS_USER_ID OS_PASSWORD OS_TENANT_ID OS_TENANT_NAME OS_USER_DOMAIN_NAME \
        OS_USER_DOMAIN_ID OS_PROJECT_NAME OS_PROJECT_DOMAIN_NAME OS_PROJECT_DOMAIN_ID OS_TRUST_ID \
        OS_APPLICATION_CREDENTIAL_ID OS_APPLICATION_CREDENTIAL_NAME OS_APPLICATION_CREDENTIAL_SECRET \
        OS_STORAGE_URL OS_AUTH_TOKEN RCLONE_BWLIMIT RCLONE_VERBOSE RESTIC_REST_USERNAME RESTIC_REST_PASSWORD \
        ST_AUTH ST_USER ST_KEY";

    #[test]
    fn documented_variables_are_known() {
        for name in DOCUMENTED.split_whitespace().chain(["https_proxy", "NO_PROXY", "SSL_CERT_FILE", "HOME"])
        {
            assert!(is_store_variable(name), "{name}");
        }
        for name in ["PATH", "HOLDFAST_DATA", "RESTIC_PASSWORD_COMMAND", "RESTIC_HOST", "STATE", "LD_PRELOAD"]
        {
            assert!(!is_store_variable(name), "{name}");
        }
    }
}
