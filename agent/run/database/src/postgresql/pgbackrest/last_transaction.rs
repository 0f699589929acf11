//! Finds the record with which the last transaction before a position has ended.

use super::replay::{Replay, Stop};
use crate::postgresql::{
    error::Result,
    files::empty_directory,
    wal::{Lsn, Segment},
};
use std::fs;

const ENDS: [&str; 3] = ["COMMIT", "ABORT", "PREPARE"];

/// Reads the archive backwards. The data directory of the replay is of no use afterwards.
pub fn stop_before(position: Lsn, replay: &Replay<'_>) -> Result<Stop> {
    let Replay { repository, target, route, runner, .. } = replay;
    let layout = route.archive.layout;
    let dir = empty_directory(target.path.join("holdfast-wal"))?;
    // `pg_waldump` reads the files of one timeline.
    let file = |start| dir.join(layout.name(Segment { start, timeline: 1 }));
    let mut start = position.0;
    while start > route.backup.stop {
        start = layout.segment_start(start - 1);
        repository.fetch(&target.path, &layout.name(route.segment_at(start)), &file(start), runner)?;
        // A record may continue in the next segment. The program fails at the one after it, when it has printed the rest.
        let _absent = fs::remove_file(file(start + 2 * layout.segment_bytes));
        let mut dump = target.command("pg_waldump");
        dump.arg("--path").arg(&dir).arg("--rmgr=Transaction");
        dump.arg(format!("--start={}", Lsn(start))).arg(format!("--end={position}"));
        let (_, records) = runner.finish(&mut dump)?;
        if let Some(last) = last_end(&records).filter(|last| last.0 >= route.backup.stop) {
            return Ok(Stop::Record(last));
        }
    }
    Ok(Stop::EndOfBackup)
}

fn last_end(records: &str) -> Option<Lsn> {
    records.lines().rev().find_map(|line| {
        let (header, description) = line.split_once("desc: ")?;
        let position = Lsn::parse(header.split_once("lsn: ")?.1.split_once(',')?.0)?;
        ENDS.iter().any(|end| description.starts_with(end)).then_some(position)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_an_open_transaction_is_no_end() {
        let records = "rmgr: Transaction len (rec/tot): 34/ 34, tx: 7, lsn: 0/03000060, prev 0/03000028, desc: COMMIT 2026\n\
                       rmgr: Transaction len (rec/tot): 46/ 46, tx: 8, lsn: 0/03000100, prev 0/030000C0, desc: INVALIDATION";
        assert_eq!(last_end(records), Some(Lsn(0x0300_0060)));
    }
}
