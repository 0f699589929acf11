//! A saved ledger that is restored into a new cluster.

use crate::{availability, ids::ClusterId, ledger::tests::*, limits::EVENTS_MAX};

const DAY_MS: u64 = 86_400_000;
/// The first id after a restore.
const FIRST_ID: u64 = 1_000_000_000;

fn founded(name: &str, nodes: &[&str]) -> Script {
    let mut script = Script::new();
    let settings = Settings { voters: 1, ..Settings::default() };
    script.ok(Body::Founded { cluster: ClusterId(1), name: name.to_owned(), settings });
    for node in nodes {
        script.ok(node_up(node, 1, None));
    }
    script
}

/// A ledger with everything in it: running, stopped, changed, completed and failing workloads, failures, alerts in
/// each state, and a silence.
fn shop() -> Script {
    let mut script = founded("shop", &["n1", "n2"]);
    let alerting = AlertingConfig {
        channels: [("sms".to_owned(), Channel::new("webhook", 1_000))].into(),
        routes: vec![Route::to(vec!["sms".to_owned()])],
        ..AlertingConfig::default()
    };
    script.ok(Body::AlertingApplied { config: Box::new(alerting), link_key: None });
    script.run_singleton("web", "n1");
    script.apply(WorkloadSpec { priority: 60, ..singleton("web") });
    script.run_singleton("db", "n1");
    script.run_singleton("old", "n2");
    script.ok(Body::WorkloadStopped { name: "old".to_owned() });
    script.run_singleton("gone", "n2");
    script.ok(Body::WorkloadDeleted { name: "gone".to_owned() });
    script.apply(WorkloadSpec { kind: Kind::Once, ..singleton("import") });
    script.place("import", 0, "n2");
    script.report_running("import", 0);
    script.ok(script.instance_report("import", 0, Report::Completed));
    script.apply(WorkloadSpec { kind: Kind::Daemon, ..singleton("logs") });

    script.now_ms += 60_000;
    script.declare_dead("n1");
    let node = script.open_failure(Subject::Node(id("n1")));
    script.open_failure(instance("db", 0));
    let alert = Body::AlertRaised {
        name: "NodeDead".to_owned(),
        severity: Severity::Critical,
        dedup_key: "NodeDead/n1".to_owned(),
        failure: Some(node),
        labels: [].into(),
        summary: "n1 is dead".into(),
        description: "".into(),
    };
    script.ok(alert);
    let alert = *script.ledger.alerts.keys().next_back().unwrap();
    let told = vec![(alert, Phase::Firing)];
    script.ok(Body::MessageQueued { channel: "sms".to_owned(), told, incident: alert, why: Why::News });
    let silence = Silence {
        matchers: vec![Matcher { label: "alert".to_owned(), op: MatchOp::Equal, value: "x".to_owned() }],
        starts_at: WallTime(0),
        ends_at: WallTime(script.now_ms + 9 * DAY_MS),
        author: "anna".to_owned(),
        comment: "planned".to_owned(),
        is_ended: false,
    };
    script.ok(Body::SilenceAdded { silence });
    script.ok(Body::LedgerBackupSet { backup: Some(backup_spec(60_000)) });
    script
}

fn backup_spec(every_ms: u64) -> BackupSpec {
    let to = "/mnt/backup".to_owned();
    BackupSpec {
        every_ms,
        keep: 3,
        to,
        password: None,
        before: None,
        after: None,
        keep_longer: KeepLonger::default(),
        no_password: true,
    }
}

/// Restores the ledger in parts of one object each.
fn restore(script: &mut Script, saved: Ledger, saved_at: WallTime) {
    let (origin, content) = saved.into_saved(saved_at, WallTime(script.now_ms));
    script.ok(Body::LedgerRestoreBegun { restore: 7, origin });
    let mut parts = 0;
    for item in content.into_items() {
        let part = Body::LedgerRestorePart { restore: 7, part: parts, content: Box::new(item) };
        script.ok(part.clone());
        assert_eq!(script.propose(part), Reply::Done, "a repeated part is ignored");
        assert!(script.ledger.workloads.is_empty(), "nothing is in force before the end");
        parts += 1;
    }
    script.ok(Body::LedgerRestoreFinished { restore: 7, parts, link_key: None });
}

fn restored() -> (Script, Ledger) {
    let saved = shop();
    let mut script = founded("shop2", &["n7", "n8"]);
    script.now_ms = saved.now_ms + DAY_MS;
    script.declare_dead("n8");
    script.open_failure(Subject::Node(id("n8")));
    restore(&mut script, saved.ledger.clone(), WallTime(saved.now_ms));
    (script, saved.ledger)
}

