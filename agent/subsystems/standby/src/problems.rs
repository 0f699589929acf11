//! Why a start would probably fail on this host, judged by its files, interfaces and ports.

use crate::{
    access::{Access, EXECUTE, READ},
    files::Managed,
    ports::Listeners,
    service::Service,
    setup::Setup,
};
use cluster_core::{
    ledger::{AddressProblem, Kind, WorkloadSpec},
    text::{Text, catalogue::standbys},
};
use std::path::{Path, PathBuf};

pub struct Search<'a> {
    pub spec: &'a WorkloadSpec,
    pub service: &'a Service,
    pub devices: &'a [PathBuf],
    pub access: &'a Access,
    pub managed: &'a Managed,
    pub listeners: &'a Listeners,
    pub own: &'a Setup,
    pub running: Option<&'a Setup>,
}

impl Search<'_> {
    pub fn first_problem(&self) -> Option<Text> {
        // The standby of a database runs already.
        if self.spec.storage.has_servers() {
            return None;
        }
        self.unusable_mount_point()
            .or_else(|| self.problem_of_files())
            .or_else(|| self.taken_port())
            .or_else(|| self.unusable_address())
    }

    /// A directory that is missing is created before the mount.
    fn unusable_mount_point(&self) -> Option<Text> {
        let mut further = self.spec.further_directories().iter().map(Path::new);
        let path = further.find(|path| path.symlink_metadata().is_ok() && !path.is_dir())?;
        Some(standbys::NO_MOUNT_POINT.with(&[&path.display()]))
    }

    fn problem_of_files(&self) -> Option<Text> {
        // The hook may provide or repair any of them.
        if self.spec.hooks.pre_start.is_some() {
            return None;
        }
        self.unusable_program()
            .or_else(|| self.missing_path())
            .or_else(|| self.closed_directory())
            .or_else(|| self.closed_path())
    }

    fn unusable_program(&self) -> Option<Text> {
        let definition = &self.service.definition;
        definition.programs.iter().chain(&definition.preparations).find_map(|program| {
            let places = self.service.places_of(program);
            if places.iter().any(|place| definition.provides(place)) {
                return None;
            }
            let Some(file) = places.iter().find(|place| self.managed.contains(place) || place.exists())
            else {
                // The host's examination reports the program of a plain process.
                let is_missing = self.spec.driver.unit().is_some()
                    && places.iter().all(|place| self.managed.is_missing(place));
                return is_missing.then(|| standbys::PROGRAM_MISSING.with(&[program]));
            };
            if file.is_relative() || self.managed.covers(file) {
                return None;
            }
            let fault = holdfast_command_check::file::fault(file, Path::new("/"));
            let interpreter =
                || holdfast_command_check::file::interpreter(file).map(|name| Path::new("/").join(name));
            let fault = fault.filter(|fault| {
                fault.certain
                    && self.spec.driver.unit().is_some()
                    && interpreter().is_none_or(|path| !self.managed.covers(&path))
            });
            // Preparations often run as root.
            let is_closed = definition.programs.contains(program) && !self.access.may_use(file, EXECUTE);
            fault.map(|fault| fault.text).or_else(|| is_closed.then(|| self.access.denial(file)))
        })
    }

    fn missing_path(&self) -> Option<Text> {
        let definition = &self.service.definition;
        // An argument that the running host lacks, too, is optional or no path.
        let is_needed = |path: &PathBuf| {
            !definition.is_prepared && self.running.is_some_and(|running| running.inputs.contains(path))
        };
        let inputs = self.service.inputs().into_iter().filter(is_needed);
        let required = definition.required_paths.iter().chain(self.devices).cloned();
        let of_volume = || self.running?.moving.missing_file(self.managed).cloned();
        let missing = required.chain(inputs).find(|path| self.managed.is_missing(path)).or_else(of_volume)?;
        let template =
            if missing.starts_with("/dev") { standbys::DEVICE_MISSING } else { standbys::PATH_MISSING };
        Some(template.with(&[&missing.display()]))
    }

    /// systemd enters the working directory as the service's user.
    fn closed_directory(&self) -> Option<Text> {
        let definition = &self.service.definition;
        let directory =
            definition.working_directory.as_ref().filter(|path| definition.required_paths.contains(path))?;
        let is_closed = !definition.is_prepared
            && !self.managed.covers(directory)
            && !self.access.may_use(directory, EXECUTE);
        is_closed.then(|| self.access.denial(directory))
    }

    fn closed_path(&self) -> Option<Text> {
        let is_closed =
            |path: &PathBuf| !self.managed.covers(path) && path.is_file() && !self.access.may_use(path, READ);
        if let Some(input) = self.service.inputs().into_iter().find(is_closed) {
            return Some(self.access.denial(&input));
        }
        // The service doesn't need what is closed to it on the running host, too.
        let running = self.running?;
        if let Some(path) = running.reached.iter().find(|path| !self.access.reaches(path)) {
            return Some(self.access.denial(path));
        }
        let (path, _) = self.own.configuration.files.iter().find(|(path, own)| {
            !own.is_readable
                && running.configuration.files.get(*path).is_some_and(|theirs| theirs.is_readable)
                && !self.is_read_by_systemd(Path::new(path))
        })?;
        Some(self.access.denial(Path::new(path)))
    }

    fn is_read_by_systemd(&self, path: &Path) -> bool {
        path.iter().any(|name| name == "systemd")
            || self.service.definition.configuration.iter().any(|file| file == path)
    }

    fn taken_port(&self) -> Option<Text> {
        let running = self.running.filter(|running| running.network != self.listeners.network())?;
        self.listeners.collision(&running.ports)
    }

    /// A replica also serves without the address.
    fn unusable_address(&self) -> Option<Text> {
        self.spec.addresses.iter().filter(|_| self.spec.kind == Kind::Singleton).find_map(|address| {
            match holdfast_guard::address::obstacle(address)? {
                AddressProblem::NoInterface(name) => {
                    Some(standbys::INTERFACE_MISSING.with(&[&name, &address.ip]))
                }
                AddressProblem::NoSubnet => Some(standbys::OUTSIDE_SUBNETS.with(&[&address.ip])),
                _ => None,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Hook;
    use std::{fs, os::unix::fs::PermissionsExt as _};

    fn problem(spec: &WorkloadSpec, managed: &Managed, running: &Setup) -> Option<Text> {
        problem_of(&Service::of_workload(spec), spec, managed, running)
    }

    fn problem_of(
        service: &Service,
        spec: &WorkloadSpec,
        managed: &Managed,
        running: &Setup,
    ) -> Option<Text> {
        let search = Search {
            spec,
            service,
            devices: &[],
            access: &Access::of_stranger(),
            managed,
            listeners: &Listeners::default(),
            own: &Setup::default(),
            running: Some(running),
        };
        search.first_problem()
    }

    #[test]
    fn an_input_is_needed_if_the_running_host_has_it_and_nothing_provides_it() {
        let file = PathBuf::from("/etc/no-such-service/main.conf");
        let mut spec = WorkloadSpec::new("app", Kind::Singleton, &["sh", file.to_str().unwrap()]);
        let running = Setup { inputs: [file.clone()].into(), ..Setup::default() };
        assert!(problem(&spec, &Managed::default(), &running).unwrap().has(standbys::PATH_MISSING));
        assert_eq!(problem(&spec, &Managed::default(), &Setup::default()), None);
        assert_eq!(problem(&spec, &Managed::from_iter([file]), &running), None);
        spec.hooks.pre_start = Some(Hook { command: vec!["true".into()], timeout_ms: 1_000 });
        assert_eq!(problem(&spec, &Managed::default(), &running), None);
    }

    #[test]
    fn the_user_must_be_able_to_read_an_input() {
        let file = tempfile::Builder::new().suffix(".conf").tempfile_in("/tmp").unwrap();
        let spec = WorkloadSpec::new("app", Kind::Singleton, &["sh", file.path().to_str().unwrap()]);
        for (mode, is_closed) in [(0o640, true), (0o644, false)] {
            fs::set_permissions(file.path(), fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(problem(&spec, &Managed::default(), &Setup::default()).is_some(), is_closed);
        }
    }

    #[test]
    fn the_user_must_be_able_to_enter_the_working_directory() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let spec = WorkloadSpec::new("app", Kind::Singleton, &["sh"]);
        let mut service = Service::of_workload(&spec);
        service.definition.working_directory = Some(directory.path().to_owned());
        service.definition.required_paths.push(directory.path().to_owned());
        for (mode, is_closed) in [(0o750, true), (0o751, false)] {
            fs::set_permissions(directory.path(), fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(
                problem_of(&service, &spec, &Managed::default(), &Setup::default()).is_some(),
                is_closed
            );
        }
    }
}
