//! Orders of rehearsals, and what their results change.

use super::*;
use crate::{
    alerting::rules::Rules,
    ledger::{RehearsalChange, RehearsalReport, RehearsalRun, RehearsalVerdict, Rehearsals},
    protection::{Protection, State, Survey},
    recovery::{LiveView, RecoveryView},
    rehearsal,
    text::catalogue::rehearsals,
    time::Instant,
};
use std::collections::BTreeSet;

const START_MS: u64 = 1_900;

fn change(name: &str, change: RehearsalChange) -> Body {
    Body::RehearsalChanged { name: name.to_owned(), change }
}

fn ordered(name: &str, on: Option<NodeId>) -> Body {
    change(name, RehearsalChange::Ordered { on, snapshot: None })
}

fn passed() -> RehearsalRun {
    RehearsalRun { healthy: [(SERVICE.to_owned(), START_MS)].into(), ..RehearsalRun::default() }
}

fn failed() -> RehearsalRun {
    RehearsalRun { failed: [(SERVICE.to_owned(), "wrong option".into())].into(), ..RehearsalRun::default() }
}

fn after_contact(run: RehearsalRun) -> RehearsalRun {
    RehearsalRun { contacts: ["mail.example".to_owned()].into(), ..run }
}

impl Story {
    fn rehearsals(&self) -> Rehearsals {
        self.play.ledger.workloads[SERVICE].rehearsals.as_deref().cloned().unwrap_or_default()
    }

    fn waiting_hosts(&self) -> Vec<NodeId> {
        self.rehearsals().order.map(|order| order.hosts).unwrap_or_default()
    }

    fn report_of(&self, node: NodeId, run: RehearsalRun) -> Body {
        let order = self.rehearsals().order.unwrap().id;
        change(SERVICE, RehearsalChange::Reported { order, node, report: RehearsalReport::Ran(run) })
    }

    fn rehearse(&mut self, node: NodeId, run: RehearsalRun) {
        self.order(ordered(SERVICE, Some(node)));
        self.order(self.report_of(node, run));
    }

    fn verdict(&self, node: NodeId) -> RehearsalVerdict {
        self.rehearsals().results[&node].verdict
    }

    fn protection(&self) -> Protection {
        Survey::new(&self.play.ledger, BTreeSet::new()).protection(&self.play.ledger.workloads[SERVICE])
    }

    fn alerts_of_rehearsal(&self) -> bool {
        let view = RecoveryView { ledger: &self.play.ledger, live: &LiveView::default() };
        let changes = Rules::default().step(Instant::from_millis(0), &view, &BTreeMap::new());
        changes
            .iter()
            .any(|(_, body)| matches!(body, Body::AlertRaised { name, .. } if name == "RehearsalFailed"))
    }
}

#[test]
fn standbys_take_turns_and_the_service_keeps_running() {
    let mut story = Story::replicated();
    let running = story.service_generation();
    story.order(ordered(SERVICE, None));
    assert_eq!(story.waiting_hosts(), [N1, N3]);
    assert!(story.refusal(story.report_of(N3, passed())).has(rehearsals::NOT_ITS_TURN));
    let first = story.report_of(N1, passed());
    story.order(first.clone());
    assert!(story.refusal(first).has(rehearsals::NOT_ITS_TURN));
    story.order(story.report_of(N3, passed()));
    assert_eq!((story.waiting_hosts(), story.service_generation()), (Vec::new(), running));
    assert_eq!([N1, N3].map(|node| story.verdict(node)), [RehearsalVerdict::Passed; 2]);
}

#[test]
fn only_standbys_of_a_volume_rehearse() {
    assert!(Story::plain().refusal(ordered(SERVICE, None)).has(rehearsals::NO_VOLUME));
    assert!(Story::replicated().refusal(ordered(SERVICE, Some(N2))).has(rehearsals::NOT_A_STANDBY));
}

#[test]
fn a_follower_is_rehearsed_with_the_volume_of_its_partner() {
    let (mut story, mut follower) = (Story::replicated(), singleton("web"));
    follower.placement.with = Some(SERVICE.to_owned());
    story.order(applied(follower));
    story.order(ordered("web", None));
    let (ledger, web) = (&story.play.ledger, &story.play.ledger.workloads["web"]);
    assert_eq!(rehearsal::turn_of(web, N1).unwrap().hosts, [N1, N3]);
    assert_eq!(rehearsal::members(ledger, web).len(), 2);
}

