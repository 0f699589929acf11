//! What a service consists of on this host, as its workload and its unit say: programs, user and paths.

use cluster_core::{
    ledger::{BindMount, WorkloadSpec},
    text::Text,
};
use holdfast_common::{stamp::Stamp, user::DEFAULT_PATH};
use holdfast_systemd::{Definition, SystemdError, unit_paths};
use std::{
    collections::BTreeSet,
    path::{Component, Path, PathBuf},
    time::{Duration, Instant},
};

/// How often systemd is asked although no file of the unit has changed.
const UNIT_VALID_FOR: Duration = Duration::from_secs(120);
/// An argument outside /etc is taken for an input of the service only with such an extension. Others may be outputs.
const INPUT_EXTENSIONS: &str = "cfg cnf conf env ini jar js php pl properties py rb sh toml yaml yml";
/// The entries of /etc that many packages share, apart from those whose names end with ".d".
const SHARED: &str = "NetworkManager X11 alternatives apparmor apt avahi cron.daily cron.hourly cron.monthly cron.weekly \
    dbus-1 default dhcp dpkg firewalld init iproute2 kernel letsencrypt logcheck monit munin network opt pki polkit-1 ppp \
    resolvconf runit security selinux skel ssl sv sysconfig systemd udev ufw xdg";
/// The entries of /etc that describe the host, and usually differ.
const OF_EACH_HOST: &str =
    "fstab group hostname hosts localtime machine-id mtab os-release passwd resolv.conf shadow timezone";
