//! Silences, and the recorded reasons why an alert isn't sent. The leader decides which alerts a silence matches.

use super::{
    state::{NotificationState, Silence},
    validate_config,
};
use crate::{
    ledger::{
        Feature, Ledger, Phase, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
    },
    limits::{CHANNELS_MAX, MESSAGE_ALERTS_MAX, SENTENCE_BYTES, SILENCE_LISTED_MS, SILENCES_MAX},
    text::{
        Text,
        catalogue::{events, rejections},
    },
    time::WallTime,
};

impl Ledger {
    pub(in crate::ledger) fn silence_added(&mut self, entry: &Entry<'_>, silence: &Silence) -> Outcome {
        validate_config::silence(silence)?;
        self.forget_old_silences();
        if silence.ends_at <= entry.now {
            return Err(reject(RejectionReason::Invalid, rejections::SILENCE_IN_PAST.text()));
        }
        if self.silences.len() >= SILENCES_MAX && self.has(Feature::RoomForSilences) {
            self.forget_first_ended_silence(entry.now);
        }
        if self.silences.len() >= SILENCES_MAX {
            return Err(reject(
                RejectionReason::TooManySilences,
                rejections::TOO_MANY_SILENCES.with(&[&SILENCES_MAX]),
            ));
        }
        let mut silence = Silence { is_ended: false, ..silence.clone() };
        if silence.author.is_empty() {
            silence.author = entry.actor.to_owned();
        }
        let id = entry.id;
        let text = match silence.comment.as_str() {
            "" if self.has(Feature::ReadableEvents) => {
                let labels: Vec<&str> =
                    silence.matchers.iter().map(|matcher| matcher.label.as_str()).collect();
                events::SILENCE_ADDED.with(&[&id, &Text::names(&labels)])
            }
            comment => events::SILENCE_ADDED_WITH_COMMENT.with(&[&id, &comment]),
        };
        self.operator_event(entry, "alerting", text);
        self.silences.insert(id, silence);
        Ok(Reply::Silence(id))
    }

    pub(in crate::ledger) fn silence_ended(&mut self, entry: &Entry<'_>, id: u64) -> Outcome {
        self.forget_old_silences();
        let stays_ended = self.has(Feature::EndedSilences);
        let silence = self.silences.get_mut(&id);
        let silence =
            silence.ok_or_else(|| reject(RejectionReason::NotFound, rejections::NO_SILENCE.with(&[&id])))?;
        if silence.ends_at <= entry.now {
            return Err(reject(RejectionReason::Ended, rejections::SILENCE_EXPIRED.with(&[&id])));
        }
        silence.ends_at = entry.now;
        silence.is_ended = stays_ended;
        // A silence that hasn't started yet will never start.
        silence.starts_at = silence.starts_at.min(entry.now);
        self.operator_event(entry, "alerting", events::SILENCE_ENDED.with(&[&id]));
        Ok(Reply::Done)
    }

    fn forget_old_silences(&mut self) {
        let now = self.clock;
        let listed = |ends_at: WallTime| ends_at > now || now.since_ms(ends_at) < SILENCE_LISTED_MS;
        self.silences.retain(|_, silence| listed(silence.ends_at));
    }

    fn forget_first_ended_silence(&mut self, now: WallTime) {
        let ended = self.silences.iter().filter(|(_, silence)| silence.ends_at <= now);
        let first = ended.min_by_key(|(id, silence)| (silence.ends_at, **id)).map(|(id, _)| *id);
        first.map(|id| self.silences.remove(&id));
    }

    pub(in crate::ledger) fn alerts_muted(
        &mut self,
        alerts: &[u64],
        channels: &[String],
        reason: &Text,
    ) -> Outcome {
        if alerts.len() > MESSAGE_ALERTS_MAX || channels.len() > CHANNELS_MAX {
            let message = format!("at most {MESSAGE_ALERTS_MAX} alerts on {CHANNELS_MAX} channels at once");
            return Err(reject(RejectionReason::Invalid, message));
        }
        let reason = reason.clipped(SENTENCE_BYTES);
        let mut changed = false;
        for alert in alerts {
            let Some(alert) = self.alerts.get_mut(alert) else { continue };
            for channel in channels.iter().filter(|channel| self.alerting.channels.contains_key(*channel)) {
                if alert.told(channel, Phase::Firing).is_some() {
                    continue;
                }
                if reason.is_empty() {
                    let noted = alert.notifications.len();
                    alert.notifications.retain(|n| n.channel != *channel || n.phase != Phase::Firing);
                    changed |= alert.notifications.len() < noted;
                    continue;
                }
                let firing = alert.notification_or_new(channel, Phase::Firing);
                if firing.reason != reason {
                    firing.state = NotificationState::Suppressed;
                    firing.reason.clone_from(&reason);
                    changed = true;
                }
            }
        }
        if changed {
            Ok(Reply::Done)
        } else {
            Err(reject(RejectionReason::Unchanged, "nothing here is untold, or all is muted so"))
        }
    }
}
