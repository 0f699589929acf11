//! What holds for every series, however strange.

use holdfast_anomalies::analyze::analyze;
use holdfast_anomalies::{
    AlarmChange, Budget, BudgetSettings, Detector, MAX_SERIES_BYTES, PeerSettings, Peers, Score, Settings,
    predict,
};
use proptest::prelude::*;

/// Steps from one value to the next in ms, and the values.
fn series() -> impl Strategy<Value = Vec<(i64, f64)>> {
    let odd_step =
        prop_oneof![Just(0), Just(-60_000), Just(i64::MAX), Just(i64::MIN), -1_000_000_000..1_000_000_000i64];
    let odd_value = prop_oneof![any::<f64>(), Just(f64::NAN), Just(f64::INFINITY), Just(0.0), Just(1e300)];
    let usual = prop_oneof![Just(1_000i64), Just(300_000), Just(3_600_000)];
    (usual, prop::collection::vec((0..100u8, odd_step, odd_value, 0.0..10.0f64), 0..700)).prop_map(
        |(usual, parts)| {
            let mut at = 1_600_000_000_000i64;
            let row = |(chance, odd_step, odd_value, value): (u8, i64, f64, f64)| {
                at = at.saturating_add(if chance < 2 { odd_step } else { usual });
                (at, if chance > 95 { odd_value } else { value })
            };
            parts.into_iter().map(row).collect()
        },
    )
}

fn scores(series: &[(i64, f64)]) -> Vec<Score> {
    let mut detector = Detector::new(Settings::default());
    let scores = series.iter().map(|(at, value)| detector.observe(*at, *value)).collect();
    assert!(detector.bytes() <= MAX_SERIES_BYTES, "{} bytes", detector.bytes());
    scores
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn scores_are_from_0_to_1(series in series()) {
        for score in scores(&series) {
            prop_assert!((0.0..=1.0).contains(&score.score), "{score:?}");
            prop_assert!(score.expected.is_none_or(f64::is_finite), "{score:?}");
        }
    }

    #[test]
    fn only_the_past_counts(series in series(), share in 0.0..1.0f64) {
        let all = scores(&series);
        let known = (series.len() as f64 * share) as usize;
        prop_assert_eq!(&scores(&series[..known]), &all[..known]);
    }

    #[test]
    fn alarms_start_and_end_in_turn(series in series()) {
        let mut budget = Budget::new(BudgetSettings::default());
        let mut open = 0;
        for ((at, _), score) in series.iter().zip(scores(&series)) {
            match budget.observe(&0, *at, &score) {
                Some(AlarmChange::Started(_)) => open += 1,
                Some(AlarmChange::Ended(_)) => open -= 1,
                Some(AlarmChange::Joined(_)) => prop_assert!(false, "a single series can't join its own alarm"),
                None => {}
            }
            prop_assert!((0..=1).contains(&open));
        }
    }

    #[test]
    fn a_trend_is_finite_or_none(series in series(), horizon in any::<i64>()) {
        let found = predict(&series, horizon);
        prop_assert!(found.is_none_or(f64::is_finite), "{:?}", found);
    }

    #[test]
    fn any_replicas_can_be_compared(values in prop::collection::vec(prop::collection::vec(any::<f64>(), 0..6), 0..50)) {
        let mut peers = Peers::new(PeerSettings::default());
        for (minute, values) in values.into_iter().enumerate() {
            let values: Vec<(usize, f64)> = values.into_iter().enumerate().collect();
            let outliers = peers.observe(minute as i64 * 60_000, &values);
            for outlier in outliers {
                prop_assert!(outlier.value.is_finite() && outlier.expected.is_finite(), "{:?}", outlier);
            }
        }
    }

    #[test]
    fn any_text_is_read_or_refused(
        bytes in prop::collection::vec(any::<u8>(), 0..300),
        text in "[0-9,;.:\"\n -]{0,200}",
        cells in prop::collection::vec(
            "(time|host|Total|# |sep=|2023-05-01|01/05/23|10:00|1682899200|45047|1,5|1.234|7|ms|月|PM|)[,;\n\n |\"]?",
            0..40,
        ),
    ) {
        let _ = analyze(&bytes);
        let _ = analyze(cells.concat().as_bytes());
        if let Ok(report) = analyze(text.as_bytes()) {
            prop_assert!(report.points.len() <= text.len());
            prop_assert!(serde_json::to_string(&report).is_ok());
        }
    }
}
