//! Tests that no field of Alertmanager's configuration is dropped silently: each of them changes the translation or its
//! notes.

use super::*;

/// `FIELD` is replaced by a field.
const GLOBAL: &str = "global: {smtp_smarthost: 'mail.test:587', smtp_from: a@a.test, FIELD}
route: {receiver: r}
receivers:
- name: r
  email_configs: [{to: b@a.test}]
  slack_configs: [{send_resolved: true}, {api_url: 'https://own.test/x'}]
  victorops_configs: [{routing_key: k}, {routing_key: k, api_key: k}]
  opsgenie_configs: [{}, {api_key: k}]
  pagerduty_configs: [{routing_key: k}]
  telegram_configs: [{chat_id: 1}, {chat_id: 2, bot_token: t}]
  webhook_configs: [{url: 'http://hook.test/'}]";
const ROUTE: &str = "route: {receiver: r, routes: [{matchers: [a=b], FIELD}]}
receivers: [{name: r}, {name: s, opsgenie_configs: [{api_key: k}]}]
time_intervals: [{name: t, time_intervals: [{weekdays: [monday]}]}]";
const INTERVAL: &str = "route: {receiver: r, routes: [{matchers: [a=b], mute_time_intervals: [t]}]}
receivers: [{name: r}]
time_intervals: [{name: t, time_intervals: [{FIELD}]}]";
const INHIBIT: &str = "route: {receiver: r}\nreceivers: [{name: r}]\ninhibit_rules: [{FIELD}]";

const GLOBAL_FIELDS: &str = "resolve_timeout: 10m|smtp_hello: h|smtp_auth_username: u|smtp_auth_secret: s|\
    smtp_auth_identity: i|smtp_require_tls: false|smtp_tls_config: {ca_file: f}|\
    smtp_tls_config: {insecure_skip_verify: true}|jira_api_url: x|slack_api_url: 'https://a.test/'|\
    slack_api_url_file: f|victorops_api_key: k|victorops_api_key_file: f|victorops_api_url: 'https://a.test/'|\
    pagerduty_url: 'https://a.test/'|opsgenie_api_key: k|opsgenie_api_key_file: f|rocketchat_token: t|\
    wechat_api_url: x|wechat_api_secret: s|wechat_api_corp_id: c|telegram_api_url: 'https://a.test/'|\
    telegram_bot_token: t|telegram_bot_token_file: f|webex_api_url: x|\
    http_config: {proxy_url: 'http://p.test:1'}|http_config: {tls_config: {insecure_skip_verify: true}}";
const ROUTE_FIELDS: &str = "receiver: s|group_by: [a]|continue: true|match: {x: y}|match_re: {x: y.*}|\
    group_wait: 7s|group_interval: 7m|repeat_interval: 7h|mute_time_intervals: [t]|active_time_intervals: [t]|\
    routes: [{matchers: [c=d], receiver: s}]";
const INTERVAL_FIELDS: &str = "times: [{start_time: '09:00', end_time: '10:00'}]|times: [{start_time: '09:00'}]|\
    weekdays: [monday]|days_of_month: ['1']|months: [may]|years: ['2030']|location: Europe/Berlin|location: Local";
const INHIBIT_FIELDS: &str = "source_match: {a: b}|source_match_re: {a: b.*}|source_matchers: [a=b]|\
    target_match: {a: b}|target_match_re: {a: b.*}|target_matchers: [a=b]|equal: [a]";

/// The fields of integrations that use HTTP.
const HTTP_FIELDS: &str = "basic_auth: {username: u, password: p}|basic_auth: {username: u, password_file: f}|\
    authorization: {credentials: c}|authorization: {credentials_file: f}|bearer_token: t|bearer_token_file: f|\
    oauth2: {client_id: c}|enable_http2: false|proxy_url: 'http://p.test:1'|no_proxy: a.test|\
    proxy_from_environment: false|proxy_connect_header: {a: [b]}|follow_redirects: true|http_headers: {a: {values: [b]}}";
const TLS_FIELDS: &str = "ca_file: f|ca: x|cert_file: f|key_file: f|server_name: s|insecure_skip_verify: true|\
    min_version: TLS13|max_version: TLS12";

