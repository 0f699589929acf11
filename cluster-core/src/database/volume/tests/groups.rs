//! Tests that workloads with volumes stay on one host.

use super::*;
use crate::{
    group::Group,
    ledger::{ComposeSpec, PinnedImage},
    protection::{State, Survey},
    text::catalogue::relations,
};
use std::collections::BTreeSet;

fn member(name: &str, with: Option<&str>, copies: u32) -> WorkloadSpec {
    let volume = VolumeSpec::new(&format!("/srv/{name}"), copies);
    let mut spec = WorkloadSpec { storage: Storage::of_volume(volume), ..singleton(name) };
    spec.placement.with = with.map(str::to_owned);
    spec
}

fn project(name: &str, as_compose: bool, networks: &[&str]) -> WorkloadSpec {
    let image = PinnedImage { name: "app".to_owned(), ..PinnedImage::default() };
    let networks: Vec<String> = networks.iter().map(|network| (*network).to_owned()).collect();
    let project = ComposeSpec {
        images: [("app".to_owned(), image)].into(),
        networks: if as_compose { networks.clone() } else { Vec::new() },
        external_networks: networks,
        as_compose,
        ..ComposeSpec::default()
    };
    WorkloadSpec {
        driver: Driver::Compose(Box::new(project)),
        exec: Default::default(),
        ..member(name, None, 3)
    }
}

fn move_of(name: &str, to: Option<NodeId>) -> Body {
    Body::WorkloadMoved { name: name.to_owned(), index: None, to }
}

impl Story {
    /// `web` and `cache` follow the service, which runs on n2. n3 confirms.
    fn group() -> Self {
        let mut story = Self::replicated();
        story.order(applied(member("web", Some(SERVICE), 3)));
        story.order(applied(member("cache", Some(SERVICE), 3)));
        story.assert_together_on(N2);
        story
    }

    fn copies_of(&self, name: &str) -> Database<'_> {
        Volume::of_service(&self.play.ledger, name).unwrap().copies
    }

    fn starts_of(&self, name: &str) -> Option<Generation> {
        Some(self.play.ledger.slot(name, 0)?.placement.as_ref()?.generation)
    }

    fn protection_of(&self, name: &str) -> State {
        Survey::new(&self.play.ledger, BTreeSet::new()).protection(&self.play.ledger.workloads[name]).state
    }

    fn wait(&mut self) {
        (0..4).for_each(|_| self.settle());
    }

    #[track_caller]
    fn assert_together_on(&self, node: NodeId) {
        let group = Group::of(&self.play.ledger, SERVICE).unwrap();
        for name in group.names {
            assert_eq!(self.play.node_of(name, 0), Some(node), "{name}: {:#?}", self.play.trace);
            let confirming = self.copies_of(name).roles.confirming;
            assert_eq!(confirming, self.volume().copies.roles.confirming, "{name}");
        }
    }
}

#[test]
fn a_group_fails_over_as_one() {
    let mut story = Story::group();
    assert_eq!(story.protection_of("web"), State::Protected);
    story.play.lose(&["n2"]);
    story.wait();
    story.assert_together_on(N3);
}

#[test]
fn a_move_of_any_member_and_a_drain_move_all() {
    let mut story = Story::group();
    story.order(move_of("web", Some(N1)));
    story.assert_together_on(N1);
    story.order(move_of(SERVICE, Some(N3)));
    story.assert_together_on(N3);
    story.order(move_of("cache", None));
    let host = story.service_node().unwrap();
    assert_ne!(host, N3);
    story.assert_together_on(host);
    story.order(Body::NodeDraining { node: host });
    story.wait();
    assert_ne!(story.service_node(), Some(host));
    story.assert_together_on(story.service_node().unwrap());
}

