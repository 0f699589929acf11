//! `cargo test --workspace` runs the same tests for every user on every machine. A test that needs root, another
//! program or a long time is ignored there with its reason, and runs with `-- --ignored`, as in `.ci/run`.
//!
//! Ordinary tests say so with `#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]`. This crate does the same
//! for test programs with `harness = false`, which find out at run time what is missing.

use libtest_mimic::{Arguments, Completion, Failed, Trial};

/// A test that `cargo test` leaves out unless it is asked for ignored tests.
///
/// `needs` completes the sentence "It needs …", for example "root and dockerd". `missing` says why this machine can't run
/// the test, if it can't. The test is then ignored with that reason, or fails if `CI` is `true`.
pub fn on_request(
    arguments: &Arguments,
    name: impl Into<String>,
    needs: &str,
    missing: impl FnOnce() -> Option<String> + Send + 'static,
    test: impl FnOnce() -> Result<(), Failed> + Send + 'static,
) -> Trial {
    if !is_requested(arguments) {
        let reason = format!("needs {needs}: run `.ci/run`, or add `-- --ignored`");
        return Trial::ignorable_test(name, move || Ok(Completion::ignored_with(reason)));
    }
    let run = move || match missing() {
        Some(reason) => cannot_run(reason, std::env::var("CI").is_ok_and(|ci| ci == "true")),
        None => test().map(|()| Completion::Completed),
    };
    Trial::ignorable_test(name, run).with_ignored_flag(true)
}

/// Whether the command line asks for the tests that are left out by default.
#[must_use]
pub fn is_requested(arguments: &Arguments) -> bool {
    arguments.ignored || arguments.include_ignored
}

/// CI promises that its tests have run, so it can't leave one out.
fn cannot_run(reason: String, in_ci: bool) -> Result<Completion, Failed> {
    if in_ci {
        return Err(format!("can't run here, which is a failure with CI=true: {reason}").into());
    }
    Ok(Completion::ignored_with(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_program_is_a_failure_only_in_ci() {
        let failed = cannot_run("restic isn't installed".into(), true).err().unwrap();
        assert!(failed.message().unwrap().ends_with("restic isn't installed"));
        assert!(matches!(cannot_run("restic isn't installed".into(), false), Ok(Completion::Ignored { .. })));
    }
}
