//! Converts between the alerting configuration and the message that applies it. `channel_message` converts channels.
//!
//! Rejects values outside the range of the core types, and expressions that can't be parsed. The ledger checks sizes,
//! and that the names of channels and schedules exist.

use super::{
    channel_message,
    condition::{ConditionError, check_condition, check_rule_condition, check_timezone},
};
use crate::convert::{FromWire, InvalidValue, ToWire, convert_enum, convert_struct};
use cluster_core::{
    alerting::check_rule,
    ledger::{
        AlertingConfig, Channel, Escalation, Inhibit, Maintenance, Over, Route, Rule, Schedule, SecretRef,
        Severity, Watchdog, Weekday,
    },
};
use holdfast_notify::{link, network::proxy::is_proxy, sender, settings};
use holdfast_proto::v1;
use std::collections::BTreeMap;

/// Maximum timeout of a channel, as the leader waits for it.
const CHANNEL_TIMEOUT_MAX_MS: u64 = 60_000;

/// A part of the message is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidPart {
    /// For programs, in UPPER_SNAKE_CASE.
    pub reason: &'static str,
    /// Names the part and what is wrong with it.
    pub message: String,
}

fn invalid(reason: &'static str, message: String) -> InvalidPart {
    InvalidPart { reason, message }
}

convert_struct! {
    Route <=> Route {
        condition, channels, group_by, group_wait_ms, group_interval_ms, repeat_ms, go_on, schedule, escalations,
    }
}
convert_struct! { Escalation <=> Escalation { after_ms, channels, schedule } }
convert_struct! { Inhibit <=> Inhibit { source, target, equal } }
convert_struct! { Maintenance <=> Maintenance { condition, schedule, from, until, comment } }
convert_struct! { Rule <=> Rule { name, over, condition, for_ms, severity, summary, description, labels, runbook } }
convert_enum! { Over <=> Over { Nodes, Workloads } else Err(InvalidValue::Over) }
convert_enum! { Severity <=> Severity { Info, Warning, Critical } else Err(InvalidValue::Severity) }
convert_enum! {
    Weekday <=> Weekday { Monday, Tuesday, Wednesday, Thursday, Friday, Saturday, Sunday }
    else Err(InvalidValue::Weekday)
}

convert_struct! {
    Schedule(schedule) <=> Schedule(message) {
        timezone,
        more_hours,
        days_of_month,
        months,
        years,
        any_of,
        except,
        days = message.days().map(|day| Weekday::from_wire(&i32::from(day))).collect::<Result<_, _>>()?,
        from_minute = read_minute(message.from_minute)?,
        to_minute = read_minute(message.to_minute)?,
    }
    write { name = String::new() }
}

convert_struct! {
    Watchdog(watchdog) <=> Watchdog(message) { every_ms, proxy = read_secret(message.proxy.as_ref()) }
    read { url = read_secret(message.url.as_ref()).ok_or(InvalidValue::NoUrl)? }
    write { url = Some(watchdog.url.to_wire()) }
}

fn read_minute(minute: u32) -> Result<u16, InvalidValue> {
    u16::try_from(minute).map_err(|_| InvalidValue::Minute(minute))
}

/// A secret without a source counts as missing.
fn read_secret(secret: Option<&v1::Secret>) -> Option<SecretRef> {
    SecretRef::from_wire(secret?).ok()
}

impl<T: Copy + Into<i32>> ToWire<v1::Range> for (T, T) {
    fn to_wire(&self) -> v1::Range {
        v1::Range { first: self.0.into(), last: self.1.into() }
    }
}

impl<T: TryFrom<i32>> FromWire<v1::Range> for (T, T) {
    fn from_wire(range: &v1::Range) -> Result<Self, InvalidValue> {
        let read = |number: i32| T::try_from(number).map_err(|_| InvalidValue::Range(number));
        Ok((read(range.first)?, read(range.last)?))
    }
}

/// The caller sets `request_id`.
#[must_use]
pub fn to_wire(config: AlertingConfig) -> v1::ApplyAlertingRequest {
    let schedule = |(name, schedule): (String, Schedule)| v1::Schedule { name, ..schedule.to_wire() };
    v1::ApplyAlertingRequest {
        channels: config
            .channels
            .iter()
            .map(|(name, channel)| channel_message::to_wire(name, channel))
            .collect(),
        schedules: config.schedules.into_iter().map(schedule).collect(),
        routes: config.routes.to_wire(),
        inhibits: config.inhibits.to_wire(),
        maintenances: config.maintenances.to_wire(),
        rules: config.rules.to_wire(),
        watchdog: config.watchdog.to_wire(),
        runbooks: config.runbooks,
        ack_url: config.ack_url,
        false_alarms_per_week: config.false_alarms_per_week,
        request_id: String::new(),
    }
}

