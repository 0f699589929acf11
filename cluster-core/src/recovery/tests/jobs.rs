//! Scripts of jobs: their attempts, deadlines, drains and alerts.

use super::super::harness::{Play, singleton};
use crate::{
    ids::NodeId,
    ledger::{
        Body, Cause, Concern, CronSchedule, Examination, Exit, HostObservation, InstanceState, Kind,
        MoveAfter, Reply, Report, WorkloadSpec,
    },
    text::Text,
};

const MINUTE: u64 = 60_000;

fn job(attempts: u32) -> WorkloadSpec {
    let mut spec = WorkloadSpec { kind: Kind::Once, ..singleton("job") };
    spec.recovery.restart_attempts = attempts;
    spec
}

fn every_10_minutes(attempts: u32, run_missed: bool) -> WorkloadSpec {
    let schedule = CronSchedule { cron: "*/10 * * * *".to_owned(), timezone: "UTC".to_owned(), run_missed };
    WorkloadSpec { kind: Kind::Cron, schedule: Some(schedule), ..job(attempts) }
}

/// Three nodes, and the first attempt of the job runs.
fn running(spec: WorkloadSpec) -> Play {
    let mut play = Play::new(&[""; 3]);
    play.tick = 100;
    play.apply(vec![spec]);
    await_attempt(&mut play, 1);
    play
}

fn await_attempt(play: &mut Play, nth: usize) {
    let began = play.now;
    while play.count("placed job") < nth {
        assert!(play.now < began + 11 * MINUTE, "{:?}", play.trace);
        play.run(100);
    }
    play.run(300);
}

fn fail(play: &mut Play, exit: Exit) {
    play.report("job", 0, Report::GaveUp { exit, detail: Text::default() });
}

fn has_failed(play: &Play) -> bool {
    play.ledger.slot("job", 0).is_some_and(|slot| slot.idle && slot.run.has_failed)
}

#[test]
fn attempts_count_on_all_nodes_together_and_cause_one_alert() {
    for (attempts, migrate) in [(0, true), (0, false), (2, false), (6, true)] {
        let mut play = Play::new(&[""; 3]);
        play.tick = 100;
        let mut spec = job(attempts);
        spec.recovery.migrate = migrate;
        // Long enough for a service to count as recovered.
        play.dies_after.insert("job".to_owned(), 7_000);
        play.apply(vec![spec]);
        play.run(8 * MINUTE);
        // A node that returns makes services try again.
        play.lose(&["n3"]);
        play.return_of("n3");
        play.run(MINUTE);
        assert_eq!(play.count("placed job"), attempts as usize + 1, "{:?}", play.trace);
        let nodes =
            ["n1", "n2", "n3"].iter().filter(|node| play.count(&format!("placed job/0 on {node}")) > 0);
        assert_eq!(nodes.count() > 1, migrate && attempts > 0);
        assert!(has_failed(&play));
        assert_eq!(
            (play.count("alert JobFailed"), play.count("alert CrashLoop")),
            (1, 0),
            "{:?}",
            play.trace
        );
        assert_eq!(play.count("alert WorkloadDown"), 0, "{:?}", play.trace);
    }
}

#[test]
fn only_a_start_or_another_program_repeats_a_run_that_is_over() {
    for succeeds in [true, false] {
        let mut play = running(job(0));
        if succeeds {
            play.complete("job")
        } else {
            fail(&mut play, Exit::Code(3))
        }
        play.run(5_000);
        play.commit(Body::WorkloadRestarted { name: "job".to_owned() });
        let mut changed = job(5);
        (changed.placement.require, changed.resources.cpu_millis) = ("name != 'n9'".to_owned(), 1);
        play.apply(vec![changed]);
        play.run(5_000);
        assert_eq!((play.count("placed job"), has_failed(&play)), (1, !succeeds), "{:?}", play.trace);
        let mut other = job(0);
        other.exec.command = vec!["other".to_owned()];
        play.apply(vec![other]);
        await_attempt(&mut play, 2);
        fail(&mut play, Exit::Code(3));
        play.run(5_000);
        play.commit(Body::WorkloadStarted { name: "job".to_owned() });
        await_attempt(&mut play, 3);
        play.complete("job");
        play.run(1_000);
        assert_eq!(play.count("ended: the job job has completed"), 1, "{:?}", play.trace);
    }
}

#[test]
fn a_new_program_runs_although_the_old_one_completes_first() {
    let mut play = running(job(0));
    let mut other = job(0);
    other.exec.command = vec!["other".to_owned()];
    play.apply(vec![other]);
    play.complete("job");
    await_attempt(&mut play, 2);
    play.complete("job");
    play.run(5_000);
    assert_eq!(
        (play.count("placed job"), play.ledger.slot("job", 0).unwrap().last),
        (2, InstanceState::Completed)
    );
}

#[test]
fn an_attempt_on_a_lost_host_counts() {
    let mut play = running(job(0));
    let host = play.where_is("job", 0);
    play.lose(&[host.as_str()]);
    play.run(55_000);
    assert!(!has_failed(&play), "it may still complete");
    play.run(MINUTE);
    assert_eq!((play.count("placed job"), play.count("its result isn't known")), (1, 1), "{:?}", play.trace);
}

