//! Finds the processes of an instance in /proc, if its state file can't be read.
//!
//! The guard and its namespace's init have the path of the state file in their command line. The workload's processes
//! have the instance's id in their environment. A process that this user may not read belongs to another user, and
//! can't be of this agent.

use cluster_core::ids::InstanceId;
use holdfast_common::{proc_stat, proc_strings};
use holdfast_guard::{disk_process, sys::ProcessId};
use std::{ffi::OsStr, fs, io, os::unix::ffi::OsStrExt as _, path::Path};

/// The process name of the namespace's init.
const INIT_NAME: &[u8] = b"holdfast-init";
/// The process name of the process that does a guard's disk work.
const DISK_NAME: &[u8] = b"holdfast-disk";
const REAPER_NAME: &[u8] = disk_process::REAPER_NAME.to_bytes();

/// The processes of an instance that are left.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Found {
    /// The guard, if it lives.
    pub guard: Option<ProcessId>,
    /// Whether the init of the PID namespace lives. While it does, other processes of the tree may live, too.
    pub init: bool,
    /// The guard's reaper, if it lives. While it does, the workload may still run in another engine.
    pub reaper: Option<ProcessId>,
    /// The workload's own process, and those that it started.
    pub tree: Vec<ProcessId>,
}

impl Found {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Checks every process. After an error, nothing is known about the instance.
pub(super) fn search(instance: InstanceId) -> io::Result<Found> {
    let mark = format!("HOLDFAST_INSTANCE={instance}");
    let state_file = format!("{instance}.json");
    let mut found = Found::default();
    // The guard, and its children that haven't executed their program yet, each with its parent.
    let mut guards: Vec<(u32, Option<u32>)> = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let Some(pid) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        // A zombie or a kernel thread has neither arguments nor environment.
        if is_guard_of(&state_file, &unless_hidden(proc_strings::arguments(pid))?) {
            match read(pid, "comm")?.trim_ascii_end() {
                INIT_NAME => found.init = true,
                // This process writes the guard's files, and holds its lock meanwhile.
                DISK_NAME => {}
                REAPER_NAME => found.reaper = identity(pid)?,
                _ => guards.push((pid, proc_stat::field(&String::from_utf8_lossy(&read(pid, "stat")?), 4))),
            }
        } else if has_variable(pid, &mark)? {
            found.tree.extend(identity(pid)?);
        }
    }
    let is_child = |parent: Option<u32>| guards.iter().any(|(pid, _)| Some(*pid) == parent);
    if let Some((pid, _)) = guards.iter().find(|(_, parent)| !is_child(*parent)) {
        found.guard = identity(*pid)?;
    }
    Ok(found)
}

/// Whether these arguments are `holdfast guard DIRECTORY/INSTANCE.json`.
fn is_guard_of(state_file: &str, arguments: &[u8]) -> bool {
    let mut words = arguments.split(|&byte| byte == 0).skip(1);
    let named = |path: &[u8]| Path::new(OsStr::from_bytes(path)).file_name() == Some(OsStr::new(state_file));
    words.next() == Some(b"guard") && words.next().is_some_and(named)
}

fn identity(pid: u32) -> io::Result<Option<ProcessId>> {
    match ProcessId::of(pid) {
        Ok(process) => Ok(Some(process)),
        Err(error) if is_hidden(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// `variable`: `NAME=value`.
fn has_variable(pid: u32, variable: &str) -> io::Result<bool> {
    let environment = unless_hidden(proc_strings::environment(pid))?;
    Ok(environment.split(|&byte| byte == 0).any(|entry| entry == variable.as_bytes()))
}

fn read(pid: u32, file: &str) -> io::Result<Vec<u8>> {
    unless_hidden(fs::read(format!("/proc/{pid}/{file}")))
}

/// Empty for a process that has exited, or that this user may not read.
fn unless_hidden(content: io::Result<Vec<u8>>) -> io::Result<Vec<u8>> {
    match content {
        Err(error) if is_hidden(&error) => Ok(Vec::new()),
        read => read,
    }
}

fn is_hidden(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
        || error.raw_os_error() == Some(libc::ESRCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guard_is_found_by_its_state_file_and_its_tree_by_the_instance_id() {
        let id = InstanceId(rand::random());
        let child = std::process::Command::new("/bin/sleep")
            .arg("1000")
            .env("HOLDFAST_INSTANCE", id.to_string())
            .spawn();
        let mut child = child.unwrap();
        let found = search(id).unwrap();
        assert_eq!(found.tree, [ProcessId::of(child.id()).unwrap()]);
        assert_eq!((found.guard, found.init), (None, false));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(search(id).unwrap().is_empty());

        let file = format!("{id}.json");
        let arguments = format!("/usr/bin/holdfast\0guard\0/var/lib/holdfast/guards/{id}.json\0");
        assert!(is_guard_of(&file, arguments.as_bytes()));
        assert!(!is_guard_of(&file, format!("vi\0{file}\0").as_bytes()));
        assert!(!is_guard_of("other.json", arguments.as_bytes()));
    }
}
