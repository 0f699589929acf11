//! Scripts for projects whose services follow their own restart policies. Only the service `db` has a health check.

use super::{
    tests::{Play, key},
    *,
};
use crate::{
    testing::{LIMITS, config},
    translate::{Options, Translation, translate},
};
use cluster_core::ledger::ServiceProblem;
use serde_json::{Value, json};
use std::path::Path;

fn translated(services: Value) -> Translation {
    let options = Options { as_compose: true, data_path: "/data".to_owned(), ..Options::default() };
    translate(&config(Path::new("/srv/shop"), json!({ "services": services })), &options)
}

fn project(services: Value) -> Project {
    let translation = translated(services);
    assert_eq!(translation.refusals, [""; 0]);
    Project { limits: LIMITS, ..translation.project }
}

fn web(more: Value) -> Value {
    let mut web = json!({ "restart": "always", "ports": [{ "target": 80, "published": "80" }] });
    web.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    web
}

fn site() -> Project {
    let always = json!({ "restart": "always" });
    project(json!({ "web": web(json!({})), "db": always, "uploader": always }))
}

impl Play {
    fn serving(project: &Project) -> Self {
        let mut play = Self::of(project, &["db"]);
        play.wait(100);
        play.step(Event::Runs(key("db"), Health::Healthy));
        play.wait(130_000);
        assert!(play.supervisor.is_ready(play.now));
        play.take();
        play
    }

    /// Lets the service exit at once after each start. Returns the effects for other services.
    fn crash_for(&mut self, service: &str, seconds: u64) -> Vec<String> {
        for _ in 0..seconds * 10 {
            self.wait(100);
            self.exit(service, 1, true);
        }
        self.take().into_iter().filter(|effect| *effect != format!("launch {service}")).collect()
    }

    fn problem(&self, service: &str) -> Option<ServiceProblem> {
        self.supervisor.statuses(self.now).iter().find(|status| status.name == service).unwrap().problem
    }

    fn become_unhealthy(&mut self) {
        self.step(Event::Runs(key("db"), Health::Unhealthy));
        self.wait(6_000);
        self.step(Event::Probed(key("db"), Probe::Failed("no answer".into())));
    }

    /// Replaces these services. With `is_rotation`, only the values of secrets change.
    fn update(&mut self, present: &Project, changed: &[&str], is_rotation: bool) -> Trial {
        let changed = changed.iter().map(|name| (*name).to_owned()).collect();
        let mut next = present.clone();
        for service in next.services.values_mut().filter(|_| !is_rotation) {
            service.image.name = "next".to_owned();
        }
        let trial = self.supervisor.trial(self.now, present, &next, &changed);
        self.supervisor.replace(self.now, &next, &changed, &changed);
        trial
    }

    fn outcome(&self, trial: &Trial) -> Outcome {
        self.supervisor.outcome(self.now, trial)
    }
}

fn gives_up(effects: &[String]) -> bool {
    effects.iter().any(|effect| effect.starts_with("give up"))
}

#[test]
fn each_service_follows_its_restart_policy() {
    let limited = json!({ "restart_policy": { "condition": "on-failure", "max_attempts": 1 } });
    for (job, code, restarts, problem) in [
        (json!({}), 1, 0, Some(ServiceProblem::Exited)),
        (json!({ "restart": "no" }), 0, 0, None),
        (json!({ "restart": "on-failure" }), 0, 0, None),
        (json!({ "restart": "on-failure" }), 1, 5, None),
        (json!({ "restart": "on-failure:3" }), 1, 3, Some(ServiceProblem::Exited)),
        (json!({ "restart": "always", "deploy": limited }), 1, 1, Some(ServiceProblem::Exited)),
        (json!({ "restart": "unless-stopped" }), 0, 5, None),
        (json!({ "deploy": { "restart_policy": { "condition": "any" } } }), 0, 5, None),
    ] {
        let mut play = Play::serving(&project(json!({ "web": web(json!({})), "job": job })));
        for _ in 0..5 {
            play.exit("job", code, true);
            play.wait(130_000);
        }
        assert_eq!(
            (play.take(), play.problem("job")),
            (vec!["launch job".to_owned(); restarts], problem),
            "{job}"
        );
    }
}

