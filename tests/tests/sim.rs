//! Short runs of the simulator. Seeds must break no promise, and the checkers must find faults that are put back.
//!
//! The long form is `cargo sim --seeds 1..1001`.

use core::time::Duration;
use holdfast_tests::sim::{Break, Options, Outcome, check::Violation, run, sites::Partition};
use std::sync::atomic::{AtomicU64, Ordering};

/// Shorter than a run of `cargo sim`, so that it is fast enough without optimisation.
fn short() -> Options {
    Options { trouble: Duration::from_secs(14), calm: Duration::from_secs(20), ..Options::default() }
}

/// Runs seeds on two threads until one breaks such a promise, or all are done.
fn first_broken(
    seeds: core::ops::Range<u64>,
    options: &Options,
    such: impl Fn(&Violation) -> bool + Sync,
) -> Option<Outcome> {
    let next = AtomicU64::new(seeds.start);
    let run_next_seeds = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return None;
            }
            let outcome = run(seed, options);
            if outcome.violation.as_ref().is_some_and(&such) {
                next.store(seeds.end, Ordering::Relaxed);
                return Some(outcome);
            }
        }
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(run_next_seeds);
        let mine = run_next_seeds();
        mine.or(other.join().expect("the other thread panicked; its message is above"))
    })
}

fn assert_promises_kept(seeds: core::ops::Range<u64>) {
    if let Some(Outcome { seed, violation, .. }) = first_broken(seeds, &short(), |_| true) {
        panic!("cargo sim --seed {seed} (trouble of 14 s): {violation:?}");
    }
}

#[test]
fn five_seeds_keep_every_promise() {
    assert_promises_kept(1..6);
}

#[test]
#[ignore = "takes long: run `.ci/run`, or add `-- --ignored`"]
fn fifteen_more_seeds_keep_every_promise() {
    assert_promises_kept(6..21);
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let (once, again) = (run(42, &short()), run(42, &short()));
    assert_eq!((once.hash, once.stats), (again.hash, again.stats));
    assert_ne!(once.hash, run(43, &short()).hash);
    assert!(once.stats.starts > 0 && once.stats.revocations > 0, "{:?}", once.stats);
}

#[test]
fn a_change_of_the_profile_disturbs_no_workload() {
    use holdfast_tests::sim::profiles::change_without_faults;
    assert_eq!(change_without_faults(1, &short()), Ok(()));
    assert_eq!(change_without_faults(2, &Options { database: true, volume: true, ..short() }), Ok(()));
}

#[test]
fn changes_of_the_profile_keep_every_promise() {
    for seed in 1..4 {
        let outcome = run(seed, &Options { profiles: true, ..short() });
        assert_eq!(outcome.violation, None, "seed {seed}");
        assert!(outcome.stats.profile_restarts > 0, "seed {seed}");
    }
}

#[test]
fn a_promise_for_the_lease_of_the_wrong_profile_is_found() {
    use holdfast_tests::sim::profiles::partition_after_change;
    assert_eq!(partition_after_change(1, &short()), Ok(()));
    let broken = partition_after_change(1, &Options { put_back: Break::PromiseByFirstProfile, ..short() });
    assert_eq!(broken.map_err(|violation| violation.promise), Err("at most once"));
}

fn with_database(put_back: Break) -> Options {
    Options { database: true, put_back, ..Options::default() }
}

#[test]
fn a_database_keeps_its_commits_and_recovers() {
    let outcomes = [1, 2, 3].map(|seed| run(seed, &with_database(Break::Nothing)));
    for Outcome { seed, violation, .. } in &outcomes {
        assert_eq!(*violation, None, "cargo sim --database --seed {seed}");
    }
    assert!(outcomes.iter().any(|outcome| outcome.stats.promotions > 1 && outcome.stats.disk_swaps > 1));
}

#[test]
fn the_promotion_of_a_disk_with_old_data_is_found() {
    let is_loss = |violation: &Violation| violation.promise == "no confirmed commit is lost";
    // About one seed in thirteen shows it. 19 does.
    assert!(first_broken(19..58, &with_database(Break::NoCopyIds), is_loss).is_some());
}

