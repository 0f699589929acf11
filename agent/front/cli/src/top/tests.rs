//! What the screen shows, at several sizes, and what keys do.

use super::{
    draw::draw,
    feed::{Answer, Snapshot},
    screen::{Reaction, Screen},
    words::width,
};
use crate::text::RenderContext;
use holdfast_proto::v1::{
    AgentState, Alert, AlertStatus, Failure, FailureState, GetStatusResponse, Health, Instance,
    InstanceState, Node, NodeState, Scheduling, Severity, Subject, Workload, WorkloadKind,
};
use prost_types::Timestamp;
use ratatui::{
    Terminal,
    backend::TestBackend,
    buffer::Cell,
    crossterm::event::{KeyCode, KeyEvent, KeyModifiers},
    style::Color,
};
use std::time::Duration;

const VIEW: RenderContext = RenderContext { now_ms: 1_000_000, color: false };

fn at(seconds_ago: i64) -> Option<Timestamp> {
    Some(Timestamp { seconds: VIEW.now_ms / 1_000 - seconds_ago, nanos: 0 })
}

fn node(name: &str, zone: &str, state: NodeState) -> Node {
    Node {
        name: name.into(),
        zone: zone.into(),
        state: state.into(),
        scheduling: Scheduling::Eligible.into(),
        agent: AgentState::Up.into(),
        changed_at: at(720),
        ..Node::default()
    }
}

fn workload(name: &str, running: u32, desired: u32, on: &str) -> Workload {
    let instance = |index| Instance {
        index,
        node: Some(on.into()),
        state: if index < running { InstanceState::Running } else { InstanceState::Lost }.into(),
        ..Instance::default()
    };
    Workload {
        name: name.into(),
        kind: WorkloadKind::Replicas.into(),
        desired,
        running,
        healthy: running,
        instances: (0..desired).map(instance).collect(),
        ..Workload::default()
    }
}

fn cluster() -> Snapshot {
    let leader = Node { leader: true, voter: true, ..node("web-1", "east", NodeState::Alive) };
    let status = GetStatusResponse {
        cluster: "shop".into(),
        health: Health::Degraded.into(),
        reasons: vec!["web-2 is dead since 12 s: bring it back, or holdfast node remove web-2.".into()],
        leader: Some("web-1".into()),
        voters: 3,
        voters_online: 2,
        consistent: true,
        nodes: vec![
            leader,
            Node { changed_at: at(12), ..node("web-2", "west", NodeState::Dead) },
            node("数据库-1", "west", NodeState::Alive),
        ],
        workloads: vec![workload("checkout", 1, 1, "web-1"), workload("搜索服务", 1, 2, "数据库-1")],
        open_failures: 1,
        alerts_firing: 1,
        ..GetStatusResponse::default()
    };
    let failure = Failure {
        id: 117,
        subject: Some(Subject { kind: "node".into(), name: "web-2".into() }),
        state: FailureState::Open.into(),
        detected_at: at(12),
        ..Failure::default()
    };
    let alert = Alert {
        alert: "NodeDead".into(),
        severity: Severity::Critical.into(),
        status: AlertStatus::Firing.into(),
        starts_at: at(11),
        summary: "web-2: 搜索服务 moves".into(),
        ..Alert::default()
    };
    Snapshot { status, failures: Some(vec![failure]), alerts: Some(vec![alert]) }
}

fn large() -> Snapshot {
    let mut snapshot = cluster();
    let nodes = (0..1_000).map(|i| node(&format!("n{i:04}"), &format!("z{}", i % 3), NodeState::Alive));
    snapshot.status.nodes = nodes.collect();
    snapshot.status.nodes[777].state = NodeState::Dead.into();
    snapshot.status.workloads = (0..5_000).map(|i| workload(&format!("w{i:04}"), 2, 2, "n0001")).collect();
    snapshot.status.workloads[4_321].running = 0;
    snapshot
}

fn screen(snapshot: Snapshot) -> Screen {
    let mut screen = Screen::new(false);
    screen.show(Box::new(snapshot), VIEW);
    screen
}

