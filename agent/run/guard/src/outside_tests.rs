use super::*;
use holdfast_wait::until;
use std::process::{Child, Command, Stdio};

fn find(path: &str, caller: &str) -> Result<Groups, OutsideError> {
    let hierarchies =
        Hierarchies { unified: Some("/sys/fs/cgroup/unified".into()), ..Hierarchies::default() };
    Groups::find_in(&[path.to_owned()], &hierarchies, caller)
}

#[test]
fn only_groups_below_holdfasts_are_its_own() {
    let is_own = |path| find(path, "0::/\n").unwrap().all_own();
    assert!(is_own("/holdfast/a"));
    assert!(is_own("/holdfast.slice/holdfast-a.slice"));
    for of_an_engine in ["/holdfast", "/holdfast.slice", "/holdfast-a/b", "/system.slice/holdfast/a"] {
        assert!(!is_own(of_an_engine), "{of_an_engine}");
    }
    let groups = find("/holdfast/a", "0::/\n").unwrap();
    assert_eq!(
        groups.groups[0].cgroup.unified().unwrap().path(),
        Path::new("/sys/fs/cgroup/unified/holdfast/a")
    );
}

#[test]
fn refuses_paths_that_would_kill_more_than_the_workload() {
    for wrong in ["", "/", "//", "holdfast/a", "/holdfast/../system.slice", "/./", "/a\0"] {
        assert!(matches!(find(wrong, "0::/\n"), Err(OutsideError::Path(_))), "{wrong:?}");
    }
    let caller = "3:cpu:/\n0::/system.slice/holdfast.service\n";
    for wrong in ["/system.slice", "/system.slice/holdfast.service"] {
        assert!(matches!(find(wrong, caller), Err(OutsideError::ContainsCaller(_))), "{wrong}");
    }
    assert!(find("/system.slice/postgresql.service", caller).is_ok());
    assert!(matches!(find("/a", "1:name=systemd:/a/b\n"), Err(OutsideError::ContainsCaller(_))));
    let elsewhere = Groups::find_in(&[], &Hierarchies::default(), caller);
    assert!(matches!(elsewhere, Err(OutsideError::NotMounted)));
}

/// A process in a control group, as an engine starts it.
struct Service(Child);

impl Service {
    fn start(group: &Path) -> Self {
        let script = "echo $$ > \"$0/cgroup.procs\" && exec sleep 1000";
        let child = Command::new("/bin/sh").args(["-c", script]).arg(group).stderr(Stdio::null()).spawn();
        Self(child.unwrap())
    }

    fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// The path of a group for this test.
fn path(name: &str) -> String {
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
    if let Err(why) = Groups::find(&[]).and_then(|groups| groups.create()) {
        panic!("this test needs a writable cgroup2 hierarchy: {why}");
    }
    format!("/{name}-{:016x}", rand::random::<u64>())
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn a_closed_group_accepts_no_start_until_it_is_removed() {
    let path = path("holdfast/test");
    let paths = [path];
    let groups = Groups::find(&paths).unwrap();
    groups.create().unwrap();
    let dir = groups.groups[0].cgroup.unified().unwrap().path().to_owned();
    let container = dir.join("container");
    fs::create_dir(&container).unwrap();
    let mut service = Service::start(&container);
    until("the service", || !groups.groups[0].cgroup.is_empty().unwrap());
    until("the end", || groups.end().unwrap());
    until("the service's end", || service.has_ended());

    assert!(!container.exists());
    assert!(fs::create_dir_all(&container).is_err(), "the group is closed");
    // The engine enters the group itself. The process is frozen, so it never executes the service.
    let mut late = Service::start(&dir);
    until("the late process", || !groups.groups[0].cgroup.is_empty().unwrap());
    until("the late process to freeze", || groups.groups[0].cgroup.unified().unwrap().is_frozen().unwrap());
    let command = fs::read_to_string(format!("/proc/{}/comm", late.0.id())).unwrap();
    assert_eq!(command.trim(), "sh", "it runs");
    assert!(matches!(groups.create(), Err(OutsideError::Closed(_))), "a name is used once");

    until("the removal", || remove(&paths).is_ok());
    until("the late process's end", || late.has_ended());
    assert!(!dir.exists());
    remove(&paths).unwrap();
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn a_group_that_is_missing_is_closed_before_an_engine_creates_it() {
    let path = path("holdfast/test");
    let groups = Groups::find(std::slice::from_ref(&path)).unwrap();
    assert!(groups.end().unwrap());
    assert!(fs::create_dir_all(groups.groups[0].cgroup.unified().unwrap().path().join("container")).is_err());
    remove(&[path]).unwrap();
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn a_group_of_the_engine_must_stay_empty() {
    let path = path("test-engine");
    let find = || Groups::find(std::slice::from_ref(&path)).unwrap();
    let at = |ms| Instant::from_millis(ms);
    assert!(Ending::new(find(), false).step(at(0)), "the engine has confirmed the end");
    assert!(
        !find().groups[0].cgroup.unified().unwrap().path().exists(),
        "a group of the engine isn't created"
    );

    let mut ending = Ending::new(find(), true);
    assert!(!ending.step(at(0)));
    assert!(!ending.step(at(999)));
    // The engine restarts the service.
    let dir = find().groups[0].cgroup.unified().unwrap().path().to_owned();
    fs::create_dir(&dir).unwrap();
    let mut service = Service::start(&dir);
    until("the service", || !find().groups[0].cgroup.is_empty().unwrap());
    assert!(!ending.step(at(1_000)));
    until("the service's end", || service.has_ended());
    until("the group's end", || find().groups[0].cgroup.is_empty().unwrap());
    assert!(!ending.step(at(1_001)));
    assert!(!ending.step(at(2_000)));
    assert!(ending.step(at(2_001)));
    fs::remove_dir(dir).unwrap();
}

/// Mounts the freezer of version 1 for this thread alone, which also works on a host that uses only version 2.
fn mount_freezer_v1(at: &Path) -> Hierarchies {
    // SAFETY: no pointers, and no descriptors are unshared.
    assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNS) }, 0, "this test needs root");
    let script = "mount --make-rprivate / && mount -t cgroup -o freezer none \"$0\"";
    let mounted = Command::new("/bin/sh").args(["-c", script]).arg(at).status().unwrap();
    assert!(mounted.success(), "this test needs a kernel with the freezer of cgroup v1");
    Hierarchies {
        unified: None,
        listing: vec![at.into()],
        freezer: Some(at.into()),
        all_of_version_1: vec![at.into()],
    }
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn with_version_1_a_forking_container_is_killed_and_a_late_start_never_runs() {
    // Not a temporary directory, whose removal would reach into the mounted hierarchy.
    let root = Path::new("/sys/fs/cgroup");
    let paths = [format!("/holdfast/test-{:016x}", rand::random::<u64>())];
    let groups = Groups::find_in(&paths, &mount_freezer_v1(root), "").unwrap();
    let group = &groups.groups[0].cgroup;
    let start = |name: &str, script: &str| {
        let inner = root.join(group.path()).join(name);
        fs::create_dir_all(&inner).unwrap();
        let script = format!("echo $$ > \"$0/cgroup.procs\" && {script}");
        Service(
            Command::new("/bin/sh").args(["-c", &script]).arg(inner).stdout(Stdio::piped()).spawn().unwrap(),
        )
    };
    // Returns once all processes that have inherited the pipe have ended.
    let output = |mut service: Service| io::read_to_string(service.0.stdout.take().unwrap()).unwrap();

    let forking = start("first/inner", "for _ in $(seq 200); do sleep 1000 & done; wait");
    until("the forks", || group.processes().len() > 5);
    until("the end", || groups.end().unwrap());
    assert_eq!(output(forking), "");
    assert!(group.is_closed());

    let late = start("late", "echo ran");
    until("the late process", || !group.is_empty().unwrap());
    until("the removal", || groups.remove().is_ok());
    assert_eq!(output(late), "");
    assert!(group.is_removed());
    let _in_use = fs::remove_dir(root.join(OWN[0]));
}
