//! Groups: which alerts a channel reports in one message, and when. A group has the alerts of one route with equal
//! values of the labels in `group_by`. Without `group_by`, a channel that people read has one group for a route, and a
//! channel that programs read has one for each alert. If the provider pages people for each incident, each incident is
//! a group of its own (`incidents`).
//!
//! New alerts are sent a moment after the first one, so that what fails together is one message, and no sooner than an
//! interval after the group's last message. If only some alerts ended, their ends wait until nothing changed for an
//! interval. If all ended, that is sent at once, unless they come and go.
//!
//! Not here: rate limits (`pipeline`), and sending (`outbox`).

use super::{
    delivery_state::{DeliveryState, FAILED_AGAIN_MS, delivery_state},
    incidents,
    suppression::Suppression,
};
use crate::{
    alerting::{PROPOSE_AGAIN, config::Compiled, matching::value, recurrence::Recurrence},
    ledger::{Alert, Escalation, Ledger, Notification, NotificationState, Phase, Route, Why},
    limits::MESSAGE_ALERTS_MAX,
    text::{Text, catalogue::delivery},
    time::{Instant, WallTime},
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The default wait before new alerts are sent, where alerts are grouped.
pub const GROUP_WAIT: Duration = Duration::from_secs(1);
/// The default time between two messages of a group.
pub const GROUP_INTERVAL: Duration = Duration::from_secs(10);
/// Ends wait for at most this many intervals.
const MAX_INTERVALS: u32 = 10;
/// The default time between repetitions to channels that people read.
pub const REPEAT_MS: u64 = 4 * 60 * 60 * 1_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    pub channel: String,
    /// `None` if no route leads to the channel any more.
    pub route: Option<usize>,
    pub values: Vec<String>,
    /// If the provider pages people for each incident: the alert that names the incident, or `None` for an incident
    /// that wasn't sent yet.
    pub incident: Option<u64>,
}

#[derive(Debug)]
pub struct Member<'a> {
    pub id: u64,
    pub alert: &'a Alert,
    pub delivery_state: DeliveryState,
    pub muted: Option<Text>,
    escalated: bool,
    acknowledged: bool,
    /// An earlier alert with the same key must be settled on this channel first, or it ended a moment ago and the
    /// systems that post it disagree on that.
    waits_for_earlier: bool,
    /// The alert ended, and a later alert with the same key fires.
    is_superseded: bool,
    /// How many times in a row the alert fired again shortly after its end.
    recurred: u32,
}

/// The contents of a group's next message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextMessage {
    pub told: Vec<(u64, Phase)>,
    pub incident: u64,
    pub why: Why,
}

/// How an alert reaches a channel.
struct Way {
    route: Option<usize>,
    muted: Option<Text>,
    escalated: bool,
}

/// All groups that have something to send, or may have later.
#[must_use]
pub fn groups<'a>(
    ledger: &'a Ledger,
    compiled: &Compiled,
    suppression: &Suppression<'_>,
    wall: WallTime,
) -> BTreeMap<GroupKey, Vec<Member<'a>>> {
    let mut groups: BTreeMap<GroupKey, Vec<Member<'a>>> = BTreeMap::new();
    let recurrence = Recurrence::of(ledger);
    for (id, alert) in &ledger.alerts {
        if is_done(ledger, alert, wall) {
            continue;
        }
        let acknowledged = is_acknowledged(ledger, alert);
        let muted = suppression.why(*id, alert);
        for (channel, way) in channels_of(ledger, compiled, *id, alert, muted.is_some() || acknowledged, wall)
        {
            let delivery_state = delivery_state(alert, &channel, wall);
            if delivery_state == DeliveryState::Done {
                continue;
            }
            let is_superseded = alert.ends_at.is_some() && recurrence.fires_again(*id, alert);
            if is_superseded && is_end_of_uncertain(alert, &channel, wall) {
                continue;
            }
            let unsettled = |earlier| is_unsettled(earlier, &channel, wall);
            let earlier_unsettled = alert.ends_at.is_none() && recurrence.earlier(*id, alert).any(unsettled);
            let recurred = recurrence.count(*id, alert);
            let key = key(ledger, *id, alert, channel, way.route);
            let waits_for_earlier = earlier_unsettled || recurrence.contradicts_end(*id, alert, wall);
            // An ended alert was already sent as firing, so a suppression that begins now doesn't apply to its end.
            let muted = muted.clone().or(way.muted).filter(|_| alert.ends_at.is_none());
            let escalated = way.escalated;
            groups.entry(key).or_default().push(Member {
                id: *id,
                alert,
                delivery_state,
                muted,
                escalated,
                acknowledged,
                waits_for_earlier,
                is_superseded,
                recurred,
            });
        }
    }
    by_incident(ledger, groups)
}

