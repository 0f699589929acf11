//! Gives each service the data that it has last written, although a version names that data differently, or refuses the version.
//!
//! `apply` compares two versions, too. But it doesn't know the volumes of images, nor what ran before a deletion, a rollback or
//! a restore of the ledger. The data's own record does.

use super::{
    Adoption, Storage, is_empty, keep_aside,
    last_use::{LastUse, WrittenMount},
};
use crate::{
    Error,
    plan::Plan,
    project::{ANONYMOUS, Choice, Project, Source, is_within, overlap},
};
use cluster_core::ledger::FoundDirectory;
use holdfast_mirror::{Context as _, marks};
use std::{fs, io, path::Path};

/// Between two paths in the data.
struct Move {
    from: String,
    to: String,
}

impl Storage {
    /// Fails if a service would get other data than it has last written, unless that is accepted. Changes nothing.
    pub fn check_succession(&self, plan: &Plan) -> Result<(), Error> {
        self.moves_for(plan).map(drop)
    }

    /// Does the same check, and moves the data to the paths that the plan mounts. Its former users must have stopped.
    pub fn continue_last_use(&mut self, plan: &Plan) -> Result<(), Error> {
        self.notice_restore(&plan.version.project);
        self.undo_other_replacements(&plan.version.project)?;
        self.moves_for(plan)?.iter().try_for_each(|step| self.move_data(step, &plan.version.project))
    }

    /// Whether the next start would move data, copy a source in, or carry edits over.
    #[must_use]
    pub fn awaits_start(&self, project: &Project) -> bool {
        if matches!(self.record.adoption, Adoption::GivenBack { .. }) {
            return false;
        }
        let present_use = self.record.on_trial.as_ref().unwrap_or(&self.record.last_use);
        let mut imports = project.imports.iter();
        imports.any(|(path, import)| self.replaces(import) || !self.was_used(path))
            || !self.record.returned.is_empty()
            || !self.pending_edits(project).is_empty()
            || !(present_use.is_unknown() || present_use.has_mounts_of(project))
    }

    /// Called before the containers of the plan start. An update that exchanges data as the operator has chosen can still be
    /// rolled back, until it is confirmed.
    pub(super) fn begin_use(&mut self, plan: &Plan) {
        let project = &plan.version.project;
        if self.record.last_use.id != project.id || self.valid_choice(project).is_open() {
            self.note_use(plan);
        } else {
            self.record.on_trial = Some(LastUse::of(plan));
        }
    }

    /// Called once the services of the plan are up.
    pub fn confirm(&mut self, plan: &Plan) -> Result<(), Error> {
        self.note_use(plan);
        self.confirm_carried(plan);
        self.save_as_carried_out(&plan.version.project)
    }

    fn note_use(&mut self, plan: &Plan) {
        self.record.last_use = LastUse::of(plan);
        self.record.on_trial = None;
        self.record.replaced.extend(plan.version.project.decision.iter().map(|decision| decision.id.clone()));
    }

    /// The operator's choice, unless it has been carried out.
    pub(super) fn valid_choice(&self, project: &Project) -> Choice {
        let decision =
            project.decision.as_ref().filter(|decision| !self.record.replaced.contains(&decision.id));
        decision.map_or(Choice::Newest, |decision| decision.choice)
    }

    fn moves_for(&self, plan: &Plan) -> Result<Vec<Move>, Error> {
        let (project, last_use) = (&plan.version.project, &self.record.last_use);
        let choice = self.valid_choice(project);
        let is_given_back = matches!(self.record.adoption, Adoption::GivenBack { .. });
        let mut moves: Vec<Move> = Vec::new();
        // In an update, `--replace-data` accepts each exchange, but the data of other mounts still follows its service.
        let is_accepted = choice == Choice::Host;
        if (is_accepted && last_use.id != project.id) || (is_given_back && choice != Choice::Workload) {
            return Ok(moves);
        }
        if !is_accepted {
            self.check_former_loans(project)?;
            last_use.host_mounts.iter().try_for_each(|former| self.check_host_path(former, plan))?;
        }
        if last_use.is_unknown() && choice.is_open() {
            self.check_paths_without_last_use(project)?;
        }
        for former in &last_use.mounts {
            let is_former = |path: &String| overlap(path, &former.path);
            let keeps_it = |name: &str| plan.services[name].data_paths().any(is_former);
            if last_use.services_of(former, project).into_iter().any(keeps_it)
                || moves.iter().any(|step| is_within(&former.path, &step.from))
            {
                continue;
            }
            let is_shared = plan.data_paths().any(is_former);
            let is_taken = |path: &String| moves.iter().any(|step| overlap(&step.to, path));
            match last_use.successor_of(former, plan) {
                Some(to) if !is_shared && !is_taken(&to) && self.may_move(former, &to, project) => {
                    moves.push(Move { from: former.path.clone(), to });
                }
                Some(earlier)
                    if choice == Choice::Workload && last_use.id == project.id && self.has_data(&earlier) => {
                }
                _ if is_accepted => {}
                None if last_use.is_restored && !project.loans.is_empty() => {}
                Some(_) | None => self.check_not_covered(former, plan)?,
            }
        }
        Ok(moves)
    }

