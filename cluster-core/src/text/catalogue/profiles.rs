//! Changes of the timing profile.

templates! {
    7600 ORDERED "a change to the profile {0} was ordered"
        "已下令切换到时序配置 {0}"
    7601 CHANGED "the cluster now uses the profile {0}"
        "集群现已使用时序配置 {0}"
    7602 REFUSED "the profile is unchanged, because {0} can't change to {1}: {2}"
        "时序配置未更改，因为 {0} 无法切换到 {1}：{2}"
    7603 UNKNOWN "there is no profile {0}; use lan or wan"
        "不存在时序配置 {0}；请使用 lan 或 wan"
    7604 NOT_FOUNDED "the cluster has no profile yet, because it isn't founded"
        "集群尚未创建，因此还没有时序配置"
    7605 GRACE_TOO_LONG "the isolation_grace of {0} is too long for the profile {1}; first reduce it to \
        at most {2}"
        "{0} 的 isolation_grace 对时序配置 {1} 而言过长；请先将其减小到不超过 {2}"
    7606 OLD_GUARDS "a guard of an older build runs {0}, and can't change the length of its lease; \
        `holdfast workload restart` replaces the guard"
        "{0} 由旧版本的看护进程运行，无法更改租约时长；`holdfast workload restart` 可替换该看护进程"
    7607 OLD_KEEPER "its keeper is from an older build; try again when the agent has replaced the keeper"
        "其 keeper 来自旧版本；请在代理替换 keeper 后重试"
    7608 GUARDS_UNKNOWN "its guards can't be examined: {0}"
        "无法检查其看护进程：{0}"
    7609 NO_RESTART "its agent couldn't start again: {0}"
        "其代理将无法再次启动：{0}"
    7610 DEVELOPMENT "an agent with --dev can't restart itself; start it with --profile"
        "使用 --dev 的代理无法自行重启；请用 --profile 启动"
    7611 PAUSE_ADVICE "{0} If the machine was paused, as clouds do for a migration, run \
        `holdfast cluster profile wan`: a pause of up to 2 s then causes no failover."
        "{0}如果机器曾被暂停（例如云平台迁移虚拟机时），请运行 `holdfast cluster profile wan`：\
        此后不超过 2 秒的暂停不会引发故障转移。"
}
