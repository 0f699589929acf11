//! Channels that post to a chat.

pub mod dingtalk;
pub mod discord;
pub mod feishu;
pub mod matrix;
pub mod slack;
pub mod teams;
pub mod telegram;
#[cfg(test)]
mod tests;
pub mod wecom;