#[test]
fn a_job_waits_for_its_lost_host_as_long_as_its_file_says() {
    for attempts in [0, 1] {
        let mut spec = job(attempts);
        spec.recovery.move_after = MoveAfter::Lost(3 * MINUTE);
        let mut play = running(spec);
        let host = play.where_is("job", 0);
        play.lose(&[host.as_str()]);
        play.run(170_000);
        assert_eq!((play.count("placed job"), has_failed(&play)), (1, false), "{:?}", play.trace);
        play.run(20_000);
        assert_eq!(
            (play.count("placed job"), has_failed(&play)),
            (1 + attempts as usize, attempts == 0),
            "{:?}",
            play.trace
        );
    }
}

#[test]
fn a_start_that_fails_costs_no_attempt() {
    let mut play = running(job(0));
    for nth in 2..=4 {
        fail(&mut play, Exit::NeverRan);
        await_attempt(&mut play, nth);
    }
    fail(&mut play, Exit::NeverRan);
    play.run(MINUTE);
    assert_eq!((play.count("placed job"), has_failed(&play)), (4, true), "not for ever");
}

#[test]
fn a_drain_waits_for_a_job_as_long_as_the_operator_allows() {
    for (attempts, limit) in [(3, None), (3, Some(MINUTE)), (0, Some(MINUTE))] {
        let mut play = running(job(attempts));
        let node = play.node_of("job", 0).unwrap();
        // The newest order counts.
        play.commit(Body::JobsLimited { node, after_ms: Some(1_000) });
        play.commit(Body::JobsLimited { node, after_ms: limit });
        play.commit(Body::NodeDraining { node });
        play.run(55_000);
        assert_eq!(play.count("evicted"), 0);
        play.run(MINUTE);
        let expected = match (attempts, limit) {
            (_, None) => (0, 1, 0),
            (0, _) => (1, 1, 1),
            _ => (1, 2, 0),
        };
        let counts = (play.count("evicted"), play.count("placed job"), play.count("alert JobFailed"));
        assert_eq!(counts, expected, "{:?}", play.trace);
    }
}

#[test]
fn a_job_that_is_stopped_isnt_said_to_have_crashed() {
    for (deadline_ms, cause) in [(Some(5_000), Cause::WorkloadHung), (None, Cause::Unknown)] {
        let mut play = running(WorkloadSpec { deadline_ms, ..job(0) });
        play.diagnoses = true;
        let node = play.node_of("job", 0).unwrap();
        play.commit(Body::JobsLimited { node, after_ms: Some(10_000) });
        play.commit(Body::NodeDraining { node });
        play.run(30_000);
        play.commit(Body::WorkloadStarted { name: "job".to_owned() });
        play.run(3_000);
        let diagnosis = play.failure("job/0").1.diagnosis.clone().unwrap();
        assert_eq!(diagnosis.cause, cause, "{}", diagnosis.summary);
        assert_eq!(diagnosis.summary.to_string().contains("is drained"), deadline_ms.is_none());
    }
}

#[test]
fn the_last_attempt_isnt_moved() {
    let mut play = running(job(0));
    let reply = play.commit(Body::WorkloadMoved { name: "job".to_owned(), index: None, to: None });
    assert!(matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

#[test]
fn a_deadline_ends_a_run_and_the_next_one_begins_at_its_time() {
    let mut play = running(WorkloadSpec { deadline_ms: Some(2 * MINUTE), ..every_10_minutes(3, false) });
    play.run(MINUTE);
    fail(&mut play, Exit::Code(1));
    play.new_leader();
    play.run(55_000);
    assert_eq!((play.count("placed job"), play.count("alert")), (2, 0), "{:?}", play.trace);
    play.run(10_000);
    assert!(has_failed(&play), "all attempts share the deadline: {:?}", play.trace);
    assert_eq!(
        play.count("has failed: it didn't complete within its deadline of 2 min"),
        1,
        "{:?}",
        play.trace
    );
    await_attempt(&mut play, 3);
    play.run(MINUTE);
    assert_eq!(play.count("ended:"), 0, "that it runs again proves nothing");
    play.complete("job");
    play.run(1_000);
    assert_eq!((play.count("alert"), play.count("ended:")), (1, 1), "{:?}", play.trace);
}

#[test]
fn a_run_that_is_skipped_or_late_causes_an_alert_until_a_later_one_completes() {
    for (run_missed, text) in [(false, "a run of job was skipped"), (true, "a run of job is overdue")] {
        let mut play = running(every_10_minutes(3, run_missed));
        play.tick = 1_000;
        play.run(25 * MINUTE);
        assert_eq!(play.count(&format!("alert JobOverdue: {text}")), 1, "{:?}", play.trace);
        play.complete("job");
        await_attempt(&mut play, 2);
        assert_eq!(play.count("ended:"), 0);
        play.complete("job");
        play.run(2_000);
        assert_eq!(play.count("ended: no run of job is overdue"), 1, "{:?}", play.trace);
    }
}

#[test]
fn the_failed_run_of_a_timer_raises_an_alert_until_a_run_succeeds() {
    let mut play = Play::new(&[""]);
    play.channels(&["pager"]);
    play.apply(vec![singleton("certbot")]);
    play.run(10_000);
    for has_failed in [true, false] {
        let mut found = Examination::default();
        let said = HostObservation { concern: Concern::FailedRun, text: "exit code 3".into() };
        found.observations.extend(has_failed.then(|| ("certbot".to_owned(), vec![said])));
        play.commit(Body::HostExamined { node: NodeId(1), found });
        play.run(120_000);
        let alerts = play.ledger.alerts.values().filter(|alert| alert.name == "JobFailed");
        assert_eq!(Vec::from_iter(alerts.map(|alert| alert.ends_at.is_none())), [has_failed]);
    }
}
