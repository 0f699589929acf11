//! Scripts of Compose projects, whose updates are reloads.

use super::{super::harness::Play, data::with_data};
use crate::ledger::{
    Body, ComposeSpec, Driver, Examination, FileSource, FileSpec, Kind, PinnedImage, Placement, READY_CHECK,
    Reload, Reply, Report, ServiceProblem, ServiceRole, ServiceState, ServiceStatus, Storage, WorkloadSpec,
};
use core::net::SocketAddr;

pub(super) fn project(content: &str, ports: &[(&str, u16)]) -> WorkloadSpec {
    let images = [("web".to_owned(), PinnedImage { name: "web".to_owned(), ..PinnedImage::default() })];
    WorkloadSpec {
        driver: Driver::Compose(Box::new(ComposeSpec { images: images.into(), ..ComposeSpec::default() })),
        exec: Default::default(),
        files: [("/run/project".to_owned(), FileSpec::new(FileSource::Content(content.as_bytes().into())))]
            .into(),
        ports: ports.iter().map(|(name, port)| ((*name).to_owned(), *port)).collect(),
        ..with_data()
    }
}

fn running() -> Play {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![project("one", &[("web-80", 80)])]);
    play.run(10_000);
    play
}

pub(super) fn placement(play: &Play) -> &Placement {
    play.ledger.workloads["db"].slots[&0].placement.as_ref().unwrap()
}

pub(super) fn reload_order(play: &mut Play) -> Option<u64> {
    play.run(3_000);
    if let Some(Reload::Ordered { order, .. }) = placement(play).reload { Some(order) } else { None }
}

#[test]
fn an_update_with_other_fixed_ports_keeps_the_instance() {
    let mut play = running();
    play.apply(vec![project("two", &[("web-443", 443)])]);
    let order = reload_order(&mut play).unwrap();
    play.report("db", 0, Report::Reloaded { order, result: Ok(0) });
    play.run(10_000);
    assert_eq!(Vec::from_iter(placement(&play).ports.values()), [&443]);
    assert_eq!((play.count("placed"), play.ledger.workloads["db"].update), (1, None));
}

#[test]
fn a_failed_update_is_rolled_back_without_a_restart() {
    let mut play = running();
    play.apply(vec![project("two", &[("web-443", 443)])]);
    let order = reload_order(&mut play).unwrap();
    play.report("db", 0, Report::Reloaded { order, result: Err("service web exited".into()) });
    assert_eq!(reload_order(&mut play), None);
    assert_eq!(play.ledger.workloads["db"].spec, project("one", &[("web-80", 80)]));
    assert_eq!((Vec::from_iter(placement(&play).ports.values()), play.count("placed")), (vec![&80], 1));
}

#[test]
fn a_port_that_must_be_assigned_is_no_reload() {
    let mut play = running();
    play.apply(vec![project("two", &[("web-to-80", 0)])]);
    assert_eq!(reload_order(&mut play), None);
}

#[test]
fn each_restart_of_a_service_is_one_event() {
    let mut play = running();
    for (state, restarts) in
        [(ServiceState::Running, 0), (ServiceState::Restarting, 1), (ServiceState::Running, 1)]
    {
        let last_failure = (restarts > 0).then(|| "service web exited".into());
        let services = vec![ServiceStatus {
            name: "web".to_owned(),
            number: 1,
            state,
            restarts,
            last_failure,
            role: Default::default(),
            problem: None,
        }];
        play.report("db", 0, Report::Services { services: services.clone() });
        assert_eq!(placement(&play).services, services);
    }
    let events = play.ledger.events.iter().filter(|event| event.summary.ends_with("service web exited"));
    assert_eq!(events.count(), 1);
}

#[test]
fn a_project_is_a_singleton_with_data_and_services() {
    let valid = project("one", &[]);
    for spec in [
        WorkloadSpec { kind: Kind::Replicas, replicas: 2, ..valid.clone() },
        WorkloadSpec { storage: Storage::None, ..valid.clone() },
        WorkloadSpec { driver: Driver::Compose(Box::default()), ..valid },
    ] {
        let reply = Play::new(&[""; 3])
            .commit(Body::WorkloadsApplied { specs: vec![spec.clone()], if_version: None });
        assert!(matches!(reply, Reply::Rejected(_)), "{spec:?}");
    }
}

fn as_compose(content: &str, change: impl FnOnce(&mut ComposeSpec)) -> WorkloadSpec {
    let mut spec = project(content, &[("web-80", 80)]);
    if let Driver::Compose(project) = &mut spec.driver {
        project.as_compose = true;
        change(project);
    }
    spec
}

