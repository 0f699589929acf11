//! Translates Alertmanager's receivers into channels of an alerting file.
//!
//! `integrations` translates the settings of each type.

use super::{
    Secrets,
    http::{Connection, Http},
    integrations::{Config, ImportedSecret, KINDS, Kind, Setting, WITHOUT, is_template},
    names::Names,
    notes::{Notes, is_true},
    toml::{list, quote},
    yaml::Node,
};
use crate::alerting;
use cluster_core::any_error::{AnyError, bail};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// The directory for secrets that the translation doesn't contain.
const SECRETS: &str = "/etc/holdfast/secrets";
/// The channel type that replaces receivers without a counterpart. It writes their alerts to the agent's log.
const STAND_IN: &str = "console";
const NAME_BYTES: usize = 48;

/// A channel with the lines of its table.
#[derive(Debug)]
pub struct Channel {
    pub name: String,
    pub lines: Vec<String>,
}

/// The channels of each receiver. A receiver without integrations has none.
pub type Receivers = BTreeMap<String, Vec<Channel>>;

/// The line of each receiver, by its name.
pub fn names(root: &Node, notes: &mut Notes) -> BTreeMap<String, usize> {
    let mut names = BTreeMap::new();
    for receiver in notes.items(root, "receivers") {
        match notes.text(receiver, "name") {
            Some(name) => drop(names.insert(name, receiver.line)),
            None => notes.add(receiver.line, "this receiver has no name", "add name, or remove it"),
        }
    }
    names
}

/// Channels that share a note: the line of the first one, and all names.
#[derive(Default)]
struct Alike(Option<usize>, Vec<String>);

impl Alike {
    fn add(&mut self, line: usize, channel: &str) {
        self.0.get_or_insert(line);
        self.1.push(channel.to_owned());
    }

    fn note(&self, what: &str, fix: &str, notes: &mut Notes) {
        if let Some(line) = self.0 {
            notes.add(line, format!("{what}: {}", self.1.join(", ")), fix);
        }
    }
}

/// Translates the receivers in `used`. The others only get a note that they are left out.
pub fn read(
    root: &Node,
    directory: &Path,
    secrets: Secrets,
    used: &BTreeSet<String>,
    notes: &mut Notes,
) -> Receivers {
    let global = root.get("global");
    let mut receivers = Receivers::new();
    let mut names = Names::default();
    let (mut always_resolved, mut webhooks) = (Alike::default(), Alike::default());
    for receiver in notes.items(root, "receivers") {
        let Some(name) = super::http::text(receiver, "name") else { continue };
        let others = receiver.entries().iter().filter(|entry| entry.key != "name");
        let configs: Vec<(&str, &Node)> = others
            .flat_map(|entry| notes.list(&entry.value).into_iter().map(|config| (entry.key.as_str(), config)))
            .collect();
        if !used.contains(&name) {
            if !configs.is_empty() {
                let what = format!("receiver {} is left out: it gets no alert", name.escape_debug());
                notes.add(receiver.line, what, "name it in a route if that isn't meant");
            }
            continue;
        }
        let mut channels = Vec::new();
        let mut seen = BTreeSet::new();
        for (key, node) in &configs {
            let config = Config { node, global, directory };
            // This includes all secrets, so that only channels with the same target are equal.
            let whole = translated(key, &config, "any", Secrets::Written, &mut Notes::default());
            if let Ok((kind, whole)) = whole
                && !seen.insert(whole)
            {
                let what =
                    format!("{}: this one has the same target as one before it, and is left out", kind.key);
                notes.add(
                    node.line,
                    what,
                    "their differences, such as the Slack channel, have no effect here",
                );
                continue;
            }
            let suffix = if configs.len() > 1 { suffix(key) } else { "" };
            let channel = names.take(&channel_name(&name, suffix));
            let lines = match translated(key, &config, &channel, secrets, notes) {
                Ok((kind, lines)) => {
                    let sends_resolved = notes.text(node, "send_resolved").map(|text| is_true(&text));
                    if !sends_resolved.unwrap_or(kind.sends_resolved) {
                        always_resolved.add(node.line, &channel);
                    }
                    if kind.channel == "webhook" {
                        webhooks.add(node.line, &channel);
                    }
                    lines
                }
                Err(why) => vec![format!("# {why}"), format!("type = \"{STAND_IN}\"")],
            };
            channels.push(Channel { name: channel, lines });
        }
        receivers.insert(name, channels);
    }
    let what = "send_resolved is false, but these channels are notified anyway when an alert is resolved";
    let fix =
        "Holdfast sends the end of an alert to all channels that got its start; no setting changes that";
    always_resolved.note(what, fix, notes);
    let what = "webhooks get Holdfast's own JSON, not Alertmanager's";
    let fix = "adapt the programs that read it; `holdfast alert preview CHANNEL` shows a body";
    webhooks.note(what, fix, notes);
    receivers
}

fn suffix(key: &str) -> &str {
    let known = KINDS.iter().find(|kind| kind.key == key).map(|kind| kind.suffix);
    known.unwrap_or(key.strip_suffix("_configs").unwrap_or(key))
}

fn channel_name(receiver: &str, suffix: &str) -> String {
    let name = super::name(receiver, NAME_BYTES);
    if suffix.is_empty() { name } else { format!("{name}-{suffix}") }
}

