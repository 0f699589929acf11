//! Tests of translations: they are read back, and their routing is compared with a model of Alertmanager's.

use super::*;
use crate::{
    alerting,
    alerting::{
        findings::{Host, findings},
        matchers,
    },
};
use cluster_core::{
    alerting::{Condition, Facts, Matching},
    ledger::{Alert, AlertingConfig, MatchOp, Matcher, SecretRef, Setting, Severity},
    time::WallTime,
};
use proptest::prelude::*;
use std::{collections::BTreeMap, rc::Rc};

fn translated(yaml: &str) -> (AlertingConfig, Translation) {
    let translation = translate("am.yml", Path::new("/etc/am"), yaml, Secrets::Written)
        .unwrap_or_else(|error| panic!("{error}\n{yaml}"));
    let document = crate::document::Document::parse("a.toml", &translation.text).unwrap();
    let config = alerting::read(&document).unwrap_or_else(|error| panic!("{error}\n{}", translation.text));
    (config, translation)
}

fn alert(labels: &[(&str, &str)]) -> Alert {
    let mut labels: BTreeMap<String, String> = labels
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(k, v)| (k.to_string(), v.to_string()))
        .collect();
    let name = labels.remove("alertname").unwrap_or_default();
    let severity = match labels.get("severity").map(String::as_str) {
        Some("critical") => Severity::Critical,
        Some("info") => Severity::Info,
        _ => Severity::Warning,
    };
    if labels.get("severity").is_some_and(|text| text == severity.name()) {
        labels.remove("severity");
    }
    Alert {
        name,
        severity,
        dedup_key: String::new(),
        failure: None,
        labels,
        summary: "".into(),
        resolution: "".into(),
        description: "".into(),
        starts_at: WallTime(0),
        ends_at: None,
        notifications: Vec::new(),
        valid_until: None,
        posted_began_at: None,
        posted_runbook: None,
        has_own_incident_key: false,
        posted_ended_at: None,
    }
}

/// The channels of the routes that match the alert, as the leader selects them.
fn notified_channels(config: &AlertingConfig, alert: &Alert) -> Vec<String> {
    let facts = Facts::of(alert);
    let mut notified_channels = Vec::new();
    for route in &config.routes {
        let condition = route.condition.as_deref().map(|text| Condition::compile(text).unwrap());
        if condition.is_none_or(|condition| condition.holds(&facts).unwrap()) {
            notified_channels.extend(route.channels.clone());
            if !route.go_on {
                break;
            }
        }
    }
    notified_channels.sort();
    notified_channels.dedup();
    notified_channels
}

/// A route of Alertmanager. The name of its receiver is its place in the tree.
#[derive(Clone, Debug)]
struct Model {
    matchers: Vec<Matcher>,
    continues: bool,
    children: Vec<Rc<Model>>,
    syntax: usize,
}

impl Model {
    /// The receivers by Alertmanager's rules: the deepest matching routes, whose later siblings are tried only after
    /// `continue`.
    fn receivers(&self, alert: &Alert, place: &str, is_root: bool) -> Vec<String> {
        if !is_root && !Matching::of(&self.matchers).unwrap().takes(alert) {
            return Vec::new();
        }
        let mut all = Vec::new();
        for (i, child) in self.children.iter().enumerate() {
            let found = child.receivers(alert, &format!("{place}-{i}"), false);
            let matched = !found.is_empty();
            all.extend(found);
            if matched && !child.continues {
                break;
            }
        }
        if all.is_empty() { vec![place.to_owned()] } else { all }
    }

    fn yaml(&self, place: &str, indent: usize, receivers: &mut Vec<String>) -> String {
        receivers.push(place.to_owned());
        let pad = " ".repeat(indent);
        let mut out = format!("{pad}receiver: {place}\n{pad}continue: {}\n", self.continues);
        let is_plain = self.matchers.iter().all(|m| m.op == MatchOp::Equal);
        let mut labels: Vec<&str> = self.matchers.iter().map(|m| m.label.as_str()).collect();
        labels.sort_unstable();
        labels.dedup();
        if !self.matchers.is_empty() && is_plain && labels.len() == self.matchers.len() && self.syntax == 0 {
            out.push_str(&format!("{pad}match:\n"));
            for matcher in &self.matchers {
                out.push_str(&format!("{pad}  {}: '{}'\n", matcher.label, matcher.value));
            }
        } else if !self.matchers.is_empty() {
            let matchers: Vec<String> = self.matchers.iter().map(matchers::show).collect();
            match self.syntax {
                1 => out.push_str(&format!("{pad}matchers: ['{{{}}}']\n", matchers.join(","))),
                _ => {
                    out.push_str(&format!("{pad}matchers:\n"));
                    out.extend(matchers.iter().map(|matcher| format!("{pad}- '{matcher}'\n")));
                }
            }
        }
        if !self.children.is_empty() {
            out.push_str(&format!("{pad}routes:\n"));
            for (i, child) in self.children.iter().enumerate() {
                let child = child.yaml(&format!("{place}-{i}"), indent + 2, receivers);
                out.push_str(&format!("{pad}- {}", &child[indent + 2..]));
            }
        }
        out
    }
}

