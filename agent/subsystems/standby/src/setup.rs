//! How a service is set up on one host, and how that differs from the running host.

use crate::{
    files::{Listing, Managed},
    mentions::Mentions,
    moving::MovingConfiguration,
    packages::Package,
    ports::Port,
    versions,
};
use cluster_core::text::{Text, catalogue::standbys};
use holdfast_docker::inventory::Image;
use serde::{Deserialize, Serialize};
use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// How many files one observation names.
const FILES_NAMED: usize = 5;

/// Agents of different releases exchange this as JSON, so fields are only added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    /// `None` if the package manager hasn't answered.
    pub packages: Option<BTreeMap<String, Package>>,
    /// That of a single container.
    pub image: Option<Image>,
    pub configuration: Listing,
    /// Those of `Service::inputs` that exist. Only the running host fills in this field and the following ones.
    pub inputs: BTreeSet<PathBuf>,
    /// The workload's files and data, as far as its user may enter the directories above them.
    pub reached: BTreeSet<PathBuf>,
    pub mentions: Mentions,
    /// Those of the configuration that is in a volume.
    pub mentions_in_volume: Mentions,
    pub moving: MovingConfiguration,
    pub ports: BTreeSet<Port>,
    /// See `Listeners::network`.
    pub network: String,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// `None` if the versions aren't known.
    pub downgrades: Option<Vec<Text>>,
    pub differences: Vec<Text>,
}

impl Setup {
    pub fn compare(&self, running: &Self, managed: &Managed) -> Comparison {
        let mut differences = file_differences(&self.configuration, &running.configuration, managed);
        let Some((own, theirs)) = self.packages.as_ref().zip(running.packages.as_ref()) else {
            return Comparison { downgrades: None, differences };
        };
        let mut downgrades = Vec::new();
        for (name, theirs) in theirs {
            // Some names have a version, such as mariadb-server-10.5.
            let renamed = || own.iter().find(|(other, _)| letters(other).eq(letters(name)));
            let Some((name, own)) = own.get_key_value(name).or_else(renamed) else {
                differences.push(standbys::PACKAGE_MISSING.with(&[name]));
                continue;
            };
            let order = versions::compare(own.manager, &own.version, &theirs.version);
            if order == Ordering::Less && own.manager == theirs.manager {
                downgrades.push(standbys::PACKAGE_OLDER.with(&[name, &own.version, &theirs.version]));
            } else if order != Ordering::Equal {
                differences.push(standbys::PACKAGE_DIFFERS.with(&[name, &own.version, &theirs.version]));
            }
        }
        if let (Some(own), Some(theirs)) = (&self.image, &running.image)
            && own.architecture == theirs.architecture
            && own.content != theirs.content
        {
            if own.created_s.is_some() && own.created_s < theirs.created_s {
                downgrades.push(standbys::IMAGE_OLDER.text());
            } else {
                differences.push(standbys::IMAGE_DIFFERS.text());
            }
        }
        Comparison { downgrades: Some(downgrades), differences }
    }
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(char::is_ascii_alphabetic)
}

fn file_differences(own: &Listing, running: &Listing, managed: &Managed) -> Vec<Text> {
    let differs = |path: &&String| {
        let [own, theirs] = [own, running].map(|listing| listing.files.get(*path)?.checksum.as_ref());
        own.zip(theirs).is_some_and(|(own, theirs)| own != theirs)
    };
    let changed: Vec<&String> = own.files.keys().filter(differs).collect();
    let missing = running.files.keys().filter(|path| own.lacks(path)).collect();
    let extra = own.files.keys().filter(|path| running.lacks(path)).collect();
    let mut texts = Vec::new();
    for (template, mut paths) in [
        (standbys::FILES_DIFFER, changed),
        (standbys::FILES_MISSING, missing),
        (standbys::FILES_EXTRA, extra),
    ] {
        // The running host's listing may be from before a workload got this file.
        paths.retain(|path| !managed.contains(Path::new(path)));
        if !paths.is_empty() {
            texts.push(template.with(&[&named(&paths)]));
        }
    }
    texts
}

pub fn named(paths: &[&String]) -> Text {
    let first: Vec<String> =
        paths.iter().take(FILES_NAMED).map(|path| path.replace(char::is_control, "?")).collect();
    match paths.len() - first.len() {
        0 => first.join(", ").into(),
        more => standbys::MORE_FILES.with(&[&first.join(", "), &more]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn setup(package: &str, version: &str, files: &[(&str, Option<&str>)]) -> Setup {
        let files: BTreeMap<_, _> = files
            .iter()
            .map(|(path, checksum)| (path, json!({ "checksum": checksum, "is_readable": true })))
            .collect();
        let encoded = json!({
            "packages": { package: { "manager": "Dpkg", "version": version } },
            "configuration": { "files": files, "searched": ["/etc/db"] },
            "of_a_later_release": 1,
        });
        serde_json::from_value(encoded).unwrap()
    }

    #[test]
    fn differences_name_files_and_nothing_that_is_unknown() {
        let (one, other) = (Some("1"), Some("2"));
        let running = setup(
            "db",
            "1",
            &[("/etc/db/a", one), ("/etc/db/b", one), ("/etc/db/key", one), ("/etc/x", one)],
        );
        let own = setup("db", "1", &[("/etc/db/a", other), ("/etc/db/c", one), ("/etc/db/key", None)]);
        let expected = [
            standbys::FILES_DIFFER.with(&[&"/etc/db/a"]),
            standbys::FILES_MISSING.with(&[&"/etc/db/b"]),
            standbys::FILES_EXTRA.with(&[&"/etc/db/c"]),
        ];
        assert_eq!(own.compare(&running, &Managed::default()).differences, expected);
        assert!(running.compare(&running, &Managed::default()).differences.is_empty());
    }

    #[test]
    fn only_an_older_package_is_a_downgrade() {
        let running = setup("db-server", "10.11", &[]);
        let counts = |own: Setup| {
            let found = own.compare(&running, &Managed::default());
            (found.downgrades.map(|all| all.len()), found.differences.len())
        };
        assert_eq!(counts(setup("db-server-10.5", "10.5", &[])), (Some(1), 0));
        assert_eq!(counts(setup("db-server", "11.0", &[])), (Some(0), 1));
        assert_eq!(counts(setup("other", "1", &[])), (Some(0), 1));
        assert_eq!(counts(Setup::default()), (None, 0));
    }

    #[test]
    fn an_older_image_is_a_downgrade_only_with_other_content() {
        let with_image = |content: &str, created_s: i64| {
            let image =
                Image { content: Some(content.to_owned()), created_s: Some(created_s), ..Image::default() };
            Setup { image: Some(image), ..setup("db", "1", &[]) }
        };
        let compare = |own: Setup| own.compare(&with_image("a", 2), &Managed::default());
        assert_eq!(compare(with_image("b", 1)).downgrades.unwrap(), [standbys::IMAGE_OLDER.text()]);
        assert_eq!(compare(with_image("b", 3)).differences, [standbys::IMAGE_DIFFERS.text()]);
        assert_eq!(compare(with_image("a", 1)), compare(with_image("a", 2)));
    }
}
