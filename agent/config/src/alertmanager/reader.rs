//! Reads Alertmanager's tree of routes and its inhibitions, and translates their matchers into conditions. `routes`
//! converts the tree into a list.

use super::{
    conditions::Clause,
    notes::{Notes, is_true},
    routes::{Listed, Tree},
    toml::{list, quote},
    yaml::{Node, Value},
};
use crate::{FileError, alerting::matchers};
use cluster_core::{
    alerting::{Condition, Matching},
    ledger::{MatchOp, Matcher},
    limits::{ALERTING_PARTS_MAX, COMPARED_LABELS_MAX, CONDITION_BYTES, ROUTES_MAX},
};
use std::collections::BTreeMap;

/// Alertmanager's default of `repeat_interval`. Holdfast repeats no messages to programs by default.
const REPEAT_MS: u64 = 4 * 60 * 60 * 1_000;
/// The keys of `global` that become settings of channels, and `resolve_timeout`.
const GLOBAL_KEYS: [&str; 26] = [
    "resolve_timeout",
    "http_config",
    "smtp_from",
    "smtp_smarthost",
    "smtp_hello",
    "smtp_auth_username",
    "smtp_auth_password",
    "smtp_auth_password_file",
    "smtp_auth_identity",
    "smtp_auth_secret",
    "smtp_auth_secret_file",
    "smtp_require_tls",
    "smtp_force_implicit_tls",
    "smtp_tls_config",
    "slack_api_url",
    "slack_api_url_file",
    "telegram_api_url",
    "telegram_bot_token",
    "telegram_bot_token_file",
    "victorops_api_key",
    "victorops_api_key_file",
    "victorops_api_url",
    "pagerduty_url",
    "opsgenie_api_key",
    "opsgenie_api_key_file",
    "opsgenie_api_url",
];

/// The settings of a route in the tree, including those that it inherits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    pub line: usize,
    pub receiver: String,
    pub group_by: Vec<String>,
    pub group_wait: Option<u64>,
    pub group_interval: Option<u64>,
    pub repeat: Option<u64>,
    pub mute: Vec<String>,
    pub active: Vec<String>,
}

impl Route {
    /// Whether all settings but the line are equal.
    fn is_like(&self, other: &Self) -> bool {
        let other = Self { line: self.line, ..other.clone() };
        *self == other
    }
}

pub struct Reader<'f> {
    pub file: &'f str,
    pub notes: Notes,
    pub routes: Vec<Route>,
}

