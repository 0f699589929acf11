//! Scripts of Compose projects, whose updates are reloads.

use super::{super::harness::Play, data::with_data};
use crate::ledger::{
    Body, ComposeSpec, Driver, FileSource, FileSpec, Kind, PinnedImage, Placement, Reload, Reply, Report,
    ServiceState, ServiceStatus, Storage, WorkloadSpec,
};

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
        let services =
            vec![ServiceStatus { name: "web".to_owned(), number: 1, state, restarts, last_failure }];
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
