//! The orders for the continuous backup, and what is said of it.

use super::*;
use crate::database::restore::{End, LastCommits};
use crate::ledger::{
    ArchiveContent, ArchiveOrder, ArchiveReport, ArchiveSpec, BaseBackup, RestorableSpan, RestorePoint,
    RestoreTest, ServerSoftware,
};

const EVERY_MS: u64 = 86_400_000;

impl Story {
    fn archived() -> Self {
        let archive = ArchiveSpec {
            to: "/mnt".to_owned(),
            every_ms: EVERY_MS,
            keep_ms: EVERY_MS,
            password: None,
            no_password: true,
            test_every_ms: EVERY_MS,
        };
        let mut story = Self::whole(|spec| spec.archive = Some(archive));
        assert!(story.tester().is_none(), "there is no backup to test");
        let content = ArchiveContent {
            to: "/mnt".to_owned(),
            spans: vec![RestorableSpan { from: WallTime(5), to: None, version: 15 }],
            newest: Some(BaseBackup { label: "F".to_owned(), finished_at: WallTime(5), bytes: 1 }),
        };
        story.archives("n1", |report| report.content = Some(content));
        story
    }

    fn archives(&mut self, node: &str, change: impl FnOnce(&mut ArchiveReport)) {
        self.amends(node, |report| change(report.archiving.get_or_insert_default()));
    }

    fn archive_orders(&self, node: &str) -> archive::ArchiveOrders {
        self.database().archive_orders(id(node))
    }

    fn tester(&self) -> Option<(&'static str, u64)> {
        NODES.into_iter().find_map(|node| Some((node, self.archive_orders(node).test?.due_at.0)))
    }

    fn tests(&mut self, node: &str, error: Option<&str>) {
        let round = self.database().roles.archiving.test_round;
        let (error, lacks_room) = (error.map(str::to_owned), error == Some("full"));
        let test = RestoreTest {
            round,
            node: id(node),
            finished_at: WallTime(1_000),
            took_ms: 4_000,
            error,
            lacks_room,
        };
        self.archives(node, |report| report.test = Some(test));
    }
}

#[test]
fn a_test_restore_goes_to_a_host_with_room_and_fails_only_if_none_has_any() {
    let mut story = Story::archived();
    for node in ["n3", "n2", "n1"] {
        assert_eq!((story.tester(), story.trouble(Kind::TestFailed).as_str()), (Some((node, 0)), ""));
        story.tests(node, Some("full"));
    }
    assert!(story.trouble(Kind::TestFailed).ends_with("on n1: full"));
    assert_eq!(story.tester(), Some(("n3", 3_601_000)));
    story.tests("n3", None);
    assert_eq!(
        (story.tester(), story.trouble(Kind::TestFailed).as_str()),
        (Some(("n3", EVERY_MS + 1_000)), "")
    );
    assert!(story.database().proof_of_backup().unwrap().contains("took 4"));
}

#[test]
fn a_restore_waits_until_the_primary_has_archived_its_time() {
    let mut story = Story::archived();
    story.0.ok(change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::At(WallTime(9))))));
    assert_eq!(story.archive_orders("n1").reach, WallTime(9));
    let orders = story.archive_orders("n3");
    assert!(orders.restore.is_some() && orders.awaits_primary);
    story.archives("n1", |report| report.reaches = WallTime(9));
    assert!(!story.archive_orders("n3").awaits_primary);
    assert!(matches!(story.duty("n1"), Duty::Lead(_)), "it serves until the restored server has started");
}

#[test]
fn the_timeline_of_another_cluster_is_neither_restored_nor_used_again() {
    let mut story = Story::archived();
    story.primary_amends(|leading| leading.archive.timeline = 2);
    story.archives("n1", |report| report.highest_timeline = 3);
    assert_eq!(story.archive_orders("n3").present, Some(archive::Branch { system: SYSTEM, timeline: 2 }));
    assert!(matches!(story.duty("n1"), Duty::Lead(lead) if lead.archive.timeline == 3));
}

#[test]
fn a_repository_that_can_not_be_read_is_not_taken_for_empty() {
    let mut story = Story::archived();
    story.archives("n1", |report| {
        *report = ArchiveReport { problem: "it is away".to_owned(), ..ArchiveReport::default() }
    });
    assert!(story.archive_orders("n1").had_backups);
    assert!(story.trouble(Kind::ArchiveFails).ends_with("it is away"));
    assert_eq!(story.steps(), []);
}