#[test]
fn workloads_are_restored_with_their_versions_and_without_placements() {
    let (script, saved) = restored();
    let names: Vec<&str> = script.ledger.workloads.keys().map(String::as_str).collect();
    assert_eq!(names, ["db", "import", "logs", "old", "web"], "the deleted one stays away");
    for (name, workload) in &script.ledger.workloads {
        let before = &saved.workloads[name];
        assert_eq!(
            (&workload.spec, workload.version, &workload.versions),
            (&before.spec, before.version, &before.versions)
        );
        assert_eq!(workload.stopped, before.stopped);
    }
    assert_eq!(script.ledger.workloads["web"].versions.len(), 2);
    assert!(script.ledger.placements().next().is_none());
    assert!(script.slot("import", 0).idle, "a completed run isn't repeated");
    assert_eq!(script.slot("import", 0).last, InstanceState::Completed);
    assert_eq!(script.slot("old", 0).last, InstanceState::Stopped);
    assert_eq!(script.slot("logs", 0).pinned, Some(id("n7")));
    assert!(!script.ledger.nodes.contains_key(&id("n1")));
}

#[test]
fn generations_and_ids_after_a_restore_are_higher_than_all_before() {
    let (mut script, saved) = restored();
    assert!(script.ledger.alerts.keys().all(|id| *id < FIRST_ID));
    let placed = script.place("web", 0, "n7");
    assert!(placed > Generation(saved.generation.0 + (1 << 40)), "the old cluster may have gone on for long");
    let version = script.apply(WorkloadSpec { priority: 70, ..singleton("web") });
    assert!(version > FIRST_ID);
    assert_eq!(script.ledger.workloads["web"].versions.len(), 3);

    let failure = script.ledger.nodes[&id("n8")].failure.expect("the new cluster's own failure stays open");
    assert!(failure.0 > FIRST_ID);
    assert_eq!(script.failure(failure).subject, Subject::Node(id("n8")));
    let indexes: Vec<u64> = script.ledger.events.iter().map(|event| event.index).collect();
    assert!(indexes.is_sorted(), "{indexes:?}");
}

#[test]
fn the_history_is_restored_and_nothing_of_the_old_cluster_is_open() {
    let (script, saved) = restored();
    for (id, failure) in &saved.failures {
        let restored = script.failure(*id);
        assert!(restored.has_ended() && restored.subject == failure.subject, "{restored:?}");
    }
    assert_eq!(script.ledger.open_failures().count(), 1, "that of n8");
    assert!(saved.events.iter().all(|event| script.ledger.events.contains(event)));
    assert_eq!(script.ledger.silences, saved.silences);
    assert_eq!(script.ledger.backup.as_ref().unwrap().spec, saved.backup.as_ref().unwrap().spec);

    let now = WallTime(script.now_ms);
    let of = |ledger: &Ledger, now| {
        let mut all = availability::availability(ledger, availability::By::Workload, None, now);
        all.retain(|one| one.name == "db");
        (all[0].failures, all[0].down_ms, all[0].observed_ms)
    };
    assert_eq!(
        of(&script.ledger, now),
        of(&saved, saved.clock),
        "the time between the clusters doesn't count"
    );
}

#[test]
fn no_message_about_the_old_cluster_is_left_to_send() {
    let (script, saved) = restored();
    assert_eq!(script.ledger.alerting, saved.alerting);
    assert!(!saved.messages.is_empty() && script.ledger.messages.is_empty());
    assert!(!saved.alerts.is_empty());
    for id in saved.alerts.keys() {
        let alert = &script.ledger.alerts[id];
        assert!(alert.ends_at.is_some());
        let state =
            crate::alerting::delivery::delivery_state::delivery_state(alert, "sms", script.ledger.clock);
        assert_eq!(state, crate::alerting::delivery::delivery_state::DeliveryState::Done, "{alert:?}");
    }
}

#[test]
fn a_delivered_alert_gets_no_message_about_its_end() {
    let mut saved = shop();
    let message = *saved.ledger.messages.keys().next().unwrap();
    saved.ok(Body::MessageIntended { message, attempt: 1, term: 1, send_within_ms: 1_000 });
    saved.ok(Body::MessageDone { message, attempt: 1, by: id("n2"), outcome: SendOutcome::Sent });
    let alert = saved.ledger.alerts.values().next_back().unwrap();
    assert!(alert.told("sms", Phase::Firing).is_some_and(Notification::may_be_delivered));
    let mut script = founded("shop2", &["n7"]);
    script.now_ms = saved.now_ms + 1_000;
    restore(&mut script, saved.ledger, WallTime(saved.now_ms));
    let alert = script.ledger.alerts.values().next_back().unwrap();
    assert!(alert.told("sms", Phase::Firing).is_some(), "the history has it");
    let state = crate::alerting::delivery::delivery_state::delivery_state(alert, "sms", script.ledger.clock);
    assert_eq!(state, crate::alerting::delivery::delivery_state::DeliveryState::Done);
}

