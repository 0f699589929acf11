//! Predictions for each kind of workload. Those for databases and volumes are tested in `crate::database`.

use super::{
    tests::{places, play_steps, predicted},
    *,
};
use crate::{
    ledger::{Body, CronSchedule, Kind, MoveAfter, Preparation, Report, WorkloadSpec},
    recovery::{
        harness::{Play, singleton},
        tests::{
            data::with_data,
            newest_data::{MINUTE, back_up},
        },
    },
    text::{
        ToText,
        catalogue::{instances, status},
    },
};

/// Three nodes, on which `db` runs. If it has data, its snapshot is 10 s old.
fn running(specs: Vec<WorkloadSpec>) -> Play {
    let mut play = Play::new(&[""; 3]);
    play.apply(specs);
    play.run(MINUTE + 1_000);
    if play.ledger.workloads["db"].spec.storage.has_snapshots() {
        back_up(&mut play, "first");
    }
    play.run(10_000);
    play
}

/// The prediction for these faults of the host of `db`.
fn predict(play: &Play, faults: &[(u64, Fault)]) -> Forecast {
    let host = play.where_is("db", 0);
    let steps: Vec<_> = faults.iter().map(|(after_ms, fault)| (*after_ms, host.as_str(), *fault)).collect();
    let forecast = play_steps(play, &steps);
    assert!(forecast.complete);
    forecast
}

/// Lets the fault happen, and checks the predicted placements and their times.
#[track_caller]
fn compare(mut play: Play, fault: Fault) -> Forecast {
    let forecast = predict(&play, &[(0, fault)]);
    let (expected, host, began) = (predicted(&play, &forecast), play.where_is("db", 0), play.now);
    match fault {
        Fault::Lost => play.lose(&[&host]),
        _ => _ = play.commit(Body::NodeDraining { node: play.id(&host) }),
    }
    play.run(500);
    if let Some(Preparation { node, version, .. }) = play.ledger.slot("db", 0).unwrap().preparation {
        play.commit(Body::Prepared { workload: "db".into(), index: 0, version, node, error: None });
    }
    play.run(6 * MINUTE);
    assert_eq!(expected, places(&play), "{forecast:?}");
    for one in &forecast.interruptions {
        let Some((_, at)) = one.placed else { continue };
        let real = play.time_of_last(&format!("placed {}/{}", one.workload, one.index)) - began;
        // The harness evaluates long waits up to a twelfth late.
        assert!(real.abs_diff(at) < 1_000 + at / 12, "placed after {real} ms: {one:?}");
    }
    forecast
}

fn of<'f>(forecast: &'f Forecast, name: &str) -> &'f Interruption {
    let found = forecast.interruptions.iter().find(|one| one.workload == name);
    found.unwrap_or_else(|| panic!("{name} isn't in {forecast:?}"))
}

fn job(kind: Kind, attempts: u32) -> WorkloadSpec {
    let schedule = CronSchedule { cron: "* * * * *".into(), timezone: "UTC".into(), run_missed: false };
    let mut spec =
        WorkloadSpec { kind, schedule: (kind == Kind::Cron).then_some(schedule), ..singleton("db") };
    spec.recovery.restart_attempts = attempts;
    spec
}

#[test]
fn data_moves_after_five_minutes_without_the_writes_since_its_snapshot() {
    let forecast = compare(running(vec![with_data()]), Fault::Lost);
    let db = of(&forecast, "db");
    assert_eq!((&db.blocked, &db.delayed_by), (&None, &Some(Blocked::MoveAfter(5 * MINUTE))));
    assert_eq!((db.away_ms().map(|ms| ms / 1_000), db.lost_writes_ms), (Some(301), Some(10_000)));
    assert_eq!(forecast.outages().count(), 1, "a drill needs --force");
}

#[test]
fn snapshots_continue_until_a_later_loss() {
    let forecast = predict(&running(vec![with_data()]), &[(3 * MINUTE + 5_000, Fault::Lost)]);
    assert_eq!(of(&forecast, "db").lost_writes_ms, Some(15_000));
}

#[test]
fn data_with_an_old_snapshot_waits_for_an_operator() {
    let mut play = running(vec![with_data()]);
    play.run(3 * MINUTE);
    let why = of(&compare(play, Fault::Lost), "db").blocked.clone().unwrap().to_text();
    assert!(why.has(instances::LOSS_TOO_LARGE), "{why}");
}