impl Reader<'_> {
    pub fn wrong(&self, line: usize, what: impl Into<String>) -> FileError {
        FileError::At { file: self.file.to_owned(), line, what: what.into() }
    }

    /// Adds notes about the global settings that no receiver uses.
    pub fn global(&mut self, root: &Node) {
        let templates = self.notes.items(root, "templates");
        if let Some(first) = templates.first() {
            let fix = "write the texts as a Jinja template, in `template` of a channel";
            self.notes.add(first.line, "templates of Go aren't imported", fix);
        }
        let Some(global) = root.get("global") else { return };
        let others = |key: &&str| !GLOBAL_KEYS.contains(key);
        let keys: Vec<&str> =
            global.entries().iter().map(|entry| entry.key.as_str()).filter(others).collect();
        self.notes.dropped(global.line, "global", &keys, "it is for receivers that Holdfast doesn't have");
        if self.notes.duration(global, "resolve_timeout").is_some_and(|ms| ms != 5 * 60_000) {
            let fix = "an alert that is posted without an end lasts for five minutes";
            self.notes.dropped(global.line, "global", &["resolve_timeout"], fix);
        }
    }

    /// Reads `matchers`, and the older `match` and `match_re`. In inhibitions, their names begin with the prefix
    /// `source_` or `target_`.
    fn matchers(&mut self, node: &Node, prefix: &str) -> Result<Vec<Matcher>, FileError> {
        let mut all = Vec::new();
        for (key, op) in [("match", MatchOp::Equal), ("match_re", MatchOp::Matches)] {
            let Some(found) = node.get(&format!("{prefix}{key}")) else { continue };
            for entry in found.entries() {
                let value = match &entry.value.value {
                    Value::Text(text) => text.clone(),
                    Value::Null => String::new(),
                    _ => return Err(self.wrong(entry.line, format!("{}: write a text", entry.key))),
                };
                all.push(Matcher { label: entry.key.clone(), op, value });
            }
        }
        let key = format!("{prefix}matchers");
        if let Some(found) = node.get(&key) {
            let texts = match &found.value {
                Value::Text(_) => vec![found],
                _ => self.notes.list(found),
            };
            for node in texts {
                let Value::Text(text) = &node.value else {
                    let what =
                        format!("{key}: found {}; write a text like 'severity=\"critical\"'", node.kind());
                    return Err(self.wrong(node.line, what));
                };
                let parsed =
                    matchers::parse(text).map_err(|why| self.wrong(node.line, format!("{key}: {why}")))?;
                all.extend(parsed);
            }
        }
        Matching::of(&all)
            .map_err(|why| self.wrong(node.line, format!("{why}; write one like \"web-.*\"")))?;
        Ok(all)
    }

    pub fn route(
        &mut self,
        node: &Node,
        parent: Option<&Route>,
        receivers: &BTreeMap<String, usize>,
    ) -> Result<Tree, FileError> {
        const KEYS: [&str; 12] = [
            "receiver",
            "match",
            "match_re",
            "matchers",
            "group_by",
            "group_wait",
            "group_interval",
            "repeat_interval",
            "continue",
            "routes",
            "mute_time_intervals",
            "active_time_intervals",
        ];
        self.notes.known_keys(node, &KEYS, "a route");
        let receiver = self.notes.text(node, "receiver").or_else(|| Some(parent?.receiver.clone()));
        let receiver = receiver
            .ok_or_else(|| self.wrong(node.line, "the first route has no receiver; add receiver: NAME"))?;
        if !receivers.contains_key(&receiver) {
            let what = format!("there is no receiver \"{}\"; add it to receivers", receiver.escape_debug());
            return Err(self.wrong(node.line, what));
        }
        let inherited =
            parent.cloned().unwrap_or_else(|| Route { repeat: Some(REPEAT_MS), ..Route::default() });
        let notes = &mut self.notes;
        let route = Route {
            line: node.line,
            receiver,
            group_by: match node.get("group_by") {
                Some(_) => notes.texts(node, "group_by"),
                None => inherited.group_by,
            },
            group_wait: notes.duration(node, "group_wait").or(inherited.group_wait),
            group_interval: notes.duration(node, "group_interval").or(inherited.group_interval),
            repeat: notes.duration(node, "repeat_interval").or(inherited.repeat),
            // These aren't inherited.
            mute: notes.texts(node, "mute_time_intervals"),
            active: notes.texts(node, "active_time_intervals"),
        };
        let continues = notes.text(node, "continue").is_some_and(|text| is_true(&text));
        // The first route takes all alerts: its matchers are ignored.
        let matchers = if parent.is_some() { self.matchers(node, "")? } else { Vec::new() };
        let index = self.routes.len();
        self.routes.push(route.clone());
        let children = self.notes.items(node, "routes");
        let children = children
            .into_iter()
            .map(|child| self.route(child, Some(&route), receivers))
            .collect::<Result<_, _>>()?;
        Ok(Tree { matchers: matchers.iter().map(Clause::of).collect(), continues, children, index })
    }

    /// Joins neighbours that differ only in their conditions, if there are more than `ROUTES_MAX` routes.
    pub fn merged(&mut self, listed: Vec<Listed>) -> Result<Vec<Listed>, FileError> {
        let count = listed.len();
        if count <= ROUTES_MAX {
            return Ok(listed);
        }
        let mut merged: Vec<Listed> = Vec::new();
        for next in listed {
            if let Some(last) = merged.last_mut()
                && let (Clause::If { holds: first, .. }, Clause::If { holds: second, .. }) =
                    (&last.condition, &next.condition)
                && !last.continues
                && !next.continues
                && self.routes[last.index].is_like(&self.routes[next.index])
                && first.len() + second.len() + 10 < CONDITION_BYTES
            {
                let holds = format!("{first} || {second}");
                last.condition = Clause::If { fails: format!("!({holds})"), holds };
                continue;
            }
            merged.push(next);
        }
        if merged.len() > ROUTES_MAX {
            let what = format!(
                "the tree has {count} routes, and an alerting file at most {ROUTES_MAX}; join routes with the same receiver"
            );
            return Err(self.wrong(self.routes[0].line, what));
        }
        let what = format!("the tree has {count} routes, and an alerting file at most {ROUTES_MAX}");
        let fix = "neighbours with the same receiver became one route, and share their groups";
        self.notes.add(self.routes[0].line, what, fix);
        Ok(merged)
    }

    /// Each inhibition as the lines of its table, without the heading.
    pub fn inhibits(&mut self, root: &Node) -> Result<Vec<(usize, Vec<String>)>, FileError> {
        const KEYS: [&str; 8] = [
            "source_match",
            "source_match_re",
            "source_matchers",
            "target_match",
            "target_match_re",
            "target_matchers",
            "equal",
            "name",
        ];
        let mut inhibits = Vec::new();
        for node in self.notes.items(root, "inhibit_rules") {
            self.notes.known_keys(node, &KEYS, "an inhibition");
            let mut lines = Vec::new();
            for side in ["source", "target"] {
                let matchers = self.matchers(node, &format!("{side}_"))?;
                let condition = match Clause::all(matchers.iter().map(Clause::of)) {
                    Clause::Always => "true".to_owned(),
                    Clause::Never => "false".to_owned(),
                    Clause::If { holds, .. } => holds,
                };
                lines.push((side, condition));
            }
            if let Some((side, _)) = lines.iter().find(|(_, condition)| !is_usable(condition)) {
                let what = format!("this inhibition's {side} can't be translated, or no alert matches it");
                self.notes.add(node.line, what, "write it by hand as [[inhibit]]");
                continue;
            }
            let mut lines: Vec<String> =
                lines.iter().map(|(side, condition)| format!("{side} = {}", quote(condition))).collect();
            let equal = self.notes.texts(node, "equal");
            if equal.len() > COMPARED_LABELS_MAX {
                let what = format!(
                    "this inhibition compares more than {COMPARED_LABELS_MAX} labels and is left out"
                );
                self.notes.add(node.line, what, "compare fewer labels");
                continue;
            }
            if !equal.is_empty() {
                lines.push(format!("equal = {}", list(&equal)));
            }
            if inhibits.len() == ALERTING_PARTS_MAX {
                let what =
                    format!("an alerting file has at most {ALERTING_PARTS_MAX} inhibitions; join some");
                return Err(self.wrong(node.line, what));
            }
            inhibits.push((node.line, lines));
        }
        Ok(inhibits)
    }

    /// The routes that an alerting file can contain and that some alert can reach. Adds notes about the others.
    pub fn usable(&mut self, listed: Vec<Listed>) -> Vec<Listed> {
        let mut usable = Vec::new();
        for route in listed {
            if let Clause::If { holds, .. } = &route.condition
                && !is_usable(holds)
            {
                let (what, fix) = match holds.len() > CONDITION_BYTES {
                    true => ("the condition of this route is too long", "write the route by hand"),
                    false => ("no alert matches this route and those above it", "it is left out"),
                };
                self.notes.add(self.routes[route.index].line, what, fix);
                continue;
            }
            usable.push(route);
        }
        usable
    }
}

/// Whether the condition is short enough for an alerting file, and some alert can match it.
fn is_usable(condition: &str) -> bool {
    condition.len() <= CONDITION_BYTES
        && Condition::compile(condition).is_ok_and(|condition| condition.can_hold())
}
