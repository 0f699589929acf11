//! Workloads that another engine runs outside of the guard's process tree. A shell script is the engine: it starts the
//! service in a control group, as dockerd does.

use super::*;
use holdfast_guard::outside;
use rustix::process::Signal;
use std::{io::Write as _, path::PathBuf, process::Child};

/// Reads orders from a pipe. Each container has a control group inside the one that the guard closes.
const ENGINE: &str = r#"
export DIR
start() {
    mkdir -p "$GROUP/$1" && echo 0 > "$GROUP/$1/cgroup.procs" && exec sh -c '
        trap "echo saved >> \"$DIR/answers\"; exit 0" TERM
        while :; do cat /proc/uptime >> "$DIR/service"; sleep 0.01; done'
    echo "refused $1" >> "$DIR/answers"
}
exec 3<>"$DIR/orders"
echo ready >> "$DIR/answers"
while read -r order name <&3; do
    case $order in
        start) (start "$name") 2>/dev/null & ;;
        stop) kill $(cat "$GROUP/$name/cgroup.procs") 2>/dev/null ;;
    esac
done"#;

/// A client of the engine. The guard is its parent.
const CLIENT: &str = r#"
stop() {
    echo stop first > "$DIR/orders"
    until grep -q saved "$DIR/answers"; do sleep 0.01; done
    exit 0
}
trap stop TERM
echo start first > "$DIR/orders"
while :; do sleep 0.01; done"#;

struct Engine {
    process: Child,
    dir: PathBuf,
    group: PathBuf,
    paths: Vec<String>,
}

impl Engine {
    fn order(&self, order: &str) {
        let mut orders = fs::OpenOptions::new().write(true).open(self.dir.join("orders")).unwrap();
        writeln!(orders, "{order}").unwrap();
    }

    fn has_answered(&self, answer: &str) -> bool {
        fs::read_to_string(self.dir.join("answers")).is_ok_and(|text| text.lines().any(|line| line == answer))
    }

    fn runs_nothing(&self) -> bool {
        let events = fs::read_to_string(self.group.join("cgroup.events")).unwrap();
        events.contains("populated 0")
    }

    /// A start after the end of the instance fails.
    async fn refuses_a_start(&self) {
        self.order("start late");
        until("the refusal", || self.has_answered("refused late")).await;
        assert!(self.runs_nothing());
    }

    async fn remove_group(&self) {
        until("the removal of the group", || outside::remove(&self.paths).is_ok()).await;
        assert!(!self.group.exists());
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        let _ended = self.process.kill();
        let _reaped = self.process.wait();
        let _killed = fs::write(self.group.join("cgroup.kill"), "1");
        let removed = (0..500).any(|_| {
            std::thread::sleep(Duration::from_millis(2));
            outside::remove(&self.paths).is_ok()
        });
        if !removed {
            println!("{} is left", self.group.display());
        }
    }
}

