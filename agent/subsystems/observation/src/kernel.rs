//! Signs of trouble in the messages of the kernel.

use crate::memory_kills::Victim;
use cluster_core::{
    diagnosis::{Sign, SignKind},
    ledger::Cause,
    time::WallTime,
};
use holdfast_logs::known::{Rules, Severity};
use holdfast_metrics::{KernelLog, Level, Record, Roots, kernel_time};
use holdfast_workload::known_messages::{cause, meaning};
use std::{path::Path, sync::Arc, time::Duration};

/// Messages of the last moments before the agent started may explain why it was started.
const BACK: Duration = Duration::from_secs(30);
/// The weight of what happens to an instance. It isn't why its host fails.
pub const OF_INSTANCE: u8 = 40;
/// The kernel's messages have the process ids of this PID namespace, which is the first one.
const HOST_PID_NAMESPACE: &str = "pid:[4026531836]";

pub struct Kernel {
    log: KernelLog,
    opened_at: Duration,
    rules: Arc<Rules>,
    /// Those of the last reading. `None` if this process has other process ids than the kernel.
    victims: Option<Vec<Victim>>,
}

impl Kernel {
    /// `None` if the messages can't be read here. The agent's log says why, once.
    pub fn open(roots: &Roots, rules: Arc<Rules>) -> Option<Self> {
        match KernelLog::open(roots, BACK) {
            Ok(log) => {
                let namespace = std::fs::read_link("/proc/self/ns/pid");
                let is_on_host = namespace.is_ok_and(|link| link == Path::new(HOST_PID_NAMESPACE));
                Some(Self { log, opened_at: kernel_time(), rules, victims: is_on_host.then(Vec::new) })
            }
            Err(error) => {
                tracing::info!(%error, "the kernel's messages aren't used");
                None
            }
        }
    }

    /// The processes that were killed for lack of memory, by the messages of the last call of `signs`.
    pub fn victims(&self) -> Option<&[Victim]> {
        self.victims.as_deref()
    }

    pub fn signs(&mut self, at: WallTime) -> Vec<Sign> {
        let records = self.log.read().records;
        if let Some(victims) = &mut self.victims {
            // The first reading has messages that an earlier agent has seen.
            let is_news = |record: &&Record| record.is_kernel && record.at >= self.opened_at;
            *victims = records.iter().filter(is_news).filter_map(|record| Victim::of(&record.text)).collect();
        }
        // Programs can write there too, and must not be able to feign a failing disk.
        let of_kernel = records.iter().filter(|record| record.is_kernel && record.level <= Level::Notice);
        let now = kernel_time();
        // The first reading has messages from before the agent started.
        let age = |record: &Record| Some(now.saturating_sub(record.at)).filter(|age| *age <= 2 * BACK);
        let begun = |record: &Record| {
            let age = age(record).unwrap_or_default();
            WallTime(at.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or_default()))
        };
        of_kernel.filter_map(|record| sign(&self.rules, begun(record), &record.text)).collect()
    }
}

/// Whether the kernel may have killed a process because its container or service reached its own limit of memory. The
/// host has enough of it then. If it hasn't, other messages say so.
fn is_own_limit(message: &str) -> bool {
    ["Memory cgroup out of memory", "constraint=CONSTRAINT_MEMCG", "invoked oom-killer"]
        .iter()
        .any(|words| message.contains(words))
}

fn sign(rules: &Rules, at: WallTime, message: &str) -> Option<Sign> {
    let found = rules.find(message)?;
    let cause = cause(found.cause);
    let trouble = found.severity == Severity::Critical && cause != Cause::Unknown;
    let subject = found.captures.iter().find(|(name, _)| ["process", "device", "interface"].contains(name));
    Some(Sign {
        kind: if trouble { SignKind::Trouble } else { SignKind::Note },
        at,
        until: Some(at),
        cause,
        weight: match trouble {
            true if is_own_limit(message) => OF_INSTANCE,
            true => 92,
            false => 60,
        },
        subject: subject.map(|(_, text)| text.clone()).unwrap_or_default(),
        text: meaning(&found),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kill_names_its_process() {
        let rules = Rules::built_in();
        let killed = "Out of memory: Killed process 2113 (java) total-vm:8123456kB, anon-rss:6123456kB, file-rss:0kB, \
                      shmem-rss:0kB, UID:1000 pgtables:13000kB oom_score_adj:0";
        let sign = super::sign(&rules, WallTime(7), killed).unwrap();
        assert_eq!(
            (sign.kind, sign.cause, sign.subject.as_str()),
            (SignKind::Trouble, Cause::OutOfMemory, "java")
        );
        assert!(sign.text.starts_with("the kernel killed java (pid 2113)"), "{}", sign.text);
        let own_limit = format!("Memory cgroup {}", killed.replace("Out of", "out of"));
        assert_eq!(super::sign(&rules, WallTime(7), &own_limit).unwrap().weight, OF_INSTANCE);
        assert_eq!(super::sign(&rules, WallTime(7), "usb 1-1: new high-speed USB device"), None);
    }
}
