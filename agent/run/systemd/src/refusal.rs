//! Whether a refusal of `holdfast unit-may-start` stops the start of a unit, given the unit's other settings.
//!
//! systemd applies `SuccessExitStatus=` to `ExecCondition=` and `ExecStartPre=`, too.

use crate::MAY_START_COMMAND;

/// The exit code of a refusal, unless the drop-in names another one. Units hardly ever list it: it is above the codes
/// that shells use for signals, and below systemd's own.
pub(crate) const USUAL_CODE: u8 = 199;
/// systemd's exit code if it can't execute a program.
const EXEC_FAILED: i32 = 203;
const SIGKILL: i32 = 9;

/// `SuccessExitStatus=` of a unit.
#[derive(Clone, Debug, Default)]
pub(crate) struct SuccessStatus {
    pub(crate) codes: Vec<i32>,
    pub(crate) signals: Vec<i32>,
}

/// An `ExecCondition=` or `ExecStartPre=` of a unit.
#[derive(Clone, Debug)]
pub(crate) struct StartCommand {
    /// The first one is the program.
    pub(crate) arguments: Vec<String>,
    /// The command has the prefix "-".
    pub(crate) ignores_failure: bool,
}

/// A setting with which a unit can start without a lease.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Bypass {
    #[error("SuccessExitStatus= lists all exit codes from 1 to {USUAL_CODE}: remove {USUAL_CODE}")]
    AllCodes,
    #[error(
        "SuccessExitStatus= lists {EXEC_FAILED} (EXEC), so the check of the lease passes if holdfast can't be run: \
         remove {EXEC_FAILED}"
    )]
    MissingProgram,
    #[error(
        "SuccessExitStatus= lists SIGKILL, so a start goes on after it was killed at the end of a lease: remove SIGKILL"
    )]
    Killed,
    #[error(
        "the failure of \"{0}\" is ignored and no check of the lease follows it, so a start goes on after it was killed \
         at the end of a lease: remove its \"-\", or set ExecStartPre= only in files whose names come before \
         50-holdfast.conf"
    )]
    IgnoredFailure(String),
}

/// The exit code that this argument of `holdfast unit-may-start` names. Drop-ins of older versions have no argument.
pub(crate) fn code_in(argument: Option<&str>) -> u8 {
    // 0 would permit the start, and 255 would count the unit as failed.
    argument
        .and_then(|code| code.parse().ok())
        .filter(|code| (1..u8::MAX).contains(code))
        .unwrap_or(USUAL_CODE)
}

impl SuccessStatus {
    /// An exit code that isn't a success.
    pub(crate) fn refusal_code(&self) -> Option<u8> {
        (1..=USUAL_CODE).rev().find(|code| !self.lists(*code))
    }

    fn lists(&self, code: u8) -> bool {
        self.codes.contains(&i32::from(code))
    }

    /// Whether the command checks the lease, and its refusal stops the start.
    pub(crate) fn obeys(&self, command: &StartCommand) -> bool {
        // In a sandbox, the dynamic loader and its option come first.
        let is_loader = command.arguments.get(1).is_some_and(|word| word == "--library-path");
        let skipped = if is_loader { 3 } else { 0 };
        let argument = |at: usize| command.arguments.get(skipped + at).map(String::as_str);
        argument(1) == Some(MAY_START_COMMAND)
            && !command.ignores_failure
            && !self.lists(code_in(argument(3)))
    }

    /// `commands`: all that run before the unit's main process, in their order.
    pub(crate) fn find_bypass(&self, commands: &[StartCommand]) -> Option<Bypass> {
        if self.refusal_code().is_none() {
            return Some(Bypass::AllCodes);
        }
        if self.codes.contains(&EXEC_FAILED) {
            return Some(Bypass::MissingProgram);
        }
        if self.signals.contains(&SIGKILL) {
            return Some(Bypass::Killed);
        }
        let mut after_last_check = commands.iter().rev().take_while(|command| !self.obeys(command));
        let ignored = after_last_check.find(|command| command.ignores_failure)?;
        Some(Bypass::IgnoredFailure(ignored.arguments.join(" ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECK: &str = "holdfast unit-may-start db.service 199";

    fn codes(codes: impl IntoIterator<Item = i32>) -> SuccessStatus {
        SuccessStatus { codes: codes.into_iter().collect(), signals: Vec::new() }
    }

    fn command(line: &str) -> StartCommand {
        let arguments = line.trim_start_matches('-').split(' ').map(str::to_owned).collect();
        StartCommand { arguments, ignores_failure: line.starts_with('-') }
    }

    #[test]
    fn the_code_of_a_refusal_is_not_a_success() {
        assert_eq!(codes([]).refusal_code(), Some(199));
        assert_eq!(codes([1, 143]).refusal_code(), Some(199));
        assert_eq!(codes([198, 199]).refusal_code(), Some(197));
        assert_eq!(codes(2..=255).refusal_code(), Some(1));
        assert_eq!(codes(1..=199).refusal_code(), None);
    }

    #[test]
    fn no_argument_turns_a_refusal_into_a_permission() {
        assert_eq!([Some("1"), Some("197"), Some("254")].map(code_in), [1, 197, 254]);
        assert_eq!([None, Some(""), Some("0"), Some("255"), Some("256"), Some("x")].map(code_in), [199; 6]);
    }

    #[test]
    fn a_check_counts_only_if_its_refusal_stops_the_start() {
        assert!(codes([1]).obeys(&command(CHECK)));
        assert!(codes([1]).obeys(&command("holdfast unit-may-start db.service")));
        assert!(codes([1]).obeys(&command(&format!("ld.so --library-path /lib {CHECK}"))));
        assert!(!codes([199]).obeys(&command(CHECK)));
        assert!(!codes([]).obeys(&command(&format!("-{CHECK}"))));
        assert!(!codes([]).obeys(&command("true")));
    }

    #[test]
    fn settings_that_let_a_refused_start_go_on_are_found() {
        let checks = [CHECK, CHECK].map(command);
        assert_eq!(SuccessStatus { codes: vec![1, 143], signals: vec![15] }.find_bypass(&checks), None);
        assert_eq!(codes(1..=199).find_bypass(&checks), Some(Bypass::AllCodes));
        assert_eq!(codes([203]).find_bypass(&checks), Some(Bypass::MissingProgram));
        assert_eq!(
            SuccessStatus { codes: vec![], signals: vec![9] }.find_bypass(&checks),
            Some(Bypass::Killed)
        );

        let bypass = |lines: [&str; 3]| codes([]).find_bypass(&lines.map(command));
        assert_eq!(bypass([CHECK, "-sleep 9", CHECK]), None);
        assert_eq!(bypass([CHECK, CHECK, "sleep 9"]), None, "the start fails if this command is killed");
        let ignored = Some(Bypass::IgnoredFailure("sleep 9".into()));
        assert_eq!(bypass([CHECK, CHECK, "-sleep 9"]), ignored);
        assert_eq!(bypass([CHECK, "-sleep 9", "true"]), ignored);
    }
}