fn drawn(screen: &mut Screen, columns: u16, lines: u16) -> Terminal<TestBackend> {
    let mut terminal = Terminal::new(TestBackend::new(columns, lines)).unwrap();
    terminal.draw(|frame| draw(frame, screen)).unwrap();
    terminal
}

/// The screen's lines, without spaces at their ends.
fn lines(screen: &mut Screen, columns: u16, lines: u16) -> Vec<String> {
    let terminal = drawn(screen, columns, lines);
    let rows = terminal.backend().buffer().content.chunks(columns.into());
    let line = |cells: &[Cell]| {
        // A wide character hides the next cell.
        let (mut text, mut hidden) = (String::new(), 0);
        for cell in cells {
            if hidden == 0 {
                text.push_str(cell.symbol());
            }
            hidden = hidden.max(width(cell.symbol())).saturating_sub(1);
        }
        text.trim_end().to_owned()
    };
    rows.map(line).collect()
}

fn press(screen: &mut Screen, keys: &str) -> Reaction {
    let press = |c| screen.press(KeyEvent::new(KeyCode::Char(c), KeyModifiers::NONE));
    keys.chars().map(press).last().unwrap()
}

fn press_code(screen: &mut Screen, code: KeyCode) -> Reaction {
    screen.press(KeyEvent::new(code, KeyModifiers::NONE))
}

#[test]
fn a_common_terminal_shows_everything_about_a_small_cluster() {
    let expected = "\
cluster shop, leader web-1, 2 of 3 voters online                            live
DEGRADED: web-2 is dead since 12 s: bring it back, or holdfast node remove
web-2.
Nodes  2 of 3 alive: zone west 1/2, zone east 1/1
NAME      STATE  ZONE  ROLE    SINCE       WORKLOADS
web-2     dead   west  member  12 s ago    -
web-1     alive  east  leader  12 min ago  -
数据库-1  alive  west  member  12 min ago  -
Workloads  2 of 3 instances running
NAME      RUNNING  KIND      INSTANCES
搜索服务  1/2      replicas  0 on 数据库-1, 1 on 数据库-1 (lost)
checkout  1/1      replicas  0 on web-1
Open failures  1
ID   WHAT        STATE  DETECTED  CAUSE
117  node web-2  open   12 s ago  -
Firing alerts  1
ALERT     SEVERITY  BEGAN     SUMMARY
NodeDead  critical  11 s ago  web-2: 搜索服务 moves





q quit  / find  Tab next list  r reasons  ? help";
    assert_eq!(lines(&mut screen(cluster()), 80, 24).join("\n"), expected);
}

#[test]
fn every_size_can_be_drawn() {
    let mut narrow = screen(cluster());
    for columns in [1, 2, 7, 20, 39, 80, 200] {
        for lines in 1..30 {
            for key in ["", "?", "r", "/"] {
                press(&mut narrow, &format!("{key} "));
                drawn(&mut narrow, columns, lines);
                press_code(&mut narrow, KeyCode::Esc);
            }
        }
    }
    let small = lines(&mut narrow, 40, 8);
    assert!(small[1].starts_with("DEGRADED: web-2 is dead"), "{small:#?}");
    assert!(small.iter().any(|line| line.starts_with("web-2")), "{small:#?}");
}

#[test]
fn of_a_large_cluster_the_worst_comes_first_and_all_can_be_reached() {
    let mut screen = screen(large());
    let first = lines(&mut screen, 80, 24);
    let has = |lines: &[String], word: &str| lines.iter().any(|line| line.starts_with(word));
    assert!(has(&first, "n0777") && has(&first, "w4321"), "{first:#?}");
    assert!(first.iter().any(|line| line.starts_with("Nodes") && line.ends_with("of 1000")), "{first:#?}");

    press(&mut screen, "G");
    assert!(has(&lines(&mut screen, 80, 24), "n0998"));
    press(&mut screen, "k");
    press(&mut screen, "g");
    assert!(has(&lines(&mut screen, 80, 24), "n0777"));
    press_code(&mut screen, KeyCode::Tab);
    press_code(&mut screen, KeyCode::End);
    assert!(has(&lines(&mut screen, 80, 24), "w4999"));

    press(&mut screen, "/W12");
    let found = lines(&mut screen, 80, 24);
    assert!(has(&found, "w1200") && !has(&found, "w4999") && has(&found, "/W12_"), "{found:#?}");
    assert!(
        found.iter().any(|line| line.starts_with("Workloads") && line.ends_with("of 100 found")),
        "{found:#?}"
    );
    press_code(&mut screen, KeyCode::Esc);
    assert!(has(&lines(&mut screen, 80, 24), "w4321"));
}