    /// Whether data of a service is at this path now. `was_used` may stay true after that data has moved elsewhere.
    fn has_data(&self, path: &str) -> bool {
        self.record.used.iter().any(|used| overlap(used, path) && self.root.join(used).exists())
    }

    fn may_move(&self, former: &WrittenMount, to: &str, project: &Project) -> bool {
        let last_use = &self.record.last_use;
        if last_use.is_restored {
            // Older data at that path is set aside.
            return !last_use.mounts.iter().any(|mount| overlap(&mount.path, to));
        }
        // For a new workload, `apply` has compared each import with the data. In an update, it has compared the named sources.
        let is_update = last_use.id == project.id;
        let is_anonymous = is_within(&former.path, ANONYMOUS) || is_within(to, ANONYMOUS);
        // If `to` was used but has no data, its data was moved away earlier, and may move back.
        let follows = match self.valid_choice(project) {
            Choice::Newest => is_anonymous || self.was_used(to),
            Choice::Host => is_anonymous,
            Choice::Workload => true,
        };
        let mut imports = project.imports.iter().filter(|(path, _)| overlap(path, to));
        let awaits_import = imports.any(|(path, import)| self.replaces(import) || !self.was_used(path));
        !self.has_data(to) && (!is_update || (follows && !awaits_import))
    }

    fn check_not_covered(&self, former: &WrittenMount, plan: &Plan) -> Result<(), Error> {
        let (project, target) = (&plan.version.project, &former.target);
        let has_other_mount = |name: &&str| {
            // Each of several replicas gets an anonymous volume of the engine.
            plan.services[*name].mounts.contains_key(target)
                || project.services[*name].has_mount_at(target)
                || (project.services[*name].replicas > 1 && is_within(&former.path, ANONYMOUS))
        };
        match self.record.last_use.services_of(former, project).into_iter().find(has_other_mount) {
            Some(service) if !is_empty(&self.root.join(&former.path))? => {
                Err(exchanged(service, former, former.source_name()))
            }
            _ => Ok(()),
        }
    }

    /// Fails if replicated data would take the place of a path of the host, without the files that are there.
    fn check_host_path(&self, former: &WrittenMount, plan: &Plan) -> Result<(), Error> {
        let project = &plan.version.project;
        let gets_replica = |name: &&str| {
            plan.services[*name].mounts.get(&former.target).is_some_and(|placed| placed.mount.is_written())
                && !project.services[*name].list("volumes").any(|mount| mount["source"] == former.path)
        };
        let service = self.record.last_use.services_of(former, project).into_iter().find(gets_replica);
        let Some(service) = service else { return Ok(()) };
        let replica = &plan.services[service].mounts[&former.target].mount.path;
        if self.valid_choice(project) == Choice::Workload && self.has_data(replica) {
            return Ok(());
        }
        let is_copied_in = project.imports.iter().any(|(path, import)| {
            matches!(&import.source, Source::Path(source) if is_within(&former.path, source))
                && import.node == plan.node
                && (self.replaces(import) || !self.was_used(path))
        });
        // Only the node on which the service last ran can examine these files, so all other nodes refuse.
        let node = &self.record.last_use.node;
        if *node == plan.node && (is_copied_in || !has_new_files(Path::new(&former.path))?) {
            return Ok(());
        }
        Err(exchanged(service, former, Some(format!("{node}:{}", former.path))))
    }

    /// Whether the project no longer mounts a source that the services last wrote to.
    pub(super) fn has_unused_source(&self, project: &Project) -> bool {
        let paths = project.data_paths();
        let is_unused = |former: &String| !paths.iter().any(|path| overlap(path, former));
        if self.record.last_use.is_unknown() {
            return self.record.used.iter().any(is_unused);
        }
        self.record.last_use.mounts.iter().any(|mount| mount.source.is_some() && is_unused(&mount.path))
    }

    /// After a crash, the files may have been moved already.
    fn move_data(&mut self, Move { from, to }: &Move, project: &Project) -> Result<(), Error> {
        let (old, new) = (self.root.join(from), self.root.join(to));
        if old.try_exists().at("examine", &old)? {
            self.check_inside(&old).and_then(|()| self.check_inside(&new))?;
            if !is_empty(&new)? {
                keep_aside(&new)?;
            }
            new.parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::rename(&old, &new))
                .at("rename", &old)?;
            holdfast_common::files::sync_parent(&new).map_err(io::Error::other).at("sync", &new)?;
        }
        let moved =
            |path: &String| if is_within(path, from) { path.replacen(from, to, 1) } else { path.clone() };
        // What was copied in before must not be copied in again.
        let imported = self.record.used.iter().filter(|used| project.imports.contains_key(*used)).cloned();
        self.record.used = self.record.used.iter().map(moved).chain(imported).collect();
        self.record.last_use.mounts.iter_mut().for_each(|mount| mount.path = moved(&mount.path));
        self.save()
    }
}

/// Whether it has files that were never copied in.
fn has_new_files(path: &Path) -> Result<bool, Error> {
    let mut found = FoundDirectory::default();
    if path.try_exists().at("examine", path)? {
        marks::survey(path, &mut found)?;
    }
    Ok(found.new_files > 0)
}

fn exchanged(service: &str, former: &WrittenMount, source_name: Option<String>) -> Error {
    Error::MountExchanged { service: service.to_owned(), target: former.target.clone(), source_name }
}
