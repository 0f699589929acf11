//! The control group of a sandbox, in the hierarchy of version 2. systemd and the engine in the sandbox take it for the root.

use crate::error::{Context as _, NotTried};
use holdfast_common::mounts::{self, Mount};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// A fifth of the usual weight. The files are missing on a host whose controllers are of version 1.
const WEIGHTS: [(&str, &str); 2] = [("cpu.weight", "20"), ("io.weight", "20")];

#[derive(Clone)]
pub struct ControlGroup(PathBuf);

impl ControlGroup {
    /// Replaces the empty group that a killed rehearsal has left.
    pub fn create(name: &str) -> Result<Self, NotTried> {
        // A later mount may cover one.
        let is_usable =
            |mount: &Mount| mount.kind == "cgroup2" && mount.point.join("cgroup.controllers").exists();
        let hierarchy = mounts::table().into_iter().find(is_usable);
        let hierarchy = hierarchy.ok_or("no cgroup2 file system is mounted").to("create a control group")?;
        let group = Self(hierarchy.point.join(name));
        group.remove().and_then(|()| fs::create_dir(&group.0)).to("create a control group")?;
        for (file, weight) in WEIGHTS {
            let _no_controller = fs::write(group.0.join(file), weight);
        }
        Ok(group)
    }

    /// The file by which a process enters it.
    pub fn processes(&self) -> PathBuf {
        self.0.join("cgroup.procs")
    }

    /// Repeated, because guards, units and engines protect their processes.
    pub fn offer_to_oom_killer(&self) {
        for group in inner_first(&self.0) {
            for pid in fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default().lines() {
                let _has_exited = fs::write(format!("/proc/{pid}/oom_score_adj"), "1000");
            }
        }
    }

    pub fn remove(&self) -> io::Result<()> {
        inner_first(&self.0).iter().try_for_each(fs::remove_dir)
    }
}

/// The group and all below it. Empty if it doesn't exist.
fn inner_first(group: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(group) else { return Vec::new() };
    let inner = entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    inner.flat_map(|entry| inner_first(&entry.path())).chain([group.to_owned()]).collect()
}
