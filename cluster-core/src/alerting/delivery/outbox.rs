//! Outbox: sends each message once. Each sender that is cut off in the middle can cause one repetition.
//!
//! The intent of an attempt is committed before anything is sent. The sender gives up a fixed time after it *proposed*
//! the intent. A new leader that finds an intent without a result waits that long after it became the leader, by its
//! own clock, before it tries again. So two leaders never send a message at the same time, and no message is dropped.
//!
//! A channel gets no more messages than its rate limits allow, none while its provider asks for a pause, and after
//! several failures in a row one at a time with growing delays. Other channels aren't affected.
//!
//! Not here: which messages there are (`pipeline`), and the limit of attempts (the ledger).

use super::rate_limit;
use crate::{
    alerting::{Effect, PROPOSE_AGAIN},
    ids::NodeId,
    ledger::{Body, ChannelState, Ledger, Message, Phase, SendOutcome},
    limits::{FAILOVER_AFTER_MS, NOTIFICATION_ATTEMPTS_MAX, QUIET_MAX_MS, SEND_WITHIN_MAX_MS},
    text::{Text, catalogue::delivery},
    time::{Instant, WallTime},
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// A sender gives up this long after it proposed the intent, or after its channel's time-out if that is longer.
pub const SEND_WITHIN: Duration = Duration::from_secs(5);
/// An attempt counts as failed if its sender reports nothing for this long after the deadline.
pub const REPORT_GRACE: Duration = Duration::from_secs(1);
/// The most attempts in progress on one channel. Further messages wait. A slow channel doesn't delay the others.
pub const MAX_IN_FLIGHT: usize = 4;
/// The wait after the first failed attempt; it doubles with each.
pub const BACKOFF_MIN: Duration = Duration::from_secs(1);
pub const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Each delay is shortened at random by less than this percentage, so that retries don't coincide.
const JITTER_PERCENT: u32 = 25;

#[derive(Debug)]
pub struct Outbox {
    me: NodeId,
    term: u64,
    leader_since: Instant,
    /// By message: the attempts of this leader, at most `MAX_IN_FLIGHT` for a channel.
    flights: BTreeMap<u64, Flight>,
    /// When a failed message is tried again; only for messages that the ledger still has.
    retry_at: BTreeMap<u64, Instant>,
    /// By channel: when a channel that keeps failing is tried again.
    try_at: BTreeMap<String, Instant>,
    /// By channel: the end of the pause that its provider asked for.
    quiet_until: BTreeMap<String, Instant>,
}

#[derive(Debug)]
struct Flight {
    channel: String,
    attempt: u32,
    /// When its intent was first proposed. The deadline counts from then, however late the intent is committed.
    began: Instant,
    within: Duration,
    progress: Progress,
}

#[derive(Debug)]
enum Progress {
    /// The ledger doesn't show the intent yet. The time is that of its last proposal.
    Intended(Instant),
    Sending,
    /// The ledger doesn't show the outcome yet. The time is that of its last proposal, if there was one.
    Finished(SendOutcome, Option<Instant>),
}

impl Outbox {
    #[must_use]
    pub fn new(me: NodeId, term: u64, now: Instant) -> Self {
        Self {
            me,
            term,
            leader_since: now,
            flights: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            try_at: BTreeMap::new(),
            quiet_until: BTreeMap::new(),
        }
    }

    /// Handles the outcome of an attempt. An outcome that isn't expected, or is expected no longer, changes nothing.
    pub fn finished(
        &mut self,
        now: Instant,
        ledger: &Ledger,
        message: u64,
        attempt: u32,
        outcome: SendOutcome,
        dice: u64,
    ) {
        let flight = self.flights.get_mut(&message);
        let Some(flight) = flight.filter(|f| f.attempt == attempt && matches!(f.progress, Progress::Sending))
        else {
            return;
        };
        let channel = flight.channel.clone();
        if let SendOutcome::Failed { after_ms, .. } | SendOutcome::Partial { after_ms, .. } = &outcome {
            let before = ledger.paces.get(&channel).map_or(0, |pace| pace.failed_in_a_row);
            self.try_at.insert(channel.clone(), now + backoff(before.saturating_add(1), dice));
            if let Some(ms) = after_ms {
                self.quiet_until.insert(channel, now + Duration::from_millis((*ms).min(QUIET_MAX_MS)));
            }
        }
        flight.progress = Progress::Finished(outcome, None);
        self.retry_at.insert(message, now + backoff(attempt, dice));
    }

    pub fn step(&mut self, now: Instant, wall: WallTime, ledger: &Ledger, effects: &mut Vec<Effect>) {
        for (id, message) in &ledger.messages {
            self.remove_if_over(*id, message);
            self.advance(now, wall, ledger, *id, message, effects);
        }
        self.flights.retain(|id, _| ledger.messages.contains_key(id));
        self.retry_at.retain(|id, _| ledger.messages.contains_key(id));
        self.try_at.retain(|channel, _| ledger.paces.contains_key(channel));
        self.quiet_until.retain(|_, until| now < *until);
        for (channel, mut waiting) in self.waiting(ledger) {
            let mut free = self.free(now, wall, ledger, channel);
            let within = send_within(ledger, channel);
            // Messages about firing alerts come first, then messages with fewer attempts, so that one that can't be
            // sent doesn't block the others.
            let fires = |message: &Message| message.told.iter().any(|(_, phase)| *phase == Phase::Firing);
            waiting.sort_by_key(|(id, message)| (!fires(message), message.attempts, *id));
            for (id, message) in waiting {
                if free == 0 {
                    break;
                }
                if self.begin(now, wall, id, message, within, effects) {
                    free -= 1;
                }
            }
        }
    }

    /// By channel: the messages that can be sent next. Messages about one incident, and about alerts with the same key,
    /// keep their order: else a receiver could take an earlier end for the current state. A message that already
    /// reached some of its recipients doesn't block later ones.
    fn waiting<'l>(&self, ledger: &'l Ledger) -> BTreeMap<&'l str, Vec<(u64, &'l Message)>> {
        let mut waiting: BTreeMap<&str, Vec<(u64, &Message)>> = BTreeMap::new();
        let (mut incidents, mut keys) = (BTreeSet::new(), BTreeSet::new());
        for (id, message) in &ledger.messages {
            let channel = message.channel.as_str();
            let flies = self.flights.contains_key(id);
            let holds_up = flies || !message.is_partly_delivered();
            let told = message.told.iter().filter_map(|(alert, _)| ledger.alerts.get(alert));
            let told: Vec<_> = told.map(|alert| (channel, alert.dedup_key.as_str())).collect();
            let incident = (channel, message.incident);
            let first = !incidents.contains(&incident) && !told.iter().any(|key| keys.contains(key));
            if holds_up {
                incidents.insert(incident);
                keys.extend(told);
            }
            if first && !flies {
                waiting.entry(message.channel.as_str()).or_default().push((*id, message));
            }
        }
        waiting
    }

    /// How many attempts may begin on this channel.
    fn free(&self, now: Instant, wall: WallTime, ledger: &Ledger, channel: &str) -> usize {
        let pace = ledger.paces.get(channel);
        let flies = |flight: &&Flight| flight.channel == channel;
        let flights = self.flights.values().filter(flies).count();
        if self.uses_failover(now, wall, ledger, channel) {
            return MAX_IN_FLIGHT.saturating_sub(flights);
        }
        if self.silence(now, wall, ledger, channel) > Duration::ZERO {
            return 0;
        }
        // The ledger doesn't count these attempts yet.
        let uncounted = self
            .flights
            .values()
            .filter(flies)
            .filter(|f| matches!(f.progress, Progress::Intended(_)))
            .count();
        let room = rate_limit::remaining(ledger, channel, wall).saturating_sub(uncounted);
        let failing = pace.is_some_and(ChannelState::is_failing);
        let most = if !failing {
            MAX_IN_FLIGHT
        } else if self.try_at.get(channel).is_some_and(|at| now < *at) {
            0
        } else {
            1
        };
        most.saturating_sub(flights).min(room)
    }

    /// How much longer the pause lasts that the channel's provider asked for, under this leader or an earlier one.
    fn silence(&self, now: Instant, wall: WallTime, ledger: &Ledger, channel: &str) -> Duration {
        let until = ledger.paces.get(channel).and_then(|pace| pace.quiet_until);
        let committed = Duration::from_millis(until.map_or(0, |until| until.since_ms(wall)));
        committed.max(self.quiet_until.get(channel).map_or(Duration::ZERO, |until| until.since(now)))
    }

    /// Whether the provider's pause is longer than a message may wait, and the channel has a failover. Then nothing is
    /// sent, and each attempt fails for good, so that the failover gets the message.
    fn uses_failover(&self, now: Instant, wall: WallTime, ledger: &Ledger, channel: &str) -> bool {
        let has_failover = ledger.alerting.channels.get(channel).is_some_and(|c| c.failover.is_some());
        has_failover && self.silence(now, wall, ledger, channel) > Duration::from_millis(FAILOVER_AFTER_MS)
    }

    /// Removes an attempt that is over according to the ledger, or that lost to another leader's: an older leader's
    /// intent may be committed just before this leader's, which the ledger then rejects.
    fn remove_if_over(&mut self, id: u64, message: &Message) {
        let Some(flight) = self.flights.get(&id) else { return };
        let shown = message.intent.filter(|intent| intent.attempt == flight.attempt);
        let over = match flight.progress {
            Progress::Intended(_) => {
                message.attempts >= flight.attempt && shown.is_none_or(|intent| intent.term != self.term)
            }
            Progress::Sending | Progress::Finished(..) => shown.is_none(),
        };
        if over {
            self.flights.remove(&id);
        }
    }

    /// Advances an attempt of this leader.
    fn advance(
        &mut self,
        now: Instant,
        wall: WallTime,
        ledger: &Ledger,
        id: u64,
        message: &Message,
        effects: &mut Vec<Effect>,
    ) {
        let (me, term) = (self.me, self.term);
        let uses_failover = self.uses_failover(now, wall, ledger, &message.channel);
        let Some(flight) = self.flights.get_mut(&id) else { return };
        let (attempt, deadline) = (flight.attempt, flight.began + flight.within);
        let committed = message.intent.is_some_and(|intent| intent.term == term && intent.attempt == attempt);
        match &mut flight.progress {
            Progress::Intended(_) if committed && uses_failover => {
                let last_reason = if message.reason.is_empty() {
                    &delivery::PROVIDER_PAUSE.text()
                } else {
                    &message.reason
                };
                let outcome = SendOutcome::Failed {
                    reason: last_reason.to_owned(),
                    retry: false,
                    after_ms: None,
                    heard: false,
                };
                flight.progress = Progress::Finished(outcome, None);
            }
            Progress::Intended(_) if committed && now < deadline => {
                flight.progress = Progress::Sending;
                effects.push(Effect::Send { message: id, attempt, deadline });
            }
            Progress::Intended(_) if committed => {
                flight.progress = Progress::Finished(failed(&delivery::INTENT_TOO_LATE.text(), false), None);
            }
            Progress::Intended(last) if now.since(*last) >= PROPOSE_AGAIN => {
                *last = now;
                effects.push(Effect::Propose(intended(id, attempt, term, flight.within), wall));
            }
            Progress::Sending if now >= deadline + REPORT_GRACE => {
                flight.progress = Progress::Finished(failed(&delivery::SENDER_SILENT.text(), true), None);
            }
            Progress::Intended(_) | Progress::Sending | Progress::Finished(..) => {}
        }
        if let Progress::Finished(outcome, proposed) = &mut flight.progress
            && proposed.is_none_or(|at| now.since(at) >= PROPOSE_AGAIN)
        {
            *proposed = Some(now);
            let outcome = outcome.clone();
            let done = Body::MessageDone { message: id, attempt, by: me, outcome };
            effects.push(Effect::Propose(done, wall));
            self.retry_at.entry(id).or_insert(now + backoff(attempt, 0));
        }
    }

    /// Starts the next attempt, if it may start now. Returns whether it did.
    fn begin(
        &mut self,
        now: Instant,
        wall: WallTime,
        id: u64,
        message: &Message,
        within: Duration,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let channel = message.channel.clone();
        let attempt = match message.intent {
            // Another leader's intent. That leader may still be sending.
            Some(intent) => {
                let wait = Duration::from_millis(intent.send_within_ms.min(SEND_WITHIN_MAX_MS));
                if now.since(self.leader_since) < wait {
                    return false;
                }
                if intent.attempt >= NOTIFICATION_ATTEMPTS_MAX {
                    // No attempt is left, so the outcome of this one stays unknown.
                    let outcome = failed(&delivery::SENDER_LOST.text(), true);
                    let progress = Progress::Finished(outcome, None);
                    let attempt = intent.attempt;
                    self.flights.insert(id, Flight { channel, attempt, began: now, within, progress });
                    return true;
                }
                intent.attempt + 1
            }
            None if message.attempts == 0 => 1,
            None => {
                let due = *self.retry_at.entry(id).or_insert(now + backoff(message.attempts, 0));
                if now < due {
                    return false;
                }
                message.attempts + 1
            }
        };
        self.retry_at.remove(&id);
        effects.push(Effect::Propose(intended(id, attempt, self.term, within), wall));
        self.flights
            .insert(id, Flight { channel, attempt, began: now, within, progress: Progress::Intended(now) });
        true
    }
}

/// How long an attempt on the channel may take.
fn send_within(ledger: &Ledger, channel: &str) -> Duration {
    let timeout = ledger.alerting.channels.get(channel).map_or(0, |channel| channel.timeout_ms);
    Duration::from_millis(timeout.min(SEND_WITHIN_MAX_MS)).max(SEND_WITHIN)
}

fn intended(message: u64, attempt: u32, term: u64, within: Duration) -> Body {
    let send_within_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
    Body::MessageIntended { message, attempt, term, send_within_ms }
}

/// `heard`: the message may have been delivered.
fn failed(reason: &Text, heard: bool) -> SendOutcome {
    SendOutcome::Failed { reason: reason.to_owned(), retry: true, after_ms: None, heard }
}

/// The wait after the `nth` attempt, counted from 1.
fn backoff(nth: u32, dice: u64) -> Duration {
    let factor = 2u32.checked_pow(nth.saturating_sub(1)).unwrap_or(u32::MAX);
    let full = BACKOFF_MIN.saturating_mul(factor).min(BACKOFF_MAX);
    let percent = u32::try_from(dice % u64::from(JITTER_PERCENT)).unwrap_or(0);
    full - full * percent / 100
}
