//! Reads the alerting configuration in a request, and checks that the leader can apply it.

use crate::{
    errors::{invalid, status},
    request::leader::Api,
};
use cluster_core::ledger::{AlertingConfig, Feature};
use holdfast_config::alerting::message;
use holdfast_notify::sender;
use holdfast_proto::v1;
use tonic::{Code, Status};

/// Checks that the leader has feature level `level`. An older leader would ignore the fields that it doesn't know, and
/// do something else than requested.
///
/// # Errors
///
/// The leader is too old for `what`. The message names it.
pub fn check_leader_level(api: &Api, level: u16, what: &str) -> Result<(), Status> {
    let leader = api.live().leader;
    let outdated = api.with_view(|view| {
        let node = view.ledger.nodes.get(&leader?)?;
        (node.profile.feature_level < level).then(|| node.profile.name.clone())
    });
    match outdated {
        None => Ok(()),
        Some(name) => {
            let text = format!(
                "the leader, {name}, runs an older version of holdfast, without {what}; upgrade all agents first"
            );
            Err(status(Code::FailedPrecondition, "UPGRADE_UNFINISHED", text))
        }
    }
}

/// # Errors
///
/// The configuration is invalid. The message says which part, and why.
pub fn from_wire(request: v1::ApplyAlertingRequest) -> Result<AlertingConfig, Status> {
    message::from_wire(request).map_err(|part| invalid(part.reason, part.message))
}

/// Stores with each channel what the ledger must know of its type. Agents at feature level 1 don't know these traits, so
/// a ledger at that level gets them only if it can't support the channel anyway, and refuses it.
pub fn add_traits(config: &mut AlertingConfig, ledger_level: u16) {
    for channel in config.channels.values_mut() {
        sender::add_traits(channel);
        if !Feature::ChannelTraits.is_in(ledger_level) {
            channel.traits.take_if(|traits| !Feature::ChannelTraits.is_in(traits.level));
        }
    }
}

/// The feature level that the leader must have for this request.
#[must_use]
pub fn needed_level(request: &v1::ApplyAlertingRequest) -> u16 {
    let is_new = |s: &v1::Schedule| {
        !(s.more_hours.is_empty()
            && s.days_of_month.is_empty()
            && s.months.is_empty()
            && s.years.is_empty()
            && s.any_of.is_empty()
            && s.except.is_empty())
    };
    let has_proxy = request.watchdog.as_ref().is_some_and(|watchdog| watchdog.proxy.is_some());
    if has_proxy || request.schedules.iter().any(is_new) { 2 } else { 1 }
}
