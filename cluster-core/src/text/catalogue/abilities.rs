//! What is weaker on a host than on a current one, and what a host can't run.

templates! {
    6100 CGROUP_V1 "only cgroup v1 is mounted, so a plain process has no cgroup of its own, and only a PID \
        namespace can confine it"
        "仅挂载了 cgroup v1，因此普通进程没有自己的 cgroup，只能由 PID 命名空间约束"
    6101 NO_CGROUPS "no cgroup hierarchy is mounted, so units and containers can't run, and only a PID \
        namespace can confine a process"
        "未挂载 cgroup 层级，因此无法运行单元和容器，进程只能由 PID 命名空间约束"
    6102 CGROUPS_DENIED "the agent can't create cgroups, so only a PID namespace can confine a process"
        "代理无法创建 cgroup，因此进程只能由 PID 命名空间约束"
    6103 KILLS_ONE_BY_ONE "cgroup.kill is missing (Linux 5.14, cgroup v2), so the processes of a unit or \
        container are killed one by one"
        "缺少 cgroup.kill（Linux 5.14，cgroup v2），因此单元或容器的进程会被逐个杀死"
    6104 NO_FREEZER "the freezer of cgroup v2 is missing (Linux 5.2), so an instance is killed instead of \
        paused when its lease expires"
        "缺少 cgroup v2 的冻结器（Linux 5.2），因此租约到期时实例会被杀死而不是暂停"
    6105 NO_PAUSE_WITHOUT_CGROUP "without a cgroup, an instance is killed instead of paused when its lease \
        expires"
        "没有 cgroup，租约到期时实例会被杀死而不是暂停"
    6106 NO_PAUSE_WITHOUT_NAMESPACE "without a PID namespace, an instance is killed instead of paused when \
        its lease expires"
        "没有 PID 命名空间，租约到期时实例会被杀死而不是暂停"
    6107 NO_CONTAINER_PAUSE "the cgroup layout is hybrid (v1 and v2), so a container is killed instead of \
        paused when its lease expires"
        "cgroup 为混合布局（v1 和 v2），因此租约到期时容器会被杀死而不是暂停"
    6108 NO_PID_NAMESPACE "the agent can't create PID namespaces, so child processes of an instance can \
        outlive its guard: {0}"
        "代理无法创建 PID 命名空间，因此实例的子进程可能在其看护进程退出后继续运行：{0}"
    6109 MEMORY_LOCK_LIMITED "locking memory is restricted, so swapping or a hanging disk may delay guards \
        and the keeper"
        "内存锁定受到限制，因此交换或磁盘挂起可能延误看护进程和租约续期"
    6110 NO_PIDFD "pidfd_open is unavailable (Linux 5.3), so the exit of an instance is noticed up to 0.1 s \
        later"
        "pidfd_open 不可用（Linux 5.3），因此发现实例退出最多会晚 0.1 秒"
    6111 NO_CHOSEN_PIDS "clone3 can't choose a PID (Linux 5.5), so on a very busy host a workload's PID file \
        may be wrong outside its namespace"
        "clone3 无法指定 PID（Linux 5.5），因此在非常繁忙的主机上，工作负载的 PID 文件在其命名空间之外可能不正确"
    6112 NO_PRESSURE "/proc/pressure is unavailable (Linux 4.20), so there are no pressure metrics"
        "/proc/pressure 不可用（Linux 4.20），因此没有压力指标"
    6113 NO_IO_FLUSHER "PR_SET_IO_FLUSHER is missing (Linux 5.6), so a volume may stall while the host is \
        out of memory"
        "缺少 PR_SET_IO_FLUSHER（Linux 5.6），因此主机内存耗尽时卷可能停顿"
    6114 LEASE_NOT_ENFORCED "the agent can't create PID namespaces, so a process that must not run twice \
        could outlive its lease; run the agent as root with CAP_SYS_ADMIN, or allow user namespaces"
        "代理无法创建 PID 命名空间，因此不得重复运行的进程可能在租约到期后继续运行；\
        请以具有 CAP_SYS_ADMIN 的 root 身份运行代理，或允许用户命名空间"
    6115 TOO_FEW_CPUS "the host has fewer CPUs than the workload asks for"
        "主机的 CPU 少于工作负载的要求"
    6116 TOO_LITTLE_MEMORY "the host has less memory than the workload asks for"
        "主机的内存少于工作负载的要求"
    6117 NO_NAMES_OF_NEW_FILES "fanotify can't report the names of new files (Linux 5.9), so a failover of a \
        volume may undo the last commit of SQLite with a rollback journal"
        "fanotify 无法报告新文件的名称（Linux 5.9），因此卷故障转移时，使用回滚日志的 SQLite 可能丢失最后一次提交"
}
