//! What a server reports, in a form that the model can hash.

use super::data::Label;
use cluster_core::{
    ids::{Generation, NodeId},
    ledger::{Leading, ServerReport, ServerState, Standby},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reporting {
    WithCopies,
    /// As a server that knows no ids of copies. The ledger then trusts any data on its node.
    WithoutCopies,
    /// With ids, but without `Leading::reached`.
    WithoutReached,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Status {
    pub phase: Phase,
    pub label: Option<Label>,
    pub rebuilt: u64,
}

/// As `ServerState`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    #[default]
    Starting,
    Waits,
    Holds {
        after: Generation,
        position: u64,
    },
    Copies,
    Rewinds,
    Follows {
        generation: Generation,
        streams: bool,
    },
    Leads {
        generation: Generation,
        round: u64,
        reached: u64,
        standbys: Vec<NodeId>,
    },
    SteppedDown {
        generation: Generation,
        stopped_at: Option<u64>,
    },
}

impl Status {
    pub fn report(&self, reporting: Reporting) -> ServerReport {
        let knows_copies = reporting != Reporting::WithoutCopies;
        let state = match self.phase {
            Phase::Starting => ServerState::Starting,
            Phase::Waits => ServerState::Waits,
            Phase::Holds { after, position } => ServerState::Holds { after, position },
            Phase::Copies => ServerState::Copies { percent: 0 },
            Phase::Rewinds => ServerState::Rewinds,
            Phase::Follows { generation, streams } => ServerState::Follows { generation, streams },
            Phase::SteppedDown { generation, stopped_at } => {
                ServerState::SteppedDown { generation, stopped_at }
            }
            Phase::Leads { generation, round, reached, ref standbys } => {
                let streaming = Standby { streams: true, ..Standby::default() };
                let leading = Leading {
                    round,
                    reached: if reporting == Reporting::WithCopies { reached } else { 0 },
                    is_source: true,
                    is_prepared: true,
                    standbys: standbys.iter().map(|node| (*node, streaming)).collect(),
                    ..Leading::default()
                };
                ServerState::Leads { generation, leading }
            }
        };
        ServerReport {
            state,
            data: self.label.map(Label::mark),
            copy: self.label.filter(|_| knows_copies).map(|label| label.copy),
            rebuilt: self.rebuilt,
            ..ServerReport::default()
        }
    }
}
