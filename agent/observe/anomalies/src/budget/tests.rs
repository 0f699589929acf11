use super::*;
use crate::Kind;

const DAY: i64 = 86_400_000;
const STEP: i64 = 300_000;

fn score(score: f64) -> Score {
    Score { score, kind: (score > 0.0).then_some(Kind::Spike), ..Score::UNKNOWN }
}

fn started(change: Option<AlarmChange<u32>>) -> bool {
    matches!(change, Some(AlarmChange::Started(_)))
}

#[test]
fn extreme_scores_every_few_hours_stay_within_the_budget() {
    let mut budget = Budget::new(BudgetSettings { alarms_per_day: 0.5, series: 0 });
    let mut alarms = 0;
    for step in 0..100 * DAY / STEP {
        // Scores that keep growing are the worst case: each is a new record.
        let extreme = if step % 36 == 0 { 0.9 + 0.09 * step as f64 / 30_000.0 } else { 0.0 };
        alarms += i32::from(started(budget.observe(&0, step * STEP, &score(extreme))));
    }
    assert!((5..=60).contains(&alarms), "{alarms}");
}

#[test]
fn a_smaller_share_of_the_series_has_a_smaller_budget() {
    let threshold = |series| {
        let mut budget = Budget::new(BudgetSettings { alarms_per_day: 1.0, series });
        budget.observe(&0, 0, &score(0.0));
        budget.threshold()
    };
    assert!(threshold(1) < threshold(100) && threshold(100) < threshold(10_000));
}

#[test]
fn anomalies_of_one_hour_are_one_alarm_that_ends() {
    let mut budget = Budget::new(BudgetSettings::default());
    assert!(started(budget.observe(&1, 0, &score(0.9))));
    let Some(AlarmChange::Joined(alarm)) = budget.observe(&2, STEP, &score(0.8)) else {
        panic!("2 didn't join")
    };
    assert_eq!(alarm.members.iter().map(|member| member.series).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(alarm.rarest().map(|member| member.series), Some(1));
    let mut changes = (2..100).filter_map(|step| budget.observe(&1, step * STEP, &score(0.0)));
    let Some(AlarmChange::Ended(alarm)) = changes.next() else { panic!("the alarm didn't end") };
    assert_eq!((alarm.from_ms, alarm.to_ms), (0, Some(STEP)));
    assert_eq!(changes.next(), None);
}

#[test]
fn series_support_each_other() {
    let mut alone = Budget::new(BudgetSettings::default());
    for day in -100..0 {
        alone.observe(&0, day * DAY, &score(0.6));
        alone.observe(&0, day * DAY + DAY / 2, &score(0.0));
    }
    let mut together = alone.clone();
    let weak = score(alone.threshold() - 0.03);
    assert!((0..5).all(|step| !started(alone.observe(&0, step * STEP, &weak))));
    assert!((0..5).any(|series| started(together.observe(&series, 0, &weak))));
}
