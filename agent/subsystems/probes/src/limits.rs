//! How close this agent is to its limits on open files and processes.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use futures::FutureExt as _;
use procfs::{Current as _, LoadAverage};
use rustix::process::{Resource, getrlimit};
use std::{fs, path::Path, sync::Arc, time::Duration};

const NAME: &str = "limits";
/// More than this percentage in use is worth a warning.
const USED_PERCENT: u64 = 80;
/// An agent needs some files for each connection and each instance.
const OPEN_FILES_MIN: u64 = 1_024;

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(2),
    hangs: "/proc doesn't answer. Check `dmesg`.",
    run: |context| run(context).boxed(),
};

async fn run(_: Arc<ProbeContext>) -> Vec<Finding> {
    let found = thread::run(probe).await;
    let failed = |why| vec![Finding::failed(NAME, format!("They can't be read: {why}."), PROBE.hangs)];
    found.unwrap_or_else(failed)
}

fn probe() -> Vec<Finding> {
    let files = getrlimit(Resource::Nofile).current;
    let open = fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64);
    let (tasks, most) = tasks();
    let shown =
        |limit: Option<u64>| limit.map_or_else(|| "no limit".to_owned(), |limit| format!("{limit} allowed"));
    let found = format!("{open} files are open ({}), and {tasks} tasks run ({}).", shown(files), shown(most));
    let is_near = |used: u64, most: Option<u64>| most.is_some_and(|most| used * 100 > most * USED_PERCENT);
    vec![if is_near(open, files) || files.is_some_and(|files| files < OPEN_FILES_MIN) {
        Finding::warning(NAME, found, "Raise the limit of open files: LimitNOFILE of the agent's unit.")
    } else if is_near(tasks, most) {
        Finding::warning(
            NAME,
            found,
            "Raise the limit of tasks: TasksMax of the agent's unit, or kernel.threads-max.",
        )
    } else {
        Finding::ok(NAME, found)
    }]
}

/// The tasks of this control group and their limit, or those of the whole host.
fn tasks() -> (u64, Option<u64>) {
    let number = |path: &Path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok();
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let hierarchies = [("0::/", "/sys/fs/cgroup"), (":pids:/", "/sys/fs/cgroup/pids")];
    for (marker, root) in hierarchies {
        let Some((_, path)) = own.lines().find_map(|line| line.split_once(marker)) else { continue };
        let group = Path::new(root).join(path);
        if let (Some(tasks), Some(most)) =
            (number(&group.join("pids.current")), number(&group.join("pids.max")))
        {
            return (tasks, Some(most));
        }
    }
    let all = LoadAverage::current().map_or(0, |load| load.max);
    (all.into(), number(Path::new("/proc/sys/kernel/threads-max")))
}