/// Whether the channel doesn't know the final state of the alert yet: its start is being sent, or its end wasn't
/// delivered.
fn is_unsettled(alert: &Alert, channel: &str, wall: WallTime) -> bool {
    matches!(
        delivery_state(alert, channel, wall),
        DeliveryState::Sending | DeliveryState::EndDue | DeliveryState::SendingEnd
    ) && !is_end_of_uncertain(alert, channel, wall)
}

/// Whether the alert ended, but it isn't certain that the channel was ever told that it fired. If the alert fires
/// again, that is sent first: the receiver would take this end for the newest state.
fn is_end_of_uncertain(alert: &Alert, channel: &str, wall: WallTime) -> bool {
    delivery_state(alert, channel, wall) == DeliveryState::EndDue
        && alert.told(channel, Phase::Firing).is_some_and(|told| told.told_at.is_none())
}

/// Splits the groups of channels whose provider pages people for each incident.
fn by_incident<'a>(
    ledger: &'a Ledger,
    groups: BTreeMap<GroupKey, Vec<Member<'a>>>,
) -> BTreeMap<GroupKey, Vec<Member<'a>>> {
    let mut split = BTreeMap::new();
    for (key, members) in groups {
        if !ledger.alerting.channels.get(&key.channel).is_some_and(|channel| channel.is_keyed()) {
            split.insert(key, members);
            continue;
        }
        let interval = waits(ledger, &key).interval;
        for (incident, members) in incidents::split(ledger, &key.channel, interval, members) {
            split.insert(GroupKey { incident, ..key.clone() }, members);
        }
    }
    split
}

/// Whether the alert ended and no channel needs a message about it. That holds for most alerts in the ledger, so it is
/// checked first.
fn is_done(ledger: &Ledger, alert: &Alert, wall: WallTime) -> bool {
    let over = |channel: &String| {
        !ledger.alerting.channels.contains_key(channel)
            || delivery_state(alert, channel, wall) == DeliveryState::Done
    };
    alert.ends_at.is_some() && alert.notifications.iter().all(|n| over(&n.channel))
}

fn is_acknowledged(ledger: &Ledger, alert: &Alert) -> bool {
    alert.failure.is_some_and(|id| ledger.is_acknowledged(id))
}

/// The channels that the alert goes to, each by the first route that leads there and is within its schedule.
/// `no_escalation`: the alert is suppressed or acknowledged.
fn channels_of(
    ledger: &Ledger,
    compiled: &Compiled,
    id: u64,
    alert: &Alert,
    no_escalation: bool,
    wall: WallTime,
) -> BTreeMap<String, Way> {
    let config = &ledger.alerting;
    let routes = compiled.matched(id).routes.iter().map(|i| (*i, &config.routes[*i]));
    let mut ways: BTreeMap<String, Way> = BTreeMap::new();
    for (i, route) in routes.clone() {
        let on = compiled.is_on(route.schedule.as_ref(), wall);
        for channel in &route.channels {
            if on || !ways.contains_key(channel) {
                let schedule = route.schedule.as_deref().unwrap_or_default();
                let muted = (!on).then(|| delivery::OUTSIDE_SCHEDULE.with(&[&schedule]));
                let better = ways.get(channel).is_none_or(|way| way.muted.is_some());
                if better {
                    ways.insert(channel.clone(), Way { route: Some(i), muted, escalated: false });
                }
            }
        }
    }
    for (i, route) in routes.clone() {
        let due = |escalation: &&Escalation| {
            is_due(alert, escalation.after_ms, wall) && compiled.is_on(escalation.schedule.as_ref(), wall)
        };
        for escalation in
            route.escalations.iter().filter(due).filter(|_| !no_escalation && alert.ends_at.is_none())
        {
            for channel in &escalation.channels {
                // A route outside of its schedule doesn't block an escalation to the same channel.
                if ways.get(channel).is_none_or(|way| way.muted.is_some()) {
                    let way = Way { route: Some(i), muted: None, escalated: true };
                    ways.insert(channel.clone(), way);
                }
            }
        }
    }
    let known = alert.notifications.iter().filter(|n| n.phase == Phase::Firing && n.is_told());
    for channel in known.map(|n| &n.channel).filter(|channel| config.channels.contains_key(*channel)) {
        if !ways.contains_key(channel) {
            let escalates = |route: &Route| route.escalations.iter().any(|e| e.channels.contains(channel));
            let route = routes.clone().find(|(_, route)| escalates(route)).map(|(i, _)| i);
            ways.insert(channel.clone(), Way { route, muted: None, escalated: false });
        }
    }
    ways.retain(|channel, _| !alert.is_about(channel));
    ways
}

