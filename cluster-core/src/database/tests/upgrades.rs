//! A major upgrade, and hosts that are lost at each of its stages.

use super::*;
use crate::ledger::{DatabaseRestore, UpgradeReport, UpgradeResult, UpgradeStage};

const NEW_SYSTEM: u64 = 78;
const NEW_COPY: CopyId = CopyId(99);

fn version(number: u32) -> WorkloadSpec {
    spec(|spec| spec.version = number)
}

fn applied(spec: WorkloadSpec) -> Body {
    Body::WorkloadsApplied { specs: vec![spec], if_version: None }
}

impl Story {
    fn stage(&self) -> UpgradeStage {
        self.database().roles.upgrade.as_ref().unwrap().stage
    }

    fn finds(&mut self, node: &str, result: UpgradeResult) {
        let order = self.database().roles.upgrade.as_ref().unwrap().order;
        self.amends(node, |report| report.upgrade = Some(UpgradeReport { order, result }));
    }

    fn checking() -> Self {
        let mut story = Self::whole(|_| ());
        NODES
            .into_iter()
            .for_each(|node| story.amends(node, |report| report.software = Some(Box::default())));
        story.0.apply(version(18));
        story
    }

    /// Returns the generation of the old data, too.
    fn converting() -> (Self, Generation) {
        let mut story = Self::checking();
        let generation = story.database().generation();
        NODES.into_iter().for_each(|node| story.finds(node, UpgradeResult::Checked));
        story.decide();
        assert_eq!(story.duty("n1"), Duty::StepDown { generation });
        story.says("n1", Some(generation), ServerState::SteppedDown { generation, stopped_at: Some(90) });
        NODES.into_iter().for_each(|node| story.holds(node, Some(generation), 100));
        (story, generation)
    }

    fn restart(&mut self, nodes: &[&str]) {
        for node in nodes {
            assert!(self.0.placement("db", Self::index(node)).evicted.is_some(), "{node}");
            let ended = Report::Ended { exit: Some(Exit::Code(0)) };
            self.0.ok(self.0.instance_report("db", Self::index(node), ended));
            self.start(node);
        }
    }

    fn converted() -> (Self, Generation) {
        let (mut story, generation) = Self::converting();
        story.finds("n1", UpgradeResult::Converted { system: NEW_SYSTEM, copy: NEW_COPY });
        story.decide();
        story.restart(&NODES);
        (story, generation)
    }

    fn holds_converted(&mut self, generation: Generation) {
        self.holds("n1", Some(generation), 500);
        self.amends("n1", |report| {
            report.data = Some(DataMark { system: NEW_SYSTEM, generation });
            report.copy = Some(NEW_COPY);
        });
    }

    /// The new version has a primary, and no standby yet.
    fn promoted() -> Self {
        let (mut story, old) = Self::converted();
        story.holds_converted(old);
        story.decide();
        story.leads(&[], 0);
        story
    }

    fn assert_back_on_15(&self) {
        let database = self.database();
        assert_eq!(
            (self.stage(), database.postgresql().unwrap().version, database.roles.system),
            (UpgradeStage::Abandoned, 15, Some(SYSTEM))
        );
    }
}

#[test]
fn the_old_version_serves_until_every_host_is_checked() {
    let mut story = Story::checking();
    let ordered = story.database().orders(id("n2"), story.instance("n2")).spec;
    assert!(matches!(ordered, crate::ledger::ServerSpec::Postgresql(spec) if spec.version == 15));
    assert!(!story.database().workload.is_outdated(story.0.placement("db", 0)));
    story.finds("n1", UpgradeResult::Checked);
    assert_eq!(story.steps(), []);
    story.finds("n3", UpgradeResult::Failed("no postgis".to_owned()));
    story.decide();
    story.assert_back_on_15();
    assert!(matches!(story.duty("n1"), Duty::Lead(_)));
    assert!(story.database().workload.rolled_back.as_ref().unwrap().reason.contains("on n3: no postgis"));
}

