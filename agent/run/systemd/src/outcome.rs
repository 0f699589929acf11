//! What the end of a unit means: an exit code for the guard, and a sentence for the log.

use cluster_core::text::{Text, catalogue::starts};

/// What systemd reports of a unit that has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct End {
    /// The result of the job that started the unit, if it is known.
    pub(crate) job: Option<String>,
    /// The unit's `Result`.
    pub(crate) result: String,
    /// False if a condition kept the unit from starting.
    pub(crate) conditions_met: bool,
    /// `CLD_EXITED` and others of waitid(2).
    pub(crate) code: i32,
    pub(crate) status: i32,
}

/// `CLD_EXITED`: the main process has ended by itself, with an exit code.
const EXITED: i32 = 1;
const FAILURE: u8 = 1;

impl End {
    /// systemd decides what counts as success, as the unit can list more exit codes than 0 (`SuccessExitStatus=`).
    pub(crate) fn exit_code(&self) -> u8 {
        if !self.has_run() {
            return FAILURE;
        }
        match self.result.as_str() {
            "success" => 0,
            "exit-code" if self.code == EXITED => {
                u8::try_from(self.status).ok().filter(|code| *code != 0).unwrap_or(FAILURE)
            }
            // As shells do it: 137 for SIGKILL.
            "signal" | "core-dump" | "oom-kill" if self.code != EXITED && self.status > 0 => {
                u8::try_from(128 + self.status).unwrap_or(FAILURE)
            }
            _ => FAILURE,
        }
    }

    pub(crate) fn describe(&self, unit: &str) -> Text {
        let job = self.job.as_deref().unwrap_or_default();
        match (self.result.as_str(), self.exit_code()) {
            _ if !self.conditions_met => starts::UNIT_CONDITION.with(&[&unit]),
            _ if !self.has_run() => starts::UNIT_JOB_FAILED.with(&[&unit, &job]),
            ("success", _) => starts::UNIT_STOPPED.with(&[&unit]),
            ("exit-code", code) if self.code == EXITED && self.status != 0 => {
                starts::UNIT_EXITED.with(&[&unit, &code])
            }
            ("signal" | "core-dump", _) if self.code != EXITED && self.status != 0 => {
                starts::UNIT_KILLED.with(&[&unit, &self.result, &self.status])
            }
            ("start-limit-hit", _) => starts::UNIT_START_LIMIT.with(&[&unit]),
            _ => starts::UNIT_FAILED.with(&[&unit, &self.result]),
        }
    }

    /// Whether the main process of the unit has run, and not just a command before it.
    pub(crate) const fn main_process_ran(&self) -> bool {
        self.code != 0
    }

    /// A failed job is no proof: the job of a unit that fails while it starts fails as well.
    fn has_run(&self) -> bool {
        let refused = self.job.as_deref().is_some_and(|job| !matches!(job, "done" | "failed" | "timeout"));
        self.conditions_met && !(refused && self.result == "success")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(result: &str, code: i32, status: i32) -> End {
        End { job: Some("done".into()), result: result.into(), conditions_met: true, code, status }
    }

    #[test]
    fn an_end_has_an_exit_code_and_a_reason() {
        let refused = |job: &str| End { job: Some(job.into()), ..end("success", 0, 0) };
        for (end, code, reason) in [
            (end("success", 1, 0), 0, "has ended"),
            (end("success", 1, 143), 0, "has ended"),
            (end("success", 2, 15), 0, "has ended"),
            (end("exit-code", 1, 3), 3, "exit code 3"),
            // A command before the start has failed.
            (end("exit-code", 0, 0), 1, "exit-code"),
            (end("signal", 2, 9), 137, "signal 9"),
            (end("oom-kill", 2, 9), 137, "oom-kill"),
            (end("timeout", 2, 15), 1, "timeout"),
            (end("start-limit-hit", 1, 0), 1, "reset-failed"),
            (refused("dependency"), 1, "dependency"),
            (refused("canceled"), 1, "canceled"),
            (End { conditions_met: false, ..end("success", 0, 0) }, 1, "conditions"),
        ] {
            assert_eq!(end.exit_code(), code, "{end:?}");
            assert!(end.describe("x.service").contains(reason), "{}", end.describe("x.service"));
        }
    }
}
