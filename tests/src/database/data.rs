//! What a host stores of the database.

use cluster_core::{
    ids::{CopyId, Generation, NodeId},
    ledger::DataMark,
};

/// For each record, the generation that wrote it. A generation writes each position once, so that identifies the record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Wal(Vec<u64>);

impl Wal {
    pub fn position(&self) -> u64 {
        self.0.len() as u64
    }

    pub fn append(&mut self, writer: Generation) {
        self.0.push(writer.0);
    }

    pub fn includes(&self, other: &Self) -> bool {
        self.0.starts_with(&other.0)
    }

    pub fn up_to(&self, position: u64) -> Self {
        Self(self.0[..position.min(self.position()) as usize].to_vec())
    }
}

/// A data directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Data {
    pub label: Label,
    pub wal: Wal,
}

/// What identifies a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Label {
    pub system: u64,
    pub generation: Generation,
    pub copy: CopyId,
}

impl Label {
    pub const fn mark(self) -> DataMark {
        DataMark { system: self.system, generation: self.generation }
    }
}

/// A host's data disk, and the directory below its mount point. The server sees one of them, and can't tell which.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Disks {
    pub visible: Option<Data>,
    pub hidden: Option<Data>,
    last_copy: CopyId,
}

impl Disks {
    pub const fn empty(node: NodeId) -> Self {
        Self { visible: None, hidden: None, last_copy: CopyId(node.0 << 32) }
    }

    /// The data disk vanishes, or returns with the data that it had then.
    pub const fn swap(&mut self) {
        core::mem::swap(&mut self.visible, &mut self.hidden);
    }

    /// Replaces the visible data by a copy with a new id.
    pub fn install(&mut self, mark: DataMark, wal: Wal) {
        self.last_copy.0 += 1;
        let label = Label { system: mark.system, generation: mark.generation, copy: self.last_copy };
        self.visible = Some(Data { label, wal });
    }

    /// Installs a new database, with a system identifier of its own.
    pub fn create(&mut self) {
        self.install(DataMark { system: self.last_copy.0, generation: Generation(0) }, Wal::default());
    }

    pub fn label(&self) -> Option<Label> {
        self.visible.as_ref().map(|data| data.label)
    }

    pub fn position(&self) -> u64 {
        self.visible.as_ref().map_or(0, |data| data.wal.position())
    }
}
