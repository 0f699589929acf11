//! What a person can do about a cause.

templates! {
    500 CHECK_HOST "Look at the power, the console and the network cable of {0}. `holdfast node recording {0}` shows its \
        last minutes."
        "请检查 {0} 的电源、控制台和网线。`holdfast node recording {0}` 可查看它最后几分钟的记录。"
    501 CHECK_NETWORK "Check the network between {0} and the others: cables, switch, firewall."
        "请检查 {0} 与其他节点之间的网络：网线、交换机、防火墙。"
    502 RESTART_AGENT "Start the agent on {0} (`systemctl restart holdfast`), and read its log (`journalctl -u holdfast`)."
        "请在 {0} 上启动代理（`systemctl restart holdfast`），并查看日志（`journalctl -u holdfast`）。"
    503 LIMIT_MEMORY "Limit the memory of what grew (`resources.memory`), or give {0} more of it or less work."
        "请限制内存增长的工作负载（`resources.memory`），或给 {0} 增加内存、减少工作负载。"
    504 MAKE_ROOM "Make room on {0}: `df -h` shows which disk, `du -x` what fills it."
        "请在 {0} 上腾出空间：`df -h` 显示是哪块磁盘，`du -x` 显示被什么占用。"
    505 REPLACE_DISK "Save what is on the disk of {0}, and replace it."
        "请先备份 {0} 磁盘上的数据，然后更换磁盘。"
    506 CHECK_DISK "Find what keeps the disk of {0} busy (`iostat -x 1`), or check the disk."
        "请查明 {0} 的磁盘为何繁忙（`iostat -x 1`），或检查磁盘。"
    507 CHECK_HARDWARE "Check the memory and the cooling of {0}, and move its work away."
        "请检查 {0} 的内存和散热，并迁走它的工作负载。"
    508 CHECK_PROCESSORS "Find what uses the CPUs of {0} (`top`), or give it less work."
        "请查明 {0} 的处理器被什么占用（`top`），或减少它的工作负载。"
    509 RAISE_HOST_LIMIT "Raise the limit that was reached, or find out what on {0} uses so much."
        "请提高已达到的上限，或查明 {0} 上是什么占用这么多。"
    510 CHECK_CABLE "Check the cable, the switch port and the network card of {0} (`ip -s link`)."
        "请检查 {0} 的网线、交换机端口和网卡（`ip -s link`）。"
    511 CHECK_CLOCK "Check the time service of {0} (`timedatectl`, `chronyc tracking`)."
        "请检查 {0} 的时间服务（`timedatectl`、`chronyc tracking`）。"
    512 NOTHING "Nothing: it was asked to stop."
        "无需处理：这是按要求关闭的。"
    513 SEE_RECORDING "`holdfast node recording {0}` shows its last minutes."
        "`holdfast node recording {0}` 可查看它最后几分钟的记录。"
    514 CHECK_VOTER "Find out why the agent of {0} ended (`journalctl -u holdfast`). Leases last only while the agents of \
        a majority of the voters run: `holdfast raft status` lists them."
        "请查明 {0} 的代理为何停止（`journalctl -u holdfast`）。只有多数投票节点的代理在运行，租约才能续期：\
        `holdfast raft status` 会列出这些节点。"
    515 RAISE_MEMORY_LIMIT "Find out why {0} needs more memory than its limit, or raise the limit (`resources.memory`)."
        "请查明 {0} 需要的内存为何超过上限，或提高上限（`resources.memory`）。"
    516 RAISE_OWN_MEMORY_LIMIT "Raise the limit that {0} has for itself (such as `-Xmx` or `ulimit -v`), or find out why \
        it needs more memory."
        "请提高 {0} 自身的上限（例如 `-Xmx` 或 `ulimit -v`），或查明它为何需要更多内存。"
    517 RAISE_NAMED_LIMIT "Raise the limit that its output names, or find out why {0} needs so many: open files, threads \
        or connections."
        "请提高输出中提到的上限，或查明 {0} 为何需要这么多打开的文件、线程或连接。"
    518 READ_OUTPUT "Read its output: `holdfast workload logs {0}`."
        "请查看它的输出：`holdfast workload logs {0}`。"
    519 FIND_WAIT "Find out what it waits for before it is restarted (a stack trace, `holdfast workload logs {0}`)."
        "请在重启之前查明它在等待什么（堆栈跟踪、`holdfast workload logs {0}`）。"
    520 ROLL_BACK "Correct the settings and apply them again. If the change wasn't rolled back automatically, `holdfast \
        workload rollback {0}` does it."
        "请更正设置并重新应用。如果没有自动回滚，请运行 `holdfast workload rollback {0}`。"
    521 CORRECT_SETTINGS "Correct the settings, and apply them again."
        "请更正设置并重新应用。"
    522 RAISE_START_PERIOD "If it only needs longer to start, raise `start_period`."
        "如果它只是启动较慢，请增大 `start_period`。"
    523 REPAIR_DEPENDENCY "Repair what {0} needs. It is started again once that answers."
        "请修复 {0} 依赖的服务。该服务恢复后，它会自动重新启动。"
    524 KEEP_MAJORITY "Keep a majority of the voters running: `holdfast raft status` lists them. If they all ran, check \
        the network between {0} and them."
        "请保持多数投票节点在线：`holdfast raft status` 会列出它们。如果它们当时都在运行，\
        请检查 {0} 与它们之间的网络。"
}