/// # Errors
///
/// The configuration is invalid. The message says which part, and why.
pub fn from_wire(request: v1::ApplyAlertingRequest) -> Result<AlertingConfig, InvalidPart> {
    let (mut channels, mut schedules) = (BTreeMap::new(), BTreeMap::new());
    for message in &request.channels {
        let name = &message.name;
        if channels.insert(name.clone(), read_channel(message)?).is_some() {
            return Err(invalid("DUPLICATE_CHANNEL", format!("channel {name} is given twice")));
        }
    }
    for message in &request.schedules {
        let name = &message.name;
        let schedule = read_part(message, "INVALID_SCHEDULE", &format!("schedule {name}"))?;
        if schedules.insert(name.clone(), schedule).is_some() {
            return Err(invalid("DUPLICATE_SCHEDULE", format!("schedule {name} is given twice")));
        }
    }
    let read_rule = |rule: &v1::Rule| read_part(rule, "INVALID_RULE", &format!("rule {}", rule.name));
    let config = AlertingConfig {
        channels,
        schedules,
        routes: read_part(&request.routes, "INVALID", "a route")?,
        inhibits: read_part(&request.inhibits, "INVALID", "an inhibition")?,
        maintenances: read_part(&request.maintenances, "INVALID", "a maintenance")?,
        rules: request.rules.iter().map(read_rule).collect::<Result<Vec<Rule>, _>>()?,
        watchdog: request.watchdog.as_ref().map(read_watchdog).transpose()?,
        runbooks: request.runbooks,
        ack_url: request.ack_url,
        false_alarms_per_week: request.false_alarms_per_week,
    };
    check_config(&config)?;
    Ok(config)
}

/// `place` names the part in an error.
fn read_part<C: FromWire<W>, W>(message: &W, reason: &'static str, place: &str) -> Result<C, InvalidPart> {
    C::from_wire(message).map_err(|why| invalid(reason, format!("{place}: {why}")))
}

fn read_channel(message: &v1::Channel) -> Result<Channel, InvalidPart> {
    let wrong = |text: String| invalid("INVALID_CHANNEL", format!("channel {} {text}", message.name));
    let channel = Channel::from_wire(message).map_err(|why| wrong(why.to_string()))?;
    if channel.timeout_ms > CHANNEL_TIMEOUT_MAX_MS {
        return Err(wrong("timeout: it is above 60 s".to_owned()));
    }
    sender::check(&channel).map_err(|why| wrong(why.to_string()))?;
    Ok(channel)
}

fn read_watchdog(message: &v1::Watchdog) -> Result<Watchdog, InvalidPart> {
    let wrong = |what: &str| invalid("INVALID_WATCHDOG", format!("watchdog: {what}"));
    let watchdog = Watchdog::from_wire(message).map_err(|why| wrong(&why.to_string()))?;
    if matches!(&watchdog.url, SecretRef::Inline(url) if !settings::is_url(url)) {
        return Err(wrong("its url isn't a URL"));
    }
    if matches!(&watchdog.proxy, Some(SecretRef::Inline(proxy)) if !is_proxy(proxy)) {
        return Err(wrong("its proxy isn't a proxy URL"));
    }
    Ok(watchdog)
}

/// Checks addresses and expressions. The command line checks them too, but other clients may not.
fn check_config(config: &AlertingConfig) -> Result<(), InvalidPart> {
    if let Some(base) = &config.ack_url {
        link::check_base(base).map_err(|why| invalid("INVALID_ACK_URL", format!("ack_url: {why}")))?;
    }
    let wrong = |what: &str, why: ConditionError| invalid("INVALID_CONDITION", format!("{what}: {why}"));
    for (i, route) in config.routes.iter().enumerate() {
        if let Some(condition) = &route.condition {
            check_condition(condition).map_err(|why| wrong(&format!("route {}", i + 1), why))?;
        }
    }
    for (i, inhibit) in config.inhibits.iter().enumerate() {
        for (side, condition) in [("source", &inhibit.source), ("target", &inhibit.target)] {
            check_condition(condition).map_err(|why| wrong(&format!("inhibition {}, {side}", i + 1), why))?;
        }
    }
    for (i, maintenance) in config.maintenances.iter().enumerate() {
        if let Some(condition) = &maintenance.condition {
            check_condition(condition).map_err(|why| wrong(&format!("maintenance {}", i + 1), why))?;
        }
    }
    for rule in &config.rules {
        let place = format!("rule {}", rule.name);
        check_rule_condition(&rule.condition, rule.over).map_err(|why| wrong(&place, why))?;
        check_rule(rule).map_err(|why| invalid("INVALID_RULE", format!("{place}: {why}")))?;
    }
    for (name, schedule) in &config.schedules {
        check_timezone(&schedule.timezone)
            .map_err(|why| invalid("INVALID_SCHEDULE", format!("schedule {name}: {why}")))?;
    }
    Ok(())
}

#[cfg(test)]
#[path = "message_tests.rs"]
mod tests;