#[test]
fn a_drain_moves_all_data_unless_backups_fail() {
    let forecast = compare(running(vec![with_data()]), Fault::Drained);
    assert_eq!((of(&forecast, "db").lost_writes_ms, forecast.outages().count()), (None, 0));

    let mut play = running(vec![with_data()]);
    play.store_fails = true;
    play.report("db", 0, Report::BackupFailed { reason: "the disk is full".into(), order: None });
    assert!(compare(play, Fault::Drained).staying[0].why.has(instances::DATA_NOT_SAVED));
}

#[test]
fn what_waits_for_its_host_serves_when_the_host_is_back() {
    for spec in [with_data(), job(Kind::Once, 0), WorkloadSpec { kind: Kind::Daemon, ..singleton("db") }] {
        let forecast = predict(&running(vec![spec]), &[(0, Fault::Lost), (20_000, Fault::Back)]);
        let db = of(&forecast, "db");
        assert_eq!((db.placed.map(|(node, _)| node), db.lost_writes_ms), (Some(db.from), None));
        assert_eq!(db.away_ms().map(|ms| ms / 1_000), Some(21));
    }
}

#[test]
fn a_singleton_waits_as_long_as_its_file_says() {
    for ms in [MINUTE, 2 * MINUTE] {
        let mut spec = singleton("db");
        spec.recovery.move_after = MoveAfter::Lost(ms);
        assert_eq!(
            of(&compare(running(vec![spec]), Fault::Lost), "db").delayed_by,
            Some(Blocked::MoveAfter(ms))
        );
    }
}

#[test]
fn a_daemon_stays_with_its_node() {
    for fault in [Fault::Lost, Fault::Drained] {
        let play = running(vec![WorkloadSpec { kind: Kind::Daemon, ..singleton("db") }]);
        assert_eq!(of(&compare(play, fault), "db").blocked, Some(Blocked::OwnNode));
    }
}

#[test]
fn a_job_is_repeated_if_it_has_attempts_and_finishes_on_a_drained_node() {
    for kind in [Kind::Once, Kind::Cron] {
        assert!(of(&compare(running(vec![job(kind, 1)]), Fault::Lost), "db").serves_at.is_some());
        let forecast = predict(&running(vec![job(kind, 0)]), &[(0, Fault::Lost)]);
        assert_eq!(of(&forecast, "db").blocked, Some(Blocked::RunFailed));
        let forecast = compare(running(vec![job(kind, 0)]), Fault::Drained);
        assert!(forecast.staying[0].why.has(status::FORECAST_JOB_FINISHES));
    }
}

#[test]
fn related_workloads_keep_their_rules() {
    let (mut follower, mut rival) = (singleton("follower"), singleton("rival"));
    follower.placement.with = Some("db".into());
    rival.placement.apart = vec!["db".into()];
    let specs =
        vec![with_data(), follower, rival, WorkloadSpec { after: vec!["db".into()], ..singleton("app") }];
    compare(running(specs.clone()), Fault::Drained);
    let forecast = compare(running(specs), Fault::Lost);
    assert_eq!(of(&forecast, "follower").delayed_by, Some(Blocked::Workload("db".into())));
}

#[test]
fn nothing_moves_before_the_maintenance_expires() {
    let in_maintenance = |for_ms| {
        let mut play = running(vec![singleton("db")]);
        play.commit(Body::MaintenanceBegun { workload: None, for_ms });
        play.run(MINUTE);
        play
    };
    compare(in_maintenance(3 * MINUTE), Fault::Drained);
    let forecast = compare(in_maintenance(3 * MINUTE), Fault::Lost);
    assert_eq!(of(&forecast, "db").away_ms().map(|ms| ms / 1_000), Some(120));
    let forecast = compare(in_maintenance(48 * 60 * MINUTE), Fault::Lost);
    let blocked = of(&forecast, "db").blocked.clone();
    assert!(matches!(blocked, Some(Blocked::Maintenance(why)) if why.contains("holdfast maintenance off")));
}

#[test]
fn without_a_majority_a_long_lease_expires_too() {
    let play = running(vec![with_data()]);
    let others = ["n1", "n2", "n3"].into_iter().filter(|name| *name != play.where_is("db", 0));
    let forecast = play_steps(&play, &others.map(|name| (0, name, Fault::Lost)).collect::<Vec<_>>());
    assert_eq!(of(&forecast, "db").lost_at, crate::lease::LONG_LEASE_MS);
}
