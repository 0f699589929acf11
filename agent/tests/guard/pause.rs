//! Workloads that outlive their lease: paused ones, and those that need none.

use super::*;
use holdfast_guard::cgroup::Cgroup;
use rustix::{
    fs::{CWD, FileType, Mode, mknodat},
    pipe::{SpliceFlags, splice},
    process::Signal,
};
use std::{io::Write as _, os::unix::net::UnixStream};

const STAMPS: [&str; 2] = ["stamps", "stamps.parent"];
/// How long after the deadline a workload that still exists counts as paused.
const PAUSED_AFTER_MS: u64 = 300;
/// The field of /proc/PID/stat with the scheduling policy, and two of its values.
const POLICY_FIELD: usize = 41;
const SCHED_OTHER: u32 = 0;
const SCHED_RR: u32 = 2;
/// A workload that writes to a FIFO and then a stamp, again and again.
const FIFO_WRITER: &str =
    r#"exec 3>"$STAMPS.fifo"; while :; do echo >&3; cat /proc/uptime >> "$STAMPS"; sleep 0.01; done"#;

/// A workload whose lease has expired, and that is frozen.
struct Paused {
    rig: Rig,
    spec: GuardSpec,
    guard: u32,
    stamps: [u64; 2],
}

fn stamps(rig: &Rig) -> [u64; 2] {
    STAMPS.map(|name| rig.last_stamp_ms(name).unwrap())
}

/// Starts a script that its guard may pause. The caller renews the lease.
async fn run_pausable(rig: &mut Rig, script: &str, freeze_for: Duration) -> Pausable {
    let freeze_for_ms = u64::try_from(freeze_for.as_millis()).unwrap();
    let spec = GuardSpec { freeze_for_ms, ..rig.spec(&["/bin/sh", "-c", script]) };
    let (main, guard) = rig.run(&spec).await;
    let cgroup = require_freezer(rig, &spec);
    Pausable { spec, main, guard, cgroup }
}

struct Pausable {
    spec: GuardSpec,
    main: u32,
    guard: u32,
    cgroup: Cgroup,
}

/// Stops renewing the lease, and waits until it has expired. Returns its deadline.
async fn expire(rig: &Rig, renewer: Renewer) -> u64 {
    drop(renewer);
    let deadline_ms = rig.page.deadline().boot.as_millis();
    until("the end of the lease", || now_ms() > deadline_ms + PAUSED_AFTER_MS).await;
    deadline_ms
}

async fn pause(freeze_for: Duration) -> Paused {
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let Pausable { spec, guard, .. } = run_pausable(&mut rig, DETACHING_WORKLOAD, freeze_for).await;
    rig.until_stamped().await;
    let deadline_ms = expire(&rig, renewer).await;
    assert!(alive(&spec).len() >= 2, "the workload was killed instead of paused");
    let stamps = stamps(&rig);
    assert!(stamps.iter().all(|last| last + 10 < deadline_ms), "{stamps:?}, deadline {deadline_ms}");
    Paused { rig, spec, guard, stamps }
}

/// Keeps every writer of a FIFO in state D, where it can't enter the freezer, until this value is dropped.
///
/// A thread splices from the FIFO to a full socket. The kernel holds the FIFO's lock while that thread waits.
struct BlockedFifo {
    _peer: UnixStream,
}

impl BlockedFifo {
    fn new(fifo: &fs::File) -> Self {
        let (mut socket, peer) = UnixStream::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        while socket.write(&[0; 4_096]).is_ok() {}
        socket.set_nonblocking(false).unwrap();
        let fifo = fifo.try_clone().unwrap();
        // The call fails once the peer is closed.
        std::thread::spawn(move || splice(&fifo, None, &socket, None, 1, SpliceFlags::empty()));
        Self { _peer: peer }
    }
}

/// Starts `FIFO_WRITER` after the commands in `prelude`, and blocks it. The FIFO must stay open.
async fn run_in_state_d(rig: &mut Rig, prelude: &str) -> (Pausable, fs::File, BlockedFifo) {
    let path = rig.dir.path().join("stamps.fifo");
    mknodat(CWD, &path, FileType::Fifo, Mode::RWXU, 0).unwrap();
    let fifo = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let workload = run_pausable(rig, &format!("{prelude}\n{FIFO_WRITER}"), PATIENCE).await;
    until("a stamp", || rig.last_stamp_ms("stamps").is_some()).await;
    let blocked = BlockedFifo::new(&fifo);
    until("state D", || process_state(workload.main) == Some('D')).await;
    (workload, fifo, blocked)
}