/// The programs in these directories are compared by the versions of their packages.
const OF_DISTRIBUTION: [&str; 7] =
    ["/bin", "/sbin", "/lib", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/libexec"];
/// The directories that end with ".d" and belong to one service.
const OWN_DROP_INS: &str = "dnsmasq.d my.cnf.d php-fpm.d php.d";

/// Whether the list, whose words are separated by spaces, has this word.
pub fn lists(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

#[derive(Debug, Default)]
pub struct Service {
    /// A plain process and a container are described in the same terms as a unit.
    pub definition: Definition,
    /// Why systemd would refuse the unit.
    pub refusal: Option<Text>,
    /// Where programs without a path are searched.
    search_path: Vec<PathBuf>,
    unit: Option<UnitFiles>,
}

/// The state of a unit's files when systemd was asked.
#[derive(Debug)]
struct UnitFiles {
    name: String,
    stamps: Vec<(PathBuf, Option<Stamp>)>,
    asked_at: Instant,
}

impl Service {
    /// `None` if systemd doesn't answer.
    pub async fn of(spec: &WorkloadSpec) -> Option<Self> {
        match spec.driver.unit() {
            Some(unit) => Self::of_unit(unit).await,
            None => Some(Self::of_workload(spec)),
        }
    }

    pub fn of_workload(spec: &WorkloadSpec) -> Self {
        let mut service = Self::default();
        let (definition, exec) = (&mut service.definition, &spec.exec);
        if let Some(database) = spec.storage.postgresql() {
            if database.image.is_none() {
                definition.programs.push("postgres".to_owned());
                service
                    .search_path
                    .extend(holdfast_database::postgresql::versioned_directories(database.version));
                service.search_path.push("/usr/bin".into());
            }
        } else if spec.driver.capabilities().runs_host_command {
            definition.programs = exec.command.iter().take(1).cloned().collect();
            definition.arguments = exec.command.iter().skip(1).cloned().collect();
            definition.working_directory = exec.working_dir.as_ref().map(PathBuf::from);
            definition.user = exec.user.clone();
            definition.group = exec.group.clone();
            definition.is_privileged =
                definition.programs.iter().any(|name| Path::new(name).ends_with("sudo"));
            service.search_path = directories(exec.env.get("PATH").map_or(DEFAULT_PATH, String::as_str));
        } else {
            for mount in spec.driver.bind_mounts().iter().filter_map(|volume| BindMount::parse(volume)) {
                definition.required_paths.push(mount.host.into());
                if is_configuration(mount.host) || (mount.read_only && is_configuration(mount.container)) {
                    definition.configuration.push(mount.host.into());
                }
            }
            let of_project = spec.driver.shares().host_paths.iter();
            definition
                .configuration
                .extend(of_project.filter(|path| is_configuration(path)).map(PathBuf::from));
        }
        service
    }

    async fn of_unit(unit: &str) -> Option<Self> {
        let stamped = |path: &PathBuf| (path.clone(), Stamp::at(path));
        // Before the question, so that a change in between is noticed in the next round.
        let mut stamps: Vec<_> = unit_paths(unit).iter().map(stamped).collect();
        let (definition, refusal) = match holdfast_systemd::definition(unit).await {
            Ok(definition) => (definition, None),
            Err(SystemdError::Unit(why)) => (Definition::default(), Some(why)),
            Err(error) => {
                tracing::debug!(unit, %error, "can't read the settings of a unit");
                return None;
            }
        };
        stamps.extend(definition.drop_ins.iter().chain([&definition.unit_file]).map(stamped));
        let unit = Some(UnitFiles { name: unit.to_owned(), stamps, asked_at: Instant::now() });
        Some(Self { definition, refusal, search_path: directories(DEFAULT_PATH), unit })
    }

    /// For one examination, after which nobody asks whether the unit has changed.
    pub fn of_definition(unit: &str, definition: Definition) -> Self {
        let unit = Some(UnitFiles { name: unit.to_owned(), stamps: Vec::new(), asked_at: Instant::now() });
        Self { definition, refusal: None, search_path: directories(DEFAULT_PATH), unit }
    }

    /// Whether systemd would still give the same answer.
    pub fn is_current(&self) -> bool {
        let is_unchanged = |unit: &UnitFiles| {
            unit.asked_at.elapsed() < UNIT_VALID_FOR
                && unit.stamps.iter().all(|(path, stamp)| Stamp::at(path) == *stamp)
        };
        self.refusal.is_none() && !self.definition.is_outdated && self.unit.as_ref().is_none_or(is_unchanged)
    }

    /// Where the program may be. The first that exists is used.
    pub fn places_of(&self, program: &str) -> Vec<PathBuf> {
        if program.contains('/') {
            return vec![program.into()];
        }
        self.search_path.iter().map(|directory| directory.join(program)).collect()
    }

    /// The files whose packages are those of the service, each with the places where it may be.
    pub fn packaged_files(&self) -> Vec<Vec<PathBuf>> {
        let programs = self.definition.programs.iter().map(|program| self.places_of(program));
        let wrapped = self.inputs().into_iter().filter(|path| is_program(path)).map(|path| vec![path]);
        programs
            .chain(wrapped)
            .chain(self.unit.as_ref().map(|_| vec![self.definition.unit_file.clone()]))
            .collect()
    }

    /// The arguments, with the words of a simple command after `sh -c`. A longer script may also write files.
    fn words(&self) -> Vec<&str> {
        let mut words: Vec<&str> = Vec::new();
        for argument in &self.definition.arguments {
            if words.last() == Some(&"-c") && !argument.contains([';', '&', '|', '>', '\n']) {
                words.extend(argument.split_whitespace());
            } else {
                words.push(argument);
            }
        }
        words
    }

    /// The configuration files, scripts, programs and devices that the command line names.
    pub fn inputs(&self) -> Vec<PathBuf> {
        let directory = self.definition.working_directory.as_deref().unwrap_or(Path::new(""));
        let is_input = |path: &&Path| {
            path.starts_with("/etc")
                || path.starts_with("/dev")
                || has_input_extension(path)
                || is_program(path)
        };
        self.words()
            .into_iter()
            .filter(|word| !word.contains([' ', '$', ':']))
            .filter_map(|word| word.rsplit('=').next())
            .map(Path::new)
            .filter(is_input)
            .map(|path| directory.join(path))
            .filter(|path| path.is_absolute() && !self.definition.provides(path))
            .collect()
    }

    /// The files and directories to compare, apart from those that the service's packages name.
    pub fn configuration(&self) -> BTreeSet<PathBuf> {
        let mut roots: BTreeSet<PathBuf> = self.definition.configuration.iter().cloned().collect();
        for input in
            self.inputs().into_iter().filter(|path| !path.starts_with("/dev") && *path != Path::new("/etc"))
        {
            roots.insert(configuration_around(&input).unwrap_or(input));
        }
        let mut names: Vec<&str> =
            self.definition.programs.iter().filter_map(|path| path.rsplit('/').next()).collect();
        if let Some(unit) = &self.unit {
            roots.extend(unit_paths(&unit.name));
            // The workload may name the unit by an alias.
            let own_name = self.definition.unit_file.file_name().and_then(|name| name.to_str());
            roots.extend(own_name.into_iter().flat_map(unit_paths));
            names.extend(unit.name.trim_end_matches(".service").trim_end_matches(".timer").split('@').next());
        }
        roots.extend(names.iter().filter_map(|name| configuration_around(&Path::new("/etc").join(name))));
        let programs = self.definition.programs.iter().map(PathBuf::from);
        roots.extend(programs.filter(|path| path.is_absolute() && !self.definition.provides(path)));
        roots.retain(|root| !is_of_each_host(root) && !is_of_distribution(root));
        roots
    }
}

fn has_input_extension(path: &Path) -> bool {
    lists(INPUT_EXTENSIONS, &path.extension().unwrap_or_default().to_string_lossy())
}

fn is_of_each_host(path: &Path) -> bool {
    path.strip_prefix("/etc").is_ok_and(|name| lists(OF_EACH_HOST, &name.to_string_lossy()))
}

fn is_of_distribution(path: &Path) -> bool {
    OF_DISTRIBUTION.iter().any(|top| path.starts_with(top)) && !path.starts_with("/usr/lib/systemd/system")
}

/// Whether a container's mount has settings rather than data.
fn is_configuration(path: &str) -> bool {
    let path = Path::new(path);
    let is_in_etc = configuration_around(path).is_some() && !is_of_each_host(path);
    is_in_etc || has_input_extension(path) || path.ends_with("conf") || path.ends_with("conf.d")
}

fn is_program(path: &Path) -> bool {
    path.parent().is_some_and(|directory| directory.ends_with("bin") || directory.ends_with("sbin"))
}

fn directories(search_path: &str) -> Vec<PathBuf> {
    search_path.split(':').map(PathBuf::from).collect()
}

/// The entry of /etc that has this path and belongs to one service, such as /etc/mysql.
pub fn configuration_around(path: &Path) -> Option<PathBuf> {
    let mut below = path.strip_prefix("/etc").ok()?.components();
    let Component::Normal(top) = below.next()? else { return None };
    let top = top.to_str()?;
    if ["default", "sysconfig", "opt"].contains(&top) {
        return Some(Path::new("/etc").join(top).join(below.next()?));
    }
    let is_shared = lists(SHARED, top) || (top.ends_with(".d") && !lists(OWN_DROP_INS, top));
    (!is_shared).then(|| Path::new("/etc").join(top))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Kind;

    #[test]
    fn directories_that_packages_share_are_not_compared() {
        for (path, root) in [
            ("/etc/mysql/mariadb.conf.d/50-server.cnf", Some("/etc/mysql")),
            ("/etc/my.cnf.d/server.cnf", Some("/etc/my.cnf.d")),
            ("/etc/redis.conf", Some("/etc/redis.conf")),
            ("/etc/default/nginx", Some("/etc/default/nginx")),
            ("/etc/default", None),
            ("/etc/logrotate.d/nginx", None),
            ("/etc/security/user_map.conf", None),
            ("/etc/../var", None),
            ("/etc", None),
        ] {
            assert_eq!(configuration_around(Path::new(path)), root.map(PathBuf::from), "{path}");
        }
    }

    #[test]
    fn only_inputs_are_taken_from_a_command_line() {
        let command = [
            "app",
            "--config=/etc/shop/a",
            "/opt/b.yml",
            "/var/log/c.log",
            "/srv/d.db",
            "e.conf",
            "/bin/f >/g.conf",
        ];
        let service = Service::of_workload(&WorkloadSpec::new("app", Kind::Singleton, &command));
        assert_eq!(
            Vec::from_iter(service.configuration()),
            ["/etc/app", "/etc/shop", "/opt/b.yml"].map(PathBuf::from)
        );
    }

    #[test]
    fn inputs_are_found_behind_a_shell_and_in_the_working_directory() {
        let inputs = |script: &str| {
            let mut spec = WorkloadSpec::new("app", Kind::Singleton, &["sh", "-c", script]);
            spec.exec.working_dir = Some("/srv".to_owned());
            Service::of_workload(&spec).inputs()
        };
        assert_eq!(
            inputs("exec /usr/bin/node app.js run"),
            ["/usr/bin/node", "/srv/app.js"].map(PathBuf::from)
        );
        assert!(inputs("render > /etc/app.conf && app").is_empty());
    }

    #[test]
    fn a_local_program_is_compared_and_the_identity_of_the_host_is_not() {
        let spec =
            WorkloadSpec::new("app", Kind::Singleton, &["/opt/app", "/etc/machine-id", "/usr/bin/node"]);
        assert_eq!(
            Vec::from_iter(Service::of_workload(&spec).configuration()),
            ["/etc/app", "/opt/app"].map(PathBuf::from)
        );
    }

    #[test]
    fn only_mounts_with_settings_are_compared() {
        assert!(["/etc/shop", "/srv/shop.yml", "/srv/proxy/conf.d"].into_iter().all(is_configuration));
        assert!(
            !["/etc", "/etc/localtime", "/etc/ssl/certs", "/mnt/photos"].into_iter().any(is_configuration)
        );
    }
}
