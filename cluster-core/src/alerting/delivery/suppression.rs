//! Suppression: why an alert isn't sent now. The reason is an inhibition, a silence, a maintenance window,
//! maintenance mode or the death of its node: the first one that applies, in this order. A channel that was told that
//! an alert fires is always told that it ended.
//!
//! Not here: schedules of routes (`groups`), which suppress alerts on some channels only.

use crate::{
    alerting::{config::Compiled, dead_nodes, matching::value},
    ledger::{Alert, Ledger},
    limits::SENTENCE_BYTES,
    text::{Text, catalogue::delivery},
    time::WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

/// An inhibition continues for this long after its source ended, since its targets often end a moment later.
const INHIBITS_ON_MS: u64 = 10_000;

pub struct Suppression<'a> {
    compiled: &'a Compiled,
    ledger: &'a Ledger,
    wall: WallTime,
    /// By the index of an inhibition: the alerts that match its source and fire, or fired a moment ago.
    sources: BTreeMap<usize, Vec<(u64, &'a Alert)>>,
    /// Silences in force.
    silences: Vec<u64>,
    /// The keys of the alerts about nodes that have died since.
    of_dead_nodes: BTreeSet<&'a str>,
}

impl<'a> Suppression<'a> {
    #[must_use]
    pub fn new(compiled: &'a Compiled, ledger: &'a Ledger, wall: WallTime) -> Self {
        let mut sources: BTreeMap<usize, Vec<(u64, &Alert)>> = BTreeMap::new();
        let inhibits =
            |alert: &Alert| alert.ends_at.is_none_or(|ended| wall.since_ms(ended) < INHIBITS_ON_MS);
        for (id, alert) in ledger.alerts.iter().filter(|(_, alert)| inhibits(alert)) {
            for rule in &compiled.matched(*id).sources {
                sources.entry(*rule).or_default().push((*id, alert));
            }
        }
        let in_force = ledger.silences.iter().filter(|(_, s)| s.starts_at <= wall && wall < s.ends_at);
        let silences = in_force.map(|(id, _)| *id).collect();
        Self { compiled, ledger, wall, sources, silences, of_dead_nodes: dead_nodes::earlier_alerts(ledger) }
    }

    /// Why the alert is suppressed, if it is. The text is clipped as in the ledger, so that the two can be compared.
    #[must_use]
    pub fn why(&self, id: u64, alert: &Alert) -> Option<Text> {
        let why = self.inhibited(id, alert).or_else(|| self.silenced(alert)).or_else(|| self.maintained(id));
        why.or_else(|| self.in_maintenance_mode(alert))
            .or_else(|| self.of_dead_node(alert))
            .map(|why| why.clipped(SENTENCE_BYTES))
    }

    fn of_dead_node(&self, alert: &Alert) -> Option<Text> {
        let has_died = self.of_dead_nodes.contains(alert.dedup_key.as_str());
        has_died.then(|| delivery::NODE_IS_DEAD.with(&[&value(alert, "node")]))
    }

    fn in_maintenance_mode(&self, alert: &Alert) -> Option<Text> {
        let workload = alert.labels.get("workload")?;
        let is_muted =
            self.ledger.maintenance.covers(workload) && self.ledger.workloads.contains_key(workload);
        is_muted.then(|| self.ledger.maintenance.describe(workload))
    }

    fn inhibited(&self, id: u64, alert: &Alert) -> Option<Text> {
        let target = (id, alert);
        for rule in &self.compiled.matched(id).targets {
            // Of two alerts that inhibit each other, the first one is sent.
            let inhibits = |source: &&(u64, &Alert)| {
                self.inhibits(*rule, **source, target)
                    && (source.0 < id || !self.inhibits_by_any(target, **source))
            };
            let mut sources = self.sources.get(rule).into_iter().flatten();
            if let Some((_, source)) = sources.find(inhibits) {
                let labels = ["node", "workload"].map(|label| value(source, label));
                let of = labels.into_iter().find(|name| !name.is_empty()).unwrap_or_default();
                return Some(match of {
                    "" => delivery::INHIBITED.with(&[&source.name]),
                    _ => delivery::INHIBITED_BY_SUBJECT.with(&[&source.name, &of]),
                });
            }
        }
        None
    }

    /// Whether `rule` holds between the two; `source` matches its source and `target` its target. As in Alertmanager,
    /// an alert that matches both sides isn't inhibited by another such alert, nor by itself, and labels that both lack
    /// are equal.
    fn inhibits(&self, rule: usize, source: (u64, &Alert), target: (u64, &Alert)) -> bool {
        let matches_both = |(id, _): (u64, &Alert)| {
            let matched = self.compiled.matched(id);
            matched.sources.contains(&rule) && matched.targets.contains(&rule)
        };
        source.0 != target.0
            && !(matches_both(source) && matches_both(target))
            && self.ledger.alerting.inhibits[rule]
                .equal
                .iter()
                .all(|label| value(source.1, label) == value(target.1, label))
    }

    /// Whether any rule holds between the two.
    fn inhibits_by_any(&self, source: (u64, &Alert), target: (u64, &Alert)) -> bool {
        let sources = &self.compiled.matched(source.0).sources;
        let targets = &self.compiled.matched(target.0).targets;
        source.1.ends_at.is_none()
            && sources.intersection(targets).any(|rule| self.inhibits(*rule, source, target))
    }

    fn silenced(&self, alert: &Alert) -> Option<Text> {
        let id = self.silences.iter().find(|id| self.compiled.silences(**id, alert))?;
        let silence = &self.ledger.silences[id];
        Some(delivery::SILENCED.with(&[&id, &silence.author, &silence.comment]))
    }

    fn maintained(&self, id: u64) -> Option<Text> {
        let is_active = |i: &&usize| {
            let maintenance = &self.ledger.alerting.maintenances[**i];
            maintenance.from.is_none_or(|from| from <= self.wall)
                && maintenance.until.is_none_or(|until| self.wall < until)
                && self.compiled.is_on(maintenance.schedule.as_ref(), self.wall)
        };
        let i = self.compiled.matched(id).maintenances.iter().find(is_active)?;
        Some(delivery::MAINTENANCE.with(&[&self.ledger.alerting.maintenances[*i].comment]))
    }
}
