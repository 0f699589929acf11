//! The order of a role's steps, with a database that only notes them.

use super::*;
use crate::{
    database::copies::Admission,
    ids::CopyId,
    ledger::{DataMark, Fork, Leading, Loss},
};
use std::{cell::RefCell, io};

/// The guard refuses this lease.
const EXPIRED: LeaseEpoch = LeaseEpoch(13);

struct Noting {
    notes: RefCell<Vec<String>>,
    generation: Generation,
    position: u64,
    rewinds: bool,
    transfer: Option<(Transfer, Generation)>,
}

impl Noting {
    fn note(&self, text: impl Into<String>) {
        self.notes.borrow_mut().push(text.into());
    }
}

impl Engine for Noting {
    type Error = io::Error;

    fn say(&self, _: &str) {}

    fn watch_lease(&mut self, epoch: LeaseEpoch) -> io::Result<bool> {
        self.note(format!("lease {}", epoch.0));
        Ok(epoch != EXPIRED)
    }

    fn data(&self) -> Option<DataMark> {
        Some(DataMark { system: 1, generation: self.generation })
    }

    fn mark(&mut self, generation: Generation) -> io::Result<()> {
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.note(format!("mark {generation}"));
        }
        Ok(())
    }

    fn create(&mut self) -> io::Result<bool> {
        Err(io::Error::other("it has data"))
    }

    fn stand_by(&mut self) -> io::Result<Availability> {
        self.note("stand by");
        Ok(Availability::Answers)
    }

    fn hold(&mut self) -> io::Result<Option<Position>> {
        self.note("hold");
        Ok(Some(Position::Exactly(self.position)))
    }

    fn restore(&mut self, _order: u64) -> io::Result<()> {
        self.note("restore");
        Ok(())
    }

    fn follow(&mut self, _: &Source) -> io::Result<Following> {
        self.note("follow");
        Ok(Following::Streams)
    }

    fn lead(&mut self, _: &Lead) -> io::Result<Option<Leading>> {
        self.note("lead");
        Ok(Some(Leading::default()))
    }

    fn watch(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn copy(&self) -> Option<CopyId> {
        Some(CopyId(1))
    }

    fn stop(&mut self) -> Option<u64> {
        self.note("stop");
        Some(self.position)
    }

    fn begin(&mut self, transfer: Transfer, source: &Source) -> io::Result<()> {
        self.note(format!("{transfer:?}"));
        self.transfer = Some((transfer, source.generation));
        Ok(())
    }

    fn progress(&mut self) -> Progress<io::Error> {
        match self.transfer.take().unwrap() {
            (Transfer::Rewind { .. }, _) if !self.rewinds => {
                return Progress::Failed(io::Error::other("no rewind required"));
            }
            (_, generation) => self.generation = generation,
        }
        Progress::Done
    }

    fn cancel(&mut self) {}

    fn condition(&self) -> Condition {
        Condition::default()
    }
}

struct Server {
    own: Role,
    engine: Noting,
    duty: Duty,
}

impl Server {
    fn step(&mut self) -> Outcome<Pace, Noting> {
        self.own.step(Instant::ZERO, &self.duty, &mut self.engine)
    }
}

fn server(generation: u64, position: u64) -> Server {
    let engine = Noting {
        notes: RefCell::default(),
        generation: Generation(generation),
        position,
        rewinds: true,
        transfer: None,
    };
    Server { own: Role::default(), engine, duty: Duty::Wait }
}

/// What the server does in one step with this duty.
fn does(role: &mut Server, duty: Duty) -> String {
    if !role.own.is_outdated(&duty) {
        role.own.note_orders(&Orders::preview(Default::default(), 1), None, Some((5, Ok(()))));
        role.duty = duty;
    }
    role.step().unwrap();
    role.engine.notes.take().join(", ")
}

fn lead(generation: u64, epoch: LeaseEpoch) -> Duty {
    Duty::Lead(Lead {
        generation: Generation(generation),
        epoch,
        may_create: false,
        round: 0,
        confirmer: None,
        prepares_switch: false,
        restores: None,
        may_lack_commits: false,
        archive: Default::default(),
    })
}

/// The primary of generation 8, which went on from position 100 of generation 5.
fn follow(loss: Loss) -> Duty {
    let forks = vec![Fork { generation: Generation(5), position: 100, loss }];
    Duty::Follow(Source {
        admission: Admission::Only(CopyId(1)),
        generation: Generation(8),
        system: 1,
        address: String::new(),
        port: 1,
        can_rewind: true,
        forks,
        rebuild: 0,
        tls: Default::default(),
    })
}

