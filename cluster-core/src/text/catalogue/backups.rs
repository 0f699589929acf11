//! Why data can't be backed up or restored.

templates! {
    3700 INVALID_SETTINGS "the data settings are wrong: {0}"
        "数据设置有误：{0}"
    3701 NO_PASSWORD "can't read the password of {0}: {1}"
        "无法读取{0} 的密码：{1}"
    3702 WRONG_PASSWORD "the password of {0} is wrong: use the one that the repository was created with. `holdfast \
        secret list` may have it as NAME.former-N, which you can name in the key password. If the repository has none, \
        run `holdfast backup change-password`"
        "{0} 的密码错误：请使用创建该仓库时的密码。`holdfast secret list` 中可能以 NAME.former-N 保存着它，\
        可在 password 键中指定。如果仓库没有密码，请运行 `holdfast backup change-password`"
    3703 UNREACHABLE "can't reach {0}: {1}; check the address, the network and that the store is mounted"
        "连不上{0}：{1}；请检查地址、网络，以及存储是否已挂载"
    3704 NO_REPOSITORY "{0} doesn't exist yet: the first backup creates it"
        "{0} 尚不存在：首次备份时会创建"
    3705 READ_ONLY "{0} is on a read-only file system: mount it writable, or name another store in data.backup.to"
        "{0} 位于只读文件系统上：请以可写方式挂载，或在 data.backup.to 中指定其他存储"
    3706 REFUSED "{0} refuses access: {1}; check the credentials and permissions of the agent"
        "{0} 拒绝访问：{1}；请检查代理的凭据和权限"
    3707 DAMAGED "{0} is damaged: {1}; `restic check` shows the extent, and restic's manual how to repair it"
        "{0} 已损坏：{1}；`restic check` 显示损坏范围，修复方法见 restic 手册"
    3708 LOCKED "{0} is in use: {1}; wait until it has ended, or if it doesn't run any more, remove its lock with `restic \
        unlock` on that host"
        "{0} 正在使用：{1}；请等待它结束；如果它已不再运行，请在那台主机上用 `restic unlock` 解除锁定"
    3709 FOREIGN "{0} belongs to another cluster ({1}): name another store in data.backup.to, or take it over with \
        `holdfast backup take-over {1}` if that cluster is gone"
        "{0} 属于另一个集群（{1}）：请在 data.backup.to 中指定其他存储；如果那个集群已不存在，\
        请用 `holdfast backup take-over {1}` 接管"
    3710 DISK_FULL "no space left while {0} {1}: {2}; free some space"
        "空间不足（{0} {1}）：{2}；请释放空间"
    3711 NO_SPACE "restoring {0} needs {1} and its disk has {2} left: free some space; copies that earlier restores \
        replaced are named {3}"
        "恢复 {0} 需要 {1}，磁盘只剩 {2}：请释放空间；以前恢复时替换下来的副本名为 {3}"
    3712 NO_CAUSE "restic doesn't say why"
        "restic 没有说明原因"
    3713 UNREADABLE "can't read {0} ({1}), so there is no new snapshot: give the agent the right to read it, or repair the disk"
        "无法读取 {0}（{1}），因此没有新快照：请授予代理读取权限，或修复磁盘"
    3714 NO_DATA "{0} is missing or empty, so there is no new snapshot: check that its file system is mounted"
        "{0} 不存在或为空，因此没有新快照：请检查文件系统是否已挂载"
    3715 NO_SNAPSHOT "{0} has no snapshot {1}: `restic snapshots` shows what there is"
        "{0} 中没有快照 {1}：`restic snapshots` 会列出所有快照"
    3716 NO_GENERATION "neither {0} nor a replaced copy of it has the data of generation {1}: check that the disk is mounted"
        "{0} 及其被替换的副本中都没有第 {1} 代的数据：请检查磁盘是否已挂载"
    3717 NOT_MOUNTED "{0} belongs on {1}, which isn't mounted: mount it, or if that disk is gone, remove it from \
        /etc/fstab and run `holdfast workload start {2} --accept-loss`"
        "{0} 应位于 {1}，但它未挂载：请挂载它；如果该磁盘已不存在，请从 /etc/fstab 中删除它，\
        并运行 `holdfast workload start {2} --accept-loss`"
    3718 WOULD_LOSE "a start of {0} from the snapshot {1} would lose {2}, because {3}; bring that data back, or accept \
        the loss with `holdfast workload start {0} --accept-loss`"
        "从快照 {1} 启动 {0} 会丢失 {2}，因为 {3}；请找回这些数据，\
        或用 `holdfast workload start {0} --accept-loss` 接受丢失"
    3719 STARTS_DAMAGED "the newest data of {0} may be in a damaged snapshot; repair it, or accept older or no data with \
        `holdfast workload start {0} --accept-loss`: {1}"
        "{0} 的最新数据可能在已损坏的快照中；请修复它，\
        或用 `holdfast workload start {0} --accept-loss` 接受较旧的数据或空目录：{1}"
    3720 NEWEST_DAMAGED "the newest snapshot may be damaged; repair it, or name another snapshot by its id: {0}"
        "最新快照可能已损坏；请修复它，或用 ID 指定另一个快照：{0}"
    3721 MISSING "{0} can't start, because its newest snapshot {1} isn't in {2}{3}: bring that store back, or accept the \
        loss with `holdfast workload start {0} --accept-loss`"
        "{0} 无法启动，因为它的最新快照 {1} 不在 {2} 中{3}：请恢复该存储，\
        或用 `holdfast workload start {0} --accept-loss` 接受丢失"
    3722 GONE "the data of {0} was in {1} on this node and is gone, and {2} has no snapshot of it: bring the data back, \
        or begin without it with `holdfast workload start {0} --accept-loss`"
        "{0} 的数据原在此节点的 {1} 中，现已丢失，而{2} 中没有它的快照：请找回数据，\
        或用 `holdfast workload start {0} --accept-loss` 在没有数据的情况下启动"
    3723 INCOMPLETE "{0} doesn't have the newest snapshot {1}: check that the store is mounted, or if its snapshots are \
        permanently gone, start from scratch with `{2}`"
        "{0} 中没有最新快照 {1}：请检查存储是否已挂载；如果其中的快照已永久丢失，请用 `{2}` 重新开始"
    3724 HOOK "the {0} hook of the backup {1}"
        "备份的 {0} 钩子{1}"
    3725 STREAM "reading the database has failed: {0}"
        "读取数据库失败：{0}"
    3726 UNKNOWN_FORMAT "the snapshot {0} has the format {1} of a later release: upgrade Holdfast on this host"
        "快照 {0} 使用较新版本的格式 {1}：请升级此主机上的 Holdfast"
    3727 BUSY "another backup or restore of {0} is running: wait until it finishes"
        "{0} 正在进行另一次备份或恢复：请等待它结束"
    3728 FILE_ERROR "can't {0} {1}: {2}"
        "对 {1} 的操作（{0}）失败：{2}"
    3729 RESTIC_FAILED "restic failed while {0} {1}: {2}"
        "restic 失败（{0}，{1}）：{2}"
    3730 RESTIC_MISSING "backups need the program restic, which isn't installed on this host: {0}"
        "此主机没有安装备份所需的 restic：{0}"
    3731 RESTIC_NOT_STARTED "can't run restic ({0}): {1}"
        "无法运行 restic（{0}）：{1}"
    3732 RESTIC_TOO_OLD "restic {0} on this host is too old: {1}"
        "此主机的 restic {0} 版本过旧：{1}"
    3733 RESTIC_NO_VERSION "the program restic on this host doesn't report its version: {0}"
        "无法确定此主机的 restic 版本：{0}"
    3734 INSTALL_RESTIC "install version 0.14 or later, such as the package restic of Debian or EPEL"
        "请安装 0.14 或更高版本，例如 Debian 或 EPEL 的 restic 软件包"
    3735 NO_PROGRESS "no progress for {0}" "{0}没有进展"
    3736 DISK_SILENT "{0} doesn't answer within {1}"
        "{0} 在 {1}内没有响应"
    3737 FSTAB_NOT_MOUNTED "{0} is in /etc/fstab and isn't mounted"
        "{0} 在 /etc/fstab 中，但没有挂载"
    3738 REPOSITORY "the backup repository {0}"
        "备份仓库 {0}"
    3739 HOOK_EMPTY "has an empty command" "没有命令"
    3740 HOOK_NOT_RUN "can't run {0}: {1}"
        "无法运行 {0}：{1}"
    3741 HOOK_FAILED "failed with {0}" "失败：{0}"
    3742 HOOK_TIMEOUT "didn't finish within {0} and was killed"
        "在 {0}内没有结束，已被终止"
    3743 DIRECTORY_EMPTY "its data directory is empty"
        "它的数据目录为空"
    3744 VIEW_FAILED "no snapshot was written, because the frozen view of {0} has failed: {1}"
        "没有写入快照，因为 {0} 的冻结视图已失效：{1}"
}
