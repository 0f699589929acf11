//! The order in which workloads start, and which of them share a host.

templates! {
    4900 TOO_MANY "workload {0}: after and placement.apart may each name {1} workloads"
        "工作负载 {0}：after 和 placement.apart 最多各指定 {1} 个工作负载"
    4901 UNKNOWN "workload {0}: {1} names \"{2}\", which doesn't exist; apply both together"
        "工作负载 {0}：{1} 指定的“{2}”不存在；请一起应用两者"
    4902 CYCLE "after and placement.with make these workloads wait for each other: {0}"
        "after 和 placement.with 使这些工作负载互相等待：{0}"
    4903 AFTER_CRON "workload {0}: it can't start after {1}, which runs by a schedule"
        "工作负载 {0}：它不能在按计划运行的 {1} 之后启动"
    4904 CANNOT_FOLLOW "workload {0}: placement.with is for singletons and jobs that have no data, or have \
        data.copies; add copies, or let the other workload follow this one"
        "工作负载 {0}：placement.with 仅用于没有数据或设置了 data.copies 的单例和任务；请添加 copies，\
        或让另一个工作负载跟随它"
    4905 CANNOT_LEAD "workload {0}: placement.with must name a singleton or a database, and {1} is neither"
        "工作负载 {0}：placement.with 必须指定单例或数据库，而 {1} 两者都不是"
    4906 APART_FROM_DAEMON "workload {0}: placement.apart can't be used with a daemon, which runs on every \
        host; use placement.require"
        "工作负载 {0}：placement.apart 不能用于在每台主机上运行的守护进程；请使用 placement.require"
    4907 WITH_AND_APART "workload {0}: it can't run both with {1} and apart from it"
        "工作负载 {0}：它不能既与 {1} 同机又与其分开"
    4908 WAITS_FOR "waits for {0}" "正在等待 {0}"
    4909 MUST_BE_WITH "it must run on the host of {0}"
        "它必须运行在 {0} 所在的主机上"
    4910 MUST_BE_APART "it must not share a host with {0}"
        "它不能与 {0} 运行在同一主机上"
    4911 MISPLACED "{0} still runs on {1}, although {2}. It moves as soon as a suitable host can take it."
        "{0} 仍在 {1} 上运行，但{2}。一旦有合适的主机，它就会迁移。"
    4912 NO_TARGET_FOR_GROUP "{0} moves with its group ({1}), so it needs a host that can run all of them and has \
        up-to-date copies; `holdfast workload show` says what each host lacks"
        "{0} 随其所在的组（{1}）一起迁移，因此需要一台能运行所有成员且副本均为最新的主机；\
        `holdfast workload show` 会说明每台主机缺少什么"
    4913 MEMBER_AT_RISK "{0} of its group is at risk"
        "同组的 {0} 存在风险"
    4914 NETWORK_NOT_CREATED "the network {0} can't be created: {1}"
        "无法创建网络 {0}：{1}"
    4915 NETWORK_IN_USE "the network {0} can't be changed while the container {1} uses it; stop that project first"
        "容器 {1} 正在使用网络 {0}，无法更改该网络；请先停止那个项目"
    4916 CANNOT_BORROW "workload {0}: it mounts directories of {1}, which must exist; both need data.copies"
        "工作负载 {0}：它挂载了 {1} 的目录，因此后者必须存在；两者都需要 data.copies"
    4917 HAS_BORROWER "the project {0} mounts directories of {1}; first remove those mounts, or stop {0}"
        "项目 {0} 挂载了 {1} 的目录；请先移除这些挂载，或停止 {0}"
    4918 LOAN_MISSING "{0} isn't ready; the workload {1} fills it when it starts"
        "{0} 尚未就绪；工作负载 {1} 启动时会填充它"
    4919 MEMBER_STAYS "{0} of its group has its data only on this host"
        "同组的 {0} 的数据只在本主机上"
    4920 NEIGHBOURS_STAY "its networks also have {0}, which Holdfast doesn't run and a failover would leave behind; apply \
        their projects, too"
        "它的网络中还有 {0}，这些容器不由 Holdfast 运行，故障转移时不会随之迁移；请同时应用它们所属的项目"
    4921 PORT_ON_ADDRESS "service {0} publishes a port on {1}, which the host doesn't keep; remove that address from `ports`"
        "服务 {0} 在 {1} 上发布端口，而主机不会保留该地址；请从 `ports` 中移除该地址"
    4922 HAS_FOLLOWERS "{0} may use the directories of {1}, and would get this host's older files; stop, delete or change \
        them first"
        "{0} 可能在使用 {1} 的目录，删除后会读到本主机上较旧的文件；请先停止、删除或修改它们"
    4923 LENDER_GIVEN_BACK "{0} was given back on {1}, so its data is outdated; give this project back, too"
        "{0} 已在 {1} 上交还，其数据已过时；请把本项目也交还"
    4924 LOAN_DROPPED "the project {0} gets {1} from the data of {2}; keep a mount of it, or first remove it there"
        "项目 {0} 从 {2} 的数据中获得 {1}；请保留该挂载，或先在那个项目中移除它"
    4925 FORMER_LOAN "the newest files of {0} are in the data of {1}; delete this workload, and apply {1} \
        first. To begin without those files, add --replace-data"
        "{0} 的最新文件在 {1} 的数据中；请删除本工作负载，并先应用 {1}。若不需要这些文件，请加上 --replace-data"
    4926 RESTORE_WITH_BORROWER "the project {0} mounts directories of {1}; run `holdfast workload stop {0}` first, and \
        start it again after the restore"
        "项目 {0} 挂载了 {1} 的目录；请先运行 `holdfast workload stop {0}`，恢复后再启动它"
    4927 MUTUAL_LOAN "{0} and {1} would each mount a directory of the other; keep all that they share in one of them"
        "{0} 和 {1} 将互相挂载对方的目录；请把它们共用的所有目录放在其中一个项目中"
    4928 LOAN_MOVED "{1} keeps {0} in another place now; apply this project again"
        "{1} 现在将 {0} 保存在其他位置；请重新应用本项目"
    4929 ROLLBACK_READS_ORIGINAL "that version takes {0} from the host, without what the services have written \
        there since. Apply the earlier Compose file instead, which names the choices"
        "该版本从主机获取 {0}，不含服务此后写入的内容。请改为应用较早的 Compose 文件，它会列出可选方案"
    4930 RIVAL_IN_UPDATE "{0} wasn't copied in, because the data has files of an earlier version at its place. Return \
        to the earlier version, start it, and apply the file again, which then names the choices"
        "{0} 未被复制进来，因为数据中的相应位置已有较早版本的文件。请回到较早的版本并启动它，然后重新应用该文件，\
        届时会列出可选方案"
    4931 RIVAL_AT_FIRST_START "{0} wasn't copied in, because the data has other files at its place, for example \
        from a snapshot. Delete this workload, and apply it with --keep-data for those files, or with \
        --replace-data for the host's"
        "{0} 未被复制进来，因为数据中的相应位置已有其他文件，例如来自快照。请删除此工作负载，\
        然后用 --keep-data 应用以使用这些文件，或用 --replace-data 应用以使用主机上的文件"
    4932 NEWER_DATA_MISSING "{0} is outdated, because this workload has copied it in before, but its data is gone. If \
        it was given back, delete it, and apply it on that host. To begin with the outdated files, delete it, and \
        apply it with --replace-data"
        "{0} 已过时，因为此工作负载以前复制过它，但其数据已不存在。如果它已被交还，请删除它并在那台主机上应用。\
        若要从过时的文件开始，请删除它并用 --replace-data 应用"
    4933 COPY_INCOMPLETE "the copy of {0} is incomplete. Delete the workload. Apply it where its adoption began, or \
        with --keep-data to use the copy, or delete its images to begin empty"
        "{0} 的副本不完整。请删除此工作负载，然后在开始接管它的主机上应用，或用 --keep-data 应用以使用该副本，\
        或删除其镜像以从空数据开始"
    4934 GIVE_BACK_BEGUN "a give-back on {0} began before this snapshot, so Compose may have newer data. Delete the \
        workload, and apply it on {0}, or with --keep-data to use the snapshot"
        "{0} 上的交还在此快照之前已经开始，因此 Compose 可能有更新的数据。请删除此工作负载，然后在 {0} 上应用，\
        或用 --keep-data 应用以使用该快照"
    4935 RESTORED_BESIDE "it may use the files of {0}, which are being restored"
        "它可能在使用 {0} 的文件，而这些文件正在恢复"
}
