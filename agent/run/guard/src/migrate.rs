//! Reads the files that guards and keepers of earlier releases have left in the guards' directory.

use crate::state::Phase;
use cluster_core::text::Text;
use serde_json::Value;

/// Adds what the state `file` of an instance that has ended has in an older form.
pub fn complete_end(phase: &mut Phase, file: &[u8]) {
    let Phase::Ended { last_lines, reason: None, .. } = phase else { return };
    if last_lines.is_empty() {
        last_lines.extend(single_last_line(file));
    }
}

fn single_last_line(file: &[u8]) -> Option<Text> {
    let state: Value = serde_json::from_slice(file).ok()?;
    Some(state.pointer("/phase/ended/last_line")?.as_str()?.to_owned().into())
}

/// Keepers up to 0.4 renamed a deadline page on the disk to `page-EPOCH.disk`.
pub fn without_page_suffix(name: &str) -> &str {
    name.strip_suffix(".disk").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        spec::tests::example,
        state::{self, State},
    };
    use cluster_core::{
        instance::{Cause, Exit, Outcome},
        time::WallTime,
    };

    #[test]
    fn a_single_last_line_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let outcome = Outcome::Ran { exit: Exit::Code(3), cause: Cause::Exited };
        let ended = |lines| Phase::ended(outcome.clone(), WallTime(5), lines);
        let state = State { phase: ended(Vec::new()), ..State::starting(example()) };
        let mut file = serde_json::to_value(&state).unwrap();
        file["phase"]["ended"]["last_line"] = "out of disk".into();
        std::fs::write(state::path(dir.path(), state.spec.instance), file.to_string()).unwrap();
        let read = State::read(dir.path(), state.spec.instance).unwrap();
        assert_eq!(read.phase, ended(vec!["out of disk".into()]));
    }
}
