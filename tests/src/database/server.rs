//! One run of a server. It carries out its duty a step at a time, as `agent/run/database/src/role/` does.

use super::{
    data::{Data, Disks, Label, Wal},
    primary::Primary,
    status::{Phase, Reporting, Status},
};
use crate::sim::genesis;
use cluster_core::{
    database::duty::{Duty, Lead, Source, Way},
    ids::{CopyId, Generation, LeaseEpoch, NodeId},
    ledger::DataMark,
};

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
enum Activity {
    #[default]
    Idle,
    Leading(Primary),
    Following {
        upstream: NodeId,
        stream: Stream,
    },
    /// A copy or a rewind. The data then has `generation`, and the operator's order `rebuild` is carried out.
    Transferring {
        upstream: NodeId,
        generation: Generation,
        rebuild: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stream {
    Connecting,
    Connected,
    /// The standby has records that the primary lacks.
    Diverged,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Server {
    activity: Activity,
    /// The newest generation whose end this server has reported.
    ended: Generation,
    /// The copy that the ledger has admitted during this run.
    admitted: Option<CopyId>,
    pub status: Status,
}

impl Server {
    pub const fn primary(&self) -> Option<&Primary> {
        if let Activity::Leading(primary) = &self.activity { Some(primary) } else { None }
    }

    pub const fn primary_mut(&mut self) -> Option<&mut Primary> {
        if let Activity::Leading(primary) = &mut self.activity { Some(primary) } else { None }
    }

    /// The host from which it wants WAL or a copy. It connects to whichever primary runs there.
    pub const fn upstream(&self) -> Option<NodeId> {
        match self.activity {
            Activity::Following { upstream, .. } | Activity::Transferring { upstream, .. } => Some(upstream),
            Activity::Idle | Activity::Leading(_) => None,
        }
    }

    /// Whether this order comes from a ledger that is older than what the server knows.
    pub fn is_outdated(&self, duty: &Duty) -> bool {
        let present = self.primary().map(|primary| primary.generation).unwrap_or_default();
        match duty {
            Duty::Lead(Lead { generation, .. }) | Duty::Follow(Source { generation, .. }) => {
                *generation <= self.ended || *generation < present
            }
            Duty::Hold { after: generation } | Duty::StepDown { generation } => *generation < present,
            Duty::Wait => false,
        }
    }

    pub fn step(&mut self, duty: &Duty, around: &mut Surroundings<'_>) {
        if let Some(primary) = self.primary()
            && !matches!(duty, Duty::Lead(lead) if lead.generation == primary.generation)
        {
            self.step_down(around.disks);
            (around.watch_lease)(LeaseEpoch::NONE);
            return;
        }
        if let Activity::Transferring { generation, .. } = self.activity {
            if matches!(duty, Duty::Follow(source) if source.generation == generation) {
                return;
            }
            self.activity = Activity::Idle;
        }
        self.status.phase = match duty {
            Duty::Wait if around.disks.visible.is_some() => Phase::Waits,
            Duty::Wait => Phase::Starting,
            Duty::Hold { after } => self.hold(*after, around.disks),
            Duty::Lead(lead) => self.lead(lead, around),
            Duty::StepDown { generation } => self.stepped_down(*generation),
            Duty::Follow(source) => self.follow(source, around),
        };
        self.status.label = around.disks.label();
    }

    /// Stops a primary in order. Its last record is the shutdown checkpoint.
    pub fn step_down(&mut self, disks: &mut Disks) {
        let (Some(primary), Some(data)) = (self.primary(), &mut disks.visible) else { return };
        let generation = primary.generation;
        self.status.phase = Phase::SteppedDown { generation, stopped_at: Some(data.wal.position()) };
        data.wal.append(generation);
        self.activity = Activity::Idle;
        self.ended = self.ended.max(generation);
    }

    /// Whether standbys can receive its WAL. After an orderly stop, some may have got the last record.
    pub const fn sends_wal(&self) -> bool {
        self.primary().is_some()
            || matches!(self.status.phase, Phase::SteppedDown { stopped_at: Some(_), .. })
    }

    fn stepped_down(&mut self, generation: Generation) -> Phase {
        self.ended = self.ended.max(generation);
        match self.status.phase {
            Phase::SteppedDown { generation: known, .. } if known == generation => self.status.phase.clone(),
            _ => Phase::SteppedDown { generation, stopped_at: None },
        }
    }

    fn hold(&mut self, after: Generation, disks: &Disks) -> Phase {
        self.ended = self.ended.max(after);
        self.activity = Activity::Idle;
        Phase::Holds { after, position: disks.position() }
    }

    fn lead(&mut self, lead: &Lead, around: &mut Surroundings<'_>) -> Phase {
        if self.primary().is_none() {
            if around.disks.visible.is_none() && lead.may_create {
                let mark = DataMark { system: lead.generation.0, generation: Generation(0) };
                around.disks.install(mark, Wal::default());
            }
            if around.disks.visible.is_some() && (around.watch_lease)(lead.epoch) {
                around.disks.mark(lead.generation);
                self.activity = Activity::Leading(Primary::new(lead.generation, around.disks.position()));
            }
        }
        match self.primary_mut() {
            Some(primary) => primary.carry_out(lead, around.strict, around.disks.position()),
            None => self.status.phase.clone(),
        }
    }

    fn follow(&mut self, source: &Source, around: &mut Surroundings<'_>) -> Phase {
        let upstream = genesis::node_at(&source.address);
        let generation = source.generation;
        let transfer = Activity::Transferring { upstream, generation, rebuild: source.rebuild };
        let label = around.disks.label();
        let is_rebuilt = ![0, self.status.rebuilt].contains(&source.rebuild);
        let way = match source.way_from(label.map(Label::mark)) {
            _ if is_rebuilt => Way::Copy,
            Way::Follow if self.stream_from(upstream) == Some(Stream::Diverged) => Way::Copy,
            way => way,
        };
        match way {
            Way::Follow => {}
            Way::FollowUpTo(fork, _) if around.disks.position() <= fork => {
                self.activity = Activity::Idle;
                around.disks.mark(generation);
            }
            Way::FollowUpTo(..) => {
                // A rewind that is interrupted leaves no usable data.
                around.disks.visible = None;
                self.activity = transfer;
                return Phase::Rewinds;
            }
            Way::Copy => {
                self.activity = transfer;
                return Phase::Copies;
            }
        }
        let copy = label.map(|label| label.copy);
        let needs_admission = around.reporting != Reporting::WithoutCopies && self.admitted != copy;
        if needs_admission && !source.admission.admits(copy) {
            return Phase::Starting;
        }
        self.admitted = copy;
        let stream = self.stream_from(upstream).unwrap_or(Stream::Connecting);
        self.activity = Activity::Following { upstream, stream };
        Phase::Follows { generation, streams: stream == Stream::Connected }
    }

    fn stream_from(&self, node: NodeId) -> Option<Stream> {
        match self.activity {
            Activity::Following { upstream, stream } if upstream == node => Some(stream),
            _ => None,
        }
    }

    /// Receives a complete copy, or at most `records` of the WAL. Returns the position that it acknowledges.
    pub fn receive(&mut self, source: &Data, records: u64, disks: &mut Disks) -> Option<u64> {
        match &mut self.activity {
            Activity::Idle | Activity::Leading(_) => None,
            Activity::Transferring { generation, rebuild, .. } => {
                disks.install(
                    DataMark { system: source.label.system, generation: *generation },
                    source.wal.clone(),
                );
                self.status = Status { phase: Phase::Starting, label: disks.label(), rebuilt: *rebuild };
                self.activity = Activity::Idle;
                None
            }
            Activity::Following { stream, .. } => {
                let data = disks.visible.as_mut()?;
                if data.label.system != source.label.system || !source.wal.includes(&data.wal) {
                    *stream = Stream::Diverged;
                    return None;
                }
                *stream = Stream::Connected;
                data.wal = source.wal.up_to(data.wal.position() + records);
                Some(data.wal.position())
            }
        }
    }

    /// The standby notices that its connection is broken.
    pub const fn disconnect(&mut self) {
        if let Activity::Following { stream, .. } = &mut self.activity {
            *stream = Stream::Connecting;
        }
    }
}
