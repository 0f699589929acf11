//! The old guard's steps of a handover, up to the execution of the new program.

use super::{
    Descriptors, HandoverError, POLL_EVERY, Program, Record, TRIAL_PASSED,
    children::{is_closed, kill_child, try_reap},
    record::{SavedGuard, SavedRequests, SavedVolume},
    stand_in::StandIn,
};
use crate::guard::{Run, members::Member};
use cluster_core::instance::{Cause, Exit};
use std::{
    convert::Infallible,
    mem,
    os::fd::OwnedFd,
    thread,
    time::{Duration, Instant},
};

/// The least time that the lease must have left. A lease that is renewed on time has more, and a pause begins later.
const LEASE_ROOM: Duration = Duration::from_secs(1);
/// How long the start of the stand-in may take, and the trial. Orders to stop wait meanwhile.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

impl Run<'_> {
    /// Returns only if this guard keeps its program.
    pub(in crate::guard) fn hand_over_if_ordered(&mut self) {
        if mem::take(&mut self.signals.is_handover_ordered) && self.state.can_hand_over() {
            let Err(error) = self.hand_over();
            super::report("guard", &error);
        }
    }

    fn hand_over(&mut self) -> Result<Infallible, HandoverError> {
        if !self.only_runs() {
            return Err(HandoverError::Busy);
        }
        self.check_lease_room()?;
        let (stand_in, ready) = StandIn::start(&mut self.watch)?;
        let failure = self.change_program(&stand_in, &ready);
        self.relieve(stand_in);
        failure
    }

    /// Whether nothing is in progress that the record doesn't describe, and the init can answer.
    fn only_runs(&self) -> bool {
        let is_stopping = self.ending.is_some() || self.stop.is_some() || self.lease_term_sent;
        !is_stopping
            && self.tree.exit().is_none()
            && self.steps.are_idle()
            && self.real_time.is_none()
            && self.recorder.is_idle()
            && self.tree.init().and_then(Member::read).is_some_and(|init| !init.is_stopped)
    }

    fn check_lease_room(&mut self) -> Result<(), HandoverError> {
        let room = LEASE_ROOM.max(Duration::from_millis(self.spec.isolation_grace_ms));
        if self.watch.is_over() || self.watch.within_grace(room) {
            Err(HandoverError::ShortLease)
        } else {
            Ok(())
        }
    }

    fn change_program(&mut self, stand_in: &StandIn, ready: &OwnedFd) -> Result<Infallible, HandoverError> {
        self.await_step(|| is_closed(ready, Duration::ZERO).then_some(()))?;
        stand_in.arm_fuse()?;
        let program = self.watch.without_timer(self.dir, || Program::offered(self.dir))?;
        self.try_program(&program, stand_in)?;
        self.check_lease_room()?;
        let mut fds = Descriptors::default();
        let record = self.save(&program, stand_in, &mut fds);
        self.watch.without_timer(self.dir, || program.execute(&record, fds))
    }

    fn try_program(&mut self, program: &Program, stand_in: &StandIn) -> Result<(), HandoverError> {
        let trial = program.start_trial(&self.save(program, stand_in, &mut Descriptors::default()))?;
        match self.await_step(|| try_reap(trial)) {
            Ok(exit) if exit == Exit::Code(TRIAL_PASSED.into()) => Ok(()),
            Ok(_) => Err(HandoverError::TrialFailed),
            Err(error) => {
                kill_child(trial);
                Err(error)
            }
        }
    }

    /// Waits for a result, and passes output on meanwhile. Gives up early enough for a pause.
    fn await_step<T>(&mut self, result: impl Fn() -> Option<T>) -> Result<T, HandoverError> {
        let give_up = Instant::now() + STEP_TIMEOUT;
        while Instant::now() < give_up {
            self.check_lease_room()?;
            if let Some(result) = result() {
                return Ok(result);
            }
            self.output.drain();
            thread::sleep(POLL_EVERY);
        }
        Err(HandoverError::Timeout)
    }

    /// Dismisses the stand-in if this guard's timer is armed. Otherwise both kill the workload.
    pub(super) fn relieve(&mut self, stand_in: StandIn) {
        if self.watch.is_over() {
            self.ending = Some(Cause::Deadline);
            drop(stand_in);
            self.tree.kill();
        } else {
            stand_in.dismiss();
        }
    }

    fn save(&self, program: &Program, stand_in: &StandIn, fds: &mut Descriptors) -> Record {
        let volume = self.watch.volumes.first();
        let further = self.watch.volumes.iter().skip(1).map(|volume| SavedVolume {
            server: fds.pass(&volume.server),
            io_process: volume.io_process.as_ref().map(|link| fds.pass(link)),
        });
        let further_volumes = further.collect();
        Record::Guard(Box::new(SavedGuard {
            program: program.clone(),
            state: self.state.clone(),
            plan: self.plan.clone(),
            epoch: self.watch.epoch(),
            stop_method: self.signals.stop_method,
            stop_timeout: self.signals.stop_timeout,
            memory_kills: self.memory_kills.clone(),
            tree: self.tree.save(fds),
            output: self.output.save(fds),
            stand_in: stand_in.save(fds),
            recorder: fds.pass(self.recorder.link()),
            reaper: self.tree.outside.as_ref().map(|outside| fds.pass(outside.link())),
            volume: volume.map(|volume| fds.pass(&volume.server)),
            volume_io: volume.and_then(|volume| volume.io_process.as_ref()).map(|link| fds.pass(link)),
            further_volumes,
            requests: self.requests.as_ref().map(|requests| SavedRequests {
                own: fds.pass(&requests.own_fd()),
                workload: fds.pass(&requests.workload_fd()),
            }),
        }))
    }
}
