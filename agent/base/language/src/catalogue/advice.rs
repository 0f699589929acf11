//! What a person can do about a cause.

use super::Translation;
use cluster_core::text::catalogue::advice::*;

pub static WITH_PATTERN: &[Translation] = translations! {
    CHECK_HOST "请检查 {0} 的电源、控制台和网线。`holdfast node recording {0}` 可查看它最后几分钟的记录。"
    CHECK_NETWORK "请检查 {0} 与其他节点之间的网络：网线、交换机、防火墙。"
    RESTART_AGENT "请在 {0} 上启动代理（`systemctl restart holdfast`），并查看日志（`journalctl -u holdfast`）。"
    LIMIT_MEMORY "请限制内存增长的工作负载（`resources.memory`），或给 {0} 增加内存、减少工作负载。"
    MAKE_ROOM "请在 {0} 上腾出空间：`df -h` 显示是哪块磁盘，`du -x` 显示被什么占用。"
    REPLACE_DISK "请先备份 {0} 磁盘上的数据，然后更换磁盘。"
    CHECK_DISK "请查明 {0} 的磁盘为何繁忙（`iostat -x 1`），或检查磁盘。"
    CHECK_HARDWARE "请检查 {0} 的内存和散热，并迁走它的工作负载。"
    CHECK_PROCESSORS "请查明 {0} 的处理器被什么占用（`top`），或减少它的工作负载。"
    RAISE_HOST_LIMIT "请提高已达到的上限，或查明 {0} 上是什么占用这么多。"
    CHECK_CABLE "请检查 {0} 的网线、交换机端口和网卡（`ip -s link`）。"
    CHECK_CLOCK "请检查 {0} 的时间服务（`timedatectl`、`chronyc tracking`）。"
    NOTHING "无需处理：这是按要求关闭的。"
    SEE_RECORDING "`holdfast node recording {0}` 可查看它最后几分钟的记录。"
    CHECK_VOTER "请查明 {0} 的代理为何停止（`journalctl -u holdfast`）。只有多数投票节点的代理在运行，租约才能续期：`holdfast raft status` 会列出这些节点。"
    RAISE_MEMORY_LIMIT "请查明 {0} 需要的内存为何超过上限，或提高上限（`resources.memory`）。"
    RAISE_OWN_MEMORY_LIMIT "请提高 {0} 自身的上限（例如 `-Xmx` 或 `ulimit -v`），或查明它为何需要更多内存。"
    RAISE_NAMED_LIMIT "请提高输出中提到的上限，或查明 {0} 为何需要这么多打开的文件、线程或连接。"
    READ_OUTPUT "请查看它的输出：`holdfast workload logs {0}`。"
    FIND_WAIT "请在重启之前查明它在等待什么（堆栈跟踪、`holdfast workload logs {0}`）。"
    ROLL_BACK "请更正设置并重新应用。如果没有自动回滚，请运行 `holdfast workload rollback {0}`。"
    CORRECT_SETTINGS "请更正设置并重新应用。"
    RAISE_START_PERIOD "如果它只是启动较慢，请增大 `start_period`。"
    REPAIR_DEPENDENCY "请修复 {0} 依赖的服务。该服务恢复后，它会自动重新启动。"
    KEEP_MAJORITY "请保持多数投票节点在线：`holdfast raft status` 会列出它们。如果它们当时都在运行，请检查 {0} 与它们之间的网络。"
};
