//! What must hold for a database at every moment.

use super::{data::Wal, primary::Primary};
use crate::sim::check::Violation;
use cluster_core::ids::NodeId;

/// The WAL up to the last commit whose client was told of its success.
#[derive(Clone, Debug, Default, Hash)]
pub struct Commits(Wal);

impl Commits {
    pub fn position(&self) -> u64 {
        self.0.position()
    }

    /// Records what this primary confirms.
    pub fn record(&mut self, primary: &Primary, wal: &Wal) {
        if let Some(position) = primary.confirms_up_to(wal)
            && position > self.position()
            && wal.includes(&self.0)
        {
            self.0 = wal.up_to(position);
        }
    }

    /// `wal` is that of a server that accepts writes.
    pub fn check(&self, node: NodeId, wal: &Wal) -> Result<(), Violation> {
        if wal.includes(&self.0) {
            return Ok(());
        }
        let what = format!(
            "n{} accepts writes from position {}, without all commits up to position {}",
            node.0,
            wal.position(),
            self.position()
        );
        Err(Violation { promise: "no confirmed commit is lost", what })
    }
}

/// `writers`: the nodes of the servers that accept writes.
pub fn one_primary(writers: &[NodeId]) -> Result<(), Violation> {
    let [first, second, ..] = writers else { return Ok(()) };
    Err(Violation {
        promise: "one primary",
        what: format!("n{} and n{} both accept writes", first.0, second.0),
    })
}
