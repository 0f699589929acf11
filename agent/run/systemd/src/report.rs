//! The client's own output, which the guard stores as the log of the workload.

use std::{fmt::Display, io::Write as _};

/// Prints a line. Unlike `println`, it doesn't end the client if nothing reads its output any more.
pub(crate) fn line(text: impl Display) {
    let _unread = writeln!(std::io::stdout(), "{text}");
}
