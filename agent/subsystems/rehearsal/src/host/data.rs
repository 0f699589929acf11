//! Provides the data of the workloads: views of this host's copies, or a restored snapshot.

use super::{root::Root, watch::Watch};
use crate::{
    error::{Context as _, NotTried},
    plan::{Directory, Outcome, Plan, SnapshotSource},
};
use cluster_core::{
    ledger::WorkloadSpec,
    text::{Text, ToText as _, catalogue::rehearsals},
    time::WallTime,
};
use holdfast_backup::{DataError, Restored, Settings};
use holdfast_common::clock;
use holdfast_volume::{RunDirectory, StandbyView};
use std::{path::Path, sync::Arc};

#[derive(Default)]
pub struct Data {
    pub directories: Vec<Directory>,
    /// The time of the oldest data, by this host's clock.
    pub taken_at: Option<WallTime>,
    views: Vec<(String, Arc<StandbyView>)>,
}

impl Data {
    /// This may take long, so it comes before any view begins.
    pub fn restore_snapshots(plan: &Plan, root: &Root) -> Result<Self, Outcome> {
        let mut data = Self::default();
        for member in &plan.members {
            let Some(SnapshotSource { id, settings }) = &member.snapshot else { continue };
            let target = root.new_directory()?.join("data");
            // Without the workload's records on this host, the restore can't touch its real directory.
            let elsewhere = Settings {
                path: target.display().to_string(),
                state_dir: None,
                known: None,
                ..settings.clone()
            };
            match holdfast_backup::restore(&elsewhere, Some(id)) {
                Ok(Restored::Snapshot { snapshot, .. }) => {
                    data.taken_at = Some(snapshot.time);
                }
                Ok(Restored::Current | Restored::Empty) => unreachable!("a restore has a snapshot"),
                Err(DataError::NoSpace { .. }) => return Err(NotTried(rehearsals::LOW_SPACE.text()).into()),
                Err(error) => {
                    let why = rehearsals::NOT_RESTORED.with(&[&error.to_text()]);
                    return Err(Outcome::failure(&member.spec.name, why));
                }
            }
            data.stage(root, &member.spec, &target, &settings.path)?;
        }
        Ok(data)
    }

    pub fn open_views(&mut self, plan: &Plan, root: &Root, watch: &Watch) -> Result<(), NotTried> {
        for member in plan.members.iter().filter(|member| member.needs_view()) {
            let (spec, name) = (&member.spec, &member.spec.name);
            let has_numeric_owners = spec.driver.capabilities().uses_containers;
            self.taken_at.get_or_insert_with(clock::host_wall);
            let view = StandbyView::open(&RunDirectory::of(plan.node, name), has_numeric_owners);
            let view = Arc::new(view.map_err(|error| view_failure(name, &error))?);
            watch.add_view(name, view.clone());
            if let Some(path) = spec.data_directory().filter(|_| member.snapshot.is_none()) {
                self.stage(root, spec, view.data(), path)?;
            }
            for (path, source) in view.further_directories().to("read the volume")? {
                self.stage(root, spec, &source, &path)?;
            }
            self.views.push((name.clone(), view));
        }
        Ok(())
    }

    /// What the service has read is right only if this succeeds.
    pub fn confirm(&self) -> Result<(), NotTried> {
        self.views
            .iter()
            .try_for_each(|(name, view)| view.confirm().map_err(|error| view_failure(name, &error)))
    }

    fn stage(&mut self, root: &Root, spec: &WorkloadSpec, source: &Path, path: &str) -> Result<(), NotTried> {
        let staged = root.stage(source, self.directories.len())?;
        self.directories.push(Directory { workload: spec.name.clone(), staged, path: path.to_owned() });
        Ok(())
    }
}

fn view_failure(workload: &str, error: &holdfast_volume::Error) -> NotTried {
    NotTried(rehearsals::VIEW_FAILED.with(&[&workload, &Text::from(error.to_string())]))
}
