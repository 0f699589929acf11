//! Finds pgBackRest on this host, and checks that it knows a version of PostgreSQL.

use super::Fault;
use holdfast_common::program::version;
use std::path::PathBuf;

const PLACES: [&str; 2] = ["/usr/local/bin/pgbackrest", "/usr/bin/pgbackrest"];

/// The first release of pgBackRest that serves this major version, with all options that Holdfast uses.
const fn needed_for(postgresql: u32) -> &'static str {
    match postgresql {
        ..=15 => "2.41",
        16 => "2.46",
        17 => "2.53.1",
        18.. => "2.55",
    }
}

fn numbers(release: &str) -> Vec<u32> {
    let leading = |part: &str| part.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    release.split('.').map_while(leading).collect()
}

fn check(answer: &str, postgresql: u32) -> Result<(), Fault> {
    let (found, needed) = (answer.split_whitespace().last().unwrap_or_default(), needed_for(postgresql));
    if numbers(found) < numbers(needed) {
        return Err(Fault::TooOld { found: found.to_owned(), needed, postgresql });
    }
    Ok(())
}

pub fn path() -> PathBuf {
    let installed = PLACES.into_iter().map(PathBuf::from).find(|program| program.exists());
    installed.unwrap_or_else(|| PLACES[1].into())
}

/// Fails unless the installed program serves this major version.
pub fn check_installed(postgresql: u32) -> Result<(), Fault> {
    check(&version::ask(&path(), "version").map_err(|_| Fault::NotInstalled)?, postgresql)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_serves_only_the_versions_that_it_knows() {
        for (answer, newest) in
            [("pgBackRest 2.45\n", 15), ("pgBackRest 2.53", 16), ("pgBackRest 2.54.2", 17)]
        {
            check(answer, newest).unwrap();
            assert!(check(answer, newest + 1).is_err(), "{answer}");
        }
        check("pgBackRest 2.58.0dev", 18).unwrap();
        let refusal = check("pgBackRest 2.45", 17).unwrap_err().to_string();
        assert!(refusal.contains("needs pgBackRest 2.53.1 or later, and this host has 2.45"), "{refusal}");
    }
}
