//! The files of workloads, and reloads.

templates! {
    4700 INVALID "workload {0}: file {1}: {2}"
        "工作负载 {0}：文件 {1}：{2}"
    4701 INVALID_PATH "write the absolute path of a file, without \".\", \"..\" and \"//\""
        "请写文件的绝对路径，不要包含“.”、“..”和“//”"
    4702 INSIDE_FILE "it is inside {0}, which is a file, too"
        "它位于 {0} 之内，而后者也是文件"
    4703 INSIDE_DATA "it is inside the data directory, which a restore replaces; choose a path outside"
        "它位于数据目录中，而恢复会替换该目录；请选择目录之外的路径"
    4704 TOO_LARGE "it is larger than {0} KiB; name a large file by url and sha256"
        "它超过 {0} KiB；大文件请用 url 和 sha256 指定"
    4705 INVALID_DOWNLOAD "it needs an http or https url, and a sha256 of 64 hexadecimal digits"
        "它需要 http 或 https 的 url，以及 64 位十六进制的 sha256"
    4706 INVALID_OWNER "its owner, group or mode isn't valid"
        "它的 owner、group 或 mode 无效"
    4707 INVALID_PLACEHOLDER "line {0} has a placeholder without a valid name of a secret, or without its \
        closing brace"
        "第 {0} 行的占位符没有有效的机密名称，或缺少右花括号"
    4708 CONFLICT "workload {0} has another file at this path; make both the same, or keep the workloads on \
        different hosts"
        "工作负载 {0} 在此路径有不同的文件；请使两者相同，或让它们运行在不同主机上"
    4709 TOO_MANY "workload {0}: it may have {1} files, with {2} KiB together; name large files by url and \
        sha256"
        "工作负载 {0}：最多 {1} 个文件，总计 {2} KiB；大文件请用 url 和 sha256 指定"
    4710 INVALID_RELOAD "workload {0}: reload is for services, and needs either signal or command; a unit \
        needs neither"
        "工作负载 {0}：reload 仅用于服务，并且需要 signal 或 command 之一；单元两者都不需要"
    4711 NO_RELOAD "{0} has no reload section; add one, or run `holdfast workload restart {0}`"
        "{0} 没有 reload 部分；请添加，或运行 `holdfast workload restart {0}`"
    4712 RELOAD_ORDERED "{0} is being reloaded"
        "{0} 正在重新加载"
    4713 RELOADED "{0} was reloaded on {1}"
        "{0} 已在 {1} 上重新加载"
    4714 RELOAD_FAILED "the reload of {0} on {1} failed: {2}"
        "{0} 在 {1} 上重新加载失败：{2}"
    4715 RELOAD_ADVICE "{0}. Fix the cause, then run `holdfast workload reload {1}`."
        "{0}。请排除原因后运行 `holdfast workload reload {1}`。"
    4716 NOT_WRITTEN "file {0} can't be written: {1}"
        "无法写入文件 {0}：{1}"
    4717 NOT_DOWNLOADED "file {0} can't be downloaded: {1}"
        "无法下载文件 {0}：{1}"
    4718 CHECK_FAILED "reload.check refused the files: {0}"
        "reload.check 拒绝了这些文件：{0}"
    4719 EXITED "the instance exited" "实例已退出"
    4720 NOT_UNDONE "{0}; going back to the earlier files failed, too: {1}"
        "{0}；恢复之前的文件也失败了：{1}"
    4721 UNIT_NOT_RELOADED "systemd's reload of {0} has the result \"{1}\"; see `journalctl -u {0}`"
        "systemd 重新加载 {0} 的结果为“{1}”；请查看 `journalctl -u {0}`"
    4722 UNIT_CANNOT_RELOAD "{0} has no ExecReload=; set reload.signal or reload.command"
        "{0} 没有 ExecReload=；请设置 reload.signal 或 reload.command"
    4723 RESTARTED_FOR_FILE "{0} is restarted on {1} instead of reloaded, because it reads {2} only at its \
        start"
        "{0} 将在 {1} 上重启而不是重新加载，因为它只在启动时读取 {2}"
    4724 CHANGED_ON_HOST "{0} was changed outside Holdfast, and the next start or reload overwrites it; to \
        keep the change, put it into the workload file or the secret"
        "{0} 在 Holdfast 之外被修改，下次启动或重新加载时会被覆盖；如需保留修改，请将其写入工作负载文件或机密"
    4725 ACCESS_CHANGED_ON_HOST "the owner or mode of {0} was changed outside Holdfast, and the next start \
        or reload resets it; to keep the change, put it into the workload file"
        "{0} 的属主或权限在 Holdfast 之外被修改，下次启动或重新加载时会被重置；如需保留修改，请将其写入工作负载文件"
    4726 REMOVED_ON_HOST "{0} was removed outside Holdfast; the next start or reload installs it again"
        "{0} 在 Holdfast 之外被删除；下次启动或重新加载时会重新安装"
    4727 CHANGE_KEPT "a local change of {0} was overwritten, and is saved as {1}; delete that copy if you \
        don't need it"
        "{0} 的本地修改已被覆盖，并另存为 {1}；如不再需要，请删除该副本"
    4728 HOST_PATH_NOT_COPIED "the project has had {0} from its host, and those files weren't copied in. Delete \
        the workload, and apply it with --keep-data on the host that ran it last"
        "该项目曾使用所在主机上的 {0}，但其中的文件尚未复制进来。请删除该工作负载，\
        然后在最后运行它的主机上加 --keep-data 重新应用"
}