#[test]
fn the_lease_is_watched_from_before_the_promotion_until_after_the_stop() {
    let mut role = server(5, 100);
    assert_eq!(does(&mut role, Duty::Wait), "stand by", "a server starts as a standby");
    assert_eq!(does(&mut role, lead(8, EXPIRED)), "lease 13");
    assert_eq!(does(&mut role, lead(9, LeaseEpoch(7))), "lease 7, mark 9, lead");
    assert_eq!(does(&mut role, Duty::StepDown { generation: Generation(9) }), "stop, lease 0");
    assert_eq!(
        role.own.report.state,
        ServerState::SteppedDown { generation: Generation(9), stopped_at: Some(100) }
    );
}

#[test]
fn an_old_order_neither_revives_a_generation_nor_ends_a_newer_one() {
    let mut role = server(8, 100);
    assert_eq!(does(&mut role, Duty::Hold { after: Generation(8) }), "hold");
    assert_eq!(does(&mut role, follow(Loss::Nothing)), "hold");
    assert_eq!(does(&mut role, lead(8, LeaseEpoch(7))), "hold");
    does(&mut role, lead(9, LeaseEpoch(7)));
    assert_eq!(does(&mut role, Duty::Hold { after: Generation(8) }), "lead");
}

#[test]
fn records_beyond_the_fork_are_taken_back_and_kept_if_they_may_have_been_confirmed() {
    assert_eq!(does(&mut server(5, 100), follow(Loss::Nothing)), "hold, mark 8, follow");
    assert_eq!(
        does(&mut server(5, 101), follow(Loss::Nothing)),
        "hold, Rewind { fork: 100, end: Exactly(101), keep: ForNow }"
    );
    assert_eq!(
        does(&mut server(5, 101), follow(Loss::Seconds)),
        "hold, Rewind { fork: 100, end: Exactly(101), keep: ForGood }"
    );
    assert_eq!(does(&mut server(5, 101), follow(Loss::Accepted)), "hold, Copy(ForGood)");
    assert_eq!(does(&mut server(6, 50), follow(Loss::Nothing)), "Copy(ForGood)", "it is of another branch");
}

#[test]
fn a_rewind_that_keeps_failing_is_followed_by_a_copy() {
    let mut role = server(5, 101);
    role.engine.rewinds = false;
    for _ in 0..follow::REWIND_ATTEMPTS {
        assert!(does(&mut role, follow(Loss::Nothing)).starts_with("hold, Rewind"));
        assert!(role.own.follower.failure.take().is_some(), "it pauses after each attempt");
    }
    assert_eq!(does(&mut role, follow(Loss::Nothing)), "hold, Copy(ForNow)");
    assert_eq!(does(&mut role, follow(Loss::Nothing)), "follow");
}

#[test]
fn data_that_holdfast_has_not_run_is_not_started() {
    let mut role = server(0, 100);
    assert_eq!(does(&mut role, Duty::Wait) + &does(&mut role, Duty::Hold { after: Generation(0) }), "");
}

#[test]
fn a_server_that_waits_runs_as_a_standby() {
    let mut role = server(1, 100);
    assert_eq!(does(&mut role, Duty::Wait), "stand by");
}

#[test]
fn a_restore_waits_for_its_own_download_and_happens_once() {
    let restoring = |order, epoch| {
        let Duty::Lead(lead) = lead(2, epoch) else { unreachable!() };
        Duty::Lead(Lead { restores: Some(order), ..lead })
    };
    let mut role = server(1, 100);
    assert_eq!(does(&mut role, restoring(6, LeaseEpoch(7))), "");
    assert_eq!(does(&mut role, restoring(5, EXPIRED)), "restore, lease 13");
    assert_eq!(does(&mut role, restoring(5, LeaseEpoch(7))), "lease 7, mark 2, lead");
}

#[test]
fn a_copy_begins_to_follow_only_once_it_is_admitted() {
    let with = |admission| {
        let Duty::Follow(source) = follow(Loss::Nothing) else { unreachable!() };
        Duty::Follow(Source { admission, ..source })
    };
    let mut role = server(8, 100);
    assert_eq!(does(&mut role, with(Admission::NotYet)), "stand by");
    assert_eq!(does(&mut role, with(Admission::Only(CopyId(2)))), "stand by");
    assert_eq!(does(&mut role, with(Admission::Only(CopyId(1)))), "follow");
}
