//! Commands around the workload: when they run, and what their failure does.

use super::*;
use holdfast_guard::spec::{Step, Steps};

const POLITE_WORKLOAD: &str = "trap 'echo got TERM; exit 0' TERM; echo running; while :; do sleep 0.01; done";

pub fn step(name: &str, script: &str) -> Step {
    let command = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
    Step { name: name.into(), command, timeout_ms: 20_000, ..Step::default() }
}

fn with_steps(rig: &mut Rig, script: &str, steps: Steps) -> GuardSpec {
    GuardSpec { steps, ..rig.spec(&["/bin/sh", "-c", script]) }
}

/// Without the line that a shell writes when SIGTERM ends its present command.
pub async fn output(rig: &Rig, spec: &GuardSpec) -> String {
    let output = rig.supervisor.logs("web", spec.index, None, From::Offset(0), 10_000).await.unwrap();
    String::from_utf8(output.bytes).unwrap().replace("Terminated\n", "")
}

pub async fn until_output(rig: &Rig, spec: &GuardSpec, word: &str) {
    let began = Instant::now();
    while !output(rig, spec).await.contains(word) {
        assert!(began.elapsed() < PATIENCE, "no \"{word}\" in {:?}", output(rig, spec).await);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn failed_start(rig: &mut Rig) -> String {
    let (outcome, confirmed) = rig.ended().await;
    let Outcome::StartFailed(why) = outcome else { panic!("{outcome:?}") };
    assert!(confirmed);
    why.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_run_in_order_with_the_workloads_environment() {
    steps_run_in_order(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn steps_run_as_the_workloads_user_unless_they_are_privileged() {
    require_root();
    steps_run_in_order(Some(NOBODY)).await;
}

async fn steps_run_in_order(user: Option<u32>) {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let steps = Steps {
        before_start: vec![
            step("pre_start", "echo first; pwd; echo $MODE; id -u"),
            Step { privileged: true, ..step("pre_start", "echo second; id -u") },
        ],
        after_start: vec![step("post_start", "echo third")],
        before_stop: vec![step("pre_stop", "echo fourth; exit 6"), step("pre_stop", "echo fifth")],
        after_stop: vec![step("post_stop", "echo sixth"), step("post_stop", "echo last words; exit 7")],
    };
    let mut spec = with_steps(&mut rig, POLITE_WORKLOAD, steps);
    spec.env.insert("MODE".into(), "prod".into());
    spec.working_dir = Some("/usr".into());
    spec.user = user.map(|uid| uid.to_string());
    rig.run(&spec).await;
    until_output(&rig, &spec, "third").await;
    until_output(&rig, &spec, "running").await;
    rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
    assert_eq!(rig.ended().await, (Outcome::Ran { exit: Exit::Code(0), cause: Cause::Stopped }, true));
    let text = output(&rig, &spec).await;
    let agent = rustix::process::geteuid().as_raw();
    let own = user.unwrap_or(agent);
    assert!(text.starts_with(&format!("first\n/usr\nprod\n{own}\nsecond\n{agent}\n")), "{text}");
    let end = "fourth\n[holdfast: its pre_stop hook failed: exit code 6: fourth]\nfifth\ngot TERM\nsixth\n\
               last words\n[holdfast: its post_stop hook failed: exit code 7: last words]\n";
    assert!(text.ends_with(end), "{text}");
    let Phase::Ended { last_lines, .. } = rig.state(&spec).phase else { panic!("it has ended") };
    assert_eq!(
        last_lines.last().map(|line| line.as_str()),
        Some("got TERM"),
        "of the workload, not of a step"
    );
    assert!(!left_cgroup(&spec, &rig));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_step_before_the_start_is_a_failed_start() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let missing = Step { command: vec!["/no/such/hook".into()], ..step("pre_start", "") };
    let late = Step { timeout_ms: 3_000, ..step("pre_start", "echo waiting; sleep 1000") };
    let cases = [
        (
            step("pre_start", "echo loading; printf 'no \\033[1mroom\\n'; exit 3"),
            "its pre_start hook failed: exit code 3: loading / no room",
        ),
        (
            missing,
            "its pre_start hook failed: \"/no/such/hook\" isn't on this node: install it or correct the path",
        ),
        (late, "its pre_start hook failed: it didn't finish within 3 s: waiting"),
    ];
    for (failing, expected) in cases {
        let steps = Steps { before_start: vec![failing, step("pre_start", "echo next")], ..Steps::default() };
        let spec = with_steps(&mut rig, "echo ran", steps);
        rig.supervisor.start(spec.clone()).unwrap();
        assert_eq!(failed_start(&mut rig).await, expected);
        let text = output(&rig, &spec).await;
        assert!(!text.contains("next") && !text.contains("ran"), "{text}");
        assert_eq!(alive(&spec), [0; 0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_and_the_lease_apply_before_the_start() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let steps = |script: &str| Steps { before_start: vec![step("pre_start", script)], ..Steps::default() };
    let polite = steps("trap 'echo cleaned up; exit 0' TERM; echo busy; while :; do sleep 0.01; done");
    let spec = with_steps(&mut rig, "echo ran", polite);
    rig.supervisor.start(spec.clone()).unwrap();
    until_output(&rig, &spec, "busy").await;
    assert_eq!(rig.state(&spec).phase, Phase::Starting);
    rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
    assert_eq!(failed_start(&mut rig).await, "it was stopped before its program ran");
    assert_eq!(output(&rig, &spec).await, "busy\ncleaned up\n");

    unless_stalled(async || {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        let spec = with_steps(&mut rig, "echo ran", steps(DETACHING_WORKLOAD));
        rig.supervisor.start(spec.clone()).unwrap();
        rig.until_stamped().await;
        drop(renewer);
        let expiry = rig.expiry();
        assert_eq!(rig.proven_end().await, killed(Cause::Deadline).0);
        assert_eq!(alive(&spec), [0; 0]);
        expiry.came_after(&["stamps", "stamps.parent"].map(|name| rig.last_stamp_ms(name).unwrap()))
    })
    .await;
}

/// The guard is the parent of a step, which runs in the instance's namespace. Its init can't end before someone has
/// waited for the step.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_is_proven_if_the_guard_is_killed_during_a_step() {
    // As an agent is.
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).unwrap();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let restore = step("restore", "echo busy; sleep 1000 & wait");
    let steps = Steps { before_start: vec![restore], ..Steps::default() };
    let spec = with_steps(&mut rig, "echo ran", steps);
    rig.supervisor.start(spec.clone()).unwrap();
    until_output(&rig, &spec, "busy").await;
    signal(rig.state(&spec).guard.unwrap().pid, rustix::process::Signal::KILL);
    assert_eq!(rig.proven_end().await, killed(Cause::GuardLost).0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_step_after_the_start_ends_the_workload() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let failing = step("post_start", "echo not registered; exit 4");
    let steps = Steps {
        after_start: vec![failing, step("post_start", "echo next")],
        before_stop: vec![step("pre_stop", "echo pre_stop")],
        ..Steps::default()
    };
    let spec = with_steps(&mut rig, "trap 'exit 5' TERM; while :; do sleep 0.01; done", steps);
    rig.supervisor.start(spec.clone()).unwrap();
    let why = "its post_start hook failed: exit code 4: not registered".to_owned();
    let outcome = loop {
        if let GuardEvent::Ended { outcome, .. } = rig.event().await {
            break outcome;
        }
    };
    assert!(matches!(&outcome, Outcome::Unhealthy { why: found, .. } if *found == why), "{outcome:?}");
    assert_eq!(output(&rig, &spec).await, "not registered\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lease_ends_a_workload_and_its_running_step_and_nothing_follows() {
    let steps = Steps {
        after_start: vec![step("post_start", "trap '' TERM; while :; do sleep 1; done")],
        before_stop: vec![step("pre_stop", "echo before the stop")],
        after_stop: vec![step("post_stop", "echo after the stop")],
        ..Steps::default()
    };
    unless_stalled(async || {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        let spec = with_steps(&mut rig, DETACHING_WORKLOAD, steps.clone());
        rig.run(&spec).await;
        rig.until_stamped().await;
        drop(renewer);
        let expiry = rig.expiry();
        assert_eq!(rig.proven_end().await, killed(Cause::Deadline).0);
        assert_eq!(alive(&spec), [0; 0]);
        assert_eq!(output(&rig, &spec).await, "");
        expiry.came_after(&[rig.last_stamp_ms("stamps").unwrap()])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stop_timeout_counts_from_sigterm_and_a_kill_skips_the_steps_before_it() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let steps = Steps {
        before_stop: vec![step("pre_stop", "echo draining; sleep 5; echo drained")],
        after_stop: vec![step("post_stop", "echo after the stop")],
        ..Steps::default()
    };
    let saves = "trap 'sleep 0.2; echo saved; exit 0' TERM; echo running; while :; do sleep 0.01; done";
    let spec = with_steps(&mut rig, saves, steps.clone());
    rig.run(&spec).await;
    until_output(&rig, &spec, "running").await;
    rig.supervisor.stop(spec.instance, Duration::from_secs(4)).unwrap();
    assert_eq!(rig.ended().await, (Outcome::Ran { exit: Exit::Code(0), cause: Cause::Stopped }, true));
    assert_eq!(output(&rig, &spec).await, "running\ndraining\ndrained\nsaved\nafter the stop\n");

    // All processes are killed, also detached ones, before the last step.
    let spec = with_steps(&mut rig, DETACHING_WORKLOAD, steps);
    rig.run(&spec).await;
    rig.until_stamped().await;
    rig.supervisor.kill(spec.instance).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
    assert_eq!(output(&rig, &spec).await, "after the stop\n");
    assert_eq!(alive(&spec), [0; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn without_namespaces_steps_run_as_well() {
    let mut rig = as_nobody(WITHOUT_NAMESPACES);
    let _renewer = rig.renew();
    let steps = Steps {
        before_start: vec![step("pre_start", "echo first")],
        after_start: vec![step("post_start", "echo second")],
        before_stop: vec![step("pre_stop", "echo third")],
        after_stop: vec![step("post_stop", "echo fourth")],
    };
    let spec = with_steps(&mut rig, DETACHING_WORKLOAD, steps);
    rig.run(&spec).await;
    rig.until_stamped().await;
    until_output(&rig, &spec, "second").await;
    rig.supervisor.stop(spec.instance, Duration::from_millis(100)).unwrap();
    assert_eq!(rig.ended().await, killed(Cause::Stopped));
    let text = output(&rig, &spec).await;
    let of_steps: Vec<_> = text.lines().filter(|line| !line.starts_with("[holdfast: ")).collect();
    assert_eq!(of_steps, ["first", "second", "third", "fourth"]);
    assert_eq!(alive(&spec), [0; 0]);
}