#[test]
fn an_unfinished_restore_keeps_workloads_out_and_can_be_repeated_or_given_up() {
    let saved = shop();
    let (origin, content) = saved.ledger.clone().into_saved(WallTime(1), WallTime(2));
    let mut script = founded("shop2", &["n7"]);
    script.ok(Body::LedgerRestoreBegun { restore: 1, origin: origin.clone() });
    let part = |restore, part| Body::LedgerRestorePart { restore, part, content: Box::new(content.clone()) };
    script.ok(part(1, 0));
    assert_eq!(script.refused(part(1, 2)), "INVALID", "part 1 is missing");
    let finished = |restore, parts| Body::LedgerRestoreFinished { restore, parts, link_key: None };
    assert_eq!(script.refused(finished(1, 2)), "INVALID");
    let apply = Body::WorkloadsApplied { specs: vec![singleton("web")], if_version: None };
    assert_eq!(script.refused(apply.clone()), "RESTORE_UNFINISHED");

    script.ok(Body::LedgerRestoreBegun { restore: 2, origin });
    assert_eq!(script.refused(part(1, 1)), "STALE");
    assert_eq!(script.refused(finished(1, 1)), "STALE");
    assert_eq!(script.refused(Body::LedgerRestoreCancelled { restore: Some(1) }), "NOT_FOUND");
    script.ok(Body::LedgerRestoreCancelled { restore: Some(2) });
    assert_eq!(script.refused(Body::LedgerRestoreCancelled { restore: None }), "NOT_FOUND");
    script.ok(apply);
}

#[test]
fn only_an_empty_cluster_takes_a_saved_ledger() {
    let begun = Body::LedgerRestoreBegun { restore: 1, origin: SavedOrigin::default() };
    assert_eq!(Script::new().refused(begun.clone()), "NOT_FOUNDED");
    assert_eq!(shop().refused(begun.clone()), "NOT_EMPTY");
    let mut script = founded("shop2", &["n7"]);
    script.ok(Body::AlertingApplied {
        config: Box::new(AlertingConfig {
            runbooks: Some("http://x".to_owned()),
            ..AlertingConfig::default()
        }),
        link_key: None,
    });
    assert_eq!(script.refused(begun), "NOT_EMPTY");
    let mut script = founded("shop2", &["n7"]);
    let origin = SavedOrigin { recoveries: Generation::RECOVERIES_MAX, ..SavedOrigin::default() };
    assert_eq!(script.refused(Body::LedgerRestoreBegun { restore: 1, origin }), "TOO_MANY_RESTORES");
}

#[test]
fn a_restored_ledger_can_be_saved_and_restored_again() {
    let (first, _) = restored();
    let mut script = founded("shop3", &["n9"]);
    script.now_ms = first.now_ms + DAY_MS;
    restore(&mut script, first.ledger.clone(), WallTime(first.now_ms));
    assert_eq!(script.ledger.recoveries, 2);
    assert_eq!(script.place("web", 0, "n9"), Generation::floor(2));
    assert!(script.apply(singleton("new")) > 2 * FIRST_ID);
    assert!(first.ledger.failures.keys().all(|id| script.ledger.failures.contains_key(id)));
}

#[test]
fn the_newest_events_of_both_clusters_stay() {
    let mut saved = founded("shop", &["n1"]);
    for _ in 0..EVENTS_MAX {
        saved.ok(Body::LeaderElected { node: id("n1") });
    }
    let mut script = founded("shop2", &["n7"]);
    let own = script.ledger.events.len();
    script.ok(Body::ExportsAdvanced { next: [("logs".to_owned(), 0)].into() });
    let next = script.ledger.events[0].summary.clone();
    restore(&mut script, saved.ledger.clone(), WallTime(saved.now_ms));
    assert_eq!(script.ledger.events.len(), EVENTS_MAX);
    let exported = script.ledger.events_from(script.ledger.exports["logs"]).next();
    assert_eq!(exported.map(|(_, event)| &event.summary), Some(&next), "an export goes on where it was");
    let newest = saved.ledger.events.back().unwrap();
    assert!(script.ledger.events.contains(newest));
    assert!(script.ledger.events.iter().filter(|event| event.index > FIRST_ID).count() > own);
}