#[test]
fn no_server_is_promoted_during_the_conversion_unless_its_host_is_lost() {
    let (mut story, _) = Story::converting();
    assert_eq!(story.refuses("n2"), "DATA_ELSEWHERE");
    story.loses("n1");
    story.decide();
    story.assert_back_on_15();
    story.decide_within(Duration::MAX);
    assert_eq!(story.primary().as_deref(), Some("n2"));
}

#[test]
fn only_the_converted_data_begins_the_new_version() {
    let (mut story, old) = Story::converted();
    story.holds("n2", Some(old), 100);
    assert_eq!(story.refuses("n2"), "DATA_ELSEWHERE");
    story.holds_converted(old);
    story.decide();
    assert!(matches!(story.duty("n1"), Duty::Lead(lead) if !lead.may_create));
    assert_eq!(story.database().version(), Some(18));
}

#[test]
fn commits_of_the_new_version_wait_for_its_first_standby_but_not_for_ever() {
    let waits = |story: &Story| story.database().orders(id("n1"), story.instance("n1")).spec.roles().strict;
    let (mut copied, mut slow) = (Story::promoted(), Story::promoted());
    assert!(waits(&copied));
    copied.leads(&["n2"], 0);
    copied.decide();
    assert!(!waits(&copied) && copied.database().roles.confirming.node() == Some(id("n2")));
    slow.decide_within(Duration::from_secs(24));
    assert!(waits(&slow));
    slow.decide_within(Duration::from_secs(25));
    assert!(!waits(&slow));
}

#[test]
fn the_old_version_returns_by_itself_only_before_the_first_confirmed_commit() {
    let (mut early, old) = Story::converted();
    let (mut waiting, mut late) = (Story::promoted(), Story::promoted());
    late.decide_within(Duration::MAX);
    for story in [&mut early, &mut waiting, &mut late] {
        story.loses("n1");
        story.decide_within(Duration::MAX);
    }
    assert_eq!(late.stage(), UpgradeStage::Converted);
    assert_eq!(late.0.refused(applied(version(15))), "INVALID");
    assert_eq!(late.0.refused(change(RoleChange::UpgradeFinished)), "NOT_WANTED");
    late.0.ok(change(RoleChange::UpgradeUndoOrdered));
    late.decide();
    for mut story in [early, waiting, late] {
        story.assert_back_on_15();
        story.restart(&["n2", "n3"]);
        story.holds("n3", Some(old), 100);
        story.decide_within(Duration::MAX);
        assert_eq!(story.primary().as_deref(), Some("n3"));
        assert!(story.database().generation() > old);
    }
}

#[test]
fn an_upgrade_that_could_not_be_undone_is_refused() {
    let mut story = Story::whole(|_| ());
    let with_port = WorkloadSpec { ports: [(DATABASE_PORT.to_owned(), 5433)].into(), ..version(18) };
    let with_image = spec(|spec| (spec.version, spec.image) = (18, Some("postgres:18".to_owned())));
    let with_setting =
        spec(|spec| (spec.version, spec.settings) = (18, [("jit".to_owned(), "off".to_owned())].into()));
    for spec in
        [version(14), with_setting, with_port, with_image, spec(|spec| spec.path = "/srv/other".to_owned())]
    {
        assert_eq!(story.0.refused(applied(spec)), "INVALID");
    }
    story.loses("n3");
    assert_eq!(story.0.refused(applied(version(18))), "INVALID");
}

#[test]
fn a_rollback_waits_for_the_end_of_a_restore() {
    let mut story = Story::promoted();
    let restore = DatabaseRestore {
        order: 1,
        node: id("n1"),
        snapshot: None,
        download: None,
        point: None,
        ordered_at: None,
        has_caught_up: false,
    };
    story.0.ledger.workloads.get_mut("db").unwrap().roles.as_mut().unwrap().restore = Some(restore);
    assert_eq!(story.0.refused(change(RoleChange::UpgradeUndoOrdered)), "NOT_WANTED");
    story.0.ok(change(RoleChange::RestoreCancelled));
    story.0.ok(change(RoleChange::UpgradeUndoOrdered));
}
