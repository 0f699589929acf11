//! What is weaker on a host than on a current one, and what a host can't run.

templates! {
    6100 CGROUP_V1 "only cgroup v1 is mounted, so a plain process has no cgroup of its own, and only a PID \
        namespace can confine it"
    6101 NO_CGROUPS "no cgroup hierarchy is mounted, so units and containers can't run, and only a PID \
        namespace can confine a process"
    6102 CGROUPS_DENIED "the agent can't create cgroups, so only a PID namespace can confine a process"
    6103 KILLS_ONE_BY_ONE "cgroup.kill is missing (Linux 5.14, cgroup v2), so the processes of a unit or \
        container are killed one by one"
    6104 NO_FREEZER "the freezer of cgroup v2 is missing (Linux 5.2), so an instance is killed instead of \
        paused when its lease expires"
    6105 NO_PAUSE_WITHOUT_CGROUP "without a cgroup, an instance is killed instead of paused when its lease \
        expires"
    6106 NO_PAUSE_WITHOUT_NAMESPACE "without a PID namespace, an instance is killed instead of paused when \
        its lease expires"
    6107 NO_CONTAINER_PAUSE "the cgroup layout is hybrid (v1 and v2), so a container is killed instead of \
        paused when its lease expires"
    6108 NO_PID_NAMESPACE "the agent can't create PID namespaces, so child processes of an instance can \
        outlive its guard: {0}"
    6109 MEMORY_LOCK_LIMITED "locking memory is restricted, so swapping or a hanging disk may delay guards \
        and the keeper"
    6110 NO_PIDFD "pidfd_open is unavailable (Linux 5.3), so the exit of an instance is noticed up to 0.1 s \
        later"
    6111 NO_CHOSEN_PIDS "clone3 can't choose a PID (Linux 5.5), so on a very busy host a workload's PID file \
        may be wrong outside its namespace"
    6112 NO_PRESSURE "/proc/pressure is unavailable (Linux 4.20), so there are no pressure metrics"
    6113 NO_IO_FLUSHER "PR_SET_IO_FLUSHER is missing (Linux 5.6), so a volume may stall while the host is \
        out of memory"
    6114 LEASE_NOT_ENFORCED "the agent can't create PID namespaces, so a process that must not run twice \
        could outlive its lease; run the agent as root with CAP_SYS_ADMIN, or allow user namespaces"
    6115 TOO_FEW_CPUS "the host has fewer CPUs than the workload asks for"
    6116 TOO_LITTLE_MEMORY "the host has less memory than the workload asks for"
    6117 NO_NAMES_OF_NEW_FILES "fanotify can't report the names of new files (Linux 5.9), so a failover of a \
        volume may undo the last commit of SQLite with a rollback journal"
}
