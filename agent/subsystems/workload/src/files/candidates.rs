//! The two sets of values that an instance may get: the newest values of its secrets, or the last good ones.

use super::{Installation, key_pairs};
use cluster_core::{
    ledger::{FileSource, Secret, WorkloadSpec},
    text::Text,
};
use holdfast_compose::project::{self, Project};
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
        let inline = inline_files(&self.spec, &self.values);
        let old = contents(&self.spec, &values, &inline);
        let new = contents(&self.spec, &self.values, &inline);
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
        let old_inline = inline_files(running, &self.values);
        let new_inline = inline_files(&self.spec, &self.values);
        let old = contents(running, &self.values, &old_inline);
        let new = contents(&self.spec, &self.values, &new_inline);
        key_pairs::find_mismatch(&old, &new)
    }
}

/// The files that a Compose project stores inside its own secret, such as private keys. Each has the path that it would have
/// as a plain file.
type InlineFiles = BTreeMap<String, Vec<u8>>;

fn inline_files(spec: &WorkloadSpec, values: &Values) -> InlineFiles {
    let installation = project::Installation::of(&spec.name);
    let project_file = spec.files.get(&installation.project().display().to_string());
    let encoded = project_file.and_then(|file| match &file.source {
        FileSource::Secret(name) => values.get(name).ok().map(|value| &value[..]),
        other => other.content(),
    });
    let project = encoded.and_then(|encoded| Project::decode(encoded).ok()).unwrap_or_default();
    let files = project.inline_files().into_iter();
    files.map(|(path, content)| (installation.file(path).display().to_string(), content)).collect()
}

fn contents<'a>(
    spec: &'a WorkloadSpec,
    values: &'a Values,
    inline: &'a InlineFiles,
) -> key_pairs::Contents<'a> {
    let secrets = spec.loaded_secrets().filter_map(|name| Some((name, &values.get(name).ok()?[..])));
    let plain_files = spec.files.iter().filter_map(|(path, file)| match &file.source {
        FileSource::Content(content) => Some((path.as_str(), &content[..])),
        FileSource::Substituted { .. } | FileSource::Secret(_) | FileSource::Download { .. } => None,
    });
    let inline = inline.iter().map(|(path, content)| (path.as_str(), content.as_slice()));
    secrets.chain(plain_files).chain(inline).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{FileSpec, Kind};
    use holdfast_compose::project::{Content, File};

    #[test]
    fn the_files_inside_a_project_are_searched_for_key_pairs() {
        // "key" in Base64.
        let key = File { content: Content::Inline("a2V5".to_owned()), mode: 0o400, user: 0, group: 0 };
        let project = Project { files: [("secrets/web/key".to_owned(), key)].into(), ..Project::default() };
        let mut spec = WorkloadSpec::new("shop", Kind::Singleton, &[]);
        let project_file = FileSpec::new(FileSource::Content(project.encode().into()));
        spec.files.insert("/run/holdfast/compose/shop/project.json".to_owned(), project_file);
        let values = Values::default();
        let inline = inline_files(&spec, &values);
        let found = contents(&spec, &values, &inline);
        assert_eq!(found["/run/holdfast/compose/shop/secrets/web/key"], b"key");
    }
}