#[test]
fn hosts_with_different_software_are_named() {
    let mut story = Story::whole(|_| ());
    for (node, release) in [("n1", "15.8"), ("n2", "15.9"), ("n3", "")] {
        let software = ServerSoftware {
            release: release.to_owned(),
            collation: "glibc 2.36".to_owned(),
            logins: Some(1),
            ..ServerSoftware::default()
        };
        story.amends(node, |report| report.software = Some(Box::new(software)));
    }
    let differences = story.database().differences();
    assert!(matches!(&differences[..], [only] if only.contains("(n1: 15.8, n2: 15.9)")), "{differences:?}");
    assert_eq!(story.database().troubles(), []);
}

#[test]
fn servers_that_report_no_login_rules_are_named() {
    let mut story = Story::whole(|_| ());
    for (node, logins) in [("n1", None), ("n2", Some(1))] {
        let software = ServerSoftware { release: "15.8".to_owned(), logins, ..ServerSoftware::default() };
        story.amends(node, |report| report.software = Some(Box::new(software)));
    }
    let differences = story.database().differences();
    assert!(
        matches!(&differences[..], [only] if only.contains("on n1 can't be compared")),
        "{differences:?}"
    );
}

fn restore_of_latest() -> Story {
    let mut story = Story::archived();
    story.0.ok(change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::Latest))));
    story
}

#[test]
fn latest_includes_the_commits_up_to_the_order() {
    let story = restore_of_latest();
    assert_eq!(story.archive_orders("n1").reach, story.database().ledger.clock);
    assert!(story.archive_orders("n3").awaits_primary);
}

#[test]
fn latest_stops_the_primary_for_its_last_commits_and_a_failure_lets_it_continue() {
    for outcome in [Ok(()), Err("it lacks commits".to_owned())] {
        let mut story = restore_of_latest();
        let restore = |story: &Story| story.archive_orders("n3").restore.unwrap();
        let (order, generation) = (restore(&story).order, story.database().generation());
        assert_eq!(restore(&story).last_commits, LastCommits::StillWritten);
        story.archives("n3", |report| report.caught_up = Some(order));
        assert_eq!(story.duty("n1"), Duty::StepDown { generation });
        assert_eq!(restore(&story).last_commits, LastCommits::Ending);

        story.says("n1", Some(generation), ServerState::SteppedDown { generation, stopped_at: Some(900) });
        NODES.into_iter().for_each(|node| story.holds(node, Some(generation), 1_000));
        assert!(matches!(restore(&story).last_commits, LastCommits::EndAt(End { position: 900, .. })));
        assert_eq!(story.steps(), [], "a new primary would confirm commits that the restore lacks");

        story.amends("n3", |report| report.download = Some((order, outcome.clone())));
        story.decide();
        let primary = story.primary().unwrap();
        assert!(
            matches!(story.duty(&primary), Duty::Lead(lead) if lead.restores.is_some() == outcome.is_ok())
        );
    }
}

#[test]
fn after_a_crash_latest_must_reach_the_furthest_server() {
    let mut story = restore_of_latest();
    let restore = |story: &Story| story.archive_orders("n3").restore.unwrap();
    let (order, generation) = (restore(&story).order, story.database().generation());
    story.archives("n3", |report| report.caught_up = Some(order));
    story.crashes("n1");
    story.start("n1");
    for (node, position) in [("n3", 700), ("n2", 800), ("n1", 750)] {
        assert_eq!(restore(&story).last_commits, LastCommits::Ending);
        story.holds(node, Some(generation), position);
    }
    assert!(matches!(restore(&story).last_commits, LastCommits::EndAt(End { position: 800, .. })));
}

#[test]
fn latest_does_not_give_up_commits_that_a_lost_host_or_damaged_data_may_have() {
    let last_commits = |damaged: &[&str], lost: &[&str]| {
        let mut story = Story::archived();
        lost.iter().for_each(|node| story.loses(node));
        story.holds("n3", Some(story.database().generation()), 700);
        damaged
            .iter()
            .for_each(|node| story.amends(node, |report| report.trouble = "it has exited".to_owned()));
        story.0.ok(change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::Latest))));
        let restore = |story: &Story| {
            NODES.into_iter().find_map(|node| Some((node, story.archive_orders(node).restore?))).unwrap()
        };
        let (node, order) = restore(&story);
        story.archives(node, |report| report.caught_up = Some(order.order));
        (node, restore(&story).1.last_commits)
    };
    assert_eq!(last_commits(&[], &["n1", "n2"]), ("n3", LastCommits::OutOfReach));
    assert!(matches!(
        last_commits(&["n2"], &["n1"]),
        ("n2", LastCommits::EndAt(End { needs_own_wal: true, .. }))
    ));
}

