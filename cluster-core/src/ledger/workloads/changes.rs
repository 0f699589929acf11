//! What a change of a workload's specification means for an instance that runs.

use super::spec::{Kind, WorkloadSpec};
use crate::ledger::{FileSource, FileSpec, PinnedImage};
use std::collections::BTreeMap;

#[derive(PartialEq)]
struct Code<'s> {
    command: &'s [String],
    /// A directory or a variable may select the release.
    working_directory: Option<&'s str>,
    variables: &'s BTreeMap<String, String>,
    start_hooks: [Option<&'s [String]>; 2],
    unit: Option<&'s str>,
    image: Option<&'s str>,
    images_of_project: Option<&'s BTreeMap<String, PinnedImage>>,
    /// The files that are downloaded, or that the command names.
    programs: Vec<&'s FileSource>,
}

/// See the methods of the same names.
struct Change {
    needs_new_place: bool,
    needs_new_instance: bool,
    changes_program: bool,
    changes_process: bool,
}

impl WorkloadSpec {
    /// Whether its node must be chosen again, since the present one may not be fit for `new`.
    #[must_use]
    pub fn needs_new_place(&self, new: &Self) -> bool {
        self.change_to(new).needs_new_place
    }

    /// Whether a running instance is outdated when `new` replaces this specification. From feature level 3 on it is only
    /// replaced if `changes_process`, or if its node no longer fits.
    #[must_use]
    pub fn needs_new_instance(&self, new: &Self) -> bool {
        self.change_to(new).needs_new_instance
    }

    /// Whether `new` runs another program, or the same one in another way. A job runs again then.
    #[must_use]
    pub fn changes_program(&self, new: &Self) -> bool {
        self.change_to(new).changes_program
    }

    /// Whether a process that was started by this specification can't take on `new`.
    #[must_use]
    pub fn changes_process(&self, new: &Self) -> bool {
        self.change_to(new).changes_process
    }

    /// Whether `new` may run other code.
    #[must_use]
    pub fn changes_code(&self, new: &Self) -> bool {
        self.code() != new.code()
    }

    fn code(&self) -> Code<'_> {
        let is_program = |(path, file): &(&String, &FileSpec)| {
            self.exec.command.contains(path) || matches!(file.source, FileSource::Download { .. })
        };
        Code {
            command: &self.exec.command,
            working_directory: self.exec.working_dir.as_deref(),
            variables: &self.exec.env,
            start_hooks: [&self.hooks.pre_start, &self.hooks.post_start]
                .map(|hook| hook.as_ref().map(|hook| hook.command.as_slice())),
            unit: self.driver.unit(),
            image: self.driver.container().map(|container| container.image.as_str()),
            images_of_project: self.driver.services(),
            programs: self.files.iter().filter(is_program).map(|(_, file)| &file.source).collect(),
        }
    }

    fn change_to(&self, new: &Self) -> Change {
        let Self {
            kind,
            ports,
            port_protocols,
            exec,
            recovery,
            checks,
            driver,
            resources,
            placement,
            hooks,
            storage,
            files,
            // An instance takes these on while it runs.
            name: _,
            replicas: _,
            priority: _,
            schedule: _,
            update: _,
            metrics: _,
            deadline_ms: _,
            addresses: _,
            drain_wait_ms: _,
            reload: _,
            after: _,
            alert_checks: _,
            ignored_paths: _,
            rehearse_every_ms: _,
            no_data: _,
        } = self;
        let capabilities = driver.capabilities();
        let changes_commands = *exec != new.exec || *hooks != new.hooks;
        let changes_files = *files != new.files;
        let changes_resources = *resources != new.resources;
        let changes_replication = storage.has_volume() != new.storage.has_volume();
        let changes_start = self.server() != new.server()
            || (capabilities.publishes_ports && *port_protocols != new.port_protocols)
            || self.data_directory() != new.data_directory()
            || !self.has_same_mounts(new)
            || recovery.isolation_grace_ms != new.recovery.isolation_grace_ms;
        // A wrong check would stop all replicas at the same time.
        let needs_trial_of_checks = *kind == Kind::Replicas && *checks != new.checks;

        let needs_new_place = *driver != new.driver
            || changes_replication
            || *ports != new.ports
            || changes_resources
            || placement.require != new.placement.require;
        let changes_program = !driver.runs_same_program(&new.driver)
            || changes_commands
            || (changes_files && !new.reloads_files());
        Change {
            needs_new_place,
            needs_new_instance: needs_new_place
                || changes_start
                || changes_commands
                || changes_files
                || needs_trial_of_checks,
            changes_program,
            changes_process: changes_program
                || changes_start
                || changes_replication
                || self.needs_restart_for_ports(new)
                || (capabilities.limits_resources && changes_resources),
        }
    }

    /// What the server of a database is started with.
    fn server(&self) -> Option<(u32, &str, Option<&str>)> {
        let database = self.storage.postgresql()?;
        Some((database.version, &database.path, database.image.as_deref()))
    }
}
