//! Finds the cause of restic's failures in its exit codes and messages. restic has own codes since version 0.17.

use super::repository::Repository;
use crate::DataError;
use cluster_core::text::ToText;
use serde::Deserialize;
use serde_json::Value;
use std::process::ExitStatus;

const NO_REPOSITORY: i32 = 10;
const LOCKED: i32 = 11;
const WRONG_PASSWORD: i32 = 12;
/// A longer message is cut off.
const CAUSE_CHARS: usize = 400;

/// Before version 0.17, restic reports every failure of its first request with these words.
const CONFIG_NOT_OPENED: &str = "unable to open config file";
/// How each kind of store says that the repository's `config` doesn't exist. Other errors have similar words, such as
/// that for an unknown access key, and must not be taken for an empty store.
const NO_CONFIG: &[&str] = &[
    // S3
    "the specified key does not exist",
    "the specified bucket does not exist",
    "bucket not found",
    // REST and rclone
    "<config/> does not exist",
    "<config/0000000000> does not exist",
    // SFTP
    "lstat: file does not exist",
    // Azure
    "the specified blob does not exist",
    "the specified container does not exist",
    // Google Cloud Storage, Swift, B2
    "storage: object doesn't exist",
    "conn.object: object not found",
    "b2_download_file_by_name: 404",
];
const FULL: &[&str] = &["no space left on device", "disk quota exceeded", "storagefull", "quotaexceeded"];
const UNREACHABLE: &[&str] = &[
    "dial tcp",
    "connection refused",
    "connection reset",
    "no such host",
    "no route to host",
    "network is unreachable",
    "timeout",
    "timed out",
    "x509:",
    "tls:",
    "server gave http response to https client",
    "stale file handle",
    "transport endpoint is not connected",
    "host is down",
    "503 service unavailable",
];
const READ_ONLY: &str = "read-only file system";
const REFUSED: &[&str] = &[
    "access denied",
    "accessdenied",
    "access key id you provided",
    "invalidaccesskeyid",
    "signature we calculated",
    "signaturedoesnotmatch",
    "forbidden",
];
const DAMAGED: &[&str] = &[
    "ciphertext verification failed",
    "hash does not match",
    "hash mismatch",
    "does not match id",
    "invalid data returned",
    "repository contains errors",
    "not found in index",
    "not found in repository",
    "unexpected eof",
    "invalid length",
    "unexpected length",
    "unexpected header",
    "unexpected content",
    "wrong length",
    "invalid header",
    "storage.reader",
    "load(<data",
    "load(<index",
    "load <",
    "pack file",
];

/// An error of restic since version 0.17 as JSON, with the option `--json`.
#[derive(Deserialize)]
struct JsonError {
    message: Option<String>,
    error: Option<Value>,
    #[serde(default)]
    item: String,
}

/// The lines that restic would print without `--json`.
pub(crate) fn plain_lines(lines: &[String]) -> Vec<String> {
    let plain = |line: &String| {
        let Ok(error) = serde_json::from_str::<JsonError>(line) else { return vec![line.clone()] };
        let of_item = error.error.as_ref().and_then(|error| error.get("message")?.as_str());
        match (error.message, of_item) {
            (Some(message), _) => message.lines().map(str::to_owned).collect(),
            (None, Some(message)) => vec![format!("{}: {message}", error.item)],
            (None, None) => vec![line.clone()],
        }
    };
    lines.iter().flat_map(plain).collect()
}

/// Whether restic repeats for minutes what can't succeed before a person acts.
pub(crate) fn is_futile(line: &str) -> bool {
    let line = line.to_lowercase();
    line.contains("retrying after")
        && (line.contains(READ_ONLY) || FULL.iter().any(|word| line.contains(word)))
}