fn running_as_compose() -> Play {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![as_compose("one", |_| {})]);
    play.run(10_000);
    report_readiness(&mut play, true);
    play.run(10_000);
    play
}

fn report_readiness(play: &mut Play, passing: bool) {
    let (check, output) = (READY_CHECK.to_owned(), "waits for service web".into());
    play.report("db", 0, Report::Checked { check, passing, output, starting: !passing, passed_ms_ago: None });
}

fn service(name: &str, role: ServiceRole, state: ServiceState) -> ServiceStatus {
    ServiceStatus {
        name: name.to_owned(),
        number: 1,
        state,
        restarts: 0,
        last_failure: None,
        role,
        problem: None,
    }
}

#[test]
fn a_failing_side_service_is_one_alert_and_no_outage() {
    let mut play = running_as_compose();
    let web = service("web", ServiceRole::Entry, ServiceState::Running);
    for restarts in 3..40 {
        let uploader = ServiceStatus {
            restarts,
            last_failure: Some("service uploader exited".into()),
            problem: Some(ServiceProblem::CrashLoop),
            ..service("uploader", ServiceRole::Side, ServiceState::Restarting)
        };
        play.report("db", 0, Report::Services { services: vec![web.clone(), uploader] });
        play.run(5_000);
    }
    assert_eq!(
        (play.count("alert ServiceFailing"), play.count("alert WorkloadDown")),
        (1, 0),
        "{:#?}",
        play.trace
    );
    let events = play.ledger.events.iter().filter(|event| event.summary.contains("restarts a service"));
    assert_eq!((events.count(), play.count("placed")), (1, 1));
    play.report("db", 0, Report::Services { services: vec![web] });
    play.run(5_000);
    assert!(
        play.ledger.alerts.values().all(|alert| alert.name != "ServiceFailing" || alert.ends_at.is_some())
    );
}

#[test]
fn a_slow_update_is_reported_and_can_be_replaced_but_is_not_rolled_back() {
    let mut play = running_as_compose();
    play.apply(vec![as_compose("two", |_| {})]);
    let order = reload_order(&mut play).unwrap();
    let services = vec![service("web", ServiceRole::Entry, ServiceState::Starting)];
    play.report("db", 0, Report::Services { services });
    report_readiness(&mut play, false);
    play.report("db", 0, Report::Reloaded { order, result: Ok(0) });
    play.run(400_000);
    let workload = &play.ledger.workloads["db"];
    assert!(workload.update.is_some() && workload.spec == as_compose("two", |_| {}));
    assert_eq!(play.count("alert WorkloadDown"), 1, "{:#?}", play.trace);

    play.apply(vec![as_compose("three", |_| {})]);
    assert!(reload_order(&mut play).is_some(), "the unchanged services keep running");
}

#[test]
fn projects_share_a_host_if_their_addresses_for_a_port_differ() {
    for (first, second, is_shared) in [
        (Some("10.0.0.100:80"), Some("10.0.0.101:80"), true),
        (Some("127.0.0.1:80"), Some("127.0.0.1:80"), false),
        (Some("10.0.0.100:80"), None, false),
        (None, Some("10.0.0.101:80"), false),
    ] {
        let mut play = Play::new(&[""]);
        for (name, bound) in [("db", first), ("wiki", second)] {
            let bind = |project: &mut ComposeSpec| {
                project.bound_ports.extend(bound.map(|at| at.parse::<SocketAddr>().unwrap()))
            };
            let mut spec = WorkloadSpec { name: name.to_owned(), ..as_compose("one", bind) };
            spec.storage.snapshots_mut().unwrap().path = format!("/srv/{name}");
            play.apply(vec![spec]);
            play.run(10_000);
        }
        assert_eq!(
            play.count("placed"),
            1 + usize::from(is_shared),
            "{first:?}, {second:?}: {:#?}",
            play.trace
        );
    }
}

#[test]
fn a_project_starts_only_on_a_host_that_has_reported_its_local_image() {
    let mut play = Play::new(&[""; 3]);
    let id = "sha256:01".to_owned();
    play.apply(vec![as_compose("one", |project| {
        let image = project.images.get_mut("web").unwrap();
        image.id = Some(id.clone());
        image.origin = Some("elsewhere".to_owned());
    })]);
    play.run(20_000);
    assert_eq!(play.count("placed"), 0);
    for node in Vec::from_iter(play.ledger.nodes.keys().copied()) {
        let found = Examination { downloads: [id.clone()].into(), ..Examination::default() };
        play.commit(Body::HostExamined { node, found });
    }
    play.run(5_000);
    assert_eq!(play.count("placed"), 1);
}
