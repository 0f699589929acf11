//! Scripts of new secrets in Compose projects, whose containers restart inside one instance.

use super::{
    super::harness::Play,
    projects::{placement, project, reload_order},
    secrets::{KEY, last_good, newest, running_at, set},
};
use crate::ledger::{
    Body, FileSource, FileSpec, READY_CHECK, Report, SecretChange,
    ServiceState::{self, Completed, Healthy, Restarting, Running, Starting},
    ServiceStatus, WorkloadSpec,
};

fn with_password(content: &str) -> WorkloadSpec {
    let mut spec = project(content, &[]);
    spec.files.insert("/run/secrets/web/password".to_owned(), FileSpec::new(FileSource::Secret("db".into())));
    spec
}

/// The project has started 10 s ago, with a value that it hasn't accepted yet.
fn on_trial(level: u16) -> Play {
    let mut play = running_at(level, with_password("one"));
    set(&mut play, KEY, false);
    let through = newest(&play);
    play.report("db", 0, Report::SecretsLoaded { through });
    play
}

/// The first and the third container mount the secret.
fn with_shared_password() -> WorkloadSpec {
    let mut spec = with_password("one");
    let password = FileSpec::new(FileSource::Secret("db".into()));
    spec.files.insert("/run/secrets/side/password".to_owned(), password);
    spec
}

/// The project has run for 2 minutes, and has just recreated its containers with a new value.
fn reloaded(spec: WorkloadSpec) -> Play {
    let mut play = running_at(5, spec);
    play.run(120_000);
    set(&mut play, KEY, true);
    let order = reload_order(&mut play).unwrap();
    let result = Ok(newest(&play));
    play.report("db", 0, Report::Reloaded { order, result });
    play
}

/// Reports the state and the restarts of each container.
fn report_containers(play: &mut Play, containers: &[(ServiceState, u32)]) {
    let services =
        containers.iter().zip(["web", "sql", "side"]).map(|(&(state, restarts), name)| ServiceStatus {
            name: name.to_owned(),
            number: 1,
            state,
            restarts,
            last_failure: (restarts > 0).then(|| "service web exited".into()),
            role: Default::default(),
            problem: None,
        });
    play.report("db", 0, Report::Services { services: services.collect() });
}

fn report_not_ready(play: &mut Play) {
    let report = Report::Checked {
        check: READY_CHECK.to_owned(),
        passing: false,
        output: "waits for service web".into(),
        starting: true,
        passed_ms_ago: None,
    };
    play.report("db", 0, report);
}

fn prefers_last_good(play: &Play) -> bool {
    last_good(play, "db").is_some_and(|kept| kept.is_preferred)
}

#[test]
fn the_restart_of_a_container_begins_the_probation_again() {
    let mut play = on_trial(5);
    play.run(30_000);
    report_containers(&mut play, &[(Running, 1)]);
    play.run(50_000);
    assert_eq!(play.ledger.secrets.values["db"].earlier.len(), 1);
    play.run(20_000);
    assert!(play.ledger.secrets.values["db"].earlier.is_empty());
    assert_eq!(play.count("placed db"), 1);
}

#[test]
fn a_container_that_keeps_exiting_after_a_start_or_a_reload_gets_the_earlier_value() {
    for mut play in [on_trial(5), reloaded(with_password("one"))] {
        for restarts in [1, 2] {
            play.run(15_000);
            assert!(!prefers_last_good(&play));
            report_containers(&mut play, &[(Running, restarts)]);
        }
        play.run(3_000);
        assert!(prefers_last_good(&play));
        assert_eq!(play.count("evicted db"), 1);
    }
}

#[test]
fn a_container_without_the_secret_says_nothing_about_its_value() {
    let mut play = on_trial(5);
    for restarts in 1..=6 {
        report_containers(&mut play, &[(Running, 0), (Restarting, restarts)]);
        play.run(15_000);
    }
    assert_eq!(play.count("evicted db"), 0);
    assert!(play.ledger.secrets.values["db"].earlier.is_empty());
}

#[test]
fn a_value_that_only_an_init_container_mounts_is_judged_by_the_others() {
    let mut play = on_trial(5);
    for restarts in [1, 2] {
        play.run(25_000);
        report_containers(&mut play, &[(Completed, 0), (Running, restarts)]);
    }
    assert!(prefers_last_good(&play));
}

#[test]
fn a_reload_proves_a_value_unless_only_init_containers_mount_it() {
    for (state, kept_values) in [(Running, 0), (Completed, 1)] {
        let mut play = reloaded(with_shared_password());
        report_containers(&mut play, &[(Completed, 0), (Running, 0), (state, 0)]);
        play.run(120_000);
        assert_eq!(play.ledger.secrets.values["db"].earlier.len(), kept_values);
    }
}

#[test]
fn failures_refuse_a_value_that_was_passed_on_only_until_the_containers_have_settled() {
    for (up_ms, is_refused) in [(25_000, true), (80_000, false)] {
        let mut play = reloaded(with_password("one"));
        report_containers(&mut play, &[(Completed, 0), (Running, 0)]);
        play.run(up_ms);
        for restarts in [1, 2] {
            report_containers(&mut play, &[(Completed, 0), (Running, restarts)]);
            play.run(1_000);
        }
        assert_eq!(prefers_last_good(&play), is_refused);
        assert_eq!(play.ledger.secrets.values["db"].earlier.len(), 1);
    }
}

#[test]
fn a_running_user_does_not_prove_a_value_while_a_possible_reader_keeps_exiting() {
    let mut play = running_at(5, with_shared_password());
    set(&mut play, KEY, false);
    let through = newest(&play);
    play.report("db", 0, Report::SecretsLoaded { through });
    for restarts in 1..=6 {
        report_containers(&mut play, &[(Completed, 0), (Running, restarts), (Running, 0)]);
        play.run(25_000);
    }
    assert_eq!(play.count("evicted db"), 0);
    assert_eq!(play.ledger.secrets.values["db"].earlier.len(), 1);
}

