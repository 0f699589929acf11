//! The variables and limits that systemd gives a service on this host. They come from the host's files, because the
//! agent's own may be those of a shell, or of its unit alone.

pub mod hardening;
mod limits;
mod locale;

pub(crate) use limits::Resource;
pub use limits::{Limit, Limits};

use crate::{
    inherited,
    user::{self, DEFAULT_PATH, User},
};
use std::{collections::BTreeMap, os::unix::process::CommandExt as _, path::Path, process::Command};

const SYSTEM_BUS: &str = "/run/dbus/system_bus_socket";

/// The default variables of a service, overridden by the workload's `own`.
#[must_use]
pub fn environment(user: Option<&User>, own: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    // The host's LC_* would override the workload's LANG.
    let mut all = if own.contains_key("LANG") { BTreeMap::new() } else { locale::variables(Path::new("/")) };
    all.insert("PATH".into(), DEFAULT_PATH.into());
    // Root's systemctl prefers systemd's private socket, but refuses a peer that is outside of its PID namespace.
    if Path::new(SYSTEM_BUS).exists() {
        all.insert("SYSTEMCTL_FORCE_BUS".into(), "1".into());
    }
    all.extend(user.into_iter().flat_map(User::variables).map(|(name, value)| (name.into(), value.into())));
    all.extend(own.clone());
    all
}

/// As [`user::run_as`], for a hook or a check that no guard starts.
pub fn run_as(command: &mut Command, user: Option<User>, env: &BTreeMap<String, String>, limits: Limits) {
    // SAFETY: only system calls, which may be made between fork and exec.
    unsafe {
        command.pre_exec(move || {
            inherited::reset_to(limits);
            Ok(())
        });
    }
    let env = environment(user.clone().or_else(User::current).as_ref(), env);
    user::run_as(command, user, &env);
}

/// The lines `NAME=VALUE` of a file, without quotes and comments.
fn assignments(file: &Path) -> Vec<(String, String)> {
    let assignment = |line: &str| {
        let (name, value) = line.split('#').next()?.split_once('=')?;
        Some((name.trim().to_owned(), value.trim().trim_matches(['"', '\'']).to_owned()))
    };
    String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).lines().filter_map(assignment).collect()
}

#[cfg(test)]
mod tests;
