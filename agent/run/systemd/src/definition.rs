//! What a unit says about the programs, users and files of its service. Changes nothing.

use crate::{
    MAY_START_COMMAND,
    manager::{Manager, Properties, SystemdError, refusal},
    sandbox::View,
};
use cluster_core::text::{Text, catalogue::standbys};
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
    /// The service has mounts or a root of its own, so its paths may mean other files than on the host.
    pub has_own_view: bool,
    /// The programs of `ExecStart=`, and their arguments.
    pub programs: Vec<String>,
    pub arguments: Vec<String>,
    /// The programs of `ExecStartPre=` that must succeed.
    pub preparations: Vec<String>,
    /// Whether any `ExecStartPre=` runs, which may create files.
    pub is_prepared: bool,
    /// Environment files and `ConfigurationDirectory=`.
    pub configuration: Vec<PathBuf>,
    /// The paths without which systemd refuses the start.
    pub required_paths: Vec<PathBuf>,
}

/// The names under which the file and the drop-ins of a unit are stored: that of its template, and its own.
pub(crate) fn file_names(unit: &str) -> Vec<String> {
    let template = unit.split_once('@').map(|(name, _)| format!("{name}@.service"));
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

/// # Errors
/// `SystemdError::Unit` if the unit, or a service or device that it requires, is missing or masked.
pub async fn definition(unit: &str) -> Result<Definition, SystemdError> {
    let manager = Manager::connect(None).await?;
    let object = manager.find(unit).await?;
    let mut general = manager.unit_properties(&object).await?;
    let mut required: Vec<String> = general.get("Requires")?;
    required.extend(general.get::<Vec<String>>("BindsTo")?);
    for other in required {
        if let Some(why) = why_unavailable(&manager, &other).await? {
            return Err(SystemdError::Unit(why));
        }
    }
    let mut service = manager.service_properties(&object).await?;
    let mut definition = Definition {
        unit_file: general.get::<String>("FragmentPath")?.into(),
        drop_ins: general.get::<Vec<String>>("DropInPaths")?.into_iter().map(PathBuf::from).collect(),
        is_outdated: general.get("NeedDaemonReload")?,
        has_own_view: service.get::<bool>("RootDirectoryStartOnly")?
            || View::of(&manager, &object).await? != View::Host,
        ..Definition::default()
    };
    definition.read_identity(&mut service)?;
    definition.read_commands(&mut service);
    definition.read_paths(&mut service)?;
    definition.read_conditions(&mut general)?;
    Ok(definition)
}

async fn why_unavailable(manager: &Manager, unit: &str) -> Result<Option<Text>, SystemdError> {
    let is_device = unit.ends_with(".device");
    if !is_device && !unit.ends_with(".service") {
        return Ok(None);
    }
    let object = manager.load(unit).await?;
    if is_device {
        let state: String = manager.unit_property(&object, "ActiveState").await?;
        return Ok((state == "inactive").then(|| standbys::DEVICE_MISSING.with(&[&unit])));
    }
    let state: String = manager.unit_property(&object, "LoadState").await?;
    Ok(refusal(unit, &state))
}

impl Definition {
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
        let has = |prefixes: &[String], name: &str| prefixes.iter().any(|prefix| prefix == name);
        for (program, arguments, prefixes, ..) in
            service.get::<Vec<Command>>("ExecStartEx").unwrap_or_default()
        {
            self.is_privileged |= has(&prefixes, "privileged") || has(&prefixes, "no-setuid");
            if !has(&prefixes, "ignore-failure") {
                self.programs.push(program);
                self.arguments.extend(arguments.into_iter().skip(1));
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
        let mut creates_directories = !directories.is_empty();
        for setting in ["StateDirectory", "CacheDirectory", "LogsDirectory"] {
            creates_directories |= !service.get::<Vec<String>>(setting)?.is_empty();
        }
        // An optional directory has a prefix.
        let working: String = service.get("WorkingDirectory")?;
        if working.starts_with('/') && !creates_directories && !self.has_own_view {
            self.required_paths.push(working.into());
        }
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