/// `status` is `None` if restic was stopped. `hide` removes secrets from the cause. A secret may be one of restic's words.
pub(crate) fn classify(
    action: &'static str,
    repository: &Repository,
    status: Option<ExitStatus>,
    errors: &[String],
    hide: impl Fn(&str) -> String,
) -> DataError {
    let all = errors.join("\n").to_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| all.contains(word));
    let hidden: Vec<String> = errors.iter().map(|line| hide(line)).collect();
    let cause = cause(&hidden).unwrap_or_else(|| status.map(|status| status.to_string()).unwrap_or_default());
    let name = repository.to_text();
    let code = status.and_then(|status| status.code());
    if code == Some(WRONG_PASSWORD) || all.contains("wrong password or no key found") {
        DataError::WrongPassword { repository: name }
    } else if code == Some(LOCKED) || all.contains("already locked") {
        DataError::Locked { repository: name, cause }
    } else if has(FULL) {
        DataError::DiskFull { action, place: name.into(), cause }
    } else if all.contains(READ_ONLY) {
        DataError::ReadOnly { repository: name }
    } else if code == Some(NO_REPOSITORY) || says_no_config(&all) {
        DataError::NoRepository { repository: name }
    } else if has(UNREACHABLE) {
        DataError::Unreachable { repository: name, cause: cause.into() }
    } else if has(REFUSED) || is_denied(repository, errors) {
        DataError::Refused { repository: name, cause }
    } else if has(DAMAGED) {
        DataError::Damaged { repository: name, cause }
    } else {
        DataError::Failed { action, repository: name, cause }
    }
}

fn says_no_config(errors: &str) -> bool {
    errors
        .split_once(CONFIG_NOT_OPENED)
        .is_some_and(|(_, cause)| NO_CONFIG.iter().any(|answer| cause.contains(answer)))
}

/// Whether a file of the repository, and not of the data, can't be used.
fn is_denied(repository: &Repository, errors: &[String]) -> bool {
    let Repository::Directory { path, .. } = repository else { return false };
    let path = path.to_string_lossy();
    errors.iter().any(|line| line.contains("permission denied") && line.contains(&*path))
}

/// The line that says most, without restic's decoration.
fn cause(errors: &[String]) -> Option<String> {
    let is_text = |line: &&String| !line.is_empty() && !line.starts_with("Warning: ");
    let fatal = errors.iter().find(|line| line.starts_with("Fatal: ") && !line.contains("There were"));
    let line = fatal.or_else(|| errors.iter().find(is_text))?;
    let line = line.strip_prefix("Fatal: ").unwrap_or(line);
    Some(line.chars().take(CAUSE_CHARS).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt as _;

    fn message(code: i32, line: &str) -> String {
        let repository = Repository::Store("s3:http://store/web".into());
        let status = Some(ExitStatus::from_raw(code << 8));
        classify("writing to", &repository, status, &plain_lines(&[line.to_owned()]), |line| {
            line.replace("wrong", "***")
        })
        .to_string()
    }

    #[test]
    fn errors_in_json_are_shown_as_their_text() {
        let locked = r#"{"message_type":"exit_error","code":11,"message":"unable to create lock in backend: repository is already locked by PID 7 on a\nlock was created at 2026"}"#;
        let text = message(11, locked);
        assert!(text.contains("already locked by PID 7 on a; wait") && !text.contains('{'), "{text}");
        let fatal = r#"{"message_type":"exit_error","code":1,"message":"Fatal: something new"}"#;
        assert!(message(1, fatal).ends_with("web: something new"), "{}", message(1, fatal));
        let item =
            r#"{"message_type":"error","error":{"message":"disk quota exceeded"},"during":"x","item":"/f"}"#;
        assert!(message(1, item).contains("/f: disk quota exceeded"), "{}", message(1, item));
    }

    #[test]
    fn only_a_definite_answer_means_that_there_is_no_repository() {
        for (cause, expected) in [
            ("Stat: The specified key does not exist.", "doesn't exist yet"),
            ("<config/> does not exist", "doesn't exist yet"),
            ("Stat: The AWS Access Key Id you provided does not exist in our records.", "refuses access"),
            ("Stat: dial tcp: lookup store: host not found", "can't reach"),
            ("Stat: The account does not exist.", "restic failed"),
            ("Stat: open /run/token: no such file or directory", "restic failed"),
        ] {
            let text = message(1, &format!("Fatal: unable to open config file: {cause}"));
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn a_secret_is_hidden_although_it_is_a_word_of_restic() {
        assert!(message(1, "Fatal: wrong password or no key found").starts_with("the password of"));
        assert!(message(1, "Fatal: unknown key wrong").ends_with("unknown key ***"));
    }

    #[test]
    fn attempts_that_cant_succeed_are_ended() {
        let line =
            |cause: &str| format!("Save(<lock/5>) returned error, retrying after 5s: open /r: {cause}");
        assert!(is_futile(&line("read-only file system")) && is_futile(&line("no space left on device")));
        assert!(!is_futile(&line("connection refused")));
    }
}
