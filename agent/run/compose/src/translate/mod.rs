//! Makes a `Project` of what Compose has read, and says what is replicated, what stays on a host, and what is refused.

mod addresses;
mod files;
mod keys;
mod loans;
mod mounts;
mod outside;
#[cfg(test)]
mod outside_tests;
mod overview;
mod ports;
mod service;
mod system;
#[cfg(test)]
mod tests;

pub use loans::Offer;
pub use outside::{Nature, is_engine_socket, outside_sources};

use crate::{
    config::Config,
    listing,
    mask::{self, Mask},
    project::{Condition, Definition, FIRST_VERSION, Loan, Project, Source, VERSION},
};
use cluster_core::{
    ledger::{FileSource, PortProtocol},
    limits::SERVICES_MAX,
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::PathBuf,
};

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// As in `Project`.
    pub as_compose: bool,
    pub allow_engine_socket: bool,
    /// Those of the workload.
    pub addresses: Vec<IpAddr>,
    pub data_path: String,
    /// The profiles that the user has named this time. One that is kept from the present version may be gone.
    pub named_profiles: Vec<String>,
    /// `Project::sources` of the present version. A source keeps its data, however the file spells it.
    pub sources: BTreeMap<String, Source>,
    /// Compose itself has run the project so far.
    pub is_adoption: bool,
    /// `Project::ignored_access` of the present version.
    pub ignored_access: BTreeSet<String>,
    /// `Project::data_paths` of the present version.
    pub data_paths: BTreeSet<String>,
    /// `data.ignore`.
    pub ignored_paths: Vec<String>,
    /// What the project's host has at the `outside_sources`, by their names.
    pub natures: BTreeMap<String, Nature>,
    /// What `~` means.
    pub home: Option<PathBuf>,
    /// What other workloads replicate.
    pub offers: Vec<Offer>,
    /// `Project::loans` of the present version.
    pub loans: BTreeMap<String, Loan>,
}

#[derive(Debug, Default)]
pub struct Translation {
    /// Without what only a host can tell: the digests of its images, its imports and its original.
    pub project: Project,
    /// The files that the agent installs, by their keys in `Project::files`.
    pub installed: BTreeMap<String, FileSource>,
    /// Where Compose would have the content of each path in the data.
    pub sources: BTreeMap<String, Source>,
    pub ports: BTreeMap<String, (u16, PortProtocol)>,
    pub external_networks: BTreeSet<String>,
    /// The services whose `pull_policy` asks for the newest image.
    pub always_pulled: BTreeSet<String>,
    /// The volumes and absolute paths whose files another project could mount, too, on the same host only.
    pub shared: BTreeSet<String>,
    /// How the mounts are treated, unless that needs a warning.
    pub overview: Vec<String>,
    pub notes: Vec<String>,
    /// With any of these, the project can't be applied.
    pub refusals: Vec<String>,
}

struct Translator<'c> {
    config: &'c Config,
    options: &'c Options,
    mask: Mask,
    inline: files::InlineFiles,
    outside: outside::Outside,
    treatments: BTreeMap<overview::Treatment, Vec<String>>,
    result: Translation,
}

/// Reads the files that the project mounts.
#[must_use]
pub fn translate(config: &Config, options: &Options) -> Translation {
    let hidden = hidden_values(config);
    let mut translator = Translator {
        config,
        options,
        mask: Mask::new(&hidden),
        inline: files::InlineFiles::default(),
        outside: outside::Outside::new(config, &options.ignored_paths),
        treatments: BTreeMap::new(),
        result: Translation::default(),
    };
    let project = &mut translator.result.project;
    project.version = if options.as_compose { VERSION } else { FIRST_VERSION };
    project.as_compose = options.as_compose;
    project.name = text(&config.resolved["name"]).to_owned();
    project.hidden = hidden;
    translator.all();
    translator.result
}