#[test]
fn a_follower_that_is_promoted_elsewhere_starts_only_after_its_switch() {
    let mut story = Story::group();
    story.host_for("web", N3).stuck = Some(Stuck::CatchingUp);
    story.wait();
    assert_eq!(story.copies_of("web").roles.confirming, Confirming::Standby(N1));
    assert_eq!([SERVICE, "web"].map(|name| story.protection_of(name)), [State::AtRisk; 2]);
    assert!(story.refusal(move_of(SERVICE, Some(N3))).has(relations::NO_TARGET_FOR_GROUP));

    story.play.lose(&["n2"]);
    story.wait();
    assert!(Volume::of_service(&story.play.ledger, "web").unwrap().has_primary_on(N1));
    let hosts = [SERVICE, "web", "cache"].map(|name| story.play.node_of(name, 0));
    assert_eq!(hosts, [Some(N3), None, Some(N3)]);
    story.host_for("web", N3).stuck = None;
    story.wait();
    assert_eq!(story.play.node_of("web", 0), Some(N3));
}

#[test]
fn a_failing_follower_moves_nothing() {
    let mut story = Story::group();
    let before = [SERVICE, "cache"].map(|name| story.starts_of(name));
    for _ in 0..3 {
        story.play.report("web", 0, Report::GaveUp { exit: Exit::Code(1), detail: Text::default() });
        story.wait();
        assert_eq!(story.play.node_of("web", 0), Some(N2));
    }
    assert_eq!([SERVICE, "cache"].map(|name| story.starts_of(name)), before);
}

#[test]
fn a_stopped_leader_holds_no_follower_back() {
    let mut story = Story::group();
    story.order(Body::WorkloadStopped { name: SERVICE.to_owned() });
    assert_eq!(story.protection_of("web"), State::Protected);
    story.order(move_of("web", Some(N1)));
    assert_eq!(["web", "cache"].map(|name| story.play.node_of(name, 0)), [Some(N1); 2]);
}

#[test]
fn a_running_service_joins_a_group_only_once_its_copy_is_there() {
    let mut story = Story::of(Play::new(&[""; 5]));
    let limited = |name, with, hosts: &str| {
        let mut spec = member(name, with, 2);
        hosts.clone_into(&mut spec.placement.require);
        applied(spec)
    };
    story.order(limited(SERVICE, None, "name in ['n1', 'n2']"));
    story.order(limited("web", None, "name in ['n4', 'n5']"));
    let (host, before) = (story.service_node().unwrap(), story.starts_of("web"));
    story.order(limited("web", None, ""));
    story.host_for("web", host).stuck = Some(Stuck::CatchingUp);
    story.order(limited("web", Some(SERVICE), ""));
    story.wait();
    assert_eq!(story.starts_of("web"), before);
    story.host_for("web", host).stuck = None;
    story.wait();
    story.assert_together_on(host);
    assert_eq!(BTreeSet::from_iter(story.copies_of("web").nodes()), [N1, N2].into());
}

#[test]
fn a_member_waits_for_the_volumes_that_it_names() {
    let mut story = Story::group();
    let after_web = WorkloadSpec { after: vec!["web".to_owned()], ..member("cache", Some(SERVICE), 3) };
    story.order(applied(after_web));
    story.host_for("web", N3).stuck = Some(Stuck::Mounting);
    story.play.lose(&["n2"]);
    story.wait();
    assert_eq!([SERVICE, "cache"].map(|name| story.play.node_of(name, 0)), [Some(N3), None]);
    story.host_for("web", N3).stuck = None;
    story.wait();
    story.assert_together_on(N3);
}

#[test]
fn a_leader_without_data_goes_where_the_data_of_its_followers_is() {
    let mut story = Story::of(Play::new(&[""; 5]));
    let specs = vec![singleton("front"), member(SERVICE, Some("front"), 3)];
    story.order(Body::WorkloadsApplied { specs, if_version: None });
    story.wait();
    assert_eq!(story.service_node(), story.play.node_of("front", 0));
    let next = story.volume().copies.roles.confirming.node().unwrap();
    story.play.lose(&[&story.play.where_is("front", 0)]);
    story.wait();
    assert_eq!([SERVICE, "front"].map(|name| story.play.node_of(name, 0)), [Some(next); 2]);
}

