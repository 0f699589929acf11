//! Translates each type of Alertmanager's integrations into the settings of a channel.
//!
//! `receivers` writes channels as text, and `http` translates the settings of HTTP and TLS.

use super::{
    http::{self, Connection, text},
    notes::{Notes, is_true},
    yaml::{Node, Value},
};
use crate::{alerting::TIMEOUT_MS, duration};
use cluster_core::any_error::{AnyError, Context as _, bail, format_err};
use std::{collections::BTreeMap, path::Path};

#[derive(Clone, Debug)]
pub enum Setting {
    Text(String),
    Texts(Vec<String>),
    Number(u32),
    Pairs(BTreeMap<String, String>),
    Secret(ImportedSecret),
    /// A URL that isn't a secret setting of the channel, but may contain a token.
    Address(String),
}

#[derive(Clone, Debug)]
pub enum ImportedSecret {
    Written(String),
    File(String),
}

pub type Settings = Vec<(&'static str, Setting)>;

/// A type of integration, and the channel type that replaces it.
pub struct Kind {
    pub key: &'static str,
    /// The channel type.
    pub channel: &'static str,
    /// The end of a channel's name if its receiver has several channels.
    pub suffix: &'static str,
    /// The keys that `read` translates or adds notes about.
    pub known: &'static [&'static str],
    pub read: fn(&Config<'_>, &mut Notes) -> Result<Settings, AnyError>,
    /// The advice in notes about all other keys.
    pub others: &'static str,
    pub connection: Connection,
    /// The default of `send_resolved` in Alertmanager.
    pub sends_resolved: bool,
}

const WORDS: &str = "Holdfast has its own texts; `template` of the channel changes them";

pub const KINDS: [Kind; 9] = [
    Kind {
        key: "email_configs",
        channel: "smtp",
        suffix: "mail",
        known: &[
            "to",
            "from",
            "smarthost",
            "auth_username",
            "auth_identity",
            "auth_password",
            "auth_password_file",
            "auth_secret",
            "auth_secret_file",
            "require_tls",
            "force_implicit_tls",
            "hello",
            "tls_config",
        ],
        read: email,
        others: WORDS,
        connection: Connection::Mail,
        sends_resolved: false,
    },
    Kind {
        key: "slack_configs",
        channel: "slack",
        suffix: "slack",
        known: &["api_url", "api_url_file"],
        read: slack,
        others: "a Slack webhook has its own channel and name, and Holdfast its own texts (`template` changes them)",
        connection: Connection::Plain,
        sends_resolved: false,
    },
    Kind {
        key: "msteamsv2_configs",
        channel: "teams",
        suffix: "teams",
        known: &["webhook_url", "webhook_url_file"],
        read: chat_webhook,
        others: WORDS,
        connection: Connection::Plain,
        sends_resolved: true,
    },
    Kind {
        key: "telegram_configs",
        channel: "telegram",
        suffix: "telegram",
        known: &["bot_token", "bot_token_file", "chat_id", "message_thread_id", "api_url"],
        read: telegram,
        others: WORDS,
        connection: Connection::Plain,
        sends_resolved: true,
    },
    Kind {
        key: "discord_configs",
        channel: "discord",
        suffix: "discord",
        known: &["webhook_url", "webhook_url_file"],
        read: chat_webhook,
        others: WORDS,
        connection: Connection::Plain,
        sends_resolved: true,
    },
    Kind {
        key: "pagerduty_configs",
        channel: "pagerduty",
        suffix: "pager",
        known: &["routing_key", "routing_key_file", "service_key", "service_key_file", "url"],
        read: pagerduty,
        others: "Holdfast sends the alert's own severity and details",
        connection: Connection::Plain,
        sends_resolved: true,
    },
    Kind {
        key: "opsgenie_configs",
        channel: "opsgenie",
        suffix: "opsgenie",
        known: &["api_key", "api_key_file", "api_url", "responders", "tags"],
        read: opsgenie,
        others: "Holdfast sends its own texts, and a priority by severity",
        connection: Connection::Plain,
        sends_resolved: true,
    },
    Kind {
        key: "victorops_configs",
        channel: "victorops",
        suffix: "victorops",
        known: &["api_key", "api_key_file", "api_url", "routing_key"],
        read: victorops,
        others: WORDS,
        connection: Connection::Plain,
        sends_resolved: true,
    },
    Kind {
        key: "webhook_configs",
        channel: "webhook",
        suffix: "webhook",
        known: &["url", "url_file", "timeout"],
        read: webhook,
        others: "a body has the alerts of one message, at most 512",
        connection: Connection::Webhook,
        sends_resolved: true,
    },
];

/// Integrations without a counterpart, and what to use instead.
pub const WITHOUT: [(&str, &str); 9] = [
    ("mattermost_configs", "use a slack channel with the URL of an incoming webhook"),
    ("rocketchat_configs", "use a slack channel with the URL of an incoming webhook"),
    ("wechat_configs", "use a wecom channel with the URL of a group's robot"),
    ("msteams_configs", "Microsoft retires these connectors; use a teams channel with the URL of a workflow"),
    ("pushover_configs", "use an exec channel with a program that calls Pushover's API"),
    ("sns_configs", "use an exec channel with `aws sns publish`"),
    ("webex_configs", "use an exec channel with a program that calls Webex's API"),
    ("jira_configs", "use a webhook or exec channel with a program that opens issues"),
    ("incidentio_configs", "use a webhook channel with the URL of an HTTP source"),
];

/// An integration, and `global` with its defaults.
pub struct Config<'n> {
    pub node: &'n Node,
    pub global: Option<&'n Node>,
    pub directory: &'n Path,
}

