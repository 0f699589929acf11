//! Which processes get which signal at a stop, and when.

use super::{
    steps::{output, step, until_output},
    *,
};
use cluster_core::ledger::StopSignal;
use holdfast_guard::spec::StopMethod;
use rustix::process::Signal;

/// A process that says which signals it gets. It ends a moment after the first one.
fn listener(name: &str) -> String {
    format!(
        "for s in TERM USR1; do trap \"echo {name} got $s; asked=1\" $s; done; echo {name} up; \
         until [ -n \"$asked\" ]; do sleep 0.05 & wait; done 2>/dev/null; sleep 0.4 & wait; echo {name} ends"
    )
}

/// A main process with a worker in its group, and one that has left it.
fn family(rig: &mut Rig) -> GuardSpec {
    let script =
        format!("sh -c \"$WORKER\" & setsid sh -c \"$DETACHED\" & exec sh -c '{}'", listener("main"));
    let mut spec = rig.spec(&["/bin/sh", "-c", &script]);
    // Without this, `wait` of the main process could wait for the workers.
    spec.command[2] = spec.command[2].replace("& wait", "& wait $!");
    spec.env.extend([("WORKER".into(), listener("worker")), ("DETACHED".into(), listener("detached"))]);
    spec
}

async fn run_family(rig: &mut Rig, spec: &GuardSpec) -> (u32, u32) {
    let pids = rig.run(spec).await;
    for name in ["main", "worker", "detached"] {
        until_output(rig, spec, &format!("{name} up")).await;
    }
    pids
}

/// Waits for the end. Returns the signals that came before the main process ended, and those after it.
async fn signals(rig: &mut Rig, spec: &GuardSpec) -> [String; 2] {
    rig.proven_end().await;
    let text = output(rig, spec).await;
    let (before, after) = text.split_once("main ends").unwrap_or_else(|| panic!("{text}"));
    [before, after].map(|part| {
        let mut lines: Vec<_> = part.lines().filter(|line| line.contains(" got ")).collect();
        lines.sort_unstable();
        lines.join(", ")
    })
}

const MAIN_FIRST: [&str; 2] = ["main got TERM", "detached got TERM, worker got TERM"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_get_sigterm_once_the_main_process_has_ended() {
    asks_the_main_process_first(Rig::new()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn without_namespaces_the_others_get_sigterm_once_the_main_process_has_ended() {
    asks_the_main_process_first(as_nobody(WITHOUT_NAMESPACES)).await;
}

async fn asks_the_main_process_first(mut rig: Rig) {
    let _renewer = rig.renew();
    let mut spec = family(&mut rig);
    spec.steps.after_stop.push(step("post_stop", "echo post_stop"));
    run_family(&mut rig, &spec).await;
    rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
    assert_eq!(signals(&mut rig, &spec).await, MAIN_FIRST);
    let text = output(&rig, &spec).await;
    assert!(text.matches(" ends\n").count() == 3 && text.ends_with("post_stop\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_method_asks_each_process_once() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let usr1 = |all| Some(StopMethod { signal: StopSignal::Usr1, all });
    for (method, expected) in [
        (usr1(false), ["main got USR1", MAIN_FIRST[1]]),
        (usr1(true), ["detached got USR1, main got USR1, worker got USR1", ""]),
        (None, ["main got TERM, worker got TERM", "detached got TERM"]),
    ] {
        let spec = GuardSpec { stop_method: method, ..family(&mut rig) };
        run_family(&mut rig, &spec).await;
        // The guard of a client process keeps its way.
        let later = method.is_none().then(|| usr1(true)).flatten();
        rig.supervisor.set_stop(spec.instance, later, PATIENCE).unwrap();
        rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
        assert_eq!(signals(&mut rig, &spec).await, expected, "{method:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_settings_apply_to_every_kind_of_stop() {
    for kind in ["order", "shutdown", "lease"] {
        let mut rig = Rig::new();
        let mut renewer = Some(rig.renew());
        let spec = GuardSpec { stop_timeout_ms: 1, isolation_grace_ms: 4_000, ..family(&mut rig) };
        let (_, guard) = run_family(&mut rig, &spec).await;
        let method = StopMethod { signal: StopSignal::Usr1, all: false };
        // The settings travel as signals. While the guard is stopped, their arrival is visible.
        signal(guard, Signal::STOP);
        until("the guard to stop", || process_state(guard) == Some('T')).await;
        rig.supervisor.set_stop(spec.instance, Some(method), PATIENCE).unwrap();
        for setting in [sys::SET_STOP_METHOD, sys::SET_STOP_TIMEOUT] {
            until("the setting to arrive", || has_signal_in(guard, "ShdPnd", setting)).await;
        }
        signal(guard, Signal::CONT);
        match kind {
            "order" => rig.supervisor.stop_with_default_timeout(spec.instance).unwrap(),
            "shutdown" => signal(guard, Signal::TERM),
            _ => drop(renewer.take()),
        }
        assert_eq!(signals(&mut rig, &spec).await, ["main got USR1", MAIN_FIRST[1]], "{kind}");
        assert!(output(&rig, &spec).await.contains("worker ends"), "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_processes_continue_and_handle_their_signal() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = family(&mut rig);
    let (main, _) = run_family(&mut rig, &spec).await;
    rustix::process::kill_process_group(
        rustix::process::Pid::from_raw(main.cast_signed()).unwrap(),
        Signal::STOP,
    )
    .unwrap();
    until("the stop", || fs::read_to_string(format!("/proc/{main}/stat")).unwrap().contains(") T ")).await;
    rig.supervisor.stop(spec.instance, Duration::from_secs(3_600)).unwrap();
    assert_eq!(signals(&mut rig, &spec).await, MAIN_FIRST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_output_says_why_the_service_of_a_waiting_script_is_killed() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = rig.spec(&["/bin/sh", "-c", "trap 'exit 0' TERM; sh -c 'echo up; exec sleep 1000'"]);
    rig.run(&spec).await;
    until_output(&rig, &spec, "up").await;
    rig.supervisor.stop(spec.instance, Duration::from_millis(300)).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
    until_output(&rig, &spec, "set recovery.stop_all = true").await;
}
