//! One run of a server: its role, and the replication that continues between the role's steps.

use super::{
    data::{Data, Disks},
    engine::{Activity, Imitation, Reporting, Stream, Surroundings},
    primary::Primary,
};
use cluster_core::{
    database::{copies::Admission, duty::Duty, server::Role},
    ids::NodeId,
    ledger::{DataMark, ServerState},
    time::Instant,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Server {
    pub role: Role,
    activity: Activity,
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
            Activity::Idle | Activity::Transferred | Activity::Leading(_) => None,
        }
    }

    pub fn step(&mut self, now: Instant, duty: &Duty, around: &mut Surroundings<'_>) {
        let mut duty = duty.clone();
        // A server that knows no ids of copies ignores their admission, too.
        if let (Duty::Follow(source), Reporting::WithoutCopies) = (&mut duty, around.reporting) {
            source.admission = Admission::AnyCopy;
        }
        self.role
            .step(now, &duty, &mut Imitation { activity: &mut self.activity, around })
            .expect("the guard answers");
    }

    pub fn end(&mut self, around: &mut Surroundings<'_>) {
        self.role.end(&mut Imitation { activity: &mut self.activity, around }).expect("the guard answers");
    }

    /// The primary can't be reached.
    pub fn fail_transfer(&mut self) {
        if let Activity::Transferring { .. } = self.activity {
            self.activity = Activity::Idle;
        }
    }

    /// Whether standbys can receive its WAL. After an orderly stop, some may have got the last record.
    pub const fn sends_wal(&self) -> bool {
        self.primary().is_some()
            || matches!(self.role.report().state, ServerState::SteppedDown { stopped_at: Some(_), .. })
    }

    /// Receives a complete copy, or at most `records` of the WAL. Returns the position that it acknowledges.
    pub fn receive(&mut self, source: &Data, records: u64, disks: &mut Disks) -> Option<u64> {
        match &mut self.activity {
            Activity::Idle | Activity::Transferred | Activity::Leading(_) => None,
            Activity::Transferring { generation, .. } => {
                disks.install(
                    DataMark { system: source.label.system, generation: *generation },
                    source.wal.clone(),
                );
                self.activity = Activity::Transferred;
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
