//! Finds the engine, and checks whether its containers can be kept within leases.

use crate::{error::reason, text::clean};
use bollard::{API_DEFAULT_VERSION, Docker, models::SystemInfo, models::SystemVersion};
use cluster_core::text::{Text, ToText, catalogue::starts};
use holdfast_guard::outside;
use std::{
    env, fmt,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{net::UnixStream, time::timeout};

/// Where Docker and Podman have their sockets, in the order in which they are tried.
const SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/podman/podman.sock"];
const DATA_PATHS: [&str; 3] =
    ["/var/lib/docker/volumes", "/var/lib/containers/storage", "/etc/docker/daemon.json"];
/// How long an engine may take for each answer about itself. Podman asks the package manager for these, which takes
/// seconds on a busy host.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// For one request. Creating a container may copy the whole image.
const REQUEST_SECONDS: u64 = 120;

/// An engine that can run Holdfast's containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Engine {
    pub socket: PathBuf,
    /// "Docker" or "Podman".
    pub name: String,
    pub version: String,
    pub cgroup_driver: CgroupDriver,
}

/// What creates the control groups of containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CgroupDriver {
    Cgroupfs,
    Systemd,
}

impl fmt::Display for CgroupDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cgroupfs => "cgroupfs",
            Self::Systemd => "systemd",
        })
    }
}

/// Why the engine can't be used, and what to do.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum EngineError {
    NoSocket(PathBuf),
    NotListening(PathBuf),
    PermissionDenied(PathBuf),
    Unreachable {
        socket: PathBuf,
        error: io::Error,
    },
    PathNotUtf8(PathBuf),
    Silent {
        socket: PathBuf,
        limit: Duration,
    },
    /// `why` has the engine's own words, if it answered.
    Failed {
        socket: PathBuf,
        why: Text,
    },
    Unfit {
        name: &'static str,
        version: String,
        socket: PathBuf,
        lack: Lack,
    },
}

impl ToText for EngineError {
    fn to_text(&self) -> Text {
        match self {
            Self::NoSocket(path) => starts::NO_ENGINE.with(&[&path.display()]),
            Self::NotListening(path) => starts::ENGINE_NOT_LISTENING.with(&[&path.display()]),
            Self::PermissionDenied(path) => starts::ENGINE_DENIED.with(&[&path.display()]),
            Self::Unreachable { socket, error } => {
                starts::ENGINE_UNREACHABLE.with(&[&socket.display(), error])
            }
            Self::PathNotUtf8(path) => starts::SOCKET_NOT_UTF_8.with(&[&path.display()]),
            Self::Silent { socket, limit } => {
                starts::ENGINE_SILENT.with(&[&socket.display(), &limit.as_secs_f32().to_string()])
            }
            Self::Failed { socket, why } => starts::ENGINE_FAILS.with(&[&socket.display(), why]),
            Self::Unfit { name, version, socket, lack } => {
                starts::ENGINE_UNFIT.with(&[name, version, &socket.display(), lack])
            }
        }
    }
}

/// Why the containers of an engine can't be ended with their lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum Lack {
    Root,
    FreezerV1,
    CgroupDriver,
}

impl ToText for Lack {
    fn to_text(&self) -> Text {
        match self {
            Self::Root => starts::ENGINE_ROOTLESS.text(),
            Self::FreezerV1 => starts::ENGINE_WITHOUT_FREEZER.text(),
            Self::CgroupDriver => starts::ENGINE_WITHOUT_CGROUPS.text(),
        }
    }
}

/// The engine at `socket`, or at the usual places. The error says why no container can run on this node.
pub async fn engine(socket: Option<&Path>) -> Result<Engine, EngineError> {
    examine(&socket.map_or_else(find_socket, Path::to_owned), ANSWER_WITHIN).await
}

async fn examine(socket: &Path, limit: Duration) -> Result<Engine, EngineError> {
    let (docker, owner) = connect_within(socket, limit).await?;
    let version = answer(socket, limit, docker.version()).await?;
    let info = answer(socket, limit, docker.info()).await?;
    judge(socket, owner, &version, &info, outside::can_end_containers_of_v1())
}

