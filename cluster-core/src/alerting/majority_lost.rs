//! The only alert that is sent without a leader: that the majority is lost. It is in no ledger, so each part of a split
//! cluster may send it.

use super::{Notice, config::Compiled};
use crate::{
    ledger::{Alert, Channel, Ledger, Phase, Severity},
    text::{
        Text,
        catalogue::{alerts, ends, status},
    },
    time::WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "MajorityLost";

#[derive(Clone, Debug)]
pub struct MajorityLost {
    /// Those that the routes choose, by name. None if the alert is silenced.
    pub channels: BTreeMap<String, Channel>,
    pub notice: Notice,
}

impl MajorityLost {
    /// `node` has known no leader `since` then. `None` if it belongs to no cluster.
    #[must_use]
    pub fn of(ledger: &Ledger, node: &str, since: WallTime, now: WallTime) -> Option<Self> {
        let alert = Alert {
            name: NAME.to_owned(),
            severity: Severity::Critical,
            // The same on all nodes that followed the last leader, so that a receiver can merge their alerts.
            dedup_key: format!("{NAME}/{}", ledger.applied.term),
            failure: None,
            labels: BTreeMap::new(),
            summary: alerts::MAJORITY_LOST.with(&[&node]),
            resolution: Text::default(),
            description: status::MAJORITY_LOST_ADVICE.with(&[&node]),
            starts_at: since,
            ends_at: None,
            notifications: Vec::new(),
            valid_until: None,
            posted_began_at: None,
            posted_ended_at: None,
            posted_runbook: None,
            has_own_incident_key: false,
        };
        let mut compiled = Compiled::default();
        compiled.refresh(ledger, &mut Vec::new());
        let is_silenced = ledger.silences.iter().any(|(id, silence)| {
            (silence.starts_at..silence.ends_at).contains(&now) && compiled.silences(*id, &alert)
        });
        let routes = compiled.match_alert(&alert, &mut Vec::new()).routes;
        let routes = routes.into_iter().filter_map(|route| ledger.alerting.routes.get(route));
        let open = routes.filter(|route| !is_silenced && compiled.is_on(route.schedule.as_ref(), now));
        let names: BTreeSet<&String> = open.flat_map(|route| &route.channels).collect();
        let channels = names
            .into_iter()
            .filter_map(|name| Some((name.clone(), ledger.alerting.channels.get(name)?.clone())));
        let notice =
            Notice::about(ledger, alert.dedup_key.clone(), &alert, Phase::Firing, node, ledger.applied.term)?;
        Some(Self { channels: channels.collect(), notice })
    }

    /// The notice for when there is a leader again.
    #[must_use]
    pub fn resolved(&self, now: WallTime) -> Notice {
        let mut notice = Notice { status: Phase::Resolved, ends_at: Some(now), ..self.notice.clone() };
        if let Some(texts) = &mut notice.texts {
            texts.summary = ends::MARKED_OVER.with(&[&texts.summary]);
            notice.summary = texts.summary.to_string();
        }
        notice
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::{AlertingConfig, Body, Route, Settings, tests::Script};

    #[test]
    fn the_routes_choose_the_channels() {
        let route = |condition: &str, channel: &str| Route {
            condition: Some(condition.to_owned()),
            channels: vec![channel.to_owned()],
            ..Route::default()
        };
        let config = AlertingConfig {
            channels: ["chat", "pager"].map(|name| (name.to_owned(), Channel::new("webhook", 1_000))).into(),
            routes: vec![route("severity == 'warning'", "chat"), route("severity == 'critical'", "pager")],
            ..AlertingConfig::default()
        };
        let mut script = Script::new();
        let settings = Settings { voters: 3, ..Settings::default() };
        script.ok(Body::Founded { cluster: crate::ids::ClusterId(1), name: "shop".to_owned(), settings });
        script.ok(Body::AlertingApplied { config: Box::new(config), link_key: None });
        let of = |node| MajorityLost::of(&script.ledger, node, WallTime(1), WallTime(2)).unwrap();
        assert_eq!(Vec::from_iter(of("n1").channels.keys()), ["pager"]);
        assert_eq!(of("n1").notice.dedup_key, of("n2").notice.dedup_key);
        assert_eq!(of("n1").resolved(WallTime(3)).dedup_key, of("n1").notice.dedup_key);
    }
}
