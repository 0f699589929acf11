//! Where a workload keeps its data.

use super::spec::DataSpec;
use crate::ledger::{ArchiveSpec, BackupSpec, DatabaseSpec, Lose, Secret, VolumeServersSpec, VolumeSpec};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Storage {
    #[default]
    None,
    /// A plain directory, which moves by its snapshots.
    Snapshots(Box<DataSpec>),
    /// A replicated directory. Its snapshots are only a backup. From feature level 4 on.
    Volume { volume: Box<VolumeSpec>, snapshots: Option<Box<DataSpec>> },
    /// The replicas are a primary and its standbys, each with data that stays on its host. From feature level 3 on.
    Servers(ServerSpec),
    /// A request for a database that also has a directory. The ledger rejects it, but a log may contain it.
    Conflicting(Box<StorageParts>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerSpec {
    Postgresql(Box<DatabaseSpec>),
    /// The servers keep the copies of another workload's volume.
    Volume(Box<VolumeServersSpec>),
}

/// What the roles depend on. Both kinds of servers have the same roles.
#[derive(Clone, Copy, Debug)]
pub struct RoleSpec<'s> {
    pub lose: Lose,
    /// Writes wait while no standby confirms them.
    pub strict: bool,
    pub path: &'s str,
    /// The node whose existing data is adopted.
    pub from: Option<&'s str>,
}

impl ServerSpec {
    #[must_use]
    pub fn of_volume(volume: VolumeSpec, from: Option<String>) -> Self {
        Self::Volume(Box::new(VolumeServersSpec { volume, from }))
    }

    #[must_use]
    pub fn roles(&self) -> RoleSpec<'_> {
        let (lose, strict, path, from) = match self {
            Self::Postgresql(database) => (database.lose, database.strict, &database.path, &database.from),
            Self::Volume(servers) => {
                (Lose::Nothing, servers.volume.strict, &servers.volume.path, &servers.from)
            }
        };
        RoleSpec { lose, strict, path, from: from.as_deref() }
    }
}

/// As files, the API and the ledger's encoding have it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageParts {
    pub data: Option<DataSpec>,
    pub database: Option<ServerSpec>,
    pub volume: Option<Box<VolumeSpec>>,
}

impl From<StorageParts> for Storage {
    fn from(parts: StorageParts) -> Self {
        match parts {
            StorageParts { database: None, volume: None, data: None } => Self::None,
            StorageParts { database: None, volume: None, data: Some(data) } => {
                Self::Snapshots(Box::new(data))
            }
            StorageParts { database: None, volume: Some(volume), data } => {
                Self::Volume { volume, snapshots: data.map(Box::new) }
            }
            StorageParts { database: Some(servers), volume: None, data: None } => Self::Servers(servers),
            parts => Self::Conflicting(Box::new(parts)),
        }
    }
}

impl Storage {
    #[must_use]
    pub fn of_volume(volume: VolumeSpec) -> Self {
        Self::Volume { volume: Box::new(volume), snapshots: None }
    }

    #[must_use]
    pub fn of_postgresql(database: DatabaseSpec) -> Self {
        Self::Servers(ServerSpec::Postgresql(Box::new(database)))
    }

    /// The snapshots of a directory, whether or not that is replicated.
    #[must_use]
    pub fn snapshots(&self) -> Option<&DataSpec> {
        match self {
            Self::Snapshots(data) | Self::Volume { snapshots: Some(data), .. } => Some(data),
            _ => None,
        }
    }

    #[must_use]
    pub fn volume(&self) -> Option<&VolumeSpec> {
        if let Self::Volume { volume, .. } = self { Some(volume) } else { None }
    }

