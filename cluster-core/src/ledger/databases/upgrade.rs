//! The major upgrade of a database: its record, and the changes from one stage to the next. From feature level 4 on.
//! `crate::database::upgrade` decides which stage is next.

use super::{
    archive::BackupOrder,
    roles::stale,
    spec::{DatabaseSpec, Lose},
    state::{ArchiveState, Confirming, Fork, Primary, Roles},
};
use crate::{
    database::{Database, upgrade::Advance},
    ids::{CopyId, Generation, InstanceId, NodeId},
    ledger::{
        EventType, Feature, Ledger, Rejection, RejectionReason, Reply, Workload, WorkloadSpec,
        apply::{Entry, Outcome, reject},
        validate::{Checked, ensure},
    },
    text::{Text, catalogue::databases},
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A major version, and the data directory for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionPlace {
    pub version: u32,
    pub path: String,
}

impl DatabaseSpec {
    #[must_use]
    pub fn place(&self) -> VersionPlace {
        VersionPlace { version: self.version, path: self.path.clone() }
    }

    pub fn set_place(&mut self, place: &VersionPlace) {
        self.version = place.version;
        self.path.clone_from(&place.path);
    }
}

impl VersionPlace {
    /// Where each host keeps this data while a later version runs.
    #[must_use]
    pub fn way_back(&self) -> String {
        format!("{}.holdfast/version-{}", self.path, self.version)
    }
}

/// The newest upgrade. It stays after its end, because a host that was away still has to move its directories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The version of the workload that asked for it.
    pub order: u64,
    pub from: VersionPlace,
    pub to: VersionPlace,
    pub stage: UpgradeStage,
    /// The primary that converts its data.
    pub node: NodeId,
    pub instance: InstanceId,
    pub generation: Generation,
    /// The roles of the other version, from the conversion on: of the old one, or after a rollback of the new one.
    pub other: Option<DataRoles>,
    /// When the old version stopped accepting writes. Set as long as the new version may confirm no commit, because it waits
    /// for a standby. Until then, a return to the old version loses nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_at: Option<WallTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeStage {
    /// The old version serves, while the hosts are checked and a backup is taken.
    Checking,
    /// The primary stops, and converts a copy of its data. No server is promoted.
    Converting,
    /// The new version runs, and each host keeps the old data.
    Converted,
    /// The new version stops for a rollback. No server is promoted.
    Returning,
    /// The new version runs, and the old data is removed.
    Finished,
    /// The old version runs.
    Abandoned,
}

/// The part of the roles that describes one version's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataRoles {
    pub system: Option<u64>,
    primary: Option<Primary>,
    confirming: Confirming,
    confirming_copy: Option<CopyId>,
    following_copies: BTreeMap<NodeId, CopyId>,
    forks: Vec<Fork>,
    archive: ArchiveState,
}

/// What a server says of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UpgradeReport {
    pub order: u64,
    pub result: UpgradeResult,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UpgradeResult {
    /// Its host could run the new version.
    Checked,
    Converted {
        system: u64,
        copy: CopyId,
    },
    Failed(String),
}

impl Upgrade {
    /// Where the servers have their data now.
    #[must_use]
    pub const fn place(&self) -> &VersionPlace {
        match self.stage {
            UpgradeStage::Checking | UpgradeStage::Converting | UpgradeStage::Abandoned => &self.from,
            UpgradeStage::Converted | UpgradeStage::Returning | UpgradeStage::Finished => &self.to,
        }
    }
}

impl Roles {
    /// Returns the replaced ones.
    fn replace_data_roles(&mut self, new: DataRoles) -> DataRoles {
        use core::mem::replace;
        DataRoles {
            system: replace(&mut self.system, new.system),
            primary: replace(&mut self.primary, new.primary),
            confirming: replace(&mut self.confirming, new.confirming),
            confirming_copy: replace(&mut self.confirming_copy, new.confirming_copy),
            following_copies: replace(&mut self.following_copies, new.following_copies),
            forks: replace(&mut self.forks, new.forks),
            archive: replace(&mut self.archive, new.archive),
        }
    }

    /// Since when the commits of a new version have waited for its first standby.
    #[must_use]
    pub fn commits_held_since(&self) -> Option<WallTime> {
        self.upgrade.as_ref().filter(|upgrade| upgrade.stage == UpgradeStage::Converted)?.paused_at
    }

    pub(super) fn release_commits(&mut self) {
        self.upgrade.iter_mut().for_each(|upgrade| upgrade.paused_at = None);
    }

    fn set_stage(&mut self, stage: UpgradeStage) {
        self.upgrade.iter_mut().for_each(|upgrade| upgrade.stage = stage);
    }

    /// Continues with the data of the other version.
    fn change_data(&mut self, new: DataRoles, stage: UpgradeStage) {
        let old = self.replace_data_roles(new);
        self.upgrade.iter_mut().for_each(|upgrade| upgrade.other = Some(old.clone()));
        self.set_stage(stage);
        self.switch = None;
        self.consent = None;
        self.restore = None;
        self.rebuilds.clear();
    }
}

