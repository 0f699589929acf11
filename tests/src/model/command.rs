//! `cargo sim --model`: checks all scenarios, or finds a mistake that is put back.

use super::{LARGE, Mistake, SMALL, pause};

/// Checks the scenarios, and prints each result. Returns whether there is no fault.
///
/// # Errors
/// An argument is unknown.
pub fn command(words: &[String]) -> Result<bool, String> {
    let name = match words {
        [] => None,
        [option, name] if option == "--break" => Some(name.as_str()),
        _ => return Err("usage: cargo sim --model [--break NAME]".to_owned()),
    };
    let of_pause =
        pause::MISTAKES.iter().find(|(known, _)| Some(*known) == name).map(|(_, mistake)| *mistake);
    let mistake = name.filter(|_| of_pause.is_none()).map(str::parse::<Mistake>).transpose()?;
    let (mut total, fault) = pause::check(of_pause);
    println!(
        "a guard that pauses its workload: {} in {total} states",
        if fault.is_some() { "a fault" } else { "no fault" }
    );
    if let Some(lines) = fault {
        print_fault(&lines);
        return Ok(false);
    }
    for scenario in SMALL.iter().chain(&LARGE) {
        let checked = scenario.check(mistake);
        total += checked.states;
        let result = if checked.fault.is_some() { "a fault" } else { "no fault" };
        println!("{scenario}: {result} in {} states, the epoch is safe in {}", checked.states, checked.safe);
        if let Some(lines) = checked.fault {
            print_fault(&lines);
            return Ok(false);
        }
    }
    println!("no fault in {total} states");
    Ok(true)
}

fn print_fault(lines: &[String]) {
    let last = lines.len() - 1;
    lines[..last].iter().zip(1..).for_each(|(line, number)| println!("{number:>4} {line}"));
    println!("     {}", lines[last]);
}
