//! What a workload gets: its user, its own processes, its limits and its output.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn root_runs_a_workload_as_its_user() {
    if !is_root() {
        println!("not tested: only root may become another user");
        return;
    }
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_sees_its_own_processes_and_process_ids_do_not_repeat() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    // The third process id is that of a child of the shell, like a service that a start script starts.
    let script = "echo $$; cut -d' ' -f1 /proc/self/stat | grep -c .; sh -c 'echo $$; cat /proc/$$/comm'; \
                  while [ ! -e \"$STAMPS\" ]; do sleep 0.01; done";
    let mut seen = Vec::new();
    for _ in 0..2 {
        let _removed = fs::remove_file(rig.dir.path().join("stamps"));
        let spec = rig.spec(&["/bin/sh", "-c", script]);
        let (pid, _) = rig.run(&spec).await;
        let confinement = rig.state(&spec).confinement.unwrap();
        let hides = |what: &str| confinement.missing.iter().any(|why| why.contains(what));
        fs::write(rig.dir.path().join("stamps"), "").unwrap();
        rig.ended().await;
        let text = rig.supervisor.logs("web", spec.index, None, From::Offset(0), 10_000).await.unwrap();
        let text = String::from_utf8(text.bytes).unwrap();
        let lines: Vec<_> = text.lines().collect();
        if !hides("/proc of its own") {
            assert_eq!(lines[3], "sh", "{text}");
        }
        if is_root() && !hides("process ids repeat") {
            assert_eq!(lines[0], pid.to_string(), "a PID file is right on the host, too");
            assert!(!seen.contains(&lines[2].to_owned()), "{seen:?} {text}");
        }
        seen.push(lines[2].to_owned());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_inherits_nothing_of_the_agent_and_owns_its_output() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    // Open in child processes, like the lock of a start script.
    let lock = fs::File::create(rig.dir.path().join("lock")).unwrap();
    rustix::io::fcntl_setfd(&lock, rustix::io::FdFlags::empty()).unwrap();
    let script = "ulimit -n; ulimit -l; umask; cut -d' ' -f19 /proc/self/stat; cat /proc/self/oom_score_adj; \
                  ls /proc/self/fd | wc -l; echo written >/dev/stdout";
    let mut spec = rig.spec(&["/bin/sh", "-c", script]);
    if is_root() {
        spec.user = Some(NOBODY.to_string());
    }
    let text = run_to_end(&mut rig, &spec).await;
    // ls itself has opened the directory.
    assert_eq!(
        text.split_whitespace().collect::<Vec<_>>(),
        ["1024", "8192", "0022", "0", "0", "4", "written"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_and_its_hooks_run_with_its_group() {
    if !is_root() {
        println!("not tested: only root may change its group");
        return;
    }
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
