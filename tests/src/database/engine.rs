//! What PostgreSQL does at the orders of its role.

use super::{
    data::{Disks, Label, Wal},
    primary::Primary,
};
use crate::sim::genesis;
use cluster_core::{
    database::{
        duty::{Lead, Source},
        server::{Availability, Condition, Engine, Following, Position, Progress, Transfer},
    },
    ids::{CopyId, Generation, LeaseEpoch, NodeId},
    ledger::{DataMark, Leading},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reporting {
    WithCopies,
    /// As a server that knows no ids of copies. The ledger then trusts any data on its node.
    WithoutCopies,
    /// With ids, but without `Leading::reached`.
    WithoutReached,
}

/// What a step needs outside of the server's process.
pub struct Surroundings<'a> {
    pub disks: &'a mut Disks,
    /// Asks the guard to watch a lease, or none. Returns whether it does.
    pub watch_lease: &'a mut dyn FnMut(LeaseEpoch) -> bool,
    pub strict: bool,
    pub reporting: Reporting,
}

/// What the database's own processes do. They continue between the steps of the role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Activity {
    #[default]
    Idle,
    Leading(Primary),
    Following {
        upstream: NodeId,
        stream: Stream,
    },
    /// A copy or a rewind. The data then has this generation.
    Transferring {
        upstream: NodeId,
        generation: Generation,
    },
    Transferred,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stream {
    Connecting,
    Connected,
    /// The standby has records that the primary lacks.
    Diverged,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the directory is empty")]
    NoData,
    #[error("the connection to the primary is lost")]
    Disconnected,
}

pub struct Imitation<'i, 'a> {
    pub activity: &'i mut Activity,
    pub around: &'i mut Surroundings<'a>,
}

impl Engine for Imitation<'_, '_> {
    type Error = Error;

    fn say(&self, _: &str) {}

    fn watch_lease(&mut self, epoch: LeaseEpoch) -> Result<bool, Error> {
        Ok((self.around.watch_lease)(epoch))
    }

    fn watch(&mut self) -> Result<(), Error> {
        Ok(())
    }

    fn data(&self) -> Option<DataMark> {
        self.around.disks.label().map(Label::mark)
    }

    fn copy(&self) -> Option<CopyId> {
        (self.around.reporting != Reporting::WithoutCopies).then_some(self.around.disks.label()?.copy)
    }

    fn mark(&mut self, generation: Generation) -> Result<(), Error> {
        self.around.disks.visible.as_mut().ok_or(Error::NoData)?.label.generation = generation;
        Ok(())
    }

    fn create(&mut self) -> Result<bool, Error> {
        self.around.disks.create();
        Ok(true)
    }

    fn restore(&mut self, _order: u64) -> Result<(), Error> {
        unreachable!("no restore is ordered")
    }

    fn stand_by(&mut self) -> Result<Availability, Error> {
        Ok(Availability::Answers)
    }

    fn hold(&mut self) -> Result<Option<Position>, Error> {
        *self.activity = Activity::Idle;
        Ok(Some(Position::Exactly(self.around.disks.position())))
    }

    fn follow(&mut self, source: &Source) -> Result<Following, Error> {
        let wanted = genesis::node_at(&source.address);
        let stream = match *self.activity {
            Activity::Following { upstream, stream } if upstream == wanted => stream,
            _ => Stream::Connecting,
        };
        *self.activity = Activity::Following { upstream: wanted, stream };
        Ok(match stream {
            Stream::Connecting => Following::Connects,
            Stream::Connected => Following::Streams,
            Stream::Diverged => Following::Lost,
        })
    }

    fn lead(&mut self, lead: &Lead) -> Result<Option<Leading>, Error> {
        let position = self.around.disks.position();
        let mut primary = match core::mem::take(self.activity) {
            Activity::Leading(primary) => primary,
            _ => Primary::new(lead.generation, position),
        };
        let mut leading = primary.carry_out(lead, self.around.strict, position);
        if self.around.reporting != Reporting::WithCopies {
            leading.reached = 0;
        }
        *self.activity = Activity::Leading(primary);
        Ok(Some(leading))
    }

    /// The last record of a primary is the shutdown checkpoint.
    fn stop(&mut self) -> Option<u64> {
        let Activity::Leading(primary) = core::mem::take(self.activity) else { return None };
        let wal: &mut Wal = &mut self.around.disks.visible.as_mut()?.wal;
        let stopped_at = wal.position();
        wal.append(primary.generation);
        Some(stopped_at)
    }

    fn begin(&mut self, transfer: Transfer, source: &Source) -> Result<(), Error> {
        // A rewind that is interrupted leaves no usable data.
        self.around.disks.visible.take_if(|_| matches!(transfer, Transfer::Rewind { .. }));
        *self.activity = Activity::Transferring {
            upstream: genesis::node_at(&source.address),
            generation: source.generation,
        };
        Ok(())
    }

    fn progress(&mut self) -> Progress<Error> {
        match self.activity {
            Activity::Transferring { .. } => Progress::Percent(0),
            Activity::Transferred => {
                *self.activity = Activity::Idle;
                Progress::Done
            }
            _ => Progress::Failed(Error::Disconnected),
        }
    }

    fn cancel(&mut self) {
        if let Activity::Transferring { .. } | Activity::Transferred = self.activity {
            *self.activity = Activity::Idle;
        }
    }

    fn condition(&self) -> Condition {
        Condition { is_current: true, ..Condition::default() }
    }
}