#[test]
fn a_service_on_a_volume_keeps_its_flushes_and_recovers() {
    let outcomes = [1, 2, 3].map(|seed| run(seed, &Options { volume: true, ..Options::default() }));
    for Outcome { seed, violation, .. } in &outcomes {
        assert_eq!(*violation, None, "cargo sim --volume --seed {seed}");
    }
    assert!(outcomes.iter().any(|outcome| outcome.stats.mounts > 1));
}

#[test]
fn a_group_keeps_its_flushes_and_comes_together_again() {
    let outcome = run(1, &Options { volume: true, group: true, ..Options::default() });
    assert_eq!(outcome.violation, None, "cargo sim --group --seed 1");
}

#[test]
fn a_flush_that_no_other_copy_has_is_found() {
    let options = Options { volume: true, put_back: Break::UnconfirmedFlushes, ..Options::default() };
    assert!(first_broken(1..40, &options, |violation| violation.promise == "no flush is lost").is_some());
}

#[test]
fn a_pause_that_waits_for_a_replaced_lease_is_found() {
    let options = Options { put_back: Break::KeepsFormerPages, ..short() };
    assert!(first_broken(1..40, &options, |violation| violation.promise == "no useless pause").is_some());
}

/// More seeds, and tests of the simulator's checkers.
mod slow {
    use super::*;

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn eighty_more_seeds_keep_every_promise() {
        assert_promises_kept(21..101);
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_primary_without_a_lease_is_found() {
        let is_overlap = |violation: &Violation| violation.promise == "one primary";
        assert!(first_broken(1..100, &with_database(Break::UnguardedPrimary), is_overlap).is_some());
    }

    fn assert_found(name: &str, promise: &str) {
        assert_found_in(1..300, name, promise);
    }

    fn assert_found_in(seeds: core::ops::Range<u64>, name: &str, promise: &str) {
        let options = Options {
            put_back: name.parse().expect("a known fault"),
            trouble: Duration::from_secs(40),
            ..short()
        };
        let broken = first_broken(seeds, &options, |violation| violation.promise == promise);
        let broken = broken.unwrap_or_else(|| panic!("{name} was not found"));
        // The same seed is clean without the fault.
        let clean = run(broken.seed, &Options { put_back: Break::Nothing, ..options });
        assert_eq!(clean.violation, None);
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_guard_that_takes_deadlines_of_any_epoch_is_found() {
        assert_found("guard-accepts-any-epoch", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_voter_that_acknowledges_before_it_read_its_log_is_found() {
        assert_found("voter-acks-before-replay", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_node_that_forgets_what_ended_is_found() {
        assert_found("forgets-ended-generations", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn promises_that_ignore_a_change_of_voters_are_found() {
        assert_found("removed-voters-promise", "at most once");
        assert_found("own-record", "at most once");
        // About one seed in a thousand shows it. 1087 does.
        assert_found_in(1085..1781, "own-record-of-staying", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn leases_that_ignore_a_change_of_voters_are_found() {
        // About one seed in six hundred shows it.
        assert_found_in(864..2500, "holder-one-majority", "at most once");
        assert_found("older-config-acked", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_change_of_voters_that_nobody_finishes_is_found() {
        assert_found("unfinished-change", "it ends");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_leader_that_declares_nodes_dead_unconfirmed_is_found() {
        assert_found("unconfirmed-deaths", "no decision without a quorum");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_lease_of_too_few_voters_is_found() {
        assert_found("one-voter-too-few", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn an_instance_that_is_forgotten_while_it_is_away_is_found() {
        assert_found("wrong-lease", "at most once");
        assert_found("forgets-deleted-replica", "at most once");
    }

    #[test]
    #[ignore = "takes long: run `.ci/everything`, or add `-- --ignored`"]
    fn a_thaw_before_the_timer_is_armed_is_found() {
        assert_found_in(51..400, "thaw-before-timer", "at most once");
    }
}

/// The long form, `cargo sim --partitions`, also cuts several lines, and single directions.
#[test]
fn writes_resume_after_a_line_between_sites_is_cut() {
    let is_one_line = |partition: &Partition| partition.cut.len() == 2 && partition.broken_lines() == 1;
    for partition in Partition::all().into_iter().filter(|one| is_one_line(one) && one.copies == 2) {
        if let Err(violation) = partition.play(1, false) {
            panic!("{partition:?}: {violation:?}");
        }
    }
}
