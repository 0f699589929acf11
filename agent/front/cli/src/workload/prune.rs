//! `holdfast workload apply --prune`: deletes the workloads that the files don't have.

use super::stop;
use crate::{
    client::CliClient,
    confirm,
    error::{CliError, failure},
    error_json,
    text::{count, or_dash},
    workload,
};
use holdfast_proto::v1::{DeleteWorkloadRequest, PlanAction, PlannedChange, Workload, WorkloadSpec};
use std::cmp::Reverse;

/// The workloads to delete, as they were when they were shown.
#[derive(Debug, Default)]
pub struct Prune {
    surplus: Vec<Workload>,
    /// How many workloads the cluster has.
    total: usize,
}

impl Prune {
    pub fn new(mut known: Vec<Workload>, specs: &[WorkloadSpec]) -> Self {
        known.retain(|workload| !workload.deleted);
        let total = known.len();
        known.retain(|workload| specs.iter().all(|spec| spec.name != workload.name));
        // Stops go in the reverse order of `after`.
        let ranks = super::order::ranks(known.iter().flat_map(|workload| &workload.spec));
        known.sort_by_key(|workload| Reverse(ranks.get(&workload.name).copied()));
        Self { surplus: known, total }
    }

    pub fn is_empty(&self) -> bool {
        self.surplus.is_empty()
    }

    pub fn changes(&self) -> impl Iterator<Item = PlannedChange> {
        self.surplus.iter().map(change)
    }

    /// What will be deleted. `has_directory`: whether an argument names one.
    pub fn warning(&self, has_directory: bool) -> String {
        let all = count(u64::try_from(self.total).unwrap_or(u64::MAX), "workload");
        let mut text = format!(
            "Warning: --prune deletes {} of the cluster's {all}, which these files don't have:\n",
            self.surplus.len()
        );
        for workload in &self.surplus {
            let actor = workload.versions.last().map_or("", |version| &version.actor);
            let (name, running, actor) = (or_dash(&workload.name), workload.running, or_dash(actor));
            text.push_str(&format!("  {name}: {running} running, last applied by {actor}\n"));
        }
        if !has_directory {
            text.push_str("No directory was given. Workloads from all other files are deleted, too.\n");
        }
        text + "Their instances stop. Their data and snapshots are kept.\n"
    }

    /// Asks whether they may be deleted. Without an answer they may not.
    pub async fn confirm(&self) -> Result<(), CliError> {
        match confirm::yes_or_no("Apply the files, and delete these workloads?").await? {
            Some(true) => Ok(()),
            Some(false) => Err(CliError::Declined("nothing was applied or deleted".into())),
            None => Err(CliError::NobodyToAsk(
                "nothing was applied or deleted, as nobody can be asked here; add --yes to delete these workloads".into(),
            )),
        }
    }

    /// Deletes them, and adds each to `changes`. Deletes none if one was changed since it was shown.
    pub async fn delete(&self, client: &CliClient, changes: &mut Vec<PlannedChange>) -> Result<(), CliError> {
        if self.is_empty() {
            return Ok(());
        }
        if let Some(name) = self.changed_since(&workload::all(client).await?) {
            return Err(failure!(
                Superseded,
                "{name} was changed meanwhile, so no workload was deleted; repeat this command"
            ));
        }
        for workload in &self.surplus {
            let deleted = client.delete_workload(DeleteWorkloadRequest { name: workload.name.clone() }).await;
            match deleted.map_err(CliError::from) {
                Ok(_) => changes.push(change(workload)),
                Err(error) if error_json::code(&error) == "not_found" => continue,
                Err(error) => return Err(error),
            }
            stop::warn_of_lost_nodes(workload);
        }
        Ok(())
    }

    fn changed_since(&self, now: &[Workload]) -> Option<String> {
        let differs = |now: &&Workload| {
            !now.deleted
                && self.surplus.iter().any(|shown| shown.name == now.name && shown.version != now.version)
        };
        now.iter().find(differs).map(|workload| or_dash(&workload.name))
    }
}

fn change(workload: &Workload) -> PlannedChange {
    let data = workload.spec.as_ref().and_then(|spec| spec.data.as_ref());
    PlannedChange {
        workload: workload.name.clone(),
        action: PlanAction::Delete.into(),
        version: workload.version,
        notes: data
            .iter()
            .map(|data| match data.copies {
                Some(_) => format!("{} is unmounted; its images and snapshots are kept", data.path),
                None => format!("its data in {} and its snapshots are kept", data.path),
            })
            .collect(),
        stopped: workload.stopped,
        ..PlannedChange::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(name: &str) -> Workload {
        Workload { name: name.into(), version: 4, ..Workload::default() }
    }

    #[test]
    fn only_workloads_without_a_file_are_deleted() {
        let specs = [WorkloadSpec { name: "web".into(), ..WorkloadSpec::default() }];
        let ending = Workload { deleted: true, ..known("ending") };
        let prune = Prune::new(vec![known("web"), known("old"), ending], &specs);
        assert_eq!(prune.changes().map(|change| change.workload).collect::<Vec<_>>(), ["old"]);
        assert!(prune.warning(true).contains("1 of the cluster's 2 workloads"));
        assert!(prune.warning(false).contains("all other files"));
        assert_eq!(prune.changed_since(&[known("old"), Workload { version: 5, ..known("web") }]), None);
        assert_eq!(prune.changed_since(&[Workload { version: 5, ..known("old") }]).as_deref(), Some("old"));
    }
}
