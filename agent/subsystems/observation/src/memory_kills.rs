//! Finds out of which instances the kernel has killed processes for lack of memory.
//!
//! A cgroup with the memory controller counts its kills. Without one, only the kernel's messages tell. They name the
//! process, which is gone by then. So the processes of each instance are listed at each measurement.

use crate::{kernel::OF_INSTANCE, workloads::Followed};
use cluster_core::{
    diagnosis::{Sign, SignKind},
    ids::InstanceId,
    ledger::Cause,
    text::catalogue::signs,
    time::WallTime,
};
use holdfast_guard::cgroup::Cgroup;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

/// How long after the end of an instance a message of the kernel may still be about it.
const KEPT_AFTER_END_MS: u64 = 5_000;

/// Where the kills of an instance are found, and how many there were. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct KillCounter {
    /// The directories of the instance's own cgroups, of both versions. Some of them may not exist.
    cgroups: Vec<PathBuf>,
    /// Whether the kills that the cgroups have counted before their first reading are news.
    is_new: bool,
    total: Arc<AtomicU32>,
}

impl KillCounter {
    #[must_use]
    pub fn new(cgroups: Vec<PathBuf>, is_new: bool) -> Self {
        Self { cgroups, is_new, total: Arc::default() }
    }

    #[must_use]
    pub fn total(&self) -> u32 {
        self.total.load(Ordering::Relaxed)
    }
}

impl PartialEq for KillCounter {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.total, &other.total)
    }
}

impl Eq for KillCounter {}

/// A process that the kernel has killed, by one of its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victim {
    pid: u32,
    /// The path of its memory cgroup, if the message names it.
    cgroup: Option<String>,
}

impl Victim {
    pub fn of(message: &str) -> Option<Self> {
        let number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
        if message.starts_with("oom-kill:") {
            let cgroup = message.split_once(",task_memcg=").and_then(|(_, rest)| rest.split(',').next());
            return Some(Self {
                pid: number(message.rsplit_once(",pid=")?.1)?,
                cgroup: cgroup.map(str::to_owned),
            });
        }
        if let Some(rest) = kill_without_reason(message) {
            return Some(Self { pid: number(rest)?, cgroup: None });
        }
        let (reason, rest) = message.split_once(": Killed process ")?;
        reason
            .to_ascii_lowercase()
            .contains("out of memory")
            .then_some(Self { pid: number(rest)?, cgroup: None })
    }
}

/// Linux before 5.1 names the victim in a message of its own, after the one with the reason. Returns the text from the
/// pid on.
fn kill_without_reason(message: &str) -> Option<&str> {
    message.strip_prefix("Killed process ").filter(|rest| rest.contains(" total-vm:"))
}

#[derive(Default)]
pub struct MemoryKills {
    instances: BTreeMap<InstanceId, State>,
    measured_at: Option<WallTime>,
}

struct State {
    /// `WORKLOAD/INDEX`
    name: String,
    counter: KillCounter,
    followed_at: WallTime,
    /// The last count of its cgroup.
    count: Option<u64>,
    /// The kills that its cgroup has counted, and those that the kernel's messages have named. They are the same ones.
    counted: u64,
    named: u64,
    /// Its processes at the last two measurements.
    processes: [BTreeSet<u32>; 2],
    /// Two messages name each victim.
    last_victim: Option<u32>,
}

impl MemoryKills {
    /// `victims`: those since the last call. `None` if the kernel's messages can't be used.
    pub fn observe(&mut self, at: WallTime, followed: &[Followed], victims: Option<&[Victim]>) -> Vec<Sign> {
        // A kill came after this time. Its sign must not be later than a failure that it has caused.
        let since = self.measured_at.replace(at).unwrap_or(at);
        for followed in followed {
            self.instances.entry(followed.instance).or_insert_with(|| State::new(at, followed)).followed_at =
                at;
        }
        self.instances.retain(|_, state| at.since_ms(state.followed_at) < KEPT_AFTER_END_MS);
        let mut signs = Vec::new();
        for state in self.instances.values_mut() {
            state.read_count();
            victims.into_iter().for_each(|victims| state.find_own(victims));
            let total = u32::try_from(state.counted.max(state.named)).unwrap_or(u32::MAX);
            if state.counter.total.swap(total, Ordering::Relaxed) < total {
                signs.push(state.sign(since));
            }
        }
        signs
    }
}

impl State {
    fn new(at: WallTime, followed: &Followed) -> Self {
        Self {
            name: format!("{}/{}", followed.workload, followed.index),
            counter: followed.memory_kills.clone(),
            followed_at: at,
            count: followed.memory_kills.is_new.then_some(0),
            counted: 0,
            named: 0,
            processes: Default::default(),
            last_victim: None,
        }
    }

    fn cgroups(&self) -> impl Iterator<Item = Cgroup> {
        self.counter.cgroups.iter().map(Cgroup::at)
    }

