//! Secrets that the cluster stores.

templates! {
    4500 INVALID_NAME "\"{0}\" can't be a secret's name: use 1 to 63 letters, digits, \"-\", \"_\" and \
        \".\", and begin with a letter or digit"
        "“{0}”不能作为机密的名称：请使用 1 到 63 个字母、数字、“-”、“_”和“.”，并以字母或数字开头"
    4501 INVALID_SIZE "the value of a secret must have 1 byte to {0} KiB"
        "机密的值必须在 1 字节到 {0} KiB 之间"
    4502 TOO_MANY "a cluster has at most {0} secrets, with {1} MiB together; delete some first"
        "一个集群最多有 {0} 个机密，总计 {1} MiB；请先删除一些"
    4503 NOT_FOUND "there is no secret {0}; `holdfast secret set {0}` creates it"
        "机密 {0} 不存在；可用 `holdfast secret set {0}` 创建"
    4504 IN_USE "secret {0} is used by {1}; remove it there first"
        "机密 {0} 正被 {1} 使用；请先从那里移除"
    4505 KEY_CHANGED "the key for secrets has changed meanwhile; run the command again"
        "机密的密钥已在此期间更换；请重新运行命令"
    4506 KEY_MISSING "this host doesn't have the key of secret {0} yet"
        "此主机还没有机密 {0} 的密钥"
    4507 KEY_LOST "no host has the key of secret {0}; run `holdfast secret import-key FILE`, or set the \
        secret again"
        "没有主机持有机密 {0} 的密钥；请运行 `holdfast secret import-key FILE`，或重新设置该机密"
    4508 NOT_FOR_LEDGER "the password of the ledger's backup can't be a cluster secret, because it is needed \
        when the cluster is lost"
        "账本备份的密码不能是集群机密，因为集群丢失时需要用到它"
    4509 SET "secret {0} was set" "机密 {0} 已设置"
    4510 DELETED "secret {0} was deleted" "机密 {0} 已删除"
    4511 READ "secret {0} was read" "机密 {0} 被读取"
    4512 KEY_ADDED "a new key for secrets was added"
        "已添加新的机密密钥"
    4513 KEYS_EXPORTED "the keys for secrets were exported"
        "机密的密钥已导出"
    4514 KEYS_IMPORTED "keys for secrets were imported"
        "已导入机密的密钥"
    4515 USERS_REFRESHED "the workloads that use secret {0} are reloaded or restarted"
        "使用机密 {0} 的工作负载将重新加载或重启"
    4516 RENAMED "secret {0} exists already, so its restored value is named {1}"
        "机密 {0} 已存在，恢复的值命名为 {1}"
    4517 NOT_ON_HOST "secret {0} isn't available on this host; see `holdfast secret list` and `holdfast \
        doctor`"
        "机密 {0} 在此主机上不可用；请查看 `holdfast secret list` 和 `holdfast doctor`"
    4518 ROLES_NEEDED "with certificates of another authority, every client could read secrets; run \
        `holdfast access enforce` first"
        "使用其他 CA 的证书时，任何客户端都能读取机密；请先运行 `holdfast access enforce`"
    4519 KEY_NOT_COPIED "the secret wasn't set, because too few hosts have stored its key; see `holdfast \
        status`, and try again"
        "机密未设置，因为保存其密钥的主机太少；请查看 `holdfast status` 后重试"
    4520 OPENS_BACKUPS "secret {0} is the password of the snapshots of {1}. With --force, their repositories get the \
        new password, too; keep a copy of it outside the cluster"
        "密钥 {0} 是 {1} 的快照的密码。使用 --force 时，其备份仓库也会改用新密码；请在集群之外保存一份"
    4521 NO_KEYS "the cluster has no secrets, and so no key"
        "集群没有机密，因此没有密钥"
    4522 INVALID_KEYS "the keys can't be imported: {0}"
        "无法导入密钥：{0}"
    4523 NOT_TEXT "{1} has secret {0} in a variable, so its value must be UTF-8 text without a zero byte"
        "{1} 在环境变量中使用机密 {0}，因此其值必须是不含零字节的 UTF-8 文本"
    4524 REFUSED "{0} has refused the new value of secret {1}: {2}"
        "{0} 拒绝了机密 {1} 的新值：{2}"
    4525 REFUSED_SUMMARY "{0} has refused the new value of a secret"
        "{0} 拒绝了某个机密的新值"
    4526 REFUSED_ADVICE "{0}. The last good value is kept for restarts and failovers. Fix the cause, then \
        run `holdfast secret set NAME --restart`."
        "{0}。上一个可用的值已保留，供重启和故障转移使用。请排除原因后运行 `holdfast secret set NAME --restart`。"
    4527 KEY_MISMATCH "the certificate in {0} doesn't match the private key in {1}; both are \
        installed together once they match"
        "{0} 中的证书与 {1} 中的私钥不匹配；两者匹配后会一起安装"
    4528 OLDEST_VALUE_DROPPED "the oldest value of secret {0} was dropped, because at most {1} earlier \
        values are kept"
        "机密 {0} 最早的值已被丢弃，因为最多只保留 {1} 个旧值"
    4529 UPDATE_NEEDED_LAST_GOOD "an update failed with the new value, and succeeded with the last good value"
        "更新在使用新值时失败，改用上一个可用的值后成功"
    4530 PASSWORD_NEEDED "the backups of {0} need a password. Choose one with `holdfast secret set backup-password`, \
        and keep a copy outside the cluster: if you lose it, you lose the backups"
        "{0} 的备份需要密码。请用 `holdfast secret set backup-password` 设置一个，并在集群之外保存一份：\
        丢失密码就会丢失备份"
    4531 FORMER_VALUE_KEPT "the former value of secret {0} is kept as secret {1}, because it opens backups"
        "密钥 {0} 的旧值保留为密钥 {1}，因为它能打开备份"
    4532 NO_REPOSITORY "{0} has no snapshots, and so no password to change. An archive keeps its password: for another \
        one, apply it together with a new `to`"
        "{0} 没有快照，因此没有可更改的密码。归档的密码不能更改：如需换密码，请同时应用新的 `to`"
    4533 PASSWORD_OVERTAKEN "the backup settings of {0} have changed meanwhile; run the command again"
        "{0} 的备份设置在此期间已更改；请重新运行该命令"
    4534 PASSWORD_CHANGED "the password of the backups of {0} was changed"
        "{0} 的备份密码已更改"
    4535 OPENED_BACKUPS "secret {0} has been the password of backups that may still exist, and they are lost without \
        it. Keep a copy of its value, and then add --force"
        "密钥 {0} 曾是备份的密码，这些备份可能仍然存在，没有它就无法使用。请先保存其值的副本，再加上 --force"
}