#[test]
fn an_unknown_restart_policy_is_refused() {
    let refusals = translated(json!({ "web": { "restart": "on-failure:often" } })).refusals;
    assert!(refusals[0].contains("isn't a restart policy"), "{refusals:?}");
}

#[test]
fn a_crash_loop_beside_a_running_service_is_only_reported() {
    let portless = project(json!({ "web": { "restart": "always" }, "uploader": { "restart": "always" } }));
    for (project, service) in [(site(), "uploader"), (site(), "web"), (portless, "uploader")] {
        let mut play = Play::serving(&project);
        assert_eq!(play.crash_for(service, 400), [""; 0]);
        assert_eq!(play.problem(service), Some(ServiceProblem::CrashLoop));
        assert_eq!(play.supervisor.is_ready(play.now), service == "uploader");
        play.wait(60_000);
        assert_eq!(play.problem(service), None);
    }
}

#[test]
fn a_side_service_that_fails_from_the_start_does_not_delay_readiness() {
    let optional = json!({ "side": { "condition": "service_completed_successfully", "required": false } });
    let mut play =
        Play::of(&project(json!({ "web": web(json!({ "depends_on": optional })), "side": {} })), &[]);
    assert_eq!(play.crash_for("side", 3), ["launch web"]);
    assert!(play.supervisor.is_ready(play.now));
}

#[test]
fn an_unhealthy_service_is_never_restarted() {
    let mut play = Play::of(&project(json!({ "db": web(json!({})) })), &["db"]);
    for _ in 0..2 {
        for _ in 0..50 {
            play.become_unhealthy();
        }
        assert_eq!(play.problem("db"), Some(ServiceProblem::Unhealthy));
        assert!(!play.supervisor.is_ready(play.now));
        play.step(Event::Runs(key("db"), Health::Healthy));
        assert!(play.supervisor.is_ready(play.now) && play.problem("db").is_none());
    }
    assert_eq!(Vec::from_iter(play.take().into_iter().filter(|effect| effect != "probe db")), ["launch db"]);
}

#[test]
fn a_start_is_given_up_only_if_nothing_may_be_recovering() {
    let unchecked = project(json!({ "web": web(json!({})), "sql": { "restart": "always" } }));
    assert!(!gives_up(&Play::of(&unchecked, &[]).crash_for("web", 400)));

    let mut play =
        Play::of(&project(json!({ "web": web(json!({})), "db": { "restart": "always" } })), &["db"]);
    assert!(!gives_up(&play.crash_for("web", 400)));
    play.step(Event::Runs(key("db"), Health::Healthy));
    assert!(gives_up(&play.crash_for("web", 1)));
}

#[test]
fn a_project_in_which_nothing_runs_is_given_up_unless_its_policy_stops_it() {
    let mut play = Play::serving(&project(json!({ "web": web(json!({})) })));
    assert!(!gives_up(&play.crash_for("web", 110)));
    assert!(gives_up(&play.crash_for("web", 20)));

    let mut play = Play::serving(&project(json!({ "web": web(json!({ "restart": "no" })) })));
    assert_eq!(play.crash_for("web", 400), [""; 0]);
}

