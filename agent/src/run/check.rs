//! `holdfast agent --check`: finds what would make a start fail. It writes nothing, and an agent may run meanwhile.
//!
//! It doesn't read the ledger, which the running agent has locked, and asks no other host.

use super::settings;
use crate::{
    cluster::{copied_directory::copy_error, disaster_recovery::plan::RecoveryPlan},
    error::AgentError,
};
use holdfast_access::signer::Signer;
use holdfast_common::{StorageError, clock};
use holdfast_config::AgentConfig;
use holdfast_consensus::LOG_FILE;
use holdfast_node::{data_dir, host_file::HostRecord, node_file::NodeFile};
use rustix::{fs::Access, io::Errno, net::SocketType};
use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The state of a listening socket in /proc/net/tcp.
const LISTENING: &str = "0A";

/// Returns the configuration with the names that the agent would use.
pub fn check(mut config: AgentConfig) -> Result<AgentConfig, AgentError> {
    clock::boot_id()?;
    check_writable(&config.data_dir)?;
    let file = NodeFile::new(&config.data_dir);
    data_dir::complete_names(&mut config, file.load()?)?;
    let identity = file.load_for(&config.name, &config.cluster)?;
    if let Some(original) = HostRecord::load(&config.data_dir).and_then(|record| record.original) {
        return Err(copy_error(&config.name, &config.data_dir, &original));
    }
    let has_authority = Signer::check(&config.data_dir, settings::passphrase(&config)?.as_deref())?;
    holdfast_access::first_certificate::check(&config, identity.as_ref(), has_authority)?;
    // A recovery replaces the log at the next start.
    let is_recovering = RecoveryPlan::load(&config.data_dir)?.is_some();
    let log = config.data_dir.join("raft").join(LOG_FILE);
    if identity.is_some_and(|identity| identity.has_log) && !is_recovering && !log.exists() {
        return Err(StorageError::Missing { path: log, because: "this node has voted" }.into());
    }
    check_port("listen.grpc", config.listen.grpc, &config.data_dir)?;
    check_port("listen.http", config.listen.http, &config.data_dir)?;
    settings::log_rules(config.logs.rules.as_deref())?;
    Ok(config)
}

/// Checks the directory, or the one in which the agent would create it.
fn check_writable(data_dir: &Path) -> Result<(), StorageError> {
    let existing = data_dir.ancestors().find(|path| path.exists()).unwrap_or(data_dir);
    let writable = match existing.is_dir() {
        true => rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK),
        false => Err(Errno::NOTDIR),
    };
    writable.map_err(|errno| StorageError::io("write to", existing, errno.into()))
}

/// A port of the agent that runs with `data_dir` counts as free: a restart releases it.
fn check_port(key: &'static str, address: SocketAddr, data_dir: &Path) -> Result<(), AgentError> {
    // The socket never listens, so it doesn't keep an agent that starts now from binding the port.
    match holdfast_common::listening::bound(address, SocketType::STREAM) {
        Ok(_) => Ok(()),
        Err(Errno::ADDRINUSE) if agent_listens(data_dir, address.port()) => Ok(()),
        Err(errno) => Err(AgentError::Listen { key, address: address.to_string(), cause: errno.into() }),
    }
}

/// Whether the process that has locked `data_dir` listens on this TCP port.
fn agent_listens(data_dir: &Path, port: u16) -> bool {
    let listeners = listeners(port);
    lock_holders(data_dir).into_iter().flat_map(open_files).any(|file| listeners.contains(&file))
}

/// The processes that have locked `data_dir`, as far as this user may examine them.
pub(super) fn lock_holders(data_dir: &Path) -> Vec<u32> {
    let Ok(lock) = data_dir.join("lock").canonicalize() else { return Vec::new() };
    let Ok(about) = fs::metadata(&lock) else { return Vec::new() };
    // A process in a container may have another file at the same path.
    let is_lock = |descriptor: PathBuf| {
        fs::read_link(&descriptor).is_ok_and(|path| path == lock)
            && fs::metadata(descriptor)
                .is_ok_and(|file| (file.dev(), file.ino()) == (about.dev(), about.ino()))
    };
    // A line is "1: FLOCK ADVISORY WRITE PID DEVICE:INODE 0 EOF". On some file systems, the device and the inode differ
    // from those that stat(2) returns.
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let holders = locks.lines().filter(|line| line.contains("FLOCK"));
    let holders: BTreeSet<u32> =
        holders.filter_map(|line| line.split_whitespace().nth(4)?.parse().ok()).collect();
    holders.into_iter().filter(|pid| descriptors(*pid).any(is_lock)).collect()
}

/// The sockets that listen on this TCP port, with their names in /proc/PID/fd.
fn listeners(port: u16) -> Vec<PathBuf> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    let port = format!(":{port:04X}");
    let listener = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, _, LISTENING, _, _, _, _, _, inode, ..] if local.ends_with(&port) => {
            Some(PathBuf::from(format!("socket:[{inode}]")))
        }
        _ => None,
    };
    tables.iter().flat_map(|table| table.lines()).filter_map(listener).collect()
}

fn descriptors(pid: u32) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|descriptor| descriptor.path())
}

fn open_files(pid: u32) -> impl Iterator<Item = PathBuf> {
    descriptors(pid).filter_map(|descriptor| fs::read_link(descriptor).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_config::Context;
    use holdfast_node::{data_dir::DataDir, node_file::StoredIdentity};
    use std::net::TcpListener;

    fn config(data_dir: &Path, more: &str) -> AgentConfig {
        let text = format!("data_dir = {data_dir:?}\n{more}");
        let context = Context { host_name: "web-1".into(), ..Context::default() };
        let mut config = holdfast_config::load_text(Path::new("agent.toml"), &text, &context).unwrap();
        config.listen.grpc.set_port(0);
        config.listen.http.set_port(0);
        config
    }

    fn error(config: AgentConfig) -> String {
        check(config).unwrap_err().to_string()
    }

    #[test]
    fn a_check_creates_nothing() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(check(config(&dir.path().join("data"), "")).unwrap().name, "web-1");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_port_in_use_is_free_only_if_the_running_agent_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut config = config(dir.path(), "");
        config.listen.http = listener.local_addr().unwrap();
        let expected = format!("can't listen on listen.http = \"{}\": Address", config.listen.http);
        assert!(error(config.clone()).starts_with(&expected));
        let _running = DataDir::open(&mut config).unwrap();
        check(config).unwrap();
    }

    #[test]
    fn the_identity_and_the_files_that_settings_name_are_checked() {
        let dir = tempfile::tempdir().unwrap();
        let identity = DataDir::open(&mut config(dir.path(), "")).unwrap().identity.clone();
        NodeFile::new(dir.path()).save(&StoredIdentity { has_log: true, ..identity }).unwrap();
        assert!(error(config(dir.path(), "")).contains("log.redb is missing"));
        fs::write(dir.path().join("raft").join(LOG_FILE), "").unwrap();
        check(config(dir.path(), "")).unwrap();
        assert!(error(config(dir.path(), "name = \"web-2\"")).contains("set name back"));
        assert!(error(config(dir.path(), "logs.rules = \"/nowhere\"")).starts_with("logs.rules: /nowhere"));
        assert!(error(config(&dir.path().join("lock/data"), "")).contains("Not a directory"));
        let config = config(dir.path(), "");
        fs::create_dir(dir.path().join("certificate")).unwrap();
        assert!(error(config).starts_with("the certificate of web-1 is missing"));
    }
}