#[test]
fn with_empty_complete_copies_latest_waits_for_any_other_copy() {
    let mut story = Story::archived();
    story.loses("n3");
    ["n1", "n2"].into_iter().for_each(|node| story.holds(node, None, 0));
    story.0.ok(change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::Latest))));
    let order = story.archive_orders("n1").restore.unwrap().order;
    story.archives("n1", |report| report.caught_up = Some(order));
    assert_eq!(story.archive_orders("n1").restore.unwrap().last_commits, LastCommits::OutOfReach);
}

#[test]
fn latest_looks_for_the_last_commits_of_a_database_that_was_deleted_and_applied_again() {
    let last_commits = |has_data: bool| {
        let mut story = Story::archived();
        let (spec, generation) = (story.database().workload.spec.clone(), story.database().generation());
        story.0.ok(Body::WorkloadDeleted { name: "db".to_owned() });
        (0..3).for_each(|index| story.0.report_ended("db", index));
        story.0.apply(spec);
        for node in NODES {
            story.start(node);
            story.holds(node, None, 0);
        }
        if has_data {
            story.says("n1", Some(generation), ServerState::Waits);
            story.amends("n1", |report| report.trouble = "it has exited".to_owned());
        }
        story.0.ok(change(RoleChange::ArchiveOrdered(ArchiveOrder::Restore(RestorePoint::Latest))));
        let restore = story.archive_orders("n1").restore.unwrap();
        if restore.last_commits == LastCommits::StillWritten {
            story.archives("n1", |report| report.caught_up = Some(restore.order));
        }
        story.archive_orders("n1").restore.unwrap().last_commits
    };
    assert!(matches!(last_commits(true), LastCommits::EndAt(End { needs_own_wal: true, .. })));
    assert_eq!(last_commits(false), LastCommits::Unwanted);
}

#[test]
fn a_restore_ends_with_its_server_or_its_repository() {
    let mut stopped = restore_of_latest();
    stopped.crashes("n3");
    stopped.0.ok(Body::WorkloadStopped { name: "db".to_owned() });
    stopped.0.report_ended("db", 1);
    assert!(stopped.database().is_being_restored());
    stopped.0.report_ended("db", 2);

    let mut scaled_down = restore_of_latest();
    scaled_down.0.apply(WorkloadSpec { replicas: 1, ..scaled_down.database().workload.spec.clone() });
    scaled_down.0.report_ended("db", 2);

    let mut without_archive = restore_of_latest();
    without_archive.0.apply(spec(|_| ()));

    let continues = [stopped, scaled_down, without_archive].map(|story| story.database().is_being_restored());
    assert_eq!(continues, [false; 3]);
}

#[test]
fn the_database_continues_if_the_restoring_host_is_lost_before_its_promotion() {
    let mut story = restore_of_latest();
    let (order, generation) =
        (story.archive_orders("n3").restore.unwrap().order, story.database().generation());
    story.amends("n3", |report| report.download = Some((order, Ok(()))));
    story.says("n1", Some(generation), ServerState::SteppedDown { generation, stopped_at: Some(900) });
    story.loses("n3");
    story.holds("n2", Some(generation), 1_000);
    story.decide_within(Duration::MAX);
    assert!(matches!(story.duty("n2"), Duty::Lead(lead) if lead.restores.is_none()));
}

#[test]
fn a_cancelled_restore_replaces_nothing_although_its_download_ends() {
    let mut story = restore_of_latest();
    let order = story.archive_orders("n3").restore.unwrap().order;
    story.0.ok(change(RoleChange::RestoreCancelled));
    story.amends("n3", |report| report.download = Some((order, Ok(()))));
    assert_eq!(story.archive_orders("n3").restore, None);
    assert!(matches!(story.duty("n1"), Duty::Lead(lead) if lead.restores.is_none()));
}

#[test]
fn a_failed_test_puts_the_backups_in_doubt_until_one_passes() {
    let mut story = Story::archived();
    story.tests("n3", Some("damaged"));
    assert_eq!(story.archive_orders("n1").doubted_at, Some(WallTime(1_000)));
    story.tests("n3", None);
    assert_eq!(story.archive_orders("n1").doubted_at, None);
}

#[test]
fn a_standby_without_the_repository_is_named() {
    let mut story = Story::archived();
    story.archives("n2", |report| report.problem = "not shared".to_owned());
    assert!(story.trouble(Kind::ArchiveFails).ends_with("n2: not shared"));
}
