//! Names the cause of well-known messages. The rules are in `rules/*.toml`; users can write files in the same format:
//!
//! ```
//! let rules = holdfast_logs::Rules::parse(r#"
//! [[rule]]
//! id = "shop-payment-down"
//! ## The pattern is only tried on messages that contain one of these texts, in any case.
//! contains = ["payment service"]
//! ## Optional: the line's header or the message must contain one of these texts, in any case.
//! programs = ["shop", "order"]
//! ## A regular expression. Its named groups can be used in the summary.
//! pattern = 'payment service (?<target>\S+) (is gone|timed out)( after (?<seconds>\d+) s)?'
//! ## One of `Cause`, in lower case with underscores; and info, warning or critical.
//! cause = "dependency_down"
//! severity = "critical"
//! ## What stands in brackets is left out if a group in it found nothing.
//! summary = "Payments fail because {target} doesn't answer[ for {seconds} seconds]."
//! ## Messages that must match, with their summary, and similar ones that must not. Reading the file checks them.
//! examples = [["payment service pay1 timed out", "Payments fail because pay1 doesn't answer."]]
//! others = ["payment service pay1 is ready"]
//! "#)?;
//! let found = rules.find("order 7: payment service pay2 is gone").expect("the rule matches");
//! assert_eq!(found.summary, "Payments fail because pay2 doesn't answer.");
//! # Ok::<_, holdfast_logs::known::Error>(())
//! ```

mod file;
mod prefilter;
mod summary;

use std::sync::OnceLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use file::Definition;
pub use file::Error;
use prefilter::Prefilter;
use summary::Summary;

use crate::Line;

/// Bytes of a message that rules look at.
pub const MAX_MESSAGE: usize = 16 * 1024;

/// Why something fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    OutOfMemory,
    DiskFull,
    DiskFailing,
    Network,
    DependencyDown,
    BadConfiguration,
    Crashed,
    Hung,
    ClockJump,
    Overloaded,
    Permission,
    Certificate,
    Other,
}

impl Cause {
    /// As people read it.
    pub fn name(self) -> &'static str {
        match self {
            Cause::OutOfMemory => "out of memory",
            Cause::DiskFull => "disk full",
            Cause::DiskFailing => "disk failing",
            Cause::Network => "network",
            Cause::DependencyDown => "dependency down",
            Cause::BadConfiguration => "bad configuration",
            Cause::Crashed => "crashed",
            Cause::Hung => "hung",
            Cause::ClockJump => "clock jump",
            Cause::Overloaded => "overloaded",
            Cause::Permission => "permission",
            Cause::Certificate => "certificate",
            Cause::Other => "other",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Info,
    Warning,
    Critical,
}

/// What a rule says about a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Match<'r> {
    /// The id of the rule.
    pub rule: &'r str,
    pub cause: Cause,
    pub severity: Severity,
    /// What the message reports together with others, if it does.
    pub incident: Option<&'r str>,
    /// The place of the rule among all. Special rules stand before general ones.
    pub order: usize,
    /// One sentence. It contains text of the message, so escape it before you print it.
    pub summary: String,
    /// What the rule found in the message, by name.
    pub captures: Vec<(&'r str, String)>,
    /// For a built-in rule, the names in its summary, in order. Translations refer to them by their position.
    pub built_in_names: Option<Vec<&'r str>>,
}

struct Rule {
    id: String,
    /// As `Definition::programs`, in lower case.
    programs: Vec<String>,
    incident: Option<String>,
    cause: Cause,
    severity: Severity,
    summary: Summary,
    is_built_in: bool,
    pattern: String,
    /// Compiled when a message first contains one of the rule's texts.
    regex: OnceLock<Option<Regex>>,
}

impl Rule {
    fn regex(&self) -> Option<&Regex> {
        self.regex.get_or_init(|| file::compile(&self.pattern).ok()).as_ref()
    }

    /// Whether the rule counts for a message of this program.
    fn applies(&self, program: Option<&str>, message: &str) -> bool {
        let names = |text: &str| {
            let text = text.to_ascii_lowercase();
            self.programs.iter().any(|name| text.contains(name))
        };
        self.programs.is_empty() || program.is_some_and(names) || names(message)
    }

    /// `order` is the place of the rule among all.
    fn matches(&self, order: usize, message: &str) -> Option<Match<'_>> {
        let regex = self.regex()?;
        let found = regex.captures(message)?;
        let captures: Vec<_> = regex
            .capture_names()
            .flatten()
            .filter_map(|name| Some((name, found.name(name)?.as_str().trim())))
            .filter(|(_, text)| !text.is_empty())
            .map(|(name, text)| (name, text.to_owned()))
            .collect();
        let summary = self.summary.fill(&captures);
        Some(Match {
            rule: &self.id,
            cause: self.cause,
            severity: self.severity,
            incident: self.incident.as_deref(),
            order,
            summary,
            captures,
            built_in_names: self.is_built_in.then(|| self.summary.names()),
        })
    }
}

