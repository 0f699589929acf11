//! The channel types, one file each: settings, requests, and the meaning of the receiver's answers.
//!
//! A new type is a file with a `TYPE`, and a line in `TYPES`. Most types over HTTP implement `HttpSender`. Its `request`
//! builds the request from settings whose secrets are already read, with time and randomness as arguments. `classify`
//! interprets the answer. `words` renders the texts, and `http` sends the requests.

pub mod alertmanager;
pub mod chat;
pub mod console;
pub mod exec;
pub mod file;
#[cfg(test)]
mod literal_tests;
pub mod mail;
pub mod paging;
pub mod sms;
pub mod smtp;
pub mod webhook;
pub mod zabbix;

use crate::channel_type::ChannelType;

/// All channel types, in the order in which messages list them.
pub const TYPES: &[ChannelType] = &[
    webhook::TYPE,
    smtp::TYPE,
    chat::dingtalk::TYPE,
    chat::feishu::TYPE,
    chat::wecom::TYPE,
    chat::slack::TYPE,
    chat::teams::TYPE,
    chat::telegram::TYPE,
    chat::matrix::TYPE,
    chat::discord::TYPE,
    sms::aliyun_sms::TYPE,
    sms::tencent_sms::TYPE,
    sms::twilio::TYPE,
    sms::smpp::TYPE,
    alertmanager::TYPE,
    paging::opsgenie::TYPE,
    paging::jsm::TYPE,
    paging::victorops::TYPE,
    paging::pagerduty::TYPE,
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