    fn read_count(&mut self) {
        let Some(count) = self.cgroups().find_map(|cgroup| cgroup.memory_kills()) else { return };
        let before = self.count.replace(count).unwrap_or(count);
        // A unit that was restarted has a new cgroup.
        self.counted += count.checked_sub(before).unwrap_or(count);
    }

    fn find_own(&mut self, victims: &[Victim]) {
        for victim in victims {
            let is_named = |path: &String| {
                let mut names = self.counter.cgroups.iter().filter_map(|dir| dir.file_name());
                names.any(|name| path.split('/').any(|part| name == part))
            };
            let is_own = victim.cgroup.as_ref().is_some_and(is_named)
                || self.processes.iter().any(|pids| pids.contains(&victim.pid));
            if is_own && self.last_victim.replace(victim.pid) != Some(victim.pid) {
                self.named += 1;
            }
        }
        let present = self.cgroups().map(|cgroup| cgroup.processes()).find(|pids| !pids.is_empty());
        self.processes.swap(0, 1);
        self.processes[1] = present.into_iter().flatten().collect();
    }

    fn sign(&self, at: WallTime) -> Sign {
        Sign {
            kind: SignKind::Trouble,
            at,
            until: Some(at),
            cause: Cause::OutOfMemory,
            weight: OF_INSTANCE,
            subject: self.name.clone(),
            text: signs::INSTANCE_MEMORY_KILL.with(&[&self.name]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, path::Path};

    fn followed(cgroup: &Path, is_new: bool) -> [Followed; 1] {
        [Followed {
            instance: InstanceId(1),
            workload: "web".into(),
            index: 0,
            pid: 7,
            outside: Vec::new(),
            compared: false,
            memory_kills: KillCounter::new(vec![cgroup.to_owned()], is_new),
        }]
    }

    fn victims(pid: u32, cgroup: &str) -> Vec<Victim> {
        let messages = [
            format!(
                "oom-kill:constraint=CONSTRAINT_NONE,global_oom,task_memcg={cgroup},task=a,b,pid={pid},uid=0"
            ),
            format!("Out of memory: Killed process {pid} (a,b) total-vm:5kB"),
        ];
        messages.iter().map(|message| Victim::of(message).unwrap()).collect()
    }

    #[test]
    fn linux_4_19_names_the_victim_in_its_second_message() {
        assert_eq!(Victim::of("Out of memory: Kill process 7 (db) score 812 or sacrifice child"), None);
        assert_eq!(Victim::of("Killed process 8 (db) total-vm:5kB"), Some(Victim { pid: 8, cgroup: None }));
    }

    #[test]
    fn a_kill_that_is_counted_and_named_counts_once() {
        for (is_new, earlier) in [(true, 1), (false, 0)] {
            let dir = tempfile::tempdir().unwrap();
            let (mut kills, web) = (MemoryKills::default(), followed(dir.path(), is_new));
            fs::write(dir.path().join("cgroup.procs"), "7\n8\n").unwrap();
            fs::write(dir.path().join("memory.events"), "oom_kill 1\n").unwrap();
            kills.observe(WallTime(1_000), &web, Some(&[]));
            assert_eq!(web[0].memory_kills.total(), earlier);
            fs::write(dir.path().join("memory.events"), "oom_kill 2\n").unwrap();
            let signs = kills.observe(WallTime(2_000), &web, Some(&victims(8, "/")));
            assert_eq!((signs.len(), signs[0].at, signs[0].subject.as_str()), (1, WallTime(1_000), "web/0"));
            assert_eq!(kills.observe(WallTime(3_000), &web, Some(&[])), []);
            assert_eq!(web[0].memory_kills.total(), earlier + 1);
        }
    }

    #[test]
    fn without_a_limit_the_messages_of_the_kernel_tell() {
        let dir = tempfile::tempdir().unwrap();
        let cgroup = dir.path().join("web.service");
        fs::create_dir(&cgroup).unwrap();
        fs::write(cgroup.join("cgroup.procs"), "7\n8\n").unwrap();
        let (mut kills, web) = (MemoryKills::default(), followed(&cgroup, true));
        kills.observe(WallTime(1_000), &web, Some(&[]));
        assert_eq!(kills.observe(WallTime(2_000), &web, Some(&victims(9, "/other.service"))), []);
        assert_eq!(kills.observe(WallTime(3_000), &web, Some(&victims(8, "/"))).len(), 1);
        // The instance has just ended, and this process was never listed.
        assert_eq!(kills.observe(WallTime(4_000), &[], Some(&victims(10, "/a.slice/web.service"))).len(), 1);
        assert_eq!(web[0].memory_kills.total(), 2);
        assert_eq!(Victim::of("watchdog: Killed process 12 after its deadline"), None);
    }
}
