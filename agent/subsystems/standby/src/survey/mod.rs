//! Examines services that run without Holdfast, for `holdfast workload generate`. Changes nothing.
//!
//! `unit` collects the facts about one service from systemd, its packages, its `processes` and its configuration. `paths`
//! says which directory a path stands for. `plan` turns the facts into a group, and `schedules` adds its timers.

mod paths;
mod plan;
mod processes;
mod schedules;
mod unit;

pub(crate) use processes::modules_in;

use crate::packages::Packages;
use cluster_core::driver::systemd::is_timer;
use holdfast_systemd::SystemdError;
use processes::Host;
use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
};
use unit::Unit;

/// These listen on most hosts, and belong to no application.
const SERVICES_OF_HOSTS: &str = "chrony chronyd containerd cron dbus dbus-broker docker exim4 holdfast \
    NetworkManager networking ntp ntpsec rpcbind rsyslog ssh sshd user";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("only root can examine the processes of a unit; run this command with sudo")]
    NotRoot,
    #[error("name at least one service, such as nginx; timers run where their services do")]
    NoService,
    #[error("{0} isn't running, so it is unknown what it uses; start it, or run this command on its host")]
    NotRunning(String),
    #[error(transparent)]
    Systemd(#[from] SystemdError),
    #[error("can't read the processes of this host: {0}")]
    Processes(#[from] io::Error),
}

#[derive(Debug, Default)]
pub struct Survey {
    /// The first one leads the group.
    pub members: Vec<Member>,
    pub timers: Vec<Timer>,
    /// What another host needs to run them.
    pub packages: BTreeSet<String>,
    pub doubts: Vec<Doubt>,
}

#[derive(Debug, Default)]
pub struct Member {
    pub unit: String,
    /// The units that start before it.
    pub after: BTreeSet<String>,
    /// The best one for `data.path` comes first.
    pub directories: Vec<Directory>,
    /// Where it keeps temporary files outside its directories.
    pub scratch: BTreeSet<PathBuf>,
    pub tcp: BTreeSet<SocketAddr>,
    pub udp: BTreeSet<SocketAddr>,
    /// A command that tells whether it answers.
    pub check: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Directory {
    pub reason: Reason,
    pub path: PathBuf,
}

/// Why a directory should move. The strongest reason comes first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The service has a database open there.
    Database,
    /// It has a file open for writing there.
    Written,
    /// It is the working directory, or the unit lets the service write there.
    OfUnit,
    OfPackage,
    /// This configuration file names it.
    NamedIn(PathBuf),
    Sessions,
    ConfigurationOf(String),
}

impl Reason {
    /// Packages need their configuration on each host, so it can't be `data.path`.
    #[must_use]
    pub const fn is_configuration(&self) -> bool {
        matches!(self, Self::ConfigurationOf(_))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Timer {
    pub unit: String,
    pub tie: Tie,
}

/// Why a timer belongs to the group.
#[derive(Debug, PartialEq, Eq)]
pub enum Tie {
    Requested,
    Uses(PathBuf),
    RunsAs(String),
    UsesDatabase,
}

/// What a person must decide or do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// A service that is no web server seems to write no files.
    NoData(String),
    /// A service that wasn't named accepts connections.
    OtherService(String),
    /// A timer that no package has installed, and that shows no tie to the services.
    OtherTimer(String),
    UnusableTimer {
        unit: String,
        why: String,
    },
    CronJob {
        file: PathBuf,
        uses: PathBuf,
    },
    /// The services need these, but no volume can have them.
    StayingFiles(BTreeSet<PathBuf>),
    /// A directory that is or contains a mount of the network or of another disk.
    Mounted {
        directory: PathBuf,
        point: PathBuf,
    },
    /// It listens on one address, which another host may lack.
    BoundAddress {
        unit: String,
        address: SocketAddr,
    },
    /// The package manager hasn't answered.
    UnknownPackages(String),
}

/// `names` are full names of services and timers.
///
/// # Errors
/// A unit can't be examined.
pub async fn survey(names: &[String]) -> Result<Survey, Error> {
    if !rustix::process::geteuid().is_root() {
        return Err(Error::NotRoot);
    }
    let (timers, services): (Vec<&String>, Vec<&String>) = names.iter().partition(|name| is_timer(name));
    if services.is_empty() {
        return Err(Error::NoService);
    }
    let host = Host::read()?;
    let mut packages = Packages::default();
    packages.forget_if_changed();
    let mut units: Vec<Unit> = Vec::new();
    for name in services {
        let unit = Unit::examine(name, &host, &mut packages).await?;
        // Two names may be aliases of one unit.
        if units.iter().all(|known| known.name != unit.name) {
            units.push(unit);
        }
    }
    let mut survey = Survey {
        members: plan::members(&units, &has_files_of),
        packages: units.iter().flat_map(|unit| &unit.packages).cloned().collect(),
        doubts: units.iter().flat_map(|unit| &unit.doubts).cloned().collect(),
        timers: Vec::new(),
    };
    for unit in units.iter().filter(|unit| !unit.is_web_server) {
        let has_data = |found: &Directory| !found.reason.is_configuration();
        let member = survey.members.iter().find(|member| member.unit == unit.name);
        if !unit
            .directories
            .iter()
            .chain(member.into_iter().flat_map(|member| &member.directories))
            .any(has_data)
        {
            survey.doubts.push(Doubt::NoData(unit.name.clone()));
        }
    }
    let mut staying: BTreeSet<PathBuf> = units.iter().flat_map(|unit| &unit.staying).cloned().collect();
    staying.extend(schedules::add(&mut survey, &timers, &units, &mut packages).await?);
    staying.retain(|path| survey.directory_with(path).is_none());
    survey.doubts.extend((!staying.is_empty()).then_some(Doubt::StayingFiles(staying)));
    survey.doubts.extend(other_services(&units, &host).await?.into_iter().map(Doubt::OtherService));
    survey.doubts.sort();
    survey.doubts.dedup();
    Ok(survey)
}

impl Survey {
    fn directory_with(&self, path: &Path) -> Option<&Directory> {
        self.members.iter().flat_map(|member| &member.directories).find(|found| path.starts_with(&found.path))
    }
}

/// Whether one of these users owns the directory, or one of its first entries.
fn has_files_of(directory: &Path, users: &BTreeSet<u32>) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    paths::walk(directory).iter().any(|(_, about)| users.contains(&about.uid()))
}

async fn other_services(units: &[Unit], host: &Host) -> Result<Vec<String>, Error> {
    let mut others = Vec::new();
    for name in holdfast_systemd::active_units("*.service").await? {
        let stem = name.trim_end_matches(".service").split('@').next().unwrap_or_default();
        let is_of_host = stem.starts_with("systemd-") || crate::service::lists(SERVICES_OF_HOSTS, stem);
        if !is_of_host
            && units.iter().all(|unit| unit.name != name)
            && host.usage_of(&holdfast_systemd::cgroup(&name).await?).listens()
        {
            others.push(name);
        }
    }
    Ok(others)
}
