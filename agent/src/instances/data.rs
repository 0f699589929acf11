//! The snapshots of the data on this node: of running instances, at their stops, and before and after moves.

use super::{guards::Guards, servers::Snapshots};
use cluster_core::{
    host::{Host, Key, LastSnapshot, Supervised, Wanted},
    ids::NodeId,
    ledger::{Body, Ledger, Report},
    text::Text,
    time::WallTime,
};
use holdfast_backup::Settings;
use holdfast_workload::{
    backups::{self, Backups, Data},
    data::{self, Here},
    preparations::Preparations,
    unsaved_data::UnsavedData,
};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use tokio::sync::mpsc;

pub(super) struct DataCare {
    /// For each slot with snapshots, what the ledger knows about its data.
    pub settings: BTreeMap<Key, Settings>,
    pub backups: Backups,
    pub preparations: Preparations,
    pub unsaved: UnsavedData,
}

impl DataCare {
    pub fn follow_ledger(&mut self, host: &Host, ledger: &Ledger, guards: &Guards) {
        let here = Here::from(&guards.identity);
        let settings_of = |(key, wanted): (&Key, &Wanted)| {
            let workload = ledger.workloads.get(&key.0)?;
            Some((
                key.clone(),
                data::settings(ledger, workload, &wanted.spec, key.1, wanted.generation, here)?,
            ))
        };
        self.settings = host.wanted().iter().filter_map(settings_of).collect();
        self.preparations.update(ledger, here, &guards.abilities.borrow());
        if !host.is_stopping() {
            self.unsaved.update(ledger, here);
        }
    }

    pub fn update_backups(&mut self, host: &Host, guards: &Guards, of_servers: &Snapshots) {
        let backup_of = |one: Supervised<'_>| {
            let backup =
                of_servers.get(&one.instance).cloned().or_else(|| self.of_directory(host, guards, one))?;
            Some((one.instance, backup))
        };
        let all = host.supervised().filter(|one| one.is_running).filter_map(backup_of).collect();
        self.backups.set(all);
    }

    /// With the time of an operator's order.
    fn of_directory(
        &self,
        host: &Host,
        guards: &Guards,
        one: Supervised<'_>,
    ) -> Option<(Data, Option<WallTime>)> {
        let (wanted, mut settings) = (one.wanted?, self.settings.get(one.key)?.clone());
        settings.generation = host.generation_of(one.instance)?;
        // Its hooks get the variables of the instance.
        settings.env = wanted.environment();
        settings.env.extend(
            guards.supervisor.started(one.instance).iter().flat_map(|state| state.spec.instance_variables()),
        );
        let data = Data {
            settings,
            every: Duration::from_millis(wanted.spec.storage.backup()?.every_ms),
            restored: wanted.restore.is_some(),
            reports_start: true,
        };
        Some((data, wanted.order))
    }

    /// The content of `Settings::stop_file`.
    pub fn stop_file(&self, key: &Key, last_snapshot: LastSnapshot) -> Option<Vec<u8>> {
        match last_snapshot {
            LastSnapshot::AsAtStart => None,
            LastSnapshot::Skipped => Some(Vec::new()),
            LastSnapshot::WithPresentSettings => serde_json::to_vec(self.settings.get(key)?).ok(),
        }
    }

    /// Set if this reports the end of an instance with data.
    pub fn of_ended_instance(&self, body: &Body) -> Option<Settings> {
        let Body::InstanceReported { workload, index, generation, report, .. } = body else { return None };
        if !matches!(report, Report::Ended { .. } | Report::GaveUp { .. }) {
            return None;
        }
        Some(Settings { generation: *generation, ..self.settings.get(&(workload.clone(), *index))?.clone() })
    }
}

/// Reports first whether the last snapshot has all data of the instance, and then its end. So the ledger knows at the end
/// where the next one can start.
pub(super) async fn report_end(
    exe: PathBuf,
    reports: mpsc::Sender<Body>,
    node: NodeId,
    settings: Settings,
    end: Body,
) {
    let state = backups::state(&exe, &settings).await.unwrap_or_default();
    if state.generation == Some(settings.generation) && (state.saved.is_some() || state.failed.is_some()) {
        let snapshot = state.saved.map(backups::of_ledger).map(Box::new);
        let Settings { workload, index, generation, .. } = settings;
        let body = Body::DataSaved {
            workload,
            index,
            node,
            generation,
            snapshot,
            error: state.failed.map(Text::from),
        };
        let _stopping = reports.send(body).await;
    }
    let _stopping = reports.send(end).await;
}
