//! What a unit says about the programs, users and files of its service. Changes nothing.

use crate::{
    MAY_START_COMMAND,
    manager::{Manager, Properties, SystemdError},
    mounts::Mounts,
    requirements::Requirements,
    sandbox::mount_points,
};
use std::path::{Path, PathBuf};

const UNIT_DIRECTORIES: [&str; 4] =
    ["/etc/systemd/system", "/etc/systemd/system.control", "/run/systemd/system", "/usr/lib/systemd/system"];
/// `CAP_DAC_OVERRIDE` and `CAP_DAC_READ_SEARCH`.
const READS_EVERY_FILE: u64 = 0b110;
/// The conditions and assertions that fail if their path doesn't exist.
const PATH_CONDITIONS: [&str; 5] =
    ["PathExists", "PathIsDirectory", "DirectoryNotEmpty", "FileNotEmpty", "FileIsExecutable"];

/// Program, arguments, the names of its prefixes, four times, process id, and how it ended.
type Command = (String, Vec<String>, Vec<String>, u64, u64, u64, u64, u32, i32, i32);
/// Name, whether it is one of several alternatives, whether it is negated, parameter, and the last result.
type Condition = (String, bool, bool, String, i32);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definition {
    /// The main name of the service, also if it was named by an alias.
    pub name: String,
    /// The units that systemd starts before it.
    pub after: Vec<String>,
    pub unit_file: PathBuf,
    pub drop_ins: Vec<PathBuf>,
    /// systemd hasn't read the present files yet.
    pub is_outdated: bool,
    /// `None` for root, and for a user that systemd creates at the start.
    pub user: Option<String>,
    pub group: Option<String>,
    pub other_groups: Vec<String>,
    /// The service bypasses file permissions, regardless of its user.
    pub is_privileged: bool,
    /// Below these paths, the service will see other files than the host has now, because the start mounts something.
    pub mounted_paths: Vec<PathBuf>,
    /// The directories that systemd creates for the service.
    pub created_paths: Vec<PathBuf>,
    /// Those of `ReadWritePaths=`.
    pub writable_paths: Vec<PathBuf>,
    pub working_directory: Option<PathBuf>,
    /// The programs of `ExecStart=`, and their arguments.
    pub programs: Vec<String>,
    pub arguments: Vec<String>,
    /// The programs of `ExecStartPre=` that must succeed.
    pub preparations: Vec<String>,
    /// Whether any `ExecStartPre=` or a required oneshot service runs, which may create files.
    pub is_prepared: bool,
    /// Environment files and `ConfigurationDirectory=`.
    pub configuration: Vec<PathBuf>,
    /// The paths without which systemd refuses the start.
    pub required_paths: Vec<PathBuf>,
}

/// The names under which the file and the drop-ins of a unit are stored: that of its template, and its own.
pub(crate) fn file_names(unit: &str) -> Vec<String> {
    let kind = unit.rsplit('.').next().unwrap_or_default();
    let template = unit.split_once('@').map(|(name, _)| format!("{name}@.{kind}"));
    template.into_iter().chain([unit.to_owned()]).collect()
}

/// Where the file and the drop-ins of a unit may be.
#[must_use]
pub fn unit_paths(unit: &str) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for name in file_names(unit) {
        for directory in UNIT_DIRECTORIES.map(Path::new) {
            paths.extend([directory.join(&name), directory.join(format!("{name}.d"))]);
        }
    }
    paths
}

/// For a timer, that of its service.
///
/// # Errors
/// `SystemdError::Unit` if the unit, or a service or device that it requires, is missing or masked.
pub async fn definition(unit: &str) -> Result<Definition, SystemdError> {
    let manager = Manager::connect(None).await?;
    let object = manager.find_service(unit).await?;
    let mut general = manager.unit_properties(&object).await?;
    let requirements = Requirements::of(&manager, &object).await?;
    let mut service = manager.service_properties(&object).await?;
    let mounts = Mounts::read(&mut service)?;
    let mut definition = Definition {
        name: general.get("Id")?,
        after: general.get("After")?,
        unit_file: general.get::<String>("FragmentPath")?.into(),
        drop_ins: general.get::<Vec<String>>("DropInPaths")?.into_iter().map(PathBuf::from).collect(),
        is_outdated: general.get("NeedDaemonReload")?,
        mounted_paths: mount_points(&mounts),
        is_prepared: requirements.runs_oneshot,
        ..Definition::default()
    };
    definition.read_identity(&mut service)?;
    definition.read_commands(&mut service);
    definition.read_paths(&mut service)?;
    definition.read_sandbox(&mut service, &mounts)?;
    definition.read_conditions(&mut general)?;
    definition.required_paths.retain(|path| !requirements.may_provide(path));
    definition.mounted_paths.extend(requirements.pending_mounts);
    Ok(definition)
}

/// Replaces an argument that consists of a variable of `Environment=`, such as `$OPTIONS`.
fn expand(argument: &str, environment: &[String]) -> Vec<String> {
    let name = argument.strip_prefix('$').map(|name| name.trim_matches(['{', '}']));
    match environment.iter().find_map(|entry| entry.strip_prefix(name?)?.strip_prefix('=')) {
        Some(value) => value.split_whitespace().map(str::to_owned).collect(),
        None => vec![argument.to_owned()],
    }
}