#[test]
fn keys_do_what_people_expect() {
    let mut screen = screen(cluster());
    assert_eq!(press(&mut screen, "/q"), Reaction::Draw, "it is a part of the filter");
    assert_eq!(press_code(&mut screen, KeyCode::Esc), Reaction::Draw);
    assert_eq!(press(&mut screen, "?"), Reaction::Draw);
    assert!(lines(&mut screen, 80, 24).iter().any(|line| line.contains("scroll by a row")));
    assert_eq!(press(&mut screen, "q"), Reaction::Draw, "it closes the help");
    assert_eq!(press(&mut screen, "q"), Reaction::Quit);
    assert_eq!(press_code(&mut screen, KeyCode::Esc), Reaction::Quit);
    for typing in ["j", "/"] {
        press(&mut screen, typing);
        let pressed = screen.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL));
        assert_eq!(pressed, Reaction::Quit);
    }
}

#[test]
fn without_an_answer_it_says_so_and_how_old_the_data_is() {
    let mut screen = screen(cluster());
    screen.received_at -= Duration::from_secs(42);
    screen.receive(Answer::Failed("no agent answers at 127.0.0.1:7400 (connection refused)".into()));
    let shown = lines(&mut screen, 80, 24);
    assert!(shown[0].ends_with("  42 s old"), "{shown:#?}");
    assert!(shown[1].starts_with("NO ANSWER: no agent answers at 127.0.0.1:7400"), "{shown:#?}");
    screen.receive(Answer::Snapshot(Box::new(cluster())));
    assert!(lines(&mut screen, 80, 24)[1].starts_with("DEGRADED"));

    let mut new = Screen::new(false);
    assert_eq!(lines(&mut new, 80, 24)[0], "Waiting for the agent's answer.");
}

#[test]
fn reasons_without_room_are_on_a_page_of_their_own() {
    let mut snapshot = cluster();
    snapshot.status.reasons = (0..20).map(|i| format!("Reason {i}.")).collect();
    let mut screen = screen(snapshot);
    assert!(lines(&mut screen, 80, 24).iter().any(|line| line.ends_with("more reasons: press r")));
    press(&mut screen, "r");
    let page = lines(&mut screen, 80, 24);
    assert!(page.iter().any(|line| line == "Reason 12."), "{page:#?}");
    press_code(&mut screen, KeyCode::End);
    assert!(lines(&mut screen, 80, 24).iter().any(|line| line == "Reason 19."));
}

#[test]
fn colours_are_optional_and_foreign_text_controls_nothing() {
    let mut snapshot = cluster();
    let hostile = "\x1b[2J\x1b]0;x\x07\u{9b}31m\u{202e}a\nb";
    snapshot.status.cluster = hostile.into();
    snapshot.status.reasons = vec![hostile.into()];
    snapshot.status.nodes[0].name = hostile.into();
    snapshot.status.nodes[1].zone = hostile.into();
    snapshot.alerts.as_mut().unwrap()[0].summary = hostile.into();
    for color in [false, true] {
        let mut screen = Screen::new(color);
        screen.show(Box::new(snapshot.clone()), VIEW);
        let terminal = drawn(&mut screen, 120, 40);
        let cells = &terminal.backend().buffer().content;
        assert!(
            cells.iter().all(|cell| !cell.symbol().contains(|c: char| c.is_control() || c == '\u{202e}'))
        );
        assert_eq!(cells.iter().any(|cell| cell.fg != Color::Reset), color);
    }
}
