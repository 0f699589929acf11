//! Changes a running guard and its companions to the installed program, while the workload keeps running.
//!
//! Each process writes a `record`, and executes the new `program`. The guard's steps are in `leave` and `resume`, and a
//! `stand_in` enforces the lease between them. `docs/internals/adr/0023-handover.md` has the argument.

pub(super) mod children;
pub(super) mod init;
mod leave;
mod program;
mod record;
mod resume;
mod stand_in;

pub(super) use program::Program;
pub use program::{offer, starts};
pub(super) use record::{Descriptors, Fd, Record};

use super::{GuardError, reaper, recorder};
use std::{env, io, path::Path, process::ExitCode, time::Duration};

/// The queued signal by which an agent orders a handover to the program that it has named by `offer`.
pub const ORDER: i32 = 37;
/// Holds the descriptor of the record.
const RECORD_VARIABLE: &str = "HOLDFAST_HANDOVER";
/// Is set if the program must only show that it could take over.
const TRIAL_VARIABLE: &str = "HOLDFAST_HANDOVER_TRIAL";
/// The exit code of a successful trial. Not zero, so that an unrelated program doesn't pass.
const TRIAL_PASSED: u8 = 73;
/// How often a process checks whether another one has finished its step.
const POLL_EVERY: Duration = Duration::from_millis(2);

#[derive(Debug, thiserror::Error)]
pub(super) enum HandoverError {
    #[error("the instance is starting or stopping")]
    Busy,
    #[error("the lease has too little time left")]
    ShortLease,
    #[error("the stand-in didn't start")]
    NoStandIn,
    #[error("the new program failed its trial")]
    TrialFailed,
    #[error("the new program didn't start in time")]
    Timeout,
    #[error("the program was replaced again after its trial")]
    ProgramChanged,
    #[error("the handover has format {0}, this program knows up to {known}", known = record::VERSION)]
    TooNew(u32),
    #[error("the handover's record is invalid: {0}")]
    Format(#[from] serde_json::Error),
    #[error(transparent)]
    Groups(#[from] crate::outside::OutsideError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Whether this process was started by a handover or its trial, and not for a new instance.
pub(super) fn is_in_progress() -> bool {
    [RECORD_VARIABLE, TRIAL_VARIABLE].iter().any(|name| env::var_os(name).is_some())
}

/// Continues the work of the program that this process ran before.
pub(super) fn take_over(state_file: &Path) -> Result<ExitCode, GuardError> {
    let dir = state_file.parent().ok_or(GuardError::Argument)?;
    let record = Record::inherited()?;
    if env::var_os(TRIAL_VARIABLE).is_some() {
        if let Some(Record::Guard(saved)) = record {
            resume::check(dir, &saved)?;
        }
        return Ok(ExitCode::from(TRIAL_PASSED));
    }
    match record.ok_or(GuardError::Argument)? {
        Record::Guard(saved) => resume::run(dir, *saved)?,
        Record::Recorder(saved) => recorder::resume(dir, *saved),
        Record::Reaper(saved) => reaper::resume(dir, *saved),
        Record::Init => init::resume(),
    }
    Ok(ExitCode::SUCCESS)
}

/// Notes on standard error why `process` keeps its program.
pub(super) fn report(process: &str, error: &HandoverError) {
    use io::Write as _;
    let _ignored = writeln!(io::stderr(), "holdfast guard: the {process} keeps its program: {error}");
}
