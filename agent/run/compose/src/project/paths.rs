//! Where the files of a project are: on their host, in the data, and in the installed version.

use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt,
    path::{Component, Path, PathBuf},
};

/// The directory in the data with the volumes that have no name.
pub const ANONYMOUS: &str = "anonymous";
/// The directory in the data with the absolute paths.
pub const HOST: &str = "host";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Path(String),
    /// A volume of the engine.
    Volume(String),
}

impl Source {
    /// The path, or the engine's name of the volume. Only a path begins with a slash.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Path(name) | Self::Volume(name) => name,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => f.write_str(path),
            Self::Volume(name) => write!(f, "Docker's volume {name}"),
        }
    }
}

/// The path in the data of a volume without a name.
#[must_use]
pub fn anonymous_path(service: &str, target: &str) -> String {
    let name = target.trim_matches('/').replace('%', "%25").replace('/', "%2F");
    format!("{ANONYMOUS}/{service}/{name}")
}

/// The path in the data that has the content of `source`. A directory also has what is in it.
#[must_use]
pub fn place_of(sources: &BTreeMap<String, Source>, source: &Source) -> Option<String> {
    let places = sources.iter().filter_map(|(path, known)| match (known, source) {
        (Source::Path(outer), Source::Path(inner)) => {
            Some((path, Path::new(inner).strip_prefix(outer).ok()?))
        }
        _ => (known == source).then_some((path, Path::new(""))),
    });
    let (path, rest) = places.min_by_key(|(_, rest)| rest.as_os_str().len())?;
    Some(format!("{path}/{}", rest.display()).trim_end_matches('/').to_owned())
}

/// An absolute path without `.`, `..` and a slash at its end, as the engine mounts it.
#[must_use]
pub fn normal_path(path: &str) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in Path::new(path).components() {
        if part == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(part);
        }
    }
    normal
}

/// Whether one of the paths is within the other.
#[must_use]
pub fn overlap(one: &str, other: &str) -> bool {
    is_within(one, other) || is_within(other, one)
}

/// Whether `path` is `directory`, or lies below it.
#[must_use]
pub fn is_within(path: &str, directory: &str) -> bool {
    Path::new(path).starts_with(directory)
}

/// Where the agent installs the files of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Installation(pub PathBuf);

impl Installation {
    #[must_use]
    pub fn of(workload: &str) -> Self {
        Self(PathBuf::from("/run/holdfast/compose").join(workload))
    }

    #[must_use]
    pub fn project(&self) -> PathBuf {
        self.0.join("project.json")
    }

    /// `path` is a key of `Project::files`.
    #[must_use]
    pub fn file(&self, path: &str) -> PathBuf {
        self.0.join(path)
    }
}