    /// `None` unless the replicas are servers.
    #[must_use]
    pub fn roles(&self) -> Option<RoleSpec<'_>> {
        if let Self::Servers(servers) = self { Some(servers.roles()) } else { None }
    }

    #[must_use]
    pub fn postgresql(&self) -> Option<&DatabaseSpec> {
        if let Self::Servers(ServerSpec::Postgresql(database)) = self { Some(database) } else { None }
    }

    pub fn snapshots_mut(&mut self) -> Option<&mut DataSpec> {
        match self {
            Self::Snapshots(data) | Self::Volume { snapshots: Some(data), .. } => Some(data),
            _ => None,
        }
    }

    pub fn volume_mut(&mut self) -> Option<&mut VolumeSpec> {
        if let Self::Volume { volume, .. } = self { Some(volume) } else { None }
    }

    pub fn postgresql_mut(&mut self) -> Option<&mut DatabaseSpec> {
        if let Self::Servers(ServerSpec::Postgresql(database)) = self { Some(database) } else { None }
    }

    #[must_use]
    pub const fn has_snapshots(&self) -> bool {
        matches!(self, Self::Snapshots(_) | Self::Volume { snapshots: Some(_), .. })
    }

    #[must_use]
    pub const fn has_volume(&self) -> bool {
        matches!(self, Self::Volume { .. })
    }

    #[must_use]
    pub const fn has_servers(&self) -> bool {
        matches!(self, Self::Servers(_))
    }

    /// Whether another host has the data only as far as the last snapshot.
    #[must_use]
    pub const fn moves_by_snapshots(&self) -> bool {
        matches!(self, Self::Snapshots(_))
    }

    /// Whether other hosts keep current copies of the data.
    #[must_use]
    pub const fn is_replicated(&self) -> bool {
        matches!(self, Self::Volume { .. } | Self::Servers(_))
    }

    /// How snapshots of the directory or the database are written.
    #[must_use]
    pub fn backup(&self) -> Option<&BackupSpec> {
        match self {
            Self::Servers(ServerSpec::Postgresql(database)) => database.backup.as_ref(),
            _ => self.snapshots().map(|data| &data.backup),
        }
    }

    pub fn backup_mut(&mut self) -> Option<&mut BackupSpec> {
        match self {
            Self::Servers(ServerSpec::Postgresql(database)) => database.backup.as_mut(),
            _ => self.snapshots_mut().map(|data| &mut data.backup),
        }
    }

    /// The continuous backup of a database.
    #[must_use]
    pub fn archive(&self) -> Option<&ArchiveSpec> {
        self.postgresql()?.archive.as_ref()
    }

    pub fn archive_mut(&mut self) -> Option<&mut ArchiveSpec> {
        self.postgresql_mut()?.archive.as_mut()
    }

    /// For an operator's rollback: stays with a repository that has another password than the earlier one. The earlier one
    /// may have none, or its secret may have changed since.
    pub fn keep_repositories_of(&mut self, present: &Self, has_changed: impl Fn(&Secret) -> bool) {
        let differs =
            |own: &Option<Secret>, present: &Option<Secret>| own != present || own.iter().any(&has_changed);
        if let Some((own, present)) = self.backup_mut().zip(present.backup())
            && differs(&own.password, &present.password)
        {
            own.to.clone_from(&present.to);
        }
        if let Some((own, present)) = self.archive_mut().zip(present.archive())
            && differs(&own.password, &present.password)
        {
            own.to.clone_from(&present.to);
            own.password.clone_from(&present.password);
            own.no_password = present.no_password;
        }
    }

    /// For a rollback: takes what protects the existing backups from `present`. Those are the passwords, and a longer retention.
    pub fn keep_backups_of(&mut self, present: &Self) {
        if let Some((own, present)) = self.backup_mut().zip(present.backup()).filter(|(a, b)| a.to == b.to) {
            own.keep_as_long_as(present);
            own.password.clone_from(&present.password);
            own.no_password = present.no_password;
        }
        if let Some((own, present)) = self.archive_mut().zip(present.archive()).filter(|(a, b)| a.to == b.to)
        {
            own.keep_ms = own.keep_ms.max(present.keep_ms);
        }
    }
}
