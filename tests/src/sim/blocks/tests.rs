//! Short runs. The long form is `cargo sim --blocks --seeds 1..20001`.

use super::{Counts, MISTAKES, Options, run};

#[test]
fn seeds_keep_every_promise() {
    let mut counts = Counts::default();
    for seed in 1..51 {
        assert_eq!(run(seed, Options::default(), &mut counts), Ok(()), "cargo sim --blocks --seed {seed}");
    }
    let rare = [
        counts.promotions,
        counts.unmarked_catch_ups,
        counts.restored_disks,
        counts.io_errors,
        counts.views,
        counts.undo_logs,
        counts.rollbacks,
        counts.abandoned_side_files,
    ];
    assert!(counts.flushes > 1_000 && rare.iter().all(|count| *count > 10), "{counts:?}");
}

#[test]
fn each_planted_mistake_is_found_by_its_harm() {
    for (mistake, name, harm) in MISTAKES {
        let options = Options { mistake: Some(*mistake), trace: false };
        let is_found = (1..500).any(|seed| run(seed, options, &mut Counts::default()) == Err(*harm));
        assert!(is_found, "no seed shows for {name}: {harm}");
    }
}
