//! Posted alerts: another system evaluates them, and posts them again and again while they fire.
//!
//! Each post extends the time until which the alert is valid. Writing every post into the log would cost an entry a
//! minute for nothing. So the ledger keeps `valid_until`, and the agent that gets the posts proposes an extension only
//! when it is worth an entry. The leader ends alerts whose time has run out.

use super::state::Alert;
use crate::{
    ledger::{
        Body, Feature, Ledger, Rejection, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
    },
    limits::{
        DESCRIPTION_BYTES, POSTED_ALERTS_MAX, POSTED_AT_ONCE_MAX, POSTED_LASTS_MAX_MS, SENTENCE_BYTES, clip,
    },
    text::Text,
    time::WallTime,
};
use std::collections::BTreeMap;

/// Prefix of the deduplication keys of posted alerts. It keeps them apart from those of the cluster's own alerts.
pub const POSTED_PREFIX: &str = "prometheus/";

impl Ledger {
    /// Checks the limits of the ledger for requests that agents and other systems repeat. The leader rejects them by
    /// this check, without writing them into the log.
    ///
    /// # Errors
    /// The ledger has no room for it now.
    pub fn check_room(&self, body: &Body) -> Result<(), Rejection> {
        match body {
            Body::NodeUp { node, .. } => self.check_room_for_node(*node),
            Body::AlertPosted { .. } => self.check_room_for_posted(),
            _ => Ok(()),
        }
    }

    fn check_room_for_posted(&self) -> Result<(), Rejection> {
        if self.posted().count() >= POSTED_ALERTS_MAX {
            let message = format!("{POSTED_ALERTS_MAX} posted alerts are firing: no more can be raised");
            return Err(reject(RejectionReason::TooManyAlerts, message));
        }
        Ok(())
    }

    pub(in crate::ledger) fn alert_posted(&mut self, entry: &Entry<'_>, body: &Body) -> Outcome {
        let Body::AlertPosted {
            name,
            severity,
            dedup_key,
            labels,
            summary,
            description,
            valid_until,
            began_at,
            runbook,
        } = body
        else {
            unreachable!("dispatched by its variant")
        };
        if !dedup_key.starts_with(POSTED_PREFIX) {
            let message =
                format!("\"{dedup_key}\" can't be a posted alert's key: it begins with {POSTED_PREFIX}");
            return Err(reject(RejectionReason::Invalid, message));
        }
        if *valid_until <= entry.now {
            return Err(reject(
                RejectionReason::Over,
                format!("{name} is over already: it was good until {valid_until:?}"),
            ));
        }
        self.check_room_for_posted()?;
        let alert = Alert {
            name: name.clone(),
            severity: *severity,
            dedup_key: dedup_key.clone(),
            failure: None,
            labels: labels.clone(),
            summary: clip(summary, SENTENCE_BYTES).into(),
            resolution: Text::default(),
            description: clip(description, DESCRIPTION_BYTES).into(),
            starts_at: entry.now,
            ends_at: None,
            notifications: Vec::new(),
            valid_until: Some(limit_valid_until(entry.now, *valid_until)),
            posted_began_at: *began_at,
            posted_ended_at: None,
            posted_runbook: runbook.as_ref().map(|link| clip(link, SENTENCE_BYTES)),
            has_own_incident_key: false,
        };
        self.insert_alert(entry, alert)?;
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn alerts_extended(
        &mut self,
        entry: &Entry<'_>,
        until: &[(String, WallTime)],
    ) -> Outcome {
        if until.len() > POSTED_AT_ONCE_MAX {
            let message = format!("{} alerts are too many; extend {POSTED_AT_ONCE_MAX} at once", until.len());
            return Err(reject(RejectionReason::Invalid, message));
        }
        let until: BTreeMap<&str, WallTime> =
            until.iter().map(|(key, until)| (key.as_str(), *until)).collect();
        let shortens = self.has(Feature::PostedAlertEnds);
        let mut extended = false;
        for alert in self.alerts.values_mut().filter(|alert| alert.ends_at.is_none()) {
            let (Some(current), Some(wanted)) = (alert.valid_until, until.get(alert.dedup_key.as_str()))
            else {
                continue;
            };
            let wanted = limit_valid_until(entry.now, *wanted);
            if wanted > current || (shortens && wanted < current) {
                alert.valid_until = Some(wanted);
                extended = true;
            }
        }
        if extended {
            Ok(Reply::Done)
        } else {
            Err(reject(RejectionReason::NotFound, "none of these alerts fires for less long"))
        }
    }

    pub(in crate::ledger) fn posted_ended(
        &mut self,
        entry: &Entry<'_>,
        dedup_key: &str,
        ended_at: WallTime,
        summary: &Text,
    ) -> Outcome {
        if self.is_outdated_end(dedup_key, ended_at) {
            return Err(reject(
                RejectionReason::OutdatedEnd,
                format!("{dedup_key} fires since a later time"),
            ));
        }
        let id = self.unended_alert(dedup_key);
        let reply = self.alert_ended(entry, dedup_key, summary)?;
        if let Some(alert) = id.and_then(|id| self.alerts.get_mut(&id)) {
            alert.posted_ended_at = Some(ended_at);
        }
        Ok(reply)
    }

    /// Whether a posted end is that of an earlier alert with the same key: it lies before the start of the one that
    /// fires, or has ended an earlier one already. Times are by the clock of the posting system. Prometheus repeats
    /// each end for 15 minutes.
    #[must_use]
    pub fn is_outdated_end(&self, dedup_key: &str, ended_at: WallTime) -> bool {
        // Some systems post times in whole seconds.
        let second = |time: WallTime| time.0 / 1_000;
        self.alerts.values().filter(|alert| alert.dedup_key == dedup_key).any(|alert| match alert.ends_at {
            None => second(ended_at) < second(alert.posted_began_at.unwrap_or(alert.starts_at)),
            Some(_) => alert.posted_ended_at.is_some_and(|known| ended_at <= known),
        })
    }

    /// Posted alerts that fire, each with its `valid_until`.
    pub fn posted(&self) -> impl Iterator<Item = (&Alert, WallTime)> {
        let firing = self.alerts.values().filter(|alert| alert.ends_at.is_none());
        firing.filter_map(|alert| Some((alert, alert.valid_until?)))
    }
}

fn limit_valid_until(now: WallTime, until: WallTime) -> WallTime {
    until.min(WallTime(now.0.saturating_add(POSTED_LASTS_MAX_MS)))
}
