//! Planned work: maintenance mode, package upgrades, and the stop of the whole cluster.

templates! {
    5100 CLUSTER "the cluster" "集群"
    5101 INVALID_DURATION "maintenance lasts from 1 second to {0} days"
        "维护时长为 1 秒到 {0} 天"
    5102 BEGUN "{0} is in maintenance for {1}"
        "{0} 进入维护模式，时长 {1}"
    5103 ENDED "the maintenance of {0} was ended"
        "{0} 的维护已结束"
    5104 EXPIRED "the maintenance of {0} has expired"
        "{0} 的维护已到期"
    5105 REFUSED "{0} is in maintenance, so it can only be stopped and started; `holdfast maintenance off` \
        ends that"
        "{0} 处于维护模式，只能停止和启动；`holdfast maintenance off` 可结束维护"
    5106 HALTED "{0}; not restarted during maintenance"
        "{0}；维护期间不会重启"
    5107 WAITS "waits for the end of maintenance"
        "正在等待维护结束"
    5108 MUTED "{0} is in maintenance" "{0} 处于维护模式"
    5109 OF_CLUSTER "The cluster is in maintenance for another {0}, set by {1}: no workload is restarted or \
        failed over. `holdfast maintenance off` ends it."
        "集群处于维护模式，还剩 {0}，由 {1} 设置：不会重启或切换任何工作负载。`holdfast maintenance off` 可结束维护。"
    5110 OF_WORKLOAD "{0} is in maintenance for another {1}, set by {2}: it isn't restarted or failed over. \
        `holdfast maintenance off {0}` ends it."
        "{0} 处于维护模式，还剩 {1}，由 {2} 设置：不会重启或切换它。`holdfast maintenance off {0}` 可结束维护。"
    5111 UNIT_STOPPED "{0} was stopped during maintenance"
        "{0} 已在维护期间停止"
    5112 STOPPED_BY_PACKAGE "{0} was stopped during a package upgrade, and waits for the package manager"
        "{0} 已在软件包升级期间停止，正在等待包管理器"
    5113 CLUSTER_STOP_ORDERED "the cluster was told to stop"
        "已下令停止集群"
    5114 CLUSTER_STARTED "the cluster was started"
        "集群已启动"
    5115 REFUSED_WHILE_STOPPED "the cluster is stopped; `holdfast cluster start` starts it"
        "集群已停止；`holdfast cluster start` 可启动集群"
    5116 CLUSTER_IS_STOPPED "The cluster is stopped, as {0} has ordered, and its hosts can be shut down. \
        `holdfast cluster start` starts it."
        "集群已按 {0} 的指令停止，可以关闭各主机。`holdfast cluster start` 可启动集群。"
    5117 CLUSTER_IS_STOPPING "The cluster is being stopped, as {0} has ordered; still running: {1}. \
        `holdfast cluster start` starts it again."
        "集群正在按 {0} 的指令停止；仍在运行：{1}。`holdfast cluster start` 可重新启动集群。"
}
