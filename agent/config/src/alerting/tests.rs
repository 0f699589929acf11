//! Tests of the alerting file's channels and of its example, and the message of each error.

use super::*;
use crate::alerting::message::from_wire;
use cluster_core::ledger::{Route, SecretRef, Setting};
use holdfast_notify::{channel::TYPES, channel_type::TIMEOUT_MS};
use std::collections::BTreeSet;

pub(super) fn complaint(text: &str) -> String {
    let error_text = parse("a.toml", text).unwrap_err().to_string();
    assert!(!error_text.contains('\n'), "{error_text}");
    error_text
}

/// The example that operators are given.
const EXAMPLE: &str = include_str!("../../../../deploy/examples/alerts-all.toml");

#[test]
fn channels_and_catch_all_routes_are_read() {
    let applied = parse(
        "a.toml",
        r#"
        [channel.oncall]
        type = "webhook"
        url = "http://127.0.0.1:9000/hook"
        secret = { file = "/etc/holdfast/secrets/hook" }
        headers = { X-Team = "ops" }
        timeout = "2s"
        [channel.inline]
        type = "webhook"
        url = "https://example.org"
        secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
        [channel.screen]
        type = "console"
        [channel.log]
        type = "file"
        path = "/var/log/alerts"
        language = "zh"
        template = "{{ title }}"
        [[route]]
        channels = ["oncall", "screen"]
        [[route]]
        channels = ["log"]
        "#,
    )
    .unwrap();
    let applied = from_wire(applied).unwrap();
    let channel = |name: &str| &applied.channels[name];
    assert_eq!(applied.channels.len(), 4);
    assert_eq!((channel("oncall").timeout_ms, channel("inline").timeout_ms), (2_000, TIMEOUT_MS));
    let file = SecretRef::File("/etc/holdfast/secrets/hook".into());
    assert_eq!(channel("oncall").settings["secret"], Setting::Secret(file));
    assert_eq!(channel("log").language.as_deref(), Some("zh"));
    assert_eq!(channel("log").template.as_deref(), Some("{{ title }}"));
    let to = |channels: &[&str]| Route::to(channels.iter().map(|c| (*c).to_owned()).collect());
    assert_eq!(applied.routes, [to(&["oncall", "screen"]), to(&["log"])]);
    assert_eq!(
        applied,
        AlertingConfig {
            channels: applied.channels.clone(),
            routes: applied.routes.clone(),
            ..AlertingConfig::default()
        }
    );
}

