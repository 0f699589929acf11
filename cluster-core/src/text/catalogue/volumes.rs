//! Replicated data directories.

templates! {
    4300 ONLY_SINGLETONS "workload {0}: only a singleton can have data.copies"
        "工作负载 {0}：只有单例可以使用 data.copies"
    4301 INVALID_SETTING "workload {0}: its {1} isn't valid for a replicated directory"
        "工作负载 {0}：{1} 不适用于复制目录"
    4302 PATH_IS_FIXED "workload {0}: data.path must stay {1} while data.copies is set, added or removed"
        "工作负载 {0}：设置、添加或移除 data.copies 时，data.path 必须保持为 {1}"
    4303 STILL_STOPPING "workload {0}: its previous volume is still stopping; apply it again in a few seconds"
        "工作负载 {0}：它之前的卷仍在停止；请几秒后重新应用"
    4304 UNKNOWN_SOURCE "workload {0}: data.from names {1}, which is not a node of this cluster"
        "工作负载 {0}：data.from 指定的 {1} 不是本集群的节点"
    4305 FOLLOWS_SERVICE "{0} is the volume of {1}; run this command for {1}"
        "{0} 是 {1} 的卷；请对 {1} 运行此命令"
    4306 NO_TARGET "{0} can only move to a host that can run it and has an up-to-date copy; see `holdfast \
        workload show {0}`"
        "{0} 只能迁移到能运行它且副本已同步的主机；参见 `holdfast workload show {0}`"
    4307 NO_VOLUME "{0} has no data.copies"
        "{0} 没有设置 data.copies"
    4308 VERIFICATION_ORDERED "the copies of {0} are being compared"
        "正在比较 {0} 的副本"
    4309 VOLUME_MOVES "its volume is being unmounted"
        "它的卷正在卸载"
    4310 LAST_PASS "the last changes of its data directory are being copied"
        "正在复制其数据目录的最后更改"
    4311 AWAITS_VOLUME "waiting for its volume"
        "正在等待它的卷"
    4312 FILLING "the volume of {0} is {1}% full"
        "{0} 的卷已使用 {1}%"
    4313 TOO_FEW_HOSTS "the volume of {0} has hosts for {1} of its {2} copies"
        "{0} 的卷需要 {2} 个副本，目前只有 {1} 台主机"
    4314 COPY_FAILS "the copy of {0} on {1} has a problem: {2}"
        "{0} 在 {1} 上的副本有问题：{2}"
    4315 CATCHES_UP "the copy of {0} on {1} is catching up ({2}%)"
        "{0} 在 {1} 上的副本正在同步（{2}%）"
    4316 NOT_CONNECTED "the copy of {0} on {1} (TCP port {2}) isn't receiving writes"
        "{0} 在 {1} 上的副本（TCP 端口 {2}）没有收到写入"
    4317 UNPROTECTED "no copy confirms the writes of {0}: its newest data is only on {1}"
        "没有副本确认 {0} 的写入：最新数据只在 {1} 上"
    4318 WRITES_WAIT "the writes of {0} on {1} are waiting for a copy to confirm them"
        "{0} 在 {1} 上的写入正在等待副本确认"
    4319 ADOPTING "the data directory of {0} on {1} is being copied into its volume"
        "正在把 {0} 在 {1} 上的数据目录复制到卷中"
    4320 MOUNTING "the volume of {0} isn't mounted on {1} yet"
        "{0} 的卷尚未挂载到 {1}"
    4321 AWAITS_COMPLETE_COPY "the volume of {0} is waiting for a copy with every write, on {1}. To continue \
        without the last writes, run `holdfast workload promote {0} --accept-loss`"
        "{0} 的卷正在等待 {1} 上包含全部写入的副本。若要放弃最后的写入并继续，\
        请运行 `holdfast workload promote {0} --accept-loss`"
    4322 NEWEST_UNKNOWN "{0} has had a volume before, but it isn't known which image has the newest data. To use \
        the best image that is available, run `holdfast workload promote {0} --accept-loss`"
        "{0} 以前有过卷，但不知道哪个镜像的数据最新。若要使用现有的最佳镜像，\
        请运行 `holdfast workload promote {0} --accept-loss`"
    4323 AWAITS_SOURCE "the volume of {0} is waiting for {1}, which has its data"
        "{0} 的卷正在等待持有其数据的 {1}"
    4324 EXAMINING "the volume of {0} is waiting for its hosts to report what they have in {1}"
        "{0} 的卷正在等待各主机报告 {1} 中的内容"
    4325 AMBIGUOUS "the data of {0} may be in {2} on any of {1}. Set data.from to the host with the right data"
        "{0} 的数据可能在 {1} 中任一主机的 {2} 里。请把 data.from 设为持有正确数据的主机"
    4326 ADVICE "`holdfast workload show {0}` shows the state of each copy."
        "`holdfast workload show {0}` 显示每个副本的状态。"
    4327 RESOLVED "this problem of the volume of {0} is resolved"
        "{0} 的卷的这个问题已解决"
    4328 NOT_MOUNTED "its volume isn't mounted on this host"
        "它的卷没有挂载在本主机上"
    4329 LOST "its volume has failed or was unmounted"
        "它的卷已故障或被卸载"
    4330 MOVED_DURING_ADOPTION "{0} has moved to another host while its directory was being copied"
        "{0} 在复制目录期间迁移到了另一台主机"
    4331 OTHER_SOURCE "workload {0}: data.from names {1}, but the service has last run on {2}; apply \
        the file without data.from"
        "工作负载 {0}：data.from 指定了 {1}，但该服务最后运行在 {2} 上；请去掉 data.from 后再应用该文件"
    4332 NO_ROOM_FOR_RESTORE "the volume of {0} has no room for a snapshot beside its present files; raise \
        data.size first"
        "{0} 的卷没有空间在现有文件之外再放一份快照；请先增大 data.size"
    4333 NO_COPY_FITS "{0} may not run on any host that has its data"
        "{0} 不能在任何持有其数据的主机上运行"
    4334 CANNOT_TAKE_OVER "{0} has a copy on {1}, but couldn't start there: {2}"
        "{0} 在 {1} 上有副本，但无法在那里启动：{2}"
    4335 AWAITS_REPORTS "the volume of {0} is waiting for {1} to report what is in {2}"
        "{0} 的卷正在等待 {1} 报告 {2} 中的内容"
    4336 AWAITS_HOSTS "the volume of {0} is waiting for {1}, which may have its newest data. To continue without \
        that data, run `holdfast workload start {0} --accept-loss`"
        "{0} 的卷正在等待可能持有其最新数据的 {1}。若要放弃这些数据并继续，\
        请运行 `holdfast workload start {0} --accept-loss`"
    4337 HOST_UNREADABLE "the volume of {0} is waiting, because it is unknown which data {1} has: {2}. To continue \
        without that host, run `holdfast workload start {0} --accept-loss`"
        "{0} 的卷正在等待，因为不知道 {1} 上有哪些数据：{2}。若要忽略该主机并继续，\
        请运行 `holdfast workload start {0} --accept-loss`"
    4338 IMAGES_MISSING "no host has an image of the volume of {0}. Move the images back into the directory \
        volumes of each host's data_dir. To continue with the newest snapshot, or without data, run `holdfast \
        workload start {0} --accept-loss`"
        "没有主机持有 {0} 的卷的镜像。请把镜像移回各主机 data_dir 下的 volumes 目录。\
        若要使用最新的快照或不带数据继续，请运行 `holdfast workload start {0} --accept-loss`"
    4339 WRITTEN_TWICE "the data of {0} was written in more than one place, so you must choose, and the \
        other data is kept: {1}"
        "{0} 的数据在不止一处被写入，需要您选择，其他数据会保留：{1}"
    4340 NEWEST_MISSING "the newest data of {0} wasn't found, so you must choose, and the \
        other data is kept: {1}"
        "没有找到 {0} 的最新数据，需要您选择，其他数据会保留：{1}"
    4341 CHOICE "for {0} on {1} ({2}, last written {3}), run `{4}`"
        "若要使用 {1} 上的 {0}（{2}，最后写入于 {3}），请运行 `{4}`"
    4342 EMPTY_CHOICE "to begin with the newest snapshot, or else without data, run `{0}`"
        "若要从最新快照开始（没有快照则不带数据），请运行 `{0}`"
    4343 NOTHING_TO_CHOOSE "{0} isn't waiting for a choice of its data"
        "{0} 没有在等待选择数据"
    4344 BEGINS_EMPTY "no host has data of {0}, so its volume begins empty"
        "没有主机持有 {0} 的数据，它的卷从空白开始"
    4345 BEGINS_WITH_DIRECTORY "the volume of {0} begins with the directory on {1}"
        "{0} 的卷使用 {1} 上的目录开始"
    4346 CONTINUES_WITH_IMAGE "the volume of {0} continues with the image on {1}"
        "{0} 的卷使用 {1} 上的镜像继续"
    4347 LOSS_ACCEPTED "{0} may continue with the best data that is available, without later writes"
        "{0} 可以使用现有的最佳数据继续，之后的写入将丢失"
    4348 COPY_ADDED "{0} gets a new copy, to replace one that leaves its host"
        "{0} 将获得一个新副本，以替换即将离开其主机的副本"
    4349 COPY_RETIRED "the copy of {0} on {1} is retired; its image stays on that host"
        "{0} 在 {1} 上的副本已停用；其镜像保留在该主机上"
    4350 COPY_MOVES "the copy of {0} on {1} is being replaced, because placement.require excludes that host"
        "{0} 在 {1} 上的副本正在被替换，因为 placement.require 排除了该主机"
    4351 COPY_STAYS "placement.require excludes {1}, but the copy of {0} stays there until another host has \
        replaced it"
        "placement.require 排除了 {1}，但在另一台主机替换它之前，{0} 的副本仍留在那里"
    4352 DAMAGE_FOUND "the copy of {0} on {1} was found to be damaged"
        "发现 {0} 在 {1} 上的副本已损坏"
    4353 DAMAGED "the copy of {0} on {1} is damaged{2}. Check that host's disk, and run `holdfast data verify {0} \
        --repair`"
        "{0} 在 {1} 上的副本已损坏{2}。请检查该主机的磁盘，然后运行 `holdfast data verify {0} --repair`"
    4354 NO_MAJORITY "the copies of {0} differ{1}, and no majority shows which one is right. `holdfast data verify \
        {0}` names the choices"
        "{0} 的副本不一致{1}，且没有多数能表明哪个正确。`holdfast data verify {0}` 会列出可选的做法"
    4355 AFFECTED_FILES " (affected: {0})" "（受影响：{0}）"
    4356 DAMAGE_OR_LOSS "only the copy of {0} on {1} has every write, and it is damaged. To continue with the \
        damage, run `holdfast workload promote {0} --to {1} --accept-loss`. To continue with an intact copy, \
        without the last writes, run `holdfast workload promote {0} --accept-loss`"
        "只有 {0} 在 {1} 上的副本包含全部写入，但它已损坏。若要带着损坏继续，\
        请运行 `holdfast workload promote {0} --to {1} --accept-loss`。若要使用完好的副本并放弃最后的写入，\
        请运行 `holdfast workload promote {0} --accept-loss`"
    4357 REBUILD_FROM_DAMAGED "the primary copy of {0} on {1} is damaged, so no copy is rebuilt from it"
        "{0} 在 {1} 上的主副本已损坏，因此不会用它重建任何副本"
    4358 WRITTEN_BESIDE "files in {2} on {1} were written beside the volume of {0}, so the service doesn't see \
        them (count: {3}, newest: {4}). They are kept until you move or delete them"
        "{1} 上 {2} 中有文件写在了 {0} 的卷之外，服务看不到它们（数量：{3}，最新：{4}）。在您移走或删除之前，\
        它们会一直保留"
    4359 ORIGINAL_IN_USE "these programs on {1} still use the original directory of {0} instead of its volume: \
        {2}. Restart them, and have them use the files in {3}"
        "{1} 上的这些程序仍在使用 {0} 的原目录而不是它的卷：{2}。请重启它们，并让它们使用 {3} 中的文件"
    4360 DIRECTORY_STAYS "only {1} has the files of {0}, in {2}; add data.copies or data.backup to move them, or \
        accept their loss with --accept-loss"
        "只有 {1} 持有 {0} 的文件（位于 {2}）；请添加 data.copies 或 data.backup 以迁移它们，\
        或用 --accept-loss 接受丢失"
    4361 AWAITS_DIRECTORY "waiting for {1}, the only host with the files in {2}. To start without them, run \
        `holdfast workload start {0} --accept-loss`"
        "正在等待 {1}，只有该主机持有 {2} 中的文件。若要不带这些文件启动，\
        请运行 `holdfast workload start {0} --accept-loss`"
    4362 ONLY_COMPLETE_COPY "only {0} has every write of {1}. Wait until another copy confirms, or give these \
        writes up with `holdfast node remove {0} --accept-loss`"
        "只有 {0} 持有 {1} 的全部写入。请等待另一个副本确认，\
        或用 `holdfast node remove {0} --accept-loss` 放弃这些写入"
    4363 DATA_IN_IMAGES "workload {0}: its newest data is in the images of a deleted volume, on {1}. Apply it with \
        data.copies to continue with that data; afterwards you can remove data.copies. To start without that data, \
        add --replace-data"
        "工作负载 {0}：它的最新数据在 {1} 上一个已删除的卷的镜像中。请带 data.copies 应用以继续使用这些数据；\
        之后可以移除 data.copies。若要不带这些数据启动，请添加 --replace-data"
    4364 NOTHING_TO_REPLACE "--replace-data would have no effect, so nothing was applied. If a volume waits for a \
        choice of its data, `holdfast workload show` names the commands"
        "--replace-data 不会产生任何效果，因此没有应用任何内容。如果某个卷正在等待选择数据，\
        `holdfast workload show` 会列出相应的命令"
    4365 NO_SUCH_DATA "{1} has no usable data of {0} at {2}; see `holdfast data list {0}`"
        "{1} 的 {2} 中没有 {0} 的可用数据；参见 `holdfast data list {0}`"
    4366 DIRECTORIES_DIFFER "the data of {0} may be in {2} on any of {1}. Set data.from to the host with the right \
        data, or choose now: {3}"
        "{0} 的数据可能在 {1} 中任一主机的 {2} 里。请把 data.from 设为持有正确数据的主机，或立即选择：{3}"
    4367 REMOUNTED "the volume of {0} is mounted again, because its host can't grow a mounted file system"
        "{0} 的卷将重新挂载，因为其主机无法扩大已挂载的文件系统"
    4368 PROJECT_RENAMED "workload {0}: it would start empty, but the deleted workload {1} had the same \
        services, and its data is in images on {2}. Continue with --name {1}, or start without that data with \
        --replace-data"
        "工作负载 {0}：它将以空数据启动，但已删除的工作负载 {1} 有相同的服务，其数据在 {2} 上的镜像中。\
        请用 --name {1} 继续，或用 --replace-data 不带这些数据启动"
    4369 DIRECTORY_EXCLUDED "workload {0}: placement.require excludes {1}, the only host with its files in \
        {2}. First add data.copies or data.backup, or move it without its files with `holdfast workload migrate \
        {0} --accept-loss`"
        "工作负载 {0}：placement.require 排除了 {1}，而只有该主机持有它在 {2} 中的文件。\
        请先添加 data.copies 或 data.backup，或用 `holdfast workload migrate {0} --accept-loss` 不带文件迁移"
    4370 CANNOT_GROW_FOR_RESTORE "the volume of {0} must grow for a snapshot beside its present files, but \
        {1} reports no space for that. Free space there; after an upgrade of Holdfast, run `holdfast workload \
        restart {0}.data`"
        "{0} 的卷必须扩大才能在现有文件之外容纳快照，但 {1} 报告没有足够空间。请在该主机上释放空间；\
        若刚升级过 Holdfast，请运行 `holdfast workload restart {0}.data`"
    4371 RESTORED_WITHOUT_VOLUME "{0} got a volume after the ledger was saved, so its newest data is in \
        images on {1}. Apply its file with data.copies. To start without that data, run `holdfast workload start \
        {0} --accept-loss`"
        "{0} 是在账本保存之后才有卷的，因此它的最新数据在 {1} 上的镜像中。请应用带 data.copies 的文件。\
        若要不带这些数据启动，请运行 `holdfast workload start {0} --accept-loss`"
    4372 RENAMED_ELSEWHERE "workload {0}: placement.require excludes {1}, the only host with the files that \
        {3} had in {2}. To start without them, add --replace-data"
        "工作负载 {0}：placement.require 排除了 {1}，而只有该主机持有 {3} 在 {2} 中的文件。若要不带这些文件启动，\
        请添加 --replace-data"
    4373 FORMER_HOST_EXCLUDED "workload {0}: placement.require excludes {1}, the only host with its files in \
        {2}. First apply it without that requirement. Then add data.copies, or move it without its files with \
        `holdfast workload migrate {0} --accept-loss`"
        "工作负载 {0}：placement.require 排除了 {1}，而只有该主机持有它在 {2} 中的文件。请先去掉该要求再应用，\
        然后添加 data.copies，或用 `holdfast workload migrate {0} --accept-loss` 不带文件迁移"
    4374 PATH_NESTED "workload {0}: data.path overlaps {1}, whose files are in the images of a deleted volume, on \
        {2}. First apply it with that path. Then remove data.copies to get a plain directory, and add it again \
        with the new path. To start without those files, delete the images that `holdfast data list` shows"
        "工作负载 {0}：data.path 与 {1} 重叠，而后者的文件在已删除卷的镜像中，位于 {2}。请先用该路径应用，\
        然后去掉 data.copies 以得到普通目录，再用新路径重新添加。若要不带这些文件启动，\
        请删除 `holdfast data list` 列出的镜像"
    4375 INVALID_IGNORED_PATHS "workload {0}: data.ignore takes up to {1} absolute paths, without `*` and `..`"
        "工作负载 {0}：data.ignore 最多接受 {1} 个绝对路径，且不能包含 `*` 和 `..`"
    4376 UNREPLICATED_FILE "a failover would lose {0}, which the service writes outside data.path; move the file \
        there, or list it or its directory in data.ignore"
        "服务在 data.path 之外写入 {0}，故障转移会丢失该文件；请将它移入 data.path，或将它或它的目录列入 data.ignore"
    4377 UNREPLICATED_CONTAINER_FILE "a failover would lose {0}, which a container writes outside the workload's \
        data; save the file and mount its directory from that data, or list it or its directory in data.ignore \
        (--ignore for a Compose file)"
        "容器在工作负载的数据之外写入 {0}，故障转移会丢失该文件；请先保存该文件，再从工作负载的数据中挂载它的目录，\
        或将它或它的目录列入 data.ignore（Compose 文件用 --ignore）"
    4378 DATABASE_MOUNTED_AS_FILE "{0} is a database that is mounted as one file. Its journal stays in the container, \
        so a failover can lose commits or corrupt the database; mount its directory instead"
        "{0} 是以单个文件挂载的数据库。它的事务日志留在容器中，因此故障转移可能丢失已提交的事务或损坏数据库；\
        请改为挂载它的目录"
    4379 PROJECT_RENAMED_WITH_IMPORTS "workload {0}: it would start with the host's files, but the deleted workload \
        {1} had the same services, and its data in images on {2} may be newer. Continue with --name {1}, or start \
        with the host's files with --replace-data"
        "工作负载 {0}：它将以主机上的文件启动，但已删除的工作负载 {1} 有相同的服务，\
        其在 {2} 上的镜像中的数据可能更新。请用 --name {1} 继续，或用 --replace-data 以主机上的文件启动"
    4380 FORMER_NAME_STOPPING "workload {0}: the deleted workload {1} ran the same service, and is still stopping with \
        its data; apply it again in a few seconds"
        "工作负载 {0}：已删除的工作负载 {1} 运行过相同的服务，它和它的数据仍在停止中；请几秒后再次应用"
    4381 LATER_NAME "the deleted workload {0} had the same services, and has run more recently. To continue with its \
        data instead, delete this workload, and apply the file with --name {0}"
        "已删除的工作负载 {0} 有相同的服务，并且运行得更晚。如果要改用它的数据，请删除此工作负载，\
        再用 --name {0} 应用该文件"
    4382 NO_USABLE_COPY "the remaining copies of {0} are empty or were catching up, so none can be used. Bring a host \
        with a complete copy back. If all are lost for good, remove them, delete {0} and apply it again; `holdfast \
        workload start {0} --accept-loss` then says how to begin with a backup"
        "{0} 剩余的副本为空或正在追赶，因此都无法使用。请恢复一台有完整副本的主机。如果这些主机已永久丢失，\
        请移除它们，删除 {0} 并重新应用；之后 `holdfast workload start {0} --accept-loss` 会说明如何从备份开始"
    4383 SERVER_TOO_OLD "the volume server of {0} on {1} was started by an earlier release, which has no data.also; \
        run `holdfast workload restart {0}.data` first"
        "{0} 在 {1} 上的卷服务器由不支持 data.also 的旧版本启动；请先运行 `holdfast workload restart {0}.data`"
    4384 COPYING_DIRECTORIES "{0} is waiting for {1} to copy the directories that were added to data.also or \
        removed from it"
        "{0} 正在等待 {1} 复制在 data.also 中添加或移除的目录"
    4385 CATCHES_UP_UNUSABLE "the copy of {0} on {1} is catching up ({2}%), and can't be used until it has finished"
        "{0} 在 {1} 上的副本正在追赶（{2}%），完成之前无法使用"
    4386 ROLLING_BACK "the copy of {0} on {1} is being rolled back to its last consistent state"
        "{0} 在 {1} 上的副本正在回滚到最后一个一致的状态"
    4387 RESERVE_BEHIND "the reserve copy of {0} on {1} has been behind for more than {2}"
        "{0} 在 {1} 上的后备副本已落后超过 {2}"
    4388 UNDECLARED_FILE "a failover would lose {0}, which the service writes; add the section data with copies or \
        backup, or data = \"none\" if its files needn't move"
        "故障转移会丢失服务写入的 {0}；请添加带 copies 或 backup 的 data 段，如果其文件无需迁移，\
        则设置 data = \"none\""
    4389 REDIS_WITHOUT_LOG "a failover would lose the last minutes of Redis, which has no append-only file in {0}; run \
        `redis-cli config set appendonly yes`, and set that in its configuration on all hosts. If it is only a cache, \
        add the directory to data.ignore"
        "故障转移会丢失 Redis 最近几分钟的数据，因为它在 {0} 中没有 AOF 文件；\
        请运行 `redis-cli config set appendonly yes`，并在所有主机的配置中设置该项。如果它只是缓存，\
        请把该目录加入 data.ignore"
    4390 LINK_OUT_OF_DATA "{0} is a symbolic link to {1}, which isn't replicated or backed up; replace the link with \
        the data, or add the target to data.also or data.ignore"
        "{0} 是指向 {1} 的符号链接，其目标不会被复制或备份；请用数据替换该链接，或将目标加入 data.also 或 data.ignore"
    4391 NO_COPIES_WHILE_DRAINED "for data.copies, run `holdfast node undrain {0}` first"
        "要使用 data.copies，请先运行 `holdfast node undrain {0}`"
}
