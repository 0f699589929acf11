//! Has systemd-resolved ask this agent for the cluster's domain, and for nothing else.
//!
//! The settings belong to an interface of their own. In `resolved.conf` the agent would be one more of the global servers,
//! which resolved takes for equals. They stay while the agent is off, so that the cluster's names aren't sent to other
//! servers, and end with the interface.

use crate::{
    link,
    resolved_version::{self, Version},
};
use holdfast_process::Kill;
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use std::{
    io,
    mem::MaybeUninit,
    net::SocketAddr,
    os::fd::OwnedFd,
    path::Path,
    process::{Command, ExitCode},
    time::Duration,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::watch,
    time::{sleep, timeout},
};

/// The hidden command with which the package's removal undoes the settings.
pub const REMOVE_COMMAND: &str = "remove-resolver";
/// Set by the unit. Agents that are started in other ways leave the host's resolver alone.
const VARIABLE: &str = "HOLDFAST_SET_UP_RESOLVED";
/// resolved creates its directory at its first start, and from version 247 on its socket at each.
const SYSTEMD_DIRECTORY: &str = "/run/systemd";
const DIRECTORY: &str = "/run/systemd/resolve";
const SOCKET: &str = "io.systemd.Resolve";
/// All versions write this file, but also at each change of their settings.
const SERVER_LIST: &str = "resolv.conf";
const NEW_FILES: WatchFlags = WatchFlags::CREATE.union(WatchFlags::MOVED_TO);
const COMMAND_WITHIN: Duration = Duration::from_secs(10);
/// resolved may need a moment to learn of the interface, or to start. The pause doubles with each attempt.
const ATTEMPTS: u32 = 8;
const RETRY_FIRST: Duration = Duration::from_millis(100);
/// Scripts that reset the network may delete the interface.
const CHECK_LINK_EVERY: Duration = Duration::from_secs(5);

pub(crate) fn is_wanted() -> bool {
    std::env::var(VARIABLE).is_ok_and(|value| matches!(value.as_str(), "true" | "1"))
}

/// Whether systemd-resolved has run since the boot.
#[must_use]
pub fn has_started() -> bool {
    [SOCKET, SERVER_LIST].iter().any(|file| Path::new(DIRECTORY).join(file).exists())
}

pub fn remove_main() -> ExitCode {
    let Err(error) = link::remove() else { return ExitCode::SUCCESS };
    eprintln!("holdfast: can't remove the interface {}: {error}", link::NAME);
    ExitCode::FAILURE
}

/// Sets resolved up now, whenever it starts, and after the interface was damaged. Without a `server`, undoes that. `link_port` gets the port that
/// resolved asks on the interface's address.
pub(crate) async fn keep_set_up(
    domain: String,
    server: Option<SocketAddr>,
    link_port: watch::Sender<Option<u16>>,
) {
    let Some(server) = server else {
        let _not_permitted = link::remove();
        return;
    };
    let starts = Starts::watch();
    loop {
        let was_started = has_started();
        let link_is_set_up = was_started && set_up(&domain, server, &link_port).await;
        let Ok(starts) = &starts else { return };
        // Versions without the socket keep the settings in their directory when they restart.
        let start = starts.next(if was_started { SOCKET } else { SERVER_LIST });
        tokio::select! {
            start = start => if start.is_err() {
                return;
            },
            () = until_link_changes(), if link_is_set_up => {
                tracing::warn!("another program has changed the interface {}; restoring it", link::NAME);
            }
        }
    }
}

/// The interface may already have been damaged while resolved was being set up.
async fn until_link_changes() {
    let set_up = link::Condition::now();
    loop {
        sleep(CHECK_LINK_EVERY).await;
        if !set_up.is_intact() || link::Condition::now() != set_up {
            return;
        }
    }
}

/// Returns whether resolved now asks the agent.
async fn set_up(domain: &str, local: SocketAddr, link_port: &watch::Sender<Option<u16>>) -> bool {
    let resolv_conf =
        String::from_utf8_lossy(&std::fs::read("/etc/resolv.conf").unwrap_or_default()).into_owned();
    if searches_in(&resolv_conf, domain) {
        link_port.send_replace(None);
        let _not_permitted = link::remove();
        tracing::warn!("this host's network uses {domain} itself, so systemd-resolved isn't set up for it");
        return false;
    }
    for attempt in 1..=ATTEMPTS {
        match configure(domain, local, &resolv_conf, link_port).await {
            Ok(None) => {
                tracing::info!("systemd-resolved isn't set up: /etc/resolv.conf doesn't name it");
                return false;
            }
            Ok(Some(server)) => {
                tracing::info!("systemd-resolved asks {server} for the names in {domain}");
                return true;
            }
            Err(error) if attempt == ATTEMPTS => {
                tracing::warn!(
                    "systemd-resolved can't be set up for {domain}: {error}; see `holdfast doctor`"
                );
            }
            Err(_) => sleep(RETRY_FIRST * (1 << (attempt - 1))).await,
        }
    }
    false
}

