//! Appends messages to a file on this host.

use crate::{
    SendError, body,
    channel_type::{Attempt, ChannelType, Sender},
    message::Message,
    settings::{FILE_PATH, Field, Shape, written},
};
use cluster_core::{any_error::AnyError, text::catalogue::delivery, time::WallTime};
use futures::{FutureExt as _, future::BoxFuture};
use std::{
    fs::OpenOptions,
    io::{self, Write as _},
};

pub const TYPE: ChannelType = ChannelType::for_programs(
    "file",
    &[Field::required("path", Shape::Text, "\"/…\"").checked(|setting| match written(setting) {
        Some(path) if !path.starts_with('/') => Err(AnyError::msg(FILE_PATH)),
        _ => Ok(()),
    })],
    |settings| Ok(Box::new(File { path: settings.required("path") })),
);

#[derive(Clone, Debug)]
struct File {
    path: String,
}

impl Sender for File {
    fn target(&self) -> String {
        self.path.clone()
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        append(self.path.clone(), body::to_json(attempt.message)).boxed()
    }

    fn preview_body(&self, message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(Some(body::to_json(message)))
    }
}

/// Appends one line to the file and waits for its fsync.
///
/// # Errors
/// The file can't be written.
pub async fn append(path: String, body: String) -> Result<String, SendError> {
    let target = path.clone();
    let write = move || {
        let mut file = OpenOptions::new().create(true).append(true).open(&target)?;
        // A single write, so that the lines of two writers don't mix.
        file.write_all(format!("{body}\n").as_bytes())?;
        file.sync_data()
    };
    match blocking(write).await {
        Ok(()) => Ok(format!("appended to {path}")),
        Err(cause) => Err(SendError::temporary(delivery::CANNOT_APPEND.with(&[&path, &cause]))),
    }
}

pub async fn blocking(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_gets_a_line_for_each_notice() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("alerts.jsonl").display().to_string();
        append(path.clone(), "{\"a\":1}".into()).await.unwrap();
        append(path.clone(), "{\"a\":2}".into()).await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "{\"a\":1}\n{\"a\":2}\n");
        let refused = append("/no/such/folder/x".into(), String::new()).await.unwrap_err();
        assert!(refused.retry && refused.reason.contains("/no/such/folder/x"), "{refused}");
    }
}
