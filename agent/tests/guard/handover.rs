//! A guard and its companions change to another program while the workload runs.

use super::{
    steps::{output, step},
    *,
};
use cluster_core::ledger::Secret;
use holdfast_common::proc_strings;
use holdfast_guard::guard::handover;
use rustix::process::Signal;

const NEW_PROGRAM: &str = env!("CARGO_BIN_EXE_holdfast-guard");

/// The processes with the command line of this instance's guard.
fn processes(rig: &Rig, spec: &GuardSpec) -> Vec<u32> {
    let end = format!("\0guard\0{}\0", state::path(&rig.guards(), spec.instance).display());
    let pids = fs::read_dir("/proc").unwrap().filter_map(|e| e.ok()?.file_name().to_str()?.parse().ok());
    pids.filter(|pid| proc_strings::arguments(*pid).is_ok_and(|line| line.ends_with(end.as_bytes())))
        .collect()
}

fn name(pid: u32) -> String {
    fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default().trim_end().to_owned()
}

fn order(rig: &Rig, spec: &GuardSpec, program: &Path) {
    require_root();
    handover::offer(&rig.guards(), program).unwrap();
    let guard = rig.state(spec).guard.unwrap().open().unwrap().unwrap();
    guard.queue_signal(handover::ORDER, 0).unwrap();
}

/// Repeats the order whenever the guard notes a refusal, for example because it is still starting.
async fn order_until(rig: &Rig, spec: &GuardSpec, program: &Path, is_done: impl Fn() -> bool) {
    let mut notes = None;
    until("the result of the handover", || {
        let now = rig.guards_stderr();
        let is_done = is_done();
        if !is_done && notes.as_ref() != Some(&now) {
            println!("{now}");
            order(rig, spec, program);
            notes = Some(now);
        }
        is_done
    })
    .await;
}

fn all_run(pids: &[u32], program: &Path) -> bool {
    pids.iter().all(|pid| fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe == program))
}

