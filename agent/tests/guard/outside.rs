//! Workloads that another engine runs outside of the guard's process tree. A shell script is the engine: it starts the
//! service in a control group, as dockerd does.

use super::*;
use holdfast_guard::{cgroup::Cgroup, outside};
use rustix::process::Signal;
use std::{io::Write as _, path::PathBuf, process::Child};

/// How the path of a group begins that belongs to Holdfast, as that of a container does.
const OWN_GROUP: &str = "/holdfast/test";
/// The same for a group that belongs to the engine, as that of a unit does.
const ENGINES_GROUP: &str = "/holdfast-test";
/// Where the service is during a pause, inside a group of the engine.
const SHELTER: &str = "first/holdfast-paused";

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

    fn has_processes_in(&self, inner: &str) -> bool {
        !fs::read_to_string(self.group.join(inner).join("cgroup.procs")).unwrap().is_empty()
    }

    fn thaw(&self) {
        Cgroup::at(&self.group).set_frozen(false).unwrap();
    }

    fn is_thawed(&self) -> bool {
        fs::read_to_string(self.group.join("cgroup.freeze")).unwrap().trim_end() == "0"
    }

    /// Whether nothing is left of a paused service.
    fn is_ready_for_a_start(&self) -> bool {
        self.runs_nothing() && self.is_thawed() && !self.group.join(SHELTER).exists()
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
            Cgroup::at(&self.group).remove().is_ok() && outside::remove(&self.paths).is_ok()
        });
        if !removed {
            println!("{} is left", self.group.display());
        }
    }
}

/// Starts an instance whose service runs in an engine.
async fn run_in_engine(rig: &mut Rig) -> (Engine, GuardSpec, State) {
    run_in_group(rig, OWN_GROUP, Duration::ZERO).await
}