#[test]
fn a_failure_counts_until_a_rehearsal_passes_there() {
    let mut story = Story::replicated();
    story.rehearse(N3, failed());
    assert_eq!(story.protection().successors, [N1]);
    assert_eq!(story.volume().copies.roles.confirming, Confirming::Standby(N1));
    story.rehearse(N3, after_contact(failed()));
    assert!(story.alerts_of_rehearsal(), "an inconclusive result disproves nothing");
    story.rehearse(N3, passed());
    assert!(story.protection().successors.contains(&N3) && !story.alerts_of_rehearsal());
}

#[test]
fn failures_never_forbid_the_last_failover() {
    let mut story = Story::replicated();
    story.rehearse(N1, failed());
    story.rehearse(N3, failed());
    assert_eq!(story.protection().state, State::AtRisk);
    story.play.lose(&["n2"]);
    story.settle();
    let successor = story.service_node().unwrap();
    (0..21).for_each(|_| story.settle());
    assert!(!story.rehearsals().failures.contains_key(&successor), "it has served there for a minute");
    assert_eq!(story.rehearsals().failures.len(), 1);
    story.order(change(SERVICE, RehearsalChange::Forgotten { on: None }));
    assert!(!story.alerts_of_rehearsal());
}

#[test]
fn a_missed_contact_is_an_excuse_until_the_service_passes_without_it() {
    let mut story = Story::replicated();
    story.order(ordered(SERVICE, None));
    story.order(story.report_of(N1, after_contact(failed())));
    assert_eq!(story.verdict(N1), RehearsalVerdict::Inconclusive);
    assert!(!story.alerts_of_rehearsal());
    story.order(story.report_of(N3, after_contact(passed())));
    assert_eq!(story.verdict(N1), RehearsalVerdict::Failed);
}

#[test]
fn a_lost_host_is_skipped_and_one_that_takes_over_must_stop() {
    let mut story = Story::replicated();
    story.order(ordered(SERVICE, None));
    story.play.lose(&["n1"]);
    story.settle();
    assert_eq!((story.verdict(N1), story.waiting_hosts()), (RehearsalVerdict::NotTried, vec![N3]));
    story.order(moved(Some(N3)));
    let ledger = &story.play.ledger;
    assert!(rehearsal::conflict(ledger, &[&ledger.workloads[SERVICE]], N3).is_some());
}

#[test]
fn the_schedule_needs_no_restart_and_waits_for_maintenance() {
    let mut story = Story::replicated();
    let running = story.service_generation();
    story.order(applied(WorkloadSpec { rehearse_every_ms: Some(15_000), ..spec(|_| ()) }));
    (0..6).for_each(|_| story.settle());
    assert_eq!((story.waiting_hosts(), story.service_generation()), (vec![N1, N3], running));
    for node in [N1, N3] {
        story.order(story.report_of(node, passed()));
    }
    assert_eq!(story.waiting_hosts(), []);
    story.order(Body::MaintenanceBegun { workload: Some(SERVICE.into()), for_ms: 30_000 });
    (0..7).for_each(|_| story.settle());
    assert_eq!(story.waiting_hosts(), []);
    (0..4).for_each(|_| story.settle());
    assert_eq!(story.waiting_hosts(), [N1, N3]);
}

#[test]
fn a_forecast_uses_the_measured_time() {
    let mut story = Story::replicated();
    story.rehearse(N3, passed());
    let Play { ledger, live, .. } = story.play;
    let situation = Situation {
        ledger: what_if::copy(&ledger),
        live,
        voters: [N1].into(),
        timing: LAN,
        now: ledger.clock,
    };
    let loss = [Step { after_ms: 0, node: N2, fault: Fault::Lost }];
    let forecast = what_if::forecast(situation, what_if::detection(&ledger, &LAN), &loss);
    assert!(forecast.starts.iter().any(|(name, start)| name == SERVICE && start.ms == START_MS));
}