/// Whether a search domain of `resolv.conf` lies in `domain`, as on Amazon's hosts for a cluster that is named `ec2`.
fn searches_in(file: &str, domain: &str) -> bool {
    let lines = file.lines().filter(|line| line.starts_with("search") || line.starts_with("domain"));
    let mut searched = lines.flat_map(str::split_whitespace).map(|name| name.trim_end_matches('.'));
    searched.any(|name| format!(".{name}").to_ascii_lowercase().ends_with(&format!(".{domain}")))
}

/// Returns the address that resolved asks.
async fn configure(
    domain: &str,
    local: SocketAddr,
    resolv_conf: &str,
    link_port: &watch::Sender<Option<u16>>,
) -> io::Result<Option<SocketAddr>> {
    let version = Version::parse(&resolvectl("--version", &[]).await?)
        .ok_or_else(|| io::Error::other("`resolvectl --version` prints no version"))?;
    let server = version.server(local, resolv_conf);
    link_port.send_replace(server.filter(|server| server.ip() == link::ADDRESS).map(|server| server.port()));
    let Some(server) = server else {
        let _not_permitted = link::remove();
        return Ok(None);
    };
    link::create().map_err(|errno| io::Error::other(format!("can't create {}: {errno}", link::NAME)))?;
    if version.has_default_route() {
        resolvectl("default-route", &[link::NAME, "no"]).await?;
    }
    // The server comes last. Before the other settings it would get questions for all names.
    let settings = [
        ("domain", format!("~{domain}")),
        ("dnssec", "no".to_owned()),
        ("dnsovertls", "no".to_owned()),
        ("llmnr", "no".to_owned()),
        ("dns", resolved_version::argument(server)),
    ];
    for (setting, value) in settings {
        resolvectl(setting, &[link::NAME, &value]).await?;
    }
    Ok(Some(server))
}

async fn resolvectl(verb: &str, arguments: &[&str]) -> io::Result<String> {
    let mut command = Command::new("resolvectl");
    command.arg(verb).args(arguments).env_remove("NOTIFY_SOCKET").env("SYSTEMD_COLORS", "0");
    let output = timeout(COMMAND_WITHIN, holdfast_process::output(command, Kill::Process)).await??;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("`resolvectl {verb}` says: {}", said.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The kernel's notices that resolved has started.
struct Starts(AsyncFd<OwnedFd>);

impl Starts {
    fn watch() -> io::Result<Self> {
        let notices = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        inotify::add_watch(&notices, SYSTEMD_DIRECTORY, WatchFlags::CREATE)?;
        let _not_there_yet = inotify::add_watch(&notices, DIRECTORY, NEW_FILES);
        // SAFETY: an `OwnedFd` keeps its descriptor open and unchanged for as long as it lives.
        Ok(Self(unsafe { AsyncFd::register_with_interest(notices, Interest::READABLE) }?))
    }

    /// Waits until resolved's directory, its socket or `file` appears.
    async fn next(&self, file: &str) -> io::Result<()> {
        while !self.0.async_io(Interest::READABLE, |notices| Self::read(notices, file)).await? {}
        let _gone_again = inotify::add_watch(self.0.get_ref(), DIRECTORY, NEW_FILES);
        Ok(())
    }

    /// Whether one of the waiting notices is about resolved.
    fn read(notices: &OwnedFd, file: &str) -> io::Result<bool> {
        let mut buffer = [MaybeUninit::uninit(); 1_024];
        let (mut reader, mut has_started) = (inotify::Reader::new(notices, &mut buffer), false);
        loop {
            let name = reader.next()?.file_name().map(|name| name.to_string_lossy().into_owned());
            has_started |= name.is_some_and(|name| ["resolve", SOCKET, file].contains(&name.as_str()));
            if reader.is_buffer_empty() {
                return Ok(has_started);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_that_the_network_uses_is_found() {
        let file = "nameserver 127.0.0.53\nsearch eu-west-1.compute.internal workshop.internal.\n";
        assert!(searches_in(file, "compute.internal") && searches_in(file, "workshop.internal"));
        assert!(!searches_in(file, "shop.internal"));
    }
}