/// Whether `after_ms` have passed since the alert was first delivered or, if all deliveries failed, since its start.
fn is_due(alert: &Alert, after_ms: u64, wall: WallTime) -> bool {
    let firing: Vec<&Notification> =
        alert.notifications.iter().filter(|n| n.phase == Phase::Firing && n.is_told()).collect();
    let missed = !firing.is_empty() && firing.iter().all(|n| n.state == NotificationState::Failed);
    let first = firing.iter().filter_map(|n| n.told_at).min().or(missed.then_some(alert.starts_at));
    first.is_some_and(|first| wall.since_ms(first) >= after_ms)
}

fn key(ledger: &Ledger, id: u64, alert: &Alert, channel: String, route: Option<usize>) -> GroupKey {
    let group_by = route.and_then(|i| ledger.alerting.routes[i].group_by.as_ref());
    let together = ledger.alerting.channels.get(&channel).is_some_and(|channel| channel.is_grouped());
    let values = match group_by {
        Some(labels) => labels.iter().map(|label| value(alert, label).to_owned()).collect(),
        None if together => Vec::new(),
        None => vec![id.to_string()],
    };
    GroupKey { channel, route, values, incident: None }
}

/// This leader's state of a group. Under a new leader, all waits start anew.
#[derive(Debug, Default)]
pub struct GroupState {
    untold_since: Option<Instant>,
    /// The alerts whose end must be sent.
    ends: BTreeSet<u64>,
    /// When the first alert was added to `ends`.
    ends_since: Instant,
    /// When `ends` last changed.
    ends_changed: Instant,
    /// The latest message about alerts of the group.
    latest: Option<u64>,
    /// When that message was queued.
    told_at: Option<Instant>,
    /// The same by the ledger's clock, if that message reported all that the channel knows of the group.
    only_told_at: Option<WallTime>,
    /// The latest message was full. The alerts that didn't fit don't wait for the interval.
    overflowed: bool,
    /// When a message was proposed that the ledger doesn't show yet.
    pub proposed: Option<Instant>,
}

/// The waits of a route, or the defaults.
struct Waits {
    wait: Duration,
    interval: Duration,
    repeat_ms: Option<u64>,
}

fn waits(ledger: &Ledger, key: &GroupKey) -> Waits {
    let together = ledger.alerting.channels.get(&key.channel).is_some_and(|channel| channel.is_grouped());
    let route = key.route.map(|i| &ledger.alerting.routes[i]);
    let grouped = together || route.is_some_and(|route| route.group_by.is_some());
    let of = |ms: Option<u64>, default: Duration| ms.map_or(default, Duration::from_millis);
    let none = if grouped { GROUP_WAIT } else { Duration::ZERO };
    Waits {
        wait: of(route.and_then(|route| route.group_wait_ms), none),
        interval: of(route.and_then(|route| route.group_interval_ms), GROUP_INTERVAL),
        // Without a route nothing is repeated.
        repeat_ms: route.and_then(|route| route.repeat_ms.or(together.then_some(REPEAT_MS))),
    }
}

