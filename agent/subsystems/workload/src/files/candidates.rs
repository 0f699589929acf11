//! The two sets of values that an instance may get: the newest values of its secrets, or the last good ones.

use super::{Installation, key_pairs};
use cluster_core::{
    ledger::{FileSource, Secret, WorkloadSpec},
    text::Text,
};
use holdfast_secrets::{Values, earlier_name};
use std::{collections::BTreeMap, sync::Arc};

pub(super) struct Candidate {
    pub installation: Installation,
    /// Empty for the newest values.
    pub earlier_secrets: BTreeMap<String, u64>,
    pub secrets_through: u64,
    /// Set if only one of a certificate and its key has changed.
    pub mismatch: Option<Text>,
}

impl Installation {
    /// In the order in which they are tried.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let mut newest = Candidate {
            installation: self.clone(),
            earlier_secrets: BTreeMap::new(),
            secrets_through: self.values.newest_of(self.spec.loaded_secrets()),
            mismatch: None,
        };
        let Some(last_good) = &self.provision.last_good else { return vec![newest] };
        let Some(values) = self.values.with_earlier(&last_good.versions) else { return vec![newest] };
        let (old, new) = (contents(&self.spec, &values), contents(&self.spec, &self.values));
        newest.mismatch = key_pairs::find_mismatch(&old, &new);
        let versions = key_pairs::without_renewed_pairs(&last_good.versions, &old, &new);
        let Some(values) = self.values.with_earlier(&versions).filter(|_| !versions.is_empty()) else {
            return vec![newest];
        };
        let mut installation = Self { values: Arc::new(values), ..self.clone() };
        installation.spec.exec.secrets = variables_with(&self.spec, &versions);
        let earlier = Candidate {
            installation,
            earlier_secrets: versions,
            secrets_through: last_good.through,
            mismatch: None,
        };
        if last_good.is_preferred { vec![earlier, newest] } else { vec![newest, earlier] }
    }

    /// Describes a certificate and a key that match in the running version, but not in this one.
    pub(super) fn mismatch_since(&self, running: &WorkloadSpec) -> Option<Text> {
        key_pairs::find_mismatch(&contents(running, &self.values), &contents(&self.spec, &self.values))
    }
}

fn contents<'a>(spec: &'a WorkloadSpec, values: &'a Values) -> key_pairs::Contents<'a> {
    let secrets = spec.loaded_secrets().filter_map(|name| Some((name, &values.get(name).ok()?[..])));
    let plain_files = spec.files.iter().filter_map(|(path, file)| match &file.source {
        FileSource::Content(content) => Some((path.as_str(), &content[..])),
        FileSource::Substituted { .. } | FileSource::Secret(_) | FileSource::Download { .. } => None,
    });
    secrets.chain(plain_files).collect()
}

/// The workload's secret variables, with these earlier versions in the place of the newest.
#[must_use]
pub fn variables_with(spec: &WorkloadSpec, earlier: &BTreeMap<String, u64>) -> BTreeMap<String, Secret> {
    let mut variables = spec.exec.secrets.clone();
    for secret in variables.values_mut() {
        if let Some((name, version)) = secret.name().and_then(|name| earlier.get_key_value(name)) {
            *secret = Secret::Cluster(earlier_name(name, *version));
        }
    }
    variables
}
