//! Implements `alert check`: finds parts of an alerting file that are valid but surely not meant, and what is missing
//! on this host.
//!
//! The modules that read the parts of the file report its errors.

use super::super::{
    document::{Document, FileError, Section},
    wording::shorten,
};
use cluster_core::{
    any_error::{AnyError, format_err},
    ledger::{AlertingConfig, Channel, SecretRef, Setting},
    time::WallTime,
};
use holdfast_command_check::{command, file};
use holdfast_notify::{channel::TYPES, settings::Shape};
use serde::Serialize;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// Where a channel's files, variables and programs are needed.
const EVERY_LEADER: &str = "on every host that may lead";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// `alerts.toml:12`
    pub place: String,
    pub what: String,
    pub fix: String,
    #[serde(skip)]
    pub is_missing_file: bool,
}

/// Access to the host on which the file is checked.
pub struct Host<'h> {
    pub now: WallTime,
    pub variable: &'h dyn Fn(&str) -> Option<String>,
}

/// All findings, in the order of the file. If `apply` would refuse the file, these are its errors.
pub fn findings(file: &str, text: &str, host: &Host<'_>) -> Vec<Finding> {
    let read = Document::parse(file, text).map_err(|error| vec![error]).and_then(|document| {
        let config = super::read_all(&document)?;
        odd_parts(file, &document, &config, host).map_err(|error| vec![error])
    });
    let mut lines = read.unwrap_or_else(|mistakes| mistakes.into_iter().map(mistake).collect());
    // The sort is stable: findings on the same line keep their order.
    lines.sort_by_key(|(line, _)| *line);
    lines.into_iter().map(|(_, finding)| finding).collect()
}

/// The files with secrets of channels that this host doesn't have. The file's other findings don't stop alerts.
#[must_use]
pub fn missing_secret_files(file: &str, text: &str) -> Vec<Finding> {
    // Variables are the agent's, so those of the caller say nothing.
    let host = Host { now: WallTime(0), variable: &|_| None };
    findings(file, text, &host).into_iter().filter(|found| found.is_missing_file).collect()
}

/// Finds parts that are valid, but surely not meant.
fn odd_parts(
    file: &str,
    document: &Document<'_>,
    config: &AlertingConfig,
    host: &Host<'_>,
) -> Result<Vec<(usize, Finding)>, FileError> {
    let root = document.root();
    let mut found = Found { file, lines: Vec::new() };
    if super::has_nothing(config) {
        let what = "the file configures nothing, so applying it would remove every channel, route and rule";
        found.add(
            1,
            what,
            "add [channel.NAME] and [[route]], or run `holdfast alert apply --empty` if that is meant",
        );
    }
    found.unused_channels(&root, config)?;
    found.unreached_routes(&root, config)?;
    found.unused_schedules(&root, config)?;
    found.past_maintenances(&root, config, host.now)?;
    found.open_links(&root, config);
    for (line, what, fix) in super::lints::lints(&root, config, host.now)? {
        found.add(line, what, fix);
    }
    if let (Some(section), Some(watchdog)) = (root.section("watchdog")?, &config.watchdog) {
        found.secret(section.line("url"), "watchdog, url", &watchdog.url, host);
        if let Some(proxy) = &watchdog.proxy {
            found.secret(section.line("proxy"), "watchdog, proxy", proxy, host);
        }
    }
    if let Some(channels) = root.section("channel")? {
        for name in channels.names() {
            let section = channels.section(name)?.expect("this name is a key of the table");
            found.missing_here(&section, name, &config.channels[name], host)?;
        }
    }
    Ok(found.lines)
}

fn mistake(error: FileError) -> (usize, Finding) {
    let finding = |place: String, what: &str, fix: &str| Finding {
        place,
        what: what.to_owned(),
        fix: fix.to_owned(),
        is_missing_file: false,
    };
    match error {
        FileError::At { file, line, what } => {
            let what = shorten(&what);
            let (what, fix) = what.rsplit_once("; ").unwrap_or((&what, "correct it"));
            (line, finding(format!("{file}:{line}"), what, fix))
        }
        FileError::Unreadable { file, cause } => {
            (0, finding(file, &cause, "give the path of a readable file"))
        }
        FileError::TooLong { file } => {
            (0, finding(file, "the file is too long", "check that it is the right file, or shorten it"))
        }
    }
}

struct Found<'f> {
    file: &'f str,
    lines: Vec<(usize, Finding)>,
}

