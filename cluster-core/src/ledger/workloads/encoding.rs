//! The released encoding of a workload's specification. Its storage has three fields there.
//!
//! Fields that aren't in the first release are left out while they have their default value. Their order is a part of the
//! format, because fingerprints of requests depend on it.

use crate::ledger::{
    AddressSpec, CheckSpec, CronSchedule, DataSpec, Driver, ExecSpec, FileSpec, Hooks, Kind, MetricsSpec,
    PlacementSpec, PortProtocol, RecoverySpec, ReloadSpec, Resources, ServerSpec, Storage, StorageParts,
    UpdateSpec, VolumeSpec, WorkloadSpec, is_default,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{borrow::Cow, collections::BTreeMap};

#[derive(Serialize, Deserialize)]
#[serde(rename = "WorkloadSpec")]
struct Encoded<'s> {
    name: Cow<'s, str>,
    kind: Kind,
    replicas: u32,
    priority: u8,
    ports: Cow<'s, BTreeMap<String, u16>>,
    exec: Cow<'s, ExecSpec>,
    recovery: Cow<'s, RecoverySpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    checks: Cow<'s, [CheckSpec]>,
    #[serde(default, skip_serializing_if = "is_default")]
    driver: Cow<'s, Driver>,
    #[serde(default, skip_serializing_if = "is_default")]
    resources: Cow<'s, Resources>,
    #[serde(default, skip_serializing_if = "is_default")]
    placement: Cow<'s, PlacementSpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    schedule: Cow<'s, Option<CronSchedule>>,
    #[serde(default, skip_serializing_if = "is_default")]
    update: Cow<'s, UpdateSpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    hooks: Cow<'s, Hooks>,
    #[serde(default, skip_serializing_if = "is_default")]
    data: Option<Cow<'s, DataSpec>>,
    #[serde(default, skip_serializing_if = "is_default")]
    metrics: Cow<'s, Option<MetricsSpec>>,
    #[serde(default, skip_serializing_if = "is_default")]
    deadline_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    addresses: Cow<'s, [AddressSpec]>,
    #[serde(default, skip_serializing_if = "is_default")]
    drain_wait_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    database: Option<Cow<'s, ServerSpec>>,
    #[serde(default, skip_serializing_if = "is_default")]
    volume: Option<Cow<'s, VolumeSpec>>,
    #[serde(default, skip_serializing_if = "is_default")]
    files: Cow<'s, BTreeMap<String, FileSpec>>,
    #[serde(default, skip_serializing_if = "is_default")]
    reload: Cow<'s, Option<Box<ReloadSpec>>>,
    #[serde(default, skip_serializing_if = "is_default")]
    after: Cow<'s, [String]>,
    #[serde(default, skip_serializing_if = "is_default")]
    alert_checks: Cow<'s, [CheckSpec]>,
    #[serde(default, skip_serializing_if = "is_default")]
    port_protocols: Cow<'s, BTreeMap<String, PortProtocol>>,
    #[serde(default, skip_serializing_if = "is_default")]
    ignored_paths: Cow<'s, [String]>,
    #[serde(default, skip_serializing_if = "is_default")]
    rehearse_every_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    no_data: bool,
}

impl Serialize for WorkloadSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (data, database, volume) = match &self.storage {
            Storage::None => (None, None, None),
            Storage::Snapshots(data) => (Some(&**data), None, None),
            Storage::Volume { volume, snapshots } => (snapshots.as_deref(), None, Some(&**volume)),
            Storage::Servers(servers) => (None, Some(servers), None),
            Storage::Conflicting(all) => (all.data.as_ref(), all.database.as_ref(), all.volume.as_deref()),
        };
        let encoded = Encoded {
            name: Cow::Borrowed(&self.name),
            kind: self.kind,
            replicas: self.replicas,
            priority: self.priority,
            ports: Cow::Borrowed(&self.ports),
            exec: Cow::Borrowed(&self.exec),
            recovery: Cow::Borrowed(&self.recovery),
            checks: Cow::Borrowed(&self.checks),
            driver: Cow::Borrowed(&self.driver),
            resources: Cow::Borrowed(&self.resources),
            placement: Cow::Borrowed(&self.placement),
            schedule: Cow::Borrowed(&self.schedule),
            update: Cow::Borrowed(&self.update),
            hooks: Cow::Borrowed(&self.hooks),
            metrics: Cow::Borrowed(&self.metrics),
            deadline_ms: self.deadline_ms,
            addresses: Cow::Borrowed(&self.addresses),
            drain_wait_ms: self.drain_wait_ms,
            files: Cow::Borrowed(&self.files),
            reload: Cow::Borrowed(&self.reload),
            after: Cow::Borrowed(&self.after),
            alert_checks: Cow::Borrowed(&self.alert_checks),
            port_protocols: Cow::Borrowed(&self.port_protocols),
            ignored_paths: Cow::Borrowed(&self.ignored_paths),
            rehearse_every_ms: self.rehearse_every_ms,
            no_data: self.no_data,
            data: data.map(Cow::Borrowed),
            database: database.map(Cow::Borrowed),
            volume: volume.map(Cow::Borrowed),
        };
        encoded.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for WorkloadSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Encoded::deserialize(deserializer).map(Self::from)
    }
}

impl From<Encoded<'_>> for WorkloadSpec {
    fn from(encoded: Encoded<'_>) -> Self {
        let storage = StorageParts {
            data: encoded.data.map(Cow::into_owned),
            database: encoded.database.map(Cow::into_owned),
            volume: encoded.volume.map(Cow::into_owned).map(Box::new),
        };
        Self {
            name: encoded.name.into_owned(),
            kind: encoded.kind,
            replicas: encoded.replicas,
            priority: encoded.priority,
            ports: encoded.ports.into_owned(),
            exec: encoded.exec.into_owned(),
            recovery: encoded.recovery.into_owned(),
            checks: encoded.checks.into_owned(),
            driver: encoded.driver.into_owned(),
            resources: encoded.resources.into_owned(),
            placement: encoded.placement.into_owned(),
            schedule: encoded.schedule.into_owned(),
            update: encoded.update.into_owned(),
            hooks: encoded.hooks.into_owned(),
            metrics: encoded.metrics.into_owned(),
            deadline_ms: encoded.deadline_ms,
            addresses: encoded.addresses.into_owned(),
            drain_wait_ms: encoded.drain_wait_ms,
            files: encoded.files.into_owned(),
            reload: encoded.reload.into_owned(),
            after: encoded.after.into_owned(),
            alert_checks: encoded.alert_checks.into_owned(),
            port_protocols: encoded.port_protocols.into_owned(),
            ignored_paths: encoded.ignored_paths.into_owned(),
            rehearse_every_ms: encoded.rehearse_every_ms,
            no_data: encoded.no_data,
            storage: storage.into(),
        }
    }
}
