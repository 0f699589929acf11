//! Files of rules.

use std::collections::HashSet;

use regex::{Regex, RegexBuilder};
use serde::Deserialize;

use super::summary::Summary;
use super::{Cause, Rules, Severity};

/// The shortest text that is worth a search: shorter ones are in most messages.
const MIN_TEXT: usize = 4;
const MAX_RULES: usize = 2000;
/// Bytes that a compiled pattern may take.
const MAX_REGEX: usize = 1 << 20;

/// Why a file of rules can't be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the file isn't valid: {0}")]
    Toml(#[from] toml::de::Error),
    #[error("there are too many rules or texts: keep at most {MAX_RULES} rules")]
    TooMany,
    #[error("two rules have the id \"{0}\": rename one of them")]
    Duplicate(String),
    #[error("rule \"{id}\": {problem}")]
    Rule { id: String, problem: String },
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Definition {
    pub id: String,
    /// The pattern is only tried on messages that contain one of these texts, in any case.
    pub contains: Vec<String>,
    /// Unless this is empty, the rule only counts for these programs: the header or the message must contain one of
    /// these texts, in any case.
    #[serde(default)]
    pub programs: Vec<String>,
    pub pattern: String,
    /// Several messages may report one incident, such as a kill. Those of rules with the same name are one cause, if they
    /// come together. The first of the rules says what it was.
    pub incident: Option<String>,
    pub cause: Cause,
    pub severity: Severity,
    pub summary: String,
    /// Messages that match, each with its summary.
    #[serde(default)]
    pub examples: Vec<(String, String)>,
    /// Similar messages that don't match.
    #[serde(default)]
    pub others: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    rule: Vec<Definition>,
}

pub(super) fn read(text: &str) -> Result<Vec<Definition>, Error> {
    Ok(toml::from_str::<File>(text)?.rule)
}

pub(super) fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).size_limit(MAX_REGEX).build()
}

/// Checks all that can be checked without a message.
pub(super) fn check(definitions: &[Definition]) -> Result<(), Error> {
    if definitions.len() > MAX_RULES {
        return Err(Error::TooMany);
    }
    let mut ids = HashSet::new();
    for definition in definitions {
        if !ids.insert(&definition.id) {
            return Err(Error::Duplicate(definition.id.clone()));
        }
        definition.check()?;
    }
    Ok(())
}

impl Definition {
    fn error(&self, problem: String) -> Error {
        Error::Rule { id: self.id.clone(), problem }
    }

    fn check(&self) -> Result<(), Error> {
        if self.contains.is_empty() {
            let problem = "`contains` is empty: name a text that every matching message has";
            return Err(self.error(problem.to_owned()));
        }
        if let Some(text) = self.contains.iter().find(|text| text.len() < MIN_TEXT) {
            let problem =
                format!("the text {text:?} in `contains` is too short: use {MIN_TEXT} characters or more");
            return Err(self.error(problem));
        }
        let regex =
            compile(&self.pattern).map_err(|error| self.error(format!("correct `pattern`: {error}")))?;
        for name in Summary::parse(&self.summary).names() {
            if !regex.capture_names().flatten().any(|capture| capture == name) {
                let problem =
                    format!("`summary` uses {{{name}}}, but `pattern` has no group (?<{name}>…): add it");
                return Err(self.error(problem));
            }
        }
        Ok(())
    }

    pub fn check_examples(&self, rules: &Rules) -> Result<(), Error> {
        // Examples are messages of the first program, without a header. The others may come from any program.
        let program = self.programs.first().map(String::as_str);
        for (message, summary) in &self.examples {
            let problem = match rules.find_where(program, message, |_| true) {
                None => format!(
                    "it doesn't match its example {message:?}: correct `contains`, `pattern` or the example"
                ),
                Some(found) if found.rule != self.id => {
                    format!(
                        "rule \"{}\" matches the example {message:?} first: move it behind this rule",
                        found.rule
                    )
                }
                Some(found) if found.summary != *summary => {
                    format!(
                        "the summary of {message:?} is {:?}: correct `summary` or the example",
                        found.summary
                    )
                }
                Some(_) => continue,
            };
            return Err(self.error(problem));
        }
        for message in &self.others {
            if rules.find(message).is_some_and(|found| found.rule == self.id) {
                return Err(self.error(format!(
                    "it matches {message:?}, which is in `others`: make `pattern` stricter"
                )));
            }
        }
        Ok(())
    }
}
