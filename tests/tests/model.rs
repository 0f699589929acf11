//! The small scenarios of the model of leases. The large ones are in `cargo sim --model`.

use holdfast_tests::model::{MISTAKES, SMALL};

#[test]
fn no_order_of_steps_breaks_a_lease() {
    for scenario in SMALL {
        let checked = scenario.check(None);
        assert_eq!(checked.fault, None, "{scenario}");
        assert!(checked.safe > 0, "{scenario}: no revoked epoch becomes safe");
    }
}

#[test]
fn every_mistake_is_found() {
    for (name, mistake) in MISTAKES {
        let trace = SMALL.iter().find_map(|scenario| scenario.check(Some(mistake)).fault);
        let trace = trace.unwrap_or_else(|| panic!("{name} was not found"));
        assert!((3..20).contains(&trace.len()), "{name}: {trace:#?}");
    }
}
