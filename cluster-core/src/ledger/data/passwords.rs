//! Records which password a backup repository has while its settings already name another one.
//!
//! Snapshots continue with the former password until a host has changed the repository's key. So a change of the
//! settings or of a secret never locks the cluster out, and can be interrupted at any step.

use crate::{
    ledger::{
        BACKUP_PASSWORD, BackupSpec, BackupStatus, Feature, Ledger, RejectionReason, Reply, Secret, Workload,
        WorkloadSpec,
        apply::{Entry, Outcome, reject},
    },
    text::catalogue::secrets,
    time::WallTime,
};
use serde::{Deserialize, Serialize};

/// Whose snapshots a repository has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupOf {
    Ledger,
    Workload(String),
}

impl BackupOf {
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Ledger => "the ledger",
            Self::Workload(name) => name,
        }
    }

    /// The command that gives the repository the password of its settings.
    #[must_use]
    pub fn change_command(&self) -> String {
        match self {
            Self::Ledger => "holdfast backup change-password --ledger".to_owned(),
            Self::Workload(name) => format!("holdfast backup change-password {name}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryPassword {
    /// As `BackupSpec::to`.
    pub to: String,
    /// `None`: the public password.
    pub password: Option<Secret>,
}

impl RepositoryPassword {
    #[must_use]
    pub fn of(spec: &BackupSpec) -> Self {
        Self { to: spec.to.clone(), password: spec.password.clone() }
    }

    fn is_secret(&self, name: &str) -> bool {
        self.password.as_ref().and_then(Secret::name) == Some(name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PasswordChange {
    /// Settings that lack a password get the secret `backup-password`.
    Begun,
    /// The repository has this password now. `secret_version` is that of the secret, or 0 for another kind of password.
    Done { now: RepositoryPassword, secret_version: u64 },
}

/// The repository of a workload or of the ledger.
#[derive(Clone, Debug)]
pub struct BackupRepository<'l> {
    pub of: BackupOf,
    pub spec: &'l BackupSpec,
    /// May belong to an earlier `to`.
    pub former: Option<&'l RepositoryPassword>,
    /// Whether the cluster knows of a snapshot. Before that, the password may be a mistyped one.
    pub has_snapshots: bool,
}

impl BackupRepository<'_> {
    /// Whether it doesn't have the password of its settings yet.
    #[must_use]
    pub fn has_former_password(&self) -> bool {
        self.former.is_some_and(|former| former.to == self.spec.to)
    }

    fn present_password(&self) -> RepositoryPassword {
        let former = self.former.filter(|_| self.has_former_password());
        former.cloned().unwrap_or_else(|| RepositoryPassword::of(self.spec))
    }

    /// Whether it has the value of this secret as its password, or is to get it.
    #[must_use]
    pub fn uses_secret(&self, name: &str) -> bool {
        self.present_password().is_secret(name) || RepositoryPassword::of(self.spec).is_secret(name)
    }

    /// What `former` must be once these settings apply.
    pub(in crate::ledger) fn former_with(&self, new: &BackupSpec) -> Option<RepositoryPassword> {
        let present = self.present_password();
        if self.has_snapshots && present.password != new.password {
            Some(present)
        } else {
            self.former.filter(|former| former.password != new.password).cloned()
        }
    }
}

impl Workload {
    #[must_use]
    pub fn repository(&self) -> Option<BackupRepository<'_>> {
        let of_instances = self.slots.values().filter_map(|slot| slot.backup.as_ref());
        let mut statuses = of_instances.chain(self.roles.iter().map(|roles| &roles.backup));
        Some(BackupRepository {
            of: BackupOf::Workload(self.spec.name.clone()),
            spec: self.spec.storage.backup()?,
            former: self.former_password.as_deref(),
            has_snapshots: statuses.any(|status: &BackupStatus| status.newest.is_some()),
        })
    }

    /// Call it before `spec` replaces the present specification.
    pub(in crate::ledger) fn note_former_password(&mut self, entry: &Entry<'_>, spec: &WorkloadSpec) {
        if Feature::BackupPasswords.is_in(entry.level)
            && let Some((repository, new)) = self.repository().zip(spec.storage.backup())
        {
            self.former_password = repository.former_with(new).map(Box::new);
        }
    }
}

impl Ledger {
    #[must_use]
    pub fn repository(&self, of: &BackupOf) -> Option<BackupRepository<'_>> {
        match of {
            BackupOf::Workload(name) => self.workloads.get(name).filter(|found| !found.deleted)?.repository(),
            BackupOf::Ledger => self.backup.as_deref().map(|backup| BackupRepository {
                of: BackupOf::Ledger,
                spec: &backup.spec,
                former: backup.former_password.as_ref(),
                has_snapshots: backup.status.newest.is_some() || backup.former_password.is_some(),
            }),
        }
    }

    pub fn repositories(&self) -> impl Iterator<Item = BackupRepository<'_>> {
        let of_workloads = self.workloads.values().filter(|found| !found.deleted);
        of_workloads.filter_map(Workload::repository).chain(self.repository(&BackupOf::Ledger))
    }

    /// See [`PasswordChange::Done`].
    #[must_use]
    pub fn version_of_password(&self, password: Option<&Secret>) -> u64 {
        let stored = password.and_then(Secret::name).and_then(|name| self.secrets.values.get(name));
        stored.map_or(0, |stored| stored.version)
    }

    fn set_former_password(&mut self, of: &BackupOf, former: Option<RepositoryPassword>) {
        match of {
            BackupOf::Ledger => {
                self.backup.iter_mut().for_each(|backup| backup.former_password.clone_from(&former))
            }
            BackupOf::Workload(name) => {
                if let Some(workload) = self.workloads.get_mut(name) {
                    workload.former_password = former.map(Box::new);
                }
            }
        }
    }

    /// Remembers the secrets that open the repositories of this specification.
    pub(in crate::ledger) fn note_backup_passwords(&mut self, spec: &WorkloadSpec) {
        let archive = spec.storage.archive();
        let of_archive = archive.and_then(|archive| archive.password.as_ref()?.name());
        spec.backup_secret().into_iter().chain(of_archive).for_each(|name| self.note_backup_password(name));
    }

    pub(in crate::ledger) fn note_backup_password(&mut self, name: &str) {
        if self.has(Feature::BackupPasswords) && self.secrets.values.contains_key(name) {
            self.secrets.backup_passwords.insert(name.to_owned());
        }
    }

    /// When a password of backups was last set. An earlier backup of the ledger lacks that value.
    #[must_use]
    pub fn backup_password_set_at(&self) -> Option<WallTime> {
        self.secrets
            .backup_passwords
            .iter()
            .filter_map(|name| Some(self.secrets.values.get(name)?.set_at))
            .max()
    }

    /// Call it before the secret gets a new value. If repositories may use the present value, that becomes a secret of its own.
    pub(in crate::ledger) fn keep_backup_password(&mut self, entry: &Entry<'_>, name: &str) {
        let Some(stored) = self.secrets.values.get(name).filter(|_| self.has(Feature::BackupPasswords))
        else {
            return;
        };
        let users: Vec<(BackupOf, RepositoryPassword)> = self
            .repositories()
            .filter(|repository| repository.has_snapshots && repository.uses_secret(name))
            .map(|repository| (repository.of.clone(), repository.present_password()))
            .collect();
        if users.is_empty() && !self.secrets.backup_passwords.contains(name) {
            return;
        }
        let kept = self.secrets.free_name(name, "former");
        let value = crate::ledger::StoredSecret { earlier: Default::default(), ..stored.clone() };
        self.secrets.values.insert(kept.clone(), value);
        self.secrets.backup_passwords.extend([name.to_owned(), kept.clone()]);
        self.operator_event(entry, name, secrets::FORMER_VALUE_KEPT.with(&[&name, &kept]));
        for (of, present) in users.into_iter().filter(|(_, present)| present.is_secret(name)) {
            let password = Some(Secret::Cluster(kept.clone()));
            self.set_former_password(&of, Some(RepositoryPassword { password, ..present }));
        }
    }

    pub(in crate::ledger) fn backup_password_changed(
        &mut self,
        entry: &Entry<'_>,
        of: &BackupOf,
        change: &PasswordChange,
    ) -> Outcome {
        let Some(repository) = self.repository(of) else {
            return Err(reject(RejectionReason::NotFound, secrets::NO_REPOSITORY.with(&[&of.name()])));
        };
        match change {
            PasswordChange::Begun if !repository.spec.lacks_password() => {}
            PasswordChange::Begun => {
                let present = repository.present_password();
                if !self.secrets.values.contains_key(BACKUP_PASSWORD) {
                    return Err(reject(
                        RejectionReason::Invalid,
                        secrets::PASSWORD_NEEDED.with(&[&of.name()]),
                    ));
                }
                let spec = match of {
                    BackupOf::Ledger => self.backup.as_mut().map(|backup| &mut backup.spec),
                    BackupOf::Workload(name) => {
                        self.workloads.get_mut(name).and_then(|workload| workload.spec.storage.backup_mut())
                    }
                };
                spec.into_iter()
                    .for_each(|spec| spec.password = Some(Secret::Cluster(BACKUP_PASSWORD.to_owned())));
                self.set_former_password(of, Some(present));
                self.note_backup_password(BACKUP_PASSWORD);
            }
            PasswordChange::Done { now, secret_version } => {
                if now.to != repository.spec.to
                    || self.version_of_password(now.password.as_ref()) != *secret_version
                {
                    return Err(reject(
                        RejectionReason::Stale,
                        secrets::PASSWORD_OVERTAKEN.with(&[&of.name()]),
                    ));
                }
                let former = (now.password != repository.spec.password).then(|| now.clone());
                self.set_former_password(of, former);
                self.operator_event(entry, of.name(), secrets::PASSWORD_CHANGED.with(&[&of.name()]));
            }
        }
        Ok(Reply::Done)
    }
}