impl Paused {
    async fn ends_without_another_stamp(mut self) -> Outcome {
        let outcome = self.rig.proven_end().await;
        assert_eq!((alive(&self.spec), stamps(&self.rig)), (vec![], self.stamps));
        outcome
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_paused_workload_goes_on_under_the_same_lease() {
    let Paused { mut rig, spec, guard, stamps: before } = pause(PATIENCE).await;
    let renewer = rig.renew();
    until("new stamps", || stamps(&rig).iter().zip(before).all(|(now, before)| *now > before)).await;
    // The timer is armed again: it kills the tree of a stopped guard.
    signal(guard, Signal::STOP);
    drop(renewer);
    until("its end", || alive(&spec).is_empty()).await;
    rig.proven_end().await;
    assert!(!left_cgroup(&spec, &rig));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_paused_workload_is_killed_when_its_time_is_over() {
    let paused = pause(Duration::from_secs(3)).await;
    assert_eq!(paused.ends_without_another_stamp().await, killed(Cause::Deadline).0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_paused_workload_never_runs_again_after_a_revocation_a_stop_or_its_guards_end() {
    let check = async |case: &str| {
        let paused = pause(PATIENCE * 3).await;
        match case {
            "revoked" => paused.rig.page.revoke(),
            "stopped" => paused.rig.supervisor.stop(paused.spec.instance, PATIENCE * 3).unwrap(),
            _ => signal(paused.guard, Signal::KILL),
        }
        let outcome = paused.ends_without_another_stamp().await;
        assert!(matches!(outcome, Outcome::Ran { exit: Exit::Signal(9), .. }), "{case}: {outcome:?}");
    };
    tokio::join!(check("revoked"), check("stopped"), check("guard killed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_workload_that_cant_enter_the_freezer_is_paused_and_executes_nothing() {
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let (workload, _fifo, blocked) = run_in_state_d(&mut rig, "").await;
    let deadline_ms = expire(&rig, renewer).await;
    assert!(!matches!(process_state(workload.guard), None | Some('Z')), "killed instead of paused");
    assert!(!workload.cgroup.is_frozen().unwrap(), "the test didn't keep the workload from the freezer");

    // The system call finishes without a lease, but the program doesn't continue.
    drop(blocked);
    until("the freezer", || workload.cgroup.is_frozen().unwrap()).await;
    assert!(rig.last_stamp_ms("stamps").unwrap() < deadline_ms);

    let _renewer = rig.renew();
    until("a new stamp", || rig.last_stamp_ms("stamps").unwrap() > deadline_ms).await;
    rig.supervisor.kill(workload.spec.instance).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
}

/// The guard can't see whether the system call in progress is one that uses the descriptor.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_workload_that_may_still_leave_its_cgroup_is_killed() {
    let root = require_cgroups();
    let check = async |prelude: String| {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        let (workload, _fifo, blocked) = run_in_state_d(&mut rig, &prelude).await;
        let deadline_ms = expire(&rig, renewer).await;
        assert!(has_signal_in(workload.main, "ShdPnd", Signal::KILL.as_raw()), "not killed: {prelude}");
        drop(blocked);
        rig.proven_end().await;
        assert!(rig.last_stamp_ms("stamps").unwrap() < deadline_ms);
    };
    tokio::join!(check(format!("exec 4>{:?}", root.join("cgroup.procs"))), check(format!("exec 4<{root:?}")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_workload_with_a_process_outside_of_its_cgroup_is_killed() {
    let procs = require_cgroups().join("cgroup.procs");
    let leaves = format!("(echo 0 >{procs:?} && while :; do cat /proc/uptime >> \"$STAMPS\"; done) & wait");
    unless_stalled(async || {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        let workload = run_pausable(&mut rig, &leaves, PATIENCE * 3).await;
        until("a stamp", || rig.last_stamp_ms("stamps").is_some()).await;
        drop(renewer);
        let expiry = rig.expiry();
        rig.proven_end().await;
        assert_eq!(alive(&workload.spec), [0; 0]);
        expiry.came_after(&[rig.last_stamp_ms("stamps").unwrap()])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_guard_has_real_time_priority_only_around_a_pause() {
    let policy = |pid| stat_field::<u32>(pid, POLICY_FIELD).unwrap();
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let workload = run_pausable(&mut rig, "exec sleep 1000", PATIENCE).await;
    assert_eq!(policy(workload.guard), SCHED_OTHER);
    expire(&rig, renewer).await;
    assert_eq!(policy(workload.guard), SCHED_RR, "this test needs a host on which `chrt -r 1 true` works");
    assert_eq!(policy(workload.main), SCHED_OTHER);
    let _renewer = rig.renew();
    until("the ordinary priority", || policy(workload.guard) == SCHED_OTHER).await;
    rig.supervisor.kill(workload.spec.instance).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_without_a_lease_runs_until_it_is_stopped() {
    let mut rig = Rig::new();
    let spec = GuardSpec { epoch: LeaseEpoch::NONE, ..rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]) };
    rig.run(&spec).await;
    rig.until_stamped().await;
    rig.page.revoke();
    let later = now_ms() + u64::try_from(LEASE.as_millis()).unwrap();
    until("stamps after a lease time", || stamps(&rig).iter().all(|stamp| *stamp > later)).await;
    rig.supervisor.stop(spec.instance, Duration::from_millis(50)).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
}

/// As the server of a database does when it becomes the primary.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_is_bound_to_a_lease_only_once_it_has_asked_for_it() {
    let mut rig = Rig::new();
    let (go, answer) = (rig.dir.path().join("go"), rig.dir.path().join("answer"));
    let request: String = EPOCH
        .0
        .to_le_bytes()
        .iter()
        .flat_map(|byte| format!("\\{byte:03o}").into_bytes())
        .map(char::from)
        .collect();
    let script = format!(
        "until [ -e {go:?} ]; do sleep 0.02; done; printf '{request}' >&0; head -c 8 > {answer:?}; sleep 60"
    );
    let spec =
        GuardSpec { epoch: LeaseEpoch::NONE, asks_for_lease: true, ..rig.spec(&["/bin/sh", "-c", &script]) };
    rig.run(&spec).await;
    tokio::time::sleep(LEASE + Duration::from_millis(200)).await;
    assert!(!alive(&spec).is_empty(), "it needs no lease yet");
    let renewer = rig.renew();
    std::fs::write(go, "").unwrap();
    until("the answer", || std::fs::read(&answer).is_ok_and(|bytes| bytes == EPOCH.0.to_le_bytes())).await;
    drop(renewer);
    assert_eq!(rig.ended().await, killed(Cause::Deadline));
    assert!(alive(&spec).is_empty());
}
