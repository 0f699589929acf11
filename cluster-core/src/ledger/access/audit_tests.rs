//! The audit trail.

use crate::{
    ledger::tests::*,
    limits::{AUDIT_MAX, AUDIT_MAX_AT_LEVEL_2},
};

const DAY_MS: u64 = 24 * 3_600_000;

fn ask(script: &mut Script, level: u16, actor: &str, body: Body) {
    let caller = Caller {
        role: AccessRole::Admin,
        address: "10.0.0.9".to_owned(),
        method: "Do".to_owned(),
        token: None,
    };
    script.index += 1;
    let command = Command {
        level,
        actor: actor.to_owned(),
        request: RequestId(0),
        proposed_at: WallTime(script.now_ms),
        caller: Some(Box::new(caller)),
        content: 0,
        body,
    };
    script.ledger.apply(LogId { term: 1, index: script.index }, &command).unwrap();
}

fn act(script: &mut Script, actor: &str, subject: &str) {
    ask(script, 3, actor, Body::ActionRecorded { subject: subject.to_owned(), summary: "done".into() });
}

fn has(script: &Script, subject: &str) -> bool {
    script.ledger.access.audit.iter().any(|record| record.subject == subject)
}

#[test]
fn each_workload_of_a_file_has_a_record_and_an_event_with_its_author() {
    let mut script = Script::with(&["n1"]);
    let specs = ["a", "b", "c"].map(|name| WorkloadSpec::new(name, Kind::Singleton, &["/bin/true"]));
    ask(&mut script, 3, "anna", Body::WorkloadsApplied { specs: specs.into(), if_version: None });
    let subjects: Vec<&str> =
        script.ledger.access.audit.iter().map(|record| record.subject.as_str()).collect();
    assert_eq!(subjects, ["a", "b", "c"]);
    for event in script.ledger.events.iter().rev().take(3) {
        let author = ["actor", "role", "address", "method"].map(|key| event.fields[key].as_str());
        assert_eq!(author, ["anna", "admin", "10.0.0.9", "Do"]);
    }
    ask(&mut script, 3, "anna", Body::WorkloadStopped { name: "none".to_owned() });
    let last = script.ledger.access.audit.back().unwrap();
    assert!(last.rejected.as_ref().is_some_and(|why| why.contains("none")), "{last:?}");
}

#[test]
fn a_flood_displaces_only_itself_and_is_counted() {
    let mut script = Script::with(&["n1"]);
    for day in 0..180 {
        (0..30).for_each(|n| act(&mut script, &format!("person{}", n % 3), &format!("{day}/{n}")));
        script.now_ms += DAY_MS;
    }
    act(&mut script, "person0", "before");
    (0..3 * AUDIT_MAX).for_each(|_| act(&mut script, "person0", "flood"));
    act(&mut script, "person0", "after");
    let audit = &script.ledger.access.audit;
    assert!(audit.len() <= AUDIT_MAX);
    assert_eq!(audit.iter().filter(|record| record.subject.contains('/')).count(), 180 * 30);
    assert!(has(&script, "before") && has(&script, "after"));
    let flood = audit.iter().filter(|record| record.subject == "flood");
    assert_eq!(flood.map(|record| 1 + record.left_out).sum::<u64>(), 3 * AUDIT_MAX as u64);
    assert!(audit.iter().is_sorted_by_key(|record| record.index));
}

#[test]
fn without_a_flood_the_oldest_records_are_forgotten() {
    let mut script = Script::with(&["n1"]);
    (0..=AUDIT_MAX).for_each(|n| act(&mut script, &format!("person{}", n / 10), &n.to_string()));
    assert!(!has(&script, "0") && has(&script, &(AUDIT_MAX / 5).to_string()));
    assert!(script.ledger.access.audit.iter().all(|record| record.left_out == 0));
}

#[test]
fn level_2_keeps_the_latest_records() {
    let mut script = Script::with(&["n1"]);
    script.ledger.level = 2;
    for n in 0..=AUDIT_MAX_AT_LEVEL_2 {
        ask(&mut script, 2, "anna", Body::WorkloadStopped { name: format!("w{n}") });
    }
    assert_eq!(script.ledger.access.audit.len(), AUDIT_MAX_AT_LEVEL_2);
}

#[test]
fn a_token_in_the_place_of_a_name_is_masked() {
    let mut script = Script::with(&["n1"]);
    let token = format!("hf1_{}", "aB3-_".repeat(12));
    ask(&mut script, 3, "anna", Body::WorkloadStopped { name: token.clone() });
    act(&mut script, "anna", &format!("hf1_web {token}."));
    assert!(has(&script, "hf1_web hf1_***."));
    assert!(!format!("{:?}", script.ledger).contains(&token));
}
