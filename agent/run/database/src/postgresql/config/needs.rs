//! What settings need of the host and of replication, as far as a trial on an empty database can't show it.

use super::choice::{COPY_RATE, COPY_RATES, Choice};
use crate::{
    postgresql::host::{Host, USER},
    protocol::Orders,
};
use holdfast_common::size::size;
use rustix::fs::{Access, access};
use std::{fs, path::PathBuf};

const BUFFER_BYTES: u64 = 8 << 10;

#[derive(Debug, thiserror::Error)]
pub enum Unmet {
    #[error("standbys need wal_level = \"replica\" or \"logical\", and max_wal_senders such as 20")]
    WalLevel,
    #[error("the standbys need {0} of at least {1}")]
    TooFew(&'static str, u64),
    #[error("shared_buffers needs {}, and this host has {} of {kind}", size(*needed), size(*present))]
    Memory { needed: u64, present: u64, kind: &'static str },
    #[error("{USER} can't write to the log directory {0}")]
    LogDirectory(PathBuf),
    #[error("{COPY_RATE} is a number of megabytes per second, from 1 to 1024")]
    CopyRate,
}

pub fn check(host: &Host, orders: &Orders, choice: &Choice, buffers: u64) -> Result<(), Unmet> {
    check_replication(choice, orders.others.len() as u64, 0)?;
    if choice.get(COPY_RATE).is_some()
        && !choice.number(COPY_RATE).is_some_and(|rate| COPY_RATES.contains(&rate))
    {
        return Err(Unmet::CopyRate);
    }
    check_memory(choice, buffers * BUFFER_BYTES, &fs::read_to_string("/proc/meminfo").unwrap_or_default())?;
    // The server creates the directory, but not those above it.
    let dir = host.path.join(choice.get("log_directory").unwrap_or("log"));
    let written = if dir.exists() { &dir } else { dir.parent().unwrap_or(&dir) };
    if choice.is_on("logging_collector") && written != host.path && access(written, Access::WRITE_OK).is_err()
    {
        return Err(Unmet::LogDirectory(dir));
    }
    Ok(())
}

/// `others`: the number of slots for other purposes, such as the administrator's own.
pub fn check_replication(choice: &Choice, standbys: u64, others: u64) -> Result<(), Unmet> {
    if choice.get("wal_level").is_some_and(|level| level.eq_ignore_ascii_case("minimal")) {
        return Err(Unmet::WalLevel);
    }
    // A standby has two connections while it makes its copy.
    for (name, needed) in
        [("max_replication_slots", standbys + others), ("max_wal_senders", 2 * standbys + others)]
    {
        if choice.number(name).is_some_and(|value| value < needed) {
            return Err(Unmet::TooFew(name, needed));
        }
    }
    Ok(())
}

fn check_memory(choice: &Choice, needed: u64, meminfo: &str) -> Result<(), Unmet> {
    let (label, kind) =
        if choice.is_on("huge_pages") { ("Hugetlb:", "huge pages") } else { ("MemTotal:", "memory") };
    let kilobytes = meminfo
        .lines()
        .find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse::<u64>().ok());
    // A kernel without huge pages has no line for them.
    let present = kilobytes.unwrap_or_default() << 10;
    if needed >= present && !meminfo.is_empty() {
        Err(Unmet::Memory { needed, present, kind })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> Choice {
        Choice { files: [(name.to_owned(), value.to_owned())].into(), ..Choice::default() }
    }

    #[test]
    fn buffers_must_fit_into_the_memory_that_they_use() {
        let meminfo = "MemTotal: 4096 kB\nHugetlb: 0 kB\n";
        assert!(check_memory(&with("huge_pages", "try"), 1 << 20, meminfo).is_ok());
        assert!(check_memory(&with("huge_pages", "try"), 8 << 20, meminfo).is_err());
        assert!(check_memory(&with("huge_pages", "on"), 1 << 20, meminfo).is_err());
    }

    #[test]
    fn standbys_need_slots_beside_those_of_the_administrator() {
        assert!(check_replication(&with("max_replication_slots", "2"), 2, 0).is_ok());
        assert!(check_replication(&with("max_replication_slots", "2"), 2, 1).is_err());
        assert!(check_replication(&with("wal_level", "Minimal"), 2, 0).is_err());
    }
}
