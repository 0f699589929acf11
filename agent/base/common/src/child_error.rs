//! How a command that the agent runs as a child process passes on the ids of its error.
//!
//! The child prints the sentence as it would for a person. If the agent has set [`VARIABLE`], the child first prints a line
//! of JSON with the ids to its standard output.

use cluster_core::text::{Text, WithIds};
use std::io::Write as _;

pub const VARIABLE: &str = "HOLDFAST_ERROR_IDS";

pub fn print_ids(error: &Text) {
    if std::env::var_os(VARIABLE).is_some() {
        let line = serde_json::to_string(&WithIds(error.clone())).expect("strings always become JSON");
        let _unread = writeln!(std::io::stdout(), "{line}");
    }
}

/// The child's error, with the ids from its standard output.
#[must_use]
pub fn with_ids(sentence: &str, output: &str) -> Text {
    let mut error = Text::from(sentence);
    for printed in output.lines().filter_map(|line| serde_json::from_str::<WithIds>(line).ok()) {
        printed.restore(&mut error);
    }
    error
}
