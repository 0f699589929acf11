//! Scripts of starts and failures, with an engine that starts each container at once.

use super::*;
use crate::testing::project;
use serde_json::{Value, json};

pub(super) struct Play {
    pub supervisor: Supervisor,
    pub now: Instant,
    pub in_maintenance: bool,
    /// The effects since the last `take`, such as `launch db`.
    seen: Vec<String>,
}

pub(super) fn key(service: &str) -> Key {
    Key { service: service.to_owned(), number: 1 }
}

impl Play {
    fn new(services: Value, fresh: &[&str]) -> Self {
        Self::of(&project(services), fresh)
    }

    pub fn of(project: &Project, fresh: &[&str]) -> Self {
        let (now, fresh) = (Instant::now(), fresh.iter().map(|name| (*name).to_owned()).collect());
        let supervisor = Supervisor::new(now, project, &fresh);
        Self { supervisor, now, in_maintenance: false, seen: Vec::new() }
    }

    /// Two servers, whose start is long past.
    fn settled() -> Self {
        let mut play = Self::new(servers(), &[]);
        play.wait(200_000);
        play.take();
        play
    }

    /// Only the service `db` has a health check.
    pub fn step(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.supervisor.step(self.now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Launch { key, stops_first } => {
                    self.seen.push(format!(
                        "{} {}",
                        if stops_first { "restart" } else { "launch" },
                        key.service
                    ));
                    let health = if key.service == "db" { Health::Starting } else { Health::NoCheck };
                    self.step(Event::Launched(key.clone(), Launch::Started));
                    self.step(Event::Runs(key, health));
                }
                Effect::Probe(key) => self.seen.push(format!("probe {}", key.service)),
                Effect::GiveUp(failure) => self.seen.push(format!("give up: {}", failure.why)),
                Effect::Say(_) | Effect::Warn(_) => {}
            }
        }
    }

    pub fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.now += Duration::from_millis(100);
            self.step(Event::Tick { in_maintenance: self.in_maintenance });
        }
    }

    pub fn exit(&mut self, service: &str, code: u8, by_itself: bool) {
        self.step(Event::Exited { key: key(service), code, by_itself, out_of_memory: false });
    }

    /// Lets the service exit at once after each start, and returns how long it takes until it is given up.
    fn crash_loop(&mut self, service: &str) -> Duration {
        let began = self.now;
        while !self.take().iter().any(|effect| effect.starts_with("give up")) {
            assert!(self.now - began < Duration::from_secs(600), "it is never given up");
            self.wait(100);
            self.exit(service, 3, true);
        }
        self.now - began
    }

    pub fn take(&mut self) -> Vec<String> {
        std::mem::take(&mut self.seen)
    }
}

fn servers() -> Value {
    json!({ "cache": { "restart": "always" }, "web": { "restart": "always" } })
}

fn shop() -> Value {
    json!({
        "db": { "restart": "always" },
        "migrate": { "depends_on": { "db": { "condition": "service_healthy" } } },
        "web": { "restart": "always", "depends_on": { "migrate": { "condition": "service_completed_successfully" } } },
    })
}

#[test]
fn services_start_in_order_without_waiting_for_the_engines_first_probe() {
    let mut play = Play::new(shop(), &[]);
    play.wait(1_000);
    assert_eq!(play.take(), ["launch db", "probe db"]);
    play.step(Event::Probed(key("db"), Probe::Passed));
    play.wait(1_000);
    assert_eq!(play.take(), ["launch migrate"]);
    play.exit("migrate", 0, true);
    play.wait(100);
    assert_eq!(play.take(), ["launch web"]);
    assert!(!play.supervisor.is_ready(play.now));
    play.wait(1_000);
    assert!(play.supervisor.is_ready(play.now) && !play.supervisor.is_settled(play.now));
    let states: Vec<_> = play.supervisor.statuses(play.now).iter().map(|status| status.state).collect();
    assert_eq!(states, [ServiceState::Healthy, ServiceState::Completed, ServiceState::Running]);
}

#[test]
fn a_service_that_initialises_its_data_waits_for_the_engines_probe() {
    let mut play = Play::new(shop(), &["db"]);
    play.wait(29_000);
    assert_eq!(play.take(), ["launch db"]);
    play.step(Event::Runs(key("db"), Health::Healthy));
    play.wait(100);
    assert_eq!(play.take(), ["launch migrate"]);
}