impl Definition {
    /// Whether the start mounts or creates this path, so that its present state on the host says nothing.
    #[must_use]
    pub fn provides(&self, path: &Path) -> bool {
        self.mounted_paths.iter().any(|point| path.starts_with(point))
            || self.created_paths.iter().any(|created| created.starts_with(path))
    }

    fn read_identity(&mut self, service: &mut Properties) -> Result<(), SystemdError> {
        if !service.get::<bool>("DynamicUser")? {
            self.user = Some(service.get::<String>("User")?).filter(|name| !name.is_empty());
            self.group = Some(service.get::<String>("Group")?).filter(|name| !name.is_empty());
        }
        self.other_groups = service.get("SupplementaryGroups")?;
        self.is_privileged = service.get::<u64>("AmbientCapabilities")? & READS_EVERY_FILE != 0;
        Ok(())
    }

    /// Versions before 243 don't have these properties.
    fn read_commands(&mut self, service: &mut Properties) {
        let environment: Vec<String> = service.get("Environment").unwrap_or_default();
        let has = |prefixes: &[String], name: &str| prefixes.iter().any(|prefix| prefix == name);
        for (program, arguments, prefixes, ..) in
            service.get::<Vec<Command>>("ExecStartEx").unwrap_or_default()
        {
            self.is_privileged |= has(&prefixes, "privileged") || has(&prefixes, "no-setuid");
            if !has(&prefixes, "ignore-failure") {
                self.programs.push(program);
                self.arguments.extend(arguments.iter().skip(1).flat_map(|word| expand(word, &environment)));
            }
        }
        for (program, arguments, prefixes, ..) in
            service.get::<Vec<Command>>("ExecStartPreEx").unwrap_or_default()
        {
            if !has(&arguments, MAY_START_COMMAND) {
                self.is_prepared = true;
                if !has(&prefixes, "ignore-failure") {
                    self.preparations.push(program);
                }
            }
        }
    }

    fn read_paths(&mut self, service: &mut Properties) -> Result<(), SystemdError> {
        for (file, is_optional) in service.get::<Vec<(String, bool)>>("EnvironmentFiles")? {
            if !is_optional && !file.contains(['*', '?', '[']) {
                self.required_paths.push(PathBuf::from(&file));
            }
            self.configuration.push(file.into());
        }
        let directories: Vec<String> = service.get("ConfigurationDirectory")?;
        self.configuration.extend(directories.iter().map(|name| Path::new("/etc").join(name)));
        self.created_paths.extend(directories.iter().map(|name| Path::new("/etc").join(name)));
        for (setting, top) in
            [("StateDirectory", "/var/lib"), ("CacheDirectory", "/var/cache"), ("LogsDirectory", "/var/log")]
        {
            let names: Vec<String> = service.get(setting)?;
            self.created_paths.extend(names.iter().map(|name| Path::new(top).join(name)));
        }
        // An optional directory has a prefix.
        let working = PathBuf::from(service.get::<String>("WorkingDirectory")?);
        self.working_directory = Some(working).filter(|path| path.is_absolute());
        let required = self.working_directory.clone().filter(|path| !self.provides(path));
        self.required_paths.extend(required);
        Ok(())
    }

    /// What systemd needs to set up the sandbox. A privileged preparation runs outside it, and may create these paths.
    fn read_sandbox(&mut self, service: &mut Properties, mounts: &Mounts) -> Result<(), SystemdError> {
        let writable: Vec<String> = service.get("ReadWritePaths")?;
        self.writable_paths =
            writable.iter().map(|path| path.trim_start_matches(['-', '+']).into()).collect();
        if self.is_prepared {
            return Ok(());
        }
        // Older versions of systemd have no credentials.
        let credentials: Vec<(String, String)> = service.get("LoadCredential").unwrap_or_default();
        let mut paths: Vec<String> = credentials.into_iter().map(|(_, path)| path).collect();
        paths.extend(writable);
        paths.extend(service.get::<Vec<String>>("ReadOnlyPaths")?);
        let binds = mounts.binds.iter().filter(|bind| !bind.is_optional);
        let paths = paths.into_iter().map(PathBuf::from).chain(binds.map(|bind| bind.source.clone()));
        // An optional path has a prefix.
        let required: Vec<PathBuf> =
            paths.filter(|path| path.is_absolute() && !self.provides(path)).collect();
        self.required_paths.extend(required);
        Ok(())
    }

    fn read_conditions(&mut self, general: &mut Properties) -> Result<(), SystemdError> {
        for setting in ["Conditions", "Asserts"] {
            for (name, is_alternative, is_negated, path, _) in general.get::<Vec<Condition>>(setting)? {
                if !is_alternative && !is_negated && PATH_CONDITIONS.iter().any(|kind| name.ends_with(kind)) {
                    self.required_paths.push(path.into());
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_variables_are_expanded() {
        let environment = ["CONFIG_DIR=/etc".to_owned(), "CONFIG=-f /etc/a.cfg".to_owned()];
        assert_eq!(expand("$CONFIG", &environment), ["-f", "/etc/a.cfg"]);
        assert_eq!(expand("${CONFIG_DIR}", &environment), ["/etc"]);
        assert_eq!(expand("$OTHER", &environment), ["$OTHER"]);
    }
}
