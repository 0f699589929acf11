//! The paths that configuration files refer to, such as certificates and log directories.
//!
//! No file's syntax is known, so the service may not use such a path. Findings about them are therefore only notes.

use crate::{
    access::{Access, READ},
    files::{Listing, Managed},
    service::lists,
    setup::named,
};
use cluster_core::text::{Text, catalogue::standbys};
use holdfast_systemd::Definition;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// For each file, and for each service.
const PATHS_MAX: usize = 32;
/// Other paths outside /etc may be outputs of the service.
const EXTENSIONS: &str = "crt jks key p12 pem so";

/// Skips comments and files that aren't text.
pub fn paths_in(content: &[u8]) -> Vec<PathBuf> {
    let lines = str::from_utf8(content).unwrap_or_default().lines();
    // A semicolon also ends a directive, which another one may follow.
    let lines = lines.filter(|line| !line.trim_start().starts_with(';'));
    let settings = lines.filter_map(|line| line.split('#').next());
    let words =
        settings.flat_map(|line| line.split([' ', '\t', '"', '\'', '=', ':', ';', ',', '<', '>', '(', ')']));
    let paths: BTreeSet<&Path> = words.filter_map(needed_path).collect();
    paths.into_iter().take(PATHS_MAX).map(Path::to_owned).collect()
}

/// Whether a service that names this file would hardly start without it. Packages name a test certificate that is rarely used.
pub fn is_essential(path: &Path) -> bool {
    let is_listed = path
        .extension()
        .and_then(|extension| extension.to_str())
        .is_some_and(|extension| lists(EXTENSIONS, extension));
    is_listed && !path.to_string_lossy().contains("snakeoil")
}

fn needed_path(word: &str) -> Option<&Path> {
    if !word.starts_with('/') || word.starts_with("//") || word.contains(['*', '$', '%']) {
        return None;
    }
    let path = Path::new(word);
    let extension = path.extension().unwrap_or_default().to_str()?;
    if extension == "log" {
        return path.parent();
    }
    (path.starts_with("/etc") || lists(EXTENSIONS, extension)).then_some(path)
}

/// Only names of existing files leave the running host, and no other text of its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mentions {
    existing: BTreeSet<PathBuf>,
    /// By the service's user.
    readable: BTreeSet<PathBuf>,
}

impl Mentions {
    /// For the running host. Leaves out what is compared anyway.
    pub fn find(paths: &BTreeSet<&PathBuf>, compared: &Listing, managed: &Managed, access: &Access) -> Self {
        let others = paths.iter().copied().filter(|path| !compared.has_searched(path)).take(PATHS_MAX);
        let existing: BTreeSet<PathBuf> =
            others.filter(|path| !managed.contains(path) && path.exists()).cloned().collect();
        let readable = existing.iter().filter(|path| access.may_use(path, READ)).cloned().collect();
        Self { existing, readable }
    }

    /// For a standby that would get this configuration with a volume.
    pub fn all_differences(&self, definition: &Definition, managed: &Managed, access: &Access) -> Vec<Text> {
        self.differences(&self.existing.iter().collect(), definition, managed, access)
    }

    /// For a standby, whose own configuration refers to `paths`.
    pub fn differences(
        &self,
        paths: &BTreeSet<&PathBuf>,
        definition: &Definition,
        managed: &Managed,
        access: &Access,
    ) -> Vec<Text> {
        let is_needed = |path: &&PathBuf| paths.contains(path) && !definition.provides(path);
        let missing =
            self.existing.iter().filter(is_needed).filter(|path| !path.exists() && managed.is_missing(path));
        let missing: Vec<String> = missing.map(|path| path.display().to_string()).collect();
        let closed = self
            .readable
            .iter()
            .filter(is_needed)
            .find(|path| !access.may_use(path, READ) && !managed.covers(path));
        let mut texts = Vec::from_iter(closed.map(|path| access.denial(path)));
        if !missing.is_empty() {
            texts.push(standbys::REFERENCE_MISSING.with(&[&named(&Vec::from_iter(&missing))]));
        }
        texts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn inputs_and_log_directories_are_found() {
        let content =
            b"listen 443; certificate /etc/ssl/shop.pem; # /etc/old\n ;/etc/older\nkey=\"/srv/shop.key\"\nlog /var/log/shop/a.log;\n\
                        include /etc/shop/*;\ndata /var/lib/shop\nurl https://example.com/a.pem\n";
        assert_eq!(
            paths_in(content),
            ["/etc/ssl/shop.pem", "/srv/shop.key", "/var/log/shop"].map(PathBuf::from)
        );
    }

    #[test]
    fn a_path_is_missing_only_if_the_running_host_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let [used, unused] = ["used.pem", "unused.pem"].map(|name| dir.path().join(name));
        let paths = BTreeSet::from([&used, &unused]);
        let (managed, access) = (Managed::default(), Access::default());
        fs::write(&used, "").unwrap();
        let running = Mentions::find(&paths, &Listing::default(), &managed, &access);
        let differences = || running.differences(&paths, &Definition::default(), &managed, &access);
        assert!(differences().is_empty());
        fs::remove_file(&used).unwrap();
        assert!(differences()[0].has(standbys::REFERENCE_MISSING));
    }
}
