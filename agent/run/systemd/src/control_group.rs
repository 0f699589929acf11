//! In which control group systemd runs a unit. The guard kills this group when the lease ends.

use crate::{
    manager::{Manager, SystemdError},
    unit_name,
};
use holdfast_guard::cgroup::slices;

/// What systemd puts before the name of a group that would look like a file of the kernel.
const ESCAPE: char = '_';
/// The controllers that systemd knows. The kernel's files begin with their names.
const CONTROLLERS: [&str; 14] = [
    "cpu",
    "cpuacct",
    "cpuset",
    "io",
    "blkio",
    "memory",
    "devices",
    "pids",
    "bpf-firewall",
    "bpf-devices",
    "bpf-foreign",
    "bpf-socket-bind",
    "bpf-restrict-network-interfaces",
    "bpf-bind-network-interface",
];

/// The control group of `unit`, as an absolute path below the root of each hierarchy, such as
/// `/system.slice/nginx.service`. It is also known while the unit doesn't run.
pub async fn cgroup(unit: &str) -> Result<String, SystemdError> {
    unit_name::check(unit)?;
    let manager = Manager::connect(None).await?;
    let path = manager.load(unit).await?;
    let current: String = manager.service_property(&path, "ControlGroup").await?;
    if !current.is_empty() {
        return Ok(current);
    }
    let id: String = manager.unit_property(&path, "Id").await?;
    let slice: String = manager.service_property(&path, "Slice").await?;
    let root = manager.control_group().await?;
    Ok(control_group(&root, &slice, &id))
}

/// `root` is the group of systemd itself, which is empty or `/` unless systemd runs in a container.
fn control_group(root: &str, slice: &str, unit: &str) -> String {
    let mut path = root.trim_end_matches('/').to_owned();
    let name = slice.strip_suffix(".slice").unwrap_or(slice);
    if !matches!(name, "" | "-") {
        for slice in slices(name) {
            path.push('/');
            path.push_str(&escape(&format!("{}.slice", slice)));
        }
    }
    path + "/" + &escape(unit)
}

fn escape(name: &str) -> String {
    let of_kernel = name.starts_with("cgroup.")
        || CONTROLLERS.iter().any(|c| name.strip_prefix(c).is_some_and(|rest| rest.starts_with('.')));
    if of_kernel || name.starts_with(['_', '.']) { format!("{ESCAPE}{name}") } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_slices_and_escapes_names_of_the_kernel() {
        for (root, slice, unit, path) in [
            ("", "system.slice", "nginx.service", "/system.slice/nginx.service"),
            (
                "/",
                "system-postgresql.slice",
                "postgresql@15-main.service",
                "/system.slice/system-postgresql.slice/postgresql@15-main.service",
            ),
            ("", "a-b-c.slice", "x.service", "/a.slice/a-b.slice/a-b-c.slice/x.service"),
            (
                "",
                r"system-a\x2db.slice",
                r"a\x2db@c.service",
                r"/system.slice/system-a\x2db.slice/a\x2db@c.service",
            ),
            ("", "-.slice", "x.service", "/x.service"),
            ("", "", "x.service", "/x.service"),
            ("/box", "system.slice", "memory.service", "/box/system.slice/_memory.service"),
            ("", "cpu.slice", "_x.service", "/_cpu.slice/__x.service"),
            ("", "system.slice", "cpufreq.service", "/system.slice/cpufreq.service"),
        ] {
            assert_eq!(control_group(root, slice, unit), path);
        }
    }
}