impl Config<'_> {
    /// The integration's key `own`, or else the key `global` of the global settings. An empty text counts as missing,
    /// as in Alertmanager.
    fn text(&self, own: &str, global: &str) -> Option<String> {
        text(self.node, own).or_else(|| text(self.global?, global))
    }

    /// A secret: the value of the key, or the file named by the same key with `_file`.
    fn secret(&self, own: &str, global: &str) -> Option<Setting> {
        let places = [(Some(self.node), own), (self.global, global)];
        places.into_iter().find_map(|(node, key)| {
            let file =
                || text(node?, &format!("{key}_file")).map(|file| ImportedSecret::File(self.path(&file)));
            text(node?, key).map(ImportedSecret::Written).or_else(file).map(Setting::Secret)
        })
    }

    /// Paths are relative to the configuration's directory, as in Alertmanager.
    fn path(&self, file: &str) -> String {
        self.directory.join(file).display().to_string()
    }
}

fn needed(setting: Option<Setting>, key: &str) -> Result<Setting, AnyError> {
    setting.with_context(|| format!("it has no {key}, and `global` has none either"))
}

pub fn is_template(text: &str) -> bool {
    text.contains("{{")
}

fn split(text: &str) -> Vec<String> {
    text.split(',').map(|part| part.trim().to_owned()).filter(|part| !part.is_empty()).collect()
}