/// Integrations with their required fields, and their other fields.
const INTEGRATIONS: [(&str, &str, &str); 9] = [
    ("msteamsv2_configs", "webhook_url: 'https://a.test/x'", "send_resolved: false|title: x|text: x"),
    (
        "discord_configs",
        "webhook_url: 'https://a.test/x'",
        "send_resolved: false|title: x|message: x|content: x|username: x",
    ),
    (
        "telegram_configs",
        "bot_token: t, chat_id: -1001234567890",
        "send_resolved: false|api_url: 'https://a.test/'|message_thread_id: 70000|message: x|parse_mode: HTML|\
         disable_notifications: true",
    ),
    (
        "email_configs",
        "to: a@a.test, from: b@a.test, smarthost: 'mail.test:587'",
        "send_resolved: true|hello: h|auth_username: u|auth_secret: s|auth_identity: i|require_tls: false|\
         force_implicit_tls: true|html: x|text: x|headers: {Subject: x}|threading: {enabled: true}",
    ),
    (
        "slack_configs",
        "api_url: 'https://hooks.test/x'",
        "send_resolved: true|channel: x|icon_emoji: x|icon_url: x|link_names: true|username: x|actions: []|\
         callback_id: x|color: x|fallback: x|fields: []|footer: x|mrkdwn_in: [x]|pretext: x|short_fields: true|\
         text: x|title: x|title_link: x|image_url: x|thumb_url: x",
    ),
    (
        "pagerduty_configs",
        "routing_key: k",
        "send_resolved: false|url: 'https://a.test/'|client: x|client_url: x|description: x|severity: x|source: x|\
         details: {a: b}|images: []|links: []|component: x|group: x|class: x",
    ),
    (
        "opsgenie_configs",
        "api_key: k",
        "send_resolved: false|api_url: 'https://a.test/'|message: x|description: x|source: x|details: {a: b}|\
         responders: [{name: a, type: team}]|responders: [{name: 'a,b', type: teams}]|tags: a|tags: '{{ .x }}'|note: x|\
         priority: P1|update_alerts: true|entity: x|actions: x",
    ),
    (
        "victorops_configs",
        "api_key: k, routing_key: k",
        "send_resolved: false|api_url: 'https://a.test/'|message_type: x|entity_display_name: x|state_message: x|\
         monitoring_tool: x|custom_fields: {a: b}",
    ),
    (
        "webhook_configs",
        "url: 'http://hook.test/'",
        "send_resolved: false|max_alerts: 5|timeout: 9s|timeout: 5m|payload: x",
    ),
];

/// The translation without its comments, which contain lines and files, and the notes.
fn result(yaml: &str) -> (Vec<String>, Vec<String>) {
    let translation = translate("am.yml", Path::new("/etc/am"), yaml, Secrets::Written)
        .unwrap_or_else(|error| panic!("{error}\n{yaml}"));
    crate::alerting::parse("a.toml", &translation.text)
        .unwrap_or_else(|error| panic!("{error}\n{yaml}\n{}", translation.text));
    let lines = translation.text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned);
    (lines.collect(), translation.notes.into_iter().map(|note| note.what).collect())
}

/// The fields that change nothing.
fn dropped(yaml: &str, fields: &str) -> Vec<String> {
    let without = result(&yaml.replace("FIELD", ""));
    let is_dropped = |field: &&str| result(&yaml.replace("FIELD", field)) == without;
    let place = yaml.lines().find(|line| line.contains("FIELD")).unwrap_or_default();
    fields.split('|').map(str::trim).filter(is_dropped).map(|field| place.replace("FIELD", field)).collect()
}

#[test]
fn no_field_is_dropped_silently() {
    let mut all = Vec::new();
    for (yaml, fields) in [
        (GLOBAL, GLOBAL_FIELDS),
        (ROUTE, ROUTE_FIELDS),
        (INTERVAL, INTERVAL_FIELDS),
        (INHIBIT, INHIBIT_FIELDS),
    ] {
        all.extend(dropped(yaml, fields));
    }
    for (key, needed, fields) in INTEGRATIONS {
        let yaml = |field: &str| {
            format!("route: {{receiver: r}}\nreceivers: [{{name: r, {key}: [{{{needed}, {field}}}]}}]")
        };
        all.extend(dropped(&yaml("FIELD"), fields));
        if key == "email_configs" {
            all.extend(dropped(&yaml("tls_config: {FIELD}"), TLS_FIELDS));
        } else {
            all.extend(dropped(&yaml("http_config: {FIELD}"), HTTP_FIELDS));
            all.extend(dropped(&yaml("http_config: {tls_config: {FIELD}}"), TLS_FIELDS));
        }
    }
    assert_eq!(all, [""; 0]);
}

#[test]
fn defaults_that_change_what_people_get_are_kept_or_noted() {
    let (lines, notes) = result(
        "route: {receiver: r}\nreceivers: [{name: r, email_configs: [{to: a@a.test, from: b@a.test, smarthost: 'm.test:25'}]}]",
    );
    assert!(lines.contains(&"repeat = \"4h\"".to_owned()), "{lines:?}");
    assert_eq!(notes.len(), 1, "{notes:?}");
    assert!(notes[0].starts_with("send_resolved is false"), "{notes:?}");
}

#[test]
fn unused_receiver_has_only_one_note() {
    let (lines, notes) = result(
        "route: {receiver: r}\nreceivers:\n- name: r\n- name: lost\n  telegram_configs: [{chat_id: 1}]\n  \
         slack_configs: [{channel: x}]",
    );
    assert_eq!(notes, ["receiver lost is left out: it gets no alert"]);
    assert!(!lines.iter().any(|line| line.contains("lost")), "{lines:?}");
}

#[test]
fn connection_settings_are_translated_or_noted() {
    let (lines, notes) = result(
        "global: {http_config: {basic_auth: {username: u, password: p}}}\nroute: {receiver: r}\nreceivers:\n- name: r\n  \
         webhook_configs:\n  - url: 'https://a.test/'\n  - url: 'https://b.test/'\n    http_config: {tls_config: \
         {insecure_skip_verify: true, ca_file: ca.pem}}",
    );
    let headers = lines.iter().filter(|line| line.starts_with("headers = "));
    assert_eq!(headers.count(), 1, "an http_config of its own replaces the global one: {lines:?}");
    assert!(lines.contains(&"ca = \"/etc/am/ca.pem\"".to_owned()), "{lines:?}");
    assert!(
        notes.contains(
            &"webhook_configs, http_config, tls_config: insecure_skip_verify isn't imported".to_owned()
        ),
        "{notes:?}"
    );
}
