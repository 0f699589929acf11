//! Long lists, and what stands beside their rows.

use super::{
    tests::{alert_of, alerts_of, failure_of, frame, overview_of, status_of, workload_of},
    *,
};
use holdfast_proto::v1;

fn english(path: &str) -> crate::Frame<'_> {
    frame(Language::English, path)
}

#[test]
fn pages_keep_the_rest_of_the_query_and_end_with_the_list() {
    let rows = |path| Page::new(&english(path), (1..=5).collect(), 2).rows;
    assert_eq!([rows("/x"), rows("/x?page=0"), rows("/x?page=x")], [[1, 2]; 3]);
    assert_eq!([rows("/x?q=a&page=2"), rows("/x?page=99")], [vec![3, 4], vec![5]]);
    let shown = vec![AttendedAlert { alert: alert_of("1"), ..AttendedAlert::default() }; 120];
    let page = alerts_of(&english("/alerts?page=2&q=a%20b"), &shown);
    for text in ["51 to 100 of 120", "/alerts?q=a%20b&amp;page=1\"", "/alerts?q=a%20b&amp;page=3\""] {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn every_silence_can_be_reached_and_found() {
    let silence = |id: u32| v1::Silence {
        id: id.to_string(),
        state: if id == 0 { v1::SilenceState::Active } else { v1::SilenceState::Ended }.into(),
        comment: format!("rack-{id}-moves"),
        ..v1::Silence::default()
    };
    let all: Vec<v1::Silence> = (0..250).rev().map(silence).collect();
    let page = |path, search| silences(&english(path), &all, search, &SilenceForm::default());
    assert!(page("/silences", "").contains("rack-0-moves"), "those in force come first");
    assert!(page("/silences?page=5", "").contains("rack-1-moves"));
    assert_eq!(page("/silences", "rack-7-").matches("<tr id=").count(), 1);
}

#[test]
fn the_worst_instances_and_checks_come_first() {
    let mut web = workload_of("web", 2);
    let running = v1::InstanceState::Running.into();
    let instance =
        |index| v1::Instance { index, state: running, keeps_failing: index == 299, ..Default::default() };
    web.instances = (0..300).map(instance).collect();
    (web.desired, web.running) = (300, 300);
    let check = |index| {
        let state = if index == 298 { v1::CheckState::Failing } else { v1::CheckState::Passing };
        v1::Check { index, state: state.into(), ..v1::Check::default() }
    };
    web.checks = (0..300).map(check).collect();
    let shown = |search| {
        let (failures, output) = (&[failure_of(1, "workload", "web")], Ok(""));
        let shown = WorkloadPage {
            workload: &web,
            standings: &Standings::default(),
            failures,
            failure_count: 30,
            search,
            nodes: &[],
            index: 0,
            output,
        };
        workload(&english("/workloads/web"), &shown)
    };
    let page = shown("");
    for text in [
        "299 of 300 instances run",
        "instance-299",
        "chip bad\">keeps failing",
        "<td>298</td>",
        "?page=2#instances",
        "?checks_page=2#checks",
        "/failures?workload=web\">All 30",
    ] {
        assert!(page.contains(text), "{text}: {page}");
    }
    assert_eq!(shown("250").matches("<tr id=\"instance-").count(), 1);
}

#[test]
fn availability_has_next_pages() {
    let subject = |n: u32| v1::Availability {
        subject: Some(v1::Subject { kind: "workload".into(), name: format!("w{n}") }),
        uptime_ratio: 0.5,
        observed_ms: 120_000,
        ..v1::Availability::default()
    };
    let period = Period { by: "workload", days: 30, target: "", search: "" };
    let all: Vec<_> = (0..250).map(subject).collect();
    let page = availability(&english("/availability?page=2"), period, &all, |_| [].into());
    assert!(page.contains("w249") && page.contains("All are within their error budgets."), "{page}");
}

#[test]
fn only_web_addresses_of_runbooks_are_links() {
    for (runbook, is_link) in
        [("https://wiki/a?b=c", true), ("javascript://%0Aalert(1)", false), ("ask Anna", false)]
    {
        let shown =
            [AttendedAlert { alert: alert_of("1"), runbook: Some(runbook.into()), ..Default::default() }];
        let (frame, failed) = (english("/"), failure_of(1, "node", "n2"));
        for page in [
            alerts_of(&frame, &shown),
            overview_of(&frame, &status_of(Vec::new(), Vec::new()), &[], &shown),
            failure(&frame, &failed, &shown, None),
            link(&frame, LinkPage::Failure { failure: &failed, alerts: &shown, written: false }),
        ] {
            assert!(page.contains("Runbook"), "{page}");
            assert_eq!(page.contains(&format!("href=\"{runbook}\"")), is_link, "{page}");
        }
    }
}

#[test]
fn descriptions_with_bullets_get_no_second_ones() {
    for (description, bullets) in [("Look at:\n- a\n- b", 0), ("1. a\n2. b", 0), ("-5 degrees\n\n1.5 s", 2)] {
        let alert = v1::Alert { description: description.into(), ..alert_of("1") };
        let page = alerts_of(&english("/alerts"), &[AttendedAlert { alert, ..AttendedAlert::default() }]);
        assert_eq!(page.split("<article").nth(1).unwrap().matches("<li>").count(), bullets, "{page}");
    }
}

#[test]
fn a_crash_loop_takes_few_rows_of_its_story_and_of_the_events() {
    let at = |seconds: i64| Some(prost_types::Timestamp { seconds, nanos: 0 });
    let step = |second| v1::Step {
        action: v1::StepAction::Restart.into(),
        to: Some("n1".into()),
        outcome: Some("superseded".into()),
        started_at: at(second),
        ..v1::Step::default()
    };
    let looping = v1::Failure { steps: (0..14).map(step).collect(), ..failure_of(1, "workload", "db") };
    let page = failure(&english("/failures/1"), &looping, &[], None);
    assert!(page.matches("Restart on n1").count() == 3 && page.contains("failed: 11 within 10 s"), "{page}");

    let event = |second| v1::Event {
        time: at(second),
        summary: format!("db on n1: 00:00:{second:02} no licence"),
        ..v1::Event::default()
    };
    let all: Vec<v1::Event> = (0..14).rev().map(event).collect();
    let page = |is_audit| events(&english("/events"), &all, is_audit, "", false);
    assert_eq!([false, true].map(|is_audit| page(is_audit).matches("no licence").count()), [1, 14]);
    assert!(page(false).contains("14 times since <time"), "{}", page(false));
}
