//! Writes messages to the agent's standard error.

use super::file::blocking;
use crate::{
    SendError, body,
    channel_type::{Attempt, ChannelType, Sender},
    message::Message,
};
use cluster_core::time::WallTime;
use futures::{FutureExt as _, future::BoxFuture};
use std::io::{self, Write as _};

pub const TYPE: ChannelType = ChannelType::for_programs("console", &[], |_| Ok(Box::new(Console)));

#[derive(Clone, Debug)]
struct Console;

impl Sender for Console {
    fn target(&self) -> String {
        "the console".to_owned()
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        write(lines(attempt.message)).boxed()
    }

    fn preview_text(&self, message: &Message) -> Result<String, SendError> {
        Ok(lines(message))
    }

    fn preview_body(&self, _message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(None)
    }
}

fn lines(message: &Message) -> String {
    message.notices.iter().map(|notice| body::line(notice, &message.zone)).collect::<Vec<_>>().join("\n")
}

async fn write(lines: String) -> Result<String, SendError> {
    match blocking(move || writeln!(io::stderr().lock(), "{lines}")).await {
        Ok(()) => Ok("written".to_owned()),
        Err(cause) => Err(SendError::temporary(format!("the agent's standard error: {cause}"))),
    }
}