#[test]
fn projects_that_share_a_network_form_a_group_whoever_is_deleted() {
    let mut story = Story::new();
    let members = |story: &Story, name: &str| story.play.ledger.groups.members_with(name).join(" ");
    story.order(applied(project("wiki", true, &["front"])));
    story.order(applied(project("mail", true, &["back"])));
    assert_eq!(members(&story, "wiki"), "");
    story.order(applied(project("shop", true, &["front"])));
    assert_eq!(members(&story, "shop"), "wiki shop");
    story.order(applied(project("proxy", true, &["back", "front"])));
    assert_eq!(members(&story, "mail"), "wiki mail proxy shop");
    story.order(Body::WorkloadDeleted { name: "wiki".to_owned() });
    assert_eq!(members(&story, "shop"), "mail proxy shop");
    story.order(applied(project("proxy", true, &["front"])));
    assert_eq!((members(&story, "mail").as_str(), members(&story, "shop").as_str()), ("", "shop proxy"));
}

#[test]
fn a_project_of_release_0_3_follows_no_other() {
    let mut story = Story::new();
    story.order(applied(project("new", true, &["front"])));
    story.order(applied(project("old", false, &["front"])));
    story.order(applied(project("other", false, &["front"])));
    assert_eq!(story.play.ledger.groups.members_with("new"), ["old", "new"]);
}

#[test]
fn level_4_refuses_a_follower_with_a_volume() {
    let mut story = Story::of_level_4().with_volume();
    story.refusal(applied(member("web", Some(SERVICE), 3)));
}

fn borrower(name: &str, lender: &str) -> WorkloadSpec {
    let mut spec = project(name, true, &[]);
    if let Driver::Compose(project) = &mut spec.driver {
        project.lenders.push(lender.to_owned());
    }
    spec
}

#[test]
fn a_project_runs_only_where_the_volume_of_its_lender_is_mounted() {
    let mut story = Story::group();
    story.order(applied(borrower("proxy", "web")));
    story.assert_together_on(N2);
    let held =
        crate::host::Provision::of(&story.play.ledger, &story.play.ledger.workloads["proxy"]).used_volumes;
    assert_eq!(held, [("web".to_owned(), "/srv/web".to_owned())].into());

    story.host_for("web", N3).stuck = Some(Stuck::CatchingUp);
    story.wait();
    story.play.lose(&["n2"]);
    story.wait();
    assert_eq!(["cache", "proxy"].map(|name| story.play.node_of(name, 0)), [Some(N3), None]);
    story.host_for("web", N3).stuck = None;
    story.wait();
    assert_eq!(story.play.node_of("proxy", 0), Some(N3));
}

#[test]
fn a_lender_keeps_its_volume_while_a_borrower_runs() {
    let mut story = Story::group();
    assert!(story.refusal(applied(borrower("proxy", "nothing"))).has(relations::CANNOT_BORROW));
    story.order(applied(borrower("proxy", "web")));
    let delete = || Body::WorkloadDeleted { name: "web".to_owned() };
    assert!(story.refusal(delete()).has(relations::HAS_BORROWER));
    assert!(story.refusal(applied(singleton("web"))).has(relations::HAS_BORROWER));
    story.order(Body::WorkloadStopped { name: "proxy".to_owned() });
    story.order(delete());
}

#[test]
fn a_follower_is_stopped_for_the_last_pass_of_its_partner() {
    let mut story = Story::replicated();
    let mut timer = singleton("timer");
    timer.placement.with = Some(SERVICE.to_owned());
    story.order(applied(timer));
    let uses =
        |story: &Story| story.play.ledger.slot("timer", 0).unwrap().placement.clone().unwrap().used_volumes;
    assert_eq!(uses(&story), [SERVICE.to_owned()].into());

    let mut spec = story.play.ledger.workloads[SERVICE].spec.clone();
    spec.storage.volume_mut().unwrap().also.push("/etc/app".to_owned());
    for changed in [spec, singleton(SERVICE)] {
        let before = story.starts_of("timer");
        story.order(applied(changed));
        story.wait();
        assert!(story.starts_of("timer") > before, "{:#?}", story.play.trace);
    }
    assert!(uses(&story).is_empty());
}