/// A set of rules. The first one that matches counts.
pub struct Rules {
    rules: Vec<Rule>,
    /// Finds the texts that a message must contain for a rule to be tried.
    texts: Prefilter,
    /// The rule of each text.
    owners: Vec<usize>,
    definitions: Vec<Vec<String>>,
}

impl Rules {
    /// The rules that come with this crate.
    pub fn built_in() -> Rules {
        let definitions = FILES.iter().flat_map(|(name, text)| {
            file::read(text).unwrap_or_else(|error| panic!("rules/{name}.toml: {error}"))
        });
        let mut all = Rules::new(definitions.collect()).expect("the built-in rules are within the limits");
        all.rules.iter_mut().for_each(|rule| rule.is_built_in = true);
        all
    }

    /// Reads a file of rules, and checks each with its examples.
    pub fn parse(text: &str) -> Result<Rules, Error> {
        let definitions = file::read(text)?;
        file::check(&definitions)?;
        let rules = Rules::new(definitions.clone())?;
        for definition in &definitions {
            definition.check_examples(&rules)?;
        }
        Ok(rules)
    }

    /// Reads a file of rules that are tried before the built-in ones.
    pub fn parse_before_built_in(text: &str) -> Result<Rules, Error> {
        Rules::parse(text)?.followed_by(Rules::built_in())
    }

    /// Adds rules that are tried after these. Of two rules with the same id, the first one stays.
    pub fn followed_by(self, others: Rules) -> Result<Rules, Error> {
        let mut rules = self.rules;
        let mut texts = self.definitions;
        for (rule, contains) in others.rules.into_iter().zip(others.definitions) {
            if !rules.iter().any(|earlier| earlier.id == rule.id) {
                rules.push(rule);
                texts.push(contains);
            }
        }
        Rules::build(rules, texts)
    }

    /// What the first matching rule says about a message, which may have several lines.
    pub fn find(&self, message: &str) -> Option<Match<'_>> {
        self.find_where(None, message, |_| true)
    }

    /// The same for an event that begins with `line`. Some rules only count for a program that the line's header names.
    pub fn find_in(&self, line: &Line<'_>, event: &str) -> Option<Match<'_>> {
        self.find_where(line.process.as_deref(), &line.without_header(event), |_| true)
    }

    /// The same for the first matching rule whose cause is accepted. `program` wrote the message, if that is known.
    pub fn find_where(
        &self,
        program: Option<&str>,
        message: &str,
        accepts: impl Fn(Cause) -> bool,
    ) -> Option<Match<'_>> {
        let message = &message[..message.floor_char_boundary(MAX_MESSAGE)];
        let mut candidates: Vec<usize> = Vec::new();
        for text in self.texts.find_all(message) {
            let rule = self.owners[text];
            if !candidates.contains(&rule) {
                candidates.push(rule);
            }
        }
        candidates.sort_unstable();
        let mut accepted = candidates
            .into_iter()
            .map(|order| (order, &self.rules[order]))
            .filter(|(_, rule)| accepts(rule.cause) && rule.applies(program, message));
        accepted.find_map(|(order, rule)| rule.matches(order, message))
    }

    pub fn len(&self) -> usize {
        self.rules.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    fn new(definitions: Vec<Definition>) -> Result<Rules, Error> {
        let texts = definitions.iter().map(|definition| definition.contains.clone()).collect();
        let rules = definitions.into_iter().map(|definition| Rule {
            summary: Summary::parse(&definition.summary),
            is_built_in: false,
            id: definition.id,
            programs: definition.programs.iter().map(|name| name.to_ascii_lowercase()).collect(),
            incident: definition.incident,
            cause: definition.cause,
            severity: definition.severity,
            pattern: definition.pattern,
            regex: OnceLock::new(),
        });
        Rules::build(rules.collect(), texts)
    }

    fn build(rules: Vec<Rule>, definitions: Vec<Vec<String>>) -> Result<Rules, Error> {
        let owners = definitions
            .iter()
            .enumerate()
            .flat_map(|(rule, texts)| texts.iter().map(move |_| rule))
            .collect();
        let texts = Prefilter::new(definitions.concat()).map_err(|_| Error::TooMany)?;
        Ok(Rules { rules, texts, owners, definitions })
    }
}

/// The built-in files. Special rules stand before general ones.
const FILES: [(&str, &str); 13] = [
    ("kernel", include_str!("../../rules/kernel.toml")),
    ("storage", include_str!("../../rules/storage.toml")),
    ("systemd", include_str!("../../rules/systemd.toml")),
    ("clock", include_str!("../../rules/clock.toml")),
    ("postgresql", include_str!("../../rules/postgresql.toml")),
    ("mysql", include_str!("../../rules/mysql.toml")),
    ("redis", include_str!("../../rules/redis.toml")),
    ("proxy", include_str!("../../rules/proxy.toml")),
    ("jvm", include_str!("../../rules/jvm.toml")),
    ("go", include_str!("../../rules/go.toml")),
    ("python", include_str!("../../rules/python.toml")),
    ("node", include_str!("../../rules/node.toml")),
    ("generic", include_str!("../../rules/generic.toml")),
];

#[cfg(test)]
mod tests;
