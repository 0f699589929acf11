//! Where a workload keeps its data.

use super::spec::DataSpec;
use crate::ledger::{BackupSpec, DatabaseSpec, Secret, VolumeSpec};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Storage {
    #[default]
    None,
    /// A plain directory, which moves by its snapshots.
    Snapshots(Box<DataSpec>),
    /// A replicated directory. Its snapshots are only a backup. From feature level 4 on.
    Volume { volume: Box<VolumeSpec>, snapshots: Option<Box<DataSpec>> },
    /// The replicas are the servers of a database. From feature level 3 on.
    Postgresql(Box<DatabaseSpec>),
    /// The replicas keep the copies of another workload's volume. They have the roles and orders of a database's servers.
    /// Only the ledger creates such a workload.
    VolumeServers(Box<DatabaseSpec>),
    /// A request for a database that also has a directory. The ledger rejects it, but a log may contain it.
    Conflicting(Box<StorageParts>),
}

/// As files, the API and the ledger's encoding have it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageParts {
    pub data: Option<DataSpec>,
    pub database: Option<Box<DatabaseSpec>>,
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
            StorageParts { database: Some(servers), volume: None, data: None } => match servers.volume {
                Some(_) => Self::VolumeServers(servers),
                None => Self::Postgresql(servers),
            },
            parts => Self::Conflicting(Box::new(parts)),
        }
    }
}

impl Storage {
    #[must_use]
    pub fn of_volume(volume: VolumeSpec) -> Self {
        Self::Volume { volume: Box::new(volume), snapshots: None }
    }

    /// `from`: the node whose directory is adopted.
    #[must_use]
    pub fn of_volume_servers(volume: &VolumeSpec, from: Option<String>) -> Self {
        Self::VolumeServers(Box::new(DatabaseSpec {
            path: volume.path.clone(),
            strict: volume.strict,
            from,
            volume: Some(volume.clone()),
            ..DatabaseSpec::default()
        }))
    }

    #[must_use]
    pub fn to_parts(&self) -> StorageParts {
        StorageParts {
            data: self.snapshots().cloned(),
            database: self.servers().cloned().map(Box::new),
            volume: self.volume().cloned().map(Box::new),
        }
    }

    /// The snapshots of a directory, whether or not that is replicated.
    #[must_use]
    pub fn snapshots(&self) -> Option<&DataSpec> {
        match self {
            Self::Snapshots(data) => Some(data),
            Self::Volume { snapshots, .. } => snapshots.as_deref(),
            Self::Conflicting(parts) => parts.data.as_ref(),
            Self::None | Self::Postgresql(_) | Self::VolumeServers(_) => None,
        }
    }

    #[must_use]
    pub fn volume(&self) -> Option<&VolumeSpec> {
        match self {
            Self::Volume { volume, .. } => Some(volume),
            Self::Conflicting(parts) => parts.volume.as_deref(),
            Self::None | Self::Snapshots(_) | Self::Postgresql(_) | Self::VolumeServers(_) => None,
        }
    }

    /// Set if the replicas are a primary and its standbys, each with data that stays on its host.
    #[must_use]
    pub fn servers(&self) -> Option<&DatabaseSpec> {
        match self {
            Self::Postgresql(servers) | Self::VolumeServers(servers) => Some(servers),
            Self::Conflicting(parts) => parts.database.as_deref(),
            Self::None | Self::Snapshots(_) | Self::Volume { .. } => None,
        }
    }

    #[must_use]
    pub fn postgresql(&self) -> Option<&DatabaseSpec> {
        self.servers().filter(|_| !matches!(self, Self::VolumeServers(_)))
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
        if let Self::Postgresql(database) = self { Some(database) } else { None }
    }

    #[must_use]
    pub fn has_snapshots(&self) -> bool {
        self.snapshots().is_some()
    }

    #[must_use]
    pub fn has_volume(&self) -> bool {
        self.volume().is_some()
    }

    #[must_use]
    pub fn has_servers(&self) -> bool {
        self.servers().is_some()
    }

    /// Whether another host has the data only as far as the last snapshot.
    #[must_use]
    pub const fn moves_by_snapshots(&self) -> bool {
        matches!(self, Self::Snapshots(_))
    }

    /// Whether other hosts keep current copies of the data.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        self.has_volume() || self.has_servers()
    }

    /// How snapshots of the directory or the database are written.
    #[must_use]
    pub fn backup(&self) -> Option<&BackupSpec> {
        self.snapshots().map(|data| &data.backup).or_else(|| self.servers()?.backup.as_ref())
    }

    pub fn backup_mut(&mut self) -> Option<&mut BackupSpec> {
        match self {
            Self::Postgresql(database) => database.backup.as_mut(),
            _ => self.snapshots_mut().map(|data| &mut data.backup),
        }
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
        let own = self.postgresql_mut().and_then(|database| database.archive.as_mut());
        if let Some((own, present)) =
            own.zip(present.postgresql().and_then(|database| database.archive.as_ref()))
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
        let own = self.postgresql_mut().and_then(|database| database.archive.as_mut());
        let present = present.postgresql().and_then(|database| database.archive.as_ref());
        if let Some((own, present)) = own.zip(present).filter(|(a, b)| a.to == b.to) {
            own.keep_ms = own.keep_ms.max(present.keep_ms);
        }
    }
}
