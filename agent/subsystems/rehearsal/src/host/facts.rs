//! Collects what the sandbox must know of the host: what it imitates, and what it lacks.

use super::root::Root;
use crate::{
    plan::{HostFacts, Plan},
    refusals,
};
use holdfast_common::{interfaces, mounts, netlink::tcp_sockets};
use std::{collections::BTreeSet, fs, os::unix::fs::FileTypeExt as _, path::PathBuf};

const ENGINE_BRIDGE: &str = "docker0";

pub fn collect(plan: &Plan, root: &Root) -> HostFacts {
    let all = interfaces::addresses().unwrap_or_default();
    let bridge = all.iter().find(|address| address.interface == ENGINE_BRIDGE && address.ip.is_ipv4());
    let bridge = bridge.map(|address| format!("{}/{}", address.ip, address.prefix));
    let addresses = all.into_iter().filter(|address| !address.is_for_guests());
    let sockets = fs::read("/proc/net/unix").unwrap_or_default();
    let sockets = String::from_utf8_lossy(&sockets);
    let sockets = sockets.lines().filter_map(|line| Some(line[line.find(" /")? + 1..].to_owned()));
    HostFacts {
        addresses: addresses.map(|address| (address.interface, address.ip)).collect(),
        bridge,
        ports: tcp_sockets::listeners().unwrap_or_default().iter().map(|one| one.address.port()).collect(),
        withheld: root.left_out().map(|point| point.display().to_string()).chain(sockets).collect(),
        missed: missed_by_containers(plan, root),
        read_only: root.read_only(),
    }
}

fn missed_by_containers(plan: &Plan, root: &Root) -> BTreeSet<String> {
    let is_data = |path: &PathBuf| {
        plan.specs().filter_map(|spec| spec.data_directory()).any(|data| path.starts_with(data))
    };
    // A network file system may hang, so it is recognised by its path alone.
    let is_missing = |path: &PathBuf| {
        root.left_out().any(|point| path.starts_with(point))
            || fs::metadata(mounts::resolve(path)).is_ok_and(|about| about.file_type().is_socket())
    };
    let paths = plan.mounted_paths().into_iter().filter(|path| !is_data(path) && is_missing(path));
    let projects = plan.specs().filter_map(|spec| refusals::project_of(spec, &plan.secrets));
    let volumes = projects.flat_map(|project| project.created_volumes.into_keys());
    paths
        .map(|path| path.display().to_string())
        .chain(volumes.map(|name| format!("the volume {name}")))
        .collect()
}