fn matcher() -> impl Strategy<Value = Matcher> {
    let op =
        prop::sample::select(vec![MatchOp::Equal, MatchOp::NotEqual, MatchOp::Matches, MatchOp::MatchesNot]);
    let label = prop::sample::select(vec!["alertname", "severity", "team", "a b"]);
    let value =
        prop::sample::select(vec!["x", "y", "critical", "", "x|y", ".+", ".*", "x.*", "(critical|y)"]);
    (label, op, value).prop_map(|(label, op, value)| Matcher { label: label.into(), op, value: value.into() })
}

fn tree() -> impl Strategy<Value = Rc<Model>> {
    let route = |children| {
        (prop::collection::vec(matcher(), 0..3), prop::bool::weighted(0.3), children, 0..3_usize).prop_map(
            |(matchers, continues, children, syntax)| {
                Rc::new(Model { matchers, continues, children, syntax })
            },
        )
    };
    let leaf = route(Just(Vec::new()).boxed());
    leaf.prop_recursive(3, 14, 4, move |inner| route(prop::collection::vec(inner, 0..4).boxed()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn the_same_receivers_get_each_alert(root in tree()) {
        let mut receivers = Vec::new();
        let mut yaml = format!("route:\n{}receivers:\n", root.yaml("r", 2, &mut receivers));
        for name in &receivers {
            yaml.push_str(&format!("- name: {name}\n  webhook_configs: [{{url: 'http://127.0.0.1/{name}'}}]\n"));
        }
        let (config, translation) = translated(&yaml);
        for name in ["x", "y", "critical"] {
            for severity in ["critical", "x", "y", ""] {
                for (team, other) in [("x", ""), ("", "x"), ("y", "critical"), ("", "")] {
                    let alert = alert(&[("alertname", name), ("severity", severity), ("team", team), ("a b", other)]);
                    // Conditions match the severity as it was posted, and also the one that it stands for, as in
                    // silences.
                    let mut expected = root.receivers(&alert, "r", true);
                    expected.sort();
                    expected.dedup();
                    prop_assert_eq!(notified_channels(&config, &alert), expected, "{:?}\n{}\n{}", alert, yaml, translation.text);
                }
            }
        }
    }
}

const SAMPLE: &str = include_str!("../../../../tests/tests/peers/alertmanager-import.yml");

#[test]
fn a_whole_configuration_is_translated() {
    let (config, translation) = translated(&SAMPLE.replace("@RECORDER@", "127.0.0.1:9"));
    let notes: Vec<&str> = translation.notes.iter().map(|note| note.what.as_str()).collect();
    assert_eq!(notes, ["webhooks get Holdfast's own JSON, not Alertmanager's: ops, database"]);
    let variable = |_: &str| None;
    let found = findings(
        "a.toml",
        &translation.text,
        &Host { now: WallTime(1_769_860_800_000), variable: &variable },
    );
    assert_eq!(found, [], "{}", translation.text);
    assert_eq!(config.routes.len(), 10, "{}", translation.text);
    assert_eq!(notified_channels(&config, &alert(&[("alertname", "Watchdog")])), [""; 0]);
}

fn notes(yaml: &str) -> Vec<String> {
    let (_, translation) = translated(yaml);
    translation.notes.into_iter().map(|note| format!("{}: {}; {}", note.line, note.what, note.fix)).collect()
}

#[test]
fn receivers_of_each_type_become_channels() {
    let yaml = r#"
global:
  smtp_smarthost: mail.example.org:587
  smtp_from: am@example.org
  smtp_auth_username: am
  smtp_auth_password_file: secrets/mail
  slack_api_url: https://hooks.slack.test/services/T/B/x
  opsgenie_api_key: og
  victorops_api_key: vo
route: {receiver: all, group_by: [...], group_wait: 1m30s, repeat_interval: 1w}
receivers:
- name: all
  email_configs: [{to: 'a@example.org, Ops <b@example.org>'}, {to: c@example.org, smarthost: 'relay:465', from: x@example.org}]
  slack_configs: [{channel: '#ops'}]
  pagerduty_configs: [{routing_key_file: /run/pd}]
  opsgenie_configs: [{responders: [{name: sre, type: team}, {username: a@example.org, type: user}], tags: 'a, b'}]
  victorops_configs: [{routing_key: sre}]
  webhook_configs: [{url: 'http://hook.test/x', http_config: {basic_auth: {username: u, password: p}}}]
  pushover_configs: [{user_key: k}]
  telegram_configs: [{chat_id: -100, bot_token_file: /run/tg}]
  discord_configs: [{webhook_url: 'https://discord.test/x'}]
  msteamsv2_configs: [{webhook_url_file: /run/teams}]
"#;
    let (config, translation) = translated(yaml);
    let names: Vec<&str> = config.channels.keys().map(String::as_str).collect();
    assert_eq!(
        names,
        [
            "all-discord",
            "all-mail",
            "all-mail-2",
            "all-opsgenie",
            "all-pager",
            "all-pushover",
            "all-slack",
            "all-teams",
            "all-telegram",
            "all-victorops",
            "all-webhook"
        ]
    );
    let setting = |channel: &str, key: &str| config.channels[channel].settings.get(key).cloned();
    let text = |text: &str| Some(Setting::Text(text.into()));
    let texts = |texts: &[&str]| Some(Setting::Texts(texts.iter().map(|t| t.to_string()).collect()));
    let secret = |secret| Some(Setting::Secret(secret));
    assert_eq!(setting("all-mail", "host"), text("mail.example.org"));
    assert_eq!(setting("all-mail", "password"), secret(SecretRef::File("/etc/am/secrets/mail".into())));
    assert_eq!(setting("all-mail", "to"), texts(&["a@example.org", "Ops <b@example.org>"]));
    assert_eq!(setting("all-mail-2", "tls"), text("implicit"));
    assert_eq!(setting("all-pager", "routing_key"), secret(SecretRef::File("/run/pd".into())));
    assert_eq!(setting("all-opsgenie", "responders"), texts(&["sre", "user:a@example.org"]));
    let login = [("Authorization".to_owned(), "Basic dTpw".to_owned())].into();
    assert_eq!(setting("all-webhook", "headers"), Some(Setting::Pairs(login)));
    assert_eq!(setting("all-telegram", "chat_id"), text("-100"));
    assert_eq!(setting("all-teams", "url"), secret(SecretRef::File("/run/teams".into())));
    assert_eq!(config.channels["all-discord"].kind, "discord");
    assert_eq!(config.channels["all-pushover"].kind, "console");
    let route = &config.routes[0];
    assert_eq!(route.group_by.as_deref(), Some(&["...".to_owned()][..]));
    assert_eq!((route.group_wait_ms, route.repeat_ms), (Some(90_000), Some(604_800_000)));
    let notes = notes(yaml);
    for (i, start) in [
        "13: send_resolved is false, but these channels are notified anyway when an alert is resolved: all-mail, \
         all-mail-2, all-slack;",
        "14: slack_configs: channel isn't imported",
        "18: webhooks get Holdfast's own JSON, not Alertmanager's: all-webhook;",
        "19: pushover_configs has no counterpart",
    ]
    .into_iter()
    .enumerate()
    {
        assert!(notes[i].starts_with(start), "{notes:?}");
    }
    assert_eq!(notes.len(), 4, "{notes:?}\n{}", translation.text);
}

#[test]
fn secrets_are_left_out_of_what_is_shown() {
    let yaml = "route: {receiver: a}\nreceivers:\n- name: a\n  pagerduty_configs: [{routing_key: s3cretkey}]\n  \
                webhook_configs: [{url: 'https://u:s3cret@hook.test/x'}, {url: 'https://hook.test/oncall'}]\n  \
                slack_configs: [{api_url: 'https://hooks.test/s3cret'}]\n";
    let translation = translate("am.yml", Path::new("/etc"), yaml, Secrets::LeftOut).unwrap();
    assert!(!format!("{translation:?}").contains("s3cret"), "{translation:?}");
    assert!(translation.text.contains("{ file = \"/etc/holdfast/secrets/a-pager-routing-key\" }"));
    assert!(translation.text.contains("url = \"https://hook.test/oncall\""));
    let hidden = translation.notes.iter().filter(|note| note.what.contains("isn't shown"));
    assert_eq!(hidden.count(), 3, "{translation:?}");
}

#[test]
fn intervals_become_schedules() {
    let (config, translation) = translated(
        r#"
route:
  receiver: a
  routes:
  - matchers: [team="x"]
    active_time_intervals: [office]
  - matchers: [team="y"]
    active_time_intervals: [office]
    mute_time_intervals: [holidays]
receivers: [{name: a, victorops_configs: [{api_key: k, routing_key: sre}]}]
time_intervals:
- name: office
  time_intervals:
  - weekdays: ['monday:friday', sunday]
    times: [{start_time: '09:00', end_time: '12:00'}, {start_time: '13:00', end_time: '24:00'}]
    location: Europe/Berlin
- name: holidays
  time_intervals:
  - {months: ['december'], days_of_month: ['24:-1'], years: ['2026:2030']}
  - {months: ['1'], days_of_month: [1]}
"#,
    );
    assert_eq!(translation.notes, []);
    let schedule = |i: usize| config.routes[i].schedule.as_deref();
    assert_eq!((schedule(0), schedule(1), schedule(2)), (Some("office"), Some("office-not-holidays"), None));
    let office = &config.schedules["office"];
    assert_eq!(
        (office.days.len(), office.from_minute, office.more_hours.as_slice()),
        (6, 540, &[(780, 1_440)][..])
    );
    let both = &config.schedules["office-not-holidays"];
    assert_eq!((both.any_of.as_slice(), both.except.len()), (&["office".to_owned()][..], 2));
    assert_eq!(config.schedules["holidays-1"].days_of_month, [(24, -1)]);
}

#[test]
fn inhibitions_are_translated_in_each_syntax() {
    let (config, _) = translated(
        "route: {receiver: a}\nreceivers: [{name: a}]\ninhibit_rules:\n- source_match: {severity: critical}\n  \
         target_match_re: {severity: 'warning|info'}\n  equal: [alertname, instance]\n",
    );
    let inhibit = &config.inhibits[0];
    assert_eq!(inhibit.source, "labels.severity == 'critical'");
    assert_eq!(inhibit.target, "labels.severity in ['warning', 'info']");
    assert_eq!(inhibit.equal, ["alertname", "instance"]);
    assert_eq!(config.routes[0].channels, [""; 0], "a receiver without integrations tells nobody");
}

#[test]
fn invalid_configurations_are_refused_with_their_line() {
    for (yaml, part) in [
        ("a: 1", "am.yml:1: there is no route"),
        ("route: {receiver: x}", "am.yml:1: there is no receiver \"x\""),
        ("receivers: [{name: a}]\nroute:\n  group_by: [a]", "am.yml:3: the first route has no receiver"),
        (
            "receivers: [{name: a}]\nroute:\n  receiver: a\n  routes:\n  - matchers: [x]",
            "am.yml:5: matchers: character 2: after the name x",
        ),
        (
            "receivers: [{name: a}]\nroute:\n  receiver: a\n  routes:\n  - match_re: {x: '('}",
            "am.yml:5: \"(\" isn't a regular expression",
        ),
        ("route: [", "the file must be YAML"),
    ] {
        let error = translate("am.yml", Path::new("/"), yaml, Secrets::Written).unwrap_err().to_string();
        assert!(error.contains(part), "{yaml}: {error}");
    }
}

#[test]
fn reading_ends_at_the_first_surplus_inhibition() {
    let with = |count| {
        let rules = "- {source_match: {a: b}, target_match: {c: d}}\n".repeat(count);
        format!("receivers: [{{name: a}}]\nroute: {{receiver: a}}\ninhibit_rules:\n{rules}")
    };
    let most = translate("am.yml", Path::new("/"), &with(64), Secrets::Written).unwrap();
    assert_eq!(most.text.matches("[[inhibit]]").count(), 64);
    let yaml = format!("{}- source_match_re: {{a: '('}}\n", with(65));
    let error = translate("am.yml", Path::new("/"), &yaml, Secrets::Written).unwrap_err().to_string();
    assert!(error.contains("am.yml:68: an alerting file has at most 64 inhibitions"), "{error}");
}

#[test]
fn many_routes_become_fewer() {
    let mut yaml = "receivers: [{name: a}, {name: b}]\nroute:\n  receiver: a\n  routes:\n".to_owned();
    for i in 0..100 {
        yaml.push_str(&format!("  - {{receiver: b, matchers: ['team=\"{i}\"']}}\n"));
    }
    let (config, translation) = translated(&yaml);
    assert!(config.routes.len() <= 64);
    assert!(translation.notes[0].what.contains("101 routes"), "{:?}", translation.notes);
}

#[test]
fn integrations_with_the_same_target_become_one_channel() {
    let yaml = "route: {receiver: a}\nreceivers:\n- name: a\n  slack_configs:\n  - {api_url: 'https://hooks.test/x', \
                channel: '#a'}\n  - {api_url: 'https://hooks.test/x', channel: '#b'}\n  \
                - {api_url: 'https://hooks.test/y'}\n";
    for secrets in [Secrets::LeftOut, Secrets::Written] {
        let translation = translate("am.yml", Path::new("/etc"), yaml, secrets).unwrap();
        assert_eq!(translation.text.matches("type = \"slack\"").count(), 2, "{}", translation.text);
        assert!(translation.notes.iter().any(|note| note.line == 6 && note.what.contains("same target")));
    }
}
