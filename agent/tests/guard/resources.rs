//! Limits of resources, and the cgroups that enforce them.

use super::{steps::until_output, *};
use cluster_core::ledger::Resources;
use holdfast_guard::cgroup::limits;
use std::path::PathBuf;

const MEMORY: u64 = 32 << 20;

fn require_limits() {
    require_root();
    if let Err(why) = limits::available(&Resources { tasks: 64, ..Resources::default() }) {
        panic!("this test needs writable cgroups with the controllers cpu, memory and pids: {why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_guard_that_may_not_create_cgroups_refuses_a_start_with_limits() {
    let mut rig = as_nobody(WITH_NAMESPACES);
    let _renewer = rig.renew();
    let resources = Resources { cpu_millis: 100, memory_bytes: MEMORY, tasks: 8, open_files: 0 };
    let spec = GuardSpec { resources, ..rig.spec(&["/bin/true"]) };
    rig.supervisor.start(spec).unwrap();
    let (outcome, _) = rig.ended().await;
    assert!(
        matches!(&outcome, Outcome::StartFailed(why) if why.contains("workload.web.resources.")),
        "{outcome:?}"
    );
}

fn cgroups(spec: &GuardSpec, rig: &Rig) -> Vec<PathBuf> {
    let confinement = rig.state(spec).confinement.unwrap();
    confinement.cgroup.iter().chain(&confinement.limits).map(PathBuf::from).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn limits_apply_to_the_tree_and_leave_nothing_behind() {
    require_limits();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let resources = Resources { cpu_millis: 100, memory_bytes: MEMORY, tasks: 8, open_files: 300 };
    let script = "ulimit -Sn; ulimit -Hn; (i=0; while [ $i -lt 9 ]; do sleep 1000 & i=$((i+1)); done; echo no limit); \
                  echo limited; while :; do sleep 0.01; done";
    for kill_guard in [false, true] {
        let spec = GuardSpec { resources, ..rig.spec(&["/bin/sh", "-c", script]) };
        let (_, guard) = rig.run(&spec).await;
        until_output(&rig, &spec, "limited").await;
        let groups = cgroups(&spec, &rig);
        let has = |setting: &str, value: &str| {
            groups
                .iter()
                .any(|dir| fs::read_to_string(dir.join(setting)).is_ok_and(|text| text.trim() == value))
        };
        assert!(has("cpu.max", "10000 100000") || has("cpu.cfs_quota_us", "10000"), "{groups:?}");
        let bytes = MEMORY.to_string();
        assert!(has("memory.max", &bytes) || has("memory.limit_in_bytes", &bytes), "{groups:?}");
        assert!(has("pids.max", "8"), "{groups:?}");
        if kill_guard {
            signal(guard, rustix::process::Signal::KILL);
        } else {
            rig.supervisor.kill(spec.instance).unwrap();
        }
        rig.proven_end().await;
        let left: Vec<_> = groups.iter().filter(|dir| dir.exists()).collect();
        assert!(left.is_empty(), "{left:?}");
        if !kill_guard {
            let output = rig.supervisor.logs("web", spec.index, None, From::Offset(0), 10_000).await.unwrap();
            let text = String::from_utf8(output.bytes).unwrap();
            assert!(text.starts_with("300\n300\n") && !text.contains("no limit"), "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_workload_that_needs_too_much_memory_ends_with_this_reason() {
    require_limits();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let resources = Resources { memory_bytes: MEMORY, ..Resources::default() };
    // tail keeps its input in memory until it finds the end of a line.
    let loses_worker = "tail -n 1 /dev/zero; sleep 1.5; exit 1";
    for script in [
        "exec tail -n 1 /dev/zero",
        "tail -n 1 /dev/zero; exit $?",
        "tail -n 1 /dev/zero; exit 1",
        loses_worker,
    ] {
        let spec = GuardSpec { resources, ..rig.spec(&["/bin/sh", "-c", script]) };
        rig.supervisor.start(spec.clone()).unwrap();
        let outcome = loop {
            if let GuardEvent::Ended { outcome, .. } = rig.event().await {
                break outcome;
            }
        };
        let why = "it used more than its limit of 32 MiB";
        assert!(matches!(&outcome, Outcome::Unhealthy { why: found, .. } if found == why), "{outcome:?}");
    }
    // Not every kill has this reason.
    let spec = GuardSpec { resources, ..rig.spec(&["/bin/sh", "-c", "kill -9 $$"]) };
    rig.supervisor.start(spec).unwrap();
    let outcome = loop {
        if let GuardEvent::Ended { outcome, .. } = rig.event().await {
            break outcome;
        }
    };
    assert_eq!(outcome, killed(Cause::Exited).0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_that_cant_be_set_is_a_failed_start() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let resources = Resources { open_files: u32::MAX, ..Resources::default() };
    let spec = GuardSpec { resources, ..rig.spec(&["/bin/true"]) };
    rig.supervisor.start(spec).unwrap();
    let (outcome, _) = rig.ended().await;
    let Outcome::StartFailed(why) = outcome else { panic!("{outcome:?}") };
    assert!(why.starts_with("workload.web.resources.open_files: "), "{why}");
}
