//! Scripts of changed files.

use super::super::harness::{Play, replicas};
use crate::{
    ledger::{
        AgentState, Body, FileAccess, FileSource, FileSpec, Reload, ReloadSpec, Reply, Report, StopSignal,
        WorkloadSpec,
    },
    text::{Text, catalogue::files},
};

pub(super) fn reloading(source: FileSource) -> WorkloadSpec {
    WorkloadSpec {
        files: [("/etc/web.conf".to_owned(), FileSpec::new(source))].into(),
        reload: Some(Box::new(ReloadSpec { signal: Some(StopSignal::Hup), ..ReloadSpec::default() })),
        ..replicas("web", 3)
    }
}

fn web(content: &str) -> WorkloadSpec {
    reloading(FileSource::Content(content.as_bytes().into()))
}

fn running() -> Play {
    let mut play = Play::new(&[""; 3]);
    play.apply(vec![web("one")]);
    play.run(10_000);
    play
}

/// Answers the one reload that is ordered by now, and returns its index.
pub(super) fn finish(play: &mut Play, result: Result<u64, Text>) -> Option<u32> {
    play.run(3_000);
    let slots = play.ledger.workloads["web"].slots.iter();
    let ordered = slots.filter_map(|(index, slot)| match slot.placement.as_ref()?.reload {
        Some(Reload::Ordered { order, .. }) => Some((*index, order)),
        _ => None,
    });
    let ordered: Vec<(u32, u64)> = ordered.collect();
    assert!(ordered.len() <= 1, "{ordered:?}");
    let (index, order) = *ordered.first()?;
    play.report("web", index, Report::Reloaded { order, result });
    Some(index)
}

#[test]
fn instances_reload_one_at_a_time_also_under_a_new_leader() {
    let mut play = running();
    play.apply(vec![web("two")]);
    for expected in [Some(0), Some(1), Some(2), None] {
        play.run(500);
        play.new_leader();
        assert_eq!(finish(&mut play, Ok(0)), expected);
    }
    assert_eq!((play.count("placed"), play.ledger.workloads["web"].update), (3, None));
}

#[test]
fn a_failed_reload_rolls_back_only_the_instances_that_had_the_change() {
    let mut play = running();
    play.apply(vec![web("two")]);
    assert_eq!(finish(&mut play, Ok(0)), Some(0));
    assert_eq!(finish(&mut play, Err("line 3".into())), Some(1));
    assert_eq!([finish(&mut play, Ok(0)), finish(&mut play, Ok(0))], [Some(0), None]);
    let workload = &play.ledger.workloads["web"];
    assert!(workload.rolled_back.as_ref().unwrap().reason.ends_with("line 3"));
    assert_eq!((&workload.spec, play.count("placed")), (&web("one"), 3));
}

#[test]
fn an_instance_that_reloads_during_a_rollback_gets_the_old_files_again() {
    let mut play = running();
    play.apply(vec![web("two")]);
    play.run(500);
    play.commit(Body::WorkloadRolledBack { name: "web".into(), to: None, failed: None });
    assert_eq!([(); 3].map(|()| finish(&mut play, Ok(0))), [Some(0), Some(0), None]);
}

#[test]
fn a_failed_order_reaches_no_further_instance_until_it_is_repeated() {
    let mut play = running();
    for _ in 0..2 {
        play.commit(Body::WorkloadReloaded { name: "web".into() });
        assert_eq!([(); 2].map(|()| finish(&mut play, Err("no".into()))), [Some(0), None]);
    }
}

#[test]
fn without_reload_a_changed_file_restarts_and_two_workloads_cannot_fight_over_it() {
    let mut play = running();
    play.apply(vec![WorkloadSpec { reload: None, ..web("two") }]);
    play.run(60_000);
    assert_eq!(play.count("placed web"), 6);
    let specs = vec![WorkloadSpec { name: "other".into(), ..web("three") }];
    let reply = play.commit(Body::WorkloadsApplied { specs, if_version: None });
    assert!(matches!(reply, Reply::Rejected(why) if why.message.has(files::CONFLICT)));
}

#[test]
fn a_reload_that_needs_a_restart_replaces_the_instance_once() {
    let mut play = running();
    play.apply(vec![web("two")]);
    play.run(3_000);
    let first = play.ledger.workloads["web"].placed().next().unwrap();
    let Some(Reload::Ordered { order, .. }) = first.reload else { panic!("{first:?}") };
    for _ in 0..2 {
        play.report("web", 0, Report::ReloadNeedsRestart { order, path: "/etc/web.conf".into() });
        play.run(10_000);
        assert_eq!(play.count("placed"), 4);
    }
    assert_eq!(finish(&mut play, Ok(0)), Some(1));
}

#[test]
fn the_first_replaced_file_decides_the_owner_and_mode() {
    let mut play = running();
    let access = |mode| Some(FileAccess { owner: "web".into(), group: "web".into(), mode });
    for reported in [None, access(0o4755), access(0o640), access(0o644), None] {
        let inherited =
            ["/etc/web.conf", "/etc/other"].map(|path| (path.to_owned(), reported.clone())).into();
        play.report("web", 0, Report::FileAccess { inherited });
    }
    let recorded: Vec<_> = play.ledger.workloads["web"].file_access.values().cloned().collect();
    assert_eq!(recorded, [access(0o640)]);
}

#[test]
fn a_host_without_its_agent_reloads_later_and_holds_up_no_other() {
    let mut play = running();
    let host = play.where_is("web", 0);
    play.agent_is(&host, AgentState::Gone);
    play.commit(Body::WorkloadReloaded { name: "web".into() });
    assert_eq!([(); 3].map(|()| finish(&mut play, Ok(0))), [Some(1), Some(2), None]);
    play.agent_is(&host, AgentState::Up);
    assert_eq!(finish(&mut play, Ok(0)), Some(0));
}