impl Found<'_> {
    fn add(&mut self, line: usize, what: impl Into<String>, fix: impl Into<String>) {
        let place = format!("{}:{line}", self.file);
        self.lines.push((
            line,
            Finding {
                place,
                what: shorten(&what.into()).into_owned(),
                fix: shorten(&fix.into()).into_owned(),
                is_missing_file: false,
            },
        ));
    }

    fn unused_channels(&mut self, root: &Section<'_>, config: &AlertingConfig) -> Result<(), FileError> {
        let routed = config.routes.iter().flat_map(|route| &route.channels);
        let escalated = config
            .routes
            .iter()
            .flat_map(|route| &route.escalations)
            .flat_map(|escalation| &escalation.channels);
        // A channel that is only the failover of an unused channel is unused, too.
        let mut used: BTreeSet<&String> = routed.chain(escalated).collect();
        let mut rest: Vec<&String> = used.iter().copied().collect();
        while let Some(name) = rest.pop() {
            if let Some(to) = &config.channels[name].failover
                && used.insert(to)
            {
                rest.push(to);
            }
        }
        let Some(channels) = root.section("channel")? else { return Ok(()) };
        for name in channels.names().into_iter().filter(|name| !used.iter().any(|used| used == name)) {
            let what = format!("channel {name} gets no alerts: no route leads to it");
            self.add(channels.line(name), what, "name it in a route's channels, or remove it");
        }
        Ok(())
    }

    fn unreached_routes(&mut self, root: &Section<'_>, config: &AlertingConfig) -> Result<(), FileError> {
        let takes_all = |route: &cluster_core::ledger::Route| {
            !route.go_on && route.condition.as_deref().is_none_or(|condition| condition.trim() == "true")
        };
        let sections = root.sections("route")?;
        let line = |i: usize| sections[i].line("");
        let Some(last) = config.routes.iter().position(takes_all) else { return Ok(()) };
        for i in last + 1..sections.len() {
            let what =
                format!("this route is never reached: the one in line {} takes every alert", line(last));
            self.add(line(i), what, "move it before that route, or add `match` or continue = true there");
        }
        Ok(())
    }

    fn unused_schedules(&mut self, root: &Section<'_>, config: &AlertingConfig) -> Result<(), FileError> {
        let routed = config.routes.iter().map(|route| &route.schedule);
        let escalated = config.routes.iter().flat_map(|route| &route.escalations).map(|e| &e.schedule);
        let maintained = config.maintenances.iter().map(|maintenance| &maintenance.schedule);
        let mut used: BTreeSet<&str> =
            routed.chain(escalated).chain(maintained).flatten().map(String::as_str).collect();
        let combined = config.schedules.iter().filter(|(name, _)| used.contains(name.as_str()));
        let named: Vec<&str> =
            combined.flat_map(|(_, s)| s.any_of.iter().chain(&s.except)).map(String::as_str).collect();
        used.extend(named);
        let Some(schedules) = root.section("schedule")? else { return Ok(()) };
        for name in schedules.names().into_iter().filter(|name| !used.contains(name)) {
            let what = format!("schedule {name} isn't used");
            let fix = "name it in a route, an escalation or a maintenance, or remove it";
            self.add(schedules.line(name), what, fix);
        }
        Ok(())
    }

    fn past_maintenances(
        &mut self,
        root: &Section<'_>,
        config: &AlertingConfig,
        now: WallTime,
    ) -> Result<(), FileError> {
        for (section, maintenance) in root.sections("maintenance")?.iter().zip(&config.maintenances) {
            if maintenance.until.is_some_and(|until| until <= now) {
                let what = "this maintenance has ended, and no longer suppresses alerts";
                self.add(section.line("until"), what, "remove it, or set a later end");
            }
        }
        Ok(())
    }

    /// Finds an `ack_url` without encryption. A link that is read in transit is enough to acknowledge a failure.
    fn open_links(&mut self, root: &Section<'_>, config: &AlertingConfig) {
        let Some(base) = &config.ack_url else { return };
        let here = ["http://127.", "http://localhost", "http://[::1]"];
        if base.starts_with("http://") && !here.iter().any(|here| base.starts_with(here)) {
            let what =
                "ack_url begins with http://, so links can be read in transit and then used to acknowledge";
            self.add(
                root.line("ack_url"),
                what,
                "put a proxy with TLS in front of the agents, and write https://",
            );
        }
    }

    /// Finds files, variables and programs that the channel needs on the sending host, and that are missing on this
    /// one.
    fn missing_here(
        &mut self,
        section: &Section<'_>,
        name: &str,
        channel: &Channel,
        host: &Host<'_>,
    ) -> Result<(), FileError> {
        let Some(spec) = TYPES.iter().find(|spec| spec.name == channel.kind) else { return Ok(()) };
        for field in spec.fields {
            let line = section.line(field.name);
            let of = format!("channel {name}, {}", field.name);
            match channel.settings.get(field.name) {
                Some(Setting::Secret(secret)) => self.secret(line, &of, secret, host),
                Some(Setting::Text(path)) if field.name == "ca" => self.file(line, &of, path),
                Some(Setting::Texts(words)) if field.name == "command" && field.shape == Shape::Texts => {
                    let program = words.first().map(String::as_str).unwrap_or_default();
                    let file_fault =
                        || file::fault(Path::new(program), Path::new("/")).filter(|fault| fault.certain);
                    let mistake = command::mistake(words).or_else(|| {
                        program.starts_with('/').then(file_fault).flatten().map(|fault| fault.text.into())
                    });
                    if let Some(mistake) = mistake {
                        let (what, fix) = split_advice(&mistake);
                        self.add(line, format!("{of}: {what}"), fix);
                    } else if let Err(why) = find_program(program, (host.variable)("PATH")) {
                        let what = format!("{of}: {why}");
                        self.add(
                            line,
                            what,
                            format!("install it {EVERY_LEADER}, or give the path of one that exists"),
                        );
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn secret(&mut self, line: usize, of: &str, secret: &SecretRef, host: &Host<'_>) {
        match secret {
            SecretRef::File(path) => {
                self.file(line, of, path);
                if readable_by_all(path) {
                    let what = format!("{of}: every user of this host can read the secret's file {path}");
                    self.add(line, what, format!("chmod 600 {path}, owned by the agent's user"));
                }
            }
            SecretRef::Env(variable) if (host.variable)(variable).is_none_or(|value| value.is_empty()) => {
                let what =
                    format!("{of}: the variable {variable} isn't set in your environment on this host");
                self.add(line, what, format!("set it for the agent, {EVERY_LEADER}"));
            }
            SecretRef::Env(_) | SecretRef::Inline(_) | SecretRef::Cluster(_) => {}
        }
    }

    fn file(&mut self, line: usize, of: &str, path: &str) {
        let opened = File::open(path).and_then(|file| file.metadata());
        let is_missing = opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        let why = match opened {
            Ok(found) if found.is_file() => return,
            Ok(_) => format!("{path} isn't a file"),
            Err(_) if is_missing => format!("there is no file {path} on this host"),
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
                format!("you may not read {path}")
            }
            Err(e) => format!("{path} can't be read: {e}"),
        };
        let fix = format!("create it {EVERY_LEADER}, readable only by the agent");
        self.add(line, format!("{of}: {why}"), fix);
        if let Some((_, added)) = self.lines.last_mut() {
            added.is_missing_file = is_missing;
        }
    }
}

/// Divides a sentence of `holdfast_command_check` into the mistake and the advice. They are separated by the first colon
/// outside of quotes.
fn split_advice(sentence: &str) -> (&str, &str) {
    let is_quoted =
        |at: &usize| sentence[..*at].replace("\\\\", "").replace("\\\"", "").matches('"').count() % 2 == 1;
    let colon = sentence.match_indices(": ").map(|(at, _)| at).find(|at| !is_quoted(at));
    colon.map_or((sentence, "correct it"), |at| (&sentence[..at], &sentence[at + 2..]))
}

fn readable_by_all(path: &str) -> bool {
    const OTHERS_READ: u32 = 0o004;
    fs::metadata(path).is_ok_and(|found| found.is_file() && found.permissions().mode() & OTHERS_READ != 0)
}

/// Looks for a program as starting it would: a path as it is, and a bare name in PATH.
fn find_program(program: &str, path: Option<String>) -> Result<(), AnyError> {
    const ANYBODY_RUNS: u32 = 0o111;
    let state = |candidate: &Path| match fs::metadata(candidate) {
        Ok(found) if !found.is_file() => Some(false),
        Ok(found) => Some(found.permissions().mode() & ANYBODY_RUNS != 0),
        Err(_) => None,
    };
    if program.contains('/') {
        return match state(Path::new(program)) {
            Some(true) => Ok(()),
            Some(false) => Err(format_err!("{program} can't be run: it isn't an executable file")),
            None => Err(format_err!("there is no program {program} on this host")),
        };
    }
    let path = path.unwrap_or_default();
    let found = |directory: &str| state(&PathBuf::from(directory).join(program)) == Some(true);
    match path.split(':').filter(|directory| !directory.is_empty()).any(found) {
        true => Ok(()),
        false => Err(format_err!("there is no program {program} in this environment's PATH")),
    }
}

#[cfg(test)]
#[path = "findings_tests.rs"]
mod tests;
