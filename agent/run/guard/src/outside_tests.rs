use super::*;
use holdfast_wait::until;
use std::process::{Child, Command, Stdio};

const MOUNTS: &str = "31 24 0:27 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";

fn find(path: &str, caller: &str) -> Result<Groups, OutsideError> {
    Groups::find_in(&[path.to_owned()], MOUNTS, caller)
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
    assert_eq!(groups.groups[0].cgroup.path(), Path::new("/sys/fs/cgroup/unified/holdfast/a"));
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
    let elsewhere = Groups::find_in(&[], "31 24 0:27 /box /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n", caller);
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
    let dir = groups.groups[0].cgroup.path().to_owned();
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
    until("the late process to freeze", || groups.groups[0].cgroup.is_frozen().unwrap());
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
    assert!(fs::create_dir_all(groups.groups[0].cgroup.path().join("container")).is_err());
    remove(&[path]).unwrap();
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn a_group_of_the_engine_must_stay_empty() {
    let path = path("test-engine");
    let find = || Groups::find(std::slice::from_ref(&path)).unwrap();
    let at = |ms| Instant::from_millis(ms);
    assert!(Ending::new(find(), false).step(at(0)), "the engine has confirmed the end");
    assert!(!find().groups[0].cgroup.path().exists(), "a group of the engine isn't created");

    let mut ending = Ending::new(find(), true);
    assert!(!ending.step(at(0)));
    assert!(!ending.step(at(999)));
    // The engine restarts the service.
    let dir = find().groups[0].cgroup.path().to_owned();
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