#[test]
fn an_accepted_value_returns_at_once_if_the_earlier_one_fails_too() {
    let mut play = on_trial(5);
    play.run(15_000);
    for restarts in [1, 2] {
        report_containers(&mut play, &[(Restarting, restarts)]);
    }
    let through = last_good(&play, "db").unwrap().through;
    play.run(4_000);
    assert!(prefers_last_good(&play));
    play.report("db", 0, Report::SecretsLoaded { through });
    for restarts in [1, 2] {
        report_containers(&mut play, &[(Restarting, restarts)]);
    }
    assert!(!prefers_last_good(&play));
}

#[test]
fn a_failed_start_falls_back_from_level_5_on() {
    for (level, falls_back) in [(4, false), (5, true)] {
        let mut play = on_trial(level);
        report_not_ready(&mut play);
        report_containers(&mut play, &[(Restarting, 1)]);
        assert_eq!(prefers_last_good(&play), falls_back);
        assert_eq!(placement(&play).restart_ordered, falls_back);
    }
}

#[test]
fn a_container_may_exit_while_it_waits_for_another() {
    let mut play = on_trial(5);
    report_not_ready(&mut play);
    report_containers(&mut play, &[(Restarting, 3), (Running, 0)]);
    assert!(!prefers_last_good(&play), "the project has just started");
    play.run(200_000);
    report_containers(&mut play, &[(Restarting, 4), (Starting, 0)]);
    assert!(!prefers_last_good(&play), "the database may be recovering");
    report_containers(&mut play, &[(Restarting, 5), (Healthy, 0)]);
    assert!(prefers_last_good(&play));
}

#[test]
fn a_project_gets_its_full_time_with_the_last_good_value() {
    let spec = with_password("one");
    let patience_ms = spec.update.healthy_within_ms + spec.restart_window_ms();
    let mut play = running_at(5, spec);
    set(&mut play, KEY, false);
    play.report("db", 0, Report::SecretsRefused { reason: "no".into() });
    report_not_ready(&mut play);
    for restarts in [1, 2] {
        report_containers(&mut play, &[(Restarting, restarts)]);
    }
    play.run(patience_ms);
    assert_eq!(play.count("evicted db"), 0);
    for restarts in [3, 4] {
        report_containers(&mut play, &[(Restarting, restarts)]);
    }
    assert!(!prefers_last_good(&play));
    assert!(placement(&play).restart_ordered);
}

#[test]
fn a_new_value_reaches_a_project_that_is_not_ready() {
    let mut play = on_trial(5);
    report_not_ready(&mut play);
    report_containers(&mut play, &[(Starting, 0)]);
    set(&mut play, KEY, true);
    assert!(reload_order(&mut play).is_some());
}

#[test]
fn an_update_that_needs_the_last_good_value_refuses_the_new_one() {
    for is_refused in [false, true] {
        let mut play = running_at(5, with_password("one"));
        set(&mut play, KEY, false);
        play.apply(vec![with_password("two")]);
        let order = reload_order(&mut play).unwrap();
        let through = if is_refused { last_good(&play, "db").unwrap().through } else { newest(&play) };
        play.report("db", 0, Report::Reloaded { order, result: Ok(through) });
        assert_eq!(prefers_last_good(&play), is_refused);
    }
}

#[test]
fn a_value_that_is_replaced_during_its_reload_becomes_the_last_good_one() {
    let mut play = running_at(5, with_password("one"));
    set(&mut play, KEY, true);
    let installed = newest(&play);
    let order = reload_order(&mut play).unwrap();
    set(&mut play, KEY, false);
    play.report("db", 0, Report::Reloaded { order, result: Ok(installed) });
    assert_eq!(last_good(&play, "db").unwrap().versions["db"], installed);
}

#[test]
fn a_failing_project_goes_back_through_all_values_that_were_not_proven() {
    let mut play = running_at(5, with_password("one"));
    let mut versions = Vec::new();
    for _ in 0..4 {
        versions.push(newest(&play));
        set(&mut play, KEY, true);
        let order = reload_order(&mut play).unwrap();
        let result = Ok(newest(&play));
        play.report("db", 0, Report::Reloaded { order, result });
        report_containers(&mut play, &[(Running, 0)]);
        play.run(10_000);
    }
    for expected in versions.into_iter().rev() {
        for restarts in [1, 2] {
            report_containers(&mut play, &[(Restarting, restarts)]);
        }
        let kept = last_good(&play, "db").unwrap();
        assert_eq!((kept.versions["db"], kept.is_preferred), (expected, true));
        play.run(2_000);
        play.report("db", 0, Report::SecretsLoaded { through: kept.through });
        report_containers(&mut play, &[(Running, 0)]);
    }
}

#[test]
fn a_deleted_project_takes_only_its_own_secrets_with_it() {
    let mut play = running_at(6, with_password("one"));
    for name in ["compose.db.1", "compose.db.2"] {
        let change = SecretChange::Set { name: name.into(), key: KEY, sealed: [1].into(), refresh: false };
        play.commit(Body::SecretChanged(change));
        let mut spec = with_password("one");
        spec.files.insert("/run/project".to_owned(), FileSpec::new(FileSource::Secret(name.into())));
        play.apply(vec![spec]);
    }
    play.commit(Body::WorkloadDeleted { name: "db".to_owned() });
    play.run(10_000);
    assert_eq!(Vec::from_iter(play.ledger.secrets.values.keys()), ["db"]);
}