#[test]
fn the_example_has_every_type_and_every_setting() {
    let applied = parse("alerts-all.toml", EXAMPLE).unwrap();
    for spec in TYPES {
        let of_type = applied.channels.iter().filter(|channel| channel.r#type == spec.name);
        let mut keys: Vec<&String> = of_type.flat_map(|channel| channel.settings.keys()).collect();
        keys.sort_unstable();
        keys.dedup();
        let mut fields: Vec<&str> = spec.all_fields().map(|field| field.name).collect();
        fields.sort_unstable();
        assert_eq!(keys, fields, "{}", spec.name);
        assert!(applied.channels.iter().any(|channel| channel.r#type == spec.name), "{}", spec.name);
    }
}

#[test]
fn a_channel_has_its_own_time_zone_or_that_of_the_file() {
    let channels =
        "[channel.a]\ntype = \"console\"\n[channel.b]\ntype = \"console\"\ntimezone = \"Europe/Berlin\"\n";
    let zones = |file: &str| -> Result<Vec<Option<Setting>>, String> {
        let request = parse("a.toml", file).map_err(|error| error.to_string())?;
        let channels = from_wire(request).unwrap().channels;
        Ok(channels.values().map(|channel| channel.settings.get("timezone").cloned()).collect())
    };
    let zone = |name: &str| Some(Setting::Text(name.to_owned()));
    assert_eq!(zones(channels), Ok(vec![None, zone("Europe/Berlin")]));
    let both = format!("timezone = \"Asia/Shanghai\"\n{channels}");
    assert_eq!(zones(&both), Ok(vec![zone("Asia/Shanghai"), zone("Europe/Berlin")]));
    for (right, place) in [("Asia/Shanghai", "a.toml:1"), ("Europe/Berlin", "a.toml:6")] {
        let why = zones(&both.replace(right, "Asia/Beijing")).unwrap_err();
        assert!(why.contains(place) && why.contains("there is no time zone \"Asia/Beijing\""), "{why}");
    }
}

#[test]
fn a_telegram_chat_may_be_written_as_a_number() {
    let file = |id: &str| {
        parse("a.toml", &format!("[channel.a]\ntype = \"telegram\"\nbot_token = \"t\"\nchat_id = {id}"))
    };
    assert_eq!(file("-1001234567890").unwrap(), file("\"-1001234567890\"").unwrap());
    assert!(file("\"ops\"").unwrap_err().to_string().contains("the chat's number"));
}

#[test]
fn the_example_has_every_key_of_every_other_part() {
    let file: toml::Table = EXAMPLE.parse().unwrap();
    let items = |key: &str| match &file[key] {
        toml::Value::Array(items) => items.clone(),
        toml::Value::Table(named) => named.values().cloned().collect(),
        other => panic!("{other:?}"),
    };
    let keys = |items: &[toml::Value]| -> BTreeSet<String> {
        items.iter().flat_map(|item| item.as_table().unwrap().keys().cloned()).collect()
    };
    let known = |keys: &[&str]| -> BTreeSet<String> { keys.iter().map(|key| (*key).to_owned()).collect() };
    assert_eq!(keys(&[toml::Value::Table(file.clone())]), known(&KEYS));
    assert!(keys(&items("channel")).is_superset(&known(&channel::COMMON)));
    assert_eq!(keys(&items("route")), known(&route::KEYS));
    let escalations =
        items("route").iter().filter_map(|r| r.get("escalate")?.as_array().cloned()).collect::<Vec<_>>();
    assert_eq!(keys(&escalations.concat()), known(&route::ESCALATION_KEYS));
    assert_eq!(keys(&items("inhibit")), known(&route::INHIBIT_KEYS));
    assert_eq!(keys(&items("schedule")), known(&schedule::KEYS));
    assert_eq!(keys(&items("maintenance")), known(&schedule::MAINTENANCE_KEYS));
    assert_eq!(keys(&items("rule")), known(&rule::KEYS));
    assert_eq!(keys(&[file["watchdog"].clone()]), known(&watchdog::KEYS));
}

#[test]
fn each_error_has_a_message() {
    let types = TYPES.iter().map(|known| known.name).collect::<Vec<_>>().join(", ");
    let no_type =
        format!("a.toml:1: [channel.a] has no type; add type = \"webhook\", or another of: {types}");
    for (text, sentence) in [
        ("[channel.a]\n", no_type.as_str()),
        (
            "[channel.a]\ntype = \"webhok\"",
            "a.toml:2: channel.a.type: \"webhok\" isn't known; did you mean \"webhook\"?",
        ),
        ("[channel.a]\ntype = \"webhook\"", "a.toml:1: [channel.a] has no url; add url = \"https://…\""),
        (
            "[channel.a]\ntype = \"webhook\"\nurl = \"ftp://x\"",
            "a.toml:3: channel.a.url: it isn't a URL; write one like \"https://example.org/hook\"",
        ),
        (
            "[channel.a]\ntype = \"webhook\"\nurl = \"http://x\"\nsecret = \"hunter2\"",
            "a.toml:4: channel.a.secret: it isn't \"whsec_\" followed by base64; copy the receiver's signing secret unchanged",
        ),
        (
            "[channel.a]\ntype = \"webhook\"\nurl = \"http://x\"\nsecret = \"whsec_***\"",
            "a.toml:4: channel.a.secret: it isn't \"whsec_\" followed by base64; copy the receiver's signing secret unchanged",
        ),
        (
            "[channel.a]\ntype = \"webhook\"\nurl = \"http://x\"\nsecret = {}",
            "a.toml:4: channel.a.secret: write { file = \"/path\" } or { env = \"NAME\" }, but not both",
        ),
        (
            "[channel.a]\ntype = \"file\"",
            "a.toml:1: channel.a.path: give the file's path, beginning with \"/\"",
        ),
        ("[[route]]\n", "a.toml:1: [route] has no channels; add channels = [\"NAME\"]"),
        (
            "[channel.oncall]\ntype = \"console\"\n[[route]]\nchannels = [\"onccall\"]",
            "a.toml:4: route.channels: there is no channel \"onccall\" in this file; did you mean \"oncall\"?",
        ),
        ("[chanel.a]", "a.toml:1: unknown key chanel; did you mean channel?"),
    ] {
        assert_eq!(complaint(text), sentence);
    }
}

#[test]
fn invalid_settings_of_channels_are_refused() {
    const MAIL: &str = "[channel.a]\ntype = \"smtp\"\nhost = \"m\"\nfrom = \"a@example.org\"\n";
    let mail = |rest: &str| format!("{MAIL}{rest}");
    for (text, sentence) in [
        (
            "[channel.a]\ntype = \"dingtalk\"\nurl = \"https://x\"\nat_mobile = [\"1\"]".to_owned(),
            "a.toml:4: unknown key channel.a.at_mobile; did you mean channel.a.at_mobiles?",
        ),
        (
            "[channel.a]\ntype = \"wecom\"\nurl = \"https://x\"\nsecret = \"x\"".to_owned(),
            "a.toml:4: unknown key channel.a.secret; known here: type, timeout, language, timezone, template, rate_limit, failover, url, proxy",
        ),
        (
            "[channel.a]\ntype = \"slack\"".to_owned(),
            "a.toml:1: [channel.a] has no url; add url = \"https://…\"",
        ),
        (
            "[channel.a]\ntype = \"pagerduty\"".to_owned(),
            "a.toml:1: [channel.a] has no routing_key; add routing_key = { file = \"/…\" }",
        ),
        (
            "[channel.a]\ntype = \"slack\"\nurl = \"hunter2\"".to_owned(),
            "a.toml:3: channel.a.url: it isn't a URL; write one like \"https://example.org/hook\"",
        ),
        (mail(""), "a.toml:1: [channel.a] has no to; add to = [\"ops@example.org\"]"),
        (
            mail("to = \"x\""),
            "a.toml:5: channel.a.to: found string; write a list of texts, like [\"a\", \"b\"]",
        ),
        (mail("to = []"), "a.toml:1: [channel.a] can't be used: `to` must have 1 to 100 addresses, not 0"),
        (mail("to = [\"nobody\"]"), "a.toml:1: [channel.a] can't be used: \"nobody\" isn't a mail address"),
        (
            mail("to = [\"b@example.org\"]\nport = 70000"),
            "a.toml:6: channel.a.port: 70000 is out of range; use 1 to 65535",
        ),
        (
            mail("to = [\"b@example.org\"]\ntls = \"ssl\""),
            "a.toml:6: channel.a.tls: \"ssl\" isn't known; write \"starttls\" or \"implicit\" or \"none\"",
        ),
        (
            mail("to = [\"b@example.org\"]\npassword = { file = \"/p\" }"),
            "a.toml:1: [channel.a] can't be used: an smtp channel has both `username` and `password`, or neither",
        ),
        (
            "[channel.a]\ntype = \"console\"\nlanguage = \"fr\"".to_owned(),
            "a.toml:3: channel.a.language: \"fr\" isn't known; write \"en\" or \"zh\"",
        ),
        (
            "[channel.a]\ntype = \"opsgenie\"\napi_key = \"\"".to_owned(),
            "a.toml:3: channel.a.api_key: it is empty; write a value or remove it",
        ),
        (
            "[channel.a]\ntype = \"console\"\ntemplate = \" \"".to_owned(),
            "a.toml:3: channel.a.template: it is empty; write a value or remove it",
        ),
        (
            "[channel.a]\ntype = \"alertmanager\"\nurl = \"http://x\"\nusername = \"a\"".to_owned(),
            "a.toml:1: [channel.a] can't be used: an alertmanager channel has both `username` and `password`, or neither",
        ),
        (
            "[channel.a]\ntype = \"exec\"\ncommand = [\"\"]".to_owned(),
            "a.toml:1: [channel.a] can't be used: the channel's command is empty",
        ),
        (
            "[channel.a]\ntype = \"exec\"\ncommand = []".to_owned(),
            "a.toml:1: [channel.a] can't be used: the channel's command is empty",
        ),
        (
            "[channel.a]\ntype = \"webhook\"\nurl = \"http://x\"\nheaders = { \"a b\" = \"c\" }".to_owned(),
            "a.toml:4: channel.a.headers: \"a b\" can't be a header; names are like X-Team",
        ),
    ] {
        assert_eq!(complaint(&text), sentence);
    }
}

#[test]
fn invalid_templates_and_numbers_are_refused() {
    let error_text = complaint("[channel.a]\ntype = \"console\"\ntemplate = \"{{ title\"");
    assert!(error_text.starts_with("a.toml:3: channel.a.template: line 1 "), "{error_text}");
    let sms = |rest: &str| {
        complaint(&format!(
            "[channel.a]\ntype = \"tencent_sms\"\nsecret_id = \"i\"\nsecret_key = {{ env = \"K\" }}\napp_id = \"1\"\n\
             sign_name = \"s\"\ntemplate_id = \"2\"\n{rest}"
        ))
    };
    let numbered = sms("to = [\"+8613800000000\"]\ntemplate_params = { name = \"x\" }");
    assert!(numbered.contains("are numbered as in its template"), "{numbered}");
    let broken = sms("to = [\"+8613800000000\"]\ntemplate_params = { 1 = \"{{ title\" }");
    assert!(broken.contains("template can't be used"), "{broken}");
    assert!(sms("to = [\"ops\"]").contains("isn't a telephone number"));
}

#[test]
fn unknown_names_in_conditions_are_refused() {
    for text in ["alertname == 'A' && labels.env == 'b'", "labels.env == 'b' && instance == 'c'"] {
        let why = super::condition::check_condition(text).unwrap_err().to_string();
        assert!(why.contains("isn't known"), "{text}: {why}");
    }
    for text in
        ["labels.env == 'b' && alert == 'A'", "['a', 'b'].exists(x, x == labels.env)", "has(labels.a)"]
    {
        super::condition::check_condition(text).unwrap();
    }
}
