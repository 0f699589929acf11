//! Separators of lists, and parts that any text may have.

use super::Translation;
use cluster_core::text::catalogue::general::*;

pub static WITH_PATTERN: &[Translation] = translations! {
    AND_MORE "{0*} 等，另有 {1} 个"
    AND_MORE_NAMES "{0*} 等，另有 {1} 个"
    REPEATED "{0*}（共 {1} 次）"
    REPEATED_OR_MORE "{0*}（至少 {1} 次）"
};

pub static BY_ID_ONLY: &[Translation] = translations! {
    LINES "\n"
    SENTENCES ""
    NAMES "、"
    CLAUSES "，"
    STATEMENTS "；"
    SUBJECT "{0} {1}"
    DETAIL "{0}：{1}"
    FULL_STOP "{0}。"
    SECONDS "{0} 秒"
    ON_NODE "（在 {0} 上）"
    WITH_CAUSE "（{0}）"
    ON_NODE_WITH_CAUSE "（在 {0} 上：{1}）"
};