/// Starts an instance whose service runs in an engine.
async fn run_in_engine(rig: &mut Rig) -> (Engine, GuardSpec, State) {
    let root = require_cgroups();
    let dir = rig.dir.path().to_owned();
    let mut spec = rig.spec(&["/bin/sh", "-c", CLIENT]);
    spec.outside = vec![format!("/holdfast/test-{}", spec.instance)];
    spec.env.insert("DIR".into(), dir.display().to_string());
    let group = root.join(spec.outside[0].trim_start_matches('/'));
    rustix::fs::mknodat(
        rustix::fs::CWD,
        dir.join("orders"),
        rustix::fs::FileType::Fifo,
        rustix::fs::Mode::RWXU,
        0,
    )
    .unwrap();
    let process =
        Command::new("/bin/sh").args(["-c", ENGINE]).env("GROUP", &group).env("DIR", &dir).spawn().unwrap();
    let engine = Engine { process, dir, group, paths: spec.outside.clone() };
    until("the engine", || engine.has_answered("ready")).await;
    rig.run(&spec).await;
    until("the service", || rig.last_stamp_ms("service").is_some()).await;
    let state = rig.state(&spec);
    let name = fs::read_to_string(format!("/proc/{}/comm", state.reaper.unwrap().pid)).unwrap();
    assert_eq!(name.trim(), "holdfast-reaper");
    (engine, spec, state)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stopped {
    Guard,
    Reaper,
    Engine,
}

/// Lets the lease expire while there is no agent and one process is stopped. The service must not write a stamp at or
/// after the deadline. Returns false if it did because the machine stalled.
async fn service_dies_before_the_deadline(stopped: Stopped) -> bool {
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let (engine, spec, state) = run_in_engine(&mut rig).await;
    let (guard, reaper) = (state.guard.unwrap().pid, state.reaper.unwrap().pid);
    let pid = match stopped {
        Stopped::Guard => guard,
        Stopped::Reaper => reaper,
        Stopped::Engine => engine.process.id(),
    };
    signal(pid, Signal::STOP);
    until("the stop", || process_state(pid) == Some('T')).await;
    if stopped == Stopped::Engine {
        engine.order("start queued");
    }
    drop(renewer);
    let expiry = rig.expiry();
    let mut rig = rig.next_agent();
    until("the service's end", || engine.runs_nothing()).await;
    assert!(now_ms() + 1_000 > expiry.at_ms || stopped == Stopped::Guard, "killed far too early");
    until("the deadline", || now_ms() > expiry.at_ms + 100).await;
    let last = rig.last_stamp_ms("service").unwrap();
    let is_in_time = expiry.came_after(&[last]);
    assert!(engine.runs_nothing());

    let outcome = rig.adopt_until_proven_end().await;
    assert!(matches!(outcome, Outcome::Ran { exit: Exit::Signal(9), .. }), "{outcome:?}");
    assert_eq!(alive(&spec), [0; 0]);
    match stopped {
        Stopped::Guard => {}
        Stopped::Reaper => {
            assert_eq!(process_state(reaper), Some('T'), "the guard alone ended the service");
            signal(reaper, Signal::CONT);
        }
        Stopped::Engine => {
            signal(pid, Signal::CONT);
            until("the refusal", || engine.has_answered("refused queued")).await;
        }
    }
    engine.refuses_a_start().await;
    assert_eq!(rig.last_stamp_ms("service"), Some(last), "the service ran again");
    until("the reaper's end", || matches!(process_state(reaper), None | Some('Z'))).await;
    engine.remove_group().await;
    is_in_time
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_stopped_guard_does_not_keep_an_engines_service_alive() {
    unless_stalled(async || service_dies_before_the_deadline(Stopped::Guard).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_stopped_reaper_does_not_keep_an_engines_service_alive() {
    unless_stalled(async || service_dies_before_the_deadline(Stopped::Reaper).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_stopped_engine_neither_keeps_its_service_alive_nor_starts_it_later() {
    unless_stalled(async || service_dies_before_the_deadline(Stopped::Engine).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_reaper_ends_an_engines_service_when_its_guard_dies() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let (engine, _, state) = run_in_engine(&mut rig).await;
    let mut rig = rig.next_agent();
    signal(state.guard.unwrap().pid, Signal::KILL);
    until("the service's end", || engine.runs_nothing()).await;
    assert_eq!(rig.adopt_until_proven_end().await, killed(Cause::GuardLost).0);
    engine.refuses_a_start().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn no_engines_service_runs_without_a_reaper() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let (engine, _, state) = run_in_engine(&mut rig).await;
    signal(state.reaper.unwrap().pid, Signal::KILL);
    assert_eq!(rig.ended().await, killed(Cause::GuardLost));
    assert!(engine.runs_nothing());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_agent_ends_an_engines_service_before_it_reports_the_end() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let (engine, _, state) = run_in_engine(&mut rig).await;
    let guard = state.guard.unwrap().pid;
    signal(guard, Signal::STOP);
    until("the stop", || process_state(guard) == Some('T')).await;
    signal(state.reaper.unwrap().pid, Signal::KILL);
    signal(guard, Signal::KILL);
    assert_eq!(rig.proven_end().await, killed(Cause::GuardLost).0);
    assert!(engine.runs_nothing());
    engine.refuses_a_start().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn without_a_state_file_the_reaper_ends_an_engines_service_before_the_end_is_reported() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let (engine, spec, state) = run_in_engine(&mut rig).await;
    let mut rig = rig.next_agent();
    fs::write(state::path(&rig.guards(), spec.instance), br#"{"version":999}"#).unwrap();
    signal(state.reaper.unwrap().pid, Signal::STOP);
    signal(state.guard.unwrap().pid, Signal::KILL);
    assert!(matches!(&rig.supervisor.adopt().await.unwrap()[..], [Adopted::Damaged { .. }]));
    rig.proven_end().await;
    assert!(engine.runs_nothing());
    engine.refuses_a_start().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_stop_lets_the_engine_end_its_service() {
    let mut rig = Rig::new();
    let _renewer = rig.renew();
    let (engine, spec, state) = run_in_engine(&mut rig).await;
    rig.supervisor.stop(spec.instance, PATIENCE).unwrap();
    let end = (Outcome::Ran { exit: Exit::Code(0), cause: Cause::Stopped }, true);
    assert_eq!(rig.ended().await, end);
    assert!(engine.runs_nothing());
    assert!(engine.has_answered("saved"));
    let reaper = state.reaper.unwrap().pid;
    until("the reaper's end", || matches!(process_state(reaper), None | Some('Z'))).await;
    engine.refuses_a_start().await;

    // A closed group isn't used again.
    let again = GuardSpec { outside: spec.outside.clone(), ..rig.spec(&["/bin/true"]) };
    rig.supervisor.start(again).unwrap();
    let (Outcome::StartFailed(why), true) = rig.ended().await else { panic!("it was started") };
    assert!(why.contains(&spec.outside[0]) && why.contains("new name"), "{why}");
}
