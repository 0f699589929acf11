//! Summaries of alerts that have ended.

use super::Translation;
use cluster_core::text::catalogue::ends::*;

pub static WITH_PATTERN: &[Translation] = translations! {
    LAST_ENDED "这些告警中的最后一条已恢复：{0*}"
    REMOVED "{0} 已被移除"
    BACK "{0} 已恢复在线"
    BACK_AFTER "{0} 已恢复在线，距最后一次正常 {1}"
    REPORTED_DEAD "{0} 已失联：另有告警说明"
    HAS_LEASE "{0} 重新获得租约"
    HAS_LEASE_AFTER "{0} 重新获得租约，距最后一次正常 {1}"
    AGENT_UP "{0} 的代理已恢复运行"
    LEFT "{0} 已离开"
    QUORUM_SAFE "在线的投票节点已足够"
    QUORUM_BACK "此后多数投票节点一直在运行"
    CHANGED_AGAIN "{0} 已再次更改"
    NEW_SNAPSHOT "{0} 有了新快照，或不再运行"
    NEW_LEDGER_BACKUP "账本有了新备份，或不再备份"
    DATA_BACK "{0} 的这些数据已恢复，或已放弃"
    DATA_DECIDED "{0} 不再等待对其数据的决定"
    PLACEABLE "{0} 不再缺少合适的节点"
    HOST_OFF "{0} 的主机已关机"
    BEING_FENCED "{0} 已失联：正在关闭它的主机"
    FENCING_WORKS "{0} 已恢复在线，或它的隔离设备应答正常"
    FIT "{0} 不再报告自身不健康"
    DEAD_OR_LEFT "{0} 已被判定失联或已离开"
    HEARD "主节点重新联系上 {0}"
    DISKS_HAVE_ROOM "{0} 的磁盘又有了空间"
    TROUBLE_OVER "{0} 的这个问题已结束：{1*}"
    USUAL "该数值已恢复正常，或已稳定在新水平：{0*}"
    NEW_CERTIFICATE "{0} 有了新证书"
    QUARANTINE_OVER "{0} 的观察期已结束"
    CHANNEL_DELIVERS "渠道 {0} 恢复送达"
    CHANNEL_REMOVED "渠道 {0} 已被移除"
    NO_REFUSALS "渠道 {0} 已没有拒收消息的收件人"
    BRAKE_RELEASED "迁移已恢复：失联节点的工作负载会在别处启动"
    SERVES "{0} 已恢复服务"
    SERVES_AFTER "{0} 已恢复服务，距最后一次正常 {1}"
    JOB_COMPLETED "任务 {0} 已完成"
    NO_RUN_OVERDUE "{0} 已没有逾期的运行"
    JOB_WAITS_NO_LONGER "任务 {0} 不再等待节点"
    ADDRESS_WORKS "{1} 的地址 {0} 已无需处理"
    DATABASE_WRITES "数据库 {0} 已恢复写入，或已无需运行"
    SERVERS_WELL "数据库 {0} 的服务器已无需处理"
};

pub static BY_ID_ONLY: &[Translation] = translations! {
    RULE_REMOVED "规则 {0} 已被移除：不再检查 {1}"
    RULE_OVER "{0} 的条件不再成立：{1}"
    EXPIRED "{0}：没有及时再次提交，已过期"
    MARKED_OVER "{0}：已结束"
};
