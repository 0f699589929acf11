//! Snapshots of a volume whose service writes all the time, without hooks.

use super::{NAME, Service, await_whole};
use crate::lab::{
    Lab, LabError,
    command::tool,
    report::{Report, Run},
    scenario::{in_empty_lab, of},
};
use std::{fs, path::Path};

const SERVICE: Service = Service { kinds: &["pair", "sqlite"] };

const PASSWORD: &str = cluster_core::ledger::BACKUP_PASSWORD;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    in_empty_lab(of(3).on_disk().without_tls(), |lab| {
        lab.give_disks()?;
        lab.found()?;
        let store = lab.directory().join("store");
        fs::create_dir(&store).map_err(LabError::io("create the repository"))?;
        let backup = format!("backup = {{ to = {store:?}, every = \"1h\" }}");
        lab.ask(0, &["secret", "set", PASSWORD, "--generate"])?;
        SERVICE.apply(lab, &format!("copies = 2, size = \"128MiB\", {backup}"))?;
        await_whole(lab, 2)?;
        for number in 0..count {
            SERVICE.await_writes(lab)?;
            let run = back_up(lab, &store.join(NAME), &lab.directory().join(format!("restored-{number}")))?;
            report.add(SERVICE.check(lab, run)?);
        }
        Ok(())
    })
}

fn back_up(lab: &Lab, repository: &Path, restored: &Path) -> Result<Run, LabError> {
    let confirmed = |kind: &str| {
        let file = fs::metadata(lab.directory().join(format!("{kind}.confirmed")));
        file.map(|file| file.len()).map_err(LabError::io("count the rows"))
    };
    let (pairs, rows) = (confirmed("pair")?, confirmed("sqlite")?);
    lab.ask(0, &["backup", "now", NAME])?;
    let (from, to) = (format!("--repo={}", repository.display()), format!("--target={}", restored.display()));
    // The repository changes together with its password.
    let former = lab.ask(0, &["secret", "get", PASSWORD])?;
    lab.ask(1, &["secret", "set", PASSWORD, "--generate", "--force"])?;
    let restore = |password: &str| {
        let variable = format!("RESTIC_PASSWORD={}", password.trim_end());
        tool(&["env", &variable, "restic", "--no-cache", &from, "restore", "latest", &to], None)
    };
    let is_former_refused = restore(&former).is_err();
    restore(&lab.ask(0, &["secret", "get", PASSWORD])?)?;

    let (data, mut run) = (restored.join(NAME), Run::new("a snapshot is of one moment"));
    run.check(is_former_refused, || "the former password still opens the repository".to_owned());
    let number = |name: &str| fs::read_to_string(data.join(name)).ok()?.parse::<u64>().ok();
    let (first, last) = (number("a"), number("z"));
    let is_pair =
        first.zip(last).is_some_and(|(first, last)| last >= pairs && (last..=last + 1).contains(&first));
    run.check(is_pair, || format!("after {pairs} pairs, the snapshot has {first:?} and {last:?}"));

    let query = "import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute(\
        'SELECT *, (SELECT count(*) FROM t) >= ? FROM pragma_integrity_check', [int(sys.argv[2])]))";
    let found =
        tool(&["python3", "-c", query, &data.join("sqlite").to_string_lossy(), &rows.to_string()], None)?;
    run.check(found.trim() == "('ok', 1)", || {
        format!("SQLite is damaged, or lacks some of {rows} rows: {found}")
    });
    Ok(run)
}
