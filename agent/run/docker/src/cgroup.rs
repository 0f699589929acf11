//! The control groups of containers. The guard kills them when the lease ends.

use crate::engine::{CgroupDriver, Engine};
use holdfast_guard::cgroup::{EngineGroup, slices};

/// The group that has the groups of all instances.
const ROOT: &str = "holdfast";

/// The cgroup parent for the container of `instance`, and the path of that group below the root of each
/// hierarchy. The container's own group lies in it.
///
/// An engine that hung may carry out a start after the lease's end. It can't once the guard has closed this group.
///
/// An engine with the driver `cgroupfs` uses the parent as a path. The tests of this crate check it with a real engine.
///
/// With the driver `systemd` the parent is a slice. systemd.slice(5): the dashes in its name are its place in the tree,
/// so `a-b.slice` lies in `a.slice`. The agent stops the slice once it has removed the group.
#[must_use]
pub fn cgroup(engine: &Engine, instance: &str) -> (String, String) {
    let parent = match engine.cgroup_driver {
        CgroupDriver::Cgroupfs => format!("/{ROOT}/{instance}"),
        CgroupDriver::Systemd => format!("{ROOT}-{instance}.slice"),
    };
    let path = path_of(&parent);
    (parent, path)
}

/// The path of a cgroup parent below the root of the hierarchy.
pub fn path_of(parent: &str) -> String {
    let Some(name) = parent.strip_suffix(".slice").filter(|name| !name.contains('/')) else {
        return parent.to_owned();
    };
    slices(name).map(|slice| format!("/{slice}.slice")).collect()
}

/// The group of a cgroup parent. `None` if no hierarchy is mounted here.
pub fn group_of(parent: &str) -> Option<EngineGroup> {
    EngineGroup::find(&path_of(parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engine(cgroup_driver: CgroupDriver) -> Engine {
        Engine { socket: "/s".into(), name: "Docker".into(), version: "1".into(), cgroup_driver }
    }

    #[test]
    fn parent_and_path_fit_the_driver() {
        let of = |driver, instance| cgroup(&engine(driver), instance);
        let owned = |parent: &str, path: &str| (parent.to_owned(), path.to_owned());
        assert_eq!(of(CgroupDriver::Cgroupfs, "17"), owned("/holdfast/17", "/holdfast/17"));
        assert_eq!(
            of(CgroupDriver::Systemd, "17"),
            owned("holdfast-17.slice", "/holdfast.slice/holdfast-17.slice")
        );
        assert_eq!(of(CgroupDriver::Systemd, "a-b").1, "/holdfast.slice/holdfast-a.slice/holdfast-a-b.slice");
    }
}
