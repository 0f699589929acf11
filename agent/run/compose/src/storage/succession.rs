//! Gives each service the data that it has last written, although a version names that data differently, or refuses the version.
//!
//! `apply` compares two versions, too. But it doesn't know the volumes of images, nor what ran before a deletion, a rollback or
//! a restore of the ledger. The data's own record does.

use super::{Adoption, Storage, is_empty, keep_aside};
use crate::{
    Error,
    plan::Plan,
    project::{ANONYMOUS, Choice, MountKind, Project, Source, is_within, place_of},
};
use holdfast_mirror::Context as _;
use serde::{Deserialize, Serialize};
use std::{fs, io};

/// What the services could write when they last ran.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastUse {
    /// `Project::id`.
    id: String,
    /// A directory comes before what is in it.
    mounts: Vec<WrittenMount>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WrittenMount {
    /// In the data.
    path: String,
    /// `None` for an anonymous volume.
    source: Option<Source>,
    service: String,
    image: String,
    target: String,
}

/// Between two paths in the data.
struct Move {
    from: String,
    to: String,
}

impl LastUse {
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }

    /// The plan also has the volumes that images declare.
    fn of(plan: &Plan) -> Self {
        let project = &plan.version.project;
        let mut mounts = Vec::new();
        for (name, service) in &plan.services {
            let all = service.mounts.iter().map(|(target, placed)| (target, &placed.mount));
            for (target, mount) in all.filter(|(_, mount)| mount.is_written()) {
                let source = project.sources.get(&mount.path).cloned();
                mounts.push(WrittenMount {
                    path: mount.path.clone(),
                    source,
                    service: name.clone(),
                    image: project.services[name].image.name.clone(),
                    target: target.clone(),
                });
            }
        }
        mounts.sort_by(|one, other| one.path.cmp(&other.path));
        Self { id: project.id.clone(), mounts }
    }

    /// The service that had this mount. After a renaming, that is the only new service with the same image.
    fn service_of<'p>(&self, former: &WrittenMount, project: &'p Project) -> Option<&'p String> {
        if let Some((name, _)) = project.services.get_key_value(&former.service) {
            return Some(name);
        }
        let is_new = |name: &String| self.mounts.iter().all(|mount| mount.service != *name);
        let mut similar = project
            .services
            .iter()
            .filter(|(name, service)| is_new(name) && service.image.name == former.image);
        let (name, _) = similar.next()?;
        similar.next().is_none().then_some(name)
    }

    /// The path in the data that the plan has for the same source, or else for the same place in the container.
    fn successor_of(&self, former: &WrittenMount, plan: &Plan) -> Option<String> {
        let project = &plan.version.project;
        let by_source = former.source.as_ref().and_then(|source| place_of(&project.sources, source));
        by_source.filter(|path| *path != former.path).or_else(|| {
            let mount = &plan.services[self.service_of(former, project)?].mounts.get(&former.target)?.mount;
            let is_whole =
                matches!(mount.kind, MountKind::Volume | MountKind::Data) && mount.subpath.is_none();
            is_whole.then(|| mount.path.clone())
        })
    }
}

impl Storage {
    /// Fails if a service would get other data than it has last written, unless that is accepted. Changes nothing.
    pub fn check_succession(&self, plan: &Plan) -> Result<(), Error> {
        self.moves_for(plan).map(drop)
    }

    /// Does the same check, and moves the data to the paths that the plan mounts. Its former users must have stopped.
    pub fn continue_last_use(&mut self, plan: &Plan) -> Result<(), Error> {
        self.moves_for(plan)?.iter().try_for_each(|step| self.move_data(step, &plan.version.project))
    }

    /// Called before the containers of the plan start. An update that exchanges data as the operator has chosen can still be
    /// rolled back, until it is confirmed.
    pub(super) fn begin_use(&mut self, plan: &Plan) {
        let project = &plan.version.project;
        if self.record.last_use.id != project.id || self.valid_choice(project).is_open() {
            self.note_use(plan);
        }
    }

    /// Called once the services of the plan are up.
    pub fn confirm(&mut self, plan: &Plan) -> Result<(), Error> {
        self.note_use(plan);
        self.save()
    }

    fn note_use(&mut self, plan: &Plan) {
        self.record.last_use = LastUse::of(plan);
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
        if choice == Choice::Host || (is_given_back && choice.is_open()) {
            return Ok(moves);
        }
        for former in
            last_use.mounts.iter().filter(|former| !plan.data_paths().any(|path| overlap(path, &former.path)))
        {
            if moves.iter().any(|step| is_within(&former.path, &step.from)) {
                continue;
            }
            let is_taken = |path: &String| moves.iter().any(|step| overlap(&step.to, path));
            match last_use.successor_of(former, plan) {
                Some(to) if !is_taken(&to) && self.may_move(former, &to, project) => {
                    moves.push(Move { from: former.path.clone(), to });
                }
                Some(earlier)
                    if choice == Choice::Workload && last_use.id == project.id && self.was_used(&earlier) => {
                }
                Some(_) | None => self.check_not_covered(former, plan)?,
            }
        }
        Ok(moves)
    }

    fn may_move(&self, former: &WrittenMount, to: &str, project: &Project) -> bool {
        let has_data = |used: &String| overlap(used, to) && self.root.join(used).exists();
        let awaits_import = project.imports.keys().any(|path| overlap(path, to) && !self.was_used(path));
        // For a new workload, `apply` has compared each import with the data. In an update, it has compared the named sources.
        let is_update = self.record.last_use.id == project.id;
        let is_anonymous = is_within(&former.path, ANONYMOUS) || is_within(to, ANONYMOUS);
        !self.record.used.iter().any(has_data) && (!is_update || (is_anonymous && !awaits_import))
    }

    fn check_not_covered(&self, former: &WrittenMount, plan: &Plan) -> Result<(), Error> {
        let WrittenMount { path, source, service, target, .. } = former;
        let has_other_mount = plan.services.get(service).is_some_and(|planned| {
            planned.mounts.contains_key(target) || plan.version.project.services[service].has_mount_at(target)
        });
        if !has_other_mount || is_empty(&self.root.join(path))? {
            return Ok(());
        }
        let source_name = source.as_ref().map(Source::to_string);
        Err(Error::MountExchanged { service: service.clone(), target: target.clone(), source_name })
    }

    /// Whether the project no longer mounts a source that the services last wrote to.
    #[must_use]
    pub fn has_unused_source(&self, project: &Project) -> bool {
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
        if old.exists() {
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

fn overlap(one: &str, other: &str) -> bool {
    is_within(one, other) || is_within(other, one)
}
