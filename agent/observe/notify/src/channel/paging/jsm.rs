//! Sends alerts to an API integration of Jira Service Management Operations, the successor of Opsgenie.
//!
//! It takes Opsgenie's requests at another address, so an alert has the same alias in both.

use super::opsgenie;
use crate::channel_type::ChannelType;

pub const URL: &str = "https://api.atlassian.com/jsm/ops/integration";

pub const TYPE: ChannelType = ChannelType {
    name: "jsm",
    level: 3,
    sender: |settings| {
        let mut config = opsgenie::Config::read(settings);
        config.url.get_or_insert_with(|| URL.to_owned());
        Ok(Box::new(config))
    },
    ..opsgenie::TYPE
};