#[test]
fn an_older_project_that_joins_a_group_follows_it() {
    let mut story = Story::replicated();
    for (name, network) in [("old", "own"), ("proxy", "front"), ("site", "front")] {
        story.order(applied(project(name, true, &[network])));
    }
    story.order(applied(project("old", true, &["own", "front"])));
    assert_eq!(Group::of(&story.play.ledger, "old").unwrap().names, ["proxy", "old", "site"]);
}

#[test]
fn a_member_that_is_tied_to_its_directory_keeps_its_group_on_that_host() {
    let mut story = Story::group();
    story.order(applied(WorkloadSpec { storage: Storage::default(), ..member("cache", Some(SERVICE), 3) }));
    story.wait();
    assert!(story.refusal(move_of(SERVICE, None)).has(relations::NO_TARGET_FOR_GROUP));
    assert_eq!(story.protection_of(SERVICE), State::None);
}

#[test]
fn a_member_whose_directories_others_may_use_is_deleted_last() {
    let mut story = Story::group();
    let delete = |name: &str| Body::WorkloadDeleted { name: name.to_owned() };
    assert!(story.refusal(delete(SERVICE)).has(relations::HAS_FOLLOWERS));
    for name in ["web", "cache", SERVICE] {
        story.order(delete(name));
    }
}

#[test]
fn a_leader_that_fails_on_every_host_stays_on_the_last_one() {
    let mut story = Story::group();
    let (mut hosts, mut waits) = (Vec::new(), 0);
    for _ in 0..5 {
        // The pause before the next try grows.
        while story.service_node().is_none() {
            story.wait();
            waits += 1;
            assert!(waits < 200, "{:#?}", story.play.trace);
        }
        hosts.extend(story.service_node());
        story.play.report(SERVICE, 0, Report::GaveUp { exit: Exit::Code(1), detail: Text::default() });
    }
    assert_eq!(hosts, [N2, N3, N1, N1, N1], "{:#?}", story.play.trace);
}

#[test]
fn a_member_in_maintenance_keeps_its_group_in_place() {
    let mut story = Story::group();
    story.order(Body::MaintenanceBegun { workload: Some("web".to_owned()), for_ms: 36_000_000 });
    assert!(story.refusal(move_of("cache", None)).as_str().contains("maintenance"));
    story.order(Body::NodeDraining { node: N2 });
    story.wait();
    assert_eq!([SERVICE, "web", "cache"].map(|name| story.play.node_of(name, 0)), [Some(N2); 3]);
    story.order(Body::MaintenanceEnded { workload: Some("web".to_owned()), expired: None });
    story.wait();
    assert_ne!(story.service_node(), Some(N2));
    story.assert_together_on(story.service_node().unwrap());
}

#[test]
fn a_lender_keeps_the_mount_that_it_has_lent() {
    let mounting = |mut spec: WorkloadSpec, place: &str| {
        if let Driver::Compose(project) = &mut spec.driver {
            project.directories.insert("files".to_owned(), place.to_owned());
        }
        applied(spec)
    };
    let mut story = Story::replicated();
    story.order(mounting(project("site", true, &[]), "volumes/files"));
    story.order(mounting(borrower("proxy", "site"), "/srv/site/volumes/files/public"));
    assert!(story.refusal(applied(project("site", true, &[]))).has(relations::LOAN_DROPPED));
    story.order(mounting(project("site", true, &["front"]), "volumes/files"));
}

#[test]
fn a_lender_is_not_restored_under_its_borrower() {
    let mut story = Story::replicated();
    story.order(applied(project("site", true, &[])));
    let restore = || Body::RestoreOrdered { name: "site".to_owned(), index: 0, snapshot: None };
    assert!(!story.refusal(restore()).has(relations::RESTORE_WITH_BORROWER));
    story.order(applied(borrower("proxy", "site")));
    assert!(story.refusal(restore()).has(relations::RESTORE_WITH_BORROWER));
}

#[test]
fn loans_form_no_cycle() {
    let mut story = Story::replicated();
    for spec in [project("site", true, &[]), borrower("proxy", "site"), borrower("cache", "proxy")] {
        story.order(applied(spec));
    }
    assert!(story.refusal(applied(borrower("site", "cache"))).has(relations::MUTUAL_LOAN));
}
