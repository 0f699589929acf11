//! Channels that send text messages to phones.

pub mod aliyun_sms;
mod approved_template;
pub mod numbers;
pub mod short_text;
pub mod smpp;
pub mod smpp_session;
pub mod tencent_sms;
pub mod twilio;
