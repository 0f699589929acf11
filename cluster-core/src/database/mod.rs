//! Databases with standbys: one server is the primary, one standby confirms each commit, and only a server that has every
//! confirmed commit is promoted. docs/internals/adr/0020-databases.md has the argument.
//!
//! Everything here is computed from the ledger. `duty` says what each server does, `succession` who may be promoted,
//! `copies` whether a host still has the data that the ledger relies on, `standbys` which standby is best, `steps` what
//! the leader writes next, and `troubles` what people are told. `archive` schedules the continuous backup, `restore` a
//! restore in place, and `upgrade` a change of the major version. `volume` applies the same roles to replicated data
//! directories. `server` is the other side: how the server of a database carries out its duty.
//! `pace` is what a primary measures of its standbys, and `reserve` says which copies get no role by themselves.

pub mod archive;
pub mod copies;
mod differences;
pub mod duty;
pub mod pace;
mod reserve;
pub mod restore;
pub mod server;
mod standbys;
pub mod steps;
pub mod succession;
#[cfg(test)]
mod tests;
pub mod troubles;
pub mod upgrade;
pub mod volume;
mod writes;

pub(crate) use reserve::PROTECTED_WITH;

use crate::{
    ids::{Generation, NodeId},
    ledger::{
        ArchiveSpec, BackupSpec, Confirming, DatabaseSpec, InstanceState, Leading, Ledger, Mark, Placement,
        Primary, RoleSpec, Roles, ServerReport, ServerSpec, ServerState, Storage, Workload, listed_name,
    },
    recovery::placement::is_candidate,
};

/// A workload whose replicas are servers with roles: those of PostgreSQL, or those of a volume.
#[derive(Clone, Copy, Debug)]
pub struct Database<'l> {
    pub ledger: &'l Ledger,
    pub workload: &'l Workload,
    pub kind: &'l ServerSpec,
    pub spec: RoleSpec<'l>,
    pub roles: &'l Roles,
}

/// A server that is placed.
#[derive(Clone, Copy, Debug)]
pub struct Server<'l> {
    pub index: u32,
    pub node: NodeId,
    pub placement: &'l Placement,
}

impl<'l> Server<'l> {
    /// Its last report, if it runs and isn't asked to end.
    #[must_use]
    pub fn report(&self) -> Option<&'l ServerReport> {
        let runs = self.placement.state == InstanceState::Running && self.placement.evicted.is_none();
        self.placement.server.as_deref().filter(|_| runs)
    }
}

impl<'l> Database<'l> {
    #[must_use]
    pub fn of(ledger: &'l Ledger, workload: &'l Workload) -> Option<Self> {
        let Storage::Servers(kind) = &workload.spec.storage else { return None };
        Some(Self { ledger, workload, kind, spec: kind.roles(), roles: workload.roles.as_deref()? })
    }

    #[must_use]
    pub fn named(ledger: &'l Ledger, name: &str) -> Option<Self> {
        Self::of(ledger, ledger.workloads.get(name)?)
    }

    pub fn all(ledger: &'l Ledger) -> impl Iterator<Item = Self> {
        ledger.workloads.marked(Mark::Database).filter_map(|(_, workload)| Self::of(ledger, workload))
    }

    #[must_use]
    pub fn name(&self) -> &'l str {
        &self.workload.spec.name
    }

    /// That of the database, or of the volume's service.
    #[must_use]
    pub fn listed_name(&self) -> &'l str {
        listed_name(self.name())
    }

    /// `None` for a volume.
    #[must_use]
    pub fn postgresql(&self) -> Option<&'l DatabaseSpec> {
        self.workload.spec.storage.postgresql()
    }

    #[must_use]
    pub fn archive(&self) -> Option<&'l ArchiveSpec> {
        self.postgresql()?.archive.as_ref()
    }

    /// A volume's snapshots belong to its service.
    #[must_use]
    pub fn backup(&self) -> Option<&'l BackupSpec> {
        self.postgresql()?.backup.as_ref()
    }

    pub fn servers(&self) -> impl Iterator<Item = Server<'l>> + use<'l> {
        self.workload.slots.iter().filter_map(|(index, slot)| {
            slot.placement.as_ref().map(|placement| Server { index: *index, node: placement.node, placement })
        })
    }

    #[must_use]
    pub fn server(&self, node: NodeId) -> Option<Server<'l>> {
        self.servers().find(|server| server.node == node)
    }

    /// The nodes that have a copy or get one, also those that are lost.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<'l> {
        self.workload.slots.values().filter_map(|slot| slot.pinned)
    }

    /// That of the newest primary. Zero before the first one.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.roles.primary.as_ref().map(|primary| primary.generation).unwrap_or_default()
    }

    /// The primary, while its role lasts. A role that is over never begins again.
    #[must_use]
    pub fn primary(&self) -> Option<&'l Primary> {
        let lasts =
            |primary: &&Primary| !primary.has_ended && self.ledger.is_current(primary.node, primary.epoch);
        self.roles.primary.as_ref().filter(lasts)
    }

    /// The primary, once it accepts writes.
    #[must_use]
    pub fn leading(&self) -> Option<(&'l Primary, &'l Leading)> {
        self.primary().and_then(|primary| Some((primary, primary.leading.as_ref()?)))
    }

    /// Whether the server on this node follows the present primary, as both say.
    #[must_use]
    pub fn streams(&self, node: NodeId) -> bool {
        let Some((primary, leading)) = self.leading() else { return false };
        let follows = ServerState::Follows { generation: primary.generation, streams: true };
        leading.standbys.get(&node).is_some_and(|standby| standby.streams)
            && self
                .server(node)
                .and_then(|server| server.report())
                .is_some_and(|report| report.state == follows)
    }

    /// Whether each server that can has carried out the workload's newest version, with the restart that it needs.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let has_it = |server: Server<'_>| {
            server
                .report()
                .is_some_and(|report| report.version == self.workload.version && !report.needs_restart)
        };
        let is_placed = |node: NodeId| {
            self.server(node).is_some() || !self.ledger.nodes.get(&node).is_some_and(is_candidate)
        };
        self.roles.switch.is_none()
            && !self.is_being_upgraded()
            && self.leading().is_some()
            && self.servers().all(has_it)
            && self.nodes().all(is_placed)
    }

    /// The server that writes snapshots: a standby that no commit waits for, if there is one.
    #[must_use]
    pub fn backup_server(&self) -> Option<NodeId> {
        let (primary, _) = self.leading().filter(|_| self.roles.ready_restore().is_none())?;
        let standbys = self.nodes().filter(|node| self.is_fit(*node));
        Some(standbys.min_by_key(|node| self.roles.confirming.node() == Some(*node)).unwrap_or(primary.node))
    }

    /// Whether the database can't go on without the data on this node, or not at once.
    #[must_use]
    pub fn needs(&self, node: NodeId) -> bool {
        self.roles.primary.as_ref().is_some_and(|primary| primary.node == node)
            || self.roles.finishing_restore().is_some_and(|restore| restore.node == node)
            || self.roles.volume.source().is_some_and(|source| source.node() == Some(node))
            || (self.primary().is_none() && self.roles.confirming == Confirming::Standby(node))
    }
}
