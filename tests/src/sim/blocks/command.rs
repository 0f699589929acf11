//! `cargo sim --blocks`.

use super::{Counts, MISTAKES, Mistake, Options, run};
use core::ops::Range;

/// Returns whether all seeds kept every promise.
pub fn command(seeds: Range<u64>, mistake: Option<&str>, trace: bool) -> Result<bool, String> {
    let options = Options { mistake: mistake.map(named).transpose()?, trace };
    let flag = mistake.map_or_else(String::new, |name| format!(" --break {name}"));
    let mut counts = Counts::default();
    let mut broken = 0;
    for seed in seeds.clone() {
        if let Err(violation) = run(seed, options, &mut counts) {
            println!("cargo sim --blocks{flag} --seed {seed}   # {violation}");
            broken += 1;
        }
    }
    println!("{} seeds, {broken} broken\n{counts:?}", seeds.count());
    Ok(broken == 0)
}

fn named(name: &str) -> Result<Mistake, String> {
    let found = MISTAKES.iter().find(|(_, known, _)| *known == name);
    found.map(|(mistake, ..)| *mistake).ok_or_else(|| {
        let names: Vec<&str> = MISTAKES.iter().map(|(_, name, _)| *name).collect();
        format!("\"{name}\" isn't one of {}", names.join(", "))
    })
}