async fn run_in_group(rig: &mut Rig, prefix: &str, freeze_for: Duration) -> (Engine, GuardSpec, State) {
    let root = require_cgroups();
    let dir = rig.dir.path().to_owned();
    let mut spec = rig.spec(&["/bin/sh", "-c", CLIENT]);
    spec.outside = vec![format!("{prefix}-{}", spec.instance)];
    spec.freeze_for_ms = freeze_for.as_millis().try_into().unwrap();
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
    if stopped == Stopped::Reaper {
        assert_eq!(process_state(reaper), Some('T'), "the guard alone ended the service");
    }

    let outcome = rig.adopt_until_proven_end().await;
    assert!(matches!(outcome, Outcome::Ran { exit: Exit::Signal(9), .. }), "{outcome:?}");
    assert_eq!(alive(&spec), [0; 0]);
    match stopped {
        Stopped::Guard => {}
        Stopped::Reaper => {
            // The agent has continued the reaper if the guard's kill timer fired before the guard had recorded the end.
            if process_state(reaper) == Some('T') {
                signal(reaper, Signal::CONT);
            }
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
    let reaper = state.reaper.unwrap().pid;
    signal(reaper, Signal::STOP);
    until("the stop", || process_state(reaper) == Some('T')).await;
    signal(state.guard.unwrap().pid, Signal::KILL);
    // The recorder notes the kill by writing the whole state file again.
    until("the recorder's end", || !state::Lock::is_held(&rig.guards(), spec.instance)).await;
    fs::write(state::path(&rig.guards(), spec.instance), br#"{"version":999}"#).unwrap();
    assert!(!engine.runs_nothing(), "only the reaper is left to kill the service");
    let found = rig.supervisor.adopt().await.unwrap();
    assert!(matches!(&found[..], [Adopted::Damaged { guarded: false, .. }]), "{found:?}");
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

/// An engine's service whose lease has expired, and that is frozen.
struct Paused {
    engine: Engine,
    rig: Rig,
    guard: u32,
    last_stamp_ms: Option<u64>,
}

impl Paused {
    async fn in_group(prefix: &str) -> Self {
        let mut rig = Rig::new();
        let renewer = rig.renew();
        // No test waits for so long, so the end of the pause is never what kills the service.
        let (engine, _, state) = run_in_group(&mut rig, prefix, 3 * PATIENCE).await;
        drop(renewer);
        let deadline_ms = rig.page.deadline().boot.as_millis();
        until("the expiry of the lease", || now_ms() > deadline_ms).await;
        assert!(!engine.runs_nothing(), "the service was killed instead of paused");
        until("the freeze", || Cgroup::at(&engine.group).is_frozen().unwrap()).await;
        Self { last_stamp_ms: rig.last_stamp_ms("service"), guard: state.guard.unwrap().pid, engine, rig }
    }

    fn has_run_again(&self) -> bool {
        self.rig.last_stamp_ms("service") != self.last_stamp_ms
    }

    async fn resume(&self) -> Renewer {
        assert!(!self.has_run_again(), "the service ran without a lease");
        let renewer = self.rig.renew();
        until("a new stamp", || self.has_run_again()).await;
        renewer
    }

    async fn stop_guard(&self) {
        signal(self.guard, Signal::STOP);
        until("the stop", || process_state(self.guard) == Some('T')).await;
    }

    async fn revoke(mut self) {
        self.rig.page.revoke();
        assert_eq!(self.rig.proven_end().await, killed(Cause::Deadline).0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_paused_service_continues_under_the_same_lease() {
    let paused = Paused::in_group(OWN_GROUP).await;
    let _renewer = paused.resume().await;
    paused.engine.order("stop first");
    until("an orderly exit", || paused.engine.has_answered("saved")).await;
    paused.revoke().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_paused_service_stays_held_when_its_engine_thaws_the_group() {
    let paused = Paused::in_group(ENGINES_GROUP).await;
    let engine = &paused.engine;
    // The service must stay held without the guard's help.
    paused.stop_guard().await;
    engine.thaw();
    assert!(engine.has_processes_in(SHELTER) && !engine.has_processes_in("first"));
    assert!(Cgroup::at(engine.group.join(SHELTER)).is_frozen().unwrap());
    signal(paused.guard, Signal::CONT);
    until("the next freeze", || !engine.is_thawed()).await;

    let _renewer = paused.resume().await;
    assert!(engine.has_processes_in("first"), "the service is back in its own group");
    paused.revoke().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn a_paused_service_is_killed_when_a_process_beside_its_shelter_is_thawed() {
    let paused = Paused::in_group(ENGINES_GROUP).await;
    // A guard that runs may move the new process into a shelter before the thaw.
    paused.stop_guard().await;
    let Paused { engine, mut rig, guard, .. } = paused;
    engine.order("start first");
    until("the new process", || engine.has_processes_in("first")).await;
    engine.thaw();
    until("the service's end", || engine.runs_nothing()).await;
    signal(guard, Signal::CONT);
    assert_eq!(rig.proven_end().await, killed(Cause::Deadline).0);
    assert!(engine.is_ready_for_a_start());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_reaper_kills_a_paused_service_when_its_guard_dies() {
    let Paused { engine, rig, guard, last_stamp_ms } = Paused::in_group(ENGINES_GROUP).await;
    let mut rig = rig.next_agent();
    signal(guard, Signal::KILL);
    until("an empty and thawed group", || engine.is_ready_for_a_start()).await;
    rig.adopt_until_proven_end().await;
    assert_eq!(rig.last_stamp_ms("service"), last_stamp_ms, "the service ran again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn the_reaper_watches_the_lease_again_after_a_paused_service_continues() {
    let mut paused = Paused::in_group(OWN_GROUP).await;
    let _renewer = paused.resume().await;
    paused.stop_guard().await;
    // An expiry wouldn't show this, because it also kills the guard, which even a paused reaper notices.
    paused.rig.page.revoke();
    until("the service's end", || paused.engine.runs_nothing()).await;
    assert_eq!(process_state(paused.guard), Some('T'), "the reaper alone killed the service");
    signal(paused.guard, Signal::CONT);
    paused.rig.proven_end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
async fn after_a_handover_the_service_is_paused_and_dies_with_its_guard() {
    let mut rig = Rig::new();
    let renewer = rig.renew();
    let (engine, spec, state) = run_in_group(&mut rig, OWN_GROUP, PATIENCE).await;
    super::handover::replace(&rig, &spec).await;
    drop(renewer);
    let deadline = rig.page.deadline().boot.as_millis();
    until("a pause beyond the deadline", || !engine.is_thawed() && now_ms() > deadline).await;
    let _renewer = rig.renew();
    until("the service to continue", || rig.last_stamp_ms("service") > Some(deadline)).await;
    // Without an agent that follows the instance, only the reaper is left to kill the service.
    let mut rig = rig.next_agent();
    signal(state.guard.unwrap().pid, Signal::KILL);
    until("the service's end", || engine.runs_nothing()).await;
    rig.adopt_until_proven_end().await;
}
