//! The whole output of `holdfast failure show`.

use super::*;
use holdfast_proto::v1::{Detection, DetectionMethod, Moment, PossibleCause, StepAction, Subject};

fn at(ms: i64) -> Option<Timestamp> {
    let nanos = i32::try_from(ms % 1_000).unwrap() * 1_000_000;
    Some(Timestamp { seconds: 100 + ms / 1_000, nanos })
}

const VIEW: RenderContext = RenderContext { now_ms: 160_000, color: false };

fn moved() -> Failure {
    Failure {
        id: 118,
        subject: Some(Subject { kind: "workload".into(), name: "counter".into() }),
        state: FailureState::Recovered.into(),
        caused_by: Some(117),
        last_seen_at: at(0),
        detected_at: at(870),
        declared_at: at(1_130),
        revoked_at: at(1_140),
        safe_at: at(1_890),
        started_at: at(1_960),
        recovered_at: at(2_010),
        time_to_recover_ms: Some(2_010),
        detection: Some(Detection {
            evidence_facts: vec![],
            method: DetectionMethod::HealthCheck.into(),
            evidence: vec!["n1 heard nothing for 870 ms".into()],
        }),
        diagnosis: Some(Diagnosis {
            cause: "out_of_memory".into(),
            confidence: 0.9,
            summary: "counter was lost with n4, which ran out of memory".into(),
            recommended: "Give n4 more of it.".into(),
            normal: "memory 40 %".into(),
            story: vec![Moment {
                at: at(-2_500),
                text: "99 % of the memory was in use".into(),
                text_fact: None,
            }],
            others: vec![PossibleCause { cause: "host_lost".into(), confidence: 0.75 }],
            ..Diagnosis::default()
        }),
        last_lines: vec!["bye\u{1b}[2J".into()],
        steps: vec![Step {
            action: StepAction::Migrate.into(),
            from: Some("n4".into()),
            to: Some("n1".into()),
            generation: Some(2),
            started_at: at(1_890),
            finished_at: at(2_010),
            outcome: Some("ok".into()),
            ..Step::default()
        }],
        alerts: vec!["4711".into()],
        ..Failure::default()
    }
}

#[test]
fn a_recovered_failure_shows_evidence_times_steps_and_alerts() {
    assert_eq!(
        render(&moved(), &[], VIEW),
        "\
Failure 118: workload counter, recovered, 2.01 s after it was last seen
  It was caused by failure 117: holdfast failure show 117

Cause: out_of_memory, 90 % sure
  counter was lost with n4, which ran out of memory
  Also possible: host_lost (75 %)
  What to do: Give n4 more of it.

What happened (0 is 1970-01-01 00:01:40.000 UTC)
    before  as usual: memory 40 %
  -2500 ms  99 % of the memory was in use
         0  last seen
   +870 ms  suspected
  +1130 ms  declared
  +1140 ms  lease revoked
  +1890 ms  safe to start elsewhere
  +1890 ms  migrate from n4 to n1, generation 2: ok after 120 ms
  +1960 ms  started
  +2010 ms  serving again

Its last output
  bye�[2J

Evidence, by health check
  - n1 heard nothing for 870 ms

Alerts
  1 alert whose details aren't available
"
    );
}

#[test]
fn an_open_failure_says_what_is_missing_and_how_to_acknowledge_it() {
    let failure = Failure {
        subject: Some(Subject { kind: "node".into(), name: "n4".into() }),
        state: FailureState::Open.into(),
        recovered_at: None,
        time_to_recover_ms: None,
        caused_by: None,
        ..moved()
    };
    let text = render(&failure, &[], VIEW);
    assert!(text.contains("Nobody has acknowledged it: holdfast failure ack 118"), "{text}");
    assert!(text.contains("not back yet"), "{text}");
}

#[test]
fn a_crash_loop_is_told_shortly_and_in_order() {
    let step = |second: i64| Step {
        action: StepAction::Restart.into(),
        to: Some(format!("n{}", second % 2)),
        outcome: (second < 13).then(|| "superseded".into()),
        started_at: at(second * 1_000),
        ..Step::default()
    };
    let failure =
        Failure { steps: (0..14).map(step).collect(), last_lines: vec!["no licence".into(); 5], ..moved() };
    let text = render(&failure, &[], VIEW);
    let places = ["further tries on n0, n1 failed: 11 within 10 s", "under way", "no licence  [×5]"];
    let places = places.map(|words| text.find(words).expect(&text));
    assert!(places.is_sorted() && text.matches("restart on").count() == 3, "{text}");
}

#[test]
fn an_empty_failure_is_rendered() {
    let text = render(&Failure::default(), &[], VIEW);
    assert!(text.contains("no time was recorded"), "{text}");
}

#[test]
fn the_alerts_of_a_failure_are_shown_by_name() {
    let alert = |id: &str, name: &str| Alert { id: id.into(), alert: name.into(), ..Alert::default() };
    let text = render(&moved(), &[alert("4711", "NodeDead"), alert("4712", "CrashLoop")], VIEW);
    let found = ["NodeDead", "CrashLoop", "aren't available"].map(|part| text.contains(part));
    assert_eq!(found, [true, false, false], "{text}");
}