impl Workload {
    /// An upgrade restarts the servers itself, so another version or path doesn't make them outdated.
    pub(in crate::ledger) fn needs_new_instance_since(&self, old: &WorkloadSpec) -> bool {
        let has_upgrade = self.roles.as_ref().is_some_and(|roles| roles.upgrade.is_some());
        match self.spec.storage.postgresql().filter(|_| has_upgrade) {
            Some(database) => in_place(old, &database.place()).needs_new_instance(&self.spec),
            None => old.needs_new_instance(&self.spec),
        }
    }
}

fn in_place(spec: &WorkloadSpec, place: &VersionPlace) -> WorkloadSpec {
    let mut spec = spec.clone();
    spec.storage.postgresql_mut().into_iter().for_each(|database| database.set_place(place));
    spec
}

/// Checks a specification with another version or path than the database has.
pub(super) fn check(
    database: &Database<'_>,
    spec: &WorkloadSpec,
    old: &DatabaseSpec,
    new: &DatabaseSpec,
) -> Checked {
    let name = database.name();
    let require = |holds: bool, what: &str| ensure(holds, || format!("workload {name}: {what}"));
    let upgrade = database.roles.upgrade.as_deref();
    if upgrade.is_some_and(|upgrade| upgrade.stage == UpgradeStage::Checking && upgrade.from == new.place()) {
        return Ok(());
    }
    require(!database.is_being_upgraded(), "its version and path can't change during an upgrade")?;
    require(
        new.version != old.version,
        "the path of a database changes only with its version; apply a new one under another name",
    )?;
    let has_way_back = upgrade.is_some_and(|upgrade| upgrade.stage == UpgradeStage::Converted);
    if new.version < old.version {
        let advice = match has_way_back {
            true => format!(
                "`holdfast workload rollback {name} --accept-loss` returns to the data from before the upgrade"
            ),
            false => "apply a new database under another name, and move the data with pg_dump".to_owned(),
        };
        return require(false, &format!("PostgreSQL can't be downgraded from {}; {advice}", old.version));
    }
    require(
        !has_way_back,
        &format!(
            "the last upgrade still keeps its way back; run `holdfast workload finish-upgrade {name}` first"
        ),
    )?;
    require(
        old.image.is_none() && new.image.is_none(),
        "a database from an image can't be upgraded in place; apply a new one under another name, and move the data with pg_dump",
    )?;
    let present = &database.workload.spec;
    let keys = |spec: &DatabaseSpec| DatabaseSpec {
        version: 0,
        path: String::new(),
        from: None,
        origin: None,
        ..spec.clone()
    };
    require(
        keys(old) == keys(new)
            && present.replicas == spec.replicas
            && !in_place(present, &new.place()).needs_new_instance(spec),
        "an upgrade may change only `version` and `path`; apply the other changes first, with --wait",
    )?;
    require(
        database.is_whole() && !database.is_in_maintenance(),
        &format!(
            "an upgrade needs a primary that all standbys follow, and no maintenance mode; see `holdfast workload show {name}`"
        ),
    )
}

impl Ledger {
    /// Begins an upgrade if the specification has a later version now, or ends one that it no longer asks for.
    pub(in crate::ledger) fn fit_upgrade(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        before: Option<VersionPlace>,
    ) {
        let Some((database, from)) = Database::named(self, name).zip(before) else { return };
        let Some(spec) = database.postgresql() else { return };
        let (to, primary) = (spec.place(), database.roles.primary.clone());
        let (has_archive, has_snapshots) = (spec.archive.is_some(), spec.backup.is_some());
        let Some((workload, primary)) = self.workloads.get_mut(name).zip(primary).filter(|_| from != to)
        else {
            return;
        };
        // The upgrade watches its own progress. A rollback by the clock could lose writes.
        workload.update = None;
        let Some(roles) = workload.roles.as_deref_mut() else { return };
        if to.version < from.version {
            return roles.set_stage(UpgradeStage::Abandoned);
        }
        if has_archive {
            roles.archiving.backup_order = Some(BackupOrder { id: entry.id, starts_over: false });
        } else if has_snapshots {
            roles.backup.ordered_at = Some(entry.now);
        }
        let summary = databases::UPGRADE_BEGUN.with(&[&name, &from.version, &to.version, &to.path]);
        let Primary { node, instance, generation, .. } = primary;
        let stage = UpgradeStage::Checking;
        roles.upgrade = Some(Box::new(Upgrade {
            order: entry.id,
            from,
            to,
            stage,
            node,
            instance,
            generation,
            other: None,
            paused_at: None,
        }));
        self.event(entry, EventType::RoleChanged, name, summary, &[]);
    }

