//! The keys of a Compose file that Holdfast knows. Any other one is refused, because it might start something that
//! outlives the lease.

/// How a key of a service is treated.
pub(super) enum Treatment {
    /// Compose gets it unchanged.
    Passed,
    /// Holdfast interprets it, or Compose has already done so.
    Replaced,
    /// With the way out.
    Refused(&'static str),
}

const PASSED: &[&str] = &[
    "annotations",
    "blkio_config",
    "cap_add",
    "cap_drop",
    "cgroup",
    "command",
    "cpu_count",
    "cpu_percent",
    "cpu_period",
    "cpu_quota",
    "cpu_rt_period",
    "cpu_rt_runtime",
    "cpu_shares",
    "cpus",
    "cpuset",
    "device_cgroup_rules",
    "devices",
    "dns",
    "dns_opt",
    "dns_search",
    "domainname",
    "entrypoint",
    "environment",
    "expose",
    "external_links",
    "extra_hosts",
    "gpus",
    "group_add",
    "healthcheck",
    "hostname",
    "init",
    "ipc",
    "isolation",
    "labels",
    "links",
    "logging",
    "mac_address",
    "mem_limit",
    "mem_reservation",
    "mem_swappiness",
    "memswap_limit",
    "network_mode",
    "networks",
    "oom_kill_disable",
    "oom_score_adj",
    "pid",
    "pids_limit",
    "platform",
    "privileged",
    "read_only",
    "runtime",
    "security_opt",
    "shm_size",
    "stdin_open",
    "stop_grace_period",
    "stop_signal",
    "storage_opt",
    "sysctls",
    "tmpfs",
    "tty",
    "ulimits",
    "user",
    "userns_mode",
    "uts",
    "volumes_from",
    "working_dir",
];
const REPLACED: &[&str] = &[
    "attach",
    "build",
    "configs",
    "container_name",
    "depends_on",
    "deploy",
    "develop",
    "env_file",
    "image",
    "label_file",
    "ports",
    "profiles",
    "pull_policy",
    "pull_refresh_after",
    "restart",
    "scale",
    "secrets",
    "volumes",
];

pub(super) fn of_service(key: &str) -> Treatment {
    match key {
        _ if PASSED.contains(&key) => Treatment::Passed,
        _ if REPLACED.contains(&key) || key.starts_with("x-") => Treatment::Replaced,
        "post_start" | "pre_start" | "pre_stop" => {
            Treatment::Refused("put the command into the entry point, or into a service that completes")
        }
        "provider" | "models" => {
            Treatment::Refused("run what it provides as a workload or a service of its own")
        }
        "cgroup_parent" => {
            Treatment::Refused("remove it, because Holdfast stops the project by its own control group")
        }
        "use_api_socket" => Treatment::Refused("mount the engine's socket, and add --allow-engine-socket"),
        _ => Treatment::Refused("remove it"),
    }
}

pub(super) fn is_known_at_top(key: &str) -> bool {
    ["name", "services", "networks", "volumes", "secrets", "configs", "version"].contains(&key)
        || key.starts_with("x-")
}