/// Connects to the engine, and agrees on a version of the API with it.
pub async fn connect(socket: &Path) -> Result<Docker, EngineError> {
    Ok(connect_within(socket, ANSWER_WITHIN).await?.0)
}

/// Also returns the id of the user that owns the listening process.
async fn connect_within(socket: &Path, limit: Duration) -> Result<(Docker, u32), EngineError> {
    // Bollard doesn't say why it can't connect.
    let stream = timeout(limit, UnixStream::connect(socket)).await.map_err(|_| silent(socket, limit))?;
    let owner =
        stream.and_then(|stream| stream.peer_cred()).map_err(|e| unreachable(socket.to_owned(), e))?;
    let path = socket.to_str().ok_or_else(|| EngineError::PathNotUtf8(socket.to_owned()))?;
    let docker = Docker::connect_with_unix(path, REQUEST_SECONDS, API_DEFAULT_VERSION);
    let docker = answer(socket, limit, async { docker?.negotiate_version().await }).await?;
    Ok((docker, owner.uid()))
}

async fn answer<T>(
    socket: &Path,
    limit: Duration,
    request: impl Future<Output = Result<T, bollard::errors::Error>>,
) -> Result<T, EngineError> {
    let answer = timeout(limit, request).await.map_err(|_| silent(socket, limit))?;
    answer.map_err(|e| EngineError::Failed { socket: socket.to_owned(), why: reason(&e) })
}

/// Whether an engine has ever run on this host, as far as its usual files show.
#[must_use]
pub fn has_engine_data() -> bool {
    DATA_PATHS.iter().any(|path| Path::new(path).exists())
}

/// The socket of the engine on this node. If there is none, the path where Docker's would be.
pub fn find_socket() -> PathBuf {
    let host = env::var("DOCKER_HOST").ok();
    let named = host.as_deref().and_then(|host| host.strip_prefix("unix://")).map(PathBuf::from);
    named.unwrap_or_else(|| {
        let existing = SOCKETS.iter().find(|socket| Path::new(socket).exists());
        existing.unwrap_or(&SOCKETS[0]).into()
    })
}

fn silent(socket: &Path, limit: Duration) -> EngineError {
    EngineError::Silent { socket: socket.to_owned(), limit }
}

fn unreachable(socket: PathBuf, error: io::Error) -> EngineError {
    match error.kind() {
        ErrorKind::NotFound => EngineError::NoSocket(socket),
        ErrorKind::ConnectionRefused => EngineError::NotListening(socket),
        ErrorKind::PermissionDenied => EngineError::PermissionDenied(socket),
        _ => EngineError::Unreachable { socket, error },
    }
}

/// `owner`: the id of the user that owns the listening process. `can_end_v1`: whether this node can end containers
/// with cgroup v1.
fn judge(
    socket: &Path,
    owner: u32,
    version: &SystemVersion,
    info: &SystemInfo,
    can_end_v1: bool,
) -> Result<Engine, EngineError> {
    let components = version.components.iter().flatten();
    let name = if components.clone().any(|part| part.name.contains("Podman")) { "Podman" } else { "Docker" };
    let version = clean(version.version.as_deref().unwrap_or_default());
    let unfit = |lack| EngineError::Unfit { name, version: version.clone(), socket: socket.to_owned(), lack };
    let security = info.security_options.iter().flatten();
    // Podman before 4.6 doesn't say that it runs without root.
    if owner != 0 || security.clone().any(|option| option.contains("name=rootless")) {
        return Err(unfit(Lack::Root));
    }
    // Docker before 20.10 doesn't name the version, and knows only the first.
    if !can_end_v1 && info.cgroup_version.is_none_or(|version| version.to_string() != "2") {
        return Err(unfit(Lack::FreezerV1));
    }
    let cgroup_driver = match info.cgroup_driver.map(|driver| driver.to_string()).as_deref() {
        Some("cgroupfs") => CgroupDriver::Cgroupfs,
        Some("systemd") => CgroupDriver::Systemd,
        _ => {
            return Err(unfit(Lack::CgroupDriver));
        }
    };
    Ok(Engine { socket: socket.to_owned(), name: name.into(), version, cgroup_driver })
}

#[cfg(test)]
#[path = "engine_tests.rs"]
mod tests;
