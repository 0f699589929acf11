//! Commands of health checks: where they run, and that they leave nothing behind.

use super::{steps::until_output, *};
use cluster_core::ledger::Secret;
use holdfast_guard::guard::check::Answer;
use holdfast_workload::{
    exec_check::{ExecCheck, Runner, Target},
    health_checks::Process,
};
use rustix::process::Signal;
use std::sync::Arc;

/// Says where it runs, in one line.
const WHERE: &str = "echo $(pwd) $(id -u) $(id -G) $(readlink /proc/self/ns/pid /proc/self/ns/mnt /proc/self/ns/user) \
                     $(env | sort | cksum)";

fn target(rig: &Rig, spec: &GuardSpec) -> Target {
    Target {
        exe: rig.exe.clone(),
        state: rig.supervisor.started(spec.instance).unwrap(),
        runner: Runner::Guard,
    }
}

fn check(rig: &Rig, spec: &GuardSpec) -> ExecCheck {
    ExecCheck::new(Process::default(), Some(target(rig, spec)))
}

fn shell(script: &str) -> [String; 3] {
    ["/bin/sh", "-c", script].map(str::to_owned)
}

async fn ask(check: &mut ExecCheck, script: &str) -> Answer {
    check.run(&shell(script), PATIENCE, false).await
}

fn passed(text: &str) -> Answer {
    Answer::Passed(text.trim_end().into())
}

/// Starts a check that hangs. Returns once it runs.
async fn hang(rig: &Rig, spec: &GuardSpec) -> tokio::task::JoinHandle<Answer> {
    let mut check = check(rig, spec);
    let task = tokio::spawn(async move {
        check.run(&shell("trap '' TERM; exec sleep 1000"), Duration::from_secs(3_600), false).await
    });
    until("the check", || alive(spec).len() == 2).await;
    task
}