impl Translator<'_> {
    fn all(&mut self) {
        let config = self.config;
        for (key, _) in fields(&config.resolved).filter(|(key, _)| !keys::is_known_at_top(key)) {
            self.refuse(format!("`{key}` isn't supported; remove it"));
        }
        self.repeat_warnings();
        self.check_profiles();
        self.networks();
        self.borrow();
        let binds = self.binds();
        for (name, definition) in fields(&config.resolved["services"]) {
            let service = self.service(name, definition, &binds);
            self.result.project.services.insert(name.clone(), service);
        }
        self.complete_awaited_services();
        self.limit_ports();
        self.check_sizes();
        self.describe_treatments();
        self.result.project.sources = self.result.sources.clone();
        self.result.project.sources.extend(self.options.sources.clone());
    }

    /// Compose warns of each variable that isn't set, and a large project has hundreds of optional ones.
    fn repeat_warnings(&mut self) {
        let warnings =
            self.config.warnings.iter().filter(|warning| !warning.contains("`version` is obsolete"));
        let mut unset = Vec::new();
        for warning in BTreeSet::from_iter(warnings) {
            match warning.split_once(" variable is not set").and_then(|(start, _)| start.split('"').nth(1)) {
                Some(variable) => unset.push(variable),
                None => self.warn(format!("Compose: {warning}")),
            }
        }
        if !unset.is_empty() {
            self.warn(format!(
                "{} {} empty; variables come from .env, not from the shell",
                listing::all(&unset),
                listing::choose(unset.len(), "isn't set, so it is", "aren't set, so they are")
            ));
        }
    }

    /// Compose ignores a misspelt profile, so an update would remove the services of the intended one.
    fn check_profiles(&mut self) {
        let services = fields(&self.config.resolved["services"]);
        let mut known: BTreeSet<&str> =
            services.flat_map(|(_, service)| items(&service["profiles"])).map(text).collect();
        // These select all profiles, and none.
        known.extend(["*", ""]);
        for profile in self.options.named_profiles.iter().filter(|profile| !known.contains(profile.as_str()))
        {
            self.refuse(format!("no service has the profile \"{profile}\"; `docker compose config --profiles` lists the profiles"));
        }
    }

    fn networks(&mut self) {
        for (key, network) in fields(&self.config.resolved["networks"]) {
            let mut definition = without_extensions(network);
            if network["external"] == true {
                let name = text(&network["name"]);
                if !self.options.as_compose {
                    self.warn(format!("the external network {name} doesn't move; create it on each host"));
                }
                self.result.external_networks.insert(name.to_owned());
            } else if !self.options.as_compose {
                definition.remove("name");
            }
            if network["driver"] == "overlay" {
                self.note(format!("network {key} becomes a bridge, because all services run on one host"));
                definition.retain(|key, _| !["driver", "driver_opts", "attachable"].contains(&key.as_str()));
            }
            addresses::separate_dynamic(key, &mut definition, &self.config.resolved["services"]);
            if self.options.as_compose && crate::networks::Network::read(&definition).is_none() {
                self.refuse(format!(
                    "network {key} has a setting in an unknown form; write its options as strings"
                ));
            }
            self.result.project.networks.insert(key.clone(), definition);
        }
    }

    /// A service whose completion others wait for must be able to complete, whatever its restart policy is.
    fn complete_awaited_services(&mut self) {
        let services = &mut self.result.project.services;
        let dependencies = services.values().flat_map(|service| &service.depends_on);
        let awaited = dependencies.filter(|(_, how)| how.condition == Condition::Completed);
        let awaited: BTreeSet<String> = awaited.map(|(name, _)| name.clone()).collect();
        for (_, service) in services.iter_mut().filter(|(name, _)| awaited.contains(*name)) {
            service.completes = true;
        }
    }

    fn check_sizes(&mut self) {
        let containers: u64 =
            self.result.project.services.values().map(|service| u64::from(service.replicas)).sum();
        if !(1..=SERVICES_MAX as u64).contains(&containers) {
            self.refuse(format!(
                "the project has {containers} containers, and may have 1 to {SERVICES_MAX}; check its profiles and replicas"
            ));
        }
    }

    fn note(&mut self, note: String) {
        let note = self.mask.text(&note);
        if !self.result.notes.contains(&note) {
            self.result.notes.push(note);
        }
    }

    fn warn(&mut self, warning: String) {
        self.note(format!("warning: {warning}"));
    }

    fn refuse(&mut self, refusal: String) {
        let refusal = self.mask.text(&refusal);
        if !self.result.refusals.contains(&refusal) {
            self.result.refusals.push(refusal);
        }
    }
}

/// A value that the Compose file has itself is often an ordinary word, such as `postgres`, so it isn't masked.
fn hidden_values(config: &Config) -> BTreeSet<String> {
    let environments =
        fields(&config.resolved["services"]).flat_map(|(_, service)| fields(&service["environment"]));
    let variables = config.variables.iter().map(|(name, value)| (name, value.as_str()));
    let all = variables.chain(environments.map(|(name, value)| (name, text(value))));
    let passwords = all.flat_map(|(name, value)| mask::passwords_in(name, value));
    // The words spare most values of a large project a search of the whole text.
    let words: BTreeSet<&str> =
        config.text.split(|c: char| c.is_whitespace() || "\"'=,".contains(c)).collect();
    let is_literal = |password: &&str| words.contains(password) || config.text.contains(password);
    BTreeSet::from_iter(passwords)
        .into_iter()
        .filter(|password| !is_literal(password))
        .map(str::to_owned)
        .collect()
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Empty unless it is a string.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn without_extensions(value: &Value) -> Definition {
    let kept = fields(value).filter(|(key, value)| !key.starts_with("x-") && !value.is_null());
    kept.map(|(key, value)| (key.clone(), value.clone())).collect()
}
