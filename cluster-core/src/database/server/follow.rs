//! Makes a server a standby: with its data as it is, after a rewind, or with a new copy.

use super::{Engine, Following, Keep, Outcome, Pause, Position, Progress, RoleError, Step, Transfer};
use crate::{
    database::duty::{Duty, Source, Way},
    ids::{CopyId, Generation},
    ledger::{Loss, ServerState},
};
use core::time::Duration;

/// The pause after a transfer that has failed.
const COPY_AGAIN: Duration = Duration::from_secs(10);
const REWIND_AGAIN: Duration = Duration::from_secs(3);
/// A new copy is made after this many rewinds that began and failed. Refused connections don't count.
pub(super) const REWIND_ATTEMPTS: u32 = 3;
/// Each report is an entry of the ledger.
const PERCENT_STEP: u32 = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    running: Option<Running>,
    pub failure: Option<Failure>,
    failed_rewinds: u32,
    /// The copy that the ledger has admitted during this run.
    admitted: Option<CopyId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Running {
    transfer: Transfer,
    generation: Generation,
    /// The operator's order that it carries out.
    order: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Failure {
    pause: Pause,
    retry_after: Duration,
    cause: String,
}

impl Follower {
    pub const fn is_transferring(&self) -> bool {
        self.running.is_some()
    }

    fn note_failure(&mut self, transfer: Transfer, cause: &impl ToString) {
        let retry_after = if matches!(transfer, Transfer::Copy(_)) { COPY_AGAIN } else { REWIND_AGAIN };
        self.failure = Some(Failure { pause: Pause::default(), retry_after, cause: cause.to_string() });
    }
}

impl<E: Engine> Step<'_, E> {
    pub(super) fn follow(&mut self, source: &Source) -> Outcome<ServerState, E> {
        assert!(
            source.generation > self.role.ended,
            "a server never follows a generation whose end it has reported"
        );
        if source.rebuild != 0 && source.rebuild != self.role.report.rebuilt {
            return self.begin(Transfer::Copy(self.keep_for_rebuild(source)), source);
        }
        match source.way_from(self.engine.data()) {
            Way::Follow => {}
            // Nothing is known of what the data has.
            Way::Copy => return self.begin(Transfer::Copy(Keep::ForGood), source),
            Way::FollowUpTo(fork, loss) => match self.engine.hold()? {
                Some(Position::Exactly(end)) if end <= fork => self.engine.mark(source.generation)?,
                Some(end) => return self.roll_back(fork, end, loss, source),
                None => {
                    self.is_changing = true;
                    return Ok(ServerState::Starting);
                }
            },
        }
        self.stream(source)
    }

    fn keep_for_rebuild(&self, source: &Source) -> Keep {
        match source.way_from(self.engine.data()) {
            Way::Follow | Way::FollowUpTo(_, Loss::Nothing) => Keep::ForNow,
            Way::FollowUpTo(..) | Way::Copy => Keep::ForGood,
        }
    }

    fn stream(&mut self, source: &Source) -> Outcome<ServerState, E> {
        let copy = self.engine.copy();
        let was_admitted = copy.is_some() && copy == self.role.follower.admitted;
        if !was_admitted && !source.admission.admits(copy) {
            self.engine.stand_by()?;
            return Ok(ServerState::Starting);
        }
        self.role.follower.admitted = copy;
        let following = self.engine.follow(source)?;
        let streams = following == Following::Streams;
        self.is_changing = !streams;
        match following {
            Following::Starts => Ok(ServerState::Starting),
            Following::Lost => self.begin(Transfer::Copy(Keep::ForNow), source),
            Following::Connects | Following::Streams => {
                Ok(ServerState::Follows { generation: source.generation, streams })
            }
        }
    }

    fn roll_back(
        &mut self,
        fork: u64,
        end: Position,
        loss: Loss,
        source: &Source,
    ) -> Outcome<ServerState, E> {
        let keep = if loss == Loss::Nothing { Keep::ForNow } else { Keep::ForGood };
        if loss == Loss::Accepted || self.role.follower.failed_rewinds >= REWIND_ATTEMPTS {
            self.begin(Transfer::Copy(keep), source)
        } else if source.can_rewind {
            self.begin(Transfer::Rewind { fork, end, keep }, source)
        } else {
            Ok(ServerState::Rewinds)
        }
    }

    fn begin(&mut self, transfer: Transfer, source: &Source) -> Outcome<ServerState, E> {
        if let Some(failure) = &mut self.role.follower.failure
            && !failure.pause.has_lasted(self.now, failure.retry_after)
        {
            return Err(RoleError::Earlier(failure.cause.clone()));
        }
        self.engine
            .begin(transfer, source)
            .inspect_err(|error| self.role.follower.note_failure(transfer, error))?;
        self.role.follower.running =
            Some(Running { transfer, generation: source.generation, order: source.rebuild });
        self.continue_transfer()
    }

    pub(super) fn continue_transfer(&mut self) -> Outcome<ServerState, E> {
        let Some(Running { transfer, order, .. }) = self.role.follower.running else {
            return Ok(ServerState::Starting);
        };
        let is_copy = matches!(transfer, Transfer::Copy(_));
        match self.engine.progress() {
            Progress::Percent(percent) if is_copy => {
                Ok(ServerState::Copies { percent: percent - percent % PERCENT_STEP })
            }
            Progress::Percent(_) => Ok(ServerState::Rewinds),
            Progress::Done => {
                if is_copy {
                    self.role.report.rebuilt = order;
                }
                self.role.follower = Follower::default();
                self.is_changing = true;
                Ok(ServerState::Starting)
            }
            Progress::Failed(error) => {
                self.role.follower.running = None;
                self.role.follower.failed_rewinds += u32::from(!is_copy);
                self.role.follower.note_failure(transfer, &error);
                Err(error.into())
            }
        }
    }

    /// Cancels a copy from a server that is no longer the primary. A cancelled rewind would leave no usable data.
    pub(super) fn cancel_needless_copy(&mut self, duty: &Duty) {
        let Some(Running { transfer: Transfer::Copy(_), generation, .. }) = self.role.follower.running else {
            return;
        };
        if !matches!(duty, Duty::Follow(source) if source.generation == generation) {
            self.role.follower.running = None;
            self.engine.cancel();
        }
    }
}
