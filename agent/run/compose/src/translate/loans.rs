//! Gives the services the live files of the sources that another workload replicates.

use super::{
    Translator, fields, items,
    outside::{is_relative, path_source},
    text,
};
use crate::project::{Loan, Source, normal_path};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A directory or volume whose live files are in the volume of another workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    pub lender: String,
    pub source: Source,
    /// The lender's `data.path`.
    pub data: PathBuf,
    /// Where the live files are on the lender's host.
    pub root: PathBuf,
}

impl Offer {
    fn loan_of(&self, source: &Source) -> Option<Loan> {
        let rest = match (&self.source, source) {
            (Source::Path(outer), Source::Path(inner)) => Path::new(inner).strip_prefix(outer).ok()?,
            _ => (self.source == *source).then_some(Path::new(""))?,
        };
        Some(Loan {
            lender: self.lender.clone(),
            source: source.clone(),
            data: self.data.clone(),
            root: self.root.clone(),
            path: self.root.join(rest).components().collect(),
        })
    }
}

impl Translator<'_> {
    /// A loan lasts as long as its mount, because the host's original is outdated even if the lender is gone.
    pub(super) fn borrow(&mut self) {
        let (config, options) = (self.config, self.options);
        for (name, service) in fields(&config.resolved["services"]) {
            for (key, source) in
                items(&service["volumes"]).filter_map(|mount| self.lendable(name, mount)).collect::<Vec<_>>()
            {
                let offered = || {
                    let loans = options.offers.iter().filter_map(|offer| offer.loan_of(&source));
                    loans
                        .max_by_key(|loan| loan.root.as_os_str().len())
                        .filter(|_| !self.is_replicated_now(&source))
                };
                // A lender that was applied again may keep the source in another place.
                let renewed = |known: &Loan| {
                    let offers = options.offers.iter().filter(|offer| offer.lender == known.lender);
                    let loans = offers.filter_map(|offer| offer.loan_of(&known.source));
                    loans.max_by_key(|loan| loan.root.as_os_str().len()).unwrap_or_else(|| known.clone())
                };
                let Some(loan) = options.loans.get(&key).map(renewed).or_else(offered) else { continue };
                let line = format!("{source} is in the data of {}, so the two run on one host", loan.lender);
                if self.result.project.loans.insert(key, loan).is_none() {
                    self.result.overview.push(self.mask.text(&line));
                }
            }
        }
    }

    /// The source of a mount that may be borrowed, after its key in `Project::loans`.
    fn lendable(&self, service: &str, mount: &Value) -> Option<(String, Source)> {
        let written = text(&mount["source"]);
        match text(&mount["type"]) {
            "bind" => {
                let path = normal_path(written);
                let source = path_source(&path);
                let is_relative = is_relative(self.config, service, mount);
                Some((if is_relative { self.path_in_data(&path) } else { source.name().to_owned() }, source))
            }
            "volume" if !written.is_empty() => {
                let volume = &self.config.resolved["volumes"][written];
                let name = text(&volume["name"]);
                // Unrelated projects get equal default names if their directories have the same name.
                let is_private =
                    volume["external"] != true && name == format!("{}_{written}", self.result.project.name);
                (!is_private).then(|| (name.to_owned(), Source::Volume(name.to_owned())))
            }
            _ => None,
        }
    }

    pub(super) fn loan_for(&self, service: &str, mount: &Value) -> Option<&Loan> {
        self.result.project.loans.get(&self.lendable(service, mount)?.0)
    }
}

/// What the engine gets instead of this mount.
pub(super) fn live_mount(loan: &Loan, mount: &Value) -> Value {
    let subpath = mount["volume"]["subpath"].as_str();
    let source = subpath.map_or_else(|| loan.path.clone(), |subpath| loan.path.join(subpath));
    json!({
        "type": "bind",
        "source": source,
        "target": mount["target"],
        "read_only": mount["read_only"] == true,
        "bind": { "create_host_path": false },
    })
}
