//! Where the files of the kernel are.

use std::path::{Path, PathBuf};

/// The directories and files that everything in this crate is read from. The default is the host that this process
/// runs on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roots {
    pub proc: PathBuf,
    pub sys: PathBuf,
    pub kmsg: PathBuf,
    /// The root directory of the host, with the file systems that are mounted below it.
    pub files: PathBuf,
    /// The directory in `proc` of the process whose mounts and network are measured.
    pub process: String,
}

impl Default for Roots {
    fn default() -> Self {
        Self {
            proc: "/proc".into(),
            sys: "/sys".into(),
            kmsg: "/dev/kmsg".into(),
            files: "/".into(),
            process: "self".into(),
        }
    }
}

impl Roots {
    /// The host whose root directory is mounted here, for an agent in a container. The mount must include those below
    /// it (`rbind,rslave`).
    #[must_use]
    pub fn mounted_at(root: &Path) -> Self {
        Self {
            proc: root.join("proc"),
            sys: root.join("sys"),
            kmsg: root.join("dev/kmsg"),
            files: root.to_owned(),
            // The first process of the host has the host's own mounts and network.
            process: "1".into(),
        }
    }

    pub(crate) fn process(&self, file: &str) -> PathBuf {
        self.proc.join(&self.process).join(file)
    }

    /// The path in this process of a path on the host.
    pub(crate) fn file(&self, path: &Path) -> PathBuf {
        self.files.join(path.strip_prefix("/").unwrap_or(path))
    }
}