/// Returns once the same processes as before run a new file.
pub async fn replace(rig: &Rig, spec: &GuardSpec) {
    let (program, before) = (rig.dir.path().join("new"), processes(rig, spec));
    install(Path::new(NEW_PROGRAM), &program);
    order_until(rig, spec, &program, || all_run(&before, &program) && processes(rig, spec) == before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn output_hooks_secrets_and_the_exit_status_survive_handovers() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let script = "i=0; until [ -e $STAMPS ]; do echo $((i+=1)); sleep 0.02; done; echo $i $TOKEN; exit 3";
    let mut spec = rig.spec(&["/bin/sh", "-c", script]);
    let token = rig.dir.path().join("token");
    fs::write(&token, "swordfish").unwrap();
    spec.secrets.insert("TOKEN".into(), Secret::File(token.to_str().unwrap().into()));
    spec.steps.after_start.push(step("post_start", "mkdir $STAMPS.once"));
    spec.steps.after_stop.push(step("post_stop", "echo hook $TOKEN; ls /proc/self/fd | wc -l"));
    rig.run(&spec).await;
    until("the hook", || rig.dir.path().join("stamps.once").exists()).await;
    fs::remove_file(token).unwrap();
    assert_eq!(processes(&rig, &spec).len(), 3, "guard, init and recorder");
    replace(&rig, &spec).await;
    replace(&rig, &spec).await;
    assert!(state::Lock::is_held(&rig.guards(), spec.instance));

    fs::write(rig.dir.path().join("stamps"), "").unwrap();
    assert_eq!(rig.ended().await, (Outcome::Ran { exit: Exit::Code(3), cause: Cause::Exited }, true));
    let text = output(&rig, &spec).await;
    let count = text.lines().count() - 3;
    let numbers: Vec<String> = (1..=count).map(|number| number.to_string()).collect();
    assert_eq!(text, format!("{}\n{count} swordfish\nhook swordfish\n4\n", numbers.join("\n")));
    assert!(!format!("{:?}", rig.state(&spec)).contains("swordfish"));
    assert!(!left_cgroup(&spec, &rig));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_next_agent_replaces_outdated_guards() {
    require_root();
    // An upgrade replaces the file, or installs another one and switches a link.
    for installed_as in ["holdfast", "holdfast-2"] {
        let dir = tempfile::tempdir().unwrap();
        let (old_program, program) = (dir.path().join("holdfast"), dir.path().join(installed_as));
        install(Path::new(NEW_PROGRAM), &old_program);
        let mut rig = Rig::with_exe(old_program, dir);
        let spec = GuardSpec { epoch: LeaseEpoch::NONE, ..rig.spec(&["/bin/sleep", "1000"]) };
        let (workload, _) = rig.run(&spec).await;
        let before = processes(&rig, &spec);
        install(Path::new(NEW_PROGRAM), &program);
        assert!(!all_run(&before, &program));
        rig.exe.clone_from(&program);
        let mut rig = rig.next_agent();
        rig.supervisor.adopt().await.unwrap();
        rig.started().await;
        tokio::time::timeout(PATIENCE, rig.supervisor.replace_outdated_guards()).await.unwrap();
        until("the new program in all processes", || all_run(&before, &program)).await;
        assert_eq!(alive(&spec), [workload]);
        rig.supervisor.kill(spec.instance).unwrap();
        assert_eq!(rig.ended().await, killed(Cause::Stopped));
    }
}

/// Runs `DETACHING_WORKLOAD`, and lets its lease expire after `prepare`, which returns a process to stop.
async fn dies_in_time_after(prepare: impl AsyncFn(&Rig, &GuardSpec) -> u32) {
    unless_stalled(async || {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        let script = DETACHING_WORKLOAD.replace("\"; done", "\"; sleep 0.01; done");
        let spec = rig.spec(&["/bin/sh", "-c", &script]);
        rig.run(&spec).await;
        rig.until_stamped().await;
        signal(prepare(&rig, &spec).await, Signal::STOP);
        let prepared_at = now_ms();
        drop(renewer);
        let expiry = rig.expiry();
        let outcome = rig.proven_end().await;
        assert!(matches!(outcome, Outcome::Ran { exit: Exit::Signal(9), .. }), "{outcome:?}");
        let stamps = ["stamps", "stamps.parent"].map(|name| rig.last_stamp_ms(name).unwrap());
        assert!(stamps.iter().all(|last| *last > prepared_at + 1_000), "killed far too early");
        expiry.came_after(&stamps)
    })
    .await;
}

/// Hands over to a program that passes its trial, and then never arms a timer. Returns the stand-in.
async fn hang_in_handover(rig: &Rig, spec: &GuardSpec) -> u32 {
    let (program, guard) = (rig.dir.path().join("hangs"), rig.state(spec).guard.unwrap().pid);
    install_script(
        "#!/bin/sh\n[ -z \"$HOLDFAST_HANDOVER_TRIAL\" ] || exit 73\nexec /bin/sleep 60\n",
        &program,
    );
    order_until(rig, spec, &program, || name(guard) == "sleep").await;
    processes(rig, spec).into_iter().find(|pid| name(*pid) == "holdfast-lease").unwrap()
}

/// The cases run side by side, because each one waits for a lease to expire.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn an_expiring_lease_kills_during_and_after_a_handover() {
    let new_guard_is_stopped = dies_in_time_after(async |rig, spec| {
        replace(rig, spec).await;
        rig.state(spec).guard.unwrap().pid
    });
    let stand_in_is_stopped = dies_in_time_after(hang_in_handover);
    let guard_hangs_for_longer_than_a_lease = dies_in_time_after(async |rig, spec| {
        hang_in_handover(rig, spec).await;
        let first_deadline = rig.page.deadline().boot.as_millis();
        until("work after the first deadline", || rig.last_stamp_ms("stamps") > Some(first_deadline)).await;
        rig.state(spec).guard.unwrap().pid
    });
    let programs_are_broken = dies_in_time_after(async |rig, spec| {
        refuses_broken_programs(rig, spec).await;
        rig.state(spec).guard.unwrap().pid
    });
    tokio::join!(
        new_guard_is_stopped,
        stand_in_is_stopped,
        guard_hangs_for_longer_than_a_lease,
        programs_are_broken
    );
}

async fn refuses_broken_programs(rig: &Rig, spec: &GuardSpec) {
    let (program, before) = (rig.dir.path().join("broken"), processes(rig, spec));
    order_until(rig, spec, &program, || rig.guards_stderr().contains("No such file")).await;
    let cases = [
        ("\x7fELF", "failed its trial"),
        ("#!/bin/sh\nexit 0", "failed its trial"),
        ("#!/bin/sh\nexec /bin/sleep 60", "didn't start in time"),
        ("#!/bin/sh\n/bin/sleep 0.05; /bin/touch $0; exit 73", "replaced again"),
    ];
    for (text, reason) in cases {
        install_script(text, &program);
        let known = rig.guards_stderr().len();
        order(rig, spec, &program);
        until(reason, || rig.guards_stderr()[known..].contains(reason)).await;
    }
    until("the stand-in's exit", || processes(rig, spec) == before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_guard_refuses_with_a_short_lease_and_during_a_stop() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let script = "trap 'touch $STAMPS' TERM; while :; do sleep 0.05; done";
    let spec = GuardSpec { lease_ms: 1_090, ..rig.spec(&["/bin/sh", "-c", script]) };
    let (workload, _) = rig.run(&spec).await;
    order_until(&rig, &spec, Path::new(NEW_PROGRAM), || rig.guards_stderr().contains("too little time"))
        .await;
    until_it_traps_sigterm(workload).await;
    rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
    until("the stop signal", || rig.dir.path().join("stamps").exists()).await;
    order(&rig, &spec, Path::new(NEW_PROGRAM));
    until("the refusal", || rig.guards_stderr().ends_with("starting or stopping\n")).await;
    rig.supervisor.kill(spec.instance).unwrap();
    rig.proven_end().await;
}
