//! What a workload gets: its user, its own processes, its limits and its output.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn root_runs_a_workload_as_its_user() {
    require_root();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let script = "cut -d: -f1 /etc/passwd >/dev/null; id -u; id -g; umask; pwd; echo $HOME";
    let spec = GuardSpec {
        user: Some(NOBODY.to_string()),
        working_dir: Some("/usr".into()),
        ..rig.spec(&["sh", "-c", script])
    };
    rig.supervisor.start(spec.clone()).unwrap();
    while !matches!(rig.event().await, GuardEvent::Ended { .. }) {}
    let output = rig.supervisor.logs("web", spec.index, None, From::Offset(0), 10_000).await.unwrap();
    let text = String::from_utf8(output.bytes).unwrap();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!((lines[0], lines[3]), ("65534", "/usr"), "{text}");
}

/// The process ids of a workload, and what its /proc shows.
struct ProcessIds {
    main_on_host: u32,
    main: u32,
    /// A child of the shell, like a service that a start script starts.
    child: u32,
    child_name: String,
    confinement: Confinement,
}

async fn process_ids(rig: &mut Rig) -> ProcessIds {
    let script =
        "echo $$; sh -c 'echo $$; cat /proc/$$/comm'; while [ ! -e \"$STAMPS\" ]; do sleep 0.01; done";
    let _removed = fs::remove_file(rig.dir.path().join("stamps"));
    let spec = rig.spec(&["/bin/sh", "-c", script]);
    let (main_on_host, _) = rig.run(&spec).await;
    let confinement = rig.state(&spec).confinement.unwrap();
    fs::write(rig.dir.path().join("stamps"), "").unwrap();
    rig.ended().await;
    let text = steps::output(rig, &spec).await;
    let [main, child, child_name] = text.lines().collect::<Vec<_>>()[..] else { panic!("{text}") };
    ProcessIds {
        main_on_host,
        main: main.parse().unwrap(),
        child: child.parse().unwrap(),
        child_name: child_name.to_owned(),
        confinement,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_sees_its_own_processes() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let ids = process_ids(&mut rig).await;
    assert_eq!(ids.child_name, "sh", "{:?}", ids.confinement);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn process_ids_are_right_on_the_host_and_do_not_repeat() {
    require_root();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let first = process_ids(&mut rig).await;
    let second = process_ids(&mut rig).await;
    for ids in [&first, &second] {
        assert_eq!(ids.main, ids.main_on_host, "a PID file is wrong on the host: {:?}", ids.confinement);
    }
    assert_ne!(first.child, second.child, "{:?}", second.confinement);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_inherits_nothing_of_the_agent() {
    inherits_nothing_and_owns_its_output(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_workload_of_another_user_inherits_nothing_and_owns_its_output() {
    require_root();
    inherits_nothing_and_owns_its_output(Some(NOBODY)).await;
}

async fn inherits_nothing_and_owns_its_output(user: Option<u32>) {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    // Open in child processes, like the lock of a start script.
    let lock = fs::File::create(rig.dir.path().join("lock")).unwrap();
    rustix::io::fcntl_setfd(&lock, rustix::io::FdFlags::empty()).unwrap();
    let script = "ulimit -n; ulimit -l; umask; cut -d' ' -f19 /proc/self/stat; cat /proc/self/oom_score_adj; \
                  ls /proc/self/fd | wc -l; echo written >/dev/stdout";
    let mut spec = rig.spec(&["/bin/sh", "-c", script]);
    spec.user = user.map(|uid| uid.to_string());
    let text = run_to_end(&mut rig, &spec).await;
    // ls itself has opened the directory.
    assert_eq!(
        text.split_whitespace().collect::<Vec<_>>(),
        ["1024", "8192", "0022", "0", "0", "4", "written"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_workload_and_its_hooks_run_with_its_group() {
    require_root();
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    for user in [None, Some(NOBODY)] {
        let script = "echo $(id -u) $(id -g)";
        let mut spec = GuardSpec { group: Some("4711".into()), ..rig.spec(&["sh", "-c", script]) };
        spec.user = user.map(|uid| uid.to_string());
        spec.steps.before_start.push(steps::step("pre_start", script));
        assert_eq!(run_to_end(&mut rig, &spec).await, format!("{} 4711\n", user.unwrap_or(0)).repeat(2));
    }
}