/// The type and the lines of the channel, or the comment in the channel that replaces it.
fn translated(
    key: &str,
    config: &Config<'_>,
    name: &str,
    secrets: Secrets,
    notes: &mut Notes,
) -> Result<(&'static Kind, Vec<String>), &'static str> {
    let line = config.node.line;
    let Some(kind) = KINDS.iter().find(|kind| kind.key == key) else {
        let fix = WITHOUT.iter().find(|(other, _)| *other == key).map(|(_, fix)| *fix);
        let fix = fix.unwrap_or("use another type of channel, or exec with a program of your own");
        notes.add(line, format!("{key} has no counterpart: channel {name} writes to the agent's log"), fix);
        return Err("This receiver has no counterpart yet.");
    };
    match lines(kind, config, name, secrets, notes) {
        Ok(lines) => Ok((kind, lines)),
        Err(why) => {
            let what = format!("{key} can't be translated: {why}; channel {name} writes to the agent's log");
            notes.add(line, what, format!("make it a {} channel by hand", kind.channel));
            Err("This receiver couldn't be translated.")
        }
    }
}

fn lines(
    kind: &Kind,
    config: &Config<'_>,
    name: &str,
    secrets: Secrets,
    notes: &mut Notes,
) -> Result<Vec<String>, AnyError> {
    let line = config.node.line;
    let mut settings = (kind.read)(config, notes)?;
    if let Some((key, _)) = settings.iter().find(|(_, setting)| has_template(setting)) {
        bail!("its {key} is a template of Go, which Holdfast doesn't support");
    }
    let is_known = |key: &&str| ["send_resolved", "http_config"].contains(key) || kind.known.contains(key);
    let keys = config.node.entries().iter().map(|entry| entry.key.as_str());
    let others: Vec<&str> = keys.filter(|key| !is_known(key)).collect();
    notes.dropped(line, kind.key, &others, kind.others);
    let has = |name: &str| settings.iter().any(|(setting, _)| *setting == name);
    let is_plain = |(_, setting): &(&str, Setting)| matches!(setting, Setting::Text(text) if text == "none");
    if has("password") && settings.iter().any(is_plain) {
        let what = format!("channel {name} logs in without TLS, as require_tls is false");
        notes.add(line, what, "write tls = \"starttls\" if the server has it");
    }
    if kind.connection != Connection::Mail {
        let http = Http::of(config.node, config.global, kind.key);
        http.note_others(kind.connection, notes);
        settings.extend(http.proxy().map(|proxy| ("proxy", Setting::Address(proxy))));
        if kind.connection == Connection::Webhook {
            settings.extend(http.ca(config.directory).map(|file| ("ca", Setting::Text(file))));
            let headers = http.headers(name, secrets, notes);
            settings.extend((!headers.is_empty()).then_some(("headers", Setting::Pairs(headers))));
        }
    }
    let mut lines = vec![format!("type = \"{}\"", kind.channel)];
    for (setting, value) in settings {
        lines.push(format!("{setting} = {}", written(setting, value, name, line, secrets, notes)));
    }
    // Each channel is parsed alone, so that an invalid one doesn't make the whole file invalid.
    let file = format!("[channel.{}]\n{}", quote(name), lines.join("\n"));
    match alerting::parse("", &file) {
        Ok(_) => Ok(lines),
        Err(error) => {
            let why = error.to_string();
            bail!("{}", why.split_once(": ").map_or(why.as_str(), |(_, why)| why))
        }
    }
}

fn has_template(setting: &Setting) -> bool {
    match setting {
        Setting::Text(text) | Setting::Address(text) | Setting::Secret(ImportedSecret::Written(text)) => {
            is_template(text)
        }
        Setting::Texts(texts) => texts.iter().any(|text| is_template(text)),
        Setting::Number(_) | Setting::Pairs(_) | Setting::Secret(ImportedSecret::File(_)) => false,
    }
}

fn written(
    key: &str,
    setting: Setting,
    channel: &str,
    line: usize,
    secrets: Secrets,
    notes: &mut Notes,
) -> String {
    match setting {
        Setting::Text(text) => quote(&text),
        Setting::Texts(texts) => list(&texts),
        Setting::Number(number) => number.to_string(),
        Setting::Pairs(pairs) => {
            let pairs = pairs.iter().map(|(key, value)| format!("{} = {}", quote(key), quote(value)));
            format!("{{ {} }}", pairs.collect::<Vec<_>>().join(", "))
        }
        Setting::Secret(ImportedSecret::File(path)) => format!("{{ file = {} }}", quote(&path)),
        Setting::Secret(ImportedSecret::Written(text)) if secrets == Secrets::Written => quote(&text),
        Setting::Secret(ImportedSecret::Written(_)) => {
            let path = format!("{SECRETS}/{channel}-{}", key.replace('_', "-"));
            let what = format!("the {key} of channel {channel} is a secret and isn't shown");
            notes.add(line, what, format!("put it into {path}, or use --out FILE, which includes it"));
            format!("{{ file = {} }}", quote(&path))
        }
        Setting::Address(url) if secrets == Secrets::LeftOut && holds_secret(&url) => {
            let what = format!("the {key} of channel {channel} may hold a secret and isn't shown");
            notes.add(line, what, "write it yourself, or use --out FILE, which includes it");
            let host = reqwest::Url::parse(&url).ok().and_then(|url| url.host_str().map(str::to_owned));
            quote(&format!("https://{}/HIDDEN", host.unwrap_or_else(|| "example.org".to_owned())))
        }
        Setting::Address(url) => quote(&url),
    }
}

/// Whether the URL has a login, a query, or a part of its path that looks like a token.
fn holds_secret(url: &str) -> bool {
    const TOKEN_LENGTH: usize = 16;
    let is_random = |c: char| c.is_ascii_digit() || c.is_ascii_uppercase();
    let is_token = |part: &str| part.len() >= TOKEN_LENGTH && part.contains(is_random);
    reqwest::Url::parse(url).is_ok_and(|url| {
        !url.username().is_empty()
            || url.password().is_some()
            || url.query().is_some()
            || url.path_segments().is_some_and(|mut parts| parts.any(is_token))
    })
}
