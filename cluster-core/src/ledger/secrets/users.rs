//! Which workloads and channels use a secret, and which instances have an old value of it.

use crate::{
    ledger::{
        AlertingConfig, Feature, FileSpec, Ledger, Placement, Reload, Secret, SecretRef, Setting, Workload,
        WorkloadSpec, apply::Entry,
    },
    limits::PROJECT_SECRET_PREFIX,
    text::catalogue::secrets,
};
use std::collections::{BTreeMap, BTreeSet};

impl Secret {
    /// Its name, if the cluster stores it.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Cluster(name) => Some(name),
            Self::File(_) | Self::Env(_) => None,
        }
    }
}

impl WorkloadSpec {
    /// The cluster's secrets that it uses. A name may come twice.
    pub fn secret_names(&self) -> impl Iterator<Item = &str> {
        let database = self.storage.postgresql().into_iter();
        let of_users = database.clone().flat_map(|database| database.users.values()).filter_map(Secret::name);
        let of_archives = database.flat_map(|database| database.archive_passwords()).filter_map(Secret::name);
        let of_clouds = self.clouds().flat_map(|cloud| cloud.secret_names());
        self.loaded_secrets().chain(of_users).chain(self.backup_secret()).chain(of_archives).chain(of_clouds)
    }

    /// Those that an instance gets at its start. The others are read whenever they are needed.
    pub fn loaded_secrets(&self) -> impl Iterator<Item = &str> {
        self.secrets_in_variables().chain(self.secrets_in_files())
    }

    #[must_use]
    pub fn backup_secret(&self) -> Option<&str> {
        self.storage.backup()?.password.as_ref()?.name()
    }

    pub fn secrets_in_variables(&self) -> impl Iterator<Item = &str> {
        self.exec.secrets.values().filter_map(Secret::name)
    }

    pub fn secrets_in_files(&self) -> impl Iterator<Item = &str> {
        self.files.values().flat_map(FileSpec::secret_names)
    }
}

impl AlertingConfig {
    /// Each secret, and who uses it.
    pub fn secrets(&self) -> impl Iterator<Item = (String, &SecretRef)> {
        let of_channels = self.channels.iter().flat_map(|(channel, found)| {
            found.settings.values().filter_map(move |setting| match setting {
                Setting::Secret(secret) => Some((format!("channel.{channel}"), secret)),
                _ => None,
            })
        });
        let of_watchdog =
            self.watchdog.iter().flat_map(|watchdog| watchdog.proxy.iter().chain([&watchdog.url]));
        of_channels.chain(of_watchdog.map(|secret| ("watchdog".to_owned(), secret)))
    }

    /// Each use of one of the cluster's secrets: who uses it, and the secret's name.
    pub fn secret_uses(&self) -> impl Iterator<Item = (String, &str)> {
        self.secrets().filter_map(|(user, secret)| match secret {
            SecretRef::Cluster(name) => Some((user, name.as_str())),
            SecretRef::File(_) | SecretRef::Env(_) | SecretRef::Inline(_) => None,
        })
    }

    #[must_use]
    pub fn users_of_secret(&self, name: &str) -> BTreeSet<String> {
        self.secret_uses().filter(|(_, used)| *used == name).map(|(user, _)| user).collect()
    }
}

impl Ledger {
    /// By the name of a secret. A workload also uses those of the versions that still run, or to which it may roll back
    /// by itself. Each kept version of a project is a secret, so those count, too.
    #[must_use]
    pub fn users_of_secrets(&self) -> BTreeMap<&str, Vec<&Workload>> {
        let mut users: BTreeMap<&str, Vec<&Workload>> = BTreeMap::new();
        for workload in self.workloads.values() {
            let running = workload.placed().map(|placement| workload.spec_of(placement));
            let may_roll_back = workload.update.is_some() && workload.good_version != 0;
            let good = may_roll_back.then(|| workload.spec_at(workload.good_version));
            let earlier = workload.versions.iter().filter_map(|version| version.spec.as_deref());
            let specs = running
                .chain(good)
                .chain(earlier.filter(|spec| spec.driver.capabilities().defined_in_secret));
            let names: BTreeSet<&str> =
                specs.chain([&workload.spec]).flat_map(WorkloadSpec::secret_names).collect();
            for name in names {
                users.entry(name).or_default().push(workload);
            }
        }
        users
    }

    /// Deletes the secrets in which the versions of a removed Compose project were stored.
    pub(in crate::ledger) fn delete_secrets_of_project(&mut self, removed: &Workload) {
        let versions = removed.versions.iter().filter_map(|version| version.spec.as_deref());
        let projects =
            versions.chain([&removed.spec]).filter(|spec| spec.driver.capabilities().defined_in_secret);
        let users = self.users_of_secrets();
        let unused: Vec<&str> = projects
            .flat_map(WorkloadSpec::secret_names)
            .filter(|name| name.starts_with(PROJECT_SECRET_PREFIX) && !users.contains_key(name))
            .collect();
        for name in unused {
            self.secrets.values.remove(name);
        }
    }

    /// Whether the instance may have got the secret before it was last set.
    #[must_use]
    pub fn has_old_value(&self, workload: &Workload, placement: &Placement, name: &str) -> bool {
        let Some(secret) = self.secrets.values.get(name) else { return false };
        let (spec, loaded) = (workload.spec_of(placement), placement.secrets);
        (loaded.in_variables < secret.version && spec.secrets_in_variables().any(|used| used == name))
            || (loaded.in_files < secret.version && spec.secrets_in_files().any(|used| used == name))
    }

    /// Gives the newest value to the instances of services. A job that runs isn't interrupted.
    pub(super) fn refresh_users(&mut self, entry: &Entry<'_>, name: &str) {
        let keeps_last_good = self.has(Feature::LastGoodSecrets);
        let is_behind = |workload: &&Workload| {
            let is_slot_behind = workload.slots.values().any(|slot| match &slot.placement {
                Some(placement) => self.has_old_value(workload, placement, name),
                None => slot.failure.is_some(),
            });
            let mut away =
                self.away.get(&workload.spec.name).filter(|_| keeps_last_good).into_iter().flatten();
            workload.spec.is_service()
                && workload.desired() > 0
                && (is_slot_behind || away.any(|away| self.has_old_value(workload, &away.placement, name)))
        };
        let users = self.users_of_secrets().remove(name).unwrap_or_default();
        let behind: Vec<String> =
            users.into_iter().filter(is_behind).map(|workload| workload.spec.name.clone()).collect();
        for user in &behind {
            let Some(workload) = self.workloads.get_mut(user) else { continue };
            let spec = &workload.spec;
            if keeps_last_good {
                if let Some(rotation) =
                    workload.rotation.as_mut().filter(|found| found.last_good.contains_key(name))
                {
                    rotation.ordered.insert(name.to_owned());
                }
                self.resume_rotation(user);
                self.order_new_value(user, name);
            } else if spec.reloads_files() && spec.secrets_in_variables().all(|used| used != name) {
                workload.placed_mut().for_each(|placement| placement.reload = Some(Reload::Wanted));
            } else if spec.loaded_secrets().any(|used| used == name) {
                workload.restart_through = self.generation;
            }
            self.retry_unrecoverable(user);
        }
        if !behind.is_empty() {
            self.operator_event(entry, name, secrets::USERS_REFRESHED.with(&[&name]));
        }
    }
}
