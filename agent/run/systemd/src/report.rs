//! The client's own output, which the guard stores as the log of the workload.

use crate::Settings;
use cluster_core::text::Text;
use std::{fmt::Display, io::Write as _};

/// Prints a line. Unlike `println`, it doesn't end the client if nothing reads its output any more.
pub(crate) fn line(text: impl Display) {
    let _unread = writeln!(std::io::stdout(), "{text}");
}

/// Writes the last line, which the agent quotes as the reason of the exit.
pub(crate) fn result(settings: &Settings, text: &Text) {
    settings.files.iter().for_each(|files| files.write_message(text));
    line(text);
}