impl GroupState {
    fn update(
        &mut self,
        now: Instant,
        wall: WallTime,
        ledger: &Ledger,
        members: &[Member<'_>],
        channel: &str,
    ) {
        let notifications =
            || members.iter().flat_map(|m| &m.alert.notifications).filter(|n| n.channel == channel);
        let latest = notifications().map(|n| n.message).max().unwrap_or(0);
        if self.latest.is_none_or(|before| latest > before) && latest > 0 {
            // Uses the ledger's times, since another leader may have queued it.
            let queued_at = ledger.messages.get(&latest).map(|message| message.queued_at);
            let of_it = || notifications().filter(|n| n.message == latest);
            let at = queued_at.or(of_it().filter_map(|n| n.settled_at).max()).unwrap_or_default();
            let age_ms = wall.since_ms(at);
            self.told_at = (now.as_millis() >= age_ms).then(|| now - Duration::from_millis(age_ms));
            let alive = members.iter().filter(|m| m.delivery_state.is_alive());
            let mut others = alive.filter_map(|m| Some(m.alert.told(channel, Phase::Firing)?.message));
            self.only_told_at = others.all(|message| message == latest).then_some(at);
            self.overflowed = of_it().count() >= MESSAGE_ALERTS_MAX;
            (self.proposed, self.untold_since) = (None, None);
        }
        self.latest = Some(latest.max(self.latest.unwrap_or(0)));
        let untold = members.iter().any(Member::is_to_tell);
        self.untold_since = untold.then(|| self.untold_since.unwrap_or(now));
        let ends: BTreeSet<u64> =
            members.iter().filter(|m| m.delivery_state == DeliveryState::EndDue).map(|m| m.id).collect();
        if self.ends.is_empty() && !ends.is_empty() {
            self.ends_since = now;
        }
        if self.ends != ends {
            self.ends_changed = now;
            self.ends = ends;
        }
        self.proposed = self.proposed.filter(|at| now.since(*at) < PROPOSE_AGAIN);
    }

    /// The message to queue for this group now, if there is one.
    pub fn step(
        &mut self,
        now: Instant,
        wall: WallTime,
        ledger: &Ledger,
        key: &GroupKey,
        members: &[Member<'_>],
    ) -> Option<NextMessage> {
        self.update(now, wall, ledger, members, &key.channel);
        if self.proposed.is_some() {
            return None;
        }
        let waits = waits(ledger, key);
        if self.is_due(now, members, &waits) {
            return Some(news(ledger, &key.channel, members));
        }
        repeat(wall, ledger, &key.channel, members, waits.repeat_ms)
    }

    fn is_due(&self, now: Instant, members: &[Member<'_>], waits: &Waits) -> bool {
        let alive = members.iter().any(|m| m.delivery_state.is_alive());
        if let Some(since) = self.untold_since {
            let soon = self.told_at.is_some_and(|at| alive && now < at + waits.interval);
            // Alerts that began within the group's wait after its first message belong to the same burst, and don't
            // wait for the interval.
            let wait_ms = u64::try_from(waits.wait.as_millis()).unwrap_or(u64::MAX);
            let of_burst = |m: &&Member<'_>| {
                m.is_to_tell()
                    && self.only_told_at.is_some_and(|at| m.alert.starts_at.since_ms(at) <= wait_ms)
            };
            let soon = soon && !members.iter().any(|m| of_burst(&m));
            return self.overflowed || (!soon && now >= since + waits.wait);
        }
        if self.ends.is_empty() {
            return false;
        }
        if members.iter().any(|m| m.delivery_state == DeliveryState::EndDue && m.is_superseded) {
            return true;
        }
        let goes_on = |m: &Member<'_>| {
            m.delivery_state == DeliveryState::Sending
                || (m.delivery_state.is_alive() && m.alert.ends_at.is_none())
        };
        let recurred =
            members.iter().filter(|m| m.delivery_state == DeliveryState::EndDue).map(|m| m.recurred).max();
        let steady = now >= self.ends_changed + waits.interval * recurred.unwrap_or(0).min(MAX_INTERVALS);
        let quiet = !members.iter().any(goes_on) || now >= self.ends_changed + waits.interval;
        (steady && quiet) || now >= self.ends_since + waits.interval * MAX_INTERVALS
    }
}

impl Member<'_> {
    #[must_use]
    pub fn is_to_tell(&self) -> bool {
        self.delivery_state == DeliveryState::Unsent && self.muted.is_none() && !self.waits_for_earlier
    }

