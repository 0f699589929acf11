//! Users' rules: raises an alert for each node or workload for which the condition of a rule has held long enough.
//!
//! Each subject is evaluated about once a second, a few in each step, so that no step takes long in a large cluster.
//! The time that a condition has held counts from when this leader first saw it hold. After a change of the leader or
//! the configuration, alerts keep firing until every subject was evaluated once. If a rule needs a value that a node
//! hasn't sent yet or can't measure now, its alert keeps firing for some time.
//!
//! Not here: the variables (`facts`), the built-in rules (`rules`), and routes.

use super::{condition::Condition, facts, rules::BUILT_IN};
use crate::{
    any_error::{AnyError, Context as _, bail, format_err},
    ids::NodeId,
    ledger::{Alert, Body, Ledger, Over, Rule},
    limits::{LABELS_MAX, SENTENCE_BYTES, clip},
    recovery::RecoveryView,
    text::catalogue::ends,
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The time between two evaluations of the same subject.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The most conditions evaluated in one step. The other subjects follow with the next steps.
const ASKED_AT_ONCE: usize = 1_000;
/// The most alerts of users' rules that fire at once. No more are raised, so that there is room for the built-in ones.
pub const FIRING_MAX: usize = 1_024;
/// How long an alert keeps firing while a value that its rule needs isn't known. What isn't measured for longer probably
/// no longer exists.
const UNKNOWN_KEPT: Duration = Duration::from_mins(5);
/// The prefix of the keys of these alerts. The rule's name follows.
const KEY: &str = "rule/";
/// The most labels of one rule. Its alerts have up to two more, which name the subject.
pub const RULE_LABELS_MAX: usize = LABELS_MAX - 2;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum About {
    Node(NodeId),
    Workload(String),
}

/// A condition that holds, or that may hold.
#[derive(Clone, Copy, Debug)]
enum Held {
    Since(Instant),
    /// Since then, a value that it needs isn't known.
    Unknown(Instant),
}

#[derive(Debug, Default)]
pub struct UserRules {
    rules: Vec<Rule>,
    /// In the order of `rules`. `None` is a condition that can't be used; it never holds.
    conditions: Vec<Option<Condition>>,
    /// The subjects that remain in this round.
    queue: VecDeque<About>,
    /// When the next round begins.
    due: Option<Instant>,
    /// A whole round was completed since the rules changed.
    complete: bool,
    /// By rule name and subject.
    holds: BTreeMap<(String, About), Held>,
    /// Rules with a warning about a failed evaluation.
    warned: BTreeSet<String>,
    crowded: bool,
}

/// Whether a rule can be used.
///
/// # Errors
/// A sentence that can follow the rule's name or position.
pub fn check_rule(rule: &Rule) -> Result<(), AnyError> {
    check_rule_name(&rule.name)?;
    if rule.labels.len() > RULE_LABELS_MAX {
        let count = rule.labels.len();
        bail!("it has {count} labels; at most {RULE_LABELS_MAX} are allowed");
    }
    Condition::of_rule(&rule.condition, rule.over).map(|_| ()).context("the condition is wrong")
}

/// Whether a rule can have this name.
///
/// # Errors
/// A sentence that can follow the rule's name or position.
pub fn check_rule_name(name: &str) -> Result<(), AnyError> {
    match BUILT_IN.contains(&name) {
        true => Err(format_err!("\"{name}\" is the name of a built-in alert; choose another name")),
        false => Ok(()),
    }
}

/// Whether the alert belongs to a user's rule.
#[must_use]
pub fn is_user_rule_alert(alert: &Alert) -> bool {
    alert.dedup_key.starts_with(KEY)
}

impl UserRules {
    /// Whether a round is in progress.
    pub fn has_unfinished_round(&self) -> bool {
        !self.queue.is_empty()
    }

    /// The necessary changes: the key of each alert, and the entry that raises or ends it. Each rule that can't be used
    /// is reported once, in `warnings`.
    pub fn step(
        &mut self,
        now: Instant,
        view: &RecoveryView<'_>,
        firing: &BTreeMap<&str, &Alert>,
        warnings: &mut Vec<String>,
    ) -> Vec<(String, Body)> {
        if self.rules != view.ledger.alerting.rules {
            self.replace_rules(now, &view.ledger.alerting.rules, warnings);
        }
        self.evaluate_next(now, view, warnings);
        self.changes(now, view.ledger, firing, warnings)
    }

    /// Replaces the rules. Rules with an unchanged condition keep their waits.
    fn replace_rules(&mut self, now: Instant, rules: &[Rule], warnings: &mut Vec<String>) {
        let same = |old: &Rule| {
            rules.iter().any(|r| r.name == old.name && r.over == old.over && r.condition == old.condition)
        };
        let kept: BTreeSet<String> =
            self.rules.iter().filter(|rule| same(rule)).map(|rule| rule.name.clone()).collect();
        self.holds.retain(|(name, _), held| matches!(held, Held::Since(_)) && kept.contains(name));
        self.conditions = rules
            .iter()
            .map(|rule| {
                match check_rule(rule).and_then(|()| Condition::of_rule(&rule.condition, rule.over)) {
                    Ok(condition) => Some(condition),
                    Err(why) => {
                        warnings.push(format!("rule {}: {why}", rule.name));
                        None
                    }
                }
            })
            .collect();
        self.rules = rules.to_vec();
        self.warned.clear();
        self.queue.clear();
        self.due = Some(now);
        self.complete = false;
    }

    /// Evaluates the next subjects. A round that takes longer than a second delays the next one.
    fn evaluate_next(&mut self, now: Instant, view: &RecoveryView<'_>, warnings: &mut Vec<String>) {
        if self.queue.is_empty() {
            if self.due.is_some_and(|due| now < due) {
                return;
            }
            self.due = Some(now + LOOK_EVERY);
            self.begin_round(view.ledger);
        }
        let at_once = (ASKED_AT_ONCE / self.rules.len().max(1)).max(1).min(self.queue.len());
        let some: Vec<About> = self.queue.drain(..at_once).collect();
        let placed = if some.is_empty() { BTreeMap::new() } else { facts::placed(view.ledger) };
        for about in some {
            self.evaluate(now, view, &placed, about, warnings);
        }
        self.complete |= self.queue.is_empty();
    }

    fn begin_round(&mut self, ledger: &Ledger) {
        let over = |over: Over| self.rules.iter().any(|rule| rule.over == over);
        let (nodes, workloads) = (over(Over::Nodes), over(Over::Workloads));
        if nodes {
            self.queue.extend(ledger.nodes.keys().map(|id| About::Node(*id)));
        }
        if workloads {
            self.queue.extend(ledger.listed_workloads().map(|(name, _)| About::Workload(name.clone())));
        }
        self.holds.retain(|(_, about), _| label(ledger, about).is_some());
    }

    fn evaluate(
        &mut self,
        now: Instant,
        view: &RecoveryView<'_>,
        placed: &BTreeMap<NodeId, i64>,
        about: About,
        warnings: &mut Vec<String>,
    ) {
        // `complete`: all that can be measured now was reported.
        let (over, facts, complete) = match &about {
            About::Node(id) => {
                let Some(node) = view.ledger.nodes.get(id) else { return };
                let instances = placed.get(id).copied().unwrap_or_default();
                (Over::Nodes, facts::of_node(view, *id, node, instances), true)
            }
            About::Workload(name) => {
                let Some(workload) = view.ledger.workloads.get(name) else { return };
                let complete = facts::is_measured(view, name, workload);
                (Over::Workloads, facts::of_workload(view, name, workload), complete)
            }
        };
        for (rule, condition) in self.rules.iter().zip(&self.conditions).filter(|(rule, _)| rule.over == over)
        {
            let Some(condition) = condition else { continue };
            let holds = condition.evaluate(&facts).unwrap_or_else(|why| {
                if self.warned.insert(rule.name.clone()) {
                    warnings.push(format!("rule {}: {why}", rule.name));
                }
                Some(false)
            });
            // An instance that isn't measured yet may be the one for which it holds.
            let holds = holds.filter(|holds| *holds || complete || !condition.is_about_measurements(over));
            let key = (rule.name.clone(), about.clone());
            let held = match (holds, self.holds.get(&key)) {
                (Some(true), Some(Held::Since(since))) => Some(Held::Since(*since)),
                (Some(true), _) => Some(Held::Since(now)),
                (None, _) if !is_heard(view, &about) => None,
                (None, Some(Held::Unknown(since))) => Some(Held::Unknown(*since)),
                (None, _) => Some(Held::Unknown(now)),
                (Some(false), _) => None,
            };
            match held {
                Some(held) => _ = self.holds.insert(key, held),
                None => _ = self.holds.remove(&key),
            }
        }
    }

    fn changes(
        &mut self,
        now: Instant,
        ledger: &Ledger,
        firing: &BTreeMap<&str, &Alert>,
        warnings: &mut Vec<String>,
    ) -> Vec<(String, Body)> {
        let mut fire = firing.values().filter(|alert| is_user_rule_alert(alert)).count();
        let (mut changes, mut holding, mut left_out) = (Vec::new(), BTreeSet::new(), 0_usize);
        for ((name, about), held) in &self.holds {
            let Some(rule) = self.rules.iter().find(|rule| rule.name == *name) else { continue };
            let Some(subject) = label(ledger, about) else { continue };
            let key = format!("{KEY}{name}/{subject}");
            let waited = match held {
                Held::Since(since) => now.since(*since) >= Duration::from_millis(rule.for_ms),
                Held::Unknown(since) if now.since(*since) >= UNKNOWN_KEPT => continue,
                Held::Unknown(_) => false,
            };
            if waited && !firing.contains_key(key.as_str()) && !holding.contains(&key) {
                if fire < FIRING_MAX {
                    fire += 1;
                    changes.push((key.clone(), raised(ledger, rule, about, subject, key.clone())));
                } else {
                    left_out += 1;
                }
            }
            holding.insert(key);
        }
        if left_out > 0 && !self.crowded {
            warnings.push(format!(
                "{FIRING_MAX} alerts of users' rules fire; {left_out} more aren't raised until some end"
            ));
        }
        self.crowded = left_out > 0;
        if self.complete {
            for (key, alert) in firing {
                if is_user_rule_alert(alert) && !holding.contains(*key) {
                    changes.push(((*key).to_owned(), self.ended(ledger, key, alert)));
                }
            }
        }
        changes
    }

    fn ended(&self, ledger: &Ledger, key: &str, alert: &Alert) -> Body {
        let subject = alert.labels.get("workload").or_else(|| alert.labels.get("node"));
        let subject = subject.map_or("it", String::as_str);
        let listed = ledger.node_by_name(subject).is_some() || ledger.workloads.contains_key(subject);
        let summary = if !self.rules.iter().any(|rule| rule.name == alert.name) {
            ends::RULE_REMOVED.with(&[&alert.name, &subject])
        } else if !listed {
            ends::REMOVED.with(&[&subject])
        } else {
            ends::RULE_OVER.with(&[&alert.name, &subject])
        };
        Body::AlertEnded { dedup_key: key.to_owned(), summary }
    }
}

/// Whether the leader hears a node that measures the subject.
fn is_heard(view: &RecoveryView<'_>, about: &About) -> bool {
    match about {
        About::Node(id) => view.live.heard.contains_key(id),
        About::Workload(name) => {
            let workload = view.ledger.workloads.get(name);
            workload.is_some_and(|workload| facts::heard_hosts(view, workload).next().is_some())
        }
    }
}

/// The name of the subject. `None` once it was removed.
fn label<'a>(ledger: &'a Ledger, about: &About) -> Option<&'a str> {
    match about {
        About::Node(id) => ledger.nodes.get(id).map(|node| node.profile.name.as_str()),
        About::Workload(name) => {
            let known = ledger.workloads.get_key_value(name).filter(|(_, workload)| !workload.deleted);
            known.map(|(name, _)| name.as_str())
        }
    }
}

fn raised(ledger: &Ledger, rule: &Rule, about: &About, subject: &str, dedup_key: String) -> Body {
    let mut labels = rule.labels.clone();
    match about {
        About::Node(id) => {
            labels.insert("node".to_owned(), subject.to_owned());
            let zone = &ledger.nodes[id].profile.zone;
            if !zone.is_empty() {
                labels.insert("zone".to_owned(), zone.clone());
            }
        }
        About::Workload(_) => drop(labels.insert("workload".to_owned(), subject.to_owned())),
    }
    // The rule's text may have the greatest length. It is clipped so that the subject isn't cut off.
    let text = clip(&rule.summary, SENTENCE_BYTES.saturating_sub(subject.len() + 2));
    // Its message would have nothing but names.
    let is_bare = rule.description.is_empty() && rule.summary == rule.name;
    Body::AlertRaised {
        name: rule.name.clone(),
        severity: rule.severity,
        dedup_key,
        failure: None,
        labels,
        summary: format!("{text}: {subject}").into(),
        description: if is_bare { rule.condition.as_str() } else { rule.description.as_str() }.into(),
    }
}
