//! The channel types, one file each: settings, requests, and the meaning of the receiver's answers.
//!
//! A new type is a file with a `TYPE`, and a line in `TYPES`. Most types over HTTP have two pure functions. `request`
//! builds the request from settings whose secrets are already read, with time and randomness as arguments. `classify`
//! interprets the answer. `words` renders the texts, and `http` sends the requests.

pub mod alertmanager;
pub mod aliyun_sms;
mod approved_template;
#[cfg(test)]
mod chat_tests;
pub mod console;
pub mod dingtalk;
pub mod discord;
pub mod exec;
pub mod feishu;
pub mod file;
pub mod jsm;
#[cfg(test)]
mod literal_tests;
pub mod mail;
pub mod matrix;
pub mod numbers;
pub mod opsgenie;
pub mod pagerduty;
#[cfg(test)]
mod paging_tests;
pub mod short_text;
pub mod slack;
pub mod smpp;
pub mod smpp_session;
pub mod smtp;
pub mod teams;
pub mod telegram;
pub mod tencent_sms;
pub mod twilio;
pub mod victorops;
pub mod webhook;
pub mod wecom;
pub mod zabbix;

use crate::channel_type::ChannelType;

/// All channel types, in the order in which messages list them.
pub const TYPES: &[ChannelType] = &[
    webhook::TYPE,
    smtp::TYPE,
    dingtalk::TYPE,
    feishu::TYPE,
    wecom::TYPE,
    slack::TYPE,
    teams::TYPE,
    telegram::TYPE,
    matrix::TYPE,
    discord::TYPE,
    aliyun_sms::TYPE,
    tencent_sms::TYPE,
    twilio::TYPE,
    smpp::TYPE,
    alertmanager::TYPE,
    opsgenie::TYPE,
    jsm::TYPE,
    victorops::TYPE,
    pagerduty::TYPE,
    zabbix::TYPE,
    exec::TYPE,
    console::TYPE,
    file::TYPE,
];

/// Sends `message` once, without a proxy.
#[cfg(test)]
pub async fn deliver_once(
    sender: &dyn crate::channel_type::Sender,
    message: &crate::message::Message,
    within: std::time::Duration,
) -> Result<String, crate::SendError> {
    crate::deliver(sender, None, message, within).await
}
