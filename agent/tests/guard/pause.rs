//! Workloads that outlive their lease: paused ones, and those that need none.

use super::*;
use rustix::process::Signal;

const STAMPS: [&str; 2] = ["stamps", "stamps.parent"];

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

/// `None` if this machine can't freeze it.
async fn pause(freeze_for: Duration) -> Option<Paused> {
    for _ in 0..3 {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        let freeze_for_ms = u64::try_from(freeze_for.as_millis()).unwrap();
        let spec = GuardSpec { freeze_for_ms, ..rig.spec(&["/bin/sh", "-c", DETACHING_WORKLOAD]) };
        let (_, guard) = rig.run(&spec).await;
        let confinement = rig.state(&spec).confinement.unwrap();
        if confinement.cgroup.is_none() || !confinement.is_confined() {
            println!("not tested: the guard has no control group or no namespace here");
            return None;
        }
        rig.until_stamped().await;
        drop(renewer);
        let expiry = rig.expiry();
        until("the end of the lease", || now_ms() > expiry.at_ms + 300).await;
        let stamps = stamps(&rig);
        // If the machine stalls, the timer kills before the guard has frozen anything.
        if expiry.came_after(&stamps) && alive(&spec).len() >= 2 {
            return Some(Paused { rig, spec, guard, stamps });
        }
    }
    panic!("the workload is never paused");
}

impl Paused {
    async fn ends_without_another_stamp(mut self) -> Outcome {
        let outcome = self.rig.proven_end().await;
        assert_eq!((alive(&self.spec), stamps(&self.rig)), (vec![], self.stamps));
        outcome
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_workload_goes_on_under_the_same_lease() {
    let Some(Paused { rig, spec, guard, stamps: before }) = pause(PATIENCE).await else { return };
    let renewer = rig.renew();
    until("new stamps", || stamps(&rig).iter().zip(before).all(|(now, before)| *now > before)).await;
    // The timer is armed again: it kills the tree of a stopped guard.
    signal(guard, Signal::STOP);
    drop(renewer);
    until("its end", || alive(&spec).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_workload_is_killed_when_its_time_is_over() {
    let Some(paused) = pause(Duration::from_secs(3)).await else { return };
    assert_eq!(paused.ends_without_another_stamp().await, killed(Cause::Deadline).0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_workload_never_runs_again_after_a_revocation_a_stop_or_its_guards_end() {
    for case in ["revoked", "stopped", "guard killed"] {
        let Some(paused) = pause(PATIENCE * 3).await else { return };
        match case {
            "revoked" => paused.rig.page.revoke(),
            "stopped" => paused.rig.supervisor.stop(paused.spec.instance, PATIENCE * 3).unwrap(),
            _ => signal(paused.guard, Signal::KILL),
        }
        let outcome = paused.ends_without_another_stamp().await;
        assert!(matches!(outcome, Outcome::Ran { exit: Exit::Signal(9), .. }), "{case}: {outcome:?}");
    }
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