#[test]
fn the_status_of_the_ledgers_backup_is_kept_until_the_setting_changes() {
    let mut script = founded("shop", &["n1"]);
    let newest = Snapshot {
        id: "ab12".to_owned(),
        taken_at: WallTime(9),
        bytes: 10,
        verified: true,
        node: "n1".to_owned(),
    };
    assert_eq!(script.refused(Body::LedgerBackedUp { newest: newest.clone() }), "NOT_WANTED");
    assert_eq!(script.refused(Body::LedgerBackupSet { backup: Some(backup_spec(1)) }), "INVALID");
    script.ok(Body::LedgerBackupSet { backup: Some(backup_spec(60_000)) });
    script.ok(Body::LedgerBackupFailed { reason: "no space".into() });
    script.ok(Body::LedgerBackupSet { backup: Some(backup_spec(60_000)) });
    let status = |script: &Script| script.ledger.backup.as_ref().unwrap().status.clone();
    assert_eq!(status(&script).error.as_deref(), Some("no space"), "the same setting changes nothing");
    script.ok(Body::LedgerBackedUp { newest: newest.clone() });
    assert_eq!((status(&script).newest, status(&script).error), (Some(newest), None));
    script.ok(Body::LedgerBackupSet { backup: None });
    assert_eq!(script.ledger.backup, None);
}

/// The roles that `saved` leaves to certificates in a cluster with the rules `own`, by name.
fn after_restore(own: &Access, saved: &Access) -> Access {
    let mut saved_cluster = founded("shop", &["n1"]);
    *saved_cluster.ledger.access = saved.clone();
    let mut script = founded("shop2", &["n7"]);
    *script.ledger.access = own.clone();
    restore(&mut script, saved_cluster.ledger.clone(), WallTime(saved_cluster.now_ms));
    *script.ledger.access
}

fn access(enforced: bool, roles: &[(&str, AccessRole)]) -> Access {
    let grants = roles.iter().map(|(name, role)| ((*name).to_owned(), AccessRight::Role(*role))).collect();
    Access { enforced, grants, ..Access::default() }
}

#[test]
fn a_restore_opens_a_cluster_no_more_than_either_was() {
    use AccessRole::{Admin, Operator, Viewer};
    let open = Access::default();
    let closed = access(true, &[("anna", Admin), ("ci", Operator), ("guest", Viewer)]);
    assert_eq!(after_restore(&open, &closed), closed);
    assert_eq!(after_restore(&closed, &open), closed);
    let own = access(true, &[("anna", Admin), ("ci", Viewer), ("guest", Admin), ("bob", Admin)]);
    let both = access(true, &[("anna", Admin), ("ci", Viewer), ("guest", Viewer)]);
    assert_eq!(after_restore(&own, &closed), both);
    assert_eq!(after_restore(&closed, &own), both);
}

#[test]
fn a_new_cluster_gets_the_saved_roles_and_stays_closed() {
    let new = Access { enforced: true, has_default_roles: true, ..Access::default() };
    let roles = [("anna", AccessRole::Admin)];
    for was_enforced in [true, false] {
        assert_eq!(after_restore(&new, &access(was_enforced, &roles)), access(true, &roles));
    }
}

#[test]
fn a_restore_keeps_revocations_and_no_authority() {
    let authority = Authority {
        id: "a".to_owned(),
        certificate: String::new(),
        cross_signed: None,
        added_at: WallTime(1),
        ends_at: None,
    };
    let revoked_names = [("bob".to_owned(), WallTime(9))].into();
    let managed = Access { authorities: vec![authority], revoked_names, ..Access::default() };
    let after = after_restore(&Access::default(), &managed);
    assert!(after.enforced, "the saved cluster accepted no certificates of others");
    assert!(after.authorities.is_empty() && after.revoked_names == managed.revoked_names);
    assert_eq!(after_restore(&managed, &managed), managed);
}

#[test]
fn earlier_versions_get_no_access_rules() {
    let mut saved = founded("shop", &["n1"]);
    assert_eq!(saved.ledger.clone().into_saved(WallTime(1), WallTime(2)).1.access, None);
    saved.ledger.access.enforced = true;
    let (_, content) = saved.ledger.clone().into_saved(WallTime(1), WallTime(2));
    assert!(content.access.is_some_and(|access| access.enforced));
}