    /// The incident in which the alert was sent.
    #[must_use]
    pub fn incident(&self, channel: &str) -> Option<u64> {
        let told = self.alert.told(channel, Phase::Firing)?;
        Some(if told.incident == 0 { self.id } else { told.incident })
    }
}

/// The message about new and ended alerts. If the group has several incidents, it reports the ends of only one. The
/// next step reports the next one.
fn news(ledger: &Ledger, channel: &str, members: &[Member<'_>]) -> NextMessage {
    let fires = members.iter().any(Member::is_to_tell);
    let ends = |m: &&Member<'_>| m.delivery_state == DeliveryState::EndDue;
    let alive = members.iter().filter(|m| if fires { m.delivery_state.is_alive() } else { ends(m) });
    let alive = alive.filter_map(|m| m.incident(channel)).min();
    let mut told: Vec<&Member<'_>> =
        members.iter().filter(|m| m.is_to_tell() || (ends(m) && m.incident(channel) == alive)).collect();
    // Firing alerts come first, the most severe ones before the others.
    told.sort_by_key(|m| (!m.is_to_tell(), core::cmp::Reverse(m.alert.severity), m.id));
    told.truncate(MESSAGE_ALERTS_MAX);
    let why = match alive {
        Some(_) => Why::News,
        None if told.iter().any(|m| m.escalated) => Why::Escalation,
        None => Why::First,
    };
    let lead = told.iter().map(|m| m.id).min().unwrap_or_default();
    let phase = |m: &Member<'_>| if m.is_to_tell() { Phase::Firing } else { Phase::Resolved };
    NextMessage {
        told: told.iter().map(|m| (m.id, phase(m))).collect(),
        incident: alive.filter(|id| ledger.alerts.contains_key(id)).unwrap_or(lead),
        why,
    }
}

/// The message that repeats all unacknowledged alerts that still fire, once the last message about one of them is
/// `repeat_ms` old. It includes the alerts that the channel missed because all attempts failed.
fn repeat(
    wall: WallTime,
    ledger: &Ledger,
    channel: &str,
    members: &[Member<'_>],
    repeat_ms: Option<u64>,
) -> Option<NextMessage> {
    let age_ms = |m: &Member<'_>| {
        let told = m.alert.told(channel, Phase::Firing);
        wall.since_ms(told.and_then(|n| n.settled_at.or(n.sent_at)).unwrap_or(m.alert.starts_at))
    };
    let is_due = |m: &&Member<'_>| match m.delivery_state {
        DeliveryState::Delivered => repeat_ms.is_some_and(|repeat_ms| age_ms(m) >= repeat_ms),
        DeliveryState::Missed => age_ms(m) >= repeat_ms.unwrap_or(FAILED_AGAIN_MS).min(FAILED_AGAIN_MS),
        _ => false,
    };
    let open = members.iter().filter(|m| !m.acknowledged && m.muted.is_none());
    let due: Vec<&Member<'_>> = open.clone().filter(is_due).collect();
    if due.is_empty() {
        return None;
    }
    // One message repeats all of them, unless they are too many for one.
    let repeated = |m: &&Member<'_>| {
        m.delivery_state == DeliveryState::Missed
            || (m.delivery_state == DeliveryState::Delivered && repeat_ms.is_some())
    };
    let all: Vec<&Member<'_>> = open.filter(repeated).collect();
    let mut told = if all.len() <= MESSAGE_ALERTS_MAX { all } else { due };
    told.truncate(MESSAGE_ALERTS_MAX);
    let of = told.iter().filter_map(|m| Some(m.alert.told(channel, Phase::Firing)?.message)).max()?;
    let known = told.iter().filter(|m| m.delivery_state == DeliveryState::Delivered);
    let incident = known.filter_map(|m| m.incident(channel)).min();
    let lead = told.iter().map(|m| m.id).min()?;
    Some(NextMessage {
        told: told.iter().map(|m| (m.id, Phase::Firing)).collect(),
        incident: incident.filter(|id| ledger.alerts.contains_key(id)).unwrap_or(lead),
        why: Why::Repeat { of },
    })
}