async fn runs_beside_its_service(mut rig: Rig, change: fn(&mut GuardSpec)) {
    let _renewer = rig.renew();
    let secret = rig.dir.path().join("secret");
    fs::write(&secret, "s3cret-key").unwrap();
    let mut spec =
        rig.spec(&["/bin/sh", "-c", &format!("{WHERE}; sh -c 'echo $$ up; exec sleep 1000'; true")]);
    spec.working_dir = Some("/usr".into());
    spec.secrets.insert("TOKEN".into(), Secret::File(secret.display().to_string()));
    change(&mut spec);
    rig.run(&spec).await;
    until_output(&rig, &spec, "up").await;
    let text = steps::output(&rig, &spec).await;
    let (site, worker) = text.split_once('\n').unwrap();
    let worker = worker.split(' ').next().unwrap();
    // The service keeps the value that it was started with.
    fs::write(&secret, "another-key").unwrap();
    let mut check = check(&rig, &spec);
    assert_eq!(ask(&mut check, WHERE).await, passed(site));
    let sees_worker = format!("kill -0 {worker} && test -d /proc/{worker} && echo $HOLDFAST_GENERATION");
    assert_eq!(ask(&mut check, &sees_worker).await, passed("7"));
    let says_secret = ask(&mut check, "seq 100000 >&2; echo refused $TOKEN >&2; exit 3").await;
    assert_eq!(says_secret, Answer::Failed("exit code 3: refused ***".into()));
    assert_eq!(check.run(&["bin/true".to_owned()], PATIENCE, false).await, passed("exit code 0"));
    let missing = check.run(&["no-such-check".to_owned()], PATIENCE, false).await;
    assert!(
        matches!(&missing, Answer::NotRun(why) if why.starts_with("can't start no-such-check")),
        "{missing:?}"
    );
    rig.supervisor.kill(spec.instance).unwrap();
    rig.proven_end().await;
    assert_eq!(ask(&mut check, "true").await, Answer::Unknown);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_has_the_directory_user_variables_and_namespaces_of_its_service() {
    runs_beside_its_service(Rig::new(), |_| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_check_runs_as_the_other_user_of_its_service() {
    require_root();
    let other_user =
        |spec: &mut GuardSpec| (spec.user, spec.group) = (Some(NOBODY.to_string()), Some("4711".into()));
    runs_beside_its_service(Rig::new(), other_user).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_check_enters_the_namespaces_of_an_ordinary_users_guard() {
    runs_beside_its_service(as_nobody(WITH_NAMESPACES), |_| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_of_a_check_is_left() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = rig.spec(&["/bin/sleep", "1000"]);
    let (main, _) = rig.run(&spec).await;
    let mut check = check(&rig, &spec);
    let detaches = "(setsid sh -c 'sleep 1000 & sleep 1000' &); sleep 0.2";
    assert_eq!(ask(&mut check, detaches).await, passed("exit code 0"));
    assert_eq!(alive(&spec), [main]);
    let limit = Duration::from_millis(700);
    assert_eq!(
        check.run(&shell(&format!("{detaches}; sleep 1000")), limit, false).await,
        Answer::late(limit)
    );
    until("the end of the late check", || alive(&spec) == [main]).await;
    hang(&rig, &spec).await.abort();
    until("the end of the cancelled check", || alive(&spec) == [main]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_delays_no_end() {
    for kill_guard in [false, true] {
        let mut rig = Rig::new();
        let _renewer = rig.renew();
        let spec = rig.spec(&["/bin/sleep", "1000"]);
        let (main, guard) = rig.run(&spec).await;
        let task = hang(&rig, &spec).await;
        let parent = |pid: u32| -> u32 {
            holdfast_common::proc_stat::field(&fs::read_to_string(format!("/proc/{pid}/stat")).unwrap(), 4)
                .unwrap()
        };
        // The process outside of the namespace doesn't wait for its child any more.
        let outside = parent(parent(alive(&spec).into_iter().find(|pid| *pid != main).unwrap()));
        signal(outside, Signal::STOP);
        if kill_guard {
            signal(guard, Signal::KILL);
        } else {
            rig.supervisor.stop(spec.instance, Duration::from_secs(3_600)).unwrap();
        }
        rig.proven_end().await;
        assert_eq!(alive(&spec), [0; 0]);
        signal(outside, Signal::CONT);
        assert!(!matches!(task.await.unwrap(), Answer::Passed(_)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_check_doesnt_keep_its_service_from_being_paused() {
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let spec = GuardSpec { freeze_for_ms: 60_000, ..rig.spec(&["/bin/sleep", "1000"]) };
    let (main, _) = rig.run(&spec).await;
    require_freezer(&rig, &spec);
    let _check = hang(&rig, &spec).await;
    drop(renewer);
    let deadline_ms = rig.page.deadline().boot.as_millis();
    until("the time at which a kill would be over", || now_ms() > deadline_ms + 1_000).await;
    assert!(alive(&spec).contains(&main));
    rig.supervisor.kill(spec.instance).unwrap();
    rig.proven_end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_that_may_run_on_the_host_stays_where_it_passes() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let spec = GuardSpec {
        stop_method: None,
        working_dir: Some("/usr".into()),
        ..rig.spec(&["/bin/sleep", "1000"])
    };
    rig.run(&spec).await;
    let (on_host, inside) = ("test $(pwd) = / && pwd", "test $(pwd) = /usr && pwd");
    let mut old = check(&rig, &spec);
    assert_eq!(ask(&mut old, on_host).await, passed("/"));
    assert_eq!(ask(&mut old, "pwd").await, passed("/"));
    let mut new = check(&rig, &spec);
    // A service that starts may not pass its check yet.
    assert_eq!(new.run(&shell(on_host), PATIENCE, true).await, passed("/"));
    assert_eq!(ask(&mut new, inside).await, passed("/usr"));
    assert_eq!(ask(&mut new, on_host).await, Answer::Failed("exit code 1".into()));
    rig.supervisor.kill(spec.instance).unwrap();
    rig.proven_end().await;
}

/// A workload in its cgroup stands for the unit. `root` is that of the hierarchy.
fn unit_check(rig: &Rig, spec: &GuardSpec, root: &Path) -> ExecCheck {
    let mut state = rig.state(spec);
    let cgroup = require_freezer(rig, spec);
    state.spec.outside = vec![cgroup.path().strip_prefix(root).unwrap().display().to_string()];
    state.spec.stop_method = None;
    let unit = Target { state: Arc::new(state), runner: Runner::Systemd, ..target(rig, spec) };
    ExecCheck::new(Process::default(), Some(unit))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_check_of_a_unit_runs_like_its_main_process_unless_that_has_fewer_rights() {
    let root = require_cgroups();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let bounded = ["setpriv", "--bounding-set=-sys_admin", "sh", "-c", "echo up; exec sleep 1000"];
    for (user, command, expected) in
        [(Some(NOBODY), &bounded[2..], "/usr 65534 prod ***"), (None, &bounded[..], "/ 0")]
    {
        let mut spec = GuardSpec { working_dir: Some("/usr".into()), ..rig.spec(command) };
        spec.user = user.map(|uid| uid.to_string());
        spec.env.extend([("MODE".into(), "prod".into()), ("DB_PASSWORD".into(), "s3cret-key".into())]);
        rig.run(&spec).await;
        until_output(&rig, &spec, "up").await;
        let mut check = unit_check(&rig, &spec, &root);
        assert_eq!(ask(&mut check, "echo $(pwd -P) $(id -u) $MODE $DB_PASSWORD").await, passed(expected));
        rig.supervisor.kill(spec.instance).unwrap();
        rig.proven_end().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_check_that_needs_root_goes_back_to_the_host_when_the_unit_changes_its_user() {
    let root = require_cgroups();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let script = "until [ -e \"$STAMPS\" ]; do sleep 0.01; done; \
                  exec setpriv --reuid=65534 sh -c 'echo changed; exec sleep 1000'";
    let spec = rig.spec(&["/bin/sh", "-c", script]);
    rig.run(&spec).await;
    let mut check = unit_check(&rig, &spec, &root);
    let needs_root = "test $(id -u) = 0 && echo ${STAMPS:+not} on the host";
    assert_eq!(ask(&mut check, needs_root).await, passed("not on the host"));
    fs::write(rig.dir.path().join("stamps"), "").unwrap();
    until_output(&rig, &spec, "changed").await;
    assert_eq!(ask(&mut check, needs_root).await, passed("on the host"));
    rig.supervisor.kill(spec.instance).unwrap();
    rig.proven_end().await;
}