fn email(config: &Config<'_>, notes: &mut Notes) -> Result<Settings, AnyError> {
    let smarthost = config.text("smarthost", "smtp_smarthost").context("it has no smarthost")?;
    let (host, port) = smarthost.rsplit_once(':').context("its smarthost has no port")?;
    let port: u16 = port.parse().map_err(|_| format_err!("the port of its smarthost isn't a number"))?;
    let from = config.text("from", "smtp_from").context("it has no from")?;
    let to = config.text("to", "").context("it has no to")?;
    let is_required = config.text("require_tls", "smtp_require_tls").is_none_or(|text| is_true(&text));
    let is_implicit = config.text("force_implicit_tls", "smtp_force_implicit_tls");
    let tls = match (is_implicit.map_or(port == 465, |text| is_true(&text)), is_required) {
        (true, _) => "implicit",
        (false, true) => "starttls",
        (false, false) => "none",
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut settings = vec![
        ("host", Setting::Text(host.to_owned())),
        ("port", Setting::Number(port.into())),
        ("tls", Setting::Text(tls.to_owned())),
        ("from", Setting::Text(from)),
        ("to", Setting::Texts(split(&to))),
    ];
    settings.extend(mail_login(config, notes));
    settings.extend(config.text("hello", "smtp_hello").map(|name| ("hello", Setting::Text(name))));
    let global = || Some((config.global?.get("smtp_tls_config")?, "global, smtp_tls_config"));
    let own = config.node.get("tls_config").map(|own| (own, "email_configs, tls_config"));
    if let Some((tls, place)) = own.or_else(global) {
        settings.extend(http::ca(tls, config.directory).map(|file| ("ca", Setting::Text(file))));
        http::note_tls(tls, place, Connection::Mail, notes);
    }
    Ok(settings)
}

/// The user name and password for a mail server.
fn mail_login(config: &Config<'_>, notes: &mut Notes) -> Settings {
    const PLACE: &str = "email_configs";
    let line = config.node.line;
    let username = config.text("auth_username", "smtp_auth_username");
    let password = config.secret("auth_password", "smtp_auth_password");
    if config.secret("auth_secret", "smtp_auth_secret").is_some() {
        let fix =
            "Holdfast logs in with a password (PLAIN or LOGIN), not by CRAM-MD5; write username and password";
        notes.dropped(line, PLACE, &["auth_secret"], fix);
    }
    if config.text("auth_identity", "smtp_auth_identity").is_some_and(|name| Some(name) != username) {
        notes.dropped(line, PLACE, &["auth_identity"], "Holdfast logs in as username alone");
    }
    match (username, password) {
        (Some(username), Some(password)) => {
            vec![("username", Setting::Text(username)), ("password", password)]
        }
        (Some(_), None) => {
            notes.dropped(line, PLACE, &["auth_username"], "it has no password; write username and password");
            Vec::new()
        }
        (None, _) => Vec::new(),
    }
}

fn slack(config: &Config<'_>, _: &mut Notes) -> Result<Settings, AnyError> {
    let url = needed(config.secret("api_url", "slack_api_url"), "api_url")?;
    if matches!(&url, Setting::Secret(ImportedSecret::Written(url)) if url.contains("chat.postMessage")) {
        bail!("it posts with a bot's token, and Holdfast with an incoming webhook");
    }
    Ok(vec![("url", url)])
}

fn chat_webhook(config: &Config<'_>, _: &mut Notes) -> Result<Settings, AnyError> {
    Ok(vec![("url", config.secret("webhook_url", "").context("it has no webhook_url")?)])
}

fn telegram(config: &Config<'_>, _: &mut Notes) -> Result<Settings, AnyError> {
    let mut settings = vec![
        ("bot_token", needed(config.secret("bot_token", "telegram_bot_token"), "bot_token")?),
        ("chat_id", Setting::Text(config.text("chat_id", "").context("it has no chat_id")?)),
    ];
    // 0 means no topic.
    if let Some(topic) = config.text("message_thread_id", "").filter(|topic| topic != "0") {
        let topic = topic.parse().map_err(|_| format_err!("its message_thread_id isn't a number"))?;
        settings.push(("message_thread_id", Setting::Number(topic)));
    }
    settings.extend(config.text("api_url", "telegram_api_url").map(|url| ("url", Setting::Address(url))));
    Ok(settings)
}

fn pagerduty(config: &Config<'_>, notes: &mut Notes) -> Result<Settings, AnyError> {
    let key = config.secret("routing_key", "").or_else(|| {
        let older = config.secret("service_key", "")?;
        let what = "pagerduty_configs: service_key belongs to an integration for version 1 of the Events API";
        notes.add(
            config.node.line,
            what,
            "Holdfast speaks version 2; write the key of an integration for that",
        );
        Some(older)
    });
    let mut settings = vec![("routing_key", needed(key, "routing_key")?)];
    settings.extend(config.text("url", "pagerduty_url").map(|url| ("url", Setting::Address(url))));
    Ok(settings)
}

fn opsgenie(config: &Config<'_>, notes: &mut Notes) -> Result<Settings, AnyError> {
    let mut settings = vec![("api_key", needed(config.secret("api_key", "opsgenie_api_key"), "api_key")?)];
    settings.extend(config.text("api_url", "opsgenie_api_url").map(|url| ("url", Setting::Address(url))));
    if let Some(Value::List(responders)) = config.node.get("responders").map(|node| &node.value) {
        let responder = |node: &Node| {
            let text = |key: &str| match &node.get(key)?.value {
                Value::Text(text) if !is_template(text) => Some(text.clone()),
                _ => None,
            };
            let kind = text("type")?.to_lowercase();
            let name = text("name").or_else(|| text("username"))?;
            Some(match kind.as_str() {
                "team" => vec![name],
                "teams" => split(&name),
                kind => vec![format!("{kind}:{name}")],
            })
        };
        let responders: Option<Vec<Vec<String>>> = responders.iter().map(|node| responder(node)).collect();
        let responders = responders.context("a responder is a template, or has an id in place of a name")?;
        settings.push(("responders", Setting::Texts(responders.concat())));
    }
    let tags = config.text("tags", "").map(|tags| split(&tags)).unwrap_or_default();
    if tags.iter().any(|tag| is_template(tag)) {
        notes.dropped(
            config.node.line,
            "opsgenie_configs",
            &["tags"],
            "they are templates; write fixed tags",
        );
    } else if !tags.is_empty() {
        settings.push(("tags", Setting::Texts(tags)));
    }
    Ok(settings)
}

fn victorops(config: &Config<'_>, _: &mut Notes) -> Result<Settings, AnyError> {
    let routing_key = config.text("routing_key", "").context("it has no routing_key")?;
    let mut settings = vec![
        ("api_key", needed(config.secret("api_key", "victorops_api_key"), "api_key")?),
        ("routing_key", Setting::Text(routing_key)),
    ];
    settings.extend(config.text("api_url", "victorops_api_url").map(|url| ("url", Setting::Address(url))));
    Ok(settings)
}

fn webhook(config: &Config<'_>, notes: &mut Notes) -> Result<Settings, AnyError> {
    let url =
        config.text("url", "").context("its URL is in a file, and Holdfast needs it in the alerting file")?;
    let mut settings = vec![("url", Setting::Address(url))];
    // 0 means no timeout.
    if let Some(asked_ms) = notes.duration(config.node, "timeout").filter(|ms| *ms > 0) {
        let timeout_ms = asked_ms.clamp(*TIMEOUT_MS.start(), *TIMEOUT_MS.end());
        if timeout_ms != asked_ms {
            let what = "webhook_configs: timeout is out of range";
            notes.add(config.node.line, what, format!("{} is used instead", duration::to_text(timeout_ms)));
        }
        settings.push(("timeout", Setting::Text(duration::to_text(timeout_ms))));
    }
    Ok(settings)
}