    pub(super) fn upgrade_advanced(&mut self, entry: &Entry<'_>, name: &str, stage: UpgradeStage) -> Outcome {
        let found = Database::named(self, name).and_then(|database| {
            let upgrade = database.roles.upgrade.as_deref().filter(|upgrade| upgrade.stage == stage)?;
            let has_standbys = database.spec.lose == Lose::Nothing && database.workload.desired() > 1;
            Some((upgrade.clone(), database.upgrade_advance()?, has_standbys))
        });
        let (upgrade, advance, has_standbys) = found.ok_or_else(|| stale("the stage of the upgrade"))?;
        let on = self.node_name(upgrade.node);
        let roles = self.roles_mut(name).ok_or_else(|| stale("the upgrade"))?;
        let summary = match advance {
            Advance::Convert => {
                roles.set_stage(UpgradeStage::Converting);
                roles
                    .upgrade
                    .iter_mut()
                    .for_each(|upgrade| upgrade.paused_at = has_standbys.then_some(entry.now));
                roles.primary.iter_mut().for_each(|primary| primary.steps_down = true);
                databases::UPGRADE_CONVERTS.with(&[&name, &on])
            }
            Advance::UseConverted { system, copy } => {
                // The converted data is the only complete copy of a primary that has ended.
                let primary = roles.primary.clone().map(|old| Primary {
                    copy: Some(copy),
                    leading: None,
                    stopped_at: None,
                    ..old
                });
                roles.change_data(
                    DataRoles { system: Some(system), primary, ..DataRoles::default() },
                    UpgradeStage::Converted,
                );
                self.restart_servers(name);
                databases::UPGRADE_CONVERTED.with(&[
                    &name,
                    &upgrade.to.version,
                    &upgrade.to.path,
                    &upgrade.from.way_back(),
                ])
            }
            Advance::GiveUp(cause) => {
                self.return_to_old_version(entry, name, &upgrade, Some(&cause));
                databases::UPGRADE_FAILED.with(&[&name, &upgrade.from.version, &cause])
            }
            Advance::Return => {
                self.return_to_old_version(entry, name, &upgrade, None);
                databases::UPGRADE_UNDONE.with(&[&name, &upgrade.from.version])
            }
        };
        self.event(entry, EventType::RoleChanged, name, summary, &[]);
        Ok(Reply::Done)
    }

    fn return_to_old_version(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        upgrade: &Upgrade,
        failure: Option<&Text>,
    ) {
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let spec = in_place(&workload.spec, &upgrade.from);
        let Some(roles) = workload.roles.as_deref_mut() else { return };
        roles.set_stage(UpgradeStage::Abandoned);
        if let Some(old) = upgrade.other.clone() {
            roles.change_data(old, UpgradeStage::Abandoned);
            self.restart_servers(name);
        }
        self.take_back_spec(entry, &spec, upgrade.order, failure);
    }

    /// A server moves its directories when it starts.
    fn restart_servers(&mut self, name: &str) {
        let reason = databases::OTHER_VERSION.text();
        let slots = self.workloads.get_mut(name).into_iter().flat_map(|workload| workload.slots.values_mut());
        slots.filter_map(|slot| slot.placement.as_mut()).for_each(|placement| placement.evict(&reason));
        self.away.get_mut(name).into_iter().flatten().for_each(|away| away.placement.evict(&reason));
    }
}

fn with_way_back<'l>(database: &Database<'l>) -> Result<&'l Upgrade, Rejection> {
    let upgrade =
        database.roles.upgrade.as_deref().filter(|upgrade| upgrade.stage == UpgradeStage::Converted);
    upgrade
        .ok_or_else(|| reject(RejectionReason::NotWanted, databases::NO_WAY_BACK.with(&[&database.name()])))
}

/// Gives up the way back. Returns the text of the event.
pub(super) fn finished(database: &Database<'_>, roles: &mut Roles) -> Result<Text, Rejection> {
    let (upgrade, name) = (with_way_back(database)?, database.name());
    let has_standby = database.workload.desired() == 1 || database.nodes().any(|node| database.is_fit(node));
    if database.leading().is_none() || !has_standby {
        return Err(reject(RejectionReason::NotWanted, databases::UPGRADE_NOT_COPIED.with(&[&name])));
    }
    roles.set_stage(UpgradeStage::Finished);
    Ok(databases::UPGRADE_FINISHED.with(&[&name, &upgrade.from.version]))
}

/// Returns the text of the event.
pub(super) fn undo_ordered(database: &Database<'_>, roles: &mut Roles) -> Result<Text, Rejection> {
    let upgrade = with_way_back(database)?;
    if database.ledger.has(Feature::ProvenRestores) && database.is_being_restored() {
        return Err(reject(
            RejectionReason::NotWanted,
            databases::RESTORE_UNDER_WAY.with(&[&database.name()]),
        ));
    }
    roles.set_stage(UpgradeStage::Returning);
    roles.primary.iter_mut().for_each(|primary| primary.steps_down = true);
    Ok(databases::UNDO_ORDERED.with(&[&database.name(), &upgrade.from.version]))
}