#[test]
fn a_project_leaves_a_host_whose_engine_refuses_its_entry() {
    for (refused, leaves) in [("web", true), ("uploader", false)] {
        let (mut now, mut has_left) = (Instant::now(), false);
        let mut supervisor = Supervisor::new(now, &site(), &BTreeSet::new());
        for _ in 0..10 {
            now += Duration::from_secs(1);
            let mut effects = Vec::new();
            supervisor.step(now, Event::Tick { in_maintenance: false }, &mut effects);
            for effect in effects {
                has_left |= matches!(effect, Effect::GiveUp(_));
                if let Effect::Launch { key, .. } = effect {
                    let launch = if key.service == refused {
                        Launch::Refused("port taken".into())
                    } else {
                        Launch::Started
                    };
                    supervisor.step(now, Event::Launched(key, launch), &mut Vec::new());
                }
            }
        }
        assert_eq!(has_left, leaves, "{refused}");
    }
}

#[test]
fn a_restart_does_not_wait_for_dependencies() {
    let healthy = json!({ "depends_on": { "db": { "condition": "service_healthy" } } });
    let mut play = Play::serving(&project(json!({ "web": web(healthy), "db": {} })));
    play.exit("db", 1, true);
    play.exit("web", 1, true);
    play.wait(1_000);
    assert_eq!(play.take(), ["launch web"]);
}

#[test]
fn a_stopped_container_stays_stopped_until_it_is_started_or_its_engine_returns() {
    for start in
        [Event::Launched(key("web"), Launch::Started), Event::EngineReturned, Event::Removed(key("web"))]
    {
        let mut play = Play::serving(&site());
        play.step(Event::Stopped(key("web")));
        play.wait(200_000);
        assert_eq!((play.take().len(), play.problem("web")), (0, Some(ServiceProblem::Stopped)));
        play.step(start);
        play.wait(100);
        assert!(play.supervisor.running().any(|running| *running == key("web")));
    }
}

#[test]
fn an_update_is_rolled_back_only_if_that_harms_no_working_service() {
    for (changed, failing, is_rotation, is_rolled_back) in [
        (&["web"][..], "web", false, true),
        (&["uploader"], "uploader", false, true),
        (&["web"], "uploader", false, false),
        (&["web", "uploader"], "uploader", false, false),
        (&["web", "uploader"], "web", false, false),
        (&["web", "uploader"], "uploader", true, true),
    ] {
        let mut play = Play::serving(&site());
        let trial = play.update(&site(), changed, is_rotation);
        play.crash_for(failing, 65);
        let why = compose::SERVICE_EXITED.with(&[&failing, &1]);
        let expected = if is_rolled_back { Outcome::Failed(why) } else { Outcome::Kept };
        assert_eq!(play.outcome(&trial), expected, "{changed:?}, {failing}");
    }
}

#[test]
fn a_service_that_fails_an_update_has_a_problem_by_then() {
    for restart_attempts in 0..4 {
        let site = Project { limits: Limits { restart_attempts, ..LIMITS }, ..site() };
        let mut play = Play::serving(&site);
        let trial = play.update(&site, &["uploader"], false);
        let is_decided = (0..1_000).any(|_| {
            play.crash_for("uploader", 1);
            play.outcome(&trial) != Outcome::Open
        });
        assert!(is_decided, "{restart_attempts}");
        assert_eq!(play.problem("uploader"), Some(ServiceProblem::CrashLoop), "{restart_attempts}");
    }
}

#[test]
fn a_migration_is_not_rolled_back_for_the_entry_that_waits_for_it() {
    let mut play = Play::serving(&site());
    let trial = play.update(&site(), &["web", "db"], false);
    play.crash_for("web", 400);
    assert_eq!(play.outcome(&trial), Outcome::Open);
    assert!(play.supervisor.is_starting_after(play.now, &trial));
    play.become_unhealthy();
    play.crash_for("web", 1);
    assert_eq!(play.outcome(&trial), Outcome::Kept);
}

#[test]
fn a_service_that_failed_before_an_update_is_not_rolled_back() {
    let mut play = Play::serving(&site());
    play.crash_for("uploader", 10);
    let trial = play.update(&site(), &["uploader"], false);
    play.crash_for("uploader", 10);
    assert_eq!(play.outcome(&trial), Outcome::Kept);
}