#[test]
fn exit_code_0_completes_neither_a_server_nor_a_service_that_was_stopped() {
    let mut play = Play::new(json!({ "job": {}, "web": { "restart": "always" } }), &[]);
    play.wait(100);
    play.exit("job", 0, false);
    play.exit("web", 0, true);
    play.wait(1_000);
    assert_eq!(play.take(), ["launch job", "launch web", "launch job", "launch web"]);
}

#[test]
fn a_crash_loop_is_given_up_but_rare_crashes_are_not() {
    let mut play = Play::settled();
    for _ in 0..5 {
        play.exit("web", 1, true);
        play.wait(160_000);
        assert_eq!(play.take(), ["launch web"]);
    }
    assert!(play.crash_loop("web") < Duration::from_secs(5));
}

#[test]
fn failures_count_only_after_the_grace_period_of_a_start() {
    let given_up_after = Play::new(servers(), &[]).crash_loop("web");
    assert!((120..240).contains(&given_up_after.as_secs()), "{given_up_after:?}");
    let alone = Play::new(json!({ "web": {} }), &[]).crash_loop("web");
    assert!(alone < Duration::from_secs(5), "a single container waits for no other");
}

#[test]
fn a_broken_update_soon_after_the_start_is_given_up_at_once() {
    let mut play = Play::new(servers(), &[]);
    play.wait(10_000);
    play.supervisor.replace(play.now, &project(servers()), &["web".to_owned()].into(), &BTreeSet::new());
    assert!(play.crash_loop("web") < Duration::from_secs(5));
    assert_eq!(
        play.supervisor.statuses(play.now)[0].state,
        ServiceState::Running,
        "the other service is left alone"
    );
}

#[test]
fn an_unhealthy_service_is_restarted_only_if_a_probe_confirms_it() {
    let mut play = Play::new(json!({ "db": { "restart": "always" } }), &["db"]);
    play.wait(100);
    play.step(Event::Runs(key("db"), Health::Healthy));
    play.step(Event::Runs(key("db"), Health::Unhealthy));
    for probe in [Probe::Passed, Probe::Unknown, Probe::Failed("no answer".into())] {
        play.wait(6_000);
        play.step(Event::Probed(key("db"), probe));
    }
    play.wait(1_000);
    assert_eq!(play.take(), ["launch db", "probe db", "probe db", "probe db", "restart db",]);
}

#[test]
fn a_service_in_the_network_of_another_is_restarted_with_it() {
    let client = json!({ "restart": "always", "network_mode": "service:vpn", "networks": null });
    let mut play = Play::new(json!({ "vpn": { "restart": "always" }, "client": client }), &[]);
    play.wait(1_000);
    play.exit("vpn", 1, true);
    play.wait(1_000);
    assert_eq!(play.take(), ["launch vpn", "launch client", "launch vpn", "restart client"]);
}

#[test]
fn maintenance_suspends_restarts() {
    let mut play = Play::settled();
    play.in_maintenance = true;
    play.wait(100);
    play.exit("web", 0, false);
    play.wait(60_000);
    assert_eq!(play.take(), [""; 0]);
    play.in_maintenance = false;
    play.wait(100);
    assert_eq!(play.take(), ["launch web"]);
}

#[test]
fn restarts_of_the_engine_use_up_no_restarts() {
    let mut play = Play::settled();
    for _ in 0..5 {
        play.step(Event::EngineReturned);
        play.exit("web", 143, false);
        play.wait(5_000);
        assert_eq!(play.take(), ["launch web"]);
    }
}

#[test]
fn a_container_that_keeps_exiting_counts_as_running_only_after_some_seconds() {
    let mut play = Play::settled();
    for after_start in [ServiceState::Running, ServiceState::Restarting] {
        play.exit("web", 3, true);
        while play.take().is_empty() {
            play.wait(100);
        }
        assert_eq!(play.supervisor.statuses(play.now)[1].state, after_start);
    }
    play.wait(5_000);
    assert_eq!(play.supervisor.statuses(play.now)[1].state, ServiceState::Running);
}
