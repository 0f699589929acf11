//! What is weaker on this host because of its kernel, its cgroups or the agent's rights. These are only warnings.

use crate::{Finding, NodeProbe, ProbeContext, thread};
use cluster_core::{ledger::Role, recovery::placement::LEASE_ABILITY, text::Text, weakness::Weakness};
use futures::FutureExt as _;
use holdfast_guard::host::Host;
use std::time::Duration;

const NAME: &str = "kernel features";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(3),
    hangs: "The host is overloaded. Look at `top` and `dmesg`.",
    run: |context| async move { probe(&context).await }.boxed(),
};

async fn probe(context: &ProbeContext) -> Vec<Finding> {
    let profile = context.read(|ledger| Some(ledger.nodes.get(&context.identity.node)?.profile.clone()));
    let profile = profile.unwrap_or_default();
    if profile.role == Role::Witness {
        return Vec::new();
    }
    let Some(host) = thread::run(Host::examined).await.ok().filter(Host::is_complete) else {
        let found = "They can't be examined, because the agent can't create a process.";
        return vec![Finding::warning(NAME, found, "Check the host's memory and its limit of tasks.")];
    };
    let mut found: Vec<Finding> =
        host.weaknesses().iter().map(|(weakness, text)| finding(*weakness, text)).collect();
    if profile.lacks.contains_key(LEASE_ABILITY) {
        let refused = "This host gets no databases, and no plain processes that need a lease, such as singletons and jobs.";
        found.push(Finding::warning(LEASE_ABILITY, refused, advice(Weakness::PidNamespaces)));
    }
    if found.is_empty() {
        found.push(Finding::ok(
            NAME,
            "This host has cgroup v2, PID namespaces and all system calls that Holdfast uses.",
        ));
    }
    found
}

fn finding(weakness: Weakness, text: &Text) -> Finding {
    Finding::warning(&weakness.code().replace('_', " "), format!("On this host, {text}."), advice(weakness))
}

const fn advice(weakness: Weakness) -> &'static str {
    match weakness {
        Weakness::Cgroups => {
            "For cgroups, run the agent as root, and boot with systemd.unified_cgroup_hierarchy=1."
        }
        Weakness::CgroupKill => {
            "Limit the tasks of units and containers that fork rapidly, or use a newer kernel with cgroup v2."
        }
        Weakness::Pause => {
            "Expect singletons to restart after a short network outage. With recovery.move_after = \"1m\" they keep running, but fail over later."
        }
        Weakness::ContainerPause => {
            "If singleton containers run here, boot with systemd.unified_cgroup_hierarchy=1."
        }
        Weakness::PidNamespaces => {
            "Run the agent as root with CAP_SYS_ADMIN, or allow user namespaces and restart the agent."
        }
        Weakness::MemoryLock => "Start the agent with LimitMEMLOCK=infinity, or with CAP_IPC_LOCK.",
        Weakness::Pidfd | Weakness::ChosenPids => {
            "No action is needed. If the kernel is newer, a system call filter forbids the call."
        }
        Weakness::Pressure => "If the kernel has the feature, boot with psi=1.",
        Weakness::IoFlusher => "If this host has volumes, limit the memory of its workloads.",
        Weakness::SqliteCommits => {
            "If a volume has an SQLite database, set data.sync = \"always\", or use SQLite's WAL mode with synchronous = FULL."
        }
    }
}
